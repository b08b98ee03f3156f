//! The machine of the ring together with what it works on: the table that serving cores share.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::shared_table::SharedTable;
use crate::ring_tls::Certificates;
use crate::state::{SavedUsers, VoteFile};
use homing_core::pairs::{Standby, Standbys};
use homing_core::ring::{
    Clientele, ConnId, Event, Input, Limits, Now, Output, Recall, Report, RestoredRecords, Ring,
    RingState, Tls, Whereabouts,
};
use homing_core::user_hash::cut_master_user;
use homing_core::{Mono, UserHash, UserKey};
use homing_dovecot::sessions::{DovecotSession, User};
use homing_os::{known_names, random};
use homing_proxy::MailProxy;
use homing_settings::{Config, TagSettings};
use homing_user_table::UserTable;
use homing_user_table::recall::BackendUsers;
use homing_wire::audit::AuditEntry;
use homing_wire::ring::{MemberId, RulesLine};
use homing_wire::upgrade_state::WaitingCommand;
use homing_wire::words::counted;

/// The configuration in the units of the ring's state machine, which cannot read [`Config`] itself.
pub fn limits(config: &Config) -> Limits {
    let number = |number: u32| usize::try_from(number).unwrap_or(usize::MAX);
    Limits {
        ping_idle: config.director_ping_idle_timeout,
        ping_max: config.director_ping_max_timeout,
        kick_delay: config.director_user_kick_delay,
        move_limit: config.move_timeout,
        max_parallel_moves: number(config.director_max_parallel_moves),
        has_move_limit: config.has_move_limit,
        max_parallel_kicks: number(config.director_max_parallel_kicks),
        output_buffer: usize::try_from(config.director_output_buffer_size).unwrap_or(usize::MAX),
        flush_script: config.director_flush_socket.is_some()
            || config.director_flush_command.is_some(),
        tls: tls(config),
        jitter: random::seed(),
    }
}

/// The `standby` of each tag that has one.
pub fn standbys(config: &Config) -> Standbys {
    let standby = |tag: &TagSettings| {
        let standby = Standby {
            backend: tag.standby?,
            is_manual: tag.is_manual,
            promote_limit: tag
                .promote_command
                .as_ref()
                .map(|_| config.health_fence_timeout),
        };
        Some((tag.name.as_bytes().into(), standby))
    };
    config.tags.iter().filter_map(standby).collect()
}

fn tls(config: &Config) -> Tls {
    // No configuration may let named proxies in without proof.
    let has_tls = config.has_ring_tls() || config.has_named_proxies();
    match (has_tls, config.requires_ring_tls()) {
        (false, _) => Tls::Off,
        (true, false) => Tls::Offered,
        (true, true) => Tls::Required,
    }
}

/// What [`super::RingIo`] needs of the machine, so that sockets can be tested with another one.
pub trait Machine {
    /// The state of the ring, for questions.
    fn ring(&self) -> &Ring;

    /// The state of the ring, for an upgrade to save and restore.
    fn ring_mut(&mut self) -> &mut Ring;

