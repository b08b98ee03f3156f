//! An orderly end lets mail clients finish what is under way.

use std::net::Shutdown;
use std::time::Duration;

use socket2::SockRef;

use super::Shared;
use super::listening::Which;
use crate::signals::{ControlSource, Notice};
use crate::systemd;
use crate::tasks::sleep;

const PAUSE: Duration = Duration::from_millis(20);
/// Others than systemd may kill a process ten seconds after SIGTERM, and cannot be asked for more.
const ALONE: Duration = Duration::from_secs(5);
/// What systemd waits for in addition to the time for mail clients.
const REST: Duration = Duration::from_secs(20);

impl Shared {
    /// Waits until their sessions have ended, each at a quiet moment, or until somebody says once more that the process is
    /// to end. All else is served meanwhile.
    pub(super) async fn dismiss_clients(&self, source: &mut ControlSource) {
        if self.mail.is_idle() {
            return;
        }
        let micros = (self.mail.shutdown_timeout() + REST).as_micros();
        let asked = systemd::notify(&format!("STOPPING=1\nEXTEND_TIMEOUT_USEC={micros}"));
        let most = match asked {
            Ok(true) => Duration::MAX,
            _ => ALONE,
        };
        let Some(limit) = self.mail.retire(most) else {
            return;
        };
        self.refuse_clients();
        tracing::info!("stopping: mail clients have {} s at most", limit.as_secs());
        while !self.mail.have_ended() {
            let notice = self.next_notice(source);
            if matches!(
                notice,
                Ok(Some(
                    Notice::Terminate | Notice::Interrupt | Notice::MasterGone
                ))
            ) {
                return;
            }
            sleep(PAUSE).await;
        }
    }

    /// From now on the kernel refuses new clients at once, so that they need not wait for a greeting. The keeper has
    /// the sockets too: to close them here alone would change nothing.
    fn refuse_clients(&self) {
        for (which, fd) in &*self.held.borrow() {
            let Which::Kept(at) = *which else {
                continue;
            };
            // A Unix socket could not listen again for the next process.
            let kind = self
                .kept
                .get(at)
                .filter(|it| it.kind.is_proxied() && it.place.tcp().is_some());
            if let Some(Err(error)) = kind.map(|_| SockRef::from(fd).shutdown(Shutdown::Both)) {
                tracing::warn!("mail clients may still connect: {error}");
            }
        }
    }
}
