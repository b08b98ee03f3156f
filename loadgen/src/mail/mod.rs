//! Mail sessions through a proxy: each connection carries one login, is held for a time and
//! closed, and may then carry the next.
//!
//! | module | what it is |
//! |---|---|
//! | `place`, `transport`, `tickets` | targets, connections, TLS |
//! | `dialogue` | what is said |
//! | `phases` | the parts of a login |
//! | `held`, `watch`, `recovery` | sessions after their login |
//! | `log` | what is noted about those |

mod dialogue;
mod held;
mod log;
mod phases;
pub(crate) mod place;
mod recovery;
mod tickets;
pub(crate) mod transport;
mod watch;

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::io;
use std::sync::Arc;

use mio::Token;
use mio::event::Event;

use crate::clock;
use crate::delivery::inbox::{InboxReader, Purpose};
use crate::delivery::ledger::Ledger;
use crate::ending::Ending;
use crate::error::Error;
use crate::fleet::{Fleet, Shared};
use crate::plan::{Load, MailProtocol, MailTarget, Plan, Security};
use crate::requests::Request;
use crate::tally::{Failure, Tally};
use crate::team::{Share, Team};
use crate::workload::{Login, Phase, nanos};
use dialogue::{Activity, Dialogue, Script, Step};
use held::{PendingCommand, activities};
pub(crate) use log::SessionLog;
use phases::LoginPhase;
use place::{Place, never, places};
use tickets::Tickets;
use transport::{INBOX_MAX, Received, Transport, targets_fault};
use watch::Watch;

/// A server gets this long to close a session that said goodbye.
const GOODBYE: u64 = 5_000_000_000;

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Idle,
    Connecting,
    /// Up to the end of the login.
    LoggingIn,
    /// After the login, up to the end.
    Entered,
    /// Said goodbye.
    Leaving,
}

struct Client {
    state: State,
    target: usize,
    /// When to look at it next; other timers of it are stale.
    due: u64,
    transport: Option<Transport>,
    dialogue: Dialogue,
    inbox: Vec<u8>,
    outbox: Vec<u8>,
    login: Option<Login>,
    /// The running phase of a login of the measured part.
    phase: Option<LoginPhase>,
    /// When that phase began, or the session did.
    phase_began: u64,
    activity: Activity,
    /// When a settled session says goodbye.
    until: u64,
    asked: Option<PendingCommand>,
    /// A watched session has said goodbye. It is lost unless it gets an answer: an idle one has no other proof.
    awaits_goodbye: bool,
}

impl Client {
    fn is_logging_in(&self) -> bool {
        matches!(self.state, State::Connecting | State::LoggingIn)
    }
}

/// The sessions of one thread.
pub(crate) struct Sessions {
    places: Vec<Place>,
    clients: Vec<Client>,
    /// The number of the first client among those of all threads.
    first_number: usize,
    /// Free connections are used in turn, so that a light load too reaches all targets from all sources.
    free: VecDeque<usize>,
    /// When to look at which connection.
    timers: BinaryHeap<Reverse<(u64, usize)>>,
    mark: Option<Vec<u8>>,
    hold: u64,
    login_timeout: u64,
    command_every: u64,
    /// Some sessions send commands, at times finer than the loop's tick.
    has_commands: bool,
    tickets: Arc<Tickets>,
    watch: Option<Watch>,
    /// `Some` in the runs of a mixed day.
    ledger: Option<Arc<Ledger>>,
    is_ready_for_mail: bool,
    log: SessionLog,
    drained: bool,
    password: Vec<u8>,
}

