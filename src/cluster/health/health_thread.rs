//! The thread: probes, connections of other proxies, and what is decided a few times a second.

use std::collections::BTreeMap;
use std::io;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::Duration;

use crossbeam::channel::bounded;
use parking_lot::Mutex;

use super::Worker;
use super::auto_add::AutoAdd;
use super::links::Links;
use super::probe::without_errno;
use super::returns::PendingReturns;
use super::shown_certificates::ShownCertificates;
use super::target::Target;
use super::trust_probes::TrustProbes;
use super::unfenced_users::UnfencedUsers;
use crate::dns::MemberNames;
use crate::messages::health::{FIRST_TICKET, HealthHandle, Message};
use crate::messages::ring;
use crate::ring_history::RingHistory;
use crate::ring_tls::Certificates;
use homing_core::Mono;
use homing_core::availability::SILENT;
use homing_core::evidence::Sign;
use homing_core::health::{
    Backend, Failure, FailureKind, Health, Plan, Policy, Probe, Rhythm, View,
};
use homing_core::log_limit::{LogLimit, left_out};
use homing_core::ring::Request;
use homing_dial::backend::UpstreamError;
use homing_mail::health_check::Protocol;
use homing_os::clock;
use homing_os::driver::{self, Event, take_turns};
use homing_os::mailbox::Mailbox;
use homing_os::random;
use homing_os::sandbox::{self, Files};
use homing_os::threads::{self, Cpus};
use homing_os::wiping_allocator::wipe_freed_memory;
use homing_proxy::MailProxy;
use homing_settings::bound_listener::{BoundListener, Service};
use homing_settings::files::SetupError;
use homing_settings::{Config, HealthCheck};
use homing_user_table::UserTable;
use homing_wire::health::MarkLine;
use homing_wire::identity::{BackendId, BackendService};

/// How often is decided, except in the steady state.
const TICK: u64 = Mono::SECOND / 4;
/// How often the others are told, if nothing is new.
const HEARTBEAT_INTERVAL: u64 = Mono::SECOND;
/// How often the sessions at a backend without a greeting are probed, until one passes.
const SESSION_PROBE_INTERVAL: u64 = Mono::SECOND / 2;
/// An older view of the ring does not count: its thread may stand still.
const RING_VIEW_LIMIT: u64 = 5 * Mono::SECOND;
/// Probes under way at a time; each is a descriptor. With a timeout of 5 s, 50 hanging backends are
/// found out each second, and others wait for their turn.
const PROBES_MAX: usize = 256;
/// Longest wait while there is nothing to do.
const IDLE: Duration = Duration::from_secs(60);

/// What the thread needs.
pub struct Setup {
    /// Where other proxies listen: the port of our own listener. `None`: votes are not exchanged.
    pub port: Option<u16>,
    /// The certificates for connections between proxies; `None`: they are plain.
    pub certificates: Option<Arc<Certificates>>,
    /// Looks up the names of proxies.
    pub member_names: Arc<MemberNames>,
    /// What the state on disk says of who has set which backend's state.
    pub marks: Vec<MarkLine>,
    /// The snapshot and the user table.
    pub user_table: Arc<UserTable>,
    /// Kicks users at a backend before it returns.
    pub mail: Arc<MailProxy>,
    /// The mailbox of the ring thread, which carries requests out.
    pub ring: Arc<Mailbox<ring::Message>>,
    /// Where others leave messages.
    pub handle: Arc<HealthHandle>,
    /// What handle_event, for the page.
    pub ring_history: Arc<RingHistory>,
}

/// The thread, as seen by control. It ends when it is told to.
pub struct HealthThread {
    handle: Arc<HealthHandle>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl HealthThread {
    /// Starts the thread.
    ///
    /// # Errors
    /// Out of descriptors or threads.
    pub fn start(setup: Setup) -> io::Result<HealthThread> {
        let handle = Arc::clone(&setup.handle);
        let worker = Worker::new(setup)?;
        let thread = threads::spawn("health", Cpus::All, move || worker.work())?;
        Ok(HealthThread {
            handle,
            thread: Mutex::new(Some(thread)),
        })
    }

    /// The process ends: everything is closed, and the thread ends. Waits for that.
    pub fn leave(&self) {
        self.handle.send(Message::Leave);
        if let Some(Err(_)) = self.thread.lock().take().map(JoinHandle::join) {
            tracing::error!("the thread of the health checks ended with an error");
        }
    }
}

impl Service for HealthThread {
    fn listen(&self, number: usize, listener: BoundListener) -> io::Result<()> {
        self.handle.send(Message::Listen(number, listener.fd));
        Ok(())
    }

