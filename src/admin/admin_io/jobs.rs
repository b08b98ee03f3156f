//! What takes long, each on a thread that ends with it.
//!
//! Long lists of users are copied, sorted and written there, so that neither lookups nor other operators wait.

use std::collections::VecDeque;
use std::sync::Arc;

use super::admin_thread::Message;
use super::handlers::probes;
use super::setup::{Configured, Count, Setup};
use crate::DaemonHandles;
use homing_api::answer_encoding::AnswerEncoding;
use homing_api::probe::Probe;
use homing_api::requests::ApiError;
use homing_api::{Response, UserList, Whose, rows};
use homing_cluster::messages::ring;
use homing_core::ring::Ticket;
use homing_os::clock;
use homing_os::mailbox::Mailbox;
use homing_os::sandbox;
use homing_os::threads::{self, Cpus};
use homing_user_table::UserTable;
use homing_wire::identity::BackendId;
use homing_wire::ring::QueryId;

/// Counts of sessions that are under way at a time; each may make Dovecot list all that there are.
const COUNTS_MAX: usize = 4;

/// Threads at a time that ask the serving cores what they counted; each makes every core copy that.
const ASKS_MAX: usize = 2;

/// Reports for the ring that are made at a time. Each takes milliseconds.
const REPORTS_MAX: usize = 16;
/// Probes of backends at a time, as when a script adds a rack. Each takes a thread for some seconds.
const PROBES_MAX: usize = 64;
/// Users in all lists that are being made or written: 64 MiB. One list may be larger, alone.
const LISTED_MAX: usize = 4 << 20;

/// What is under way, and what waits for its turn.
pub(super) struct Jobs {
    daemon: Arc<DaemonHandles>,
    configured: Configured,
    mailbox: Arc<Mailbox<Message>>,
    /// Users in lists under way.
    listed: usize,
    lists: usize,
    lists_waiting: VecDeque<(Ticket, Option<BackendId>)>,
    /// The requests that the settings are being read for. Later ones are in `clients_waiting`.
    reading: Vec<Ticket>,
    clients_waiting: Vec<Ticket>,
    count: Count,
    counts: usize,
    asks: usize,
    asks_waiting: VecDeque<(Ticket, Option<usize>)>,
    /// Each thread that makes a report holds a clone.
    reporters: Arc<()>,
    /// Each thread that probes backends holds a clone.
    probes: Arc<()>,
}

impl Jobs {
    pub(super) fn new(setup: &Setup, mailbox: Arc<Mailbox<Message>>) -> Jobs {
        Jobs {
            daemon: Arc::clone(&setup.daemon),
            configured: Arc::clone(&setup.configured),
            mailbox,
            listed: 0,
            lists: 0,
            lists_waiting: VecDeque::new(),
            reading: Vec::new(),
            clients_waiting: Vec::new(),
            count: Arc::clone(&setup.count),
            counts: 0,
            asks: 0,
            asks_waiting: VecDeque::new(),
            reporters: Arc::default(),
            probes: Arc::default(),
        }
    }

    /// Begins to list users. [`Message::Users`] follows.
    pub(super) fn list_users(&mut self, ticket: Ticket, backend: Option<BackendId>) {
        self.lists_waiting.push_back((ticket, backend));
        self.begin_lists();
    }

    /// A list was made; there may be room for another now, if it is smaller than it could have been.
    pub(super) fn list_is_made(&mut self, about: usize, users: usize) {
        self.listed = (self.listed + users).saturating_sub(about);
        self.begin_lists();
    }

    /// A list of this many users is no longer in memory.
    pub(super) fn list_is_over(&mut self, users: usize) {
        self.lists -= 1;
        self.listed = self.listed.saturating_sub(users);
        self.begin_lists();
    }

    fn begin_lists(&mut self) {
        let about = usize::try_from(self.daemon.user_table.users()).unwrap_or(usize::MAX);
        while self.lists == 0 || self.listed.saturating_add(about) <= LISTED_MAX {
            let Some((ticket, backend)) = self.lists_waiting.pop_front() else {
                return;
            };
            self.lists += 1;
            self.listed = self.listed.saturating_add(about);
            let user_table = Arc::clone(&self.daemon.user_table);
            let begun = self.begin("admin-users", Message::Failed(ticket), move || {
                Message::Users(ticket, make_list(&user_table, backend, about), about)
            });
            if !begun {
                self.lists -= 1;
                self.listed = self.listed.saturating_sub(about);
            }
        }
    }

    /// [`Message::Sessions`] follows, or [`Message::Failed`]. `false`: too many are being counted.
    pub(super) fn count_sessions(&mut self, ticket: Ticket, whose: Whose) -> bool {
        if self.counts >= COUNTS_MAX {
            return false;
        }
        let count = Arc::clone(&self.count);
        let begun = self.begin("admin-sessions", Message::Failed(ticket), move || {
            let counted = count(&whose);
            Message::Sessions(ticket, whose, counted)
        });
        self.counts += usize::from(begun);
        true
    }

