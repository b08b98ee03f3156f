//! The thread that writes the file. It may wait for a disk as long as the disk likes: only an operator's
//! change and the end of the process wait for it, and only for a while.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use crossbeam::channel::{Receiver, RecvTimeoutError, Sender, bounded, unbounded};

use super::disabled::DisabledFile;
use super::disk::{DiskAccess, StateDisk};
use super::homes::HomesFile;
use super::records::RecordsFile;
use super::rules::write_rules;
use super::saver::{OnSaved, SaveError, StateSaver};
use super::write::write;
use crate::messages::health::{self, HealthHandle};
use crate::messages::ring;
use crate::ring_history::RingHistory;
use homing_core::Mono;
use homing_core::home_records::HomeRecords;
use homing_core::log_limit::{LogLimit, left_out};
use homing_core::records::Records;
use homing_core::ring::Input;
use homing_core::state::Head;
use homing_os::clock;
use homing_os::mailbox::Mailbox;
use homing_os::pause::{PauseRequest, Paused, pause};
use homing_os::store::Store;
use homing_os::threads::{self, Cpus};
use homing_user_table::UserTable;
use homing_wire::ring::PlacementRule;
use homing_wire::words::counted;

/// How long the end waits for the last file.
const END_LIMIT: Duration = Duration::from_secs(10);

/// After a failed write of the records the next one is tried this soon. Operators wait for it.
const RECORDS_RETRY: Duration = Duration::from_secs(1);

/// How often the disk is checked. Writes alone would show a fault, or its end, only after `state_interval`.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// After a file the disk rests for this many times as long before moves cause the next one, and for [`LEAST_REST`].
const REST_FACTOR: u64 = 9;
const LEAST_REST: Duration = Duration::from_millis(500);

/// How long a save waits for the health thread, which is never busy for long.
const MARKS_LIMIT: Duration = Duration::from_secs(2);

/// Where the state is written.
#[derive(Debug)]
pub struct Setup {
    /// The folder of `state_path`.
    pub store: Store,
    /// The settings in force, and the partner that the file names. The time in it does not count.
    pub head: Head,
    /// See [`super::SavedUsers::settled`].
    pub settled: Arc<AtomicBool>,
}

pub(super) enum Message {
    /// An operator has changed backends.
    Save(OnSaved),
    Reloaded,
    /// The snapshot has records, or a partner, that are not on disk.
    Records,
    PauseRequest(PauseRequest),
    Leave(Sender<()>),
}

#[derive(Debug, Default)]
struct Counts {
    written: AtomicU64,
    failed: AtomicU64,
    /// When the last file was written; 0: never.
    last: AtomicU64,
}

/// The thread, as seen by control.
pub struct StateThread {
    mailbox: Sender<Message>,
    counts: Arc<Counts>,
}

impl StateThread {
    /// Starts it, if there is something to do for it.
    pub fn start(
        setup: Option<Setup>,
        user_table: &Arc<UserTable>,
        health: &Arc<HealthHandle>,
        ring: Arc<Mailbox<ring::Message>>,
        disk: &Arc<StateDisk>,
        saver: &StateSaver,
        history: &Arc<RingHistory>,
    ) -> Option<StateThread> {
        let setup = setup?;
        let (mailbox, messages) = unbounded();
        let counts = Arc::new(Counts::default());
        let writer = Writer {
            records_file: RecordsFile::new(&setup.store),
            disabled_file: DisabledFile::new(&setup.store, history),
            setup,
            user_table: Arc::clone(user_table),
            health: Arc::clone(health),
            counts: Arc::clone(&counts),
            limit: LogLimit::rare(),
            disk: Arc::clone(disk),
            ring,
            homes_file: HomesFile::default(),
            saved_rules: None,
            rested: clock::mono(),
        };
        saver.attach(mailbox.clone());
        let own = mailbox.clone();
        // A thread that is not there needs not know.
        let wake = move || drop(own.send(Message::Records));
        user_table.homes.attach_writer(Arc::new(wake));
        if let Err(error) = threads::spawn("state", Cpus::All, move || writer.serve(&messages)) {
            tracing::error!("state: will not be written: {error}");
        }
        Some(StateThread { mailbox, counts })
    }

    /// Wakes the thread, which plans its next write by the new `state_interval`.
    pub fn reloaded(&self) {
        // A thread that is not there needs not know.
        let _ = self.mailbox.send(Message::Reloaded);
    }

    /// Writes nothing while the guard is there, since another process may be about to. `None`: it is writing, and
    /// not done after ten seconds and the time for this number of `users`.
    pub fn rest(&self, users: u64) -> Option<Paused> {
        let (message, asked) = pause();
        // A thread that is not there does not write.
        let _ = self.mailbox.send(Message::PauseRequest(message));
        asked.wait(END_LIMIT + super::time_for_users(users))
    }

