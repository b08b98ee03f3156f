//! Accounts under attack: the queues of their logins, and how operators learn of them.

use std::collections::BTreeMap;
use std::time::Duration;

use homing_core::ip_text::ip_text;
use homing_mail::attacks::{Accounts, Attack, Guess, Noted, THRESHOLD, WINDOW};
use homing_mail::shown;
use homing_os::metrics::Counter;
use homing_settings::BruteForce;
use parking_lot::MutexGuard;

use super::queue::Queue;
use super::{MAX_FAILURES, SHARDS, SharedPenalties};

/// Attacks at a time, over all shards: some 5 MB.
const MAX_ATTACKS: usize = 32_768;

pub(super) static ATTACKS: Counter = Counter::new(
    "homing_mail_attacks",
    "Brute force attacks on an account that this proxy has noticed, at any proxy of the ring.",
);
pub(super) static SLOWED: Counter = Counter::new(
    "homing_mail_logins_slowed",
    "Logins that have waited because their account is under attack.",
);

#[derive(Debug)]
pub(super) struct AccountShard {
    pub accounts: Accounts,
    queues: BTreeMap<u64, Queue>,
}

impl Default for AccountShard {
    fn default() -> AccountShard {
        AccountShard {
            accounts: Accounts::new(MAX_FAILURES / SHARDS, MAX_ATTACKS / SHARDS),
            queues: BTreeMap::new(),
        }
    }
}

impl AccountShard {
    /// Every change of a queue goes through here, so that no empty one stays.
    pub fn change<T>(&mut self, key: u64, change: impl FnOnce(&mut Queue) -> T) -> T {
        let queue = self.queues.entry(key).or_default();
        let result = change(queue);
        if queue.is_empty() {
            self.queues.remove(&key);
        }
        result
    }

    #[cfg(test)]
    pub fn is_idle(&self) -> bool {
        self.queues.is_empty()
    }
}

impl SharedPenalties {
    pub(super) fn slows(&self) -> bool {
        self.config.load().brute_force == BruteForce::Slow
    }

    pub(super) fn account_key(&self, account: &[u8]) -> u64 {
        self.hash(&[account])
    }

    pub(super) fn lock_account(&self, key: u64) -> MutexGuard<'_, AccountShard> {
        self.accounts[(key % SHARDS as u64) as usize].lock()
    }

    /// Counts a wrong password for its account, and logs an attack that it reveals.
    pub(super) fn note_guess(&self, guess: &Guess<'_>) -> Noted {
        let key = self.account_key(guess.account);
        let noted = self.lock_account(key).accounts.refused(key, guess);
        if noted.begins_attack {
            ATTACKS.add(1);
            let consequence = match self.slows() {
                true => "Logins from new addresses are slowed",
                false => "brute_force = \"slow\" would slow logins from new addresses",
            };
            tracing::warn!(
                "brute force: account <{}> is under attack: {THRESHOLD} or more wrong passwords in {} minutes, the \
                 last from {}. {consequence}",
                shown(guess.account),
                WINDOW.as_secs() / 60,
                ip_text(guess.client),
            );
        }
        noted
    }

    pub(super) fn end_attacks(&self, now: Duration) {
        for shard in &self.accounts {
            let ended = shard.lock().accounts.expire(now);
            for attack in ended {
                let (account, guesses) = (shown(&attack.account), attack.guesses);
                tracing::info!(
                    "brute force: the attack on account <{account}> has ended after {guesses} wrong passwords"
                );
            }
        }
    }

    pub(crate) fn attacks(&self) -> Vec<Attack> {
        let shards = self.accounts.iter();
        let lists = shards.map(|it| Vec::from_iter(it.lock().accounts.attacks().cloned()));
        lists.flatten().collect()
    }

    pub(super) fn count_attacks(&self) -> usize {
        let shards = self.accounts.iter();
        shards
            .map(|shard| shard.lock().accounts.attacks().len())
            .sum()
    }
}
