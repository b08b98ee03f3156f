//! One command, from its line to its status.
//!
//! The user enters the user table before the backend gets the command, so that a rebalance or a drain waits for it. An
//! unknown name must get no entry, so a new name is first checked by `mailbox path`, or by the passdb of Dovecot's
//! auth. A running command has no time limit: TCP keepalive finds a backend that is gone.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use super::call::{Call, CallStage};
use super::catalog::Scope;
use super::command::{Command, CommandRefusal};
use super::frames::{AnswerReader, DotScanner, begins_like_command};
use super::handshake::{BackendLogin, BackendLoginError, DoveadmPasswords, LoginStep, STARTTLS};
use super::output::ClientOutput;
use crate::input::Input;
use crate::log::Level;
use crate::routed::{
    Action, Context, Event, HoldId, Outcome, Peer, Place, Reading, Target, Unplaced, UpstreamId,
    Wanted,
};
use crate::text::shown;

/// How long a command waits while its user moves: as long as a login.
const MOVE_PATIENCE: Duration = Duration::from_secs(30);

const TEMPFAIL: &[u8] = b"-TEMPFAIL";
const NOUSER: &[u8] = b"-NOUSER";
const NOTFOUND: &[u8] = b"-NOTFOUND";

/// What all commands of one connection share.
#[derive(Debug)]
pub(super) struct Shared {
    pub passwords: Arc<DoveadmPasswords>,
    pub client: ClientOutput,
    /// The last number of a hold or an upstream.
    pub last_id: u64,
}

impl Shared {
    fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }
}

/// A command that is under way.
#[derive(Debug)]
pub(super) struct Job {
    command: Command,
    /// The job waits for the first line of its data, and has not begun.
    awaits_data: bool,
    /// The user's place, while the command runs.
    hold: Option<HoldId>,
    /// The user's backend, until the user table has the user. A call in that time only looks the user up.
    target: Option<Target>,
    call: Option<Call>,
    /// For a command without a user: the backends still to be asked, the next one last.
    backends: Vec<Target>,
    /// `Some` until the client has sent all data of the command.
    data: Option<DotScanner>,
    /// The status of all backends so far.
    status: Option<Vec<u8>>,
    /// No backend has anything more to say.
    is_decided: bool,
    /// The backend has been shown the end of the client's stream.
    has_finished_dsync: bool,
}

impl Job {
    pub fn begin(mut command: Command, shared: &mut Shared, context: &mut Context) -> Job {
        let admitted = command.admit(shared.client.minor);
        let mut job = Job {
            data: command.has_data().then(DotScanner::default),
            command,
            awaits_data: false,
            hold: None,
            target: None,
            call: None,
            backends: Vec::new(),
            status: None,
            is_decided: false,
            has_finished_dsync: false,
        };
        match (admitted, job.command.scope()) {
            (Err(refusal), _) => job.refuse(refusal, shared, context),
            (Ok(()), Scope::User) if job.data.is_some() => job.awaits_data = true,
            (Ok(()), Scope::User) => job.hold_user(shared, context),
            (Ok(()), Scope::Proxy) => match job.command.own() {
                Ok(own) => context.act(Action::RunOwn(own)),
                Err(refusal) => job.refuse(refusal, shared, context),
            },
            (Ok(()), _) => context.act(Action::ListBackends),
        }
        job
    }

    fn hold_user(&mut self, shared: &mut Shared, context: &mut Context) {
        let id = *self.hold.insert(HoldId(shared.next_id()));
        let wanted = Wanted {
            user: self.command.user.clone(),
            command: Some(self.command.name()),
            patience: MOVE_PATIENCE,
        };
        context.act(Action::Hold(id, wanted));
    }

    /// Whether no backend has to do with it, so that only the client's data can bring it further.
    pub fn waits_for_client(&self) -> bool {
        self.awaits_data || self.is_decided
    }

    /// The status for the client, once the command is over and its data have been taken.
    pub fn status(&self) -> Option<&[u8]> {
        let is_over = self.is_decided && self.data.is_none();
        self.status.as_deref().filter(|_| is_over)
    }

    pub fn reads(&self, from: Peer, is_client_closed: bool) -> Reading {
        let call = self.call.as_ref();
        match (from, call.map(|call| (&call.stage, call.peer()))) {
            (Peer::Upstream(_), _) if is_client_closed => Reading::Yes,
            (Peer::Upstream(_), _) => Reading::For(Peer::Client),
            (_, Some((CallStage::Dsync, peer))) => Reading::For(peer),
            (_, Some((CallStage::Answering(_), peer))) if self.data.is_some() => Reading::For(peer),
            // Further commands may follow the data, and each has an answer.
            _ if self.waits_for_client() => Reading::For(Peer::Client),
            _ => Reading::No,
        }
    }

