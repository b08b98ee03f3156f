//! Suspensions, and what each proxy says about the homes of some users (docs/guides/home-records.md).

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::home_records::RecordsState;
use crate::ring_report::{NoAnswer, Unanswered};
use homing_core::words::counted;
use homing_wire::identity::BackendId;

/// Longest reason of a suspension, in bytes. The rest of its record names the operator.
pub const MAX_WHY: usize = 160;

/// Lists the suspended users.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ListSuspensions {
    /// Only this user, however the name was typed.
    pub user: Option<String>,
    /// Only names that sort behind this one.
    pub cursor: Option<String>,
    /// Most items; without it, all.
    pub limit: Option<usize>,
    /// The newest items, in place of a part of the sorted list.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub newest: bool,
}

/// A part of the list of suspensions.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Suspensions {
    /// The suspensions, sorted by name; with `newest`, by their beginning.
    pub items: Vec<Suspension>,
    /// How many items all parts have together.
    #[serde(default)]
    pub total: usize,
    /// Where the next part begins, as `cursor`; null: this is the last one.
    pub next: Option<String>,
}

/// A user whose logins and deliveries fail temporarily.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Suspension {
    /// The mailbox.
    pub user: String,
    /// When the suspension began, seconds since 1970.
    pub since: u64,
    /// The reason.
    pub why: String,
    /// Who has sent the command, in the words of the log. It may be truncated.
    pub by: String,
}

/// Suspends or resumes a user, without waiting for disks and other proxies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangeSuspension {
    /// The login name.
    pub user: String,
    /// The reason of the suspension; null: the user is resumed.
    pub why: Option<String>,
    /// The change is rejected unless the present reason is this one. Empty: unless the user is not suspended.
    pub expected: Option<String>,
}

/// Asks all proxies about some users. Names and tag together may have about 800 bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RingHomes {
    /// Login names.
    pub users: Vec<String>,
    /// Also name each user's backend under this tag.
    pub tag: Option<String>,
    /// Each proxy begins to read its map file again, if that has changed.
    #[serde(default)]
    pub reread: bool,
}

/// The responses to [`RingHomes`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HomesReport {
    /// The proxies that have responded.
    #[serde(rename = "directors")]
    pub proxies: Vec<ProxyHomes>,
    /// The proxies that have not responded.
    pub unanswered: Vec<Unanswered>,
}

/// The response of one proxy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DirectorHomes")]
pub struct ProxyHomes {
    /// The proxy's ring address and port.
    #[serde(rename = "director")]
    pub proxy: String,
    /// Whether the proxy can keep a suspension on disk.
    pub has_state_path: bool,
    /// Whether it has listeners for mail clients or for Dovecot. A witness has none.
    pub serves_users: bool,
    /// Whether an operator's suspension also closes typed login names and listeners with their own backends there.
    /// Always true: 1.4.0 warns of a proxy that does not say so.
    #[serde(default)]
    pub suspends_accounts: bool,
    /// The proxy's `user_map`; null: it has none.
    pub map: Option<MapState>,
    /// The proxy's home records.
    #[serde(default)]
    pub records: RecordsState,
    /// One entry for each user of the question, in that order.
    pub users: Vec<UserHome>,
}

/// A proxy's `user_map`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MapState {
    /// The map's digest, equal at proxies whose maps have the same entries. All socketmaps have one digest.
    pub digest: String,
    /// With `reread`: the file has changed and is being read. The tags of this response are those of before.
    pub is_loading: bool,
    /// With `reread`: why the file as it is now was not loaded.
    pub refusal: Option<String>,
    /// The map declares that it is wrong without the home records.
    #[serde(default)]
    pub requires_records: bool,
}

/// What one proxy knows about a user.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UserHome {
    /// The mailbox.
    pub user: String,
    /// The user's tag by the user's home record, else by this proxy's map; null: neither names one.
    pub tag: Option<String>,
    /// The user's tag by the map alone.
    #[serde(default)]
    pub map_tag: Option<String>,
    /// The user's tag by the home record alone.
    #[serde(default)]
    pub record: Option<String>,
    /// The home record, or its removal, is on this proxy's disk.
    #[serde(default)]
    pub is_record_saved: bool,
    /// Why the map has not responded.
    pub map_error: Option<String>,
    /// Where a login would go under that tag; null: nowhere.
    pub backend: Option<BackendId>,
    /// Where a login would go under the tag of the question; null: nowhere.
    pub target: Option<BackendId>,
    /// `backend` or `target` is not known now: the user is being moved, or the ring is not synced.
    pub is_undecided: bool,
    /// The reason of the suspension; null: there is none.
    pub suspension: Option<String>,
    /// The suspension, or its end, is on this proxy's disk.
    pub is_saved: bool,
    /// Sessions, deliveries and doveadm commands at this proxy itself, and one while Dovecot's are kicked.
    pub sessions: usize,
    /// The mailboxes of another name that the auth service has chosen for this name, unless they are suspended too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub mailboxes: Vec<String>,
    /// What an operator's suspension leaves open. Absent without one, and if a whole domain has one user hash.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub same_hash: Option<SameHash>,
}

