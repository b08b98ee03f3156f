//! What the serving cores have noted about users, and ASK.
//!
//! A proxy that is still being sent all users serves already. It asks for those that it does not know
//! (docs/protocol/ring-extensions.md, joining).

use super::{AHEAD, UserLines, peeks};
use crate::ring::driver::{Output, Table};
use crate::ring::tier::TierState;
use crate::users::{Announce, Entry, shard_of};
use crate::{UserHash, UserKey};
use homing_wire::ring::Hash;

impl UserLines {
    /// Serving cores have noted something about these users.
    pub fn notes<T: Table>(&mut self, keys: &[UserKey], tier: &mut TierState, table: &mut T) {
        for keys in keys.chunks(AHEAD) {
            table.fetch(keys.iter().copied());
            for &key in keys {
                self.noted(key, tier, table);
            }
        }
    }

    /// Takes the users whose logins have been noted as waiting for their moves.
    pub fn take_awaiting_move(&mut self) -> Vec<UserKey> {
        std::mem::take(&mut self.awaiting_move)
    }

    /// Notes about users of a shard were lost.
    pub fn notes_lost<T: Table>(&mut self, shard: usize, tier: &mut TierState, table: &mut T) {
        let noted: Vec<UserKey> = table.with(shard, |shard| {
            let noted = shard.entries().filter(|entry| entry.is_queued());
            noted.map(Entry::key).collect()
        });
        for key in noted {
            self.noted(key, tier, table);
        }
    }

    fn noted<T: Table>(&mut self, key: UserKey, tier: &mut TierState, table: &mut T) {
        tier.refresh(table);
        let announce = table.with(shard_of(key.hash), |shard| {
            shard.announce(key, tier.now().wall, tier.snapshot())
        });
        match announce {
            Announce::Nothing => {}
            Announce::Settled => tier.mesh.emit(Output::Wake(key)),
            Announce::Ask => tier.ask_informant(key),
            Announce::MoveFirst => self.awaiting_move.push(key),
            Announce::Peek => peeks::ask(key, tier),
            Announce::User(entry) => tier.announce_user(&entry, None),
            Announce::Weak(entry) => self.confirming.ask(&entry, tier),
        }
    }

    /// ASK: the user logs in at a proxy that is joining. To us it is a login like those of our own cores, and USER the
    /// answer. While we must wait ourselves there is none, and that proxy asks again.
    pub fn ask_received<T: Table>(
        &mut self,
        hash: Hash,
        tag: &[u8],
        tier: &mut TierState,
        table: &mut T,
    ) {
        let Some(tag) = tier.backends().tag_id(tag) else {
            return;
        };
        let key = UserKey {
            tag,
            hash: UserHash(hash.get()),
        };
        if !tier.place_and_announce(key, table) {
            self.noted(key, tier, table);
        }
    }
}
