//! This proxy's answer to `RingHomes`. A socketmap answers later and on another thread, which then sends it.

use std::sync::Arc;

use parking_lot::Mutex;

use super::other_names;
use super::setup::Setup;
use crate::DaemonHandles;
use homing_api::documents::lossy;
use homing_api::home_records::RecordsState;
use homing_api::homes::{MapState, ProxyHomes, RingHomes, UserHome};
use homing_cluster::messages::ring::Message;
use homing_cluster::ring_io::driver::places_users;
use homing_core::UserKey;
use homing_core::records::RecordKind;
use homing_core::registry::EndSessions;
use homing_core::snapshot::Snapshot;
use homing_core::suspension::{closes_account, reason_and_operator};
use homing_core::users::{Home, shard_of};
use homing_mail::name::home_key;
use homing_os::clock;
use homing_user_table::homes::MapResult;
use homing_wire::ring::QueryId;

/// For this long after its suspension a user of Dovecot's login processes counts as having a session. Nobody sees those
/// sessions, and the ring kicks them a second time after 2 s.
const KICK_SECONDS: u64 = 3;

/// An answer that waits for the map. It is sent when the last lookup drops it.
struct PendingAnswer {
    daemon: Arc<DaemonHandles>,
    id: QueryId,
    /// [`RingHomes::tag`].
    target: Option<String>,
    map: Option<MapState>,
    /// Each mailbox, with its tag.
    users: Mutex<Vec<(String, MapResult)>>,
}

/// Never blocks.
pub(super) fn answer(setup: &Setup, id: QueryId, request: RingHomes) {
    let daemon = Arc::clone(&setup.daemon);
    // First the state of the file, then the map: a file that counts as read is in that map.
    let (is_loading, refusal) = match request.reread {
        true => {
            daemon.user_map.reread();
            let status = daemon.user_map.status();
            (
                status.is_loading,
                status.refusal.filter(|_| !status.is_loading),
            )
        }
        false => (false, None),
    };
    let map = daemon.user_table.homes.map();
    let mailboxes: Vec<String> = request.users.iter().map(|it| setup.mailbox(it)).collect();
    let pending = Arc::new(PendingAnswer {
        daemon,
        id,
        target: request.tag,
        map: map.as_ref().map(|it| MapState {
            digest: format!("{:016x}", it.digest()),
            is_loading,
            refusal,
            requires_records: it.requires_records(),
        }),
        users: Mutex::new(mailboxes.iter().map(|it| (it.clone(), Ok(None))).collect()),
    });
    let Some(map) = map else {
        return;
    };
    for (index, mailbox) in mailboxes.iter().enumerate() {
        let pending = Arc::clone(&pending);
        let note = move |tag| pending.users.lock()[index].1 = tag;
        map.ask(mailbox.as_bytes(), Box::new(note));
    }
}

impl Drop for PendingAnswer {
    fn drop(&mut self) {
        // First the snapshot, then the sessions: a login that has not seen the suspension is among them.
        let user_table = &self.daemon.user_table;
        let (snapshot, config) = (user_table.snapshot(), user_table.config().current());
        let users = std::mem::take(self.users.get_mut()).into_iter();
        let answer = ProxyHomes {
            proxy: String::new(),
            has_state_path: config.state_path.is_some(),
            serves_users: places_users(&config),
            suspends_accounts: true,
            map: self.map.take(),
            records: RecordsState {
                is_initialised: snapshot.home_records.is_initialised_on_disk(),
                is_awaited: snapshot.homes.awaits_records,
            },
            users: users
                .map(|(user, tag)| self.home(user, &tag, &snapshot))
                .collect(),
        };
        let answer = serde_json::json!(answer).to_string().into_bytes();
        self.daemon.ring.send(Message::AnswerQuery(self.id, answer));
    }
}

impl PendingAnswer {
    /// `in_map`: what the map alone says of the user.
    fn home(&self, user: String, in_map: &MapResult, snapshot: &Snapshot) -> UserHome {
        let (key, records) = (user.as_bytes(), &snapshot.records);
        let hash = snapshot.username_hash.hash(key, &mut Vec::new());
        let place = |tag: Option<&[u8]>| {
            let key = UserKey {
                tag: snapshot.tag(tag?)?,
                hash,
            };
            let entry = self.daemon.user_table.peek(key, clock::wall(), snapshot);
            Some(Home::of(entry.as_ref(), key, snapshot))
        };
        let gate = &self.daemon.user_table.homes;
        let map = gate.map();
        let recorded = map
            .as_deref()
            .and_then(|map| gate.recorded_home(map, key, snapshot));
        let found = recorded.as_ref().unwrap_or(in_map);
        // A witness has no map, and keeps the records all the same.
        let record_key = map.map_or_else(|| home_key(key), |map| map.key(key));
        let homes = &snapshot.home_records;
        let tag = found.as_ref().ok().and_then(Option::as_deref);
        let places = [tag, self.target.as_deref().map(str::as_bytes)].map(place);
        let [backend, target] = places.map(|it| match it {
            Some(Home::At(id)) => Some(id),
            _ => None,
        });
        let record = records.get(RecordKind::Suspension, key);
        let now = clock::wall();
        let is_being_kicked = record.is_some_and(|it| now.0.abs_diff(it.since.0) <= KICK_SECONDS)
            && self.daemon.user_table.with_shard(shard_of(hash), |shard| {
                shard.has_unseen_sessions(hash, now, snapshot)
            });
        let meant = record.map_or(EndSessions::Suspended(key), |record| {
            EndSessions::of_suspension(key, record)
        });
        let mut mailboxes = other_names::mailboxes(&self.daemon, key);
        mailboxes.retain(|mailbox| {
            !gate
                .suspension(mailbox.as_bytes(), snapshot)
                .is_some_and(closes_account)
        });
        UserHome {
            tag: tag.map(lossy),
            map_tag: in_map.as_ref().ok().and_then(Option::as_deref).map(lossy),
            record: homes.get(&record_key).map(|record| lossy(record.tag)),
            is_record_saved: homes.is_saved(&record_key),
            map_error: found.as_ref().err().map(ToString::to_string),
            backend,
            target,
            is_undecided: places.iter().any(|it| matches!(it, Some(Home::Wait(_)))),
            suspension: record.map(|it| reason_and_operator(it).0.to_owned()),
            is_saved: records.is_saved(RecordKind::Suspension, key),
            sessions: self.daemon.mail.registry.count_sessions(meant)
                + self.daemon.copies.running(key)
                + usize::from(is_being_kicked),
            mailboxes,
            same_hash: record
                .filter(|record| closes_account(record))
                .and_then(|_| other_names::of_same_hash(&self.daemon, key, snapshot)),
            user,
        }
    }
}
