//! One proxy: the real machine of the ring, a real user table, and lookup cores between them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use homing_core::admission::has_room;
use homing_core::home_records::HomeRecords;
use homing_core::homes::LocalHomes;
use homing_core::parking::Parking;
use homing_core::records::Records;
use homing_core::registry::LoginScope;
use homing_core::ring::{ConnId, Limits, LocalProxy, Now, Ring, Table, Tls};
use homing_core::snapshot::Snapshot;
use homing_core::snapshot_builder::{Config, Seed, SnapshotBuilder};
use homing_core::user_hash::Template;
use homing_core::users::{Decision, Note, SHARDS, Shard, shard_of};
use homing_core::{DelayReason, Mono, Refusal, UserHash, UserKey, Via, Wall};
use homing_wire::identity::BackendId;
use homing_wire::ring::MemberId;

use crate::beside::{Beside, Found};
use crate::bugs::Before;
use crate::homes::HomesWriter;
use crate::net::LinkId;
use crate::options::{Options, SECOND};
use crate::past::Memory;
use crate::registry::SimRegistry;
use crate::sessions::User;
use crate::world::At;

/// Parts of a sweep.
pub const SWEEP_STEPS: usize = 8;

/// The year 2027.
const WALL_START: u64 = 1_800_000_000;

pub struct Node {
    pub id: MemberId,
    /// Counts the processes that were started here.
    pub boot: u32,
    pub booted_at: u64,
    pub process: Option<Process>,
    pub paused_until: u64,
    /// The machine has no power: its kernel does not answer either.
    pub dark: bool,
    /// Nanoseconds that its wall clock is off.
    pub skew: i64,
    /// Nanoseconds for which all its clocks have stood still, as in a paused virtual machine.
    pub stood_still: u64,
    /// The load balancer sends it no clients.
    pub is_out_of_rotation: bool,
    /// What the next process finds on the disk.
    pub memory: Option<Memory>,
    /// The partner that the state file names.
    pub saved_partner: Option<MemberId>,
    pub records_file: Option<Vec<u8>>,
    pub homes_file: Option<Vec<u8>>,
    /// In a ring of names, once a process has been started here.
    pub pod: Option<crate::named_ring::ProxyPod>,
}

