//! What is told about backends, users and proxies in JSON: by the command line with `--json`, and over
//! HTTP. Times are seconds since 1970; what is not known is null.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::plan::Rings;
use super::shares::Shares;
use crate::attacks::AttackRow;
use crate::user_tag::{TagSource, UserTag};
use crate::verdict::Condition;
use homing_core::ip_text::ip_text;
use homing_wire::admin::{
    DrainRow, Fact, FailureRow, Host, LookupRow, MailSessionRow, PairRole, UserRow,
};
use homing_wire::identity::BackendId;

pub(crate) mod health;

pub use health::BackendHealth;

/// `up` or `down`.
pub fn state(down: bool) -> &'static str {
    if down { "down" } else { "up" }
}

fn stamp(seconds: u64) -> Option<u64> {
    (seconds > 0).then_some(seconds)
}

/// Bytes that are meant to be text, such as a tag.
pub fn lossy(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// The tags that there are, in the order of the first backends that have them; at least one.
pub fn tags(backends: &[Host]) -> Vec<Vec<u8>> {
    let mut tags: Vec<Vec<u8>> = Vec::new();
    for backend in backends {
        if !tags.contains(&backend.tag) {
            tags.push(backend.tag.clone());
        }
    }
    if tags.is_empty() {
        tags.push(Vec::new());
    }
    tags
}

/// A backend.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Backend {
    /// The backend's address, or the name of a named backend.
    pub address: String,
    /// The present IP address of a named backend; missing for other backends, and while it has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub locator: Option<String>,
    /// The backend's tag, empty for none.
    pub tag: String,
    /// The backend's weight.
    #[serde(rename = "vhosts")]
    pub weight: u32,
    /// `up` or `down`.
    pub state: &'static str,
    /// When that last changed.
    pub state_changed: Option<u64>,
    /// Users on the backend now.
    pub users: u64,
    /// Users that its weight would give it, of those on the backends of its tag that accept new ones; null: it accepts
    /// none.
    pub users_by_weight: Option<f64>,
    /// What it is in a tag with a standby; missing in other tags.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub role: Option<PairRole>,
    /// The host name that it was configured by; missing where there is none. The admin protocol has it only for a named
    /// backend.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// What checks say of it; missing where none concerns it, and over the admin protocol.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub health: Option<BackendHealth>,
    /// How long the last login there took through Homing's own proxy, in microseconds; missing where there was none, and
    /// over the admin protocol.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub login_us: Option<u64>,
    /// The 99th percentile of the login time, in microseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub login_p99_us: Option<u64>,
    /// The backend's fault by the verdict on the tier, whatever its `state`; missing where none is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub condition: Option<Condition>,
}

impl Backend {
    /// Makes the document from a row of HOST-LIST, which does not tell its health, and those of all backends.
    pub fn of(backend: &Host, shares: &Shares<'_>) -> Backend {
        let tenth = |users: f64| (users * 10.0).round() / 10.0;
        Backend {
            address: backend.id.to_string(),
            locator: backend.locator.map(ip_text),
            tag: lossy(&backend.tag),
            weight: backend.weight,
            state: state(backend.down),
            state_changed: stamp(backend.last_updown_change),
            users: backend.users,
            users_by_weight: shares.users(backend).map(tenth),
            role: backend.role,
            name: backend.name.clone().map(String::from),
            health: None,
            login_us: None,
            login_p99_us: None,
            condition: None,
        }
    }
}

/// Where a user is and would go under one tag.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[schemars(rename = "Place")]
pub struct UserLocation {
    /// The login name, as it was asked for.
    pub user: String,
    /// The tag, empty for none.
    pub tag: String,
    /// The user's current backend.
    pub current: Option<String>,
    /// When the user's assignment expires, unless it is refreshed.
    pub expires: Option<u64>,
    /// Where the hash ring would send the user.
    pub hashed: Option<String>,
    /// Where the hash ring of the settings would send it.
    pub initial_config: Option<String>,
}

impl UserLocation {
    /// Makes the document from the answer to a USER-LOOKUP.
    pub fn of(user: &str, tag: &[u8], row: &LookupRow) -> UserLocation {
        UserLocation {
            user: user.to_owned(),
            tag: lossy(tag),
            current: row.current.map(|it| it.0.to_string()),
            expires: row.current.and_then(|it| stamp(it.1)),
            hashed: row.hashed.map(|id| id.to_string()),
            initial_config: row.initial.map(|id| id.to_string()),
        }
    }
}