impl Sessions {
    pub(crate) fn new(plan: &Plan, team: &Arc<Team>, share: Share) -> Result<Self, Error> {
        let numbers = share.connections(plan.connections);
        let first_number = numbers.start as usize;
        let count = numbers.len();
        let tickets = Arc::new(Tickets::new(count));
        let places = places(plan, plan.session_targets(), Some(&tickets))?;
        let watch = Watch::new(&plan.session, share)?;
        let client = |(index, activity)| Client {
            state: State::Idle,
            target: index % places.len(),
            due: 0,
            transport: None,
            dialogue: Dialogue::new(None),
            inbox: Vec::new(),
            outbox: Vec::new(),
            login: None,
            phase: None,
            phase_began: 0,
            activity,
            until: 0,
            asked: None,
            awaits_goodbye: false,
        };
        let mark = plan.session.backend_mark.as_ref();
        Ok(Self {
            clients: activities(plan)
                .into_iter()
                .enumerate()
                .skip(first_number)
                .take(count)
                .map(client)
                .collect(),
            first_number,
            free: (0..count).collect(),
            places,
            timers: BinaryHeap::new(),
            mark: mark.map(|mark| mark.clone().into_bytes()),
            hold: match watch {
                Some(_) => u64::MAX,
                None => nanos(plan.session.hold),
            },
            login_timeout: nanos(plan.session.login_timeout),
            command_every: nanos(plan.session.command_every),
            has_commands: plan.session.is_busy(),
            tickets,
            watch,
            ledger: team.ledger.clone(),
            is_ready_for_mail: false,
            log: SessionLog::new(plan, team)?,
            drained: false,
            password: Vec::new(),
        })
    }

    /// Gives logins to free connections as long as there are both.
    fn hand_out(&mut self, shared: &mut Shared<'_>, now: u64) -> Result<(), Error> {
        while let Some(index) = self.free.pop_front() {
            let Some(login) = shared.workload.next(now) else {
                self.free.push_front(index);
                break;
            };
            shared.tally.begin(now);
            if login.tried == 0 && shared.workload.paced() {
                shared.tally.recorder.sent(login.start, now, shared.held);
            }
            self.connect(shared, index, login, now)?;
        }
        shared.held = shared.workload.next_arrival().is_some_and(|due| due <= now);
        Ok(())
    }

    fn connect(
        &mut self,
        shared: &mut Shared<'_>,
        index: usize,
        login: Login,
        now: u64,
    ) -> Result<(), Error> {
        let client = &mut self.clients[index];
        // As behind a load balancer: the proxy itself may be what has failed.
        if login.is_reconnect && login.tried > 0 {
            client.target = (client.target + 1) % self.places.len();
        }
        if shared.plan.devices > 1 {
            client.target = (login.user as usize + usize::from(login.device)) % self.places.len();
        }
        client.login = Some(login);
        let is_imap = self.places[client.target].mail.protocol == MailProtocol::Imap;
        let ledger = self.ledger.clone().filter(|_| is_imap);
        let reading = ledger.zip(purpose(client.activity, shared));
        client.dialogue = Dialogue::new(
            reading.map(|(ledger, purpose)| InboxReader::new(ledger, login.user, purpose)),
        );
        client.inbox.clear();
        client.outbox.clear();
        client.state = State::Connecting;
        client.phase = shared
            .tally
            .recorder
            .counts(&login)
            .then_some(LoginPhase::Connect);
        client.phase_began = clock::now();
        let address = self.places[client.target].address;
        let from = shared.plan.source(self.first_number + index);
        match Transport::connect(address, from, shared.poll.registry(), Token(index)) {
            Ok(transport) => client.transport = Some(transport),
            Err(error) => {
                return self.failed(
                    shared,
                    index,
                    Failure::NotConnected,
                    Some(targets_fault(error)?),
                );
            }
        }
        self.look_at(index, now + self.login_timeout);
        Ok(())
    }

    /// What came on a connection, up to its end. `is_closed`: an event has announced that end.
    fn serve(
        &mut self,
        shared: &mut Shared<'_>,
        index: usize,
        is_closed: bool,
    ) -> Result<(), Error> {
        let client = &mut self.clients[index];
        let Some(transport) = &mut client.transport else {
            return Ok(()); // an event of a connection closed since
        };
        if client.state == State::Connecting {
            match transport.is_connected() {
                Ok(false) => return Ok(()),
                Ok(true) => client.state = State::LoggingIn,
                Err(error) => {
                    return self.failed(shared, index, Failure::NotConnected, Some(error));
                }
            }
            let place = &self.places[client.target];
            client.complete(LoginPhase::Connect, place.mail.security, &mut self.log);
            if place.mail.security == Security::Tls
                && let Some(transport) = &mut client.transport
                && let Err(error) = place.secure(transport)
            {
                return self.failed(shared, index, Failure::NotConnected, Some(error));
            }
        }
        while self.receive(shared, index, is_closed)? {}
        Ok(())
    }