    fn unlisten(&self, number: usize) {
        self.handle.send(Message::Unlisten(number));
    }
}

/// The configuration in the units of [`Health`], which cannot read [`Config`] itself.
fn policy(config: &Config, checks: &[HealthCheck]) -> Policy {
    let nanos = clock::nanos;
    let plan = |check: &HealthCheck| Plan {
        name: check.name.clone(),
        rhythm: Rhythm {
            interval: nanos(check.interval),
            timeout: nanos(check.timeout),
            rise: check.rise,
            fall: check.fall,
            fall_share: check.fall_share,
        },
        port: check.port,
        protocol: check.protocol.name(),
        tag: check.tag.clone().map(String::into_bytes),
        except_tags: (check.except_tags.iter().cloned().map(String::into_bytes)).collect(),
        backends: check.backends.clone(),
        failover: check.failover,
    };
    let has_fence_command = config.health_fence_command.is_some();
    Policy {
        checks: checks.iter().map(plan).collect(),
        default_checks: config.default_checks(),
        quorum: config.health_quorum,
        floor: config.health_floor,
        slow_start: nanos(config.health_slow_start),
        relapse_wait: nanos(config.health_relapse_wait),
        act: config.health_act,
        has_clients: !config.is_witness(),
        fence_limit: has_fence_command.then_some(config.health_fence_timeout),
    }
}

impl Worker {
    fn new(mut setup: Setup) -> io::Result<Worker> {
        let io = driver::new(setup.handle.mailbox.as_fd())?;
        let now = clock::mono();
        let config = setup.user_table.config().current();
        let mut worker = Worker {
            health: Health::new(policy(&config, &config.health_checks))
                .recalling(std::mem::take(&mut setup.marks)),
            checks: config.health_checks.clone(),
            told_checks: Vec::new(),
            config,
            setup,
            targets: Vec::new(),
            io,
            links: Links::default(),
            probing: BTreeMap::new(),
            shown_certificates: ShownCertificates::default(),
            auto_add: AutoAdd::default(),
            last_token: 0,
            ring_view: None,
            ring_view_at: now,
            asked: None,
            next_tick: now,
            next_beat: now,
            next_session_probe: now,
            no_quorum_since: None,
            last_news: 0,
            ticket: FIRST_TICKET,
            flushes: BTreeMap::new(),
            returns: PendingReturns::default(),
            trust_of_returns: TrustProbes::default(),
            fence_command: None,
            unfenced_users: UnfencedUsers::default(),
            signs: Vec::new(),
            seed: random::seed() | 1,
            now,
            log: LogLimit::default(),
            log_of_all: LogLimit::default(),
            left: false,
        };
        worker.load_targets();
        // For a file that is written before anything is decided.
        worker
            .setup
            .handle
            .marks
            .store(Arc::new(worker.health.all_marks()));
        Ok(worker)
    }

    fn load_targets(&mut self) {
        let load = |check: &HealthCheck| {
            let check = check.clone();
            let load = move || Target::load(&check).map(Arc::new);
            sandbox::run_unconfined(load).map_err(SetupError::NoThread)?
        };
        self.targets = self.checks.iter().map(load).collect();
        let mut errors = BTreeMap::new();
        for (index, (check, target)) in self.checks.iter().zip(&self.targets).enumerate() {
            if let Err(why) = target {
                tracing::error!("health check {}: {why}: it is not made", check.name);
                errors.insert(index, why.to_string());
            }
        }
        self.health.set_unusable_checks(errors);
    }

    fn work(mut self) {
        // Some checks log in.
        wipe_freed_memory();
        sandbox::confine(Files::None, self.io.ring());
        let turn = || self.turn().map(|()| !self.left);
        take_turns("check the health of backends", turn);
        // After an upgrade the next process runs it again.
        self.kill_fence_command();
    }

