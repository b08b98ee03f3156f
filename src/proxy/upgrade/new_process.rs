//! The new process's side, on a thread of its own.

use std::collections::BTreeMap;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use homing_core::evidence::Doubt;
use homing_core::registry::LoginScope;
use homing_core::{Mono, UserHash, UserKey};
use homing_mail::Protocol;
use homing_mail::routed::RoutedProtocol;
use homing_os::clock;
use homing_os::process_channel::{Channel, ChannelError, Frame};
use homing_os::sandbox::{self, Files};
use homing_wire::upgrade::{
    self, Fault, Kind, MailSession, MailboxAnswer, MailboxQuestion, MovedPortion, PlaceAnswer,
    UnseenClose, decode, encode,
};

use super::answers::OpenQuestion;
use super::homes::{BackendSource, learn};
use super::old_process::AT_ONCE;
use super::{LIMIT, PAUSE, crash_point, given_up};
use crate::config::Service;
use crate::listen::listeners::Listeners;
use crate::messages::ThreadCommand;
use crate::messages::upgrade::{Asker, Outgoing, Parcel, Portion};
use crate::placement::{PlaceCheck, Placement, UserBackend};
use crate::registry::{
    Extras, LoginGuard, PENDING_LOGIN, Registry, SessionCommand, SessionGuard, SessionInfo,
    SessionOwner, SessionProtocol,
};
use crate::thread_link::ThreadLink;

/// How often to check whether users have moved. With many sessions that takes at most a tenth of the time.
const ROUND: u64 = Mono::SECOND;
/// How often the old process is sent the permit, which lasts 2 s at least.
const RENEWAL: u64 = Mono::SECOND / 2;

/// A session of the old process.
struct PredecessorSession {
    /// The key of the session's user. `None`: its user is not placed.
    key: Option<UserKey>,
    entered: SessionGuard,
    refreshed: Mono,
    /// As in [`Placement::is_renamed`].
    names_seen: u32,
    /// The old process was told to end it.
    is_ending: bool,
}

/// The sessions that are still in the process before this one.
pub(crate) struct PredecessorSessions {
    channel: Channel,
    placement: Placement,
    /// The link of the last thread.
    link: ThreadLink,
    /// The mail listeners. `None`: this process serves no mail, and has asked for no session.
    listeners: Option<Arc<Listeners>>,
    sessions: BTreeMap<u64, PredecessorSession>,
    /// The logins that it has at backends, by its numbers.
    logins: BTreeMap<u64, LoginGuard>,
    /// What is known already of sessions that are still to come.
    homes: BTreeMap<u64, BackendSource>,
    mailboxes: BTreeMap<u64, Vec<u8>>,
    /// The typed login names of sessions that are still to be listed.
    typed_names: BTreeMap<u64, Vec<u8>>,
    questions: Vec<OpenQuestion>,
    services: BTreeMap<Protocol, Arc<Service>>,
    /// Portions that have come. The mail threads get them in turn.
    portions: usize,
    next_round: Mono,
    next_renewal: Mono,
    /// The end of the last permit that was sent.
    sent_until: u64,
    /// The old process has listed all its tasks.
    knows_all: bool,
    /// The old process reports the end of each session, so it has died with those that are left when it hangs up.
    reports_all_ends: bool,
    /// Users that operators have kicked before the old process had listed all its tasks.
    kicked: Vec<Vec<u8>>,
}

impl PredecessorSessions {
    pub fn new(
        channel: Channel,
        placement: Placement,
        link: ThreadLink,
        listeners: Option<Arc<Listeners>>,
    ) -> PredecessorSessions {
        PredecessorSessions {
            channel,
            placement,
            link,
            listeners,
            sessions: BTreeMap::new(),
            logins: BTreeMap::new(),
            homes: BTreeMap::new(),
            mailboxes: BTreeMap::new(),
            typed_names: BTreeMap::new(),
            questions: Vec::new(),
            services: BTreeMap::new(),
            portions: 0,
            next_round: Mono(0),
            next_renewal: Mono(0),
            sent_until: 0,
            knows_all: false,
            reports_all_ends: false,
            kicked: Vec::new(),
        }
    }