    /// Takes a portion of what came, and answers. True: there may be more.
    fn receive(
        &mut self,
        shared: &mut Shared<'_>,
        index: usize,
        is_closed: bool,
    ) -> Result<bool, Error> {
        let client = &mut self.clients[index];
        let Some(transport) = &mut client.transport else {
            return Ok(false);
        };
        let before = client.inbox.len();
        let read = transport.read(is_closed, &mut shared.scratch, &mut client.inbox);
        let bytes = client.inbox.len() - before;
        // In a storm a server may greet all clients before it completes one login. That is no silence.
        if shared.tally.recorder.replies == 0
            && matches!(shared.plan.load, Load::Storm { .. })
            && client.login.is_some_and(|login| login.tried == 0)
            && (bytes > 0 || transport.has_server_hello())
        {
            shared.tally.alive = clock::now();
        }
        if transport.is_secured() {
            client.complete(
                LoginPhase::Tls,
                self.places[client.target].mail.security,
                &mut self.log,
            );
        }
        if let Some(since) = client.waits_since().filter(|_| bytes > 0) {
            let now = clock::now();
            if let (Some(outages), Some(login)) = (&mut shared.tally.outages, client.login) {
                outages.answered(login.user, since, now);
            }
            if let Some(asked) = &mut client.asked {
                asked.hear(bytes, now);
            }
        }
        // The answer to a goodbye counts although a reset follows it.
        let over = (read.is_ok() || client.awaits_goodbye) && self.lines(shared, index)?;
        let client = &mut self.clients[index];
        let Some(transport) = &mut client.transport else {
            return Ok(false);
        };
        let written = read.and_then(|read| transport.write(&mut client.outbox).map(|()| read));
        let error = match written {
            Ok(Received::End) if client.state == State::Leaving => {
                return self.close(shared, index).map(|()| false);
            }
            Ok(_) if client.inbox.len() > INBOX_MAX => {
                Some(io::Error::other("the peer sent an overlong line"))
            }
            Ok(read) if read != Received::End && !over => return Ok(read == Received::Part),
            Ok(_) => None,
            Err(error) => Some(error),
        };
        self.failed(shared, index, Failure::Disconnected, error)?;
        Ok(false)
    }

    /// Takes the lines that have come. True: the server ended the session.
    fn lines(&mut self, shared: &mut Shared<'_>, index: usize) -> Result<bool, Error> {
        let mut taken = 0;
        loop {
            let client = &mut self.clients[index];
            taken += client.dialogue.skip_literal(&client.inbox[taken..]);
            let Some(length) = memchr::memchr(b'\n', &client.inbox[taken..]) else {
                break;
            };
            let (begin, end) = (taken, taken + length);
            taken = end + 1;
            let security = self.places[client.target].mail.security;
            match self.line(shared, index, begin, end) {
                Step::Wait => {
                    self.clients[index].complete(LoginPhase::Greeting, security, &mut self.log)
                }
                Step::StartTls => {
                    let rest = self.clients[index].inbox.len() - taken;
                    let secured = rest == 0 && self.start_tls(shared, index).is_ok();
                    if !secured {
                        self.failed(shared, index, Failure::NotConnected, None)?;
                        return Ok(false);
                    }
                }
                Step::Entered => self.entered(shared, index),
                Step::Opening => self.clients[index].phase_began = clock::now(),
                Step::Opened => self.opened(shared, index),
                Step::Noticed(took) => {
                    shared
                        .tally
                        .requests
                        .record(Request::Notice, took, clock::now())
                }
                Step::CommandRefused { was_settled } => {
                    shared
                        .tally
                        .refusals
                        .note(&self.clients[index].inbox[begin..end]);
                    self.log.refused();
                    if !was_settled && self.clients[index].dialogue.is_settled() {
                        self.settled(shared, index);
                    }
                }
                Step::Settled => self.settled(shared, index),
                Step::Refused { temporary } => {
                    let client = &self.clients[index];
                    if client.login.is_some_and(|login| !login.wrong) {
                        shared.tally.refusals.note(&client.inbox[begin..end]);
                    }
                    self.refused(shared, index, temporary);
                }
                Step::Answered { is_good } => {
                    if !is_good {
                        shared
                            .tally
                            .refusals
                            .note(&self.clients[index].inbox[begin..end]);
                    }
                    self.answered(&mut shared.tally, index, is_good);
                }
                Step::Over if self.clients[index].state != State::Leaving => return Ok(true),
                Step::Over => self.clients[index].awaits_goodbye = false,
                Step::Nonsense => {
                    let error = io::Error::other("the reply is not of this protocol");
                    self.failed(shared, index, Failure::Disconnected, Some(error))?;
                    return Ok(false);
                }
            }
        }
        self.clients[index].inbox.drain(..taken);
        Ok(false)
    }

