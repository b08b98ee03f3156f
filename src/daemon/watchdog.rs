//! systemd's watchdog: it hears that the proxy lives only while every thread that logins depend on
//! answers. A process of which one core hangs serves the others and looks well from outside; systemd ends
//! it then and starts it again, and sessions live on meanwhile.

use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::bounded;

use super::systemd;
use super::tasks::{blocking, sleep};
use homing_cluster::messages::ring;
use homing_dovecot::cores::Cores;
use homing_os::mailbox::Mailbox;
use homing_proxy::Liveness;

/// How often it is told within the time it waits: one that is late does no harm.
const TIMES: u32 = 3;

/// Who must answer.
pub struct Watchdog {
    /// The serving cores.
    pub cores: Arc<Cores>,
    /// The mail threads.
    pub mail: Liveness,
    /// The thread of the proxy ring.
    pub ring: Arc<Mailbox<ring::Message>>,
}

impl Watchdog {
    /// Tells systemd for as long as it asks to be told; `stopped`: the process ends, where threads end one after the other.
    pub async fn watch(self, stopped: impl Fn() -> bool) {
        let Some(waits) = systemd::watchdog() else {
            return;
        };
        let this = Arc::new(self);
        while !stopped() {
            sleep(waits / TIMES).await;
            let asked = Arc::clone(&this);
            // Nobody may hang because somebody else does.
            let silent = blocking(move || asked.silent(waits / TIMES)).await;
            match silent.flatten() {
                None => {
                    // Nothing can be done when systemd does not listen; it will do something.
                    let _ = systemd::notify("WATCHDOG=1");
                }
                Some(_) if stopped() => {}
                Some(who) => tracing::error!(
                    "{who} does not respond; if that goes on, systemd ends this process after \
                     {} s of it (WatchdogSec=)",
                    waits.as_secs()
                ),
            }
        }
    }

    /// Who does not answer within `limit`.
    fn silent(&self, limit: Duration) -> Option<String> {
        if let Some(core) = self.cores.silent(limit) {
            return Some(format!("core {core}"));
        }
        if let Some(core) = self.mail.silent(limit) {
            return Some(format!("the thread mail-{core}"));
        }
        let (sender, receiver) = bounded(1);
        self.ring.send(ring::Message::Summary(sender));
        match receiver.recv_timeout(limit) {
            Ok(_) => None,
            Err(_) => Some("the thread of the ring".to_owned()),
        }
    }
}
