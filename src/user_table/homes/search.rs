//! The way of one login, delivery or lookup through the gate.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::questions::AnswerSlot;
use super::{Homes, MapFailure, MapResult, UserMap, Wake};
use crate::UserTable;
use homing_core::homes::{AliasAgreement, HomeVerdict, MapAgreement, NO_MAP, Unsupported};
use homing_core::records::{Record, RecordKind};
use homing_core::snapshot::Snapshot;
use homing_core::suspension::is_brief;
use homing_core::users::shard_of;
use homing_core::{Mono, UserHash};
use homing_mail::name::{MailboxName, TypedName, other_spellings};
use homing_os::clock;
use homing_wire::home::{HomeFailure, HomeFault};
use homing_wire::ring::{AskedName, HomeQuestion, Objection};

/// How long a search waits for the end of a migration's suspension, in nanoseconds. Mail clients give up after a minute.
pub const MIGRATION_WAIT: u64 = 30 * Mono::SECOND;

/// How far a search is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HomeStatus<'a> {
    /// A session may begin at this tag.
    At(&'a [u8]),
    /// The map or the ring is asked. The search's [`Wake`] is called when it may go on.
    Pending,
    /// No session may begin.
    Refused(HomeRefusal),
}

/// Why a user gets no session. Only [`HomeRefusal::NoHome`] is permanent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HomeRefusal {
    /// The map has no line for the user.
    NoHome,
    /// The map or the ring has not answered.
    MapFailed(MapFailure),
    /// `homing user suspend` or `homing user migrate`.
    Suspended,
    /// The maps of two proxies give different answers for this user.
    Disputed,
    /// Two proxies take this name for different mailboxes.
    NameDisputed,
    /// The name has no domain, and the settings do not say what that means.
    NoDomain,
    /// The other of two proxies is out of reach, and may give the user another mailbox or home.
    ChangedInSplit,
    /// The user's home has changed, and this ring cannot end the sessions at the old one.
    Unsupported(Unsupported),
}

impl fmt::Display for HomeRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            HomeRefusal::NoHome => f.write_str("user_map has no home for this user"),
            HomeRefusal::MapFailed(why) => write!(f, "the user's home is unknown: {why}"),
            HomeRefusal::Suspended => f.write_str("the user is suspended"),
            HomeRefusal::Disputed => f.write_str(
                "the user_map of another proxy differs for this user: give all proxies the same map",
            ),
            HomeRefusal::NameDisputed => f.write_str(
                "another proxy takes this name for another mailbox: give all proxies the same username_alias_file and \
                 the same release",
            ),
            HomeRefusal::NoDomain => f.write_str(
                "the name has no domain, so its mailbox could be on two backends. Set auth_default_domain if the \
                 backends add a domain, director_username_hash = \"%Ln\" if they drop every domain, or \
                 distinct_domainless_names = true if it is a mailbox of its own",
            ),
            HomeRefusal::ChangedInSplit => f.write_str(
                "the user's home or alias has changed, and the other proxy may still serve the old one: bring that \
                 proxy back, or stop it and run `homing proxy remove --force`",
            ),
            HomeRefusal::Unsupported(why) => {
                write!(f, "the user has sessions at another tag, and {why}")
            }
        }
    }
}

impl From<HomeRefusal> for HomeFailure {
    fn from(refusal: HomeRefusal) -> HomeFailure {
        let fault = match refusal {
            HomeRefusal::NoHome => HomeFault::NoHome,
            HomeRefusal::MapFailed(_) => HomeFault::MapFailed,
            HomeRefusal::Suspended => HomeFault::Suspended,
            HomeRefusal::Disputed | HomeRefusal::NameDisputed | HomeRefusal::ChangedInSplit => {
                HomeFault::Disputed
            }
            HomeRefusal::NoDomain => HomeFault::NoDomain,
            HomeRefusal::Unsupported(_) => HomeFault::Unsupported,
        };
        let why = refusal.to_string();
        HomeFailure { fault, why }
    }
}

/// The suspension of a mailbox. An auth service may name it with capitals, which the operator's name has lost.
/// Its domain may have another spelling.
pub fn suspension<'s>(mailbox: &[u8], snapshot: &'s Snapshot) -> Option<&'s Record> {
    if snapshot.records.count(RecordKind::Suspension) == 0 {
        return None;
    }
    let get = |name: &[u8]| snapshot.records.get(RecordKind::Suspension, name);
    let has_capitals = mailbox.iter().any(u8::is_ascii_uppercase);
    get(mailbox)
        .or_else(|| has_capitals.then(|| get(&mailbox.to_ascii_lowercase()))?)
        .or_else(|| other_spellings(mailbox).iter().find_map(|name| get(name)))
}

