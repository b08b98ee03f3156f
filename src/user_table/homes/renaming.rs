//! New rules for names lift no suspension and no home record (docs/guides/home-records.md, new names).

use std::sync::Arc;
use std::sync::atomic::Ordering;

use arc_swap::ArcSwap;
use parking_lot::Mutex;

use super::{FormerNames, Homes, MapFailure, MapResult, UserMap, suspension};
use crate::UserTable;
use homing_core::pairs::PairRole;
use homing_core::records::{Record, RecordKind};
use homing_core::renamed::RenamedSummary;
use homing_core::snapshot::Snapshot;
use homing_mail::name::{DomainHistory, Rules};

/// Keeps the former names in step with the rules and the records.
#[derive(Default)]
pub(super) struct Renaming {
    /// Never older than the snapshot that logins get.
    names: ArcSwap<FormerNames>,
    /// The last snapshot that `names` has followed. `names` is replaced only under this lock.
    followed: Mutex<Option<Arc<Snapshot>>>,
    /// The status is asked often, and its search may read millions of names.
    last_search: Mutex<DisplacedSearch>,
}

/// The result of a search for displaced mailboxes, and what it depends on.
#[derive(Default)]
struct DisplacedSearch {
    generation: u64,
    records_version: u64,
    found: Option<RenamedSummary>,
}

impl UserTable {
    /// Whether a name without a domain may be another spelling of a mailbox that has another backend of this tag.
    pub fn is_ambiguous_without_domain(&self, tag: &[u8], snapshot: &Snapshot) -> bool {
        let tag = snapshot.tag(tag);
        let backends = snapshot
            .backends
            .iter()
            .flatten()
            .map(|backend| backend.shown);
        let mut of_tag = backends.filter(|it| Some(it.tag) == tag && PairRole::serves(it.role));
        self.config()
            .load()
            .has_ambiguous_names(&snapshot.username_hash)
            && of_tag.nth(1).is_some()
    }

    /// Call it before any login goes by these rules. If they are new, the caller reads the name of every record,
    /// without holding up another thread.
    pub fn set_name_rules(&self, rules: &Rules, history: DomainHistory) {
        let renaming = &self.homes.renaming;
        let is_known = renaming.followed.lock().is_some();
        if is_known && renaming.names.load().rules() == rules {
            return;
        }
        let snapshot = self.snapshot();
        let mut names = FormerNames::new(
            rules.clone(),
            history,
            &snapshot.records,
            &snapshot.home_records,
        );
        let mut followed = renaming.followed.lock();
        let latest = followed.get_or_insert(snapshot);
        names.follow(&latest.records, &latest.home_records);
        self.homes
            .bare_domains
            .set_aliases(rules.aliases.bare_names());
        let old = self.homes.change(|| {
            let digest = rules.aliases.digest();
            self.homes.alias_digest.store(digest, Ordering::SeqCst);
            renaming.names.swap(Arc::new(names))
        });
        // The ring thread need not wait while the old names are freed.
        drop(followed);
        drop(old);
    }
}

impl Homes {
    /// Call it before logins get `snapshot`. Another proxy may have sent records with names of other rules.
    pub(crate) fn follow_records(&self, snapshot: &Arc<Snapshot>) {
        let mut followed = self.renaming.followed.lock();
        let mut names = FormerNames::clone(&self.renaming.names.load());
        names.follow(&snapshot.records, &snapshot.home_records);
        self.renaming.names.store(Arc::new(names));
        *followed = Some(Arc::clone(snapshot));
    }

    /// The former names by the rules in force.
    pub fn former_names(&self) -> Arc<FormerNames> {
        self.renaming.names.load_full()
    }

    /// The suspension that keeps a mailbox closed, under its present name or a former one.
    pub fn suspension<'s>(&self, mailbox: &[u8], snapshot: &'s Snapshot) -> Option<&'s Record> {
        if snapshot.records.count(RecordKind::Suspension) == 0 {
            return None;
        }
        suspension(mailbox, snapshot).or_else(|| {
            let names = self.renaming.names.load();
            let (_, record) = names.suspension(mailbox, &snapshot.records)?;
            Some(record)
        })
    }

    /// What the home records say of a mailbox. It fails if the mailbox would lose the home of a former name. `None`:
    /// the map decides.
    pub fn recorded_home(
        &self,
        map: &dyn UserMap,
        mailbox: &[u8],
        snapshot: &Snapshot,
    ) -> Option<MapResult> {
        let records = &snapshot.home_records;
        if records.count() > 0
            && let names = self.renaming.names.load()
            && names.has_homes()
            && let Some(renamed) = names.displaced(&map.key(mailbox), Some(map), records)
        {
            let why = format!("{renamed}: run `{}`", renamed.command());
            return Some(Err(MapFailure(why.into())));
        }
        map.recorded_home(mailbox, snapshot)
    }

    /// The home at which a session may begin, by [`Homes::recorded_home`] or else by the map. `None`: only
    /// [`UserMap::ask`] can tell.
    pub fn home(
        &self,
        map: &dyn UserMap,
        mailbox: &[u8],
        snapshot: &Snapshot,
    ) -> Option<MapResult> {
        self.recorded_home(map, mailbox, snapshot)
            .or_else(|| map.look_up(mailbox))
    }

    /// For the status: the mailboxes that fail because of a record under a former name.
    pub fn renamed(&self, snapshot: &Snapshot) -> Vec<RenamedSummary> {
        let generation = self.generation();
        let records_version = snapshot.home_records.version();
        let names = self.former_names();
        let mut last = self.renaming.last_search.lock();
        if last.generation != generation || last.records_version != records_version {
            let search =
                |map: Arc<dyn UserMap>| RenamedSummary::of(names.all_displaced(Some(&*map)));
            *last = DisplacedSearch {
                generation,
                records_version,
                found: self.map().and_then(search),
            };
        }
        let suspended = RenamedSummary::of(names.all_suspended());
        last.found.clone().into_iter().chain(suspended).collect()
    }
}