    fn line(&mut self, shared: &mut Shared<'_>, index: usize, begin: usize, end: usize) -> Step {
        let client = &mut self.clients[index];
        let line = &client.inbox[begin..end];
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        let mail = &self.places[client.target].mail;
        let script = script(
            mail,
            client.login,
            (
                self.mark.as_deref(),
                holds(self.hold, shared).then_some(client.activity),
            ),
            &mut self.password,
            shared,
        );
        client.dialogue.line(line, &script, &mut client.outbox)
    }

    fn start_tls(&mut self, shared: &mut Shared<'_>, index: usize) -> io::Result<()> {
        let client = &mut self.clients[index];
        let place = &self.places[client.target];
        place.secure(
            client
                .transport
                .as_mut()
                .ok_or(io::ErrorKind::NotConnected)?,
        )?;
        let hold = holds(self.hold, shared).then_some(client.activity);
        let hold = (self.mark.as_deref(), hold);
        let script = script(&place.mail, client.login, hold, &mut self.password, shared);
        client.dialogue.secured(&script, &mut client.outbox);
        Ok(())
    }

    fn entered(&mut self, shared: &mut Shared<'_>, index: usize) {
        let now = clock::now();
        let client = &mut self.clients[index];
        client.state = State::Entered;
        client.end_phase(&mut self.log, now);
        client.phase_began = now;
        self.log.entered();
        if let Some(login) = client.login {
            let is_resumed = client.transport.as_ref().and_then(Transport::is_resumed);
            if let Some(is_resumed) = is_resumed.filter(|_| shared.tally.recorder.counts(&login)) {
                self.log
                    .handshake(is_resumed, now.saturating_sub(login.start));
            }
            shared
                .tally
                .ended(login, client.target, Ending::Succeeded, now);
            if login.wrong {
                shared.tally.checker.errors.wrong_password_taken += 1;
            }
        }
        if client.dialogue.is_settled() {
            self.settled(shared, index);
        }
    }

    /// The session has opened its mailbox.
    fn opened(&mut self, shared: &mut Shared<'_>, index: usize) {
        let (client, now) = (&self.clients[index], clock::now());
        if client
            .login
            .is_some_and(|login| shared.tally.recorder.counts(&login))
        {
            shared
                .tally
                .requests
                .record(Request::Examine, now - client.phase_began, now);
        }
        if client.dialogue.is_settled() {
            self.settled(shared, index);
        }
    }

    fn settled(&mut self, shared: &mut Shared<'_>, index: usize) {
        let client = &mut self.clients[index];
        if let Some(login) = client.login.filter(|login| !login.wrong) {
            let backend = client.dialogue.backend.as_deref();
            let counts = shared.tally.recorder.counts(&login);
            shared.tally.checker.entered(login.user, backend, counts);
        }
        let now = clock::now();
        client.until = now.saturating_add(self.hold);
        let due = match client.activity {
            Activity::Idle => client.until,
            Activity::Chatty | Activity::Fetching => now,
        };
        if !holds(self.hold, shared) || self.drained {
            self.leave(index, now);
        } else {
            self.look_at(index, due);
        }
    }