enum SearchStep {
    Begin,
    AskingMap(AnswerSlot<MapResult>),
    /// The tag has just been found.
    Found,
    AskingRing(AnswerSlot<Option<HomeVerdict>>),
    /// The caller has got the tag, and the ring was not asked.
    Passed,
    /// The ring has no objection.
    Cleared,
}

/// Finds a user's tag, and waits until a session may begin there.
///
/// The caller polls before it chooses a backend, and again when its session is in the registry. So either a suspension
/// or a change of the home finds the session, or the second poll sees the change.
pub struct HomeSearch {
    mailbox: MailboxName,
    /// What was typed, once other proxies may take it for another mailbox.
    name: Option<AskedName>,
    hash: UserHash,
    /// The tag that was found. `None`: the user has no home.
    tag: Option<Box<[u8]>>,
    is_from_map: bool,
    step: SearchStep,
    /// The generation of the map, and the sum of the versions of all records, that the tag was found with.
    found_with: (u64, u64),
    /// Since when it waits for the end of a migration's suspension.
    suspended_since: Option<Mono>,
    /// For the list of those that wait for a snapshot.
    kept_in: Option<u64>,
    announcements_seen: u64,
    wake: Wake,
}

impl HomeSearch {
    /// `given`: the tag of an auth service, which wins. Empty: it has named none.
    pub fn new(mailbox: MailboxName, hash: UserHash, given: &[u8], wake: Wake) -> HomeSearch {
        HomeSearch {
            mailbox,
            name: None,
            hash,
            tag: Some(given.into()),
            is_from_map: given.is_empty(),
            step: SearchStep::Begin,
            found_with: (0, 0),
            suspended_since: None,
            kept_in: None,
            announcements_seen: 0,
            wake,
        }
    }

    /// The last tag that was found; empty before.
    pub fn tag(&self) -> &[u8] {
        self.tag.as_deref().unwrap_or_default()
    }

    /// Whether it is pending because a migration has suspended the user.
    pub fn waits_for_migration(&self) -> bool {
        self.suspended_since.is_some()
    }

    /// Why the user gets no session if the caller gives up a pending search.
    pub fn timeout_failure(&self) -> HomeFailure {
        match self.waits_for_migration() {
            true => HomeRefusal::Suspended.into(),
            false => HomeFailure::timed_out(),
        }
    }