    /// Looks after the inherited sessions until the old process has none, or `stop`.
    pub fn look_after(mut self, stop: &AtomicBool) {
        sandbox::confine(Files::None, None);
        while !stop.load(Ordering::Relaxed) {
            match self.turn() {
                Ok(()) => {}
                Err(ChannelError::Ended) => break,
                Err(error) => {
                    // It ends them all when it finds that nobody listens.
                    tracing::error!("upgrade: mail clients of the old process: {error}");
                    break;
                }
            }
        }
        if self.reports_all_ends {
            for session in self.sessions.values().filter(|it| it.key.is_some()) {
                let unclosed = &self.link.proxy.unclosed;
                unclosed.give_up(session.entered.live(), Doubt::Reset);
            }
        }
        if !self.knows_all {
            self.link.registry.set_misses_tasks(false);
        }
        self.link.registry.predecessor.set(false, false);
    }

    fn turn(&mut self) -> Result<(), ChannelError> {
        self.channel
            .wait_beside(Some(self.link.commands.as_fd()), PAUSE)?;
        self.channel.allow(LIMIT);
        if self.channel.has_more(Duration::ZERO)? {
            let frame = self.channel.receive()?;
            self.handle(frame)?;
        }
        let mut ends = Vec::new();
        for command in self.link.commands.take() {
            match command {
                ThreadCommand::Session(SessionCommand::KickAtPredecessor {
                    number,
                    is_graceful: true,
                }) => {
                    self.log_cause(number, clock::mono());
                    self.tell(Kind::EndGracefully, &vec![number])?;
                }
                ThreadCommand::Session(SessionCommand::KickAtPredecessor { number, .. }) => {
                    ends.push(number)
                }
                ThreadCommand::Session(SessionCommand::KickUnlisted(name)) => {
                    self.kicked.push(name)
                }
                ThreadCommand::Adopted(sender) => self.tell(Kind::Adopted, &sender)?,
                ThreadCommand::Answered(asker, answer) => self.tell_answer(asker.serial, answer)?,
                _ => {}
            }
        }
        self.answer_questions()?;
        if self.knows_all {
            self.kick_unlisted();
        }
        self.link
            .registry
            .predecessor
            .expect_sessions(self.sessions.len());
        let now = clock::mono();
        // Read before the sessions are looked at. After a lapse they all are, before they may go on.
        let own = self.placement.permit();
        let until = own.until();
        let is_lease = own.is_lease();
        let renews = now >= self.next_renewal;
        let has_lapsed = renews && self.sent_until <= clock::boot();
        if (now >= self.next_round || has_lapsed) && !self.link.succession.is_committed() {
            ends.extend(self.displaced(now));
            self.next_round = now.after(ROUND.max(10 * clock::mono().since(now)));
        }
        if !ends.is_empty() {
            self.end(&ends, now)?;
        }
        if renews {
            self.next_renewal = now.after(RENEWAL);
            self.sent_until = until;
            self.tell(Kind::Permit, &upgrade::Permit { until, is_lease })?;
        }
        Ok(())
    }

    /// No session has moved before the list was whole, so those of this process are of later logins.
    fn kick_unlisted(&mut self) {
        let registry = &self.link.registry;
        for name in self.kicked.drain(..) {
            let mut meant = registry.sessions.of_name(&name);
            meant.retain(|live| {
                matches!(live.owner(), SessionOwner::Predecessor { .. })
                    && !live.about.protocol.is_task()
            });
            Registry::mark_unwanted(&meant);
            registry.end(&meant);
        }
    }

    fn end(&mut self, numbers: &[u64], now: Mono) -> Result<(), ChannelError> {
        let is_unwanted = |number: &&u64| {
            self.sessions
                .get(number)
                .is_some_and(|session| session.entered.live().is_unwanted())
        };
        let unwanted = Vec::from_iter(numbers.iter().filter(is_unwanted));
        if !unwanted.is_empty() && self.link.registry.predecessor.may_send() {
            self.tell(Kind::Unwanted, &unwanted)?;
        }
        numbers
            .iter()
            .for_each(|&number| self.log_cause(number, now));
        self.tell(Kind::EndSessions, &numbers)
    }

    /// An old process that has ended may have left frames, with sessions in them. So only a receive reports its end.
    fn tell(&mut self, kind: Kind, payload: &impl serde::Serialize) -> Result<(), ChannelError> {
        match self.channel.send(kind, &encode(payload), &[]) {
            Err(ChannelError::Ended) => Ok(()),
            sent => sent,
        }
    }