    /// The bytes of memory that its command takes.
    pub fn memory(&self) -> usize {
        self.command.memory()
    }

    pub fn deadline(&self) -> Option<Duration> {
        match self.call.as_ref()?.stage {
            CallStage::LoggingIn(_, until) | CallStage::LookingUp(_, until) => Some(until),
            _ => None,
        }
    }

    /// Takes those of the client's bytes that belong to this command, as far as the backend is ready for them.
    pub fn feed(&mut self, input: &mut Input, shared: &mut Shared, context: &mut Context) {
        if self.awaits_data
            && let Some(is_like_command) = begins_like_command(input.bytes())
        {
            self.awaits_data = false;
            match is_like_command {
                true => self.refuse(CommandRefusal::DataLikeCommand, shared, context),
                false => self.hold_user(shared, context),
            }
        }
        let call = self.call.as_ref().filter(|call| call.has_command());
        let is_dsync = call.is_some_and(|call| matches!(call.stage, CallStage::Dsync));
        let count = match &mut self.data {
            Some(scanner) if call.is_some() || self.is_decided => {
                let end = scanner.end(input.bytes());
                self.data = self.data.filter(|_| end.is_none());
                end.unwrap_or(input.len())
            }
            None if is_dsync => input.len(),
            _ => 0,
        };
        if let Some(call) = call.filter(|_| count > 0) {
            context.send(call.peer(), &input.bytes()[..count]);
        }
        input.discard(count);
    }

    /// The client sends no more, and [`Job::feed`] has had all. A command that a backend has whole runs to its end.
    pub fn client_ended(&mut self, shared: &mut Shared, context: &mut Context) {
        let call = self.call.as_ref().filter(|call| call.has_command());
        let is_cut = self.data.is_some() && (call.is_some() || self.waits_for_client());
        if is_cut || (shared.client.is_closed && call.is_none()) {
            self.data = None;
            shared.client.close(context);
            if !self.is_decided {
                self.decide(TEMPFAIL, Outcome::Cancelled, "the client has left", context);
            }
        } else if let Some(call) = call.filter(|it| matches!(it.stage, CallStage::Dsync))
            && !std::mem::replace(&mut self.has_finished_dsync, true)
        {
            context.act(Action::Finish(call.peer()));
        }
    }

    /// Takes an event that is not about the client.
    pub fn handle(&mut self, event: Event<'_>, shared: &mut Shared, context: &mut Context) {
        let hold = self.hold;
        let peer = self.call.as_ref().map(Call::peer);
        let is_ours = |id: UpstreamId| peer == Some(Peer::Upstream(id));
        match event {
            Event::Placed(id, place) if hold == Some(id) => self.placed(id, place, shared, context),
            Event::Kept(id) if hold == Some(id) => {
                self.dial(shared, context);
                self.target = None;
            }
            Event::Values(values, is_last) if !self.is_decided => {
                shared.client.values(&values, context);
                if is_last {
                    self.decide(b"+", Outcome::Ok, "done", context);
                }
            }
            Event::Revoked(id, why) if hold == Some(id) => self.fail(&why, shared, context),
            Event::Backends(backends)
                if self.command.scope() != Scope::User && !self.is_decided =>
            {
                self.backends = backends;
                self.backends.reverse();
                if self.backends.is_empty() {
                    return self.fail(&"no backend is in service", shared, context);
                }
                self.ask_next(shared, context);
            }
            Event::Connected(id) if is_ours(id) => {
                if let Some(CallStage::LoggingIn(..)) = self.stage() {
                    context.send(Peer::Upstream(id), BackendLogin::VERSION);
                }
            }
            Event::Secured(from) if peer == Some(from) => {
                if let Some(CallStage::LoggingIn(login, _)) = self.stage() {
                    context.act(Action::Send(from, login.password_line(&shared.passwords)));
                }
            }
            Event::Received(from, bytes) if peer == Some(from) => {
                self.receive(bytes, shared, context)
            }
            Event::Finished(from) if peer == Some(from) => match self.stage() {
                Some(CallStage::Dsync) => {
                    shared.client.close(context);
                    self.decide(b"+", Outcome::Ok, "done", context);
                }
                // As with doveadm_allowed_commands.
                Some(CallStage::LookingUp(..)) => self.looked_up(b"-", shared, context),
                _ => self.fail(&"the backend has closed the connection", shared, context),
            },
            Event::Failed(id, why) if is_ours(id) => self.fail(&why, shared, context),
            Event::Tick if self.deadline().is_some_and(|at| at <= context.now) => {
                self.fail(&"the login has timed out", shared, context);
            }
            Event::Stop if !self.is_decided => {
                self.backends.clear();
                self.fail(&"the proxy stops", shared, context);
            }
            _ => {}
        }
    }