    /// Handles one input.
    fn handle(&mut self, input: Input<'_>, now: Now);

    /// What to do since the last call.
    fn take_outputs(&mut self) -> Vec<Output>;

    /// Shows the bytes that wait to be written; they must be taken out.
    fn unwritten(&mut self, each: &mut dyn FnMut(ConnId, &mut Vec<u8>));

    /// When [`Input::Tick`] is due.
    fn next_deadline(&self) -> Option<Mono>;

    /// Whether somebody may be waiting for what other proxies say.
    fn is_awaited(&self) -> bool;

    /// A number for a connection that was accepted.
    fn next_conn(&mut self) -> ConnId;

    /// The certificates for new connections; `None`: they are plain.
    fn certificates(&self) -> Option<Arc<Certificates>>;

    /// Sessions that were there at the start; false: it is too early to place their users.
    fn learn(&mut self, learnt: &[DovecotSession], now: Now) -> bool;

    /// Users that were saved are taken in at once; false: it is too early to say whether they are needed.
    fn recall(&mut self, saved: &mut SavedUsers, now: Now) -> bool;

    /// Whether lookups have got a new snapshot since the last call.
    fn take_published(&mut self) -> bool;

    /// Every note that was there after the last snapshot was published has been told.
    fn caught_up(&mut self, now: Now);

    /// Follows a reload. Open connections keep their certificates.
    fn reloaded(&mut self, config: &Config, certificates: Option<Arc<Certificates>>);

    /// One line for the log.
    fn summary(&self) -> String;

    /// The rows of DIRECTOR-LIST.
    fn report(&self, now: Now) -> Report;

    /// What is known of a user under a tag.
    fn whereabouts(&mut self, hash: UserHash, tag: &[u8], now: Now) -> Option<Whereabouts>;
}

/// False for a witness, which has only listeners for proxies and operators.
pub fn places_users(config: &Config) -> bool {
    !config.is_witness()
}

fn clientele(config: &Config) -> Clientele {
    if config.is_witness() {
        Clientele::Nobody
    } else if config.serves_dovecot() {
        Clientele::Dovecot
    } else {
        Clientele::Direct
    }
}

/// The machine and its table. Knows neither sockets nor clocks.
pub struct Driver {
    ring: Ring,
    table: SharedTable,
    vote_file: Option<VoteFile>,
    certificates: Option<Arc<Certificates>>,
}

impl Driver {
    /// `user_table` must have begun with the ring's first snapshot, and `certificates` be there if the
    /// ring's limits are for TLS. `mail`: the sessions of Homing's own proxy.
    pub fn new(
        ring: Ring,
        user_table: Arc<UserTable>,
        certificates: Option<Arc<Certificates>>,
        mail: Arc<MailProxy>,
    ) -> Driver {
        mail.banned.follow(&ring.snapshot().records);
        Driver {
            ring,
            certificates,
            vote_file: None,
            table: SharedTable {
                clientele: clientele(&user_table.config().current()),
                user_table,
                published: false,
                behind: false,
                mail,
            },
        }
    }

    /// The snapshot and the user table.
    pub fn user_table(&self) -> &Arc<UserTable> {
        &self.table.user_table
    }

    /// This named proxy keeps its vote in `file`. Before the ring thread starts.
    pub fn keep_votes_in(&mut self, file: VoteFile) {
        self.ring.save_votes_on_disk();
        self.vote_file = Some(file);
    }

    pub(super) fn take_vote_file(&mut self) -> Option<VoteFile> {
        self.vote_file.take()
    }

    /// Goes on from the old process of an upgrade, before the first client is accepted. Its lease ends at `lease_end`
    /// of the boot clock. `has_left`: its proxy had left the tier.
    pub fn restore(
        &mut self,
        lease_end: u64,
        records: &RestoredRecords,
        commands: Vec<WaitingCommand>,
        has_left: bool,
    ) {
        self.ring.restore_lease(super::permit::mono_of(lease_end));
        let records = self.ring.restore_records(records, &mut self.table);
        self.table.mail.banned.follow(records);
        self.ring.restore_commands(commands, has_left);
    }

    /// Takes what the old process knew of placement rules, behind [`Driver::restore`].
    pub fn restore_rules(&mut self, lines: &[RulesLine]) {
        self.ring.restore_rules(lines, &mut self.table);
    }

    /// The log names a command as the cause of the sessions that it ends.
    fn note_command(&self, entry: &AuditEntry, elsewhere: Option<MemberId>) {
        let mail = &self.table.mail;
        mail.registry
            .note_command(entry, elsewhere, self.ring.snapshot());
    }
}

fn who(id: Option<MemberId>) -> String {
    id.map_or_else(|| "none".to_owned(), |id| id.to_string())
}

impl Machine for Driver {
    fn ring(&self) -> &Ring {
        &self.ring
    }

    fn ring_mut(&mut self) -> &mut Ring {
        &mut self.ring
    }

    fn handle(&mut self, input: Input<'_>, now: Now) {
        if let Input::Audit(entry) = input {
            self.note_command(entry, None);
        }
        self.ring.handle(input, now, &mut self.table);
    }

    fn caught_up(&mut self, now: Now) {
        if std::mem::take(&mut self.table.behind) {
            // What was held back goes on.
            self.handle(Input::Notes(&[]), now);
        }
    }

