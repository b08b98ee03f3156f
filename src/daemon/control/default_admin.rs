//! Serves the default admin socket, as soon as there is one.

use std::os::fd::OwnedFd;
use std::rc::Rc;
use std::time::Duration;

use super::Shared;
use super::listening::Which;
use crate::tasks::{blocking, sleep};
use homing_settings::ListenerKind;
use homing_settings::bound_listener::BoundListener;

/// The pause between two tries to make the default admin socket: an operator who has made its directory should not have
/// to wait.
const PAUSE: Duration = Duration::from_secs(1);

impl Shared {
    pub(super) fn listen_on_default_admin(&self, fd: OwnedFd) {
        let Some(socket) = &self.default_admin else {
            return;
        };
        let path = socket.path().display();
        match fd.try_clone() {
            Ok(own) => self.hold(Which::DefaultAdmin, own),
            Err(error) => return tracing::error!("cannot listen on {path}: {error}"),
        }
        tracing::info!("listening on {path}");
        self.listen(BoundListener::open(fd, ListenerKind::Admin));
    }

    pub(super) fn close_default_admin(&self) {
        let fd = self.held.borrow_mut().remove(&Which::DefaultAdmin);
        if let (Some(socket), Some(fd)) = (&self.default_admin, fd) {
            socket.close(&fd);
        }
    }
}

/// Makes the socket that the start could not, or that the process before an upgrade did not have. A start has logged its
/// failure already.
pub(super) async fn make_later(shared: Rc<Shared>, is_upgrade: bool) {
    let Some(socket) = &shared.default_admin else {
        return;
    };
    let mut is_reported = !is_upgrade;
    while !shared.stop.get() && !shared.held.borrow().contains_key(&Which::DefaultAdmin) {
        let own = socket.clone();
        match blocking(move || own.try_again()).await {
            Some(Ok(fd)) => return shared.listen_on_default_admin(fd),
            Some(Err(error)) if !is_reported => socket.warn(&error),
            _ => {}
        }
        is_reported = true;
        sleep(PAUSE).await;
    }
}