    fn handle(&mut self, frame: Frame) -> Result<(), ChannelError> {
        match frame.kind {
            Kind::Homes => learn(&mut self.homes, decode(frame.kind, &frame.payload)?),
            Kind::Sessions => {
                let sessions: Vec<MailSession> = decode(frame.kind, &frame.payload)?;
                let is_last = sessions.len() < AT_ONCE;
                for session in sessions {
                    self.enter(session);
                }
                if is_last && !std::mem::replace(&mut self.knows_all, true) {
                    self.link.registry.set_misses_tasks(false);
                    crash_point("listed");
                }
            }
            Kind::Ended => {
                for number in decode::<Vec<u64>>(frame.kind, &frame.payload)? {
                    self.sessions.remove(&number);
                    self.logins.remove(&number);
                }
            }
            Kind::GivenUp => {
                self.reports_all_ends = true;
                for close in decode::<Vec<UnseenClose>>(frame.kind, &frame.payload)? {
                    self.link.proxy.unclosed.push(given_up::from_frame(close));
                }
            }
            Kind::Moved => self.take_portion(frame)?,
            Kind::Mailboxes => {
                let named: Vec<(u64, Vec<u8>)> = decode(frame.kind, &frame.payload)?;
                self.mailboxes.extend(named);
            }
            Kind::TypedNames => {
                let named: Vec<(u64, Vec<u8>)> = decode(frame.kind, &frame.payload)?;
                self.typed_names.extend(named);
            }
            Kind::MailboxQuestion => {
                let (serial, question) = decode(frame.kind, &frame.payload)?;
                self.take_question(serial, question);
            }
            Kind::Settled => self.link.registry.predecessor.set(true, false),
            kind => return Err(ChannelError::OutOfTurn(kind)),
        }
        Ok(())
    }

    fn take_portion(&mut self, mut frame: Frame) -> Result<(), Fault> {
        crash_point("received");
        let damaged = Fault::Damaged(frame.kind);
        let MovedPortion { sender, sessions } = decode(frame.kind, &frame.payload)?;
        let listeners = self.listeners.as_ref().ok_or(damaged)?;
        let mut arrived = Vec::new();
        for (number, state) in sessions {
            let entered = self.sessions.remove(&number).ok_or(damaged)?.entered;
            let SessionProtocol::Login(protocol) = entered.live().about.protocol else {
                return Err(damaged);
            };
            let mut socket = || frame.descriptors.pop_front().ok_or(damaged);
            let parcel = Parcel {
                entered,
                state: state.to_vec().into(),
                sockets: [socket()?, socket()?],
            };
            let service = self.services.entry(protocol);
            let service = service.or_insert_with(|| listeners.service_for_sessions(protocol));
            arrived.push((parcel, Arc::clone(service)));
        }
        self.portions += 1;
        let adopt = ThreadCommand::Adopt(Portion {
            sessions: arrived,
            sender,
        });
        self.link.send_to(self.portions % self.link.thread, adopt);
        Ok(())
    }

    fn take_question(&mut self, serial: u64, question: MailboxQuestion) {
        let session = question
            .place
            .session
            .and_then(|number| self.sessions.get(&number));
        let live = session.map(|session| session.entered.share());
        let open = OpenQuestion::new(serial, question, live, clock::mono());
        self.questions.push(open);
    }

    /// If a third process has taken over by now, that is asked in turn.
    fn answer_questions(&mut self) -> Result<(), ChannelError> {
        for mut open in std::mem::take(&mut self.questions) {
            let serial = open.serial;
            let is_succeeded = self.link.succession.is_committed();
            if let Some(successor) = self.link.succession.successor() {
                open.question.place.session = open.live.as_ref().map(|live| live.position.number);
                let asker = Asker {
                    thread: self.link.thread,
                    key: 0,
                    serial,
                };
                successor.send(Outgoing::Question(asker, open.question, open.live));
            } else if is_succeeded {
                self.tell_answer(serial, Ok((open.question.place.tag, PlaceAnswer::Refused)))?;
            } else {
                match open.answer(&mut self.placement, &self.link, clock::mono()) {
                    Some(answer) => self.tell_answer(serial, answer)?,
                    None => self.questions.push(open),
                }
            }
        }
        Ok(())
    }

    fn tell_answer(&mut self, serial: u64, answer: MailboxAnswer) -> Result<(), ChannelError> {
        self.tell(Kind::MailboxAnswer, &(serial, answer))
    }

