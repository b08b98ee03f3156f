//! The two kinds of process that a tier can have.

use crate::standalone::line::Line;
use crate::standalone::{Homing, Site};

/// A running proxy: a [`Homing`], which a test kills and restarts, or a [`Line`], which it upgrades.
pub trait Proxy {
    /// The proxy's directory and settings.
    fn site(&self) -> &Site;

    /// Waits until the proxy serves. A tier calls this once, when all of its proxies run.
    fn wait_ready(&self);

    /// What the proxy logs about the ring on SIGUSR1.
    fn ring_state(&self) -> String;
}

impl Proxy for Homing {
    fn site(&self) -> &Site {
        &self.site
    }

    /// [`Homing::start`] has waited already.
    fn wait_ready(&self) {}

    fn ring_state(&self) -> String {
        self.state().concat()
    }
}

impl Proxy for Line {
    fn site(&self) -> &Site {
        &self.site
    }

    fn wait_ready(&self) {
        self.hear("READY=1");
    }

    fn ring_state(&self) -> String {
        self.said(" synced=")
    }
}
