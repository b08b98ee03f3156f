//! The ring thread.
//!
//! It waits in its driver itself, as the serving cores do: parking through an executor's ring costs many system
//! calls for each wait.

use std::cell::RefCell;
use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use crossbeam::channel::bounded;

use super::commands::Commands;
use super::permit::PermitKeeper;
use super::record_ring::RingMailbox;
use super::tcp::RingSocket;
use super::{Driver, LOST_PER_TURN, Machine, RingIo};
use crate::dns::MemberNames;
use crate::messages::health::{self, HealthHandle};
use crate::messages::ring::{Message, Replies, Reply, RulesQuestion};
use crate::ring_history::RingHistory;
use crate::state::{SavedUsers, VoteKeeper};
use homing_core::Mono;
use homing_core::placement_rules::Refusal;
use homing_core::ring::{Input, QueryInput, Request, RingView, Ticket, TierCommand};
use homing_core::users::SHARDS;
use homing_dovecot::cores::Cores;
use homing_dovecot::sessions::{self, DovecotSession, Sessions};
use homing_os::driver::{self, Event, take_turns};
use homing_os::mailbox::Mailbox;
use homing_os::sandbox::{self, Files};
use homing_os::threads::cpu_of_ring;
use homing_os::{clock, executor};
use homing_proxy::MailProxy;
use homing_settings::bound_listener::{BoundListener, Service};
use homing_user_table::notes::Notes;
use homing_wire::audit::AuditEntry;
use homing_wire::ring::{RulesLine, SavedVotes};
use homing_wire::upgrade_state::StoredEvent;
use homing_wire::upgrade_state::{
    RawSection, RingKnowledge, SectionWriter, Stage, Transfer, WaitingCommand,
};

/// Longest wait without events.
const IDLE: Duration = Duration::from_secs(1);
/// At the end, how long neighbours may take to read what they are told, and how often that is looked at.
const FLUSH_LIMIT: u64 = Mono::SECOND;
const FLUSH_PAUSE: Duration = Duration::from_millis(5);
/// How long the summary is waited for.
const SUMMARY_LIMIT: Duration = Duration::from_secs(1);

/// What the thread is given.
pub struct Setup {
    /// The ring's state machine.
    pub driver: Driver,
    /// The sessions of Homing's own proxy.
    pub own: Arc<MailProxy>,
    /// Sessions that are there already.
    pub learnt: Vec<DovecotSession>,
    /// Users that were saved.
    pub saved: Option<SavedUsers>,
    /// What serving cores note.
    pub notes: Arc<Notes>,
    /// The serving cores.
    pub cores: Arc<Cores>,
    /// Where the replies to operators go.
    pub replies: Arc<Replies>,
    /// What is counted and remembered for others.
    pub ring_history: Arc<RingHistory>,
    /// Learns of states that operators set.
    pub health: Arc<HealthHandle>,
    /// Looks up the names of proxies.
    pub member_names: Arc<MemberNames>,
}

/// The thread, as seen by control. It ends when it is told to.
pub struct RingThread {
    mailbox: Arc<Mailbox<Message>>,
    thread: RefCell<Option<JoinHandle<()>>>,
    votes: Arc<VoteKeeper>,
    history: Arc<RingHistory>,
    /// Set by [`RingThread::leave_for_upgrade`], unless the thread has panicked.
    knowledge: RefCell<Option<RingKnowledge>>,
    /// Set by [`RingThread::fetch_rules`].
    rules: RefCell<Vec<RulesLine>>,
}

/// What the ring thread of the old process knew.
#[derive(Default)]
pub struct RestoredRing {
    /// Sent after the commit.
    knowledge: Option<RingKnowledge>,
    /// Sent after the commit.
    events: Vec<StoredEvent>,
    /// A named proxy's votes, which are final only after the commit.
    pub votes: Option<SavedVotes>,
    /// The placement rules of all proxies. Sent before the commit.
    pub rules: Vec<RulesLine>,
}

impl Transfer for RingThread {
    type Restored = RestoredRing;
    const STAGES: &'static [Stage] = &[Stage::Paused, Stage::Committed];