    fn refused(&mut self, shared: &mut Shared<'_>, index: usize, temporary: bool) {
        let now = clock::now();
        self.clients[index].end_phase(&mut self.log, now);
        let Client { login, target, .. } = self.clients[index];
        if let Some(login) = login {
            // The password was right before, and not every proxy marks its failures as temporary.
            if temporary || login.is_reconnect {
                shared.tally.heard(now);
                shared.tally.failed(login, target, Failure::Temporary, now);
                shared.put_back(now);
            } else {
                let counts = shared.tally.recorder.counts(&login);
                shared.tally.ended(login, target, Ending::Refused, now);
                shared.tally.checker.refused(login.wrong, counts);
            }
        }
        self.leave(index, now);
    }

    /// Says goodbye; the server closes.
    fn leave(&mut self, index: usize, now: u64) {
        let client = &mut self.clients[index];
        let protocol = self.places[client.target].mail.protocol;
        client.dialogue.leave(protocol, &mut client.outbox);
        if client.state == State::Entered {
            self.log.left();
            client.awaits_goodbye = self.drained && self.watch.is_some();
        }
        client.state = State::Leaving;
        let patience = match client.awaits_goodbye {
            true => self.login_timeout,
            false => GOODBYE,
        };
        self.look_at(index, now + patience);
    }

    fn look_at(&mut self, index: usize, due: u64) {
        self.clients[index].due = due;
        self.timers.push(Reverse((due, index)));
    }

    /// A session is at its end, the connection free.
    fn close(&mut self, shared: &mut Shared<'_>, index: usize) -> Result<(), Error> {
        self.failed(shared, index, Failure::Disconnected, None)?;
        self.hand_out(shared, clock::now())
    }

    /// Ends a connection. That is no failure after its goodbye.
    fn failed(
        &mut self,
        shared: &mut Shared<'_>,
        index: usize,
        failure: Failure,
        error: Option<io::Error>,
    ) -> Result<(), Error> {
        let client = &mut self.clients[index];
        let now = clock::now();
        client.end_phase(&mut self.log, now);
        match client.state {
            State::Connecting | State::LoggingIn => {
                let patient = shared.plan.retry.times > 0;
                if shared.tally.recorder.replies == 0 && !patient {
                    let target = &shared.plan.targets[client.target];
                    return Err(never(target, failure, error));
                }
                if let Some(login) = client.login {
                    shared.tally.failed(login, client.target, failure, now);
                    shared.put_back(now);
                }
            }
            State::Entered => {
                self.reconnect(shared, index, now);
                self.unanswered(&mut shared.tally, index, now);
                self.clients[index].dialogue.lose();
                self.log.left();
                self.log.lost();
                shared.tally.idle_failed(failure);
            }
            State::Leaving if client.awaits_goodbye => {
                self.log.lost();
                shared.tally.idle_failed(failure);
            }
            State::Idle | State::Leaving => {}
        }
        let client = &mut self.clients[index];
        (client.asked, client.awaits_goodbye) = (None, false);
        client.transport = None; // closing takes it out of the poll as well
        client.state = State::Idle;
        client.login = None;
        self.free.push_back(index);
        // Not `hand_out`: a target that refuses connections would be called without end from here.
        Ok(())
    }

    /// Tells the senders of a mixed day, once, that no session is still opening its mailbox.
    fn invite_mail(&mut self) {
        let is_opening =
            |client: &Client| client.state == State::Entered && !client.dialogue.is_settled();
        if let Some(ledger) = &self.ledger
            && !self.is_ready_for_mail
            && !self.clients.iter().any(is_opening)
        {
            self.is_ready_for_mail = true;
            ledger.add_ready_thread();
        }
    }

    /// Looks at the connections whose time has come.
    fn expire(&mut self, shared: &mut Shared<'_>, now: u64) -> Result<(), Error> {
        while let Some(Reverse((due, index))) = self.timers.peek().copied() {
            if due > now {
                break;
            }
            self.timers.pop();
            let client = &self.clients[index];
            match client.state {
                _ if client.due != due => {}
                State::Entered if client.dialogue.is_settled() => self.beat(shared, index, now)?,
                State::Leaving if !client.awaits_goodbye => self.close(shared, index)?,
                State::Idle => {}
                _ => {
                    let error = io::Error::from(io::ErrorKind::TimedOut);
                    self.failed(shared, index, Failure::TimedOut, Some(error))?;
                }
            }
        }
        Ok(())
    }
}

