//! Reverse roll calls extend leases while the ring waits for a user table
//! (docs/protocol/ring-extensions.md, reverse roll calls).
//!
//! A roll call must come behind the table, which may take longer than a lease lasts. Tables go to the right. So a
//! reverse roll call goes to the left, also over connections whose handshake is not complete.
//!
//! It overtakes users and moves, so it confirms nothing: no barrier sees it, and it gives no first lease. Its signers
//! note a lease for sessions that they do not know. Every move then waits until a roll call has passed the caller, or
//! that lease is over.

use std::collections::BTreeMap;
use std::time::Duration;

use super::grants::Grants;
use super::roll_calls::{is_of_known_caller, new_call, signature};
use super::terms::{count_listed, is_majority};
use crate::Mono;
use crate::ring::driver::ConnId;
use crate::ring::mesh::{Mesh, PeerConnection};
use crate::ring::tier::TierState;
use crate::ring::voters::Votes;
use homing_wire::ring::{
    Attendance, Command, MAX_ROLL_PROXIES, MemberId, RollCall, RollEntry, RollFlags,
};

/// The pause before a reverse roll call that replaces a lost one.
const RETRY: Duration = Duration::from_secs(1);

/// Sends this proxy's reverse roll calls, and signs those of the others.
#[derive(Debug, Default)]
pub(crate) struct ReverseCalls {
    last_sent: Mono,
    /// The last line of each caller that was passed on.
    passed: BTreeMap<MemberId, PassedCall>,
}

#[derive(Debug)]
struct PassedCall {
    number: u32,
    signers: usize,
}

impl ReverseCalls {
    /// When the next one is due. `None`: there is no lease to extend, or no way.
    pub fn next_deadline(&self, tier: &TierState) -> Option<Mono> {
        let due = tier.leases().extension_due(&tier.mesh)?;
        tier.mesh
            .has_connection(|peer| leads_left(peer) || is_dovecot(peer))
            .then(|| due.max(self.last_sent + RETRY))
    }

    /// Sends one if the lease has not been renewed in time.
    pub fn call(&mut self, votes: &Votes, tier: &mut TierState) {
        let now = tier.now().mono;
        if self.next_deadline(tier).is_none_or(|due| now < due) {
            return;
        }
        self.last_sent = now;
        // Beside Dovecot's director all proxies count as present, and it would not pass the line on.
        if tier.mesh.has_connection(is_dovecot) {
            return tier.extend_lease(now);
        }
        let flags = RollFlags {
            is_reverse: true,
            caller_is_ending: true,
            ..RollFlags::default()
        };
        let number = tier.open_roll_call(false);
        let mut call = new_call(number, flags, votes, tier);
        // The lease is of an upgrade that switches fencing on. The first ballot needs a closed ring.
        call.voters.take_if(|version| *version == 0);
        pass_on(call, &mut tier.mesh);
    }

    /// Handles a received ROLL line that goes in reverse.
    pub fn received(
        &mut self,
        id: ConnId,
        mut call: RollCall,
        grants: &mut Grants,
        votes: &Votes,
        tier: &mut TierState,
    ) {
        let is_from_the_right = tier
            .mesh
            .connection(id)
            .is_some_and(PeerConnection::is_dialler);
        if !is_from_the_right
            || !is_of_known_caller(&call, &mut tier.mesh)
            || !sign(&mut call, votes, &tier.mesh)
        {
            return;
        }
        if call.caller == tier.mesh.me() {
            extend_lease(&call, votes, tier);
        } else if tier.leases().may_extend_lease_of(call.caller) && self.is_news(&call, &tier.mesh)
        {
            grants.grant(&call, tier.now().mono);
            pass_on(call, &mut tier.mesh);
        }
    }

    /// A line forks at a proxy that two others have dialled. A second copy goes on only if it has more signers.
    fn is_news(&mut self, call: &RollCall, mesh: &Mesh) -> bool {
        let copy = PassedCall {
            number: call.number,
            signers: call.proxies.len(),
        };
        match self.passed.get(&call.caller) {
            Some(last) if last.number == copy.number && last.signers >= copy.signers => {
                return false;
            }
            Some(_) => {}
            None => self.passed.retain(|&caller, _| mesh.is_listed(caller)),
        }
        self.passed.insert(call.caller, copy);
        true
    }
}

/// Returns false if the line is full, or has been here before: its caller has gone.
fn sign(call: &mut RollCall, votes: &Votes, mesh: &Mesh) -> bool {
    let own = RollEntry {
        proxy: signature(call, votes, mesh),
        attendance: Attendance::Present,
        remark: None,
    };
    if call.proxies.contains(&own) || call.proxies.len() == MAX_ROLL_PROXIES {
        return false;
    }
    call.proxies.push(own);
    true
}

/// A reverse roll call of ours is home.
fn extend_lease(call: &RollCall, votes: &Votes, tier: &mut TierState) {
    let signers = call.proxies.iter().map(|entry| entry.proxy).collect();
    if is_majority(
        count_listed(&signers, &tier.mesh),
        tier.mesh.listed().count(),
    ) && votes.may_get_lease(call, &tier.mesh)
        && let Some(question) = tier.questions.roll_calls.close(call.number)
    {
        tier.extend_lease(question.sent);
    }
}

/// Whether the peer is the left, or wants to become it. Either may be a dead end.
fn leads_left(peer: &PeerConnection) -> bool {
    !peer.is_dialler() && peer.member().is_some() && peer.is_homing()
}

fn is_dovecot(peer: &PeerConnection) -> bool {
    peer.is_introduced() && peer.member().is_some() && !peer.is_homing()
}

fn pass_on(call: RollCall, mesh: &mut Mesh) {
    mesh.multicast(&Command::Roll(call), leads_left);
}