    fn save(&self, writer: &mut SectionWriter<'_>) {
        if writer.stage == Stage::Paused {
            writer.write(&*self.rules.borrow());
        }
        if writer.stage == Stage::Committed {
            let (events, _) = self.history.lock().events(0);
            writer.write(&Vec::from_iter(events.into_iter().map(StoredEvent::from)));
            match &*self.knowledge.borrow() {
                Some(knowledge) => {
                    writer.write(knowledge);
                    if let Some(partner) = &knowledge.partner {
                        writer.write(partner);
                    }
                    if !knowledge.given_up.0.is_empty() {
                        writer.write(&knowledge.given_up);
                    }
                }
                None => return,
            }
        }
        if let Some(votes) = self.votes.latest() {
            writer.write(&votes);
        }
    }

    fn restore(restored: &mut RestoredRing, section: RawSection<'_>) -> bool {
        section.read_with(|knowledge| restored.knowledge = Some(knowledge))
            || section.read_with(|partner| {
                if let Some(knowledge) = &mut restored.knowledge {
                    knowledge.partner = Some(partner);
                }
            })
            || section.read_with(|given_up| {
                if let Some(knowledge) = &mut restored.knowledge {
                    knowledge.given_up = given_up;
                }
            })
            || section.read_with(|votes| restored.votes = Some(votes))
            || section.read_with(|events| restored.events = events)
            || section.read_with(|rules| restored.rules = rules)
    }
}

impl RingThread {
    /// Starts it on the last of the CPUs, and the thread that ends sessions on any. The machine is told
    /// nothing yet.
    ///
    /// # Errors
    /// Out of descriptors or threads.
    pub fn start(mut setup: Setup) -> io::Result<RingThread> {
        let members = setup.driver.ring().members();
        let own = (!members.are_named()).then(|| members.locator(members.me()).ip());
        let mailbox = Arc::new(Mailbox::new()?);
        let user_table = Arc::clone(setup.driver.user_table());
        let votes = setup.driver.ring().saved_votes();
        let vote_file = setup.driver.take_vote_file();
        let votes = Arc::new(VoteKeeper::start(votes, vote_file, Arc::clone(&mailbox))?);
        let mut ring = RingIo::new(
            setup.driver,
            own,
            setup.notes,
            setup.cores,
            Arc::clone(&mailbox),
            setup.replies,
        )?;
        let answers = {
            let (mailbox, ring_history) = (Arc::clone(&mailbox), Arc::clone(&setup.ring_history));
            Arc::new(move |answer| match answer {
                sessions::Answer::NotEnded(more, why) => ring_history.lock().not_ended(more, why),
                answer => mailbox.send(Message::Over(answer)),
            })
        };
        let own_mailbox = Arc::clone(&mailbox);
        let wake = move || own_mailbox.send(Message::Input(Input::Homes));
        user_table.homes.attach_ring(Arc::new(wake));
        let own_mailbox = Arc::clone(&mailbox);
        let on_news = move || own_mailbox.send(Message::Input(Input::LoginNews));
        let own_mailbox = Arc::clone(&mailbox);
        let on_inquiry = move || own_mailbox.send(Message::Input(Input::QuietInquiries));
        let given_up_mailbox = Arc::clone(&mailbox);
        let on_given_up = move || given_up_mailbox.send(Message::Input(Input::GivenUp));
        setup.own.unclosed.attach_ring(Arc::new(on_given_up));
        setup.own.brute_force.news.attach_ring(Arc::new(on_news));
        setup.own.registry.attach_ring(Arc::new(on_inquiry));
        let records = RingMailbox(Arc::clone(&mailbox));
        setup.own.password_tests.attach_ring(Box::new(records));
        let permission = ring.machine.ring().permission();
        ring.permit = Some(PermitKeeper::new(Arc::clone(&user_table), permission));
        ring.health = Some(setup.health);
        ring.user_table = Some(Arc::clone(&user_table));
        ring.member_names = setup.member_names;
        ring.learnt = setup.learnt;
        let homes = {
            let user_table = Arc::clone(&user_table);
            Arc::new(move |user| user_table.home_of(user, clock::wall()))
        };
        let locators = {
            let user_table = Arc::clone(&user_table);
            Arc::new(move || user_table.snapshot().locators.clone())
        };
        ring.saved = setup.saved;
        ring.votes = Arc::clone(&votes);
        ring.ring_history = Arc::clone(&setup.ring_history);
        // A proxy without others places them here and now, before anybody asks.
        ring.learn();
        let sessions = Sessions::start(
            user_table.config().clone(),
            super::own_kicks::at(Arc::clone(&setup.own.registry)),
            answers,
            homes,
            locators,
        )?;
        ring.commands = Commands::carried_out_by(sessions);
        let cpu = cpu_of_ring();
        let thread = executor::spawn(&format!("ring-{cpu}"), cpu, move || serve(ring))?;
        Ok(RingThread {
            mailbox,
            thread: RefCell::new(Some(thread)),
            votes,
            history: setup.ring_history,
            knowledge: RefCell::default(),
            rules: RefCell::default(),
        })
    }

