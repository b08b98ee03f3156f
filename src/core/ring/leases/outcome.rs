//! What a proxy says in a roll call, and what one says when it is home.

use std::collections::BTreeSet;

use super::terms::fingerprint;
use crate::Mono;
use homing_wire::ring::{Attendance, Fingerprint, Hash, MemberId, RollCall, RollEntry};

/// The sessions at this proxy that a change has outdated, and that are not over yet.
#[derive(Debug)]
pub(crate) struct EndingSessions {
    pub users: Vec<Hash>,
    /// Some ending sessions belong to users that are not known.
    pub has_others: bool,
}

impl EndingSessions {
    pub fn is_empty(&self) -> bool {
        self.users.is_empty() && !self.has_others
    }
}

/// Whether the roll call has passed the proxy of this entry.
pub(super) fn has_signed(entry: &RollEntry) -> bool {
    matches!(entry.attendance, Attendance::Present | Attendance::Busy)
}

/// A roll call of ours that is home.
#[derive(Debug)]
pub(crate) struct RollOutcome {
    /// Counts our roll calls. The line has the lower 32 bits.
    pub serial: u64,
    pub sent: Mono,
    pub home: Mono,
    pub call: RollCall,
    /// False: another process of this name holds its vote, or may still hold its lease.
    pub may_get_lease: bool,
}

impl RollOutcome {
    /// The proxies that are listed in this way.
    pub fn listed(&self, as_what: Attendance) -> impl Iterator<Item = Fingerprint> {
        let listed = self.call.proxies.iter();
        let listed = listed.filter(move |entry| entry.attendance == as_what);
        listed.map(|entry| entry.proxy)
    }

    /// The proxies that the line has passed, the caller included.
    pub fn present(&self) -> BTreeSet<Fingerprint> {
        let present = self.listed(Attendance::Present);
        present.chain(self.listed(Attendance::Busy)).collect()
    }

    /// The proxies that the line has passed, and Dovecot's directors that it has gone round.
    pub fn seen(&self) -> BTreeSet<Fingerprint> {
        let mut seen = self.present();
        seen.extend(self.listed(Attendance::Dovecot));
        seen
    }

    /// Whether a proxy is among [`RollOutcome::seen`].
    pub fn has_passed(&self, proxy: MemberId) -> bool {
        self.seen().contains(&fingerprint(proxy))
    }

    /// Whether the ring has a Dovecot director, which signs no roll calls.
    pub fn has_dovecot(&self) -> bool {
        self.listed(Attendance::Dovecot).next().is_some()
    }

    /// Whether the line has passed every proxy that may hold a lease.
    pub fn is_complete(&self) -> bool {
        !self.call.flags.cut_short && self.listed(Attendance::Leased).next().is_none()
    }
}
