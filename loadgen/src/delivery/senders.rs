//! The connections that deliver mail. One of LMTP is kept, as Postfix keeps it under load. One of submission carries one
//! mail, as that of a mail client does.
//!
//! The workload hands out mails as it does logins: a login's user is the mail's first recipient.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use mio::Token;
use mio::event::Event;

use super::dialogue::{Dialogue, Outcome, Step};
use super::ledger::{Ledger, RunId};
use super::message::Composer;
use crate::accounts::Accounts;
use crate::clock;
use crate::ending::Ending;
use crate::error::Error;
use crate::fleet::{Fleet, Shared};
use crate::mail::place::{Place, never, places};
use crate::mail::transport::{INBOX_MAX, Received, Transport, targets_fault};
use crate::plan::{DeliveryProtocol, Plan, Security};
use crate::requests::Request;
use crate::tally::Failure;
use crate::team::{Share, Team};
use crate::workload::{Login, Phase, nanos};

/// The author of a mail by LMTP. Its envelope has the null sender, so that nothing bounces.
const AUTHOR: &[u8] = b"loadgen@loadgen.invalid";
const FINAL_DOT: &[u8] = b".\r\n";

/// One attempt to deliver a mail.
#[derive(Clone, Copy)]
struct Attempt {
    login: Login,
    number: u64,
    deadline: u64,
}

struct Connection {
    transport: Transport,
    is_connected: bool,
    dialogue: Dialogue,
    inbox: Vec<u8>,
    outbox: Vec<u8>,
    /// While a message is sent, whose header is the outbox: the length of its body, and the bytes that are out.
    message: Option<(usize, usize)>,
}

struct Sender {
    target: usize,
    connection: Option<Connection>,
    attempt: Option<Attempt>,
}

/// The senders of one thread.
pub(crate) struct Senders {
    places: Vec<Place<DeliveryProtocol>>,
    senders: Vec<Sender>,
    /// The number of the first sender among those of all threads.
    first_number: usize,
    /// Free senders are used in turn, so that a light load too reaches all targets.
    free: VecDeque<usize>,
    accounts: Accounts,
    users: u32,
    recipients: u32,
    composer: Composer,
    ledger: Option<Arc<Ledger>>,
    /// Mails that were begun, for their numbers where there is no ledger.
    begun: u64,
    timeout: u64,
}

impl Senders {
    pub(crate) fn new(plan: &Plan, team: &Team, share: Share) -> Result<Self, Error> {
        let numbers = share.connections(plan.connections);
        let places = places(plan, plan.delivery_targets(), None)?;
        let sender = |number| Sender {
            target: number as usize % places.len(),
            connection: None,
            attempt: None,
        };
        let run = team
            .ledger
            .as_ref()
            .map_or_else(RunId::new, |ledger| ledger.run.clone());
        Ok(Self {
            senders: numbers.clone().map(sender).collect(),
            first_number: numbers.start as usize,
            free: (0..numbers.len()).collect(),
            places,
            accounts: plan.recipient_accounts()?.clone(),
            users: plan.users.known().unwrap_or(1),
            recipients: plan.mail.recipients,
            composer: Composer::new(run, &plan.mail.sizes, clock::timestamp()),
            ledger: team.ledger.clone(),
            begun: 0,
            timeout: nanos(plan.mail.timeout),
        })
    }

    /// Gives mails to free senders as long as there are both.
    fn hand_out(&mut self, shared: &mut Shared<'_>, now: u64) -> Result<(), Error> {
        // Each sender once: one whose connection fails is free again at once.
        for _ in 0..self.free.len() {
            let Some(login) = shared.workload.next(now) else {
                break;
            };
            shared.tally.begin(now);
            if login.tried == 0 && shared.workload.paced() {
                shared.tally.recorder.sent(login.start, now, shared.held);
            }
            if let Some(index) = self.free.pop_front()
                && let Err(error) = self.begin(shared, index, login, now)
            {
                self.fail(shared, index, Some(targets_fault(error)?))?;
            }
        }
        shared.held = shared.workload.next_arrival().is_some_and(|due| due <= now);
        Ok(())
    }

    fn begin(
        &mut self,
        shared: &Shared<'_>,
        index: usize,
        login: Login,
        now: u64,
    ) -> io::Result<()> {
        let sender = &mut self.senders[index];
        let place = &self.places[sender.target];
        let is_queued = place.mail.protocol == DeliveryProtocol::Submission;
        let ledger = self.ledger.as_ref();
        sender.attempt = Some(Attempt {
            login,
            number: ledger.map_or(self.begun, |ledger| {
                ledger.begin(login.user, is_queued, now)
            }),
            deadline: now + self.timeout,
        });
        self.begun += 1;
        if sender.connection.is_some() {
            self.send_envelope(index);
            return self.flush(index);
        }
        let from = shared.plan.source(self.first_number + index);
        sender.connection = Some(Connection {
            transport: Transport::connect(
                place.address,
                from,
                shared.poll.registry(),
                Token(index),
            )?,
            is_connected: false,
            dialogue: Dialogue::new(place.mail.protocol, place.mail.security),
            inbox: Vec::new(),
            outbox: Vec::new(),
            message: None,
        });
        Ok(())
    }

