//! The connections that were given up. They are records, so all proxies know them, and they outlast restarts.
//!
//! | key | text |
//! |---|---|
//! | `BACKEND reset HASH`, `BACKEND dropped HASH` | the user's name |
//! | `BACKEND kicked HASH` | the ids of her surviving processes, and her name |
//! | these three without `HASH` | empty: any user may have had one |
//! | `BACKEND lost` | the proxy |
//! | `BACKEND relayed PROXY` | empty |

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use super::Doubt;
use crate::UserHash;
use crate::records::{MAX_RECORDS, Record, RecordKind, Records};
use homing_wire::identity::BackendId;

/// What one record stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Connections {
    /// The backend.
    pub backend: BackendId,
    /// The user. `None`: any user of the backend.
    pub user: Option<UserHash>,
    /// Why they were given up.
    pub doubt: Doubt,
}

impl Connections {
    /// The key of the record.
    pub fn key(self) -> Vec<u8> {
        let backend = self.backend.wire_form();
        let user = self.user.map_or(String::new(), |it| format!(" {}", it.0));
        let key = match self.doubt {
            Doubt::Kicked => format!("{backend} kicked{user}"),
            Doubt::Reset => format!("{backend} reset{user}"),
            Doubt::Dropped => format!("{backend} dropped{user}"),
            Doubt::LostProxy => format!("{backend} lost"),
            Doubt::Relayed(proxy) => format!("{backend} relayed {}", proxy.wire_form()),
        };
        key.into_bytes()
    }

    /// Reverses [`Connections::key`]. `None`: a later release has written the key.
    fn of_key(key: &[u8]) -> Option<Connections> {
        let mut words = str::from_utf8(key).ok()?.split(' ');
        let backend = BackendId::new(words.next()?.parse::<IpAddr>().ok()?);
        let doubt = match words.next()? {
            "kicked" => Doubt::Kicked,
            "reset" => Doubt::Reset,
            "dropped" => Doubt::Dropped,
            "lost" => Doubt::LostProxy,
            "relayed" => Doubt::Relayed(words.next()?.parse::<SocketAddr>().ok()?.into()),
            _ => return None,
        };
        let user = words.next().map(str::parse).transpose().ok()?;
        Some(Connections {
            backend,
            user: user.map(UserHash),
            doubt,
        })
    }
}

/// The records of given-up connections that are in force. Moves, failovers and expiry all ask it.
#[derive(Clone, Debug, Default)]
pub struct GivenUp {
    records: BTreeMap<Connections, Record>,
    /// No further record can be set, so one may be missing.
    is_full: bool,
}

impl GivenUp {
    /// Reads the records.
    pub fn of(records: &Records) -> GivenUp {
        let all = records.all(RecordKind::GivenUp);
        let read = all.filter_map(|(key, it)| Some((Connections::of_key(key)?, it.clone())));
        GivenUp {
            records: read.collect(),
            is_full: records.count(RecordKind::GivenUp) >= MAX_RECORDS,
        }
    }

    /// Whether there is no record.
    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// All records, by backend.
    pub fn iter(&self) -> impl Iterator<Item = (Connections, &Record)> {
        self.records.iter().map(|(key, record)| (*key, record))
    }

    /// Whether any connection to a backend was given up.
    pub fn has_any_at(&self, backend: BackendId) -> bool {
        let first = self.from(backend, None).next();
        first.is_some_and(|(found, _)| found.backend == backend)
    }

    /// The users whom the records of a backend name.
    pub fn users_at(&self, backend: BackendId) -> impl Iterator<Item = UserHash> {
        let keys = self.from(backend, None).map(|(key, _)| key);
        let own = keys.take_while(move |key| key.backend == backend);
        own.filter_map(|key| key.user)
    }

    /// The record by which a lost proxy may have left processes at a backend.
    pub fn of_lost_proxy(&self, backend: BackendId) -> Option<(Connections, &Record)> {
        let connections = Connections {
            backend,
            user: None,
            doubt: Doubt::LostProxy,
        };
        Some((connections, self.records.get(&connections)?))
    }

    /// A record by which a user may still have a process at a backend. `None`: as far as the records say, she may leave.
    pub fn keeping(&self, user: UserHash, backend: BackendId) -> Option<(Connections, &Record)> {
        let find = |user| {
            let first = self.from(backend, user).next();
            first.filter(|(found, _)| (found.backend, found.user) == (backend, user))
        };
        let any = || self.iter().next().filter(|_| self.is_full);
        find(Some(user)).or_else(|| find(None)).or_else(any)
    }

    fn from(
        &self,
        backend: BackendId,
        user: Option<UserHash>,
    ) -> impl Iterator<Item = (Connections, &Record)> {
        let first = Connections {
            backend,
            user,
            doubt: Doubt::Kicked,
        };
        let behind = self.records.range(first..);
        behind.map(|(key, record)| (*key, record))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::Wall;
    use crate::evidence::UserProcesses;
    use crate::records::RecordChange;
    use homing_wire::identity::MemberId;

    #[test]
    fn the_records_of_release_2_0_are_read() {
        let file = include_bytes!("../../../tests/golden/state/records-1-given-up");
        let records = Records::from_file(file).unwrap();
        let given_up = GivenUp::of(&records);
        let keys = given_up.iter().map(|(connections, _)| connections.key());
        let stored = records
            .all(RecordKind::GivenUp)
            .map(|(key, _)| key.to_vec());
        assert_eq!(BTreeSet::from_iter(keys), stored.collect());
        assert_eq!(given_up.iter().count(), 5);
        assert_eq!(records.count(RecordKind::Serving), 1);
        assert_eq!(records.count(RecordKind::Overrule), 1);
    }

    #[test]
    fn surviving_processes_of_release_2_0_are_named_before_a_reset_connection() {
        let file = include_bytes!("../../../tests/golden/state/records-1-survivors");
        let given_up = GivenUp::of(&Records::from_file(file).unwrap());
        let backend = BackendId::new([10, 1, 0, 1].into());
        let (connections, record) = given_up.keeping(UserHash(7), backend).unwrap();
        assert_eq!(connections.doubt, Doubt::Kicked);
        let processes = UserProcesses::of_text(&record.text).unwrap();
        assert_eq!((&*processes.user, processes.pids), ("ann", [17, 18].into()));
    }

    #[test]
    fn a_record_keeps_its_user_or_all_users_of_its_backend() {
        let [first, second, third] = ["192.0.2.1", "2001:db8::2", "192.0.2.3"]
            .map(|address| BackendId::new(address.parse().unwrap()));
        let proxy = MemberId::new([192, 0, 2, 9].into(), 9090);
        let all = [
            (first, Some(UserHash(7)), Doubt::Dropped),
            (second, None, Doubt::Relayed(proxy)),
        ];
        let all = all.map(|(backend, user, doubt)| Connections {
            backend,
            user,
            doubt,
        });
        let mut records = Records::default();
        for connections in all {
            let change = RecordChange {
                kind: RecordKind::GivenUp,
                key: connections.key(),
                text: Some(String::new()),
            };
            records.take(&records.line_of(&change, Wall(1)).unwrap());
        }
        let given_up = GivenUp::of(&Records::from_file(&records.to_file()).unwrap());
        let keeping = |user, backend| given_up.keeping(UserHash(user), backend).map(|it| it.0);
        assert_eq!([keeping(7, first), keeping(8, second)], all.map(Some));
        assert_eq!([keeping(6, first), keeping(8, first)], [None; 2]);
        assert_eq!(keeping(7, third), None);
        assert!(given_up.has_any_at(first) && !given_up.has_any_at(third));
    }
}
