//! When a mailbox last had a login at this proxy. So `homing user show` knows that a failed login is outdated.
//!
//! The table is a direct-mapped cache, which costs a login one store and no lock. A later login may displace an entry.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use ahash::RandomState;
use homing_core::Wall;

/// 256 KB. An entry lasts for about as many logins, far longer than one of the list of failed logins.
const SLOTS: usize = 32_768;

/// The time of the last login of recent users.
pub struct LastLogins {
    /// The upper half of a name's hash, and the time in seconds. 0: the slot is free.
    slots: Box<[AtomicU64]>,
    hasher: RandomState,
}

impl LastLogins {
    /// An empty table. `seed` scatters the names, and should be random.
    pub fn new(seed: u32) -> LastLogins {
        LastLogins {
            slots: (0..SLOTS).map(|_| AtomicU64::new(0)).collect(),
            hasher: RandomState::with_seeds(seed.into(), 0, 0, 0),
        }
    }

    /// Notes a login that the backend has accepted.
    #[inline]
    pub fn record(&self, mailbox: &[u8], now: Wall) {
        let (slot, tag) = self.slot(mailbox);
        slot.store(tag << 32 | u64::from(now.0 as u32), Relaxed);
    }

    /// The last login to a mailbox. `None`: there was none, or it is forgotten.
    pub fn get(&self, mailbox: &[u8]) -> Option<Wall> {
        let (slot, tag) = self.slot(mailbox);
        let entry = slot.load(Relaxed);
        (entry != 0 && entry >> 32 == tag).then_some(Wall(u64::from(entry as u32)))
    }

    fn slot(&self, mailbox: &[u8]) -> (&AtomicU64, u64) {
        let hash = self.hasher.hash_one(mailbox);
        (&self.slots[hash as usize % SLOTS], hash >> 32)
    }
}

#[test]
fn a_displaced_login_is_forgotten_and_never_another_users() {
    let logins = LastLogins::new(1);
    let name = |number: u64| format!("user{number}").into_bytes();
    let numbers = 1..=2 * SLOTS as u64;
    for number in numbers.clone() {
        logins.record(&name(number), Wall(number));
    }
    let kept = numbers.filter_map(|number| Some((number, logins.get(&name(number))?)));
    let kept = Vec::from_iter(kept);
    assert!((SLOTS / 2..=SLOTS).contains(&kept.len()), "{}", kept.len());
    assert!(kept.iter().all(|&(number, time)| time == Wall(number)));
    assert_eq!(logins.get(b"ann"), None);
}