    /// The account that submits a sender's mail: the one before its first recipient. `None` with LMTP.
    fn submitter(&self, index: usize) -> Option<u32> {
        let sender = &self.senders[index];
        let is_submission =
            self.places[sender.target].mail.protocol == DeliveryProtocol::Submission;
        is_submission.then_some((sender.attempt?.login.user + self.users - 1) % self.users)
    }

    fn send_envelope(&mut self, index: usize) {
        let from = self
            .submitter(index)
            .map_or(&b""[..], |user| self.accounts.name(user));
        if let Sender {
            connection: Some(connection),
            attempt: Some(attempt),
            ..
        } = &mut self.senders[index]
        {
            let users =
                (0..self.recipients).map(|position| (attempt.login.user + position) % self.users);
            let to = users.map(|user| self.accounts.name(user));
            connection.dialogue.send(from, to, &mut connection.outbox);
        }
    }

    /// Sends what waits, as far as the kernel takes it.
    fn flush(&mut self, index: usize) -> io::Result<()> {
        let Some(connection) = &mut self.senders[index].connection else {
            return Ok(());
        };
        if let Some((length, sent)) = &mut connection.message {
            let parts = [
                &connection.outbox[..],
                self.composer.body(*length),
                FINAL_DOT,
            ];
            if !connection.transport.write_parts(parts, sent)? {
                return Ok(());
            }
            connection.message = None;
            connection.outbox.clear();
        }
        connection.transport.write(&mut connection.outbox)
    }

    /// Takes what came on a connection, and answers. An error ends the connection.
    fn serve(&mut self, shared: &mut Shared<'_>, index: usize, event: &Event) -> io::Result<()> {
        let Sender {
            target,
            connection: Some(connection),
            ..
        } = &mut self.senders[index]
        else {
            return Ok(()); // an event of a connection closed since
        };
        if !connection.is_connected {
            if !connection.transport.is_connected()? {
                return Ok(());
            }
            connection.is_connected = true;
            if self.places[*target].mail.security == Security::Tls {
                self.places[*target].secure(&mut connection.transport)?;
            }
        }
        let read = connection.transport.read(
            event.is_read_closed(),
            &mut shared.scratch,
            &mut connection.inbox,
        );
        // Replies count although a reset follows them.
        let mut inbox = std::mem::take(&mut connection.inbox);
        let mut taken = 0;
        while let Some(length) = memchr::memchr(b'\n', &inbox[taken..]) {
            let line = inbox[taken..taken + length].trim_ascii_end();
            taken += length + 1;
            self.line(shared, index, line, taken == inbox.len())?;
        }
        inbox.drain(..taken);
        match (read?, &mut self.senders[index].connection) {
            (_, None) => Ok(()),
            (Received::All, Some(connection)) if inbox.len() <= INBOX_MAX => {
                connection.inbox = inbox;
                self.flush(index)
            }
            (Received::End, _) => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Err(io::Error::other("the peer sent an overlong reply")),
        }
    }

    /// `is_last`: nothing has come after the line.
    fn line(
        &mut self,
        shared: &mut Shared<'_>,
        index: usize,
        line: &[u8],
        is_last: bool,
    ) -> io::Result<()> {
        let submitter = self.submitter(index);
        let Sender {
            target,
            connection: Some(connection),
            attempt,
        } = &mut self.senders[index]
        else {
            return Ok(());
        };
        // An idle connection hears only that it is closed.
        let attempt = attempt.ok_or(io::ErrorKind::ConnectionAborted)?;
        let Connection {
            dialogue, outbox, ..
        } = connection;
        let step = dialogue.line(line, outbox);
        for position in dialogue.take_acknowledged() {
            if let Some(ledger) = &self.ledger {
                ledger.acknowledge(
                    attempt.number,
                    (attempt.login.user + position as u32) % self.users,
                );
            }
        }
        if matches!(step, Step::Declined | Step::Ended { .. }) && !line.starts_with(b"2") {
            shared.tally.refusals.note(line);
        }
        match (step, submitter) {
            (Step::Wait | Step::Declined, _) => {}
            (Step::StartTls, _) if is_last => {
                self.places[*target].secure(&mut connection.transport)?;
                dialogue.greet(outbox);
            }
            (Step::LogIn, Some(user)) => {
                dialogue.log_in(
                    self.accounts.name(user),
                    self.accounts.password(user),
                    outbox,
                );
            }
            (Step::Ready, _) => self.send_envelope(index),
            (Step::Message, _) => {
                let from = submitter.map_or(AUTHOR, |user| self.accounts.name(user));
                let to = self.accounts.name(attempt.login.user);
                connection.message =
                    Some((self.composer.header(attempt.number, from, to, outbox), 0));
            }
            (Step::Ended { is_whole }, _) => {
                let outcome = dialogue.outcome();
                // A server may reject a message before its end.
                if !is_whole || connection.message.is_some() || submitter.is_some() {
                    self.close(index);
                }
                self.end(shared, index, outcome);
            }
            (Step::StartTls | Step::LogIn | Step::Nonsense, _) => {
                return Err(io::Error::other("the reply is not of this protocol"));
            }
        }
        Ok(())
    }