pub struct Process {
    pub ring: Ring,
    pub table: SimTable,
    pub cores: Vec<Core>,
    /// What lookup cores tell the control core; bounded.
    pub notes: VecDeque<UserKey>,
    pub draining: bool,
    /// Shards of notes for which there was no room.
    pub lost: BTreeSet<usize>,
    pub tick_at: Option<u64>,
    /// Ticks that came at one and the same time.
    pub ticks: u32,
    pub links: BTreeMap<ConnId, (LinkId, usize)>,
    pub dials: BTreeSet<ConnId>,
    pub kicks: BTreeMap<UserKey, u64>,
    pub flushes: BTreeMap<UserKey, u64>,
    /// Steps of the present sweep, and the order of its parts.
    pub sweep_at: usize,
    pub sweep_order: [usize; SWEEP_STEPS],
    /// Up to when users could expire as the present sweep began.
    pub sweep_horizon: Wall,
    /// Since when a user is weak, and being killed, as seen from outside.
    pub flags: BTreeMap<UserKey, Flags>,
    /// When it has learnt that a user is on two backends. Such a user may be held from then on.
    pub conflicts: BTreeSet<(UserHash, u64)>,
    pub paused_since: Option<u64>,
    /// With fencing: what the mail threads read of the lease, in simulated time.
    pub lease_end: u64,
    /// For bugs that are put in.
    pub before: Before,
    /// The records are being written.
    pub is_saving: bool,
    pub homes_writer: HomesWriter,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Flags {
    pub weak: Option<u64>,
    pub killing: Option<u64>,
}

pub struct Core {
    /// Generation with which all that wait were last tried.
    pub tried: u64,
    pub parking: Parking<Waiting>,
}

/// A lookup that waits.
#[derive(Clone, Copy, Debug)]
pub struct Waiting {
    pub user: usize,
}

/// The user table with one thread: what `shell` has behind locks.
pub struct SimTable {
    pub shards: Vec<Shard>,
    pub snapshot: Arc<Snapshot>,
    /// A snapshot was published that the cores have not been told about.
    pub fresh: bool,
    /// Since then not all notes were told that may be older.
    pub behind: bool,
    pub touched: Vec<usize>,
    pub users: u64,
    pub limit: u64,
    pub stale: Option<u64>,
    /// Which backend a slot last stood for.
    pub slots: BTreeMap<usize, BackendId>,
    /// Users on a slot that stands for another backend now.
    pub misfiled: Option<String>,
    /// What each lookup core reads.
    pub read: Vec<Arc<Snapshot>>,
    pub beside: Beside,
    pub registry: SimRegistry,
    pub unclosed: crate::processes::Unclosed,
    /// Whether a session is left. It is kept only where placement rules are simulated.
    pub has_sessions: bool,
    /// Users whose sessions late kicks have not ended yet, by the serials of the kicks.
    pub ending: BTreeMap<u64, UserHash>,
    /// Backends whose sessions the proxy is to end, with their keys in `ending`.
    pub ended_backends: Vec<(u64, BackendId)>,
    pub homes: LocalHomes,
    /// Whose sessions the proxy is to end.
    pub ended_mailboxes: BTreeSet<Vec<u8>>,
    /// The users whose delivery a scenario keeps open. `None`: the proxy has no listener for deliveries.
    pub deliveries: Option<BTreeSet<UserHash>>,
}

impl SimTable {
    /// Something is done to one shard, S4 holds before and after, and the users are counted.
    pub fn touch<R>(&mut self, shard: usize, action: impl FnOnce(&mut Shard) -> R) -> R {
        self.touched.push(shard);
        let before = self.shards[shard].len() as u64;
        let result = action(&mut self.shards[shard]);
        self.shards[shard].check_invariants(shard);
        self.users = self.users - before + self.shards[shard].len() as u64;
        result
    }

    /// As `UserTable::login` does it: a new user is only created with the newest snapshot.
    pub fn login(&mut self, core: usize, user: User, wall: Wall) -> Found {
        loop {
            let snapshot = Arc::clone(&self.read[core]);
            let Some(key) = Process::key(&snapshot, user.hash, user.tag) else {
                return Found {
                    key: None,
                    note: Note::None,
                    decision: Decision::Wait(DelayReason::NoBackend),
                    created: false,
                    snapshot,
                };
            };
            let current = self.snapshot.generation;
            let room = self.room();
            let mut stale = false;
            let login = self.touch(shard_of(key.hash), |shard| {
                shard.login(Via::Proxy, key, wall, &snapshot, || {
                    stale = current != snapshot.generation;
                    if stale { Err(Refusal::TableFull) } else { room }
                })
            });
            if stale {
                self.read[core] = Arc::clone(&self.snapshot);
                continue;
            }
            return Found {
                key: Some(key),
                note: login.note,
                decision: login.decision,
                created: login.created,
                snapshot,
            };
        }
    }

    /// S6: a slot means another backend only when no user names it any more.
    fn check_slots(&mut self) {
        for (slot, view) in self.snapshot.backends.iter().enumerate() {
            let Some(view) = view else { continue };
            let before = self.slots.insert(slot, view.id);
            if before.is_none_or(|before| before == view.id) {
                continue;
            }
            let users = |shard: &Shard| shard.users_per_backend().get(slot).copied().unwrap_or(0);
            let left: u32 = self.shards.iter().map(users).sum();
            if left > 0 {
                self.misfiled = Some(format!(
                    "slot {slot} of {before:?} has {left} users and is {}",
                    view.id
                ));
            }
        }
    }
}

impl Table for SimTable {
    fn publish(&mut self, snapshot: &Arc<Snapshot>) {
        let (old, new) = (self.snapshot.generation, snapshot.generation);
        if new <= old {
            self.stale = Some(new);
        }
        self.looked();
        let previous = std::mem::replace(&mut self.snapshot, Arc::clone(snapshot));
        if !Arc::ptr_eq(&previous.backends, &snapshot.backends) {
            self.kick_logins(LoginScope::Misplaced(None));
        }
        self.fresh = true;
        self.behind = true;
        self.check_slots();
        self.looked();
    }

