//! The old process's side. It has left the ring, so the new one renews its permit and decides where users live.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::os::fd::AsFd;
use std::sync::{Arc, Weak};
use std::time::Duration;

use homing_core::{Mono, UserHash};
use homing_os::clock;
use homing_os::process_channel::{Channel, ChannelError, Frame};
use homing_user_table::UserTable;
use homing_user_table::permit::Lapse;
use homing_wire::identity::BackendId;
use homing_wire::upgrade::{
    self, Features, Kind, MailboxAnswer, MailboxQuestion, MovedPortion, UnseenClose, decode, encode,
};

use super::homes::frames;
use super::{LIMIT, PAUSE, given_up};
use crate::messages::ThreadCommand;
use crate::messages::upgrade::{Asker, Outgoing, Parcel, Successor};
use crate::registry::{LiveSession, Registry};
use crate::thread_link::ThreadLink;

/// How often the old process looks which sessions have begun or ended. With many of them it looks more rarely, and
/// spends at most a tenth of its time on that.
const LOOK: u64 = Mono::SECOND / 4;
/// Sessions in a frame of the list.
pub(super) const AT_ONCE: usize = 1000;

/// With fencing, a new process counts as dead if it has been silent for this long, and the lease is as near its end.
/// Another one can still save the sessions then.
const LEASE_MARGIN: u64 = 3 * Mono::SECOND;

/// Threads that move their sessions at a time. That many keep the socket busy while each packs a portion or waits for
/// its adoption. With more, the sessions of packed portions would only stand still for longer.
const MOVING_THREADS: usize = 4;

/// The sessions that a mail thread has taken out of its table, and that are still this process's.
struct PackedPortion {
    thread: usize,
    parcels: Vec<Parcel>,
}

type OpenQuestion = (Asker, MailboxQuestion, Option<Arc<LiveSession>>);

/// The mail clients of a process that another one has taken over from. If that dies, a third one can take its place.
pub struct SessionTransfer {
    link: ThreadLink,
    user_table: Arc<UserTable>,
    /// Mail threads that still have sessions from before the upgrade.
    full_threads: usize,
    /// Mail threads that wait for their turn to move sessions.
    unstarted_threads: Range<usize>,
    /// Portions that wait until the new process has received the last one.
    packed: VecDeque<PackedPortion>,
    /// Threads whose last portion is sent and not adopted, and since when.
    portions: BTreeMap<usize, Mono>,
    questions: BTreeMap<u64, OpenQuestion>,
    last_question: u64,
    /// What is still to be sent.
    waiting: VecDeque<Outgoing>,
    /// The sessions that the new process knows, by their numbers.
    known: BTreeMap<u64, Weak<LiveSession>>,
    /// A permit counts a moment after it has come: sessions that were to end before it are gone by then.
    renewed: Option<(Mono, upgrade::Permit)>,
    /// When the last frame came.
    heard: Mono,
    next_look: Mono,
    /// Sessions that were sent.
    moved: usize,
    /// The backends of those sessions.
    moved_to_backends: BTreeSet<BackendId>,
    features: Features,
}

impl SessionTransfer {
    /// `link`: that of the last thread, whose number is the count of mail threads.
    pub(crate) fn new(link: &ThreadLink, user_table: &Arc<UserTable>) -> SessionTransfer {
        let full_threads = link.succession.successor().map_or(0, |_| link.thread);
        SessionTransfer {
            full_threads,
            link: link.clone(),
            user_table: Arc::clone(user_table),
            unstarted_threads: 0..full_threads,
            packed: VecDeque::new(),
            portions: BTreeMap::new(),
            questions: BTreeMap::new(),
            last_question: 0,
            waiting: VecDeque::new(),
            known: BTreeMap::new(),
            renewed: None,
            heard: Mono(0),
            next_look: Mono(0),
            moved: 0,
            moved_to_backends: BTreeSet::new(),
            features: Features::default(),
        }
    }

