//! The thread that ends sessions.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use homing_core::{Mono, say};
use homing_mail::Secret;

use super::flush::Flushes;
use super::permissions::{closed, names, remedy};
use super::{
    Answer, Answers, CurrentLocators, Homes, KickedSessions, Message, OwnKicks, Ticket,
    flush_script, kick_service, master_users,
};
use homing_core::log_limit::LogLimit;
use homing_core::ring::{Kick, Level};
use homing_core::sessions::{
    EndRequest, Input, KickId, Output, Progress, RequestId, Service, Sessions, Target,
};
use homing_os::clock;
use homing_os::driver::{self, Event, Sock};
use homing_os::io::UnixAddress;
use homing_os::mailbox::Mailbox;
use homing_os::sandbox::{self, Files};
use homing_settings::{KickService, SharedConfig};

/// The owner of the service's connection. The numbers of processes that are told begin with 1.
const SERVICE: u32 = 0;
/// Longest wait without events.
const IDLE: Duration = Duration::from_secs(60);
/// How often it is looked whether the sessions of a kick are gone. Every proxy adds as much to a move.
const FINISH_PAUSE: Duration = Duration::from_millis(5);
/// Pause after a failure of the kernel.
const FAILED_PAUSE: u64 = 100_000_000;

/// A kick of sessions at Homing's own proxy whose sockets are still open.
struct Unfinished {
    ticket: Ticket,
    kick: Kick,
    left: Box<dyn KickedSessions>,
    /// The deadline of the wait for the sockets. `None`: the ring takes back the kick of a move.
    until: Option<Mono>,
}

pub(super) struct Thread {
    config: SharedConfig,
    /// The sessions of Homing's own proxy.
    own: OwnKicks,
    answers: Answers,
    homes: Homes,
    locators: CurrentLocators,
    mailbox: Arc<Mailbox<Message>>,
    machine: Sessions,
    io: driver::Any,
    service: Option<Sock>,
    /// Connections to single login processes.
    requests: BTreeMap<RequestId, (Sock, EndRequest)>,
    kicks: HashMap<KickId, Kick>,
    unfinished: Vec<Unfinished>,
    flushes: Flushes,
    limits: BTreeMap<&'static str, LogLimit>,
    /// Nobody was there to end sessions, which is said once a minute.
    absent: LogLimit,
    stopped: bool,
    /// How often the machine has failed, as far as it was told.
    failed: u64,
    /// Why it has failed last.
    why: String,
    /// Nobody listens, so that there are no sessions either.
    is_nobody_there: bool,
}

impl Thread {
    pub fn new(
        config: SharedConfig,
        own: OwnKicks,
        answers: Answers,
        homes: Homes,
        locators: CurrentLocators,
        mailbox: Arc<Mailbox<Message>>,
    ) -> io::Result<Thread> {
        let io = driver::new(mailbox.as_fd())?;
        let current = config.current();
        Ok(Thread {
            flushes: Flushes::new(Arc::clone(&answers)),
            machine: Sessions::new(clock::nanos(current.kick_timeout))
                .with_names(master_users(&current)),
            config,
            own,
            answers,
            homes,
            locators,
            mailbox,
            io,
            service: None,
            requests: BTreeMap::new(),
            kicks: HashMap::new(),
            unfinished: Vec::new(),
            limits: BTreeMap::new(),
            absent: LogLimit::rare(),
            stopped: false,
            failed: 0,
            why: String::new(),
            is_nobody_there: false,
        })
    }

    pub fn run(mut self) {
        self.say_if_nobody_is_there();
        for what in closed(
            &self.config.load().base_dir,
            kick_service(&self.config.load()),
        ) {
            tracing::warn!("sessions of users that are moved or kicked cannot be ended: {what}");
        }
        sandbox::confine(Files::None, self.io.ring());
        while !self.stopped {
            if let Err(error) = self.io.wait(self.longest()) {
                tracing::error!("cannot wait for kicks: {error}");
                clock::sleep_until(clock::mono().after(FAILED_PAUSE));
            }
            let reply_limit = clock::nanos(self.config.load().kick_timeout);
            self.machine.set_reply_limit(reply_limit);
            while let Some(event) = self.io.next() {
                self.happened(&event);
            }
            self.late_requests();
            self.finish_kicks();
            self.feed(Input::Tick);
        }
    }

    /// Once, at the start. A director may be started before its Dovecot, so it is no error.
    fn say_if_nobody_is_there(&self) {
        let found = |name: &&&str| self.config.load().base_dir.join(name).exists();
        let names = names(kick_service(&self.config.load()));
        if !names.is_empty() && names.iter().find(found).is_none() {
            tracing::warn!(
                "sessions of users that are moved or kicked cannot be ended: there is no {} in {} \
                 yet; if there is never to be one, set kick_service to none",
                names.join(" or "),
                self.config.load().base_dir.display()
            );
        }
    }