    /// No longer accepts from any listener.
    pub fn stop_listening(&self) {
        self.mailbox.send(Message::StopListening);
    }

    /// Sends an input to the ring thread.
    pub fn feed(&self, input: Input<'static>) {
        self.mailbox.send(Message::Input(input));
    }

    /// Where anybody may leave messages for it.
    pub fn mailbox(&self) -> Arc<Mailbox<Message>> {
        Arc::clone(&self.mailbox)
    }

    /// One line for the log; `None`: the thread does not answer.
    pub fn summary(&self) -> Option<String> {
        let (sender, receiver) = bounded(1);
        self.mailbox.send(Message::Summary(sender));
        receiver.recv_timeout(SUMMARY_LIMIT).ok()
    }

    /// The commands that are set aside, when all earlier messages are carried out. `None`: the thread does not answer.
    pub fn waiting_commands(&self) -> Option<Vec<WaitingCommand>> {
        let (sender, receiver) = bounded(1);
        self.mailbox.send(Message::WaitingCommands(sender));
        receiver.recv_timeout(SUMMARY_LIMIT).ok()
    }

    /// Keeps what the machine knows of placement rules for [`Stage::Paused`]. `None`: the thread does not answer.
    pub fn fetch_rules(&self) -> Option<()> {
        let (sender, receiver) = bounded(1);
        self.mailbox.send(Message::RulesLines(sender));
        self.rules
            .replace(receiver.recv_timeout(SUMMARY_LIMIT).ok()?);
        Some(())
    }

    /// Gives the machine what the old process has sent after the commit. Call it before feeding [`Input::Start`].
    pub fn resume_from(&self, restored: RestoredRing) {
        self.history.lock().inherit(restored.events);
        if let Some(knowledge) = restored.knowledge {
            self.mailbox
                .send(Message::RestoreKnowledge(Box::new(knowledge)));
        }
        if let Some(votes) = restored.votes {
            self.mailbox.send(Message::RestoreVotes(Box::new(votes)));
        }
    }

    /// As [`RingThread::leave`], and keeps what the machine knew for [`Stage::Committed`].
    pub fn leave_for_upgrade(&self) {
        let (sender, receiver) = bounded(1);
        self.mailbox.send(Message::LeaveForUpgrade(sender));
        self.end_thread();
        self.votes.finish(false);
        self.knowledge.replace(receiver.try_recv().ok());
    }

    /// The process ends and no serving core works any more: the others are told what is left to be
    /// said, everything is closed, and the thread ends. Waits for that.
    pub fn leave(&self) {
        self.end_thread();
        self.votes.finish(true);
    }

    fn end_thread(&self) {
        self.mailbox.send(Message::Leave);
        let thread = self.thread.borrow_mut().take();
        if let Some(Err(_)) = thread.map(JoinHandle::join) {
            tracing::error!("the thread of the ring has panicked");
        }
    }
}

impl Service for RingThread {
    fn listen(&self, number: usize, listener: BoundListener) -> io::Result<()> {
        self.mailbox.send(Message::Listen(number, listener.fd));
        Ok(())
    }

    fn unlisten(&self, number: usize) {
        self.mailbox.send(Message::Unlisten(number));
    }
}