    /// Lists all sessions for a new process. A portion that was sent to another one before is lost.
    ///
    /// # Errors
    /// It is gone.
    pub fn begin(&mut self, channel: &mut Channel, features: Features) -> Result<(), ChannelError> {
        self.features = features;
        channel.read_while_sending();
        let open = std::mem::take(&mut self.questions).into_values();
        self.waiting
            .extend(open.map(|(asker, question, live)| Outgoing::Question(asker, question, live)));
        self.link.registry.close_all_gates();
        (self.known, self.moved) = (BTreeMap::new(), 0);
        channel.allow(LIMIT);
        let all = self.sessions_and_logins();
        let lost = std::mem::take(&mut self.moved_to_backends);
        let mut unseen = self.take_unseen_closes();
        unseen.extend(lost.into_iter().map(given_up::of_any_user));
        if features.reads_given_up {
            channel.send(Kind::GivenUp, &encode(&unseen), &[])?;
        }
        self.announce(channel, &all)?;
        // A frame that is not full tells the new process that it knows all.
        if all.len().is_multiple_of(AT_ONCE) {
            channel.send(Kind::Sessions, &encode(&Vec::<u64>::new()), &[])?;
        }
        for thread in std::mem::take(&mut self.portions).into_keys() {
            self.link.send_to(thread, ThreadCommand::Departed);
        }
        self.start_threads();
        self.heard = clock::mono();
        self.next_look = self.heard.after(LOOK);
        Ok(())
    }

    /// Lets further threads move their sessions, up to [`MOVING_THREADS`] at a time.
    fn start_threads(&mut self) {
        while self.full_threads - self.unstarted_threads.len() < MOVING_THREADS
            && let Some(thread) = self.unstarted_threads.next()
        {
            self.link.send_to(thread, ThreadCommand::Departed);
        }
    }

    /// How many sessions have moved, once all have that were there at the upgrade and can.
    pub fn moved(&self) -> Option<usize> {
        let is_all_sent = self.packed.is_empty() && self.waiting.is_empty();
        (self.full_threads == 0 && is_all_sent && self.portions.is_empty()).then_some(self.moved)
    }

    /// Tells the new process that systemd knows it as the main process now.
    ///
    /// # Errors
    /// It is gone.
    pub fn settle(&mut self, channel: &mut Channel) -> Result<(), ChannelError> {
        channel.allow(LIMIT);
        channel.send(Kind::Settled, &[], &[])
    }

    /// Waits a moment, and does what is due.
    ///
    /// # Errors
    /// The new process is gone or hangs: nobody can have the sessions ended any more.
    pub fn turn(&mut self, channel: &mut Channel) -> Result<(), ChannelError> {
        let succession = Arc::clone(&self.link.succession);
        if !self.may_send_portion(channel) && !channel.has_more(Duration::ZERO)? {
            channel.wait_beside(succession.successor().map(AsFd::as_fd), PAUSE)?;
        }
        self.listen(channel)?;
        self.waiting.extend(
            succession
                .successor()
                .map(Successor::take)
                .unwrap_or_default(),
        );
        while let Some(message) = self.waiting.pop_front() {
            match message {
                Outgoing::Portion(thread, parcels) => {
                    self.packed.push_back(PackedPortion { thread, parcels })
                }
                Outgoing::Question(asker, question, live) => {
                    self.ask(channel, (asker, question, live))?
                }
                Outgoing::Emptied => {
                    self.full_threads -= 1;
                    self.start_threads();
                }
            }
            self.listen(channel)?;
        }
        self.send_packed(channel)?;
        let now = clock::mono();
        let (permit, is_late) = (&self.user_table.permit, |&at| {
            now.since(at) > clock::nanos(LIMIT)
        });
        let lease_ends = permit.is_lease() && permit.until() < clock::boot() + LEASE_MARGIN;
        let is_silent = self.moved().is_none() && now.since(self.heard) > LEASE_MARGIN;
        if lease_ends && is_silent || self.portions.values().any(is_late) {
            return Err(ChannelError::TooLate);
        }
        match now >= self.next_look {
            true => self.look(channel, now),
            false => Ok(()),
        }
    }