    fn longest(&self) -> Duration {
        let requests = self.requests.values().map(|(_, it)| it.next()).min();
        let next = [self.machine.next_deadline(), requests]
            .into_iter()
            .flatten()
            .min();
        let wait = |next: Mono| Duration::from_nanos(next.since(clock::mono()));
        let longest = match self.unfinished.is_empty() {
            true => IDLE,
            false => FINISH_PAUSE,
        };
        next.map_or(longest, |next| longest.min(wait(next)))
    }

    fn happened(&mut self, event: &Event) {
        match *event {
            Event::Woken => self.read_mailbox(),
            Event::Received(SERVICE) => self.heard(),
            Event::Received(id) => self.request_answered(RequestId(u64::from(id))),
            Event::Ended(SERVICE, _) => self.ended(),
            // It has ended, and its sessions with it.
            Event::Ended(id, _) => self.answered(RequestId(u64::from(id)), Ok(0)),
            _ => {}
        }
        self.perform();
    }

    fn read_mailbox(&mut self) {
        for message in self.mailbox.take() {
            match message {
                Message::Kick(ticket, kick) => self.kick(ticket, kick),
                Message::AbortKick(ticket) => {
                    let is_it = |it: &mut Unfinished| it.ticket == ticket;
                    for it in self.unfinished.extract_if(.., is_it) {
                        // The user is let in elsewhere now.
                        it.left.end_now();
                    }
                    self.kicks.remove(&KickId(ticket.0));
                    self.feed(Input::Abort(KickId(ticket.0)));
                }
                Message::Flush(ticket, flush) => {
                    let config = self.config.load();
                    let (script, limit) =
                        (flush_script(&config), clock::nanos(config.move_timeout));
                    self.flushes
                        .begin(ticket, flush, &(self.locators)(), script.as_ref(), limit);
                }
                Message::AbortFlush(ticket) => self.flushes.abort(ticket),
                Message::Stop => self.stopped = true,
            }
        }
    }

    fn kick(&mut self, ticket: Ticket, kick: Kick) {
        if let Some(left) = (self.own)(&kick) {
            let until = clock::mono().after(clock::nanos(self.config.load().move_timeout));
            let until = (!matches!(kick, Kick::Moved(_))).then_some(until);
            return self.unfinished.push(Unfinished {
                ticket,
                kick,
                left,
                until,
            });
        }
        self.kick_others(ticket, kick);
    }

    /// Goes on with kicks whose sessions at Homing's own proxy have ended.
    fn finish_kicks(&mut self) {
        let now = clock::mono();
        let is_over =
            |it: &mut Unfinished| it.left.are_gone() || it.until.is_some_and(|until| until <= now);
        let over: Vec<Unfinished> = self.unfinished.extract_if(.., is_over).collect();
        for it in over {
            self.kick_others(it.ticket, it.kick);
        }
    }

    /// Ends sessions that Dovecot's login processes relay.
    fn kick_others(&mut self, ticket: Ticket, kick: Kick) {
        if kick_service(&self.config.load()) == KickService::None {
            return (self.answers)(Answer::Kick(ticket, kick));
        }
        let id = KickId(ticket.0);
        self.kicks.insert(id, kick.clone());
        self.feed(Input::Command(id, kick));
    }

    fn feed(&mut self, input: Input<'_>) {
        self.machine.set_locators((self.locators)());
        self.machine.handle(input, clock::mono());
        self.perform();
    }

    /// Carries out what the machine wants, until it wants nothing more.
    fn perform(&mut self) {
        loop {
            let outputs = self.machine.take_outputs();
            if outputs.is_empty() {
                return self.tell_failures();
            }
            for output in outputs {
                self.carry_out(output);
            }
        }
    }

    fn tell_failures(&mut self) {
        let failed = self.machine.counts().failed;
        let more = failed - std::mem::replace(&mut self.failed, failed);
        if more > 0 && !self.is_nobody_there {
            (self.answers)(Answer::NotEnded(more, self.why.clone()));
        }
    }

    fn carry_out(&mut self, output: Output) {
        match output {
            Output::Connect => {
                let found = self.connect();
                let input = found.map_or_else(Input::Unreachable, Input::Connected);
                self.machine.handle(input, clock::mono());
            }
            Output::Send(bytes) => {
                if let Some(service) = self.service {
                    self.io.send(service, Secret::new(bytes));
                }
            }
            Output::Close => self.close(),
            Output::Find(user) => {
                let home = (self.homes)(user);
                self.machine.handle(Input::Found(home), clock::mono());
            }
            Output::Request(id, target) => self.request(id, &target),
            Output::Over(id) => {
                if let Some(kick) = self.kicks.remove(&id) {
                    (self.answers)(Answer::Kick(Ticket(id.0), kick));
                }
            }
            Output::Log(level, cause, text) => self.log(level, cause, &text),
        }
    }

