//! What a login or a hold asks before it gets a backend: the user's home, whether the user is suspended, and whether
//! the name means one mailbox.

use homing_core::Mono;
use homing_mail::name::{MailboxName, TypedName};
use homing_user_table::homes::{HomeRefusal, HomeSearch, HomeStatus, Wake};
use homing_wire::home::HomeFailure;

use crate::placement::Placement;

/// Whose home is wanted.
#[derive(Clone, Copy)]
pub(crate) struct Wanted<'a> {
    pub mailbox: &'a MailboxName,
    /// The name before aliases were resolved. `None`: an auth service has named the mailbox.
    pub typed: Option<TypedName<'a>>,
    /// The auth service's tag; empty: none.
    pub tag: &'a [u8],
    /// The auth service has named the backend. Only a suspension concerns such a user.
    pub is_fixed: bool,
}

/// Why a user gets no backend now.
pub(crate) enum Closed {
    /// The map or the ring has not answered yet.
    Pending,
    Refused(HomeFailure),
}

/// One search for a user's home. It stays empty at a site without a map and without suspensions.
#[derive(Default)]
pub(crate) struct HomeGate {
    search: Option<Box<HomeSearch>>,
    is_pending: bool,
    /// A login asks again when its turn at the password check has come. Another wait for the map would cost it that turn.
    has_no_home: bool,
}

impl HomeGate {
    /// The user's tag. Ask before a backend is chosen, and again once the session is in the registry: a suspension or a
    /// new map is published before sessions are looked for, so one of the two sees the other.
    ///
    /// `wake` makes what is called, on any thread, when a pending search may go on.
    pub fn pass<'a>(
        &'a mut self,
        wanted: Wanted<'a>,
        wake: impl FnOnce() -> Wake,
        placement: &mut Placement,
        now: Mono,
    ) -> Result<&'a [u8], Closed> {
        if let Some(line) = placement.user_table().homes.bare_domain(wanted.mailbox) {
            tracing::warn!("{line}");
        }
        let tag = self.find_tag(wanted, wake, placement, now)?;
        if wanted.mailbox.lacks_domain()
            && !wanted.is_fixed
            && placement.is_ambiguous_without_domain(tag)
        {
            return Err(Closed::Refused(HomeRefusal::NoDomain.into()));
        }
        Ok(tag)
    }

    fn find_tag<'a>(
        &'a mut self,
        wanted: Wanted<'a>,
        wake: impl FnOnce() -> Wake,
        placement: &mut Placement,
        now: Mono,
    ) -> Result<&'a [u8], Closed> {
        let is_respelled = |typed: TypedName<'_>| typed.is_respelled(wanted.mailbox);
        if self.search.is_none()
            && placement.are_homes_idle()
            && !wanted.typed.is_some_and(is_respelled)
        {
            return Ok(wanted.tag);
        }
        if self.has_no_home {
            return Err(Closed::Refused(HomeRefusal::NoHome.into()));
        }
        let snapshot = placement.snapshot();
        if wanted.is_fixed {
            let homes = &placement.user_table().homes;
            return match homes.suspension(wanted.mailbox, &snapshot) {
                Some(_) => Err(Closed::Refused(HomeRefusal::Suspended.into())),
                None => Ok(wanted.tag),
            };
        }
        let search = self.search.get_or_insert_with(|| {
            let hash = placement.key(wanted.mailbox).hash;
            Box::new(HomeSearch::new(
                wanted.mailbox.clone(),
                hash,
                wanted.tag,
                wake(),
            ))
        });
        let status = search.poll_as(wanted.typed, placement.user_table(), &snapshot, now);
        self.is_pending = matches!(status, HomeStatus::Pending);
        self.has_no_home = status == HomeStatus::Refused(HomeRefusal::NoHome);
        match status {
            HomeStatus::At(tag) => Ok(tag),
            HomeStatus::Pending => Err(Closed::Pending),
            HomeStatus::Refused(refusal) => Err(Closed::Refused(refusal.into())),
        }
    }

    /// Whether the last answer was [`Closed::Pending`].
    pub fn is_pending(&self) -> bool {
        self.is_pending
    }

    /// Whether the search is pending because a migration has suspended the user.
    pub fn waits_for_migration(&self) -> bool {
        self.search
            .as_deref()
            .is_some_and(HomeSearch::waits_for_migration)
    }

    /// Why the user gets no backend if the caller stops waiting.
    pub fn timeout_failure(&self) -> HomeFailure {
        let search = self.search.as_deref();
        search.map_or_else(HomeFailure::timed_out, HomeSearch::timeout_failure)
    }

    /// The tag that was last found. `None`: nothing was searched.
    pub fn tag(&self) -> Option<&[u8]> {
        self.search.as_deref().map(HomeSearch::tag)
    }
}
