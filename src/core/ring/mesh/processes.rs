//! Two processes of one name (docs/protocol/ring-extensions.md, voters).
//!
//! Each would replace the other's connection, and the ring would never close. So the one that is in the ring stays. That
//! is the one that its left has dialled: DNS decides. Votes do not depend on any of this.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::time::Duration;

use super::Mesh;
use super::connection::PeerConnection;
use crate::Mono;
use crate::members::MeRefused;
use crate::ring::driver::ConnId;
use homing_wire::ring::{Command, MemberId, ProcessToken};

/// Every named proxy sends a roll call each second. After this time two have been lost.
const RECENT: Duration = Duration::from_secs(3);

/// This process, and those of other names that are in its ring.
#[derive(Debug)]
pub(super) struct Processes {
    own: ProcessToken,
    /// For each proxy, the process whose roll call has passed last, and when. Ours counts when it is home.
    callers: BTreeMap<MemberId, (ProcessToken, Mono)>,
}

impl Processes {
    /// `seed` should be random.
    pub fn new(seed: u32) -> Processes {
        Processes {
            own: ProcessToken(NonZeroU32::new(seed).unwrap_or(NonZeroU32::MIN)),
            callers: BTreeMap::new(),
        }
    }
}

impl Mesh {
    /// Whether the proxies of this ring are known by their names.
    pub fn is_named(&self) -> bool {
        self.members.are_named()
    }

    /// What tells this process from another one of its name.
    pub fn token(&self) -> ProcessToken {
        self.processes.own
    }

    /// This process continues the one that had this token.
    pub fn set_token(&mut self, token: ProcessToken) {
        self.processes.own = token;
    }

    /// Sends PROCESS to a named proxy that we have dialled.
    pub(super) fn send_token(&mut self, id: ConnId) {
        if self.is_named() && self.connection(id).is_some_and(PeerConnection::is_dialler) {
            self.send(id, &Command::Process(self.token()));
        }
    }

    /// Handles a received PROCESS line.
    pub fn token_received(&mut self, id: ConnId, token: ProcessToken) {
        if let Some(peer) = self.connections.get_mut(id) {
            peer.token_received(token);
        }
    }

    /// A roll call of this process of a listed proxy has come from the left.
    pub fn note_caller(&mut self, caller: MemberId, token: ProcessToken) {
        let now = self.now.mono;
        let callers = &mut self.processes.callers;
        callers.retain(|_, (_, at)| now.duration_since(*at) < RECENT);
        callers.insert(caller, (token, now));
    }

    fn recent_caller(&self, member: MemberId) -> Option<ProcessToken> {
        let (token, at) = self.processes.callers.get(&member)?;
        (self.now.mono.duration_since(*at) < RECENT).then_some(*token)
    }

    /// Whether a roll call of ours has come home a moment ago.
    fn is_closed_by_roll_call(&self) -> bool {
        self.has_both_neighbours() && self.recent_caller(self.me()).is_some()
    }

    /// The listed proxies that are not in our ring. Without roll calls only those next to us are known.
    pub fn unreached(&self) -> BTreeSet<MemberId> {
        if !self.is_closed_by_roll_call() {
            return self.skipped();
        }
        let is_neighbour = |member| self.neighbours().any(|peer| peer.member() == Some(member));
        let is_reached = |member| is_neighbour(member) || self.recent_caller(member).is_some();
        self.listed()
            .filter(|&member| !is_reached(member))
            .collect()
    }

    /// Fails if another process than the one that says ME as `who` on this connection is in the ring, or is just joining.
    pub(super) fn check_process(&self, id: ConnId, who: MemberId) -> Result<(), MeRefused> {
        match self.has_other_process(id, who) {
            true => Err(MeRefused::OtherProcess),
            false => Ok(()),
        }
    }

    fn has_other_process(&self, id: ConnId, who: MemberId) -> bool {
        let Some(token) = self.connection(id).and_then(|peer| peer.token()) else {
            return false;
        };
        let is_joining = |peer: &PeerConnection| {
            peer.member() == Some(who)
                && peer.token().is_some_and(|other| other != token)
                && peer.is_arriving(RECENT, self.now.mono)
        };
        let is_other_caller = self.recent_caller(who).is_some_and(|other| other != token);
        let is_in_ring = self.is_closed_by_roll_call() && !self.skipped().contains(&who);
        is_other_caller && is_in_ring || self.connections.any(is_joining)
    }
}