    fn take_outputs(&mut self) -> Vec<Output> {
        let outputs = self.ring.take_outputs();
        for output in &outputs {
            if let Output::Event(Event::Audit(proxy, entry)) = output {
                self.note_command(entry, Some(*proxy));
            }
            // Before the event is logged.
            if let Output::Event(Event::Member(proxy, true)) = output
                && let Some(name) = self.ring.members().name(*proxy)
            {
                known_names::learn(name);
            }
        }
        outputs
    }

    fn unwritten(&mut self, each: &mut dyn FnMut(ConnId, &mut Vec<u8>)) {
        for (id, bytes) in self.ring.unwritten() {
            each(id, bytes);
        }
    }

    fn next_deadline(&self) -> Option<Mono> {
        self.ring.next_deadline()
    }

    fn is_awaited(&self) -> bool {
        self.ring.is_awaited()
    }

    fn next_conn(&mut self) -> ConnId {
        self.ring.next_conn()
    }

    fn certificates(&self) -> Option<Arc<Certificates>> {
        self.certificates.clone()
    }

    fn take_published(&mut self) -> bool {
        std::mem::take(&mut self.table.published)
    }

    fn learn(&mut self, learnt: &[DovecotSession], now: Now) -> bool {
        if !self.ring.standing().handshaked {
            return false;
        }
        let snapshot = Arc::clone(self.ring.snapshot());
        let (mut scratch, mut users) = (Vec::new(), 0);
        for DovecotSession { user, backend } in learnt {
            let hash = match user {
                User::Hash(hash) => UserHash(*hash),
                User::Name(name) => {
                    let name = cut_master_user(name, snapshot.master_user_separator);
                    snapshot.username_hash.hash(name, &mut scratch)
                }
            };
            let Some(backend) = self
                .ring
                .backends()
                .find(snapshot.locators.backend_at(*backend))
            else {
                continue;
            };
            let tag = backend.tag;
            let key = UserKey { tag, hash };
            if snapshot.is_idle(backend.slot) {
                self.ring.end_stray_session(key);
                continue;
            }
            let user_table = &self.table.user_table;
            users += usize::from(user_table.learn(key, backend.slot, now.wall, &snapshot));
        }
        tracing::info!(
            "{users} placed by existing sessions",
            users = counted(users, "user")
        );
        true
    }

    fn recall(&mut self, saved: &mut SavedUsers, now: Now) -> bool {
        let user_table = &self.table.user_table;
        let snapshot = Arc::clone(self.ring.snapshot());
        // Before anybody is met: those who start too compare with it what they remember.
        if !saved.users.is_empty() {
            let backends = saved.users.drain(..).filter_map(|(id, users)| {
                let backend = self.ring.backends().find(id)?;
                Some(BackendUsers::new(backend.tag, backend.slot, users))
            });
            saved.taken = user_table.recall(backends.collect(), now.wall, &snapshot);
        }
        match self.ring.recall() {
            Recall::NotYet => return false,
            Recall::Now => {
                if !self.ring.members().are_all_homing() {
                    user_table.tell_remembered();
                }
                tracing::info!("state: {} restored", counted(saved.taken, "user"));
            }
            Recall::Never => {
                tracing::info!("state: not needed, the ring tells of its backends and users");
            }
        }
        saved.settled.store(true, Ordering::Release);
        true
    }

    fn reloaded(&mut self, config: &Config, certificates: Option<Arc<Certificates>>) {
        self.table.clientele = clientele(config);
        self.ring.set_limits(limits(config));
        self.ring.set_standbys(standbys(config));
        self.ring.set_rules(config.placement_rules());
        self.certificates = certificates;
    }

    fn summary(&self) -> String {
        let RingState {
            handshaked,
            synced,
            alone,
            tell,
            min_version,
            ..
        } = self.ring.standing();
        format!(
            "ring: members={} left={} right={} handshaked={handshaked} synced={synced} \
             alone={alone} tell={tell} version={min_version}",
            self.ring.members().iter().count(),
            who(self.ring.left()),
            who(self.ring.right()),
        )
    }

    fn report(&self, now: Now) -> Report {
        self.ring.report(now)
    }

    fn whereabouts(&mut self, hash: UserHash, tag: &[u8], now: Now) -> Option<Whereabouts> {
        let tag = self.ring.snapshot().tag(tag)?;
        let key = UserKey { tag, hash };
        Some(self.ring.whereabouts(key, now, &mut self.table))
    }
}