fn serve(mut ring: RingIo<Driver>) {
    sandbox::confine(Files::None, ring.io.ring());
    let mut next_look = Mono(0);
    take_turns("serve the ring", || {
        ring.pause();
        let now = ring.now;
        if now.mono >= next_look {
            next_look = now.mono.after(Mono::SECOND);
            let missing = ring.machine.ring().view().missing(&[], now.mono);
            ring.ring_history
                .lock()
                .note_unreachable(&missing, now.mono);
        }
        ring.turn(IDLE).map(|_| !ring.left)
    });
}

impl<M: Machine> RingIo<M> {
    /// Sleeps until the next turn is to come, when this one had something to do.
    pub(super) fn pause(&mut self) {
        if let Some(at) = self.next_turn.take() {
            clock::sleep_until(at);
        }
    }

    pub(super) fn read_mailbox(&mut self) {
        let mut requests = Vec::new();
        for message in self.mailbox.take() {
            // Each change comes with its audit entry, and each batch costs a snapshot of all backends.
            if !matches!(message, Message::Request(..) | Message::Audit(_)) {
                self.request(&mut requests);
            }
            match message {
                Message::Listen(number, fd) => self.listen(number, fd),
                Message::Unlisten(number) => self.io.unlisten(number),
                Message::StopListening => self.stop_listening(),
                Message::Input(input) => self.handle(input),
                Message::Promoted(tag, result) => {
                    let result = result.as_ref().copied().map_err(String::as_str);
                    self.handle(Input::Promoted(&tag, result));
                }
                Message::MemberName(name) => self.handle(Input::MemberName(&name)),
                Message::Request(ticket, request) => {
                    self.note_hand(ticket, &request);
                    requests.push((ticket, request));
                }
                Message::Audit(entry) => self.audit(&entry),
                Message::AskSelf(number, question) => {
                    self.handle(Input::Query(QueryInput::AskSelf(number, &question)));
                }
                Message::Ask(number, question) => {
                    self.handle(Input::Query(QueryInput::Ask(number, &question)));
                }
                Message::AnswerQuery(id, answer) => {
                    self.handle(Input::Query(QueryInput::Answer(id, &answer)));
                }
                Message::Report(ticket) => {
                    let report = self.machine.report(self.now);
                    self.replies.send((ticket, Reply::Report(report)));
                }
                Message::ReportTls(ticket) => {
                    let report = self.machine.report(self.now);
                    let reply = Reply::ReportTls(report, Box::new(self.view()));
                    self.replies.send((ticket, reply));
                }
                Message::Drains(ticket) => {
                    let drains = self.machine.ring().drains();
                    self.replies.send((ticket, Reply::Drains(drains)));
                }
                Message::Why(ticket, user) => {
                    let known = self.machine.whereabouts(user.hash, &user.tag, self.now);
                    self.replies.send((ticket, Reply::Why(user, known)));
                }
                Message::Over(answer) => {
                    if let Some(input) = self.commands.over(answer) {
                        self.handle(input);
                    }
                }
                Message::Reloaded(config, certificates) => {
                    self.machine.reloaded(&config, certificates);
                    self.handle(Input::Homes);
                }
                Message::Summary(sender) => {
                    // A full or closed channel means that nobody waits for the answer any more.
                    let _ = sender.try_send(self.machine.summary());
                }
                Message::WaitingCommands(sender) => {
                    let _ = sender.try_send(self.machine.ring().waiting_commands().to_vec());
                }
                Message::CheckRules(question, sender) => {
                    let _ = sender.try_send(self.check_rules(&question));
                }
                Message::RulesLines(sender) => {
                    let _ = sender.try_send(self.machine.ring().rules_lines());
                }
                Message::RestoreKnowledge(knowledge) => {
                    self.machine.ring_mut().restore_knowledge(*knowledge)
                }
                Message::RestoreVotes(votes) => self.machine.ring_mut().recall_votes(*votes),
                Message::LeaveForUpgrade(successor) => self.successor = Some(successor),
                Message::Rank(sender) => {
                    // As above.
                    let _ = sender.try_send(self.machine.ring().members().rank());
                }
                Message::RingView(sender) => {
                    // As above.
                    let _ = sender.try_send(self.view());
                }
                Message::RollCall(sender) => {
                    requests.push((self.roll_calls.add(sender), Request::Confirmations));
                }
                Message::Leave => self.left = true,
            }
        }
        self.request(&mut requests);
    }