    /// Goes on as far as it can. After [`HomeStatus::Refused`] the next call begins again.
    pub fn poll(&mut self, table: &UserTable, snapshot: &Snapshot, now: Mono) -> HomeStatus<'_> {
        self.poll_as(None, table, snapshot, now)
    }

    /// As [`HomeSearch::poll`]. `typed`: the name from which the rules for names have made the mailbox.
    pub fn poll_as(
        &mut self,
        typed: Option<TypedName<'_>>,
        table: &UserTable,
        snapshot: &Snapshot,
        now: Mono,
    ) -> HomeStatus<'_> {
        if let Some(typed) = typed.filter(|_| self.name.is_none())
            && (!table.homes.has_common_aliases(snapshot) || typed.is_respelled(&self.mailbox))
        {
            self.name = typed.question(&self.mailbox);
        }
        let progress = if !typed.is_some_and(|typed| table.homes.has_new_alias(typed.text)) {
            self.advance(table, snapshot, now)
        } else if snapshot.homes.aliases == AliasAgreement::Differ && snapshot.half.is_none() {
            // The other proxy's objection ends the login at once. It may have reloaded since the last comparison.
            match self.advance(table, snapshot, now) {
                Ok(true) => self.await_partner(table, snapshot),
                other => other,
            }
        } else {
            self.await_partner(table, snapshot)
        };
        let status = match progress {
            Ok(false) => return HomeStatus::Pending,
            Ok(true) if self.tag.is_some() => return HomeStatus::At(self.tag()),
            Ok(true) => HomeStatus::Refused(HomeRefusal::NoHome),
            Err(refusal) => HomeStatus::Refused(refusal),
        };
        self.step = SearchStep::Begin;
        status
    }

    /// Advances the search. True: the tag holds. False: an answer is waited for.
    fn advance(
        &mut self,
        table: &UserTable,
        snapshot: &Snapshot,
        now: Mono,
    ) -> Result<bool, HomeRefusal> {
        let (homes, records) = (&table.homes, &snapshot.records);
        if let Some(record) = homes.suspension(&self.mailbox, snapshot) {
            let waited = now.since(*self.suspended_since.get_or_insert(now));
            let waits = is_brief(record, clock::wall()) && waited < MIGRATION_WAIT;
            return match waits && self.await_snapshot(table, snapshot) {
                true => Ok(false),
                false => Err(HomeRefusal::Suspended),
            };
        }
        self.suspended_since = None;
        if self.is_from_map && snapshot.homes.awaits_records {
            let why = "this proxy has not received the home records yet";
            return match self.await_snapshot(table, snapshot) {
                true => Ok(false),
                false => Err(HomeRefusal::MapFailed(MapFailure(why.into()))),
            };
        }
        // A whole migration may lie between two polls, so a change of the records counts too.
        let versions = (
            homes.generation(),
            records.version() + snapshot.home_records.version(),
        );
        let map = homes.map();
        if self.is_in_open_dispute(map.as_deref(), snapshot) {
            return Err(HomeRefusal::Disputed);
        }
        let needs_ring =
            |search: &HomeSearch| search.needs_ring(map.as_deref(), table, snapshot, now);
        let tag = self.tag.as_deref().unwrap_or_default();
        let is_superseded = homes.is_superseded(&self.mailbox, tag, &mut self.announcements_seen);
        let is_outdated = match self.step {
            // An old tag must not end the sessions at a newer one.
            SearchStep::Passed => needs_ring(self) || versions != self.found_with,
            SearchStep::Cleared => versions != self.found_with,
            // With the map's latest answer.
            SearchStep::AskingRing(ref slot)
                if slot.get() == Some(&Some(HomeVerdict::AskAgain)) =>
            {
                true
            }
            // Not for the records, which a long migration changes all the time. The next poll sees them.
            _ => versions.0 != self.found_with.0,
        };
        if is_outdated || is_superseded || matches!(self.step, SearchStep::Begin) {
            self.found_with = versions;
            self.announcements_seen = homes.announcements.load(Ordering::SeqCst);
            self.step = self.ask_map(homes, map.as_deref(), snapshot)?;
        }
        if let SearchStep::AskingMap(slot) = &self.step {
            let Some(result) = slot.get() else {
                return Ok(false);
            };
            self.tag = result.clone().map_err(HomeRefusal::MapFailed)?;
            self.step = SearchStep::Found;
        }
        if let SearchStep::Found = self.step {
            if snapshot.half.is_some()
                && (self.has_new_home(homes, snapshot)
                    || self.has_left_its_tag(map.as_deref(), table, snapshot))
            {
                return Err(HomeRefusal::ChangedInSplit);
            }
            self.step = match needs_ring(self) {
                true => SearchStep::AskingRing(homes.ask_ring(self.question(), &self.wake)),
                false => SearchStep::Passed,
            };
        }
        let is_clear = self.follow_ring(table, snapshot, now)?;
        if is_clear && self.has_new_home(homes, snapshot) {
            return self.await_partner(table, snapshot);
        }
        Ok(is_clear)
    }

    fn has_new_home(&self, homes: &Homes, snapshot: &Snapshot) -> bool {
        self.is_from_map && homes.has_new_home(&self.mailbox, self.tag.as_deref(), snapshot)
    }

    /// Waits until the other of two proxies has been reached. A half has waited for that already.
    fn await_partner(
        &mut self,
        table: &UserTable,
        snapshot: &Snapshot,
    ) -> Result<bool, HomeRefusal> {
        if snapshot.half.is_some() || !self.await_snapshot(table, snapshot) {
            return Err(HomeRefusal::ChangedInSplit);
        }
        // The snapshot that confirms a change is published before the change counts as confirmed.
        if !table.homes.has_unconfirmed_change() {
            (self.wake)();
        }
        Ok(false)
    }

    /// Whether the user table shows that the user was last served at another tag. Only so is a socketmap's change seen.
    fn has_left_its_tag(
        &self,
        map: Option<&dyn UserMap>,
        table: &UserTable,
        snapshot: &Snapshot,
    ) -> bool {
        let (Some(map), Some(tag)) = (map, self.tag.as_deref()) else {
            return false;
        };
        // A change of a file is known exactly, and other names of the same hash may have other tags.
        let is_from_file = self.is_from_map && map.look_up(&self.mailbox).is_some();
        let (own, wall) = (snapshot.tag(tag), clock::wall());
        let shard = table.shards[shard_of(self.hash)].lock();
        let last_seen = |is_own: bool| {
            let keys = snapshot.keys_of(self.hash);
            let keys = keys.filter(|key| (Some(key.tag) == own) == is_own);
            let entries = keys.filter_map(|key| shard.peek(key, wall, snapshot));
            entries.map(|entry| entry.stamp()).max()
        };
        match (last_seen(true), last_seen(false)) {
            (_, None) => false,
            (None, Some(_)) => true,
            (Some(here), Some(elsewhere)) => !is_from_file && here <= elsewhere,
        }
    }

    /// Has the next snapshot wake the search, which then begins again. False: too many wait.
    fn await_snapshot(&mut self, table: &UserTable, snapshot: &Snapshot) -> bool {
        self.step = SearchStep::Begin;
        let has_room = table.homes.waiters.add(&self.wake, &mut self.kept_in);
        if table.snapshot().generation != snapshot.generation {
            (self.wake)();
        }
        has_room
    }

    /// Whether a proxy that has gone may have given the user another home.
    fn is_in_open_dispute(&self, map: Option<&dyn UserMap>, snapshot: &Snapshot) -> bool {
        self.is_from_map && map.is_some_and(|map| map.is_in_open_dispute(&self.mailbox, snapshot))
    }

    fn ask_map(
        &mut self,
        homes: &Homes,
        map: Option<&dyn UserMap>,
        snapshot: &Snapshot,
    ) -> Result<SearchStep, HomeRefusal> {
        if !self.is_from_map {
            return Ok(SearchStep::Found);
        }
        let Some(map) = map else {
            self.tag = Some(Box::default());
            return Ok(SearchStep::Found);
        };
        if let Some(result) = homes.home(map, &self.mailbox, snapshot) {
            self.tag = result.map_err(HomeRefusal::MapFailed)?;
            return Ok(SearchStep::Found);
        }
        let slot = AnswerSlot::default();
        let (answer, wake) = (Arc::clone(&slot), Arc::clone(&self.wake));
        let done = move |result| {
            let _ = answer.set(result);
            wake();
        };
        map.ask(&self.mailbox, Box::new(done));
        Ok(SearchStep::AskingMap(slot))
    }

    fn follow_ring(
        &mut self,
        table: &UserTable,
        snapshot: &Snapshot,
        now: Mono,
    ) -> Result<bool, HomeRefusal> {
        let SearchStep::AskingRing(slot) = &self.step else {
            return Ok(true);
        };
        match slot.get() {
            // An answer that has come only now has called the wake.
            None | Some(Some(HomeVerdict::AskAgain)) => Ok(false),
            Some(Some(HomeVerdict::Clear)) => {
                table.homes.note_clear(&self.mailbox, self.tag(), now);
                self.step = SearchStep::Cleared;
                Ok(true)
            }
            Some(Some(HomeVerdict::Disputed))
                if self.name.is_some() && snapshot.homes.maps == MapAgreement::Agree =>
            {
                Err(HomeRefusal::NameDisputed)
            }
            Some(Some(HomeVerdict::Disputed)) => Err(HomeRefusal::Disputed),
            Some(Some(HomeVerdict::Unsupported(why))) => Err(HomeRefusal::Unsupported(*why)),
            Some(None) => {
                let why = "the ring cannot be asked at the moment";
                Err(HomeRefusal::MapFailed(MapFailure(why.into())))
            }
        }
    }

    /// Whether another proxy may give another mailbox or tag, or may have sessions of the user at one.
    fn needs_ring(
        &self,
        map: Option<&dyn UserMap>,
        table: &UserTable,
        snapshot: &Snapshot,
        now: Mono,
    ) -> bool {
        let is_in_doubt = |asked: &AskedName| {
            asked.is_respelled || !table.homes.is_agreed(&asked.name, &self.mailbox, snapshot)
        };
        if self.name.as_ref().is_some_and(is_in_doubt) {
            return true;
        }
        let digest = map.map_or(NO_MAP, UserMap::digest);
        let agree = snapshot.homes.maps == MapAgreement::Agree && snapshot.homes.digest == digest;
        if self.is_from_map && !agree {
            return true;
        }
        let Some(tag) = self.tag.as_deref().filter(|_| map.is_some()) else {
            return false;
        };
        // A half can ask nobody, and has judged by the table.
        if snapshot.half.is_some() {
            return false;
        }
        // The table knows only hashes. So this may be another name, which the ring finds out.
        let (own, wall) = (snapshot.tag(tag), clock::wall());
        let mut others = snapshot.keys_of(self.hash).filter(|it| Some(it.tag) != own);
        let shard = table.shards[shard_of(self.hash)].lock();
        let is_elsewhere = others.any(|key| shard.peek(key, wall, snapshot).is_some());
        drop(shard);
        is_elsewhere && !table.homes.is_clear(&self.mailbox, tag, now)
    }

    fn question(&self) -> HomeQuestion {
        HomeQuestion {
            mailbox: self.mailbox.to_vec(),
            tag: self.tag.as_deref().map(<[u8]>::to_vec),
            is_from_map: self.is_from_map,
            name: self.name.clone(),
            objection: Objection::None,
        }
    }
}