    fn stage(&mut self) -> Option<&mut CallStage> {
        self.call.as_mut().map(|call| &mut call.stage)
    }

    fn dial(&mut self, shared: &mut Shared, context: &mut Context) {
        if let Some(target) = self.target.clone() {
            self.call(target, 0, shared, context);
        }
    }

    /// Connects to the user's backend, or for a command without a user to any. `attempt`: as in [`Call::new`].
    fn call(&mut self, target: Target, attempt: usize, shared: &mut Shared, context: &mut Context) {
        let id = UpstreamId(shared.next_id());
        context.act(match self.hold {
            Some(hold) => Action::Dial(id, hold),
            None => Action::DialBackend(id, target.clone()),
        });
        self.call = Some(Call::new(id, target, attempt, context.now));
    }

    /// The backend has answered the lookup. Only a name that it does not know stays out of the user table.
    fn looked_up(&mut self, status: &[u8], shared: &mut Shared, context: &mut Context) {
        if status == NOUSER {
            let why = "User doesn't exist";
            shared.client.explain(why, context);
            return self.decide(NOUSER, Outcome::Refused, why, context);
        }
        self.hang_up(context);
        context.actions.extend(self.hold.map(Action::Keep));
    }

    fn placed(
        &mut self,
        hold: HoldId,
        place: Result<Place, Unplaced>,
        shared: &mut Shared,
        context: &mut Context,
    ) {
        let why = match place {
            Ok(place) => {
                if let Some(user) = place.user {
                    self.command.user = user;
                }
                // A command cannot be cancelled, and only an entry makes a flush or drain wait for it. An entry cannot
                // be taken back, so the backend is asked for a new name first.
                self.target = Some(place.target);
                return match place.is_unproven {
                    true => self.dial(shared, context),
                    false => context.act(Action::Keep(hold)),
                };
            }
            Err(why) => why,
        };
        let (status, outcome): (&[u8], _) = match why {
            Unplaced::Unknown => (NOUSER, Outcome::Refused),
            Unplaced::Disabled => (b"-NOPERM", Outcome::Refused),
            Unplaced::Moving | Unplaced::Failed(_) | Unplaced::NotHome(_) => {
                (TEMPFAIL, Outcome::Failed)
            }
        };
        shared.client.explain(&why.to_string(), context);
        self.decide(status, outcome, &why.to_string(), context);
    }

    fn receive(&mut self, bytes: &[u8], shared: &mut Shared, context: &mut Context) {
        let Some(call) = &mut self.call else {
            return;
        };
        let peer = call.peer();
        if let CallStage::LoggingIn(login, until) = &mut call.stage {
            let behind = match login.receive(bytes, &shared.passwords) {
                Ok(LoginStep::Done(behind)) => behind,
                Ok(LoginStep::Pending) => return,
                Ok(LoginStep::Send(line)) => {
                    context.act(Action::Send(peer, line));
                    return self.receive(&[], shared, context);
                }
                Ok(LoginStep::StartTls(behind)) => {
                    context.send(peer, STARTTLS);
                    return context.act(Action::StartTls(peer, behind.to_vec()));
                }
                Err(BackendLoginError::Password)
                    if let Some(attempt) = login.next_attempt(&shared.passwords) =>
                {
                    let target = call.target.clone();
                    self.hang_up(context);
                    return self.call(target, attempt, shared, context);
                }
                Err(error) => return self.fail(&error, shared, context),
            };
            let (line, answer) = (self.command.line(login.minor), AnswerReader::default());
            let (line, stage) = match (line, &self.target) {
                (Err(refusal), _) => return self.refuse(refusal, shared, context),
                (Ok(_), Some(_)) => (
                    self.command.lookup_line(),
                    CallStage::LookingUp(answer, *until),
                ),
                (Ok(line), None) => (line, CallStage::Answering(answer)),
            };
            call.stage = stage;
            context.act(Action::Send(peer, line));
            return self.receive(&behind, shared, context);
        }
        let status = call.relay(bytes, self.command.is_dsync(), &mut shared.client, context);
        match status {
            Ok(None) => {}
            Ok(Some(status)) if self.target.is_some() => self.looked_up(&status, shared, context),
            // The client would run the command there, beside the user's sessions.
            Ok(Some(status)) if status.starts_with(b"-REFERRAL") => {
                let why =
                    "the backend refers to another host; remove nologin and host from its passdb";
                shared.client.explain(why, context);
                self.answered(TEMPFAIL, Outcome::Failed, why, shared, context);
            }
            Ok(Some(status)) => {
                let (outcome, words) = match status.as_slice() {
                    b"+" => (Outcome::Ok, "done".to_owned()),
                    TEMPFAIL => (Outcome::Failed, "the backend says -TEMPFAIL".to_owned()),
                    other => (
                        Outcome::Refused,
                        format!("the backend says {}", shown(other)),
                    ),
                };
                self.answered(&status, outcome, &words, shared, context);
            }
            Err(error) => self.fail(&error, shared, context),
        }
    }

