//! Descriptors that systemd hands over: of socket units, and of this service's process before this one.

use std::os::fd::OwnedFd;

use crate::control::Handed;
use crate::keeper::{self, KeeperEvent};
use crate::preflight::Refused;
use crate::systemd;
use crate::upgrade::restart;
use homing_settings::{self as settings, Config};

/// What there is to listen on.
pub(super) struct Adopted {
    /// Listeners of socket units.
    pub(super) handed: Vec<Handed>,
    /// The listeners that no socket unit has made.
    pub(super) made_by_keeper: Vec<settings::Listener>,
    /// Sockets that a keeper has made before.
    pub(super) stored: Vec<(String, OwnedFd)>,
    /// Connections, for [`restart::find`].
    pub(super) left: Vec<(String, OwnedFd)>,
}

/// Listeners that systemd made are recognised by their address; the keeper makes the others.
pub(super) fn match_listeners(
    settings: &Config,
    adopted: Vec<(String, OwnedFd)>,
) -> Result<Adopted, Refused> {
    let mut kept = settings.listeners.clone();
    let (mut handed, mut stored, mut left) = (Vec::new(), Vec::new(), Vec::new());
    for (name, fd) in adopted {
        if keeper::is_stored(&name) {
            stored.push((name, fd));
            continue;
        }
        if restart::is_left(&name) {
            left.push((name, fd));
            continue;
        }
        let Some(at) = kept
            .iter()
            .position(|listener| systemd::is_at(&fd, &listener.place))
        else {
            return Err(Refused::config(format!(
                "systemd hands over a socket ({name}) that no [[listener]] has the path or address \
                 of: make the configuration and the socket unit agree"
            )));
        };
        let settings::Listener { kind, place, .. } = kept.remove(at);
        handed.push(Handed { kind, fd, place });
    }
    Ok(Adopted {
        handed,
        made_by_keeper: kept,
        stored,
        left,
    })
}

/// Fails if the event is a problem that ends the start.
pub(super) fn refuse_problem(event: &KeeperEvent) -> Result<(), Refused> {
    match event {
        KeeperEvent::Problem { class, text, .. } => class.refusal(text).map_or(Ok(()), Err),
        _ => Ok(()),
    }
}