/// The sessions of a suspended user's hash under other names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SameHash {
    /// How many there are.
    pub sessions: u64,
    /// Some of their names.
    pub names: Vec<String>,
}

/// Where all proxies place a user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Placement<'a> {
    /// The user's tag. `None`: the map names no home.
    pub tag: Option<&'a str>,
    /// [`UserHome::backend`].
    pub backend: Option<BackendId>,
    /// [`UserHome::target`].
    pub target: Option<BackendId>,
}

/// Why a step cannot be confirmed, with the remedy. The first field names the proxy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    /// The proxy cannot keep suspensions.
    #[error(
        "proxy {0} is Dovecot's director, and knows no suspensions: replace it by Homing, or remove it from the ring"
    )]
    Dovecot(String),
    /// The proxy has just started.
    #[error("proxy {0} is still receiving the home records")]
    AwaitsRecords(String),
    /// The proxy has no state path, and would forget its suspensions.
    #[error("proxy {0} has no state_path, and would forget a suspension: set it, and restart")]
    NoStatePath(String),
    /// The proxy may serve the user.
    #[error("proxy {0} does not respond: start it, or remove it with `homing proxy remove`")]
    Silent(String),
    /// The proxy has another state of the suspension.
    #[error("proxy {0} has not received the change: see `homing proxy list`")]
    NotTold(String),
    /// The proxy's disk is slow or full.
    #[error("proxy {0} has not saved the change: see its log, and the disk of its state_path")]
    NotSaved(String),
    /// The number of sessions that have not ended.
    #[error("proxy {} still has {} of the user: see `homing user sessions`", .0, counted(.1, "session"))]
    Sessions(String, usize),
    /// The proxy serves users without a map.
    #[error("proxy {0} has no user_map: set it at all proxies")]
    NoMap(String),
    /// The proxy's tags are about to change.
    #[error("proxy {0} is still reading its user_map")]
    MapLoading(String),
    /// The proxy has not loaded its map file, so the file and the tags in force differ.
    #[error("proxy {0} keeps its old user_map: {1}")]
    MapRefused(String, String),
    /// The proxy's socketmap has failed.
    #[error("the user_map of proxy {0} does not respond: {1}")]
    MapFailed(String, String),
    /// The proxy knows no backend for the user now.
    #[error(
        "proxy {0} cannot place the user now: a move is in progress, or the ring is not synced"
    )]
    Undecided(String),
    /// What the first one says, another proxy, and what that one says.
    #[error("the proxies disagree: {0} says {1}, and {2} says {3}")]
    Disagreement(String, String, String, String),
}

impl MapState {
    /// Whether the map is a socketmap.
    pub fn is_socketmap(&self) -> bool {
        u64::from_str_radix(&self.digest, 16) == Ok(1)
    }
}

impl Obstacle {
    /// Whether only an operator can remove it, so that waiting is of no use.
    pub fn is_lasting(&self) -> bool {
        use Obstacle::*;
        matches!(self, Dovecot(_) | NoStatePath(_) | NoMap(_))
    }

    /// The proxy that is named first.
    pub fn proxy(&self) -> &str {
        use Obstacle::*;
        match self {
            Dovecot(it) | NoStatePath(it) | Silent(it) | NotTold(it) | NotSaved(it) => it,
            AwaitsRecords(it) => it,
            NoMap(it) | MapLoading(it) | Undecided(it) | Sessions(it, _) => it,
            MapRefused(it, _) | MapFailed(it, _) | Disagreement(it, ..) => it,
        }
    }
}

impl HomesReport {
    /// What each proxy says about the user at this index of the question.
    pub fn user(&self, index: usize) -> impl Iterator<Item = (&ProxyHomes, &UserHome)> {
        let all = self.proxies.iter();
        all.filter_map(move |it| Some((it, it.users.get(index)?)))
    }

