//! Penalties, known users and attacks in an upgrade.

use std::collections::BTreeMap;

use homing_mail::Secret;
use homing_mail::penalty::InheritedShard;
use homing_wire::upgrade_state::{
    self, Attack, Bytes, Generations, PenaltyShard, PenaltyShardWithPasswords, Section,
};
use serde::Serialize;

use super::{SHARDS, SharedPenalties};

/// The shards that the process before this one has sent.
#[derive(Default)]
pub struct InheritedPenalties {
    /// `None`: it has sent none.
    key: Option<[u64; 2]>,
    shards: BTreeMap<usize, InheritedShard>,
    pub(crate) attacks: Vec<Attack>,
}

impl InheritedPenalties {
    /// Builds the tables of a shard. False: the sender divides addresses in another way.
    pub fn add(&mut self, stored: &PenaltyShardWithPasswords<'_>) -> bool {
        let shard = &stored.shard;
        let fits =
            shard.shards as usize == SHARDS && *self.key.get_or_insert(shard.key) == shard.key;
        if fits {
            self.shards.insert(shard.shard as usize, stored.into());
        }
        fits
    }
}

impl SharedPenalties {
    /// Goes on with the tables and the key of the process before. Those of addresses take no time, however large they are.
    pub fn inheriting(mut self, mut inherited: InheritedPenalties) -> SharedPenalties {
        self.key = inherited.key.unwrap_or(self.key);
        for (at, shard) in self.shards.iter_mut().enumerate() {
            if let Some(tables) = inherited.shards.remove(&at) {
                shard.get_mut().penalties.inherit(tables);
            }
        }
        for attack in inherited.attacks {
            let key = self.account_key(&attack.account);
            self.lock_account(key).accounts.insert(key, attack);
        }
        self
    }

    /// A payload with one section for each shard, and one for the attacks.
    pub fn payloads(&self) -> impl Iterator<Item = Secret> {
        let attacks = std::iter::once_with(|| payload_of(&self.attacks()));
        let shards = self.shards.iter().zip(0..).map(|(shard, number)| {
            let stored = shard.lock().penalties.stored();
            payload_of(&PenaltyShardWithPasswords {
                shard: PenaltyShard {
                    key: self.key,
                    shard: number,
                    shards: SHARDS as u32,
                    failures: stored.failures,
                    known: borrowed(&stored.known),
                },
                refused: borrowed(&stored.refused),
                repeated: borrowed(&stored.repeated),
            })
        });
        shards.chain(attacks)
    }
}

fn borrowed(hashes: &Generations<Vec<u8>>) -> Generations<Bytes<'_>> {
    hashes.map(|bytes| Bytes(bytes))
}

fn payload_of(section: &(impl Section + Serialize)) -> Secret {
    let mut payload = Secret::default();
    upgrade_state::write(section, &mut payload);
    payload
}
