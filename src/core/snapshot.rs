//! What lookups read and rarely changes: backends, hash rings, ring state. One immutable value
//! with a generation; the ring's machine is the only one that makes new ones.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

use super::earlier_rings::EarlierRing;
use super::expiry::Expiry;
use super::half::Half;
use super::hash_ring::HashRing;
use super::pairs::PairRole;
use super::{BackendSlot, TagId, UserHash, UserKey, Wall};
use crate::home_records::HomeRecords;
use crate::homes::HomesState;
use crate::locators::Locators;
use crate::placement_rules::RulesGate;
use crate::records::Records;
use crate::user_hash::Template;
use crate::users::Entry;
use homing_wire::dns_name::DnsName;
use homing_wire::identity::BackendId;
use homing_wire::ring::{Drain, MINOR, MemberId};

/// One backend as lookups see it.
#[derive(Clone, Debug)]
pub struct BackendView {
    /// The backend's identity.
    pub id: BackendId,
    /// Where the backend is now. `None`: it is a named backend without an address.
    pub locator: Option<IpAddr>,
    /// Host name the backend was configured by.
    pub name: Option<Box<str>>,
    /// `\tproxy_refresh=<n>\thost=<locator>`, or with host name and `hostip`: what a reply gets
    /// appended (docs/protocol/login.md, the appended fields). Empty without a locator.
    pub suffix: Box<[u8]>,
    /// What an operator sees of the backend.
    pub shown: BackendState,
}

impl BackendView {
    /// The name that is its identity; `None`: an address is.
    pub fn dns_name(&self) -> Option<DnsName> {
        self.id.dns_name(self.name.as_deref())
    }
}

/// The state of a backend. Lookups need only its role, and whether its logins wait.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BackendState {
    /// Tag whose users it serves.
    pub tag: TagId,
    /// The backend's weight.
    pub weight: u32,
    /// Out of service.
    pub down: bool,
    /// When `down` last changed; 0: never.
    pub last_updown_change: Wall,
    /// When the backend was last ordered to be as it is; 0: the settings say so.
    pub ordered: Wall,
    /// When the backend's users were last forgotten; 0: never.
    pub emptied: Wall,
    /// The backend's role in its pair; `None`: its tag has no standby.
    pub role: Option<PairRole>,
    /// The backend's tag changes between primaries and standby, or its locator is not confirmed: all logins wait.
    pub is_switching: bool,
    /// The backend is down, and a flush moves its users on request: their logins wait for that.
    pub is_evacuating: bool,
    /// `backend disable` has left users at the backend. They get no login there.
    pub refuses_logins: bool,
    /// The backend's tag has a `promote_command`, which has not succeeded for it. It runs no mail server.
    pub is_dormant: bool,
}

/// Tags by name. The hash is seeded, so that nobody can choose names that collide.
pub type TagIds = HashMap<Box<[u8]>, TagId, ahash::RandomState>;

/// One immutable state of everything that lookups share.
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// Counts up with every published snapshot.
    pub generation: u64,
    /// The ring was complete at least once since start.
    pub handshaked: bool,
    /// All proxies agree on the backends, or this one is a half.
    pub synced: bool,
    /// This proxy is one of two, serves without the other, and changes nobody's place.
    pub half: Option<Half>,
    /// Some proxy has lost a neighbour, and no other has taken its place as far as we know. Lookups go on.
    pub open: bool,
    /// When `synced` last changed; `None`: never.
    pub sync_since: Option<Wall>,
    /// There is no right: nobody to ask whether a user's assignment still holds.
    pub alone: bool,
    /// A proxy is connected: the ring's machine hears about every change of a user.
    pub tell: bool,
    /// This proxy is not handshaked, but a Homing proxy that is can be asked for users we do not know.
    pub asks: bool,
    /// Whether the placement rules of the other proxies let this one serve.
    pub rules_gate: RulesGate,
    /// The placement rules by which this process has last served, for the disk. `None`: it has not served yet.
    pub served_rules: Option<Arc<[homing_wire::ring::PlacementRule]>>,
    /// Lowest protocol minor version in the ring.
    pub ring_min_version: u32,
    /// Expiry times of users.
    pub expiry: Expiry,
    /// `director_username_hash`.
    pub username_hash: Arc<Template>,
    /// First byte of `auth_master_user_separator`.
    pub master_user_separator: Option<u8>,
    /// The backends by slot; `None`: no backend has this slot.
    pub backends: Arc<[Option<BackendView>]>,
    /// The locators of `backends`, by id.
    pub locators: Locators,
    /// The hash ring of each tag.
    pub rings: Arc<[HashRing]>,
    /// The hash rings of lost proxies that differ from `rings`, oldest first. Empty as a rule.
    pub earlier_rings: Arc<[EarlierRing]>,
    /// Tags by name; without the empty one.
    pub tags: Arc<TagIds>,
    /// Backends that were removed, and when.
    pub gone: Arc<[(BackendId, Wall)]>,
    /// Backends that are being flushed.
    pub flushing: Arc<[BackendId]>,
    /// Backends that are being drained, or were.
    pub drains: Arc<[Drain]>,
    /// Suspended users, and tags that have failed over.
    pub records: Arc<Records>,
    /// The homes that Homing has changed.
    pub home_records: Arc<HomeRecords>,
    /// Whether the proxies agree on their user maps.
    pub homes: HomesState,
    /// A neighbour's clock differed from this proxy's when it last had one. For the disk.
    pub clocks_differ: bool,
    /// The other proxy of two, if it may be serving as a half. For the disk.
    pub partner: Option<MemberId>,
}

