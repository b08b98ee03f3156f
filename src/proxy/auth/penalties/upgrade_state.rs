//! Penalties, known users and attacks in an upgrade.

use std::collections::BTreeMap;

use homing_mail::penalty::RestoredShard;
use homing_wire::upgrade_state::{
    Attack, Bytes, Generations, PenaltyShard, PenaltyShardWithPasswords, RawSection, SectionWriter,
    Stage, Transfer,
};

use super::{SHARDS, SharedPenalties};

/// The shards that the process before this one has sent.
#[derive(Default)]
pub struct RestoredPenalties {
    /// The key of the old process's hashes. `None`: it has sent none.
    key: Option<[u64; 2]>,
    shards: BTreeMap<usize, RestoredShard>,
    attacks: Vec<Attack>,
}

impl RestoredPenalties {
    /// Builds the tables of a shard. False: the sender divides addresses in another way.
    fn add(&mut self, stored: &PenaltyShardWithPasswords<'_>) -> bool {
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
    pub fn restoring(mut self, mut restored: RestoredPenalties) -> SharedPenalties {
        self.key = restored.key.unwrap_or(self.key);
        for (at, shard) in self.shards.iter_mut().enumerate() {
            if let Some(tables) = restored.shards.remove(&at) {
                shard.get_mut().penalties.restore(tables);
            }
        }
        for attack in restored.attacks {
            let key = self.account_key(&attack.account);
            self.lock_account(key).accounts.insert(key, attack);
        }
        self
    }
}

impl Transfer for SharedPenalties {
    type Restored = RestoredPenalties;
    const STAGES: &'static [Stage] = &[Stage::Serving];

    /// Each shard is a frame, and is locked only while it is copied.
    fn save(&self, writer: &mut SectionWriter<'_>) {
        for (shard, number) in self.shards.iter().zip(0..) {
            let stored = shard.lock().penalties.stored();
            writer.write(&PenaltyShardWithPasswords {
                shard: PenaltyShard {
                    key: self.key,
                    shard: number,
                    shards: SHARDS as u32,
                    failures: stored.failures,
                    known: borrowed(&stored.known),
                },
                refused: borrowed(&stored.refused),
                repeated: borrowed(&stored.repeated),
            });
            writer.end_frame();
        }
        writer.write(&self.attacks());
    }

    fn restore(restored: &mut RestoredPenalties, section: RawSection<'_>) -> bool {
        match section.read() {
            Some(shard) => restored.add(&shard),
            None => section.read_with(|attacks| restored.attacks = attacks),
        }
    }
}

fn borrowed(hashes: &Generations<Vec<u8>>) -> Generations<Bytes<'_>> {
    hashes.map(|bytes| Bytes(bytes))
}