    /// The process ends: writes once more. Waits for that, ten seconds at most.
    pub fn leave(&self) {
        let (sender, receiver) = bounded(1);
        if self.mailbox.send(Message::Leave(sender)).is_ok()
            && receiver.recv_timeout(END_LIMIT) == Err(RecvTimeoutError::Timeout)
        {
            let limit = END_LIMIT.as_secs();
            tracing::error!(
                "state: could not be written within {limit} s, the file is an older one"
            );
        }
    }

    /// One line for the log.
    pub fn summary(&self) -> String {
        let count = |count: &AtomicU64| count.load(Ordering::Relaxed);
        let Counts {
            written,
            failed,
            last,
        } = &*self.counts;
        let (written, failed, last) = (count(written), count(failed), count(last));
        format!("state: written={written} failed={failed} last={last}")
    }
}

struct Writer {
    setup: Setup,
    user_table: Arc<UserTable>,
    health: Arc<HealthHandle>,
    counts: Arc<Counts>,
    limit: LogLimit,
    disk: Arc<StateDisk>,
    ring: Arc<Mailbox<ring::Message>>,
    records_file: RecordsFile,
    homes_file: HomesFile,
    disabled_file: DisabledFile,
    /// The placement rules that this process has written.
    saved_rules: Option<Arc<[PlacementRule]>>,
    /// The earliest time for a file that only moves ask for.
    rested: Mono,
}