    /// The old process logs the end of the session, but only this one knows the cause.
    fn log_cause(&mut self, number: u64, now: Mono) {
        let Some(session) = self.sessions.get_mut(&number) else {
            return;
        };
        let live = session.entered.live();
        if !std::mem::replace(&mut session.is_ending, true)
            && let Some(cause) = self.placement.kick_cause(session.key, live, now)
        {
            let user = live.row().user;
            let id = &live.position.id;
            tracing::info!(
                "upgrade: ending a session of the old process (cause: {cause}): user=<{user}>, session=<{id}>"
            );
        }
    }

    fn enter(&mut self, session: MailSession) {
        let hash = UserHash(session.hash);
        let mailbox = self.mailboxes.remove(&session.number);
        let typed_name = self.typed_names.remove(&session.number);
        let usual = BackendSource {
            tag: Some(Vec::new()),
            is_relayed: false,
        };
        let BackendSource { tag, is_relayed } = self.homes.remove(&session.number).unwrap_or(usual);
        let key = tag
            .as_deref()
            .and_then(|tag| self.placement.identity(tag, hash));
        let mut activity = session.protocol.splitn(2, ' ');
        let protocol = activity.next().and_then(SessionProtocol::of);
        let command = activity.next();
        let protocol = match protocol.unwrap_or(Protocol::Imap.into()) {
            SessionProtocol::Login(protocol) if command == Some(PENDING_LOGIN) => {
                SessionProtocol::PendingLogin(protocol)
            }
            protocol => protocol,
        };
        let about = SessionInfo {
            protocol,
            hash,
            tag: tag.map(Into::into),
            is_relayed,
            user: session.user.into(),
            follows_rules: session.follows_rules,
            client: session.client,
            backend: session.backend.id(),
            port: session.backend.port(),
            tls: session.tls,
        };
        let owner = SessionOwner::Predecessor {
            number: session.number,
        };
        let since = Mono(session.since);
        let registry = &self.link.registry;
        if let SessionProtocol::PendingLogin(_) = protocol {
            let login = registry.enter_login(owner, about, &session.id, since);
            self.logins.insert(session.number, login);
            // Its user may have been moved before this process knew of it.
            if !self.link.succession.is_committed() {
                registry.kick_logins(LoginScope::Misplaced(Some(hash)));
            }
            return;
        }
        let extras = Extras {
            command,
            mailbox: mailbox.as_deref(),
            typed_name: typed_name.as_deref(),
        };
        let entered = registry.enter_with(owner, about, extras, &session.id, since);
        entered.touch(Mono(session.active), session.bytes.0, session.bytes.1);
        let listed = PredecessorSession {
            key,
            entered,
            // Its user may be near expiry.
            refreshed: Mono(0),
            // The old process may have had other rules.
            names_seen: u32::MAX,
            is_ending: false,
        };
        self.sessions.insert(session.number, listed);
    }

    /// Sessions and logins whose users live elsewhere by now, or may.
    fn displaced(&mut self, now: Mono) -> Vec<u64> {
        let every = self.placement.refresh_every();
        self.placement.begin_round();
        let mut displaced = Vec::new();
        for (&number, session) in &mut self.sessions {
            let refresh = now.since(session.refreshed) >= every;
            if refresh {
                session.refreshed = now;
            }
            let Some(key) = session.key else {
                continue;
            };
            let about = &session.entered.live().about;
            // Anyone can choose the name in a quota check or a RCPT. Logins and commands always had an entry.
            let may_be_unknown = matches!(
                about.protocol,
                SessionProtocol::Task(RoutedProtocol::Lmtp | RoutedProtocol::QuotaStatus)
            );
            let placement = &mut self.placement;
            let has_left = match may_be_unknown && !placement.has_entry(key) {
                _ if placement.is_renamed(about, &mut session.names_seen) => true,
                // `peek` waits while this process joins its ring: the entry may still come.
                true => {
                    matches!(placement.peek(key), UserBackend::At(backend) if backend != about.backend)
                }
                false => {
                    placement.look_after(key, about.backend, refresh, now) == PlaceCheck::Elsewhere
                }
            };
            displaced.extend(has_left.then_some(number));
        }
        for (&number, login) in &self.logins {
            let about = &login.live().about;
            let user = self.placement.user_of(about);
            if user.is_some_and(|user| self.placement.has_left(user, about.backend)) {
                displaced.push(number);
            }
        }
        displaced
    }
}
