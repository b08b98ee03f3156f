//! The maps and the rules for names by which the other of two proxies may still go
//! (docs/protocol/ring-extensions.md, homes).
//!
//! That proxy may be serving alone at any moment. So what a reload replaces is kept until a round has reached it. Names
//! for which a kept version gives another mailbox or home get no session meanwhile, and lose none.
//!
//! A larger ring keeps only the aliases on which it last agreed, by which a missing proxy goes until its lease expires.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arc_swap::{ArcSwap, ArcSwapOption};
use parking_lot::Mutex;

use super::{Homes, UserMap};
use homing_core::homes::AliasAgreement;
use homing_core::snapshot::Snapshot;
use homing_mail::name::Rules;
use homing_wire::ring::HomeQuestion;

/// Most versions that are kept. Each may hold a large map, and a cut is noticed after 10 s.
const MAX_VERSIONS: usize = 4;

/// A map and the rules for names that were in force together.
#[derive(Clone)]
struct Version {
    map: Option<Arc<dyn UserMap>>,
    rules: Rules,
}

/// See the module's page.
#[derive(Default)]
pub(super) struct Unconfirmed {
    /// The oldest first. They are replaced only under the lock of `standing`.
    versions: ArcSwap<Vec<Version>>,
    has_versions: AtomicBool,
    /// The rules from before a change of the aliases, until all proxies have the new ones. Replaced under that lock too.
    agreed: ArcSwapOption<Rules>,
    standing: Mutex<Standing>,
}

/// What the last snapshot has said of the other proxy.
#[derive(Default)]
struct Standing {
    has_partner: bool,
    is_half: bool,
    /// The version in force was loaded in a half, so the other proxy has not heard of it.
    is_current_unseen: bool,
}

impl Homes {
    /// Keeps what is in force if the other of two proxies may go by it, and then lets `replace` change it.
    pub(super) fn change<T>(&self, replace: impl FnOnce() -> T) -> T {
        let unconfirmed = &self.unconfirmed;
        let mut standing = unconfirmed.standing.lock();
        let mut versions = Vec::clone(&unconfirmed.versions.load());
        let is_needed = versions.is_empty() || !standing.is_current_unseen;
        if standing.has_partner && is_needed && versions.len() < MAX_VERSIONS {
            versions.push(Version {
                map: self.map(),
                rules: self.former_names().rules().clone(),
            });
            unconfirmed.versions.store(Arc::new(versions));
            unconfirmed.has_versions.store(true, Ordering::SeqCst);
        }
        standing.is_current_unseen = standing.is_half;
        let before = self.former_names();
        let replaced = replace();
        if before.rules().aliases.digest() != self.alias_digest()
            && unconfirmed.agreed.load().is_none()
        {
            unconfirmed
                .agreed
                .store(Some(Arc::new(before.rules().clone())));
        }
        self.generation.fetch_add(1, Ordering::SeqCst);
        drop(standing);
        self.wake_ring.get().inspect(|wake| wake());
        replaced
    }

    /// Forgets the kept versions if `snapshot` says that the other proxy has been reached, or cannot serve.
    pub(super) fn follow_partner(&self, snapshot: &Snapshot) {
        let unconfirmed = &self.unconfirmed;
        let mut standing = unconfirmed.standing.lock();
        standing.has_partner = snapshot.homes.has_partner;
        standing.is_half = snapshot.half.is_some();
        standing.is_current_unseen &= standing.is_half;
        let is_confirmed = snapshot.homes.joint_generation == self.generation();
        if self.has_unconfirmed_change() && (is_confirmed || !standing.has_partner) {
            unconfirmed.has_versions.store(false, Ordering::SeqCst);
            unconfirmed.versions.store(Arc::default());
        }
        if self.has_common_aliases(snapshot) && unconfirmed.agreed.load().is_some() {
            unconfirmed.agreed.store(None);
        }
    }

    /// For the ring: whether a missing proxy may take the question's name for another mailbox.
    pub fn has_changed_mailbox(&self, question: &HomeQuestion) -> bool {
        let agreed = self.unconfirmed.agreed.load();
        let both = agreed.as_ref().zip(question.name.as_ref());
        both.is_some_and(|(rules, asked)| *rules.resolve(asked.name.clone()) != *question.mailbox)
    }

    /// Whether all proxies are known to take `name` for `mailbox`. A name that this proxy's own reload has left alone
    /// need not wait for the next comparison: a proxy that has changed it asks itself.
    pub(super) fn is_agreed(&self, name: &[u8], mailbox: &[u8], snapshot: &Snapshot) -> bool {
        let is_unchanged = |rules: &Arc<Rules>| {
            snapshot.homes.aliases == AliasAgreement::On(rules.aliases.digest())
                && *rules.resolve(name.to_vec()) == *mailbox
        };
        self.has_common_aliases(snapshot)
            || self
                .unconfirmed
                .agreed
                .load()
                .as_ref()
                .is_some_and(is_unchanged)
    }

    /// Whether the other of two proxies has not been reached since the map or the rules for names have changed.
    #[inline]
    pub fn has_unconfirmed_change(&self) -> bool {
        self.unconfirmed.has_versions.load(Ordering::SeqCst)
    }

    /// Makes [`Homes::has_unconfirmed_change`] true until the other of two proxies is reached. No name is concerned.
    pub fn seek_partner(&self) {
        self.change(|| ());
    }

    /// Whether the other proxy may take this name for another mailbox.
    pub(super) fn has_new_alias(&self, typed: &[u8]) -> bool {
        if !self.has_unconfirmed_change() {
            return false;
        }
        let mailbox = self.former_names().rules().mailbox(typed);
        let versions = self.unconfirmed.versions.load();
        versions
            .iter()
            .any(|version| version.rules.mailbox(typed) != mailbox)
    }

    /// Whether the other proxy's map may give a mailbox another home than `tag`.
    pub(super) fn has_new_home(
        &self,
        mailbox: &[u8],
        tag: Option<&[u8]>,
        snapshot: &Snapshot,
    ) -> bool {
        if !self.has_unconfirmed_change() {
            return false;
        }
        let current = self.map();
        let differs = |version: &Version| match &version.map {
            None => tag != Some(b""),
            Some(map) if current.as_ref().is_some_and(|own| Arc::ptr_eq(own, map)) => false,
            Some(map) => match map.home(mailbox, snapshot) {
                Some(Ok(home)) => home.as_deref() != tag,
                // A replaced socketmap is not asked any more. In a whole ring the login asks the other proxy.
                Some(Err(_)) | None => snapshot.half.is_some(),
            },
        };
        self.unconfirmed.versions.load().iter().any(differs)
    }
}