    /// Why this ring cannot keep suspensions.
    pub fn unsupported(&self) -> Option<Obstacle> {
        let mut missing = self.unanswered.iter();
        let dovecot = missing.find(|it| it.reason == NoAnswer::Unsupported);
        let forgetful = self.proxies.iter().find(|it| !it.has_state_path);
        let dovecot = dovecot.map(|it| Obstacle::Dovecot(it.proxy.clone()));
        dovecot.or(forgetful.map(|it| Obstacle::NoStatePath(it.proxy.clone())))
    }

    /// The proxies that should have answered.
    pub fn silent(&self) -> impl Iterator<Item = Obstacle> {
        let missing = self.unanswered.iter();
        let silent = missing.filter(|it| it.reason != NoAnswer::Unsupported);
        silent.map(|it| Obstacle::Silent(it.proxy.clone()))
    }

    /// Why no migration of any user can go on.
    pub fn unfit_for_migration(&self) -> Option<Obstacle> {
        let of_map = |it: &ProxyHomes| match &it.map {
            None => Some(Obstacle::NoMap(it.proxy.clone())),
            Some(map) => Some(Obstacle::MapRefused(it.proxy.clone(), map.refusal.clone()?)),
        };
        let mut proxies = self.proxies.iter().filter(|it| self.is_proxy(it));
        let first = self.unsupported().or_else(|| self.silent().next());
        first.or_else(|| proxies.find_map(of_map))
    }

    /// Why no home record can be changed now.
    pub fn unfit_for_records(&self) -> Option<Obstacle> {
        let waiting = self.proxies.iter().find(|proxy| proxy.records.is_awaited);
        let waiting = waiting.map(|proxy| Obstacle::AwaitsRecords(proxy.proxy.clone()));
        self.unfit_for_migration().or(waiting)
    }

    /// The first proxy whose home records are not initialised on its disk.
    pub fn uninitialised(&self) -> Option<Obstacle> {
        let mut proxies = self.proxies.iter();
        let lacking = proxies.find(|proxy| !proxy.records.is_initialised)?;
        Some(Obstacle::NotSaved(lacking.proxy.clone()))
    }

    /// Whether the map of every proxy requires the home records.
    pub fn requires_records(&self) -> bool {
        let mut proxies = self.proxies.iter().filter(|proxy| self.is_proxy(proxy));
        proxies.all(|proxy| proxy.map.as_ref().is_some_and(|map| map.requires_records))
    }

    /// Why the user's home record is not this one on every disk. `None` as `tag`: no record is wanted.
    pub fn unconfirmed_record(&self, index: usize, tag: Option<&str>) -> Option<Obstacle> {
        let judge = |(proxy, user): (&ProxyHomes, &UserHome)| {
            let name = proxy.proxy.clone();
            match user.record.as_deref() == tag {
                true => (!user.is_record_saved).then_some(Obstacle::NotSaved(name)),
                false => Some(Obstacle::NotTold(name)),
            }
        };
        self.unfit_for_records()
            .or_else(|| self.user(index).find_map(judge))
    }

    /// Whether the map of every proxy gives the user this tag.
    pub fn maps_give(&self, index: usize, tag: &str) -> bool {
        let mut proxies = self.user(index).filter(|(proxy, _)| self.is_proxy(proxy));
        proxies.all(|(_, user)| user.map_tag.as_deref() == Some(tag))
    }

    /// The map of a witness does not count, unless there are only witnesses.
    fn is_proxy(&self, proxy: &ProxyHomes) -> bool {
        proxy.serves_users || !self.proxies.iter().any(|it| it.serves_users)
    }

    /// The proxies that do not confirm that the user is suspended for this reason, without sessions. `None`: that the
    /// user is resumed.
    pub fn unconfirmed(&self, index: usize, why: Option<&str>) -> Vec<Obstacle> {
        let judge = |(proxy, user): (&ProxyHomes, &UserHome)| {
            let name = proxy.proxy.clone();
            if user.suspension.as_deref() != why {
                Some(Obstacle::NotTold(name))
            } else if proxy.has_state_path && !user.is_saved {
                Some(Obstacle::NotSaved(name))
            } else {
                (why.is_some() && user.sessions > 0)
                    .then_some(Obstacle::Sessions(name, user.sessions))
            }
        };
        let unsupported = self.unsupported().filter(|_| why.is_some());
        let answered = self.user(index).filter_map(judge);
        unsupported
            .into_iter()
            .chain(self.silent())
            .chain(answered)
            .collect()
    }