    /// Tells the new process of the last ends, once the mail threads have closed or given up all connections.
    ///
    /// # Errors
    /// It is gone.
    pub fn finish(&mut self, channel: &mut Channel) -> Result<(), ChannelError> {
        channel.allow(LIMIT);
        self.look(channel, clock::mono())
    }

    /// Call it behind [`SessionTransfer::sessions_and_logins`]: a connection leaves that list last.
    fn take_unseen_closes(&self) -> Vec<UnseenClose> {
        let all = self.link.proxy.unclosed.take_given_up(true);
        all.into_iter().map(given_up::to_frame).collect()
    }

    /// Takes the frames that have come, and renews the permit. Long work calls it between two frames.
    fn listen(&mut self, channel: &mut Channel) -> Result<(), ChannelError> {
        channel.allow(LIMIT);
        while channel.has_more(Duration::ZERO)? {
            self.heed(channel.receive()?)?;
            self.heard = clock::mono();
        }
        if let Some((_, new)) = self.renewed.take_if(|(from, _)| clock::mono() >= *from) {
            let lapse = if new.is_lease {
                Lapse::Fence
            } else {
                Lapse::Pause
            };
            self.user_table.permit.set(new.until, lapse);
        }
        Ok(())
    }

    fn heed(&mut self, frame: Frame) -> Result<(), ChannelError> {
        let registry = &self.link.registry;
        match frame.kind {
            Kind::EndSessions | Kind::EndGracefully | Kind::Unwanted => {
                let numbers: Vec<u64> = decode(frame.kind, &frame.payload)?;
                let live = |number| self.known.get(number)?.upgrade();
                let meant = Vec::from_iter(numbers.iter().filter_map(live));
                match frame.kind {
                    Kind::Unwanted => Registry::mark_unwanted(&meant),
                    kind => registry.send_kicks(&meant, kind == Kind::EndGracefully),
                }
            }
            Kind::Permit => {
                let from = clock::mono().after(clock::nanos(PAUSE));
                self.renewed = Some((from, decode(frame.kind, &frame.payload)?));
            }
            Kind::Adopted => {
                let thread = decode::<u32>(frame.kind, &frame.payload)? as usize;
                if self.portions.remove(&thread).is_some() {
                    self.link.send_to(thread, ThreadCommand::Departed);
                }
            }
            Kind::MailboxAnswer => {
                let (number, answer): (u64, MailboxAnswer) = decode(frame.kind, &frame.payload)?;
                if let Some((asker, ..)) = self.questions.remove(&number) {
                    let answered = ThreadCommand::Answered(asker, answer);
                    self.link.send_to(asker.thread, answered);
                }
            }
            kind => return Err(ChannelError::OutOfTurn(kind)),
        }
        Ok(())
    }

    /// All that a move must end here. The new process waits for each of them until it is reported as ended.
    fn sessions_and_logins(&self) -> Vec<Arc<LiveSession>> {
        let registry = &self.link.registry;
        // Logins first: one that succeeds meanwhile has its session before it leaves their list.
        let mut all = registry.logins.of(None);
        all.extend(registry.sessions.all());
        all
    }

    /// Lists those sessions that the new process does not know yet.
    fn announce(
        &mut self,
        channel: &mut Channel,
        sessions: &[Arc<LiveSession>],
    ) -> Result<(), ChannelError> {
        for some in sessions.chunks(AT_ONCE) {
            let is_new = |live: &&Arc<LiveSession>| {
                self.known
                    .insert(live.position.number, Arc::downgrade(live))
                    .is_none()
            };
            let new = Vec::from_iter(some.iter().filter(is_new).cloned());
            let named = new.iter();
            let named = named.filter_map(|it| Some((it.position.number, it.kept_mailbox()?)));
            let mailboxes = Vec::from_iter(named);
            if !mailboxes.is_empty() {
                channel.send(Kind::Mailboxes, &encode(&mailboxes), &[])?;
            }
            let renamed = new
                .iter()
                .filter_map(|live| Some((live.position.number, live.typed_name()?)));
            let typed_names = Vec::from_iter(renamed);
            if !typed_names.is_empty() {
                channel.send(Kind::TypedNames, &encode(&typed_names), &[])?;
            }
            let (homes, new) = frames(&new);
            if !homes.is_empty() {
                channel.send(Kind::Homes, &encode(&homes), &[])?;
            }
            if !new.is_empty() {
                channel.send(Kind::Sessions, &encode(&new), &[])?;
            }
            self.listen(channel)?;
        }
        Ok(())
    }