    fn check_rules(&mut self, question: &RulesQuestion) -> Result<(), Refusal> {
        self.handle(Input::Rules);
        match question {
            RulesQuestion::Change(rules, standbys) => {
                self.machine.ring().check_rules(rules, standbys)
            }
            RulesQuestion::Resume => {
                self.machine.ring_mut().confirm_rules()?;
                // With fencing logins must be held before the ports open.
                self.handle(Input::HasLeft(false));
                Ok(())
            }
        }
    }

    fn view(&self) -> RingView {
        RingView {
            certificate_expires: self.machine.certificates().and_then(|it| it.ends()),
            ..self.machine.ring().view()
        }
    }

    /// An operator's command is an event here, and a line in the logs of other proxies.
    fn audit(&mut self, entry: &AuditEntry) {
        let me = self.machine.ring().view().me;
        let now = self.now;
        self.ring_history
            .lock()
            .own_command(entry.clone(), me, now.date);
        self.handle(Input::Audit(entry));
    }

    /// Hands on what came one after the other.
    fn request(&mut self, requests: &mut Vec<(Ticket, Request)>) {
        if !requests.is_empty() {
            self.handle(Input::Requests(requests));
            requests.clear();
        }
    }

    /// Tells health which state an operator has ordered. Health leaves that alone from then on, even if the command
    /// changes nothing or has to wait. A half refuses the command at once.
    fn note_hand(&mut self, ticket: Ticket, request: &Request) {
        if ticket.0 >= health::FIRST_TICKET || self.machine.ring().is_half() {
            return;
        }
        let (Some(handle), Request::Command(command)) = (&self.health, request) else {
            return;
        };
        match *command {
            // The ring refuses it. An override would keep the backend down after the settings are corrected.
            TierCommand::Up(backend) if self.machine.ring().standby_dispute(backend).is_some() => {}
            TierCommand::Up(backend) | TierCommand::Down(backend) => {
                handle.send(health::Message::Hold(backend))
            }
            TierCommand::Remove(backend) => self.removals.push((ticket, backend)),
            TierCommand::UpdateBackend {
                backend,
                weight: Some(weight),
                ..
            } => handle.send(health::Message::Weighed(backend, weight)),
            _ => {}
        }
    }

    /// Tells health that a backend has been removed, if that command is answered now. The answer may only be that the
    /// others did not confirm it in time.
    pub(super) fn note_removal(&mut self, ticket: Ticket) {
        let at = self.removals.iter().position(|(it, _)| *it == ticket);
        if let Some((_, backend)) = at.map(|at| self.removals.swap_remove(at))
            && let Some(handle) = &self.health
            && self.machine.ring().backends().find(backend).is_none()
        {
            handle.send(health::Message::Removed(backend));
        }
    }

    /// Waits until no listener accepts and all that was said is with the kernel, or a neighbour does not take it. Lines
    /// of neighbours are of no use any more.
    fn flush_all(&mut self) {
        let end = clock::mono().after(FLUSH_LIMIT);
        let waits = |conn: &RingSocket, io: &dyn driver::Driver| io.waiting(conn.sock) > 0;
        while clock::mono() < end
            && (!self.listeners.is_empty() || self.conns.values().any(|it| waits(it, &*self.io)))
            && self.io.wait(FLUSH_PAUSE).is_ok()
        {
            while let Some(event) = self.io.next() {
                if let Event::Unlistened(number) = event {
                    self.listeners.remove(&number);
                }
            }
        }
    }

    /// Says what is left to be said, and closes everything.
    pub(super) fn leave(&mut self) {
        self.stop_listening();
        // No serving core works any more: what they have left is all that there is.
        for _ in 0..=SHARDS / LOST_PER_TURN {
            self.drain_notes();
            self.settle();
            if self.notes.is_empty() {
                break;
            }
        }
        self.flush_all();
        if let Some(successor) = self.successor.take() {
            // The channel has room, and control waits for the end of this thread.
            let _ = successor.try_send(self.machine.ring_mut().save_for_upgrade());
        }
        self.handle(Input::Leave);
        self.settle();
        for (_, conn) in std::mem::take(&mut self.conns) {
            self.io.close(conn.sock);
        }
    }
}