/// Whether sessions are held: not while users only log in to be known.
fn holds(hold: u64, shared: &Shared<'_>) -> bool {
    hold > 0 && shared.workload.phase != Phase::Preload
}

/// Why an IMAP session of a mixed day reads its INBOX, if it does.
fn purpose(activity: Activity, shared: &Shared<'_>) -> Option<Purpose> {
    match (shared.plan.session.watch, shared.plan.mail.deletes) {
        _ if shared.workload.phase == Phase::Preload => None,
        (Some(_), _) => (activity == Activity::Idle).then_some(Purpose::Watch),
        (None, false) => Some(Purpose::Check),
        (None, true) => Some(Purpose::CheckAndDelete),
    }
}

/// What is said in the session of a login.
fn script<'a>(
    mail: &MailTarget,
    login: Option<Login>,
    (mark, hold): (Option<&'a [u8]>, Option<Activity>),
    password: &'a mut Vec<u8>,
    shared: &'a mut Shared<'_>,
) -> Script<'a> {
    password.clear();
    let (user, wrong) = login.map_or((0, false), |login| (login.user, login.wrong));
    shared.words.names.password(user, wrong, password);
    Script {
        protocol: mail.protocol,
        security: mail.security,
        mark,
        hold,
        opens_mailbox: shared.plan.session.opens_mailbox && shared.workload.phase != Phase::Preload,
        user: shared.words.names.of(user),
        password,
    }
}

impl Fleet for Sessions {
    fn start(&mut self, shared: &mut Shared<'_>, _now: u64) -> Result<(), Error> {
        shared.tally.connected = self.clients.len(); // none is kept: none is missing
        Ok(())
    }

    fn ready(&mut self, shared: &mut Shared<'_>, event: &Event) -> Result<(), Error> {
        let Token(index) = event.token();
        self.serve(shared, index, event.is_read_closed())
    }

    fn arrivals(&mut self, shared: &mut Shared<'_>, now: u64) -> Result<(), Error> {
        if self.has_commands {
            self.expire(shared, now)?;
        }
        if shared.workload.next_arrival().is_some_and(|due| due <= now) {
            return self.hand_out(shared, now);
        }
        Ok(())
    }

    fn proceed_all(&mut self, shared: &mut Shared<'_>, now: u64) -> Result<(), Error> {
        self.tickets.save(shared.workload.phase == Phase::Preload);
        if shared.workload.phase == Phase::Measure {
            self.log.begin(now);
            if self.watch.is_none() {
                self.log.watch(now);
            }
        }
        self.hand_out(shared, now)
    }

    fn tick(&mut self, shared: &mut Shared<'_>, now: u64) -> Result<(), Error> {
        match (shared.workload.phase, &mut self.watch) {
            (Phase::Watch, Some(watch)) => {
                let is_mail_over = self.ledger.as_ref().map(|ledger| ledger.is_closed());
                watch.tick(&mut self.log, is_mail_over, now)?;
                self.invite_mail();
            }
            (Phase::Drain, _) if !self.drained => self.drain(shared, now)?,
            _ => {}
        }
        self.log.tick(now);
        self.expire(shared, now)?;
        if shared.workload.paced() {
            return Ok(());
        }
        self.hand_out(shared, now)
    }

    fn due_soon(&self) -> bool {
        self.has_commands
    }

    fn is_watching(&self) -> bool {
        self.watch.as_ref().is_some_and(|watch| !watch.is_over())
    }

    fn into_session_log(mut self: Box<Self>, tally: &mut Tally, now: u64) -> Option<SessionLog> {
        self.end_log(tally, now);
        Some(self.log)
    }

    fn busy(&self) -> bool {
        self.free.len() < self.clients.len()
    }

    fn abandon(&mut self, each: &mut dyn FnMut(Login, usize)) {
        for client in self.clients.iter().filter(|client| client.is_logging_in()) {
            if let Some(login) = client.login {
                each(login, client.target);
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
