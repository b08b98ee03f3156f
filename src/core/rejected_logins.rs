//! The latest logins of known clients that each backend has rejected. They show a passdb that has lost its users.

use std::collections::BTreeMap;
use std::net::IpAddr;

use homing_wire::identity::BackendId;
use homing_wire::outcomes::{RejectedLogin, SILENT_WINDOW};

use crate::Mono;
use crate::outcomes::MAX_BACKENDS;

/// This many rejected users, each at another address, are more than a few devices with an old password.
pub const FEWEST_REJECTED: usize = 5;

#[derive(Debug)]
struct Entry {
    user: u32,
    network: IpAddr,
    at: Mono,
}

/// Up to [`FEWEST_REJECTED`] logins for each backend, the newest first. No two of them share a user or a network, so
/// an office or a device that retries displaces nobody else.
#[derive(Debug, Default)]
pub struct RejectedLogins(BTreeMap<BackendId, Vec<Entry>>);

impl RejectedLogins {
    /// Notes that `backend` has rejected the user with this hash.
    pub fn record(&mut self, backend: BackendId, user: u32, network: IpAddr, now: Mono) {
        if self.0.len() >= MAX_BACKENDS && !self.0.contains_key(&backend) {
            return;
        }
        let entries = self.0.entry(backend).or_default();
        entries.retain(|entry| entry.user != user && entry.network != network);
        entries.truncate(FEWEST_REJECTED - 1);
        entries.insert(
            0,
            Entry {
                user,
                network,
                at: now,
            },
        );
    }

    /// Returns the logins within [`SILENT_WINDOW`], and forgets the others.
    pub fn recent(&mut self, now: Mono) -> Vec<RejectedLogin> {
        let age = |entry: &Entry| now.duration_since(entry.at).as_secs();
        let mut logins = Vec::new();
        self.0.retain(|&backend, entries| {
            entries.retain(|entry| age(entry) < SILENT_WINDOW);
            logins.extend(entries.iter().map(|entry| RejectedLogin {
                backend,
                user: entry.user,
                network: entry.network,
                age: age(entry),
            }));
            !entries.is_empty()
        });
        logins
    }
}
