//! Suspended users, maps that differ, and proxies that cannot take part in a change of homes.

use super::NAMED;
use crate::Wall;
use crate::findings::{self, Statement};
use crate::homes::{HomesState, MapAgreement, MissingRecords, ProxyName};
use crate::records::RecordKind;
use crate::renamed::{FormerRecord, RenamedSummary};
use crate::snapshot::Snapshot;
use crate::suspension::reason_and_operator;
use crate::words::rough_duration;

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
    pub(super) fn objections(&self) -> Vec<Statement> {
        let mut all = Vec::new();
        if let Some(dispute) = self.state.open_dispute {
            all.push(findings::user_map_disputed(ProxyName(dispute.proxy)));
        } else if let MapAgreement::Differ(proxy) = self.state.maps {
            all.push(findings::user_maps_differ(ProxyName(proxy)));
        }
        all.extend(
            self.state
                .awaits_records
                .then(findings::home_records_awaited),
        );
        all.extend(self.map_fault.as_ref().and_then(of_outage));
        all.extend(
            self.renamed
                .iter()
                .map(|renamed| match renamed.first.record {
                    FormerRecord::Suspension => findings::suspension_renamed(renamed),
                    FormerRecord::Home(_) => findings::home_renamed(renamed),
                }),
        );
        all.extend(
            self.state
                .has_uncompared_records
                .then(findings::home_records_uncompared),
        );
        all.extend(self.state.unsupported.map(findings::homes_unsupported));
        for (age, user, why) in &self.oldest {
            all.push(findings::user_suspended(user, rough_duration(*age), why));
        }
        if self.suspended > self.oldest.len() {
            all.push(findings::users_suspended(self.suspended));
        }
        all
    }
}

fn of_outage(outage: &MapOutage) -> Option<Statement> {
    Some(match outage {
        MapOutage::AwaitsRecords => return None,
        MapOutage::NoRecords(why) => findings::home_records_missing(why),
        MapOutage::Socketmap { why, has_cache } => {
            let affected = if *has_cache {
                "users without a cached response"
            } else {
                "logins and deliveries"
            };
            findings::socketmap_fails(why, affected)
        }
        MapOutage::UnknownTag { user, why } => findings::socketmap_unknown_tag(why, user),
    })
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