    /// Whether a portion waits, and the new process has received the last one. A portion in the socket is lost with a
    /// process that hangs, while a packed one waits for the next process.
    ///
    /// No event tells that the socket is empty, but the adoption of the last portion brings another turn.
    fn may_send_portion(&self, channel: &Channel) -> bool {
        !self.packed.is_empty() && (self.portions.is_empty() || channel.is_all_received())
    }

    fn send_packed(&mut self, channel: &mut Channel) -> Result<(), ChannelError> {
        while self.may_send_portion(channel)
            && let Some(portion) = self.packed.pop_front()
        {
            self.send_portion(channel, portion)?;
            self.listen(channel)?;
        }
        Ok(())
    }

    /// Once the frame is whole, this process never touches these sessions again. Nobody uses a part of a frame, so after a
    /// failure they wait for the next process.
    fn send_portion(
        &mut self,
        channel: &mut Channel,
        PackedPortion { thread, parcels }: PackedPortion,
    ) -> Result<(), ChannelError> {
        let live = Vec::from_iter(parcels.iter().map(|it| it.entered.share()));
        let sessions = parcels
            .iter()
            .map(|it| (it.entered.number(), &it.state[..]));
        let portion = encode(&MovedPortion {
            sender: thread as u32,
            sessions: sessions.collect(),
        });
        let sockets = Vec::from_iter(parcels.iter().flat_map(|it| &it.sockets).map(AsFd::as_fd));
        let sent = self.announce(channel, &live);
        if let Err(error) = sent.and_then(|()| channel.send(Kind::Moved, &portion, &sockets)) {
            self.packed.push_front(PackedPortion { thread, parcels });
            return Err(error);
        }
        super::crash_point("sent");
        self.portions.insert(thread, clock::mono());
        self.moved += parcels.len();
        for session in &live {
            self.known.remove(&session.position.number);
            self.moved_to_backends.insert(session.about.backend);
        }
        Ok(())
    }

    fn ask(&mut self, channel: &mut Channel, open: OpenQuestion) -> Result<(), ChannelError> {
        self.last_question += 1;
        let (number, question, live) = (self.last_question, open.1.clone(), open.2.clone());
        self.questions.insert(number, open);
        // The new process enters them before it answers. So either the answer shows a move, or the move finds them.
        let mut entered = self
            .link
            .registry
            .logins
            .of(Some(UserHash(question.place.hash)));
        entered.extend(live);
        self.announce(channel, &entered)?;
        channel.send(Kind::MailboxQuestion, &encode(&(number, question)), &[])
    }

    /// Tells which sessions have begun, and which have ended.
    fn look(&mut self, channel: &mut Channel, now: Mono) -> Result<(), ChannelError> {
        let all = self.sessions_and_logins();
        let unseen = self.take_unseen_closes();
        if self.features.reads_given_up && !unseen.is_empty() {
            channel.send(Kind::GivenUp, &encode(&unseen), &[])?;
        }
        self.announce(channel, &all)?;
        let live = BTreeSet::from_iter(all.iter().map(|it| it.position.number));
        let ended = self
            .known
            .extract_if(.., |number, _| !live.contains(number));
        let ended = Vec::from_iter(ended.map(|(number, _)| number));
        self.next_look = now.after(LOOK.max(10 * clock::mono().since(now)));
        match ended.is_empty() {
            true => Ok(()),
            false => channel.send(Kind::Ended, &encode(&ended), &[]),
        }
    }
}
