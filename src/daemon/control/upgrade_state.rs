//! Which of the daemon's parts an upgrade transfers, and what it does after its commit (docs/protocol/upgrade.md).

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use super::Shared;
use crate::tasks::{begin, blocking, sleep};
use crate::upgrade::give::NewProcess;
use crate::upgrade::take::LeavingProcess;
use crate::upgrade::upgrade_state::Parts;
use homing_admin::admin_io::transfer::RestingAdmin;
use homing_core::ring::Ticket;
use homing_os::clock;
use homing_wire::upgrade::Follows;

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
            shared.mail.receive_sessions(channel, do_move, user_table);
        }
        None => shared.own.registry.set_misses_tasks(false),
    }
    shared.ring.resume_from(departure.restored.ring);
    shared
        .transferred_operators
        .replace(departure.restored.operators);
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
    /// The parts that save themselves. The pattern has no `..`, so that a new field must take its place here.
    pub(super) fn parts(&self) -> Parts<'_> {
        let Shared {
            waiting_commands,
            mail,
            member_names,
            ring,
            lookups,
            // `mail` saves it.
            own: _,
            // Descriptors and the marks of health have their own frames.
            admin: _,
            transferred_operators: _,
            keeper: _,
            certificates: _,
            kept: _,
            held: _,
            places: _,
            default_admin: _,
            handle: _,
            // The new process reads the files, asks DNS and probes the backends itself.
            keep: _,
            user_map: _,
            dns: _,
            health: _,
            // These end with the process.
            http: _,
            http_credentials: _,
            process: _,
            stop: _,
            put_off: _,
            listens: _,
            listening: _,
        } = self;
        Parts {
            commands: waiting_commands.borrow(),
            mail,
            member_names,
            ring,
            user_table: lookups.user_table(),
        }
    }

    /// Has the admin thread serve the connections of the process before, unless it does already.
    pub(super) fn adopt_operators(&self) {
        let operators = self.transferred_operators.take();
        if !operators.is_empty() {
            self.admin.adopt(operators);
        }
    }

    /// The old process: leaves the ring, and ends the admin thread, whose connections go to `next`.
    pub(super) fn leave_ring_to(&self, next: &NewProcess, admin: RestingAdmin) {
        self.ring.leave_for_upgrade();
        let parts = self.parts();
        let commands = parts.commands.0.iter();
        let tickets = BTreeSet::from_iter(commands.map(|command| Ticket(command.ticket)));
        if let Err(error) = next.send_late(&parts, &admin.transfer(tickets)) {
            tracing::warn!("upgrade: operators must connect again: {error}");
        }
    }
}
