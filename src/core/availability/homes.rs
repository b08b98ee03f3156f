//! Suspended users, maps that differ, and proxies that cannot take part in a change of homes.

use super::{CanLogIn, NAMED, Objection, ObjectionKind, RING};
use crate::Wall;
use crate::homes::{HomesState, MapAgreement, MissingRecords, ProxyName};
use crate::records::RecordKind;
use crate::renamed::{FormerRecord, RenamedSummary};
use crate::snapshot::Snapshot;
use crate::suspension::reason_and_operator;
use crate::words::rough_duration;

/// The objection, and the line of the log, for home records that no other proxy has confirmed.
pub(crate) const UNCOMPARED_RECORDS: &str = "home records may be outdated: this proxy has not reached all others since \
    its start, and they may have later ones. Start the missing proxies, or remove them from the ring";
const MAPS_DIFFER: &str = "user maps differ: ";
const HOMES_UNKNOWN: &str = "homes are unknown: ";
const SUSPENSIONS: &str = "homing user suspend";

/// The command that tells more about user maps.
const MAPS: &str = "homing user-map";

/// What is known of homes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HomesFacts {
    /// How many users are suspended.
    pub suspended: usize,
    /// The oldest few suspensions, the oldest first: the age in seconds, the user and the reason.
    pub oldest: Vec<(u64, String, String)>,
    /// The result of the last comparison.
    pub state: HomesState,
    /// Why the map gives no homes.
    pub map_fault: Option<MapOutage>,
    /// The mailboxes whose records are under former names.
    pub renamed: Vec<RenamedSummary>,
}

/// Why a map that is in force gives no homes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MapOutage {
    /// The map requires home records, and they are missing for this reason.
    NoRecords(MissingRecords),
    /// The map requires home records that are missing here, but another proxy may have them.
    AwaitsRecords,
    /// The socketmap has failed its last lookup.
    Socketmap {
        /// The server, and the cause.
        why: String,
        /// Earlier answers are used meanwhile.
        has_cache: bool,
    },
    /// The socketmap has answered with a tag that no backend has.
    UnknownTag {
        /// The last user for whom it did.
        user: String,
        /// The server, and the tag.
        why: String,
    },
}

impl HomesFacts {
    /// Walks all suspensions, which are 20,000 at most.
    pub fn of(
        snapshot: &Snapshot,
        map_fault: Option<MapOutage>,
        renamed: Vec<RenamedSummary>,
        now: Wall,
    ) -> HomesFacts {
        let mut all: Vec<_> = snapshot.records.all(RecordKind::Suspension).collect();
        all.sort_by_key(|it| it.1.since);
        let oldest = all.iter().take(NAMED).map(|(user, record)| {
            let (user, why) = (String::from_utf8_lossy(user), reason_and_operator(record).0);
            let age = now.0.saturating_sub(record.since.0);
            (age, user.into_owned(), why.to_owned())
        });
        HomesFacts {
            suspended: all.len(),
            oldest: oldest.collect(),
            state: HomesState {
                // Other objections say that the ring is not complete.
                awaits_records: snapshot.homes.awaits_records
                    && snapshot.handshaked
                    && (snapshot.home_records.digest() != 0
                        || map_fault == Some(MapOutage::AwaitsRecords)),
                ..snapshot.homes
            },
            map_fault,
            renamed,
        }
    }

    /// A suspension is only a warning: an operator wants it, and a migration makes some for hours.
    pub(super) fn objections(&self) -> Vec<Objection> {
        let mut all = Vec::new();
        let mut add = |everybody, text, look| {
            all.push(Objection {
                kind: match everybody {
                    CanLogIn::Yes => ObjectionKind::Note,
                    CanLogIn::Partly | CanLogIn::No => ObjectionKind::Hazard,
                },
                everybody,
                text,
                look,
            })
        };
        if let (MapAgreement::Differ(proxy), None) = (self.state.maps, self.state.open_dispute) {
            let text = format!(
                "{MAPS_DIFFER}{} has another user_map, and users whose home has changed fail temporarily",
                ProxyName(proxy)
            );
            add(CanLogIn::Partly, text, MAPS);
        }
        if let Some(dispute) = self.state.open_dispute {
            let text = format!(
                "{MAPS_DIFFER}{} had another user_map and has gone, so users whose home may differ fail temporarily. \
                 Start it, or run `homing user-map --confirm DIGEST` with this proxy's digest if its map is right",
                ProxyName(dispute.proxy)
            );
            add(CanLogIn::Partly, text, MAPS);
        }
        if self.state.awaits_records {
            let text =
                format!("{HOMES_UNKNOWN}logins wait until all proxies have the same home records");
            add(CanLogIn::Partly, text, RING);
        }
        match &self.map_fault {
            Some(MapOutage::AwaitsRecords) => {}
            Some(MapOutage::NoRecords(why)) => {
                add(CanLogIn::No, format!("{HOMES_UNKNOWN}{why}"), MAPS)
            }
            Some(MapOutage::Socketmap { why, has_cache }) => {
                let effect = match has_cache {
                    true => "users without a cached response fail temporarily",
                    false => "logins and deliveries fail temporarily",
                };
                add(
                    CanLogIn::Partly,
                    format!("{HOMES_UNKNOWN}{why}: {effect}"),
                    MAPS,
                );
            }
            Some(MapOutage::UnknownTag { user, why }) => {
                let text = format!(
                    "{HOMES_UNKNOWN}{why}. Users with that tag, such as {user}, fail temporarily: \
                     correct the server's data"
                );
                add(CanLogIn::Partly, text, MAPS);
            }
            None => {}
        }
        for renamed in &self.renamed {
            match renamed.first.record {
                FormerRecord::Suspension => add(CanLogIn::Yes, renamed.to_string(), SUSPENSIONS),
                FormerRecord::Home(_) => add(
                    CanLogIn::Partly,
                    format!("{HOMES_UNKNOWN}{renamed}"),
                    "homing check",
                ),
            }
        }
        if self.state.has_uncompared_records {
            add(CanLogIn::Yes, UNCOMPARED_RECORDS.to_owned(), RING);
        }
        if let Some(why) = self.state.unsupported {
            add(CanLogIn::Yes, format!("homes cannot change: {why}"), RING);
        }
        for (age, user, why) in &self.oldest {
            let text = format!(
                "user {user} has been suspended for {}: {why}",
                rough_duration(*age)
            );
            add(CanLogIn::Yes, text, SUSPENSIONS);
        }
        if self.suspended > self.oldest.len() {
            let text = format!("{} users are suspended in all", self.suspended);
            add(CanLogIn::Yes, text, SUSPENSIONS);
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_suspensions_are_named_and_the_others_counted() {
        let oldest = [90_000, 600, 5].map(|age| (age, format!("u{age}"), "repair".to_owned()));
        let facts = HomesFacts {
            suspended: 40,
            oldest: oldest.into(),
            ..HomesFacts::default()
        };
        let texts: Vec<_> = facts.objections().into_iter().map(|it| it.text).collect();
        let expected = [
            "user u90000 has been suspended for 25 hours: repair",
            "user u600 has been suspended for 10 min: repair",
            "user u5 has been suspended for 5 s: repair",
            "40 users are suspended in all",
        ];
        assert_eq!(texts, expected);
    }
}