    fn turn(&mut self) -> io::Result<()> {
        self.io.wait(self.longest())?;
        self.now = clock::mono();
        while let Some(event) = self.io.next() {
            match event {
                Event::Woken => self.read_mailbox(),
                Event::Accepted(_, fd) => self.take(fd),
                Event::Refused(error) if homing_os::acceptor::is_shut(&error) => {}
                Event::Refused(error) => {
                    self.warn(|| format!("health: cannot accept other proxies: {error}"));
                }
                Event::Connected(token)
                | Event::Received(token)
                | Event::Readable(token)
                | Event::Sent(token)
                | Event::WriteClosed(token)
                | Event::Ended(token, _) => self.handle_event(token, event),
                Event::Unlistened(_) => {}
            }
        }
        if !self.is_idle() {
            self.end_late_probes();
            if self.next_tick <= self.now {
                self.next_tick = self.now.after(TICK);
                if self.now < self.next_beat && self.is_steady() {
                    self.begin_probes();
                } else {
                    self.tick();
                    self.refresh_held_users();
                }
            }
        } else {
            self.refresh_held_users();
        }
        Ok(())
    }

    fn refresh_held_users(&mut self) {
        let unfenced = self.health.unfenced_backends(self.now);
        self.unfenced_users
            .refresh(unfenced, &self.setup.user_table, self.now);
    }

    fn send_signs(&mut self, signs: Vec<(BackendId, Sign)>) {
        if signs != self.signs {
            self.signs.clone_from(&signs);
            self.ask_ring(Request::Signs(signs));
        }
    }

    /// There is nothing to check or to add, nobody to tell, and no backend that health has taken down before.
    fn is_idle(&self) -> bool {
        self.checks.is_empty()
            && !self.config.backend_auto_add
            && self.setup.port.is_none()
            && !self.health.has_taken_down()
    }

    /// Nothing needs a tick before the next heartbeat. Probes still begin in time.
    fn is_steady(&self) -> bool {
        self.probing.is_empty() && self.auto_add.is_empty() && self.health.is_steady(self.now)
    }

    fn handle_event(&mut self, token: u32, event: Event) {
        if self.probing.contains_key(&token) {
            self.probe_goes_on(token, event);
        } else if self.auto_add.owns(token) {
            self.auto_add.handle(token, event, &mut *self.io, self.now);
        } else if self.links.incoming.contains_key(&token) {
            self.incoming_goes_on(token, &event);
        } else {
            self.outgoing_goes_on(token, &event);
        }
    }

    fn longest(&self) -> Duration {
        if self.is_idle() {
            return IDLE;
        }
        let late = self.probing.values().map(|it| it.running.deadline).min();
        let mut next = late.map_or(self.next_tick, |late| late.min(self.next_tick));
        if self.is_steady() {
            let probe = self.health.next_due().unwrap_or(self.next_beat);
            next = next.max(probe.min(self.next_beat));
        }
        Duration::from_nanos(next.since(clock::mono()))
    }

    fn read_mailbox(&mut self) {
        // A message gets the next tick, also in the steady state.
        self.next_beat = self.now;
        let handle = Arc::clone(&self.setup.handle);
        for message in handle.mailbox.take() {
            match message {
                Message::Listen(number, fd) => self.io.listen(number, fd),
                Message::Unlisten(number) => self.io.unlisten(number),
                Message::Reloaded(config, certificates) => self.reloaded(config, certificates),
                Message::Hold(backend) => self.health.hold(backend),
                Message::Removed(backend) => self.health.removed(backend, self.now),
                Message::Weighed(backend, weight) => self.health.weighed(backend, weight),
                Message::Release(backend) => self.health.release(backend),
                Message::Answered(ticket) => {
                    if let Some(backend) = self.flushes.remove(&ticket) {
                        self.health.flushed(backend, self.now);
                    }
                }
                Message::OverruleFence(backend) => self.health.overrule_fence(backend, self.now),
                Message::FenceEnded(result) => {
                    self.fence_command = None;
                    self.health.fence_ended(result, self.now);
                }
                Message::PublishMarks(published) => {
                    if !self.is_idle() {
                        self.tick();
                    }
                    // The state thread may have stopped waiting.
                    let _ = published.try_send(());
                }
                Message::Leave => self.left = true,
            }
        }
    }

    fn reloaded(&mut self, config: Arc<Config>, certificates: Option<Arc<Certificates>>) {
        self.config = config;
        self.setup.certificates = certificates;
        // Also for equal checks: files may be others under the same names.
        self.apply_checks(self.config.checks_after(&self.told_checks));
        if self.is_idle() {
            self.send_signs(Vec::new());
            self.setup.handle.rows.store(Arc::default());
            self.setup.mail.failovers.store(Arc::default());
            self.show_isolation(false);
            self.show_quorum();
        }
    }

