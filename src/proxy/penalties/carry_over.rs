//! Penalties, known users and attacks in an upgrade.

use std::collections::BTreeMap;

use homing_mail::Secret;
use homing_mail::penalty::Penalties;
use homing_wire::carry_over::{self, Attack, Bytes, Generations, PenaltyShard, Section};
use serde::Serialize;

use super::{SHARDS, SharedPenalties};

/// The shards that the process before this one has sent.
#[derive(Default)]
pub struct InheritedPenalties {
    /// `None`: it has sent none.
    key: Option<[u64; 2]>,
    shards: BTreeMap<usize, Penalties>,
    pub(crate) attacks: Vec<Attack>,
}

impl InheritedPenalties {
    /// Builds the tables of a shard. False: the sender divides addresses in another way.
    pub fn add(&mut self, shard: &PenaltyShard<'_>) -> bool {
        let fits =
            shard.shards as usize == SHARDS && *self.key.get_or_insert(shard.key) == shard.key;
        if fits {
            let penalties = Penalties::from_tables(&shard.failures, &shard.known);
            self.shards.insert(shard.shard as usize, penalties);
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
                shard.get_mut().penalties.take_tables(tables);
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
            let (failures, known) = shard.lock().penalties.tables();
            let section = PenaltyShard {
                key: self.key,
                shard: number,
                shards: SHARDS as u32,
                failures,
                known: Generations {
                    young: Bytes(&known.young),
                    old: Bytes(&known.old),
                    added: known.added,
                    next: known.next,
                },
            };
            payload_of(&section)
        });
        shards.chain(attacks)
    }
}

fn payload_of(section: &(impl Section + Serialize)) -> Secret {
    let mut payload = Secret::default();
    carry_over::write(section, &mut payload);
    payload
}
