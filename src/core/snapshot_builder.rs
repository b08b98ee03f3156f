//! What is decided once for all cores: the backends, and the snapshot that lookups read.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::backends::{Backend, BackendError, Backends, NewBackend};
use super::earlier_rings::{EarlierBackends, EarlierRing};
use super::evidence::LostRing;
use super::expiry::{Expiry, Horizon};
use super::future::at_most_now;
use super::hash_ring::{HashRing, Usable};
use super::home_records::HomeRecords;
use super::homes::HomesState;
use super::ip_text::ip_text;
use super::lookup::suffix;
use super::pairs::{PairRole, Pairs, Standbys, pairs};
use super::records::{RecordKind, Records};
use super::snapshot::{BackendState, BackendView, RingState, Snapshot, TagIds, tag_ids};
use super::state::SavedBackend;
use super::user_hash::Template;
use super::{TagId, Wall};
use crate::locators::Locators;
use homing_wire::identity::BackendId;
use homing_wire::ring::{Drain, MemberId, PlacementRule};

/// What the proxy needs of the settings.
#[derive(Clone, Debug)]
pub struct Config {
    /// `director_user_expire`, in seconds.
    pub expire_secs: u32,
    /// `director_username_hash`.
    pub username_hash: Arc<Template>,
    /// First byte of `auth_master_user_separator`.
    pub master_user_separator: Option<u8>,
    /// Hasher of tag names, seeded at random.
    pub hasher: ahash::RandomState,
}

/// A backend of the settings.
#[derive(Clone, Debug)]
pub struct Seed<'a> {
    /// The backend's id.
    pub backend: BackendId,
    /// Host name the backend was configured by.
    pub name: Option<&'a str>,
    /// Tag; empty for none.
    pub tag: &'a str,
    /// The backend's weight: its virtual nodes on the hash ring.
    pub weight: u32,
}

/// The backends and what of them every snapshot shows.
#[derive(Debug)]
pub struct SnapshotBuilder {
    config: Config,
    expiry: Expiry,
    backends: Backends,
    generation: u64,
    /// Backends that are being flushed.
    flushing: Arc<[BackendId]>,
    /// Backends whose users some proxy moves on request.
    evacuating: BTreeSet<BackendId>,
    /// The hash rings of lost proxies, and the [`Records::version_of`] their records.
    lost_rings: (Vec<LostRing>, u64),
    /// Backends that are being drained.
    drains: Arc<[Drain]>,
    records: Arc<Records>,
    home_records: Arc<HomeRecords>,
    /// The next snapshot has other home records, flushes or expiry times. Its backends need not be rebuilt for that.
    has_news_beside_backends: bool,
    homes: HomesState,
    standbys: Standbys,
    /// The standbys of other proxies, which count instead of `standbys` while this proxy does not serve.
    followed_standbys: Option<Standbys>,
    /// What snapshots show of the standbys and `records`.
    pairs: Pairs,
    /// Tags whose logins wait.
    switching: BTreeSet<Box<[u8]>>,
    served_rules: Option<Arc<[PlacementRule]>>,
    locators: Locators,
    clocks_differ: bool,
    partner: Option<MemberId>,
    /// What snapshots show of `backends`; `None`: they have changed since.
    shown: Option<Shown>,
    /// The hash rings that were made last, and what of.
    rings: Arc<[HashRing]>,
    usable: Vec<Vec<Usable>>,
    earlier_rings: Arc<[EarlierRing]>,
    earlier_backends: Vec<EarlierBackends>,
}

/// Parts of a snapshot that are made again only when a backend has changed.
#[derive(Clone, Debug)]
struct Shown {
    backends: Arc<[Option<BackendView>]>,
    rings: Arc<[HashRing]>,
    earlier_rings: Arc<[EarlierRing]>,
    tags: Arc<TagIds>,
    gone: Arc<[(BackendId, Wall)]>,
}