    /// A witness follows the default checks of the proxies.
    fn follow_proxies(&mut self) {
        let told = self.health.votes().default_checks(self.now);
        if told == self.told_checks {
            return;
        }
        self.told_checks = told.to_vec();
        let checks = self.config.checks_after(&self.told_checks);
        if checks != self.checks {
            let names = Vec::from_iter(checks.iter().map(|check| check.name.as_str()));
            tracing::info!(
                "health: the checks of this witness are now {}",
                names.join(", ")
            );
            self.apply_checks(checks);
        }
    }

    fn apply_checks(&mut self, checks: Vec<HealthCheck>) {
        if checks != self.checks {
            // Their numbers may mean others.
            self.auto_add.reset(&mut *self.io);
            self.shown_certificates.clear(&self.setup.mail.tls.watch);
            for (_, probing) in std::mem::take(&mut self.probing) {
                self.io.close(probing.running.upstream.sock);
                self.health.cancel_probe(probing.probe);
            }
        }
        self.health.set_policy(policy(&self.config, &checks));
        self.checks = checks;
        self.load_targets();
    }

    /// Decides, begins probes, and tells the others.
    fn tick(&mut self) {
        self.refresh_ring_view();
        self.follow_proxies();
        self.probe_sessions();
        self.shown_certificates.report(
            &self.setup.user_table.snapshot(),
            &self.setup.mail.tls.watch,
        );
        for probing in self.probing.values_mut() {
            probing.prompt_if_late(self.now, &mut *self.io);
        }
        let Some(view) = self.view() else {
            return;
        };
        self.probe_trust_of_returns();
        let (now, wall) = (self.now, clock::wall());
        let steps = self
            .health
            .look(view, || next_random(&mut self.seed), now, wall);
        // Ahead of the flush that they may permit.
        self.send_signs(self.health.signs());
        for step in self.returns.delay(steps, &self.health, &self.setup, now) {
            self.carry_out(step);
        }
        let failovers = self.health.failovers_under_way();
        self.setup.mail.failovers.store(Arc::new(failovers));
        for late in self.setup.mail.backend_turns.take_late() {
            self.health.hasten(late.id(), late.port(), now);
        }
        self.begin_probes();
        self.add_configured_backends();
        self.tend_links();
        self.health.set_unreached(self.links.unreached());
        let news = self.health.news();
        if self.next_beat <= now || news != self.last_news {
            self.last_news = news;
            self.next_beat = now.after(HEARTBEAT_INTERVAL);
            self.tell_all();
        }
        self.setup
            .handle
            .rows
            .store(Arc::new(self.health.rows(now)));
        self.setup
            .handle
            .marks
            .store(Arc::new(self.health.all_marks()));
        let silent = self.health.votes().silent(SILENT, now);
        self.setup.handle.silent.store(Arc::new(silent.collect()));
        let too_old = self.health.votes().too_old(now);
        self.setup.handle.too_old.store(Arc::new(too_old.collect()));
        let lacking = Arc::new(self.health.proxies_without_fence_command(now));
        self.setup.handle.without_fence_command.store(lacking);
        self.show_isolation(self.health.reaches_no_backend());
        self.show_quorum();
    }

    /// Finds out whether backends without a greeting still serve their sessions.
    fn probe_sessions(&mut self) {
        for ((backend, protocol), at) in self.setup.mail.session_probes.take_passes() {
            self.health.session_passed(backend, protocol, at);
        }
        for (backend, at) in self.setup.mail.session_probes.take_probed() {
            self.health.session_probed(backend, at);
        }
        if self.now < self.next_session_probe {
            return;
        }
        for backend in self.health.backends_in_doubt(self.now) {
            self.next_session_probe = self.now.after(SESSION_PROBE_INTERVAL);
            let mail = &self.setup.mail;
            mail.session_probes.begin(backend, &mail.registry);
        }
    }

    fn show_isolation(&self, is_isolated: bool) {
        let flag = &self.setup.handle.reaches_no_backend;
        flag.store(is_isolated, Ordering::Relaxed);
    }

    /// After a start the others need a moment to dial this proxy, and that is no fault.
    fn show_quorum(&mut self) {
        let lack = self.health.lacking_quorum(self.now);
        let since = self.no_quorum_since.unwrap_or(self.now);
        self.no_quorum_since = lack.map(|_| since);
        let lasting = lack.filter(|_| self.now.since(since) >= SILENT);
        self.setup.handle.no_quorum.store(lasting.map(Arc::new));
    }

