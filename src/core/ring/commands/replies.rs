//! The answers to commands.

use std::collections::BTreeMap;

use crate::ring::driver::{Event, Output, RequestError, Ticket};
use crate::ring::mesh::Mesh;
use homing_wire::upgrade_state::{GracefulAction, WaitingCommand};

/// Answers commands. The log gets the result of those that an upgrade has interrupted, since their operators may have gone.
#[derive(Debug, Default)]
pub(crate) struct Replies {
    /// The interrupted commands, in the words of the log.
    unattended: BTreeMap<Ticket, String>,
}

impl Replies {
    pub fn send(&mut self, ticket: Ticket, result: Result<(), RequestError>, mesh: &mut Mesh) {
        if let Some(words) = self.unattended.remove(&ticket) {
            let error = result.as_ref().err().map(ToString::to_string);
            mesh.log(Event::Unattended(words, error));
        }
        mesh.emit(Output::Answer(ticket, result.into()));
    }

    /// Answers commands that have all failed for one reason.
    pub fn fail_all(
        &mut self,
        tickets: impl IntoIterator<Item = Ticket>,
        error: impl Into<RequestError>,
        mesh: &mut Mesh,
    ) {
        let error = error.into();
        for ticket in tickets {
            self.send(ticket, Err(error.clone()), mesh);
        }
    }

    /// Has the result of an interrupted command logged. Returns its ticket.
    pub fn note_unattended(&mut self, command: &WaitingCommand) -> Ticket {
        let ticket = Ticket(command.ticket);
        self.unattended.insert(ticket, words(command));
        ticket
    }
}

fn words(command: &WaitingCommand) -> String {
    let what = match &command.action {
        GracefulAction::Move(user, to) => format!("move of user {user} to {to}"),
        GracefulAction::Kick(_, name) => format!("kick of {}", name.escape_ascii()),
        GracefulAction::Flush(backends, _) => match backends[..] {
            [one] => format!("flush of {one}"),
            _ => format!("flush of {} backends", backends.len()),
        },
    };
    match command.until {
        Some(_) => format!("graceful {what}"),
        None => what,
    }
}