    fn close(&mut self) {
        if let Some(service) = self.service.take() {
            self.io.close(service);
        }
    }

    fn ended(&mut self) {
        self.close();
        self.machine.handle(Input::Ended, clock::mono());
    }

    /// The first service that somebody listens for.
    fn connect(&mut self) -> Result<Service, String> {
        let mut faults = Vec::new();
        self.is_nobody_there = true;
        for name in names(kick_service(&self.config.load())) {
            let service = match *name {
                "ipc" => Service::Ipc,
                _ => Service::Anvil,
            };
            let path = self.config.load().base_dir.join(name);
            match dial(&path) {
                Ok(fd) => {
                    let sock = self.adopt(fd, SERVICE).map_err(|error| error.to_string())?;
                    tracing::info!("sessions are ended by {}", path.display());
                    self.service = Some(sock);
                    self.is_nobody_there = false;
                    return Ok(service);
                }
                Err(error) => {
                    self.is_nobody_there &= is_gone(&path, &error);
                    faults.push(fault(&path, &error));
                }
            }
        }
        Err(faults.join("; "))
    }

    /// A connection of which everything is told from now on.
    fn adopt(&mut self, fd: OwnedFd, owner: u32) -> io::Result<Sock> {
        let sock = self.io.adopt(fd, owner)?;
        self.io.read(sock);
        Ok(sock)
    }

    fn heard(&mut self) {
        let Some(service) = self.service else {
            return;
        };
        let input = Input::Received(self.io.received());
        self.machine.handle(input, clock::mono());
        self.io.read(service);
    }

    fn request(&mut self, id: RequestId, target: &Target) {
        let directory = format!("srv.{}", target.service);
        let path = self
            .config
            .load()
            .base_dir
            .join(directory)
            .join(target.pid.to_string());
        match dial(&path).and_then(|fd| self.adopt(fd, id.0 as u32)) {
            Ok(sock) => {
                let request = EndRequest::begin(target, clock::mono());
                self.requests.insert(id, (sock, request));
            }
            // It has ended meanwhile, and its sessions with it.
            Err(error) if is_gone(&path, &error) => self.answered(id, Ok(0)),
            Err(error) => self.answered(id, Err(fault(&path, &error))),
        }
    }

    fn answered(&mut self, id: RequestId, result: Result<u32, String>) {
        if let Some((sock, _)) = self.requests.remove(&id) {
            self.io.close(sock);
        }
        self.machine
            .handle(Input::Answered(id, result), clock::mono());
    }

    fn request_answered(&mut self, id: RequestId) {
        let Some((sock, request)) = self.requests.get_mut(&id) else {
            return;
        };
        match request.read(self.io.received(), clock::mono()) {
            Progress::More => self.io.read(*sock),
            Progress::Over(result) => self.answered(id, result),
        }
    }

    fn late_requests(&mut self) {
        let now = clock::mono();
        let mut late = Vec::new();
        for (id, (sock, request)) in &mut self.requests {
            if let Some(bytes) = request.say(now) {
                self.io.send(*sock, Secret::new(bytes));
            }
            if request.until <= now {
                late.push(*id);
            }
        }
        for id in late {
            self.answered(id, Err("its process does not respond".to_owned()));
        }
        self.perform();
    }

    fn log(&mut self, level: Level, cause: &'static str, text: &str) {
        if level == Level::Error {
            text.clone_into(&mut self.why);
        }
        let limit = match self.service {
            None if cause == "kick" => &mut self.absent,
            _ => self.limits.entry(cause).or_default(),
        };
        let Some(more) = limit.allow(clock::mono()) else {
            return;
        };
        say!(level, text, more);
    }
}

pub(super) fn dial(path: &Path) -> io::Result<OwnedFd> {
    let address = UnixAddress::new(path).ok_or_else(|| {
        io::Error::new(
            io::ErrorKind::InvalidInput,
            "the path has more than 107 bytes",
        )
    })?;
    address.connect()
}

/// A directory that may not be looked into is another matter.
fn is_gone(path: &Path, error: &io::Error) -> bool {
    match error.kind() {
        io::ErrorKind::ConnectionRefused => true,
        io::ErrorKind::NotFound => path.parent().is_some_and(Path::exists),
        _ => false,
    }
}

/// Why a socket cannot be used, and what would help.
pub(super) fn fault(path: &Path, error: &io::Error) -> String {
    let shown = path.display();
    match error.kind() {
        io::ErrorKind::PermissionDenied => {
            format!("connect({shown}) failed: {error}: {}", remedy(path))
        }
        _ => format!("connect({shown}) failed: {error}"),
    }
}
