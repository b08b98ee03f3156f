//! One user of a routed client, and what is known of the user's place.

use std::sync::Arc;
use std::time::Duration;

use homing_core::failures::{Reason, Trouble};
use homing_core::{Mono, UserKey};
use homing_mail::dovecot::passdb::Found;
use homing_mail::name::{MailboxName, Rules};
use homing_mail::routed::{FailureSource, Target, Wanted};
use homing_os::clock::nanos;
use homing_wire::home::HomeFault;
use homing_wire::identity::BackendService;

use super::context::RoutedContext;
use crate::placement::home_gate::HomeGate;
use crate::placement::{PlaceCheck, Placement};
use crate::registry::SessionGuard;

/// How often the place of a request that lasts is checked. A move reaches it sooner, as a kick.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// One user of a client.
pub(super) struct Hold {
    pub wanted: Wanted,
    /// When the client has named the user.
    pub began: Mono,
    /// What Dovecot's auth has said. The default: nothing.
    pub found: Found,
    pub gate: HomeGate,
    /// Why the user has not reached its home.
    pub fault: Option<HomeFault>,
    /// What the dialogue has named as the cause of a failure.
    pub source: Option<FailureSource>,
    pub state: HoldState,
}

pub(super) enum HoldState {
    /// The lookup with this number is under way.
    Lookup(u32),
    /// The user is being moved, or its home is not known yet. It has waited since then.
    Waiting(Mono),
    Held(Box<Held>),
    /// The hold has no place, or has lost the one at this backend.
    Void(Option<BackendService>),
}

pub(super) struct Held {
    /// Shared by the client's holds for one mailbox.
    pub session: Arc<SessionGuard>,
    /// The user's key in the user table. `None`: the passdb has named the backend.
    pub key: Option<UserKey>,
    pub target: Target,
    pub entry: TableEntry,
    pub checked: Mono,
}

/// What the user table has of a hold.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TableEntry {
    Nothing,
    /// The ring cannot enter the user yet. It is asked until then.
    Wanted(Mono),
    /// The user was entered or refreshed then.
    Made(Mono),
}

impl Hold {
    pub fn held(&self) -> Option<&Held> {
        match &self.state {
            HoldState::Held(held) => Some(held),
            _ => None,
        }
    }

    /// The user's name, which the passdb may have changed, and the mailbox by which the user is placed.
    pub fn user_and_mailbox(&self, names: &Rules) -> (&[u8], MailboxName) {
        match self.found.user.is_empty() {
            true => (&self.wanted.user, names.mailbox(&self.wanted.user)),
            false => (&self.found.user, names.without_master(&self.found.user)),
        }
    }

    pub fn tag(&self) -> &[u8] {
        self.gate.tag().unwrap_or(&self.found.tag)
    }

    /// Why the hold's request has failed.
    pub fn failure_reason(&self, names: &Rules, placement: &mut Placement) -> Reason {
        match (self.fault, self.source, &self.state) {
            (Some(fault), ..) => Reason::Home(fault),
            (_, Some(FailureSource::Request), _) => Reason::ClientRequest,
            (_, Some(FailureSource::Spool), _) => Reason::Spool,
            (_, Some(FailureSource::Socket), _) => Reason::NoSocket,
            (_, _, HoldState::Held(_)) => Reason::Backend(Trouble::Connection),
            _ => placement
                .obstacle(self.tag(), &self.user_and_mailbox(names).1)
                .unwrap_or(Reason::Backend(Trouble::Placement)),
        }
    }

    pub fn target(&self) -> Option<&Target> {
        self.held().map(|held| &held.target)
    }

    /// The hold's session, if that is at this backend.
    pub fn session_at(&self, backend: BackendService) -> Option<Arc<SessionGuard>> {
        let held = self.held().filter(|held| held.target.address == backend)?;
        Some(Arc::clone(&held.session))
    }

    pub fn next_due(&self, now: Mono) -> Option<Mono> {
        match &self.state {
            HoldState::Waiting(_) => Some(now.after(1)),
            HoldState::Held(held) if matches!(held.entry, TableEntry::Wanted(_)) => {
                Some(now.after(1))
            }
            HoldState::Held(held) => Some(held.checked.after(nanos(CHECK_INTERVAL))),
            HoldState::Lookup(_) | HoldState::Void(_) => None,
        }
    }
}

impl Held {
    /// Whether the user still lives here. It refreshes a user who is entered.
    pub fn is_in_place(&mut self, env: &mut RoutedContext<'_>) -> bool {
        self.checked = env.now;
        let Some(key) = self.key else {
            return true;
        };
        let backend = self.session.backend();
        let TableEntry::Made(refreshed) = &mut self.entry else {
            return !env.placement.has_left(key, backend);
        };
        let refresh = env.now.since(*refreshed) >= env.placement.refresh_every();
        if refresh {
            *refreshed = env.now;
        }
        env.placement.look_after(key, backend, refresh, env.now) != PlaceCheck::Elsewhere
    }
}
