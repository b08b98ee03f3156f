//! The backend on which each user was last seen, by any thread.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU16, Ordering::Relaxed};

use parking_lot::Mutex;

/// Backends that are told apart; more than any tier has.
const MAX_BACKENDS: usize = 0x3ffe;
/// In a user's entry: was seen on more than one backend.
const MOVED: u16 = 0x8000;
/// In a user's entry: was seen more than once, so two backends were compared.
const SEEN_TWICE: u16 = 0x4000;
const BACKEND: u16 = !(MOVED | SEEN_TWICE);
/// Users of one page. Pages are allocated on first use, since a run does not know how many new users it will have.
const PAGE_USERS: usize = 1 << 16;

/// What a reply says, compared with the user's previous one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sighting {
    NewUser,
    SameBackend,
    FirstMove,
    FurtherMove,
}

pub(crate) struct Placements {
    /// By user: 1 + the number of its backend, or 0 if it was not seen yet; and two flags.
    pages: Vec<OnceLock<Box<[AtomicU16]>>>,
    hosts: Mutex<Vec<Box<[u8]>>>,
}

impl Placements {
    pub(crate) fn new() -> Self {
        let pages = (0..=u32::MAX as usize / PAGE_USERS).map(|_| OnceLock::new());
        Self {
            pages: pages.collect(),
            hosts: Mutex::default(),
        }
    }

    /// The number of a backend; `None` if there are too many. It takes a lock, so callers cache the answer.
    pub(crate) fn number_of(&self, host: &[u8]) -> Option<u16> {
        let mut hosts = self.hosts.lock();
        if hosts.len() == MAX_BACKENDS {
            return None;
        }
        let known = hosts.iter().position(|known| **known == *host);
        let number = known.unwrap_or_else(|| {
            hosts.push(host.into());
            hosts.len() - 1
        });
        Some(number as u16)
    }

    /// Records the backend of a user. From its third reply on nothing is written if that is unchanged, so threads do not
    /// slow each other.
    pub(crate) fn record(&self, user: u32, backend: u16) -> Sighting {
        let empty_page = || (0..PAGE_USERS).map(|_| AtomicU16::new(0)).collect();
        let page = self.pages[user as usize / PAGE_USERS].get_or_init(empty_page);
        let entry = backend + 1;
        let update = |before| match before {
            0 => Some(entry),
            _ if before & BACKEND != entry => Some(entry | MOVED | SEEN_TWICE),
            _ if before & SEEN_TWICE == 0 => Some(before | SEEN_TWICE),
            _ => None,
        };
        match page[user as usize % PAGE_USERS].try_update(Relaxed, Relaxed, update) {
            Err(_) => Sighting::SameBackend,
            Ok(0) => Sighting::NewUser,
            Ok(before) if before & BACKEND == entry => Sighting::SameBackend,
            Ok(before) if before & MOVED == 0 => Sighting::FirstMove,
            Ok(_) => Sighting::FurtherMove,
        }
    }

    /// The number of users who were seen more than once. Call it when all threads have ended.
    pub(crate) fn users_seen_twice(&self) -> u64 {
        let entries = self.pages.iter().filter_map(OnceLock::get).flatten();
        entries
            .filter(|entry| entry.load(Relaxed) & SEEN_TWICE != 0)
            .count() as u64
    }

    /// The number of users of each backend. Call it when all threads have ended.
    pub(crate) fn users_by_backend(&self) -> Vec<u64> {
        let mut users = vec![0; self.hosts.lock().len()];
        for entry in self.pages.iter().filter_map(OnceLock::get).flatten() {
            if let Some(backend) = (entry.load(Relaxed) & BACKEND).checked_sub(1) {
                users[usize::from(backend)] += 1;
            }
        }
        users
    }
}