    /// Takes the answer to the last question to the ring thread, and asks again.
    fn refresh_ring_view(&mut self) {
        if let Some(answer) = self.asked.as_ref().and_then(|it| it.try_recv().ok()) {
            self.ring_view = Some(answer);
            self.ring_view_at = self.now;
            self.asked = None;
        }
        if self.asked.is_none() {
            let (sender, receiver) = bounded(1);
            self.setup.ring.send(ring::Message::RingView(sender));
            self.asked = Some(receiver);
        }
    }

    fn view(&self) -> Option<View> {
        let ring_view = self.ring_view.as_ref()?;
        let snapshot = self.setup.user_table.snapshot();
        let mut tags: Vec<&[u8]> = vec![b""; snapshot.tag_count()];
        for (name, tag) in snapshot.tags.iter() {
            if let Some(place) = tags.get_mut(usize::from(tag.0)) {
                *place = name;
            }
        }
        // Only of those that are down or drained it matters, and counting millions costs.
        let mut listed = snapshot.backends.iter().flatten();
        let users = match listed
            .any(|backend| backend.shown.down || ring_view.drained.contains(&backend.id))
        {
            true => self
                .setup
                .user_table
                .counted_per_backend(snapshot.backends.len()),
            false => Vec::new(),
        };
        let mut protocols = self.setup.mail.registry.sessions.login_protocols();
        let has_unseen_sessions = self.config.serves_dovecot();
        let slots = snapshot.backends.iter().enumerate();
        let backends = slots.filter_map(|(slot, backend)| {
            let backend = backend.as_ref()?;
            let shown = backend.shown;
            let tag = tags.get(usize::from(shown.tag.0)).copied();
            let mut sessions = protocols.remove(&backend.id).unwrap_or_default();
            if has_unseen_sessions {
                sessions.insert(Protocol::Imap.name());
            }
            let it = Backend {
                sessions,
                tag: tag.unwrap_or_default().to_vec(),
                weight: shown.weight,
                down: shown.down,
                is_drained: ring_view.drained.contains(&backend.id),
                changed: shown.last_updown_change,
                role: shown.role,
                is_dormant: shown.is_dormant,
                standby_dispute: ring_view.rules.held_down.get(&backend.id).copied(),
                is_missing_from_dns: self.setup.user_table.backend_dns.is_missing(backend.id),
                users: users.get(slot).copied().unwrap_or(0),
            };
            Some((backend.id, it))
        });
        let is_fresh = self.now.since(self.ring_view_at) < RING_VIEW_LIMIT;
        let fencing = ring_view.fencing.as_ref();
        Some(View {
            me: ring_view.me,
            proxies: ring_view.proxies.clone(),
            neighbours: ring_view.neighbours.clone(),
            handshaked: ring_view.handshaked && is_fresh,
            joined: ring_view.joined && is_fresh,
            half_of: fencing.and_then(|fencing| fencing.half_of),
            stopped: fencing.and_then(|fencing| fencing.stopped),
            is_unsettled: fencing.is_some_and(|fencing| fencing.is_unsettled),
            backends: backends.collect(),
        })
    }

    fn begin_probes(&mut self) {
        let room = PROBES_MAX.saturating_sub(self.probing.len());
        let due = self
            .health
            .due(room, || next_random(&mut self.seed), self.now);
        for probe in due {
            self.begin_probe(probe);
        }
    }

    fn begin_probe(&mut self, probe: Probe) {
        let Some(Ok(target)) = self.targets.get(probe.check) else {
            return;
        };
        let target = Arc::clone(target);
        let name = self
            .ring_view
            .as_ref()
            .and_then(|it| it.names.get(&probe.backend).cloned());
        let token = self.next_token();
        match target.start(
            probe,
            name.as_deref(),
            &mut *self.io,
            token,
            &self.setup.user_table.snapshot().locators,
            self.now,
        ) {
            Ok(probing) => {
                self.probing.insert(token, probing);
            }
            Err(error) => self.not_connected(probe, &error),
        }
    }

    fn not_connected(&mut self, probe: Probe, error: &io::Error) {
        let is_refused = error.kind() == io::ErrorKind::ConnectionRefused;
        if homing_os::is_local_fault(error) {
            self.not_begun(probe, error);
        } else if is_refused && self.health.probes_host_only(probe) {
            self.passed(probe);
        } else {
            if is_refused && let Some(service) = self.service_of(probe) {
                let turns = &self.setup.mail.backend_turns;
                turns.note_refusal(service, self.now);
            }
            let failure = Failure {
                why: without_errno(error),
                has_connected: false,
                kind: match error.kind() {
                    io::ErrorKind::ConnectionRefused => FailureKind::Refused,
                    // A full listen queue drops the connection's first packet.
                    io::ErrorKind::TimedOut => FailureKind::NoGreeting,
                    _ => FailureKind::Other,
                },
            };
            self.failed(probe, failure);
        }
    }