/// A user of the map.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Mapped {
    /// The login name, where it is known.
    pub user: Option<String>,
    /// The user's hash.
    pub hash: u32,
    /// The user's current backend.
    pub backend: String,
    /// When the user's assignment expires, unless it is refreshed.
    pub expires: u64,
}

impl Mapped {
    /// Makes the document from a row of USER-LIST.
    pub fn of(user: Option<String>, row: &UserRow) -> Mapped {
        Mapped {
            user,
            hash: row.hash,
            backend: row.backend.to_string(),
            expires: row.expires,
        }
    }
}

/// A session of a mail client at Homing itself.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct MailSession {
    /// The proxy that was asked; missing over HTTP, where it is the one that responds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proxy: Option<String>,
    /// The session.
    #[serde(flatten)]
    pub row: MailSessionRow,
}

impl MailSession {
    /// Makes the document from a row of HOMING-MAIL-SESSIONS.
    pub fn of(mut row: MailSessionRow, proxy: Option<&str>) -> MailSession {
        // The document has no such field, and JSON leaves it out while it is false.
        row.is_fixed = false;
        let proxy = proxy.map(str::to_owned);
        MailSession { proxy, row }
    }
}

/// A drain. All is null but the address and the users where a backend has none.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Drain {
    /// The backend.
    pub address: String,
    /// `draining`, `full`, `unsynced`, `nowhere`, `held`, `ending`, `done`, or `waiting` for the proxy that does it.
    #[schemars(with = "String")]
    pub state: Option<String>,
    /// Users a second.
    #[schemars(with = "u32")]
    pub rate: Option<u32>,
    /// Users that have left so far.
    #[schemars(with = "u64")]
    pub users_moved: Option<u64>,
    /// Users that are still there.
    pub users_left: Option<u64>,
    /// The weight that the backend had before.
    #[serde(rename = "vhosts_before")]
    pub weight_before: Option<u32>,
    /// When the drain was begun.
    #[schemars(with = "u64")]
    pub begun: Option<u64>,
    /// The proxy that does the drain, with its port.
    #[serde(rename = "director")]
    pub proxy: Option<String>,
    /// When about all users have left at this rate; `null`: they are not leaving.
    pub ends: Option<u64>,
    /// Users leave when their sessions are idle, and at this time at the latest; `null`: they do not wait.
    pub until: Option<u64>,
    /// Sessions at all proxies that go on, because the auth service names their backend. Absent if none was found.
    /// Counted only for a drain that is done, and not in a list of all drains.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sessions_fixed: Option<u64>,
}

impl Drain {
    /// The drain of a backend, from the rows of HOMING-DRAIN-LIST. `now`: seconds since 1970.
    pub fn of(backend: BackendId, drains: &[DrainRow], backends: &[Host], now: u64) -> Drain {
        let row = drains.iter().find(|it| it.backend == backend);
        let left = backends
            .iter()
            .find(|it| it.id == backend)
            .map(|it| it.users);
        let leaving = row.filter(|it| it.state == "draining").zip(left);
        Drain {
            address: backend.to_string(),
            state: row.map(|it| it.state.clone()),
            rate: row.map(|it| it.rate),
            users_moved: row.map(|it| it.moved),
            users_left: left,
            weight_before: row.and_then(|it| it.weight),
            begun: row.map(|it| it.begun),
            proxy: row.and_then(|it| it.proxy).map(|it| it.to_string()),
            ends: leaving.map(|(it, left)| now + left / u64::from(it.rate.max(1))),
            until: row.and_then(|it| it.until),
            sessions_fixed: None,
        }
    }

    /// See [`DrainRow::is_held`].
    pub fn is_held(&self) -> bool {
        self.state.as_deref() == Some(DrainRow::HELD)
    }
}

