//! Gives each listener to the thread that accepts from it. Keeps a descriptor of each, for the process that takes over.

use std::os::fd::{AsFd, OwnedFd};

use super::{STATUS_PAUSE, Shared};
use crate::keeper::{KeeperError, KeeperEvent};
use crate::start::admin::gate;
use crate::tasks::{readable, sleep};
use homing_dovecot::upgrade::TransferredRelay;
use homing_settings::bound_listener::{BoundListener, Gate, Service};
use homing_settings::{ListenAddress, ListenerKind, listener_kinds, place_text};

/// A listener that somebody else has made: systemd or Dovecot's master.
#[derive(Debug)]
pub struct Handed {
    /// What the listener speaks.
    pub kind: ListenerKind,
    /// The listening socket, or the FIFO.
    pub fd: OwnedFd,
    /// Where the listener is.
    pub place: ListenAddress,
}

/// Which listener it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Which {
    /// A listener, by its place in the keeper's list.
    Kept(usize),
    /// A listener, by its place among those that others have made.
    Handed(usize),
    /// The default admin socket. An upgrade hands it over last.
    DefaultAdmin,
}

/// A listener that is accepted from.
pub(super) struct Accepted {
    kind: ListenerKind,
    number: usize,
}

macro_rules! services {
    ($($(#[$doc:meta])* $kind:ident: $name:literal, $clients:ident, $words:expr, $service:ident;)*) => {
        impl Shared {
            /// The threads that accept from this kind of listener.
            fn service(&self, kind: ListenerKind) -> &dyn Service {
                match kind {
                    $(ListenerKind::$kind => &self.$service,)*
                    ListenerKind::Mail(_) | ListenerKind::Routed(_) => &self.mail,
                }
            }
        }
    };
}
listener_kinds!(services);

impl Shared {
    /// Begins to accept. A FIFO that one of `relays` reads already is read by nobody else.
    pub(super) fn begin_listening(
        &self,
        made: Vec<KeeperEvent>,
        handed: Vec<Handed>,
        relays: &[TransferredRelay],
    ) {
        let is_read = |fd: &OwnedFd| relays.iter().any(|relay| relay.is_fifo(fd));
        for event in made {
            match event {
                KeeperEvent::Made { index, fd } if is_read(&fd) => {
                    self.hold(Which::Kept(index), fd);
                }
                event => self.keeper_said(event),
            }
        }
        for (at, it) in handed.into_iter().enumerate() {
            self.places.borrow_mut().push(place_text(&it.place));
            let Ok(fd) = it.fd.try_clone() else {
                tracing::error!("cannot accept from {}", place_text(&it.place));
                continue;
            };
            if !is_read(&fd) {
                self.listen(BoundListener {
                    fd,
                    kind: it.kind,
                    gate: gate(
                        &self.lookups.user_table().config().load(),
                        it.kind,
                        &it.place,
                    ),
                    is_fifo: it.place.is_fifo(),
                });
            }
            self.hold(Which::Handed(at), it.fd);
        }
    }

    pub(super) fn hold(&self, which: Which, fd: OwnedFd) {
        self.held.borrow_mut().insert(which, fd);
    }

    pub(super) fn keeper_said(&self, event: KeeperEvent) {
        match event {
            KeeperEvent::Made { index, fd } => {
                let Some(listener) = self.kept.get(index) else {
                    return;
                };
                let place = place_text(&listener.place);
                match fd.try_clone() {
                    Ok(own) => self.hold(Which::Kept(index), own),
                    Err(error) => return tracing::error!("cannot listen on {place}: {error}"),
                }
                tracing::info!("listening on {place}");
                let accepted = self.listen(BoundListener {
                    fd,
                    kind: listener.kind,
                    gate: Gate::of(listener),
                    is_fifo: listener.place.is_fifo(),
                });
                let Some(accepted) = accepted else {
                    return;
                };
                let before = self.listening.borrow_mut().insert(index, accepted);
                if let Some(Accepted { kind, number }) = before {
                    self.service(kind).unlisten(number);
                }
            }
            KeeperEvent::Problem { text, .. } => tracing::warn!("{text}"),
            KeeperEvent::FirstRoundDone => {}
        }
    }

    /// Has the threads that serve this kind accept from a listener. `None`: they cannot.
    pub(super) fn listen(&self, listener: BoundListener) -> Option<Accepted> {
        // The one before goes on for a moment.
        let number = self.listens.replace(self.listens.get() + 1);
        let kind = listener.kind;
        // The admin thread carries out the commands that come by HTTP, and answers the queries of other proxies.
        let started = match kind {
            ListenerKind::Http | ListenerKind::Ring => self.admin.start(),
            _ => Ok(()),
        };
        match started.and_then(|()| self.service(kind).listen(number, listener)) {
            Ok(()) => Some(Accepted { kind, number }),
            Err(error) => {
                tracing::error!("cannot accept connections of {}: {error}", kind.name());
                None
            }
        }
    }

    fn next_from_keeper(&self) -> Option<Result<KeeperEvent, KeeperError>> {
        self.keeper.borrow().as_ref()?.recv().transpose()
    }

    /// Hears what the keeper says, until the end.
    pub(super) async fn watch_keeper(&self) {
        let socket = match &*self.keeper.borrow() {
            Some(keeper) => keeper.as_fd().try_clone_to_owned(),
            None => return,
        };
        let socket = match socket {
            Ok(socket) => socket,
            Err(error) => return tracing::error!("cannot watch the keeper process: {error}"),
        };
        loop {
            if readable(socket.as_fd()).await.is_err() {
                sleep(STATUS_PAUSE).await;
            }
            while let Some(event) = self.next_from_keeper() {
                match event {
                    Ok(event) => self.keeper_said(event),
                    Err(error) => return tracing::error!("{error}"),
                }
            }
            if self.stop.get() {
                return;
            }
        }
    }
}