impl SnapshotBuilder {
    /// A proxy with the backends of the settings.
    ///
    /// # Errors
    /// The backend that cannot be taken, and why.
    pub fn new<'a>(
        config: Config,
        seeds: impl Iterator<Item = Seed<'a>>,
    ) -> Result<SnapshotBuilder, BackendError> {
        let mut backends = Backends::new();
        for seed in seeds {
            backends.add(NewBackend {
                id: seed.backend,
                name: seed.name,
                tag: seed.tag.as_bytes(),
                weight: seed.weight,
            })?;
        }
        Ok(SnapshotBuilder {
            expiry: Expiry::new(config.expire_secs),
            config,
            backends,
            generation: 0,
            flushing: Arc::default(),
            evacuating: BTreeSet::new(),
            lost_rings: (Vec::new(), 0),
            drains: Arc::default(),
            records: Arc::default(),
            home_records: Arc::default(),
            has_news_beside_backends: false,
            homes: HomesState::default(),
            standbys: Standbys::new(),
            followed_standbys: None,
            pairs: Pairs::new(),
            switching: BTreeSet::new(),
            served_rules: None,
            locators: Locators::default(),
            clocks_differ: false,
            partner: None,
            shown: None,
            rings: Arc::default(),
            usable: Vec::new(),
            earlier_rings: Arc::default(),
            earlier_backends: Vec::new(),
        })
    }

    /// Takes backends that were saved instead of those of the settings. For a proxy that has no users
    /// yet. Times in the future count as made `now`.
    ///
    /// # Errors
    /// The backend that cannot be taken, and why. Those of the settings are then kept.
    pub fn recall(
        &mut self,
        saved: &[SavedBackend],
        gone: &[(BackendId, Wall)],
        now: Wall,
    ) -> Result<(), BackendError> {
        let mut backends = self.backends.blank();
        for (id, when) in gone {
            backends.note_removal(*id, at_most_now(*when, now), now);
        }
        for backend in saved {
            backends.recall(&backend.read_at(now).as_line())?;
        }
        self.backends = backends;
        self.shown = None;
        Ok(())
    }

    /// Drains, as snapshots show them.
    pub(super) fn drains(&self) -> &[Drain] {
        &self.drains
    }

    pub(super) fn set_drains(&mut self, drains: Arc<[Drain]>) {
        self.drains = drains;
        self.shown = None;
    }

    /// Backends that are being flushed, as snapshots show them.
    pub(super) fn flushing(&self) -> &[BackendId] {
        &self.flushing
    }

    pub(super) fn set_flushing(&mut self, flushing: Arc<[BackendId]>) {
        self.flushing = flushing;
        self.has_news_beside_backends = true;
    }

    /// Begins or ends the evacuation of a backend. Returns whether that is a change.
    pub(super) fn set_evacuating(&mut self, backend: BackendId, is_evacuating: bool) -> bool {
        let is_change = if is_evacuating {
            self.evacuating.insert(backend)
        } else {
            self.evacuating.remove(&backend)
        };
        if is_change {
            self.shown = None;
        }
        is_change
    }

    /// Follows the records of lost proxies' hash rings. Returns whether that changes [`Snapshot::place`].
    pub(super) fn follow_lost_rings(&mut self) -> bool {
        let version = self.records.version_of(RecordKind::LostRing);
        if version == self.lost_rings.1 {
            return false;
        }
        let present = self.usable_backends();
        let earlier = |rings: &[LostRing]| EarlierBackends::of(rings, &self.backends, &present);
        let rings = LostRing::all(&self.records);
        let is_change = earlier(&rings) != earlier(&self.lost_rings.0);
        self.lost_rings = (rings, version);
        self.shown = None;
        is_change
    }

    /// Suspended users, and tags that have failed over.
    pub fn records(&self) -> &Records {
        &self.records
    }

    /// The records, to be changed. A start puts those of its file here, before the first snapshot.
    pub fn change_records(&mut self) -> &mut Records {
        self.shown = None;
        Arc::make_mut(&mut self.records)
    }

    /// The homes that Homing has changed.
    pub fn home_records(&self) -> &Arc<HomeRecords> {
        &self.home_records
    }

    /// The home records, to be changed. A start puts those of its file here, before the first snapshot.
    pub fn change_home_records(&mut self) -> &mut HomeRecords {
        self.has_news_beside_backends = true;
        Arc::make_mut(&mut self.home_records)
    }

    /// Whether the proxies agree on their user maps.
    pub(super) fn homes(&self) -> HomesState {
        self.homes
    }

    pub(super) fn set_homes(&mut self, homes: HomesState) {
        self.homes = homes;
        self.shown = None;
    }

    /// Sets the `standby` settings of a start. The records of its file must be there already.
    #[must_use]
    pub fn with_standbys(mut self, standbys: Standbys) -> SnapshotBuilder {
        self.set_standbys(standbys);
        self.update_pairs();
        self
    }

    pub(super) fn standbys(&self) -> &Standbys {
        &self.standbys
    }

    /// Sets the `standby` settings. They count from the next [`SnapshotBuilder::update_pairs`] on.
    pub(super) fn set_standbys(&mut self, standbys: Standbys) {
        self.standbys = standbys;
        self.shown = None;
    }

    /// Has these standbys count instead of the settings, from the next [`SnapshotBuilder::update_pairs`] on. Returns
    /// whether they are other ones than before.
    pub(super) fn follow_standbys(&mut self, standbys: Option<Standbys>) -> bool {
        let before = std::mem::replace(&mut self.followed_standbys, standbys);
        before != self.followed_standbys
    }

    pub(super) fn pairs(&self) -> &Pairs {
        &self.pairs
    }

    /// Follows the settings and the records. Returns the tags whose sides have changed.
    pub(super) fn update_pairs(&mut self) -> BTreeSet<Box<[u8]>> {
        let standbys = self.followed_standbys.as_ref().unwrap_or(&self.standbys);
        let before = std::mem::replace(&mut self.pairs, pairs(standbys, &self.records));
        let all = before.keys().chain(self.pairs.keys());
        let changed = all.filter(|tag| before.get(*tag) != self.pairs.get(*tag));
        let changed: BTreeSet<_> = changed.cloned().collect();
        if !changed.is_empty() {
            self.shown = None;
        }
        changed
    }

    pub(super) fn set_switching(&mut self, tags: BTreeSet<Box<[u8]>>) {
        self.switching = tags;
        self.shown = None;
    }

    /// Sets [`Snapshot::served_rules`]. Returns whether they have changed.
    pub(super) fn set_served_rules(&mut self, rules: &[PlacementRule]) -> bool {
        let is_new = self.served_rules.as_deref() != Some(rules);
        if is_new {
            self.served_rules = Some(rules.into());
            self.shown = None;
        }
        is_new
    }

    /// Sets [`Snapshot::partner`]. Returns whether that is a change.
    pub(super) fn set_partner(&mut self, partner: Option<MemberId>) -> bool {
        let is_new = std::mem::replace(&mut self.partner, partner) != partner;
        if is_new {
            self.shown = None;
        }
        is_new
    }

    /// Sets [`Snapshot::clocks_differ`]. Returns whether that is a change.
    pub(super) fn set_clocks_differ(&mut self, differ: bool) -> bool {
        let is_new = std::mem::replace(&mut self.clocks_differ, differ) != differ;
        if is_new {
            self.shown = None;
        }
        is_new
    }

    /// Sets the locators. Returns whether they are other ones than before.
    pub(super) fn set_locators(&mut self, locators: Locators) -> bool {
        let is_new = self.locators != locators;
        if is_new {
            self.locators = locators;
            self.shown = None;
        }
        is_new
    }

    /// The backend's role in its pair; `None`: its tag has no standby.
    pub(super) fn role(&self, backend: &Backend) -> Option<PairRole> {
        let pair = self.pairs.get(self.backends.tag_name(backend.tag))?;
        Some(pair.role(backend.id))
    }

    /// See [`BackendState::is_dormant`].
    fn is_dormant(&self, backend: &Backend) -> bool {
        let tag = self.backends.tag_name(backend.tag);
        let standby = self.standbys.get(tag);
        standby.is_some_and(|standby| standby.promote_limit.is_some())
            && !(PairRole::serves(self.role(backend)) && self.records.is_promoted(tag))
    }

    /// The settings that the builder uses.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// The backends.
    pub fn backends(&self) -> &Backends {
        &self.backends
    }

    /// The backends, to be changed; the next snapshot will look at all of them again.
    pub fn change_backends(&mut self) -> &mut Backends {
        self.shown = None;
        &mut self.backends
    }

    /// The backends, for changes that no snapshot shows.
    pub(super) fn mark_backends(&mut self) -> &mut Backends {
        &mut self.backends
    }

    /// Whether the next snapshot will show other backends than the last one.
    pub fn has_changed(&self) -> bool {
        self.has_news_beside_backends || self.shown.is_none()
    }

    /// Expiry times of users.
    pub fn expiry(&self) -> Expiry {
        self.expiry
    }

    /// Users are confirmed as long before their expiry as fencing needs.
    pub(super) fn confirm_earlier(&mut self) {
        self.expiry = self.expiry.fenced();
    }

    /// Replaces the expiry times, and returns whether they have changed. Replies to lookups keep the configured time.
    pub(super) fn set_expiry(&mut self, expiry: Expiry) -> bool {
        self.replace_expiry(expiry.until(self.expiry.horizon()))
    }

    /// Replaces the horizon of expiry, and returns whether it has changed.
    pub(super) fn set_horizon(&mut self, horizon: Horizon) -> bool {
        self.replace_expiry(self.expiry.until(horizon))
    }

    fn replace_expiry(&mut self, expiry: Expiry) -> bool {
        let is_new = std::mem::replace(&mut self.expiry, expiry) != expiry;
        self.has_news_beside_backends |= is_new;
        is_new
    }

    /// A snapshot of the present state, with the next generation.
    pub fn snapshot(&mut self, standing: RingState) -> Snapshot {
        self.generation += 1;
        self.has_news_beside_backends = false;
        let shown = match self.shown.take() {
            Some(shown) => shown,
            None => self.show(),
        };
        self.shown = Some(shown.clone());
        Snapshot {
            generation: self.generation,
            handshaked: standing.handshaked,
            synced: standing.synced,
            half: None,
            open: standing.open,
            sync_since: standing.sync_since,
            alone: standing.alone,
            tell: standing.tell,
            asks: standing.asks,
            rules_gate: standing.rules_gate,
            served_rules: self.served_rules.clone(),
            ring_min_version: standing.min_version,
            expiry: self.expiry(),
            username_hash: Arc::clone(&self.config.username_hash),
            master_user_separator: self.config.master_user_separator,
            backends: shown.backends,
            locators: self.locators.clone(),
            rings: shown.rings,
            earlier_rings: shown.earlier_rings,
            tags: shown.tags,
            gone: shown.gone,
            flushing: Arc::clone(&self.flushing),
            drains: Arc::clone(&self.drains),
            records: Arc::clone(&self.records),
            home_records: Arc::clone(&self.home_records),
            homes: self.homes,
            clocks_differ: self.clocks_differ,
            partner: self.partner,
        }
    }

    /// The backends of each tag's hash ring.
    fn usable_backends(&self) -> Vec<Vec<Usable>> {
        let mut usable = self.backends.all_usable();
        for (tag, pair) in &self.pairs {
            if let Some(tag) = self.backends.tag_id(tag) {
                usable[usize::from(tag.0)].retain(|it| PairRole::serves(Some(pair.role(it.0))));
            }
        }
        usable
    }

    /// The hash rings of all tags. Only the points of backends that have changed are computed.
    fn rings(&mut self) -> Arc<[HashRing]> {
        let usable = self.usable_backends();
        if usable != self.usable {
            let none = (HashRing::default(), Vec::new());
            let rings = usable.iter().enumerate().map(|(tag, after)| {
                let ring = self.rings.get(tag).unwrap_or(&none.0);
                let before = self.usable.get(tag).unwrap_or(&none.1);
                match before == after {
                    true => ring.clone(),
                    false => ring.changed(before, after),
                }
            });
            self.rings = rings.collect();
            self.usable = usable;
        }
        Arc::clone(&self.rings)
    }

    /// See [`Snapshot::earlier_rings`]. Call it behind [`SnapshotBuilder::rings`].
    fn earlier_rings(&mut self) -> Arc<[EarlierRing]> {
        let earlier = EarlierBackends::of(&self.lost_rings.0, &self.backends, &self.usable);
        if earlier != self.earlier_backends {
            let rings = earlier.iter().map(|it| it.build(&self.rings, &self.usable));
            self.earlier_rings = rings.collect();
            self.earlier_backends = earlier;
        }
        Arc::clone(&self.earlier_rings)
    }

    fn show(&mut self) -> Shown {
        let rings = self.rings();
        let earlier_rings = self.earlier_rings();
        let slots = self
            .backends
            .iter()
            .map(|backend| usize::from(backend.slot.0) + 1)
            .max();
        let mut views = vec![None; slots.unwrap_or(0)];
        for backend in self.backends.iter() {
            let locator = self.locators.of(backend.id);
            let suffix = locator.map_or_else(Box::default, |locator| {
                suffix(
                    &ip_text(locator),
                    backend.name.as_deref(),
                    self.config.expire_secs.into(),
                )
            });
            views[usize::from(backend.slot.0)] = Some(BackendView {
                id: backend.id,
                locator,
                name: backend.name.as_deref().map(Box::from),
                suffix,
                shown: BackendState {
                    tag: backend.tag,
                    weight: backend.weight,
                    down: backend.down,
                    last_updown_change: backend.last_updown_change,
                    ordered: backend.ordered,
                    emptied: backend.emptied,
                    role: self.role(backend),
                    is_evacuating: backend.down && self.evacuating.contains(&backend.id),
                    refuses_logins: backend.is_being_disabled(&self.records),
                    is_dormant: self.is_dormant(backend),
                    is_switching: self.switching.contains(self.backends.tag_name(backend.tag))
                        || self.locators.is_unconfirmed(backend.id),
                },
            });
        }
        let names = (1..rings.len()).filter_map(|tag| u16::try_from(tag).ok());
        let names = names.map(|tag| self.backends.tag_name(TagId(tag)));
        let tags = tag_ids(names, self.config.hasher.clone());
        Shown {
            earlier_rings,
            backends: views.into(),
            rings,
            tags: Arc::new(tags),
            gone: self.backends.gone().collect(),
        }
    }
}