/// Why a user is where it is, under one tag.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Why {
    /// The login name, as it was asked for.
    pub user: String,
    /// The user's hash.
    pub hash: u32,
    /// The tag, empty for none.
    pub tag: String,
    /// The user's current backend.
    pub current: Option<String>,
    /// The state of the user's backend, `up` or `down`; null: that backend is not in the list any more.
    pub current_state: Option<String>,
    /// The weight of the user's backend.
    #[serde(rename = "current_vhosts")]
    pub current_weight: Option<u32>,
    /// When the user's assignment expires, unless it is refreshed.
    pub expires: Option<u64>,
    /// The user's last sign of life.
    pub last_refresh: Option<u64>,
    /// Where the hash ring would send the user.
    pub hashed: Option<String>,
    /// Where the hash ring of the settings would send it.
    pub initial_config: Option<String>,
    /// Why the user is there, in a sentence.
    pub reason: String,
    /// Pairs of name and value that only a Homing tells; empty from Dovecot.
    pub extra: Vec<(String, String)>,
    /// The user's last logins that have failed at this proxy, under whatever tag.
    pub failures: Vec<FailureRow>,
    /// Where the tag comes from.
    pub tag_from: TagSource,
    /// What `user_map` and the suspensions say of the user; null: the proxy has neither.
    pub home: Option<UserTag>,
    /// A brute force attack on the account; null: this proxy knows of none.
    pub attack: Option<AttackRow>,
}

/// Whom a question is about.
#[derive(Clone, Copy, Debug)]
pub struct Whom<'a> {
    /// The login name.
    pub user: &'a str,
    /// The user's hash.
    pub hash: u32,
    /// The tag, empty for none.
    pub tag: &'a [u8],
}

impl Why {
    /// Makes the document from the answer to a USER-LOOKUP that asks why, and the backends. `stay`: for how long the
    /// proxy keeps its users, in seconds, if that is known.
    pub fn of(
        whom: Whom<'_>,
        row: &LookupRow,
        mut facts: Vec<Fact>,
        backends: &[Host],
        rings: &Rings<'_>,
        stay: Option<u64>,
    ) -> Why {
        // Homing knows when; of Dovecot's users it can be computed.
        let refreshed = facts.iter().find(|(name, _)| name == "refreshed");
        let refreshed = refreshed.and_then(|(_, time)| time.parse().ok());
        facts.retain(|(name, _)| name != "refreshed" && name != "hash");
        let computed = || {
            let (expires, stay) = (row.current?.1, stay?);
            expires.checked_sub(stay)
        };
        let is_standby =
            |it: &&Host| it.tag == whom.tag && it.role.is_some_and(PairRole::is_standby);
        facts.extend(backends.iter().find(is_standby).map(|it| {
            let duty = match PairRole::serves(it.role) {
                true => "serves the tag since a failover",
                false => "gets users only when all other backends of the tag are down",
            };
            let text = format!("{} ({}), {duty}", it.id, state(it.down));
            ("standby".to_owned(), text)
        }));
        let backend = host_of(row, backends);
        Why {
            user: whom.user.to_owned(),
            hash: whom.hash,
            tag: lossy(whom.tag),
            current: row.current.map(|it| it.0.to_string()),
            current_state: backend.map(|backend| state(backend.down).to_owned()),
            current_weight: backend.map(|backend| backend.weight),
            expires: row.current.map(|it| it.1),
            last_refresh: refreshed.or_else(computed),
            hashed: row.hashed.map(|id| id.to_string()),
            initial_config: row.initial.map(|id| id.to_string()),
            reason: reason(row, rings.place(whom.tag, whom.hash), backends).to_owned(),
            extra: facts,
            failures: Vec::new(),
            tag_from: match (whom.tag, row.current) {
                (b"", _) => TagSource::None,
                (_, Some(_)) => TagSource::AuthService,
                (_, None) => TagSource::Asked,
            },
            home: None,
            attack: None,
        }
    }

    /// Adds what the map and the suspensions say. `has_no_tag`: the user can live nowhere.
    #[must_use]
    pub fn with_home(mut self, home: Option<&UserTag>, has_no_tag: bool) -> Why {
        let Some(home) = home else {
            return self;
        };
        let is_at_home = home.gives(self.tag.as_bytes());
        if is_at_home {
            self.tag_from = home.tag_from;
        } else if !has_no_tag && !home.may_live_at(self.tag.as_bytes(), self.current.is_some()) {
            self.tag_from = TagSource::Asked;
        }
        if home.suspended_since.is_some() {
            self.reason = "suspended: logins fail temporarily and deliveries are deferred until `homing user resume`"
                .to_owned();
        } else if has_no_tag && home.map_error.is_some() {
            self.reason =
                "user_map does not respond: logins fail temporarily and deliveries are deferred"
                    .to_owned();
        } else if has_no_tag {
            self.reason = "user_map has no home for it: logins fail like a wrong password and deliveries are deferred"
                .to_owned();
        } else if is_at_home && self.current.is_none() && self.hashed.is_some() {
            self.reason =
                "unknown: the next login goes where the hash ring of its home says".to_owned();
        }
        self.home = Some(home.clone());
        self
    }
}