/// How the ring is; what of a snapshot changes without the backends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RingState {
    /// [`Snapshot::handshaked`].
    pub handshaked: bool,
    /// [`Snapshot::synced`].
    pub synced: bool,
    /// [`Snapshot::open`].
    pub open: bool,
    /// [`Snapshot::sync_since`].
    pub sync_since: Option<Wall>,
    /// [`Snapshot::alone`].
    pub alone: bool,
    /// [`Snapshot::tell`].
    pub tell: bool,
    /// [`Snapshot::asks`].
    pub asks: bool,
    /// [`Snapshot::rules_gate`].
    pub rules_gate: RulesGate,
    /// [`Snapshot::ring_min_version`].
    pub min_version: u32,
}

impl RingState {
    /// The state of a proxy without others.
    pub fn alone() -> RingState {
        RingState {
            handshaked: true,
            synced: true,
            open: false,
            sync_since: None,
            alone: true,
            tell: false,
            asks: false,
            rules_gate: RulesGate::Open,
            min_version: MINOR,
        }
    }

    /// The state of a proxy that starts now. `is_ring`: there are others, which it has not met yet.
    pub fn at_start(is_ring: bool, now: Wall) -> RingState {
        RingState {
            handshaked: !is_ring,
            synced: !is_ring,
            sync_since: (!is_ring).then_some(now),
            ..RingState::alone()
        }
    }

    /// The ring state of a snapshot.
    pub fn of(snapshot: &Snapshot) -> RingState {
        RingState {
            handshaked: snapshot.handshaked,
            synced: snapshot.synced,
            open: snapshot.open,
            sync_since: snapshot.sync_since,
            alone: snapshot.alone,
            tell: snapshot.tell,
            asks: snapshot.asks,
            rules_gate: snapshot.rules_gate,
            min_version: snapshot.ring_min_version,
        }
    }
}

/// Numbers tag names from 1 in their order; 0 is the empty tag.
pub fn tag_ids<'a>(names: impl Iterator<Item = &'a [u8]>, hasher: ahash::RandomState) -> TagIds {
    let mut tags = TagIds::with_hasher(hasher);
    for (name, tag) in names.zip(1..=u16::MAX) {
        tags.insert(Box::from(name), TagId(tag));
    }
    tags
}

impl Snapshot {
    /// Whether the ring has closed, or has become complete for the first time. Users may have moved unheard of.
    pub fn has_closed_since(&self, earlier: &Snapshot) -> bool {
        earlier.open && !self.open || !earlier.handshaked && self.handshaked
    }

    /// The hash ring's backend for a user; `None` when its tag has no usable backend.
    pub fn choose(&self, key: UserKey) -> Option<BackendSlot> {
        self.rings.get(usize::from(key.tag.0))?.lookup(key.hash)
    }

    /// The backend of a user without an entry: where a lost proxy may have left her process, or else the hash ring's.
    #[inline]
    pub fn place(&self, key: UserKey) -> Option<BackendSlot> {
        let mut earlier = self.earlier_rings.iter();
        (earlier.find_map(|ring| ring.open_backend(key))).or_else(|| self.choose(key))
    }

