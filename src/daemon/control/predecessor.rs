//! A process that is stopping releases its ports at once, and still relays its sessions. A process that is started
//! meanwhile does not know where their users live. So it logs nobody in until the other one is gone.
//!
//! The stopping process holds an abstract socket for each mail listener. Like a port, that belongs to the network
//! namespace, needs no directory, and ends with the process.

use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::rc::Rc;
use std::time::Duration;

use super::Shared;
use crate::tasks::sleep;
use homing_os::clock;
use homing_settings::ListenAddress;

const PAUSE: Duration = Duration::from_millis(20);
/// How much longer than `shutdown_timeout` the other process is waited for. Any local user can take such a name, and must
/// not be able to stop logins for good.
const MARGIN: Duration = Duration::from_secs(5);

impl Shared {
    fn stopping_names(&self) -> impl Iterator<Item = SocketAddr> {
        let for_mail = self.kept.iter().filter(|it| it.kind.is_proxied());
        for_mail.filter_map(|listener| match listener.place {
            ListenAddress::Tcp(address) => {
                SocketAddr::from_abstract_name(format!("homing/stopping/{address}")).ok()
            }
            _ => None,
        })
    }

    /// Marks this process as stopping, for as long as the result is kept. A name that is taken has the same effect.
    pub(super) fn mark_as_stopping(&self) -> Vec<UnixDatagram> {
        let marks = self
            .stopping_names()
            .map(|name| UnixDatagram::bind_addr(&name));
        marks.flatten().collect()
    }

    fn has_predecessor(&self) -> bool {
        let is_taken = |name| {
            UnixDatagram::unbound()
                .and_then(|it| it.connect_addr(&name))
                .is_ok()
        };
        self.stopping_names().any(is_taken)
    }

    /// Before the first client is accepted. [`admit_logins`] ends the wait.
    pub(super) fn look_for_predecessor(&self) {
        if self.has_predecessor() {
            tracing::info!("logins wait for a process that is still stopping");
            self.own.registry.hold_logins(true);
        }
    }
}

/// Lets logins go on when no process before this one is left.
pub(super) async fn admit_logins(shared: Rc<Shared>) {
    let registry = std::sync::Arc::clone(&shared.own.registry);
    let limit = clock::mono().after(clock::nanos(shared.mail.shutdown_timeout() + MARGIN));
    while registry.are_logins_held() && shared.has_predecessor() && !shared.stop.get() {
        if clock::mono() >= limit {
            tracing::warn!("the process before this one has not stopped in time: logins go on");
            break;
        }
        sleep(PAUSE).await;
    }
    registry.hold_logins(false);
}
