//! Operators keep their connections through an upgrade (docs/protocol/upgrade.md).
//!
//! A command that the ring carries over keeps its ticket, and the new process answers it. Any other command that is not
//! answered has changed nothing yet, so the new process reads its line again. The client notices only a pause.
//! An operation returns to its client first, and leaves at most such a command behind.

use std::collections::{BTreeMap, BTreeSet};
use std::os::fd::OwnedFd;
use std::time::Duration;

use crossbeam::channel::{Sender, bounded};

use super::client::AdminConnection;
use super::{AdminIo, SessionWatch};
use homing_api::{InterruptedSession, Response, Session};
use homing_core::ring::{Answer, CommandError, Ticket};
use homing_os::pause::Paused;
use homing_wire::upgrade_state::OperatorConnection;

/// How long the admin thread may take to give its connections up. It waits for nothing.
const TRANSFER_LIMIT: Duration = Duration::from_secs(5);

/// A connection to an admin listener, between two processes.
#[derive(Debug)]
pub struct TransferredOperator {
    /// The connection's socket.
    pub fd: OwnedFd,
    /// Where the conversation stands.
    pub state: OperatorConnection,
}

/// Asks the resting admin thread for its connections.
pub struct TransferRequest {
    /// The commands that the next process goes on with.
    transferred: BTreeSet<Ticket>,
    reply_to: Sender<Vec<TransferredOperator>>,
}

/// The admin thread stands still. It goes on when this is dropped.
pub struct RestingAdmin {
    paused: Paused,
    requests: Sender<TransferRequest>,
}

impl RestingAdmin {
    pub(super) fn new(paused: Paused, requests: Sender<TransferRequest>) -> RestingAdmin {
        RestingAdmin { paused, requests }
    }

    /// Ends the thread, and returns its connections. The ring thread must have ended, so that no answer is lost.
    /// `transferred`: the commands that the next process goes on with.
    pub fn transfer(self, transferred: BTreeSet<Ticket>) -> Vec<TransferredOperator> {
        let (reply_to, reply) = bounded(1);
        let request = TransferRequest {
            transferred,
            reply_to,
        };
        // It fails if the thread was never started. Then there is no connection.
        let _ = self.requests.try_send(request);
        drop(self.paused);
        reply.recv_timeout(TRANSFER_LIMIT).unwrap_or_default()
    }
}

/// Answers to commands of the process before, whose connections have not come yet. The ring limits those commands.
pub(super) struct TransferredAnswers {
    /// The tickets of this process are higher.
    last_ticket: Ticket,
    answers: BTreeMap<Ticket, Answer>,
}

impl TransferredAnswers {
    pub(super) fn below(last_ticket: Ticket) -> TransferredAnswers {
        TransferredAnswers {
            last_ticket,
            answers: BTreeMap::new(),
        }
    }

    /// Keeps an answer that no connection waits for, if its command is inherited.
    pub(super) fn keep(&mut self, ticket: Ticket, answer: Answer) {
        if ticket.unmarked() <= self.last_ticket {
            self.answers.insert(ticket, answer);
        }
    }
}

impl AdminIo {
    /// The last work of the thread. Its driver stands still, and stays so.
    pub(super) fn transfer(&mut self, request: &TransferRequest) {
        self.left = true;
        self.conns
            .values_mut()
            .for_each(AdminConnection::return_operation);
        self.read_replies();
        self.confirm_all_changes();
        let mut awaited = BTreeMap::new();
        for &ticket in &request.transferred {
            let Some(id) = self.redeem(ticket) else {
                continue;
            };
            // Connections of HTTP end with this process.
            if self.conns.contains_key(&id) {
                awaited.insert(id, ticket);
            } else {
                let goes_on = Answer::Failed(CommandError::GoesOn.into());
                self.respond(id, Response::from(&goes_on));
            }
        }
        self.calls.clear();
        let conns = std::mem::take(&mut self.conns).into_iter();
        let handed = conns.filter_map(|(id, conn)| self.detach(conn, awaited.remove(&id)));
        // Control may have given up. The connections are closed then.
        let _ = request.reply_to.try_send(handed.collect());
    }

    /// `None`: the connection is closed instead.
    fn detach(
        &mut self,
        conn: AdminConnection,
        awaits: Option<Ticket>,
    ) -> Option<TransferredOperator> {
        let socket = self.io.detach(conn.sock)?;
        // The rest of a list of users may have hundreds of megabytes.
        if conn.list.is_some() {
            return None;
        }
        let session = conn.session.interrupt(awaits.is_some())?;
        let state = OperatorConnection {
            ip: conn.ip,
            peer: conn.peer,
            is_greeted: session.is_greeted,
            awaits: awaits.map(|ticket| ticket.0),
            replies_in_json: false,
            unread: [&session.unread[..], &conn.early, &socket.unread].concat(),
            unsent: [&socket.unsent[..], &session.unsent].concat(),
            counted: conn.watch.stored(),
        };
        Some(TransferredOperator {
            fd: socket.fd,
            state,
        })
    }

    /// Goes on with the connections of the process before.
    pub(super) fn adopt(&mut self, operators: Vec<TransferredOperator>) {
        let mut answers = std::mem::take(&mut self.transferred.answers);
        for operator in operators {
            let awaits = operator.state.awaits.map(Ticket);
            let Some(id) = self.attach(operator) else {
                continue;
            };
            if let Some(ticket) = awaits {
                match answers.remove(&ticket) {
                    Some(answer) => self.respond(id, Response::from(&answer)),
                    None => _ = self.tickets.insert(ticket, id),
                }
            }
            self.work(id);
        }
    }

    /// Returns the connection's id. `None`: it is closed instead.
    fn attach(&mut self, operator: TransferredOperator) -> Option<u32> {
        let state = operator.state;
        // The upgrade may have changed the allow lists.
        let is_allowed = |ip| self.listeners.values().any(|gate| gate.lists(ip));
        if !state.ip.is_none_or(is_allowed) {
            let peer = state.peer;
            tracing::warn!("admin client {peer}: no allow list has it, closing the connection");
            return None;
        }
        let id = self.next_id();
        let sock = self.io.adopt(operator.fd, id);
        let sock = sock.inspect_err(|error| self.not_accepted(error)).ok()?;
        let session = InterruptedSession {
            is_greeted: state.is_greeted,
            unread: state.unread,
            unsent: state.unsent,
        };
        let mut conn = AdminConnection::new(sock, state.ip, state.peer, self.now);
        conn.session = Session::resume(session, state.awaits.is_some());
        conn.watch = SessionWatch::of_stored(state.counted);
        self.conns.insert(id, conn);
        Some(id)
    }
}