    fn is_caught_up(&self) -> bool {
        !self.behind
    }

    fn with<R>(&mut self, shard: usize, action: impl FnOnce(&mut Shard) -> R) -> R {
        let result = self.touch(shard, action);
        self.looked();
        result
    }

    fn proxy(&mut self) -> &mut impl LocalProxy {
        self
    }

    fn room(&self) -> Result<(), Refusal> {
        has_room(self.users, self.limit)
    }
}

impl Node {
    pub fn new(id: MemberId, skew: i64) -> Node {
        Node {
            id,
            boot: 0,
            booted_at: 0,
            process: None,
            paused_until: 0,
            dark: false,
            skew,
            stood_still: 0,
            is_out_of_rotation: false,
            memory: None,
            saved_partner: None,
            records_file: None,
            homes_file: None,
            pod: None,
        }
    }

    pub fn at(&self, node: usize) -> At {
        At {
            node,
            boot: self.boot,
        }
    }

    /// The clocks as this machine shows them. Each has a monotonic clock of its own.
    pub fn clocks(&self, now: u64) -> Now {
        let wall = WALL_START * SECOND + now - self.stood_still;
        Now {
            mono: Mono(self.mono(now)),
            wall: Wall(wall.saturating_add_signed(self.skew) / SECOND),
            date: Wall(wall.saturating_add_signed(self.skew) / SECOND),
        }
    }

    fn offset(&self) -> u64 {
        u64::from(self.id.wire_form().port()) * 77 * SECOND + u64::from(self.boot)
            - self.stood_still
    }

    fn mono(&self, now: u64) -> u64 {
        now + self.offset()
    }

    pub fn simulated(&self, mono: Mono) -> u64 {
        mono.0.saturating_sub(self.offset())
    }
}

pub fn backend_ip(number: usize) -> BackendId {
    BackendId::new(IpAddr::V4(Ipv4Addr::new(
        10,
        0,
        0,
        u8::try_from(number + 1).unwrap(),
    )))
}

pub fn tag_name(tag: usize) -> &'static str {
    ["", "east", "west"][tag]
}

fn proxy(options: &Options) -> SnapshotBuilder {
    let config = Config {
        expire_secs: options.expire_secs,
        username_hash: Arc::new(Template::parse("%Lu", &|_| None).unwrap()),
        master_user_separator: None,
        hasher: ahash::RandomState::with_seeds(1, 2, 3, 4),
    };
    if options.has_pods {
        return crate::pods::proxy(config, options.backends);
    }
    let seeds = (0..options.backends).flat_map(|number| {
        (0..options.tags).map(move |tag| Seed {
            backend: backend_ip(number + 100 * tag),
            name: None,
            tag: tag_name(tag),
            weight: 10 + 5 * u32::try_from(number).unwrap(),
        })
    });
    SnapshotBuilder::new(config, seeds).unwrap()
}

/// The settings of a process that starts now.
pub fn limits(options: &Options, now: Now) -> Limits {
    Limits {
        ping_idle: Duration::from_secs(30),
        ping_max: Duration::from_mins(1),
        kick_delay: Duration::from_secs(2),
        move_limit: Duration::from_secs(30),
        max_parallel_moves: options.max_parallel_moves,
        has_move_limit: options.has_move_limit,
        max_parallel_kicks: 2,
        output_buffer: options.output_buffer,
        flush_script: options.flush_script,
        tls: Tls::Off,
        jitter: now.mono.0.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 20,
    }
}