    fn not_begun(&mut self, probe: Probe, error: &io::Error) {
        let why = format!("not made: {}", without_errno(error));
        self.warn(|| {
            format!(
                "health: backend {} cannot be checked: {error}",
                probe.backend
            )
        });
        self.health.not_probed(probe, why);
    }

    fn probe_goes_on(&mut self, token: u32, event: Event) {
        let Some(probing) = self.probing.get_mut(&token) else {
            return;
        };
        let probe = probing.probe;
        if matches!(event, Event::Connected(_)) && self.health.is_failing(probe) {
            self.setup.mail.session_probes.note_reachable(probe.backend);
        }
        let result = match event {
            Event::Connected(_) if self.health.probes_host_only(probe) => Some(Ok(())),
            event => probing.running.handle(event, &mut *self.io),
        };
        let Some(result) = result else {
            return;
        };
        let result = result.map_err(|error| (probing.failure(&error), error));
        let begun = probing.running.deadline - probing.timeout;
        if result.is_ok() {
            self.note_greeting(probe, begun);
        }
        self.end_probe(token);
        match result {
            Err((_, UpstreamError::Connect(error))) => self.not_connected(probe, &error),
            Err((failure, _)) => self.failed(probe, failure),
            Ok(()) => self.passed(probe),
        }
    }

    fn service_of(&self, probe: Probe) -> Option<BackendService> {
        let check = self.checks.get(probe.check)?;
        Some(BackendService::new(probe.backend, check.port))
    }

    /// Tells the logins at the port of a probe that has passed. A bare connection shows nothing of the listen queue.
    fn note_greeting(&self, probe: Probe, begun: Mono) {
        let check = self.checks.get(probe.check);
        if check.is_some_and(|check| check.protocol != Protocol::Tcp)
            && !self.health.probes_host_only(probe)
            && let Some(service) = self.service_of(probe)
        {
            self.setup.mail.backend_turns.note_greeting(service, begun);
        }
    }

    fn passed(&mut self, probe: Probe) {
        if let Some(service) = self.service_of(probe) {
            self.setup.mail.backend_turns.note_pass(service);
        }
        self.health.probed(probe, Ok(()), self.now, clock::real());
    }

    fn end_probe(&mut self, token: u32) {
        if let Some(probing) = self.probing.remove(&token) {
            if let Some(inspection) = &probing.inspection
                && let Some(check) = self.checks.get(probing.probe.check)
            {
                self.shown_certificates
                    .note(probing.probe, check, inspection);
            }
            self.io.close(probing.running.upstream.sock);
        }
    }

    fn end_late_probes(&mut self) {
        let now = self.now;
        let late = self
            .probing
            .iter()
            .filter(|(_, it)| it.running.deadline <= now);
        let late: Vec<_> = late
            .map(|(token, it)| (*token, it.probe, it.failure(&UpstreamError::TimedOut)))
            .collect();
        for (token, probe, failure) in late {
            self.end_probe(token);
            self.failed(probe, failure);
        }
    }

    fn failed(&mut self, probe: Probe, failure: Failure) {
        self.setup
            .user_table
            .backend_dns
            .connection_failed(probe.backend);
        self.health
            .probed(probe, Err(failure), self.now, clock::real());
    }

    /// A number for a new socket.
    pub(super) fn next_token(&mut self) -> u32 {
        // The last one with this number has ended long ago.
        self.last_token = self.last_token.wrapping_add(1);
        self.last_token
    }

    pub(super) fn random(&mut self) -> u64 {
        next_random(&mut self.seed)
    }

    pub(super) fn warn(&mut self, text: impl FnOnce() -> String) {
        if let Some(more) = self.log.allow(self.now) {
            tracing::warn!("{}{}", text(), left_out(more));
        }
    }
}

/// xorshift64*: it only scatters times.
fn next_random(seed: &mut u64) -> u64 {
    *seed ^= *seed >> 12;
    *seed ^= *seed << 25;
    *seed ^= *seed >> 27;
    seed.wrapping_mul(0x2545_f491_4f6c_dd1d) >> 16
}