    fn refuse(&mut self, refusal: CommandRefusal, shared: &mut Shared, context: &mut Context) {
        let why = refusal.to_string();
        let name = self.command.name();
        shared.client.explain(&format!("{name}: {why}"), context);
        self.decide(refusal.status(), Outcome::Refused, &why, context);
    }

    /// The backend has given no status. A command that it may have read is never repeated.
    fn fail(&mut self, why: &dyn Display, shared: &mut Shared, context: &mut Context) {
        let call = self.call.as_ref();
        let is_in_doubt = call.is_some_and(Call::has_command) && self.data.is_none();
        let backend = call.map_or(String::new(), |it| {
            format!("backend {}: ", it.target.address)
        });
        let doubt = if is_in_doubt {
            "; the command may still run"
        } else {
            ""
        };
        let why = format!("{why}{doubt}");
        let has_values = call.is_some_and(|call| call.has_values);
        if self.command.scope() == Scope::AnyBackend && !is_in_doubt && !self.backends.is_empty() {
            self.log(Level::Warning, &why, context);
            return self.ask_next(shared, context);
        }
        shared.client.explain(&format!("{backend}{why}"), context);
        if has_values {
            // A status behind a cut value would pass it off as whole.
            shared.client.close(context);
        }
        let outcome = if is_in_doubt {
            Outcome::InDoubt
        } else {
            Outcome::Failed
        };
        self.answered(TEMPFAIL, outcome, &why, shared, context);
    }

    /// One backend is done with the command.
    fn answered(
        &mut self,
        status: &[u8],
        outcome: Outcome,
        words: &str,
        shared: &mut Shared,
        context: &mut Context,
    ) {
        // Of several backends a failure counts most. That one of them has found nothing counts least.
        let rank = |status: &[u8]| match status {
            NOTFOUND => 0,
            b"+" => 1,
            _ => 2,
        };
        let earlier = self.status.take().filter(|it| rank(it) >= rank(status));
        let joined = earlier.unwrap_or_else(|| status.to_vec());
        if self.command.scope() != Scope::AllBackends || self.backends.is_empty() {
            return self.decide(&joined, outcome, words, context);
        }
        self.status = Some(joined);
        self.log_call(outcome, words, context);
        self.ask_next(shared, context);
    }

    fn ask_next(&mut self, shared: &mut Shared, context: &mut Context) {
        self.hang_up(context);
        if let Some(target) = self.backends.pop() {
            self.call(target, 0, shared, context);
        }
    }

    fn hang_up(&mut self, context: &mut Context) {
        if let Some(call) = self.call.take() {
            context.act(Action::Close(call.peer()));
        }
    }

    fn decide(&mut self, status: &[u8], outcome: Outcome, words: &str, context: &mut Context) {
        if self.hold.is_none() {
            self.log_call(outcome, words, context);
        }
        self.hang_up(context);
        if let Some(hold) = self.hold.take() {
            let words = format!("{}: {words}", self.command.name());
            context.act(Action::Release(hold, outcome, words));
        }
        self.awaits_data = false;
        (self.status, self.is_decided) = (Some(status.to_vec()), true);
    }

    /// Logs the outcome for a command without a session, which would have its line in the log.
    fn log_call(&self, outcome: Outcome, words: &str, context: &mut Context) {
        let level = match outcome {
            Outcome::Failed | Outcome::InDoubt => Level::Error,
            _ => Level::Info,
        };
        self.log(level, words, context);
    }

    fn log(&self, level: Level, words: &str, context: &mut Context) {
        let command = self.command.name();
        let words = match &self.call {
            Some(call) => {
                let backend = call.target.address;
                format!("{command}: backend {backend}: {words}")
            }
            None => format!("{command}: {words}"),
        };
        context.act(Action::Log(level, words));
    }
}
