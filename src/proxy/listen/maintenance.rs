//! An operator takes this proxy out of its tier for a while: nobody listens any more, so that load balancers send
//! clients elsewhere, and sessions may end meanwhile. The ports also close while the proxy waits for other placement
//! rules to end.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use crate::listen::listeners::Listeners;
use crate::messages::Retirement;
use homing_core::Mono;
use homing_os::clock;
use homing_wire::admin::{Presence, Reply};
use homing_wire::upgrade_state::{Leave, RawSection, SectionWriter, Transfer};

/// How operators reach the listeners.
#[derive(Default)]
pub struct Maintenance {
    listeners: OnceLock<Arc<Listeners>>,
    /// When the last `leave` ends the last sessions. The lock is held while the listeners change.
    until: Mutex<Option<Mono>>,
    /// An operator has closed the listeners.
    has_left: AtomicBool,
    /// The proxy waits for other placement rules to end.
    is_waiting: AtomicBool,
}

impl Maintenance {
    /// The listeners of the one mail proxy in this process.
    pub(crate) fn attach(&self, listeners: &Arc<Listeners>) {
        // Only the first call counts.
        let _ = self.listeners.set(Arc::clone(listeners));
    }

    /// `None`: no mail is served.
    pub(crate) fn listeners(&self) -> Option<&Arc<Listeners>> {
        self.listeners.get()
    }

    /// Carries out a command. NOTFOUND: there is no mail proxy; TRYAGAIN: the log says why.
    pub fn change(&self, wanted: Presence) -> Reply {
        let Some(listeners) = self.listeners.get() else {
            return Reply::NotFound;
        };
        let done = match wanted {
            Presence::Leave(within) => {
                let end = |seconds| clock::mono().after(u64::from(seconds) * Mono::SECOND);
                self.close(listeners, within.map(end))
            }
            Presence::Join => self.reopen(listeners),
        };
        match done {
            Ok(()) => Reply::Ok,
            Err(error) => {
                tracing::error!("the mail proxy's listeners: {error}");
                Reply::TryAgain
            }
        }
    }

    /// Goes on with the `leave` of the process before. To be called before the first listener is added.
    pub fn stay_out(&self, leave: Leave) {
        let Some(listeners) = self.listeners.get() else {
            return;
        };
        match self.close(listeners, leave.until.map(Mono)) {
            Ok(()) => {
                tracing::info!("upgrade: mail clients are rejected until `homing proxy resume`")
            }
            Err(error) => tracing::error!("the mail proxy's listeners: {error}"),
        }
    }

    fn close(&self, listeners: &Listeners, until: Option<Mono>) -> std::io::Result<()> {
        let mut last = self.until.lock();
        *last = until;
        let closed = listeners.close(until.map(ending));
        self.has_left
            .store(!listeners.are_open(), Ordering::Relaxed);
        closed
    }

    fn reopen(&self, listeners: &Listeners) -> std::io::Result<()> {
        let _changing = self.until.lock();
        if !self.is_waiting() {
            listeners.reopen()?;
        }
        self.has_left.store(false, Ordering::Relaxed);
        Ok(())
    }

    /// Closes the listeners while the proxy waits for other placement rules to end, and opens them afterwards unless an
    /// operator has closed them. After a failure the next call tries again.
    pub fn set_waiting(&self, is_waiting: bool) {
        if self.is_waiting() == is_waiting {
            return;
        }
        let _changing = self.until.lock();
        let changed = match self.listeners.get() {
            // A connection keeps the rules with which it came, so none may stay until they are corrected.
            Some(listeners) if is_waiting => listeners.close(Some(ending(clock::mono()))),
            Some(listeners) if !self.has_left.load(Ordering::Relaxed) => listeners.reopen(),
            _ => Ok(()),
        };
        match changed {
            Ok(()) => self.is_waiting.store(is_waiting, Ordering::Relaxed),
            Err(error) => tracing::error!("the mail proxy's listeners: {error}"),
        }
    }

    /// See [`Maintenance::set_waiting`].
    pub fn is_waiting(&self) -> bool {
        self.is_waiting.load(Ordering::Relaxed)
    }

    /// Whether operators let the proxy accept mail clients; `None`: there is no mail proxy.
    pub fn is_open(&self) -> Option<bool> {
        self.listeners
            .get()
            .map(|_| !self.has_left.load(Ordering::Relaxed))
    }

    /// Whether clients still wait for their greeting after the start, until backends have said what they offer.
    pub fn holds_greetings(&self) -> bool {
        self.listeners.get().is_some_and(|it| it.are_held())
    }
}

impl Transfer for Maintenance {
    /// For [`Maintenance::stay_out`]. `None`: the proxy is in its tier.
    type Restored = Option<Leave>;

    fn save(&self, writer: &mut SectionWriter<'_>) {
        let until = self.until.lock().map(|until| until.0);
        if self.is_open() == Some(false) {
            writer.write(&Leave { until });
        }
    }

    fn restore(restored: &mut Option<Leave>, section: RawSection<'_>) -> bool {
        section.read_with(|leave| *restored = Some(leave))
    }
}

/// Clients can log in again at once, through another proxy.
fn ending(until: Mono) -> Retirement {
    Retirement {
        since: clock::mono(),
        until,
        can_reconnect: true,
    }
}