    /// Whether this proxy is a half, and the other one may have this user elsewhere. `known`: the user's live entry.
    #[inline]
    pub(crate) fn half_doubts(&self, known: Option<&Entry>, key: UserKey) -> bool {
        let half = self.half.as_ref();
        half.is_some_and(|half| half.doubts(known, key, self))
    }

    /// Whether `slot` names a backend.
    pub fn has_backend(&self, slot: BackendSlot) -> bool {
        matches!(self.backends.get(usize::from(slot.0)), Some(Some(_)))
    }

    /// Whether `slot` names a backend that may have users. Of a tag with a standby only one side may.
    #[inline]
    pub fn serves(&self, slot: BackendSlot) -> bool {
        let backend = self.backend(slot);
        backend.is_some_and(|it| PairRole::serves(it.shown.role))
    }

    /// Whether `slot` names a backend of the other side.
    pub fn is_idle(&self, slot: BackendSlot) -> bool {
        self.has_backend(slot) && !self.serves(slot)
    }

    /// See [`BackendState::is_switching`].
    #[inline]
    pub fn is_switching(&self, slot: BackendSlot) -> bool {
        self.backend(slot).is_some_and(|it| it.shown.is_switching)
    }

    /// See [`BackendState::refuses_logins`].
    #[inline]
    pub fn refuses_logins(&self, slot: BackendSlot) -> bool {
        self.backend(slot).is_some_and(|it| it.shown.refuses_logins)
    }

    /// The host name of a backend, if it was configured by one.
    pub fn host_name(&self, backend: BackendId) -> Option<Box<str>> {
        let mut backends = self.backends.iter().flatten();
        backends.find(|it| it.id == backend)?.name.clone()
    }

    /// The name of each backend's tag; empty for none.
    pub fn tags_by_backend(&self) -> BTreeMap<BackendId, &[u8]> {
        let names = BTreeMap::from_iter(self.tags.iter().map(|(name, tag)| (*tag, &**name)));
        let name = |tag: TagId| names.get(&tag).copied().unwrap_or_default();
        let backends = self.backends.iter().flatten();
        backends
            .map(|backend| (backend.id, name(backend.shown.tag)))
            .collect()
    }

    /// The backend at `slot`.
    pub fn backend(&self, slot: BackendSlot) -> Option<&BackendView> {
        self.backends.get(usize::from(slot.0))?.as_ref()
    }

    /// The tag called `name`; `None` when no backend ever had it.
    pub fn tag(&self, name: &[u8]) -> Option<TagId> {
        if name.is_empty() {
            return Some(TagId(0));
        }
        self.tags.get(name).copied()
    }

    /// Whether all proxies agree on the backends, and none of these has the tag called `name`, in service or not:
    /// waiting helps nobody who has it. Without any backend it is not the tag that is wrong.
    pub fn lacks_tag(&self, name: &[u8]) -> bool {
        let tag = self.tag(name);
        let mut tags = self.backends.iter().flatten().map(|it| it.shown.tag);
        let has_backends = tags.clone().next().is_some();
        self.handshaked && self.synced && has_backends && !tags.any(|it| Some(it) == tag)
    }

    /// How many tags there are, the empty one included.
    pub fn tag_count(&self) -> usize {
        self.tags.len() + 1
    }

    /// Everything that a user with this hash may be known as: it may have any tag.
    pub fn keys_of(&self, hash: UserHash) -> impl Iterator<Item = UserKey> + use<> {
        let tags = u16::try_from(self.tag_count()).unwrap_or(u16::MAX);
        (0..tags).map(TagId).map(move |tag| UserKey { tag, hash })
    }

    /// All proxies agree, and the ring is closed.
    pub fn is_whole(&self) -> bool {
        self.synced && !self.open
    }

    /// The ring's state in the words of Dovecot's log.
    pub fn ring_state(&self, now: Wall) -> String {
        match self.sync_since {
            None => "Ring has never been synced".to_owned(),
            Some(since) => {
                let synced = if self.is_whole() {
                    "synced"
                } else {
                    "not synced"
                };
                format!("Ring {synced} for {} secs", now.0.saturating_sub(since.0))
            }
        }
    }
}