    /// Notes that one count of sessions has ended.
    pub(super) fn sessions_are_counted(&mut self) {
        self.counts -= 1;
    }

    /// [`Message::Counted`] follows, or [`Message::Failed`].
    pub(super) fn ask_cores(&mut self, ticket: Ticket, core: Option<usize>) {
        self.asks_waiting.push_back((ticket, core));
        self.begin_asking();
    }

    /// Notes that one question to the serving cores has ended.
    pub(super) fn cores_have_answered(&mut self) {
        self.asks -= 1;
        self.begin_asking();
    }

    fn begin_asking(&mut self) {
        while self.asks < ASKS_MAX
            && let Some((ticket, core)) = self.asks_waiting.pop_front()
        {
            let daemon = Arc::clone(&self.daemon);
            let begun = self.begin("admin-counted", Message::Failed(ticket), move || {
                let cores = &daemon.cores;
                let counted = match core {
                    Some(core) => cores.counted_by(core),
                    None => cores.counted(),
                };
                let logins = daemon.mail.counts.timer.read(core);
                let queued = daemon.mail.counts.queue_timer.read(core);
                let deliveries = daemon.mail.counts.delivery_timer.read(core);
                let rows = rows::histograms(
                    cores.count() as u64,
                    &counted,
                    &logins,
                    &queued,
                    deliveries.as_ref(),
                );
                Message::Counted(ticket, rows)
            });
            self.asks += usize::from(begun);
        }
    }

    /// Sends what `make` returns as the answer to a query. If too many are being made, the query gets none.
    pub(super) fn report_to_ring<T: serde::Serialize + 'static>(
        &self,
        query: QueryId,
        encoding: AnswerEncoding,
        make: fn(&DaemonHandles) -> T,
    ) {
        if Arc::strong_count(&self.reporters) > REPORTS_MAX {
            return;
        }
        let (daemon, reporter) = (Arc::clone(&self.daemon), Arc::clone(&self.reporters));
        let spawned = threads::spawn("admin-report", Cpus::All, move || {
            let report = serde_json::json!(make(&daemon)).to_string();
            daemon
                .ring
                .send(ring::Message::AnswerQuery(query, encoding.encode(report)));
            drop(reporter);
        });
        if let Err(error) = spawned {
            tracing::error!("cannot start the thread admin-report: {error}");
        }
    }

    /// [`Message::Probed`] follows, or [`Message::Failed`].
    pub(super) fn probe(&self, ticket: Ticket, probe: Probe) {
        let reply = move |result| Message::Probed(ticket, Response::Api(result));
        if Arc::strong_count(&self.probes) > PROBES_MAX {
            let busy = ApiError::TryAgain("too many probes are running".to_owned());
            return self.mailbox.send(reply(Err(busy)));
        }
        let (daemon, running) = (Arc::clone(&self.daemon), Arc::clone(&self.probes));
        self.begin("admin-probe", Message::Failed(ticket), move || {
            let ports = probes::run(&probe, &daemon);
            drop(running);
            reply(ports.map(|ports| serde_json::json!(ports)))
        });
    }

    /// Reads the settings; [`Message::Configured`] follows. A question that comes meanwhile waits for the next read.
    pub(super) fn read_settings(&mut self, ticket: Ticket) {
        self.clients_waiting.push(ticket);
        self.begin_reading();
    }

    /// The configuration was read; returns for whom.
    pub(super) fn settings_are_read(&mut self) -> Vec<Ticket> {
        let done = std::mem::take(&mut self.reading);
        self.begin_reading();
        done
    }

    fn begin_reading(&mut self) {
        if !self.reading.is_empty() || self.clients_waiting.is_empty() {
            return;
        }
        self.reading = std::mem::take(&mut self.clients_waiting);
        let configured = Arc::clone(&self.configured);
        self.begin("admin-names", Message::Configured(None), move || {
            Message::Configured(sandbox::run_unconfined(move || configured()).ok().flatten())
        });
    }

    /// Does it on a thread of its own, and sends what comes of it. False: none can be had, and `failed` was sent.
    fn begin(
        &self,
        name: &str,
        failed: Message,
        work: impl FnOnce() -> Message + Send + 'static,
    ) -> bool {
        let mailbox = Arc::clone(&self.mailbox);
        let spawned = threads::spawn(name, Cpus::All, move || mailbox.send(work()));
        if let Err(error) = &spawned {
            tracing::error!("cannot start the thread {name}: {error}");
            self.mailbox.send(failed);
        }
        spawned.is_ok()
    }
}

fn make_list(user_table: &UserTable, backend: Option<BackendId>, about: usize) -> UserList {
    let snapshot = user_table.snapshot();
    let mut list = UserList::new(Arc::clone(&snapshot), backend, about);
    if !list.matches_nobody() {
        user_table.each_shard(clock::wall(), &snapshot, |users| list.add(users));
        list.sort();
    }
    list
}