fn host_of<'a>(row: &LookupRow, backends: &'a [Host]) -> Option<&'a Host> {
    let current = row.current?.0;
    backends.iter().find(|backend| backend.id == current)
}

/// Why the user is at its backend, in a sentence. `computed`: the hash ring's choice by our own arithmetic, which must
/// be the proxy's.
fn reason(row: &LookupRow, computed: Option<BackendId>, backends: &[Host]) -> &'static str {
    let current = row.current.map(|it| it.0);
    if computed != row.hashed {
        return "the hash ring of the backend list gives another backend than the proxy says: \
                the list has just changed, or the proxy places users in another way, as after the loss of a proxy";
    }
    let is_active =
        |it: &Host| Some(it.id) == row.hashed && it.role == Some(PairRole::ActiveStandby);
    match (current, row.hashed) {
        _ if backends.iter().any(is_active) => {
            "its tag has failed over: all its users go to the standby until `homing failback`"
        }
        (None, None) => {
            "unknown, and no backend of the tag is usable: a login would wait, then fail"
        }
        (None, Some(_)) => {
            "unknown: the next login goes where the hash ring says, if the user has this tag"
        }
        (Some(current), Some(hashed)) if current == hashed => {
            "where the hash ring says; stays as long as it is refreshed"
        }
        (Some(_), _) if host_of(row, backends).is_some_and(|backend| backend.down) => {
            "its backend is down, which keeps the users that it has: it stays until it expires, is \
             moved, or the backend is flushed"
        }
        (Some(_), None) => "stays although no backend of the tag is usable, until it expires",
        (Some(_), Some(_)) => {
            "elsewhere than the hash ring says: it was placed by an earlier backend list or moved by an \
             administrator, and stays until it expires or its backend is flushed"
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ip(last: u8) -> BackendId {
        BackendId::from([10, 0, 0, last])
    }

    fn row(current: Option<u8>, hashed: Option<u8>) -> LookupRow {
        LookupRow {
            current: current.map(|last| (ip(last), 9)),
            hashed: hashed.map(ip),
            initial: None,
        }
    }

    fn host(last: u8, down: bool) -> Host {
        Host {
            id: ip(last),
            weight: 100,
            users: 1,
            tag: Vec::new(),
            down,
            last_updown_change: 0,
            role: None,
            name: None,
            locator: None,
        }
    }

    #[test]
    fn every_case_has_its_sentence() {
        let backends = [host(1, false), host(2, true)];
        for (current, hashed, sentence) in [
            (None, None, "no backend of the tag is usable"),
            (None, Some(1), "the next login goes where"),
            (Some(1), Some(1), "where the hash ring says"),
            (Some(2), Some(1), "its backend is down"),
            (Some(1), None, "although no backend"),
            (Some(1), Some(2), "elsewhere than the hash ring says"),
        ] {
            let said = reason(&row(current, hashed), hashed.map(ip), &backends);
            assert!(said.contains(sentence), "{said}");
        }
        let other = reason(&row(Some(1), Some(1)), Some(ip(3)), &backends);
        assert!(other.contains("another backend than the proxy says"));
    }

    #[test]
    fn what_is_known_of_a_users_backend_is_told() {
        let backends = [host(1, false), host(2, true)];
        let rings = Rings::new(&backends).expect("small");
        let whom = Whom {
            user: "alice",
            hash: 7,
            tag: b"",
        };
        let facts = vec![
            ("hash".to_owned(), "7".to_owned()),
            ("state".to_owned(), "normal".to_owned()),
        ];
        let why = Why::of(
            whom,
            &row(Some(2), Some(1)),
            facts,
            &backends,
            &rings,
            Some(5),
        );
        assert_eq!(
            (why.current_state.as_deref(), why.current_weight),
            (Some("down"), Some(100))
        );
        assert_eq!((why.expires, why.last_refresh), (Some(9), Some(4)));
        assert_eq!(why.extra, [("state".to_owned(), "normal".to_owned())]);
    }
}