    /// Says `QUIT` where the server expects a command. As Postfix by default, it does not wait for the reply.
    fn close(&mut self, index: usize) {
        if let Some(mut connection) = self.senders[index].connection.take()
            && connection.dialogue.is_idle()
            && connection.message.is_none()
        {
            // The connection is closed in any case.
            let _ = connection.transport.write(&mut b"QUIT\r\n".to_vec());
        }
    }

    /// The server has given its last reply to a mail.
    fn end(&mut self, shared: &mut Shared<'_>, index: usize, outcome: Outcome) {
        let Sender {
            target, attempt, ..
        } = &mut self.senders[index];
        let Some(Attempt { login, .. }) = attempt.take() else {
            return;
        };
        let (now, tally) = (clock::now(), &mut shared.tally);
        let counts = tally.recorder.counts(&login);
        match outcome {
            Outcome::Acknowledged => {
                tally.ended(login, *target, Ending::Succeeded, now);
                let request = match self.places[*target].mail.protocol {
                    DeliveryProtocol::Lmtp => Request::Lmtp,
                    DeliveryProtocol::Submission => Request::Submission,
                };
                if counts {
                    tally
                        .requests
                        .record(request, now.saturating_sub(login.start), now);
                }
            }
            Outcome::Refused => {
                tally.ended(login, *target, Ending::Refused, now);
                tally.checker.refused(false, counts);
            }
            Outcome::Deferred => {
                tally.heard(now);
                tally.failed(login, *target, Failure::Temporary, now);
                shared.put_back(now);
            }
        }
        self.free.push_back(index);
    }

    /// Ends a connection, by an error or else by a timeout. That is no failure while it is idle.
    fn fail(
        &mut self,
        shared: &mut Shared<'_>,
        index: usize,
        error: Option<io::Error>,
    ) -> Result<(), Error> {
        let Sender {
            target,
            connection,
            attempt,
        } = &mut self.senders[index];
        let was_connected = connection
            .take()
            .is_some_and(|connection| connection.is_connected);
        let Some(Attempt { login, .. }) = attempt.take() else {
            return Ok(());
        };
        let failure = match (&error, was_connected) {
            (None, _) => Failure::TimedOut,
            (Some(_), false) => Failure::NotConnected,
            (Some(_), true) => Failure::Disconnected,
        };
        if shared.tally.recorder.replies == 0 && shared.plan.retry.times == 0 {
            return Err(never(&shared.plan.targets[*target], failure, error));
        }
        let now = clock::now();
        shared.tally.failed(login, *target, failure, now);
        shared.put_back(now);
        self.free.push_back(index);
        Ok(())
    }
}

impl Fleet for Senders {
    fn start(&mut self, shared: &mut Shared<'_>, _now: u64) -> Result<(), Error> {
        shared.tally.connected = self.senders.len(); // each is made for its first mail
        Ok(())
    }

    fn ready(&mut self, shared: &mut Shared<'_>, event: &Event) -> Result<(), Error> {
        let (Token(index), free) = (event.token(), self.free.len());
        match self.serve(shared, index, event) {
            // Not `hand_out`: a target that refuses connections would get one after the other at once.
            Err(error) => self.fail(shared, index, Some(error)),
            Ok(()) if self.free.len() > free => self.hand_out(shared, clock::now()),
            Ok(()) => Ok(()),
        }
    }

    fn arrivals(&mut self, shared: &mut Shared<'_>, now: u64) -> Result<(), Error> {
        if shared.workload.next_arrival().is_some_and(|due| due <= now) {
            return self.hand_out(shared, now);
        }
        Ok(())
    }

    fn proceed_all(&mut self, shared: &mut Shared<'_>, now: u64) -> Result<(), Error> {
        self.hand_out(shared, now)
    }

    fn tick(&mut self, shared: &mut Shared<'_>, now: u64) -> Result<(), Error> {
        for index in 0..self.senders.len() {
            match self.senders[index].attempt {
                Some(attempt) if attempt.deadline <= now => self.fail(shared, index, None)?,
                None if shared.workload.phase == Phase::Drain => self.close(index),
                _ => {}
            }
        }
        self.hand_out(shared, now)
    }

    fn due_soon(&self) -> bool {
        false
    }

    fn abandon(&mut self, each: &mut dyn FnMut(Login, usize)) {
        for sender in &self.senders {
            if let Some(attempt) = sender.attempt {
                each(attempt.login, sender.target);
            }
        }
    }

    fn handshake_error(&self, shared: &Shared<'_>, problem: String) -> Error {
        Error::Handshake {
            address: shared.plan.targets[0].address(),
            problem,
            hint: "is this the port of that protocol, with or without TLS?",
        }
    }
}