/// What a process finds when it starts.
#[derive(Clone, Copy)]
pub struct Disk<'a> {
    pub memory: Option<&'a Memory>,
    pub partner: Option<MemberId>,
    pub records: Option<&'a [u8]>,
    pub homes: Option<&'a [u8]>,
}

impl Process {
    pub fn new(
        options: &Options,
        me: MemberId,
        others: &[MemberId],
        disk: Disk<'_>,
        now: Now,
    ) -> Process {
        let limits = limits(options, now);
        let mut proxy = proxy(options);
        let memory = disk.memory;
        if let Some(file) = disk.homes {
            *proxy.change_home_records() = HomeRecords::from_file(file).unwrap();
        }
        if let Some(file) = disk.records {
            *proxy.change_records() = Records::from_file(file).unwrap();
        }
        let mut proxy = proxy.with_standbys(crate::standby::standbys(options));
        if let Some(memory) = memory {
            let (backends, gone) = (&memory.backends, &memory.gone);
            proxy.recall(backends, gone, now.wall).unwrap();
        }
        let partner = disk.partner.filter(|_| options.fencing && !me.is_named());
        let others = others.iter().copied().chain(partner);
        let mut ring = Ring::new(proxy, me, others, limits, now).unwrap();
        if let Some(memory) = memory {
            ring.recall_backends(&memory.backends, memory.gone.clone(), memory.clocks_differ);
            ring.recall_weights(&memory.backends);
        }
        if options.fencing {
            ring.enable_fencing();
        }
        if let Some(partner) = partner {
            ring.recall_partner(partner);
        }
        let snapshot = Arc::clone(ring.snapshot());
        let core = || Core {
            tried: snapshot.generation,
            parking: Parking::default(),
        };
        Process {
            table: SimTable {
                shards: (0..SHARDS).map(|_| Shard::new(0x9e37_79b1)).collect(),
                snapshot: Arc::clone(&snapshot),
                fresh: false,
                behind: false,
                touched: Vec::new(),
                users: 0,
                limit: options.user_limit,
                stale: None,
                slots: BTreeMap::new(),
                misfiled: None,
                read: vec![Arc::clone(&snapshot); options.cores],
                beside: Beside::default(),
                registry: SimRegistry::new(now),
                unclosed: crate::processes::Unclosed::default(),
                has_sessions: false,
                ending: BTreeMap::new(),
                ended_backends: Vec::new(),
                homes: LocalHomes {
                    is_used: options.has_standby || options.has_homes,
                    digest: options.has_homes.then_some(2),
                    has_state_path: true,
                    ..LocalHomes::default()
                },
                ended_mailboxes: BTreeSet::new(),
                deliveries: options.has_clients.then(BTreeSet::new),
            },
            cores: (0..options.cores).map(|_| core()).collect(),
            notes: VecDeque::new(),
            draining: false,
            lost: BTreeSet::new(),
            tick_at: None,
            ticks: 0,
            links: BTreeMap::new(),
            dials: BTreeSet::new(),
            kicks: BTreeMap::new(),
            flushes: BTreeMap::new(),
            sweep_at: 0,
            sweep_horizon: Wall(0),
            sweep_order: std::array::from_fn(|part| part),
            flags: BTreeMap::new(),
            conflicts: BTreeSet::new(),
            paused_since: None,
            lease_end: 0,
            before: Before::default(),
            is_saving: false,
            homes_writer: HomesWriter::default(),
            ring,
        }
    }

    /// The key that this process gives a user; `None`: it never heard about the tag.
    pub fn key(snapshot: &Snapshot, hash: u32, tag: usize) -> Option<UserKey> {
        Some(UserKey {
            tag: snapshot.tag(tag_name(tag).as_bytes())?,
            hash: UserHash(hash),
        })
    }
}