impl Writer {
    fn serve(mut self, messages: &Receiver<Message>) {
        self.disabled_file.load();
        let mut due = self.next();
        loop {
            if self.has_disk_recovered() {
                due = due.map(|_| clock::mono());
            }
            // No other proxy knows of the move. After a crash the user would be sent back, away from her processes.
            if self.user_table.homes.has_unsaved_move() && self.user_table.snapshot().alone {
                due = due.map(|due| due.min(self.rested));
            }
            // A restart must wait for a new partner, and for no former one.
            if self.user_table.snapshot().partner != self.setup.head.partner {
                // The log and the status have the error.
                let _ = self.write(false);
            }
            let pause = match self.save_records(false) {
                true => CHECK_INTERVAL,
                false => RECORDS_RETRY,
            };
            let left = due.map(|due| Duration::from_nanos(due.since(clock::mono())));
            match messages.recv_timeout(left.map_or(pause, |left| left.min(pause))) {
                Ok(Message::Reloaded) => due = self.next(),
                Ok(Message::Records) => {}
                Ok(Message::Save(on_saved)) => on_saved(self.save_change()),
                Ok(Message::PauseRequest(rest)) => {
                    // The next process reads them from the file, and would not start with a damaged one.
                    self.save_records(true);
                    rest.take();
                    due = self.next();
                }
                Ok(Message::Leave(done)) => {
                    // The next start may be that of a release without the journal.
                    self.save_records(self.records_file.has_journal());
                    // The log has the error.
                    let _ = self.write(true);
                    // Anyone who waits may have given up.
                    let _ = done.send(());
                    return;
                }
                Err(RecvTimeoutError::Timeout) if due.is_none_or(|it| clock::mono() < it) => {}
                Err(RecvTimeoutError::Timeout) => {
                    // The log and the status have the error.
                    let _ = self.write(false);
                    due = self.next();
                }
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    /// Checks the disk. True: it was full or read-only at the last check, and is not now.
    fn has_disk_recovered(&self) -> bool {
        let store = &self.setup.store;
        let error = self
            .disk
            .watch(store, clock::mono(), || store.check_disk())
            .err();
        let had_failed = self
            .disk
            .note(DiskAccess::Check, &self.setup.store, error.as_ref());
        had_failed && error.is_none()
    }

    /// Writes the records if they have changed, and with `again` all of them if there are any. False: that has failed.
    fn save_records(&mut self, again: bool) -> bool {
        // The homes first: a user must not be resumed on disk before the new home is there.
        let snapshot = self.user_table.snapshot();
        let (disk, store) = (Arc::clone(&self.disk), self.setup.store.clone());
        disk.watch(&store, clock::mono(), || {
            let has_homes = self.save_homes(&snapshot.home_records);
            let has_records = self.save_other_records(&snapshot.records, again);
            let saved = self.disabled_file.save().map(|()| None);
            let has_disabled = self.report(DiskAccess::WriteDisabled, ".disabled", saved);
            let has_rules = self.save_rules(snapshot.served_rules.as_ref());
            has_rules && has_records && has_homes && has_disabled
        })
    }

    fn save_rules(&mut self, rules: Option<&Arc<[PlacementRule]>>) -> bool {
        let Some(rules) = rules.filter(|rules| self.saved_rules.as_ref() != Some(rules)) else {
            return true;
        };
        let saved = write_rules(&self.setup.store, rules);
        self.saved_rules = saved.is_ok().then(|| Arc::clone(rules));
        self.report(DiskAccess::WriteRules, ".rules", saved.map(|()| None))
    }

    fn save_homes(&mut self, records: &Arc<HomeRecords>) -> bool {
        let saved = self.homes_file.save(&self.setup.store, records);
        let news =
            saved.map(|has_changed| has_changed.then(|| Input::HomesSaved(records.version())));
        self.report(DiskAccess::WriteHomes, ".homes or its stamp file", news)
    }

    fn save_other_records(&mut self, records: &Records, again: bool) -> bool {
        let is_due = self.records_file.is_behind(records) || again && records.line_count() > 0;
        let saved = match (is_due, again) {
            (false, _) => Ok(()),
            (true, true) => self.records_file.rewrite(records),
            (true, false) => self.records_file.save(records),
        };
        let news = saved.map(|()| is_due.then(|| Input::RecordsSaved(records.version())));
        self.report(DiskAccess::WriteRecords, ".records", news)
    }

    /// Gives the result of saving records to the status, and to the ring or the log. Returns whether they are saved.
    fn report(
        &mut self,
        access: DiskAccess,
        suffix: &str,
        news: io::Result<Option<Input<'static>>>,
    ) -> bool {
        let store = &self.setup.store;
        self.disk.note(access, store, news.as_ref().err());
        let is_saved = news.is_ok();
        match news {
            Ok(Some(input)) => self.ring.send(ring::Message::Input(input)),
            Ok(None) => {}
            Err(error) => {
                if let Some(more) = self.limit.allow(clock::mono()) {
                    let more = left_out(more);
                    tracing::error!("state: {store}{suffix} cannot be written: {error}{more}");
                }
            }
        }
        is_saved
    }

    fn next(&self) -> Option<Mono> {
        let nanos = clock::nanos(self.user_table.config().load().state_interval);
        (nanos > 0).then(|| clock::mono().after(nanos))
    }

    /// Writes the state file once the marks show the operator's change. Without its mark, health would enable a
    /// disabled backend after a restart.
    fn save_change(&mut self) -> Result<(), SaveError> {
        let (published, has_published) = bounded(1);
        self.health.send(health::Message::PublishMarks(published));
        let marks = has_published.recv_timeout(MARKS_LIMIT);
        self.write(false)?;
        marks.map_err(|_| SaveError::NoMarks)
    }

    /// Writes the state file. `last`: the process ends.
    fn write(&mut self, last: bool) -> Result<(), SaveError> {
        self.user_table.homes.begin_state_file();
        // The file has users that we do not know yet, and nobody else may.
        let snapshot = self.user_table.snapshot();
        if !snapshot.handshaked || !self.setup.settled.load(Ordering::Acquire) {
            tracing::debug!("state: not written, no ring was found yet");
            return Err(SaveError::NotJoined);
        }
        // After a failure the interval or the disk's recovery brings the next attempt.
        self.setup.head.partner = snapshot.partner;
        let begun = clock::mono();
        let head = self.setup.head.at(clock::wall());
        let store = &self.setup.store;
        let marks = self.health.marks();
        let written = self.disk.watch(store, begun, || {
            write(store, &head, &self.user_table, &marks)
        });
        let ended = clock::mono();
        self.rested = ended.after((REST_FACTOR * ended.since(begun)).max(clock::nanos(LEAST_REST)));
        let had_failed = self
            .disk
            .note(DiskAccess::WriteState, store, written.as_ref().err());
        match written {
            Ok(users) => {
                let took = ended.since(begun) / 1_000_000;
                self.counts.written.fetch_add(1, Ordering::Relaxed);
                self.counts.last.store(clock::real().0, Ordering::Relaxed);
                if had_failed {
                    tracing::info!(
                        "state: written again, {users} in {took} ms",
                        users = counted(users, "user")
                    );
                } else {
                    tracing::debug!("state: {users} users written in {took} ms");
                }
                Ok(())
            }
            Err(error) => {
                self.counts.failed.fetch_add(1, Ordering::Relaxed);
                if last {
                    let since = match self.counts.last.load(Ordering::Relaxed) {
                        0 => "since the start".to_owned(),
                        last => format!("in the last {} s", clock::real().0.saturating_sub(last)),
                    };
                    tracing::error!(
                        "state: {store} cannot be written at the end: {error}. Changes made {since} are \
                         lost, unless another proxy has them"
                    );
                } else if let Some(more) = self.limit.allow(clock::mono()) {
                    let more = left_out(more);
                    tracing::error!("state: {store} cannot be written: {error}{more}");
                }
                let path = store.to_string();
                Err(SaveError::Disk { path, error })
            }
        }
    }
}
