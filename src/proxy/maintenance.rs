//! An operator takes this proxy out of its tier for a while: nobody listens any more, so that load balancers send readers
//! elsewhere, and sessions may end meanwhile.

use std::sync::{Arc, OnceLock};

use super::listeners::Listeners;
use super::shutdown::Retirement;
use homing_core::Mono;
use homing_net::clock;
use homing_wire::admin::{Presence, Reply};

/// How operators reach the listeners.
#[derive(Default)]
pub struct Maintenance {
    listeners: OnceLock<Arc<Listeners>>,
}

impl Maintenance {
    /// The listeners of the one mail proxy in this process.
    pub(super) fn attach(&self, listeners: &Arc<Listeners>) {
        // Only the first call counts.
        let _ = self.listeners.set(Arc::clone(listeners));
    }

    /// Carries out an order. NOTFOUND: there is no mail proxy; TRYAGAIN: the log says why.
    pub fn change(&self, order: Presence) -> Reply {
        let Some(listeners) = self.listeners.get() else {
            return Reply::NotFound;
        };
        let done = match order {
            Presence::Leave(within) => listeners.close(within.map(ending)),
            Presence::Join => listeners.reopen(),
        };
        match done {
            Ok(()) => Reply::Ok,
            Err(error) => {
                tracing::error!("the mail proxy's listeners: {error}");
                Reply::TryAgain
            }
        }
    }

    /// Whether mail readers are accepted; `None`: there is no mail proxy.
    pub fn is_open(&self) -> Option<bool> {
        self.listeners.get().map(|it| it.are_open())
    }

    /// Whether clients still wait for their greeting after the start, until backends have said what they offer.
    pub fn holds_greetings(&self) -> bool {
        self.listeners.get().is_some_and(|it| it.are_held())
    }
}

/// Readers can log in again at once, through another proxy.
fn ending(seconds: u32) -> Retirement {
    let since = clock::mono();
    Retirement {
        since,
        until: since.after(u64::from(seconds) * Mono::SECOND),
        can_reconnect: true,
    }
}
