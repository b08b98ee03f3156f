//! Holds the OK for an operator's change of backends until the state file has that change.
//!
//! The change is in force meanwhile. One save is under way at a time, and the next one covers all changes since.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use super::AdminIo;
use super::admin_thread::Message;
use homing_api::Response;
use homing_cluster::state::SaveError;
use homing_core::Mono;
use homing_core::log_limit::{LogLimit, left_out};
use homing_core::ring::Ticket;
use homing_wire::admin::Command;

/// How long an OK waits for the disk. A sound one needs less for millions of users.
const SAVE_LIMIT: Duration = Duration::from_secs(5);

/// The changes that wait for the disk. Each has a serial number, from 1 on.
#[derive(Default)]
pub(super) struct Saves {
    /// Changes that the ring has not answered yet.
    unanswered: BTreeSet<Ticket>,
    held: VecDeque<HeldChange>,
    last_serial: u64,
    under_way: Option<Save>,
    unsaved: Option<Unsaved>,
    log_limit: LogLimit,
}

struct HeldChange {
    ticket: Ticket,
    serial: u64,
    deadline: Mono,
}

#[derive(Clone, Copy)]
struct Save {
    /// The last change that the file will have.
    serial: u64,
    began: Mono,
}

/// The last change that was answered although no file has it.
struct Unsaved {
    serial: u64,
    cause: String,
}

impl Saves {
    /// Notes a command that goes to the ring, if it changes backends.
    pub(super) fn watch(&mut self, ticket: Ticket, command: &Command) {
        if changes_backends(command) {
            self.unanswered.insert(ticket);
        }
    }

    /// Whether the ring's answer with this ticket is that to a change of backends. True only once.
    pub(super) fn take_watched(&mut self, ticket: Ticket) -> bool {
        self.unanswered.remove(&ticket)
    }

    /// When the first OK stops waiting.
    pub(super) fn next_deadline(&self) -> Option<Mono> {
        self.held.front().map(|change| change.deadline)
    }

    /// Why an answered change is in no file. `None`: all are saved.
    pub(super) fn unsaved_cause(&self) -> Option<&str> {
        self.unsaved.as_ref().map(|unsaved| unsaved.cause.as_str())
    }
}

impl AdminIo {
    /// Answers a change of backends with OK, when it is saved or cannot be.
    pub(super) fn confirm_when_saved(&mut self, ticket: Ticket) {
        self.saves.last_serial += 1;
        self.saves.held.push_back(HeldChange {
            ticket,
            serial: self.saves.last_serial,
            deadline: self.now + SAVE_LIMIT,
        });
        match self.saves.under_way {
            None => self.begin_save(),
            // A script with many commands does not wait for the same disk again and again.
            Some(save) if save.began + SAVE_LIMIT <= self.now => {
                self.confirm_unsaved(self.saves.last_serial, overdue());
            }
            Some(_) => {}
        }
    }

    fn begin_save(&mut self) {
        self.saves.under_way = Some(Save {
            serial: self.saves.last_serial,
            began: self.now,
        });
        let mailbox = Arc::clone(&self.mailbox);
        let on_saved = move |result| mailbox.send(Message::Saved(result));
        self.setup.daemon.state_saver.save(Box::new(on_saved));
    }

    /// Takes the result of the save that was under way.
    pub(super) fn save_ended(&mut self, result: Result<(), SaveError>) {
        let Some(Save { serial, .. }) = self.saves.under_way.take() else {
            return;
        };
        if self.saves.last_serial > serial {
            self.begin_save();
        }
        match result {
            Ok(()) => {
                let unsaved = &mut self.saves.unsaved;
                unsaved.take_if(|unsaved| unsaved.serial <= serial);
                self.confirm_up_to(serial);
            }
            Err(error) => self.confirm_unsaved(serial, error.to_string()),
        }
    }

    /// Answers the changes that have waited for [`SAVE_LIMIT`].
    pub(super) fn confirm_overdue_changes(&mut self) {
        let held = self.saves.held.iter();
        let late = held.take_while(|change| change.deadline <= self.now);
        if let Some(serial) = late.last().map(|change| change.serial) {
            self.confirm_unsaved(serial, overdue());
        }
    }

    /// Answers all changes before an upgrade. The next process gets them with the backends.
    pub(super) fn confirm_all_changes(&mut self) {
        self.confirm_up_to(self.saves.last_serial);
    }

    fn confirm_unsaved(&mut self, serial: u64, cause: String) {
        if let Some(more) = self.saves.log_limit.allow(self.now) {
            let more = left_out(more);
            tracing::warn!("state: a change of backends is in force, but not saved: {cause}{more}");
        }
        let earlier = self.saves.unsaved.as_ref();
        self.saves.unsaved = Some(Unsaved {
            serial: earlier.map_or(serial, |earlier| earlier.serial.max(serial)),
            cause,
        });
        self.confirm_up_to(serial);
    }

    fn confirm_up_to(&mut self, serial: u64) {
        let held = &mut self.saves.held;
        let count = held.partition_point(|change| change.serial <= serial);
        for change in Vec::from_iter(held.drain(..count)) {
            self.complete(change.ticket, Response::OK);
        }
    }
}

fn overdue() -> String {
    let limit = SAVE_LIMIT.as_secs();
    format!("the disk of state_path has not answered within {limit} s")
}

fn changes_backends(command: &Command) -> bool {
    match command {
        Command::Graceful { command, .. } => changes_backends(command),
        Command::HostSet(_)
        | Command::HostUpdate(_)
        | Command::HostUp(_)
        | Command::HostDown(_)
        | Command::HostRemove(_)
        | Command::HostFlush(_)
        | Command::HostResetUsers { .. }
        | Command::DrainBegin { .. }
        | Command::DrainCancel(_) => true,
        _ => false,
    }
}
