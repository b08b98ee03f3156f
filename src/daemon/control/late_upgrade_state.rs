//! What an upgrade carries over after its commit (docs/protocol/upgrade.md): what the old process knew of the ring, and
//! the connections of operators. Both are final only when that process has left the ring.

use std::collections::BTreeSet;
use std::os::fd::AsFd;
use std::rc::Rc;
use std::time::Duration;

use super::Shared;
use crate::tasks::{begin, blocking, sleep};
use crate::upgrade::give::NewProcess;
use crate::upgrade::take::LeavingProcess;
use homing_admin::admin_io::transfer::{HandedOperator, RestingAdmin};
use homing_core::ring::Ticket;
use homing_mail::Secret;
use homing_os::clock;
use homing_os::process_channel::ChannelError;
use homing_wire::ring::SavedVotes;
use homing_wire::upgrade::Follows;
use homing_wire::upgrade_state::{RingKnowledge, write};

/// How long inherited operators wait for a synced ring. It takes milliseconds, or 1.5 s for each proxy that is silent.
const SYNC_LIMIT: Duration = Duration::from_secs(5);
const SYNC_PAUSE: Duration = Duration::from_millis(10);

/// The new process: waits until the old one has left the ring, since two of one name would be no ring. Logins are served
/// meanwhile.
pub(super) async fn await_departure(shared: &Rc<Shared>, leaving: LeavingProcess) {
    shared.own.registry.set_misses_tasks(true);
    let departure = blocking(move || leaving.wait()).await.unwrap_or_default();
    match departure.sessions {
        Some((channel, follows)) => {
            let user_table = shared.lookups.user_table();
            let do_move = follows == Follows::Moves;
            shared
                .mail
                .take_inherited_sessions(channel, do_move, user_table);
        }
        None => shared.own.registry.set_misses_tasks(false),
    }
    if let Some(knowledge) = departure.carried.ring {
        shared.ring.inherit(knowledge);
    }
    if let Some(votes) = departure.carried.votes {
        shared.ring.inherit_votes(votes);
    }
    shared
        .inherited_operators
        .replace(departure.carried.operators);
    begin(adopt_when_synced(Rc::clone(shared)));
}

/// An operator in the middle of a command must not find a proxy that has not met the others yet.
async fn adopt_when_synced(shared: Rc<Shared>) {
    let limit = clock::mono().after(clock::nanos(SYNC_LIMIT));
    while !shared.lookups.user_table().snapshot().synced && clock::mono() < limit {
        sleep(SYNC_PAUSE).await;
    }
    shared.adopt_operators();
}

impl Shared {
    /// Has the admin thread serve the connections of the process before, unless it does already.
    pub(super) fn adopt_operators(&self) {
        let operators = self.inherited_operators.take();
        if !operators.is_empty() {
            self.admin.adopt(operators);
        }
    }

    /// The old process: leaves the ring, and ends the admin thread. An older program takes no operators over, so those
    /// whose commands go on there are told that.
    pub(super) fn leave_ring_to(&self, next: &NewProcess, admin: RestingAdmin) {
        let knowledge = self.ring.make_way();
        let commands = self.waiting_commands.borrow();
        let carried: BTreeSet<Ticket> = commands
            .iter()
            .map(|command| Ticket(command.ticket))
            .collect();
        if !next.takes_late_upgrade_state() {
            return admin.dismiss(carried);
        }
        let operators = admin.hand_over(carried);
        let votes = self.ring.votes();
        if let Err(error) = send(next, knowledge.as_ref(), votes.as_ref(), &operators) {
            tracing::warn!("upgrade: operators must connect again: {error}");
        }
    }
}

fn send(
    next: &NewProcess,
    knowledge: Option<&RingKnowledge>,
    votes: Option<&SavedVotes>,
    operators: &[HandedOperator],
) -> Result<(), ChannelError> {
    if let Some(knowledge) = knowledge {
        let mut payload = Secret::default();
        write(knowledge, &mut payload);
        if let Some(votes) = votes {
            write(votes, &mut payload);
        }
        next.send_late(&payload, &[])?;
    }
    for operator in operators {
        let mut payload = Secret::default();
        write(&operator.state, &mut payload);
        match next.send_late(&payload, &[operator.fd.as_fd()]) {
            Err(ChannelError::TooLarge) => {
                let peer = &operator.state.peer;
                tracing::warn!(
                    "admin client {peer}: too much waits for it, closing the connection"
                );
            }
            sent => sent?,
        }
    }
    Ok(())
}