    /// Where all proxies place the user, by their maps as these are now.
    ///
    /// # Errors
    /// One of them does not know, or they disagree.
    pub fn placement(&self, index: usize) -> Result<Placement<'_>, Obstacle> {
        if let Some(obstacle) = self.unfit_for_migration() {
            return Err(obstacle);
        }
        let mut agreed: Option<(&str, Placement<'_>)> = None;
        for (proxy, user) in self.user(index).filter(|it| self.is_proxy(it.0)) {
            let (name, own) = (&proxy.proxy, proxy.placement(user)?);
            let (first, theirs) = *agreed.get_or_insert((name, own));
            if own != theirs {
                let with_backends = own.tag == theirs.tag;
                let [one, other] = [theirs, own].map(|it| it.words(with_backends));
                return Err(Obstacle::Disagreement(
                    first.to_owned(),
                    one,
                    name.clone(),
                    other,
                ));
            }
        }
        let nobody = || Obstacle::Silent("of this command".to_owned());
        agreed.map(|it| it.1).ok_or_else(nobody)
    }
}

impl ProxyHomes {
    fn placement<'a>(&self, user: &'a UserHome) -> Result<Placement<'a>, Obstacle> {
        let name = || self.proxy.clone();
        if self.map.as_ref().is_some_and(|it| it.is_loading) {
            return Err(Obstacle::MapLoading(name()));
        }
        if self.records.is_awaited {
            return Err(Obstacle::AwaitsRecords(name()));
        }
        if let Some(error) = &user.map_error {
            return Err(Obstacle::MapFailed(name(), error.clone()));
        }
        match user.is_undecided {
            true => Err(Obstacle::Undecided(name())),
            false => Ok(Placement {
                tag: user.tag.as_deref(),
                backend: user.backend,
                target: user.target,
            }),
        }
    }
}

impl Placement<'_> {
    /// For messages: `tag old`, or `no home`.
    pub fn words(self, with_backends: bool) -> String {
        let tag = self.tag.map(|it| format!("tag {it}"));
        let tag = tag.unwrap_or_else(|| "no home".to_owned());
        let [backend, target] = [self.backend, self.target]
            .map(|it| it.map_or_else(|| "none".to_owned(), |id| id.to_string()));
        match with_backends {
            true => format!("{tag} with old backend {backend} and new backend {target}"),
            false => tag,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two proxies and a witness without a map. Ann is suspended at tag `old`.
    fn report() -> HomesReport {
        let proxy = |name: &str, is_proxy: bool| ProxyHomes {
            proxy: name.to_owned(),
            has_state_path: true,
            serves_users: is_proxy,
            suspends_accounts: true,
            map: is_proxy.then(MapState::default),
            records: RecordsState::default(),
            users: vec![UserHome {
                tag: is_proxy.then(|| "old".to_owned()),
                suspension: Some("repair".to_owned()),
                is_saved: true,
                ..UserHome::default()
            }],
        };
        HomesReport {
            proxies: vec![proxy("a", true), proxy("b", true), proxy("w", false)],
            unanswered: Vec::new(),
        }
    }

    #[test]
    fn a_suspension_is_confirmed_by_every_disk_and_without_sessions() {
        let mut report = report();
        assert_eq!(report.unconfirmed(0, Some("repair")), []);
        assert_eq!(report.unconfirmed(0, Some("another")).len(), 3);
        report.proxies[1].users[0].sessions = 2;
        report.proxies[2].users[0].is_saved = false;
        let expected = [
            Obstacle::Sessions("b".to_owned(), 2),
            Obstacle::NotSaved("w".to_owned()),
        ];
        assert_eq!(report.unconfirmed(0, Some("repair")), expected);
    }

    #[test]
    fn a_placement_needs_the_present_map_of_every_proxy() {
        let with = |change: fn(&mut ProxyHomes)| {
            let mut report = report();
            change(&mut report.proxies[1]);
            let placement = report.placement(0);
            placement.map_or_else(|it| it.to_string(), |it| it.words(false))
        };
        assert_eq!(with(|_| {}), "tag old");
        assert_eq!(
            with(|it| it.users[0].tag = None),
            "the proxies disagree: a says tag old, and b says no home"
        );
        let elsewhere = with(|it| it.users[0].target = Some([10, 0, 0, 1].into()));
        assert!(elsewhere.ends_with("new backend 10.0.0.1"), "{elsewhere}");
        assert!(with(|it| it.map = None).contains("b has no user_map"));
        let loading = with(|it| it.map.as_mut().unwrap().is_loading = true);
        assert!(loading.contains("b is still reading"));
        let refused = with(|it| it.map.as_mut().unwrap().refusal = Some("line 3".to_owned()));
        assert!(refused.ends_with("keeps its old user_map: line 3"));
    }
}
