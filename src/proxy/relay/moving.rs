//! A session as a value that another process can go on with.

use std::io;
use std::net::IpAddr;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;

use homing_core::Mono;
use homing_mail::Secret;
use homing_mail::sasl::{Mechanism, Passed};
use homing_mail::scanner::{Scanner, SessionProbe};
use homing_os::driver::{Detached, Driver};
use homing_tls::Stream;
use homing_wire::upgrade::{Fault, Kind, decode, encode};
use serde::{Deserialize, Serialize};

use super::delivery::DeliveryWatch;
use super::download::DownloadWatch;
use super::session::{BackendClose, ClientFlow, PlaceState, Relay, RelayExtras};
use crate::config::Service;
use crate::messages::upgrade::Parcel;
use crate::sockets::buffers::{Buffers, Width};
use crate::thread::client_end::ClientEnd;
use crate::thread::context::SessionContext;
use crate::token::Token;

/// [`homing_wire::upgrade::SESSION_FORMAT`] goes up with any change of this, of [`Scanner`] or of [`Stream::export`].
#[derive(Serialize, Deserialize)]
struct MovedSession<'a> {
    /// The client's end, and the backend's.
    #[serde(borrow)]
    ends: [MovedEnd<'a>; 2],
    typed: Option<&'a [u8]>,
    mechanism: &'a str,
    local: IpAddr,
    refreshed: u32,
    is_unused: bool,
    width: Width,
    /// When bytes last passed, in monotonic nanoseconds.
    active: u64,
    scanner: Scanner,
}

#[derive(Serialize, Deserialize)]
struct MovedEnd<'a> {
    stream: &'a [u8],
    /// The unread bytes as they are on the wire, so with TLS they are sealed.
    unread: &'a [u8],
    unsent: &'a [u8],
}

/// Why a session that has come cannot go on.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ArrivalError {
    #[error(transparent)]
    Damaged(#[from] Fault),
    #[error("its sockets cannot be served: {0}")]
    Io(#[from] io::Error),
}

/// A session that has left its thread's table, while the driver gives up its sockets.
pub(crate) struct Departing {
    relay: Relay,
    ends: [Option<Detached>; 2],
}

impl Relay {
    /// Whether another process can go on with it now.
    pub fn can_move(&self) -> bool {
        self.will_move() && self.probe().is_none_or(SessionProbe::is_passive)
    }

    /// Whether the session can move now, or when its probe is over. One that is about to end stays.
    pub fn will_move(&self) -> bool {
        !self.client.has_finished()
            && !self.ends_gracefully
            && !self.entered.is_kicked()
            && self.sockets().iter().all(Stream::is_movable)
    }

    /// Bytes that the driver holds for it, which would move with it.
    pub fn buffered(&self, io: &dyn Driver) -> usize {
        self.sockets().iter().map(|end| io.buffered(end.sock)).sum()
    }

    /// Begins the way to the next process, for a session that [`Relay::can_move`].
    pub fn depart(mut self, context: &mut SessionContext<'_>) -> Departing {
        self.count_bytes(context);
        self.client.buffers.release(context.budget);
        Departing {
            relay: self,
            ends: [None, None],
        }
    }

    /// Ends a session that has lost a connection on its way out. A backend that is still there is closed in order.
    fn close_detached_backend(mut self, detached: Detached, context: &mut SessionContext<'_>) {
        let token = Token::Backend(self.client.key());
        if !detached.is_broken
            && let Ok(sock) = context.io.attach(detached, token.into(), true)
        {
            self.backend.sock = sock;
            self.close_backend(BackendClose::InOrder, context);
        }
    }

    /// Goes on with a session of the process before this one, under `key`. Its place is still to be checked.
    pub fn arrive(
        parcel: Parcel,
        key: usize,
        service: Arc<Service>,
        context: &mut SessionContext<'_>,
    ) -> Result<Relay, ArrivalError> {
        let Parcel {
            entered,
            state,
            sockets: [client_fd, backend_fd],
        } = parcel;
        let moved: MovedSession<'_> = decode(Kind::Moved, &state)?;
        let dialer = context.placement.dialer(&service.link);
        dialer.limit_to_lease(backend_fd.as_fd());
        let client = moved.ends[0].attach(client_fd, Token::Client(key), context.io)?;
        let backend = moved.ends[1].attach(backend_fd, Token::Backend(key), context.io);
        let backend = backend.inspect_err(|_| context.io.close(client.sock))?;
        let about = &entered.live().about;
        let buffers = Buffers::new(moved.width, client.sent + backend.sent);
        let relay = Relay {
            // The process before has counted them.
            counted: [backend.sent as u32, client.sent as u32],
            trace: None,
            client: ClientEnd::new(service, key, client, buffers),
            backend,
            delivery: DeliveryWatch::default(),
            download: DownloadWatch::INHERITED,
            user: context.placement.user_of(about),
            extras: moved.typed.map(|name| RelayExtras::with_typed(name.into())),
            mechanism: mechanism(moved.mechanism),
            local: moved.local,
            refreshed: moved.refreshed,
            place: PlaceState::Settled,
            // The other process may have had other rules for names.
            names_seen: u32::MAX,
            ends_gracefully: false,
            client_flow: match moved.is_unused {
                true => ClientFlow::Unused,
                false => ClientFlow::Open,
            },
            scanner: moved.scanner,
            entered,
        };
        relay.note_activity(Mono(moved.active));
        Ok(relay)
    }
}

/// The mechanism with this name. Only the log needs it, so an unknown one is no error.
fn mechanism(name: &str) -> Mechanism {
    let passed = || Passed::of(name.as_bytes(), false).map(Mechanism::Passed);
    Mechanism::of(name.as_bytes())
        .or_else(passed)
        .unwrap_or(Mechanism::APOP)
}

impl<'a> MovedEnd<'a> {
    fn of(stream: &'a [u8], detached: &'a Detached) -> MovedEnd<'a> {
        MovedEnd {
            stream,
            unread: &detached.unread,
            unsent: &detached.unsent,
        }
    }

    fn attach(
        &self,
        fd: OwnedFd,
        token: Token,
        io: &mut dyn Driver,
    ) -> Result<Stream, ArrivalError> {
        let detached = Detached {
            fd,
            unread: Secret::new(self.unread.to_vec()),
            unsent: Secret::new(self.unsent.to_vec()),
            is_broken: false,
        };
        let sock = io.attach(detached, token.into(), matches!(token, Token::Backend(_)))?;
        Stream::import(sock, self.stream).map_err(|_| {
            io.close(sock);
            Fault::Damaged(Kind::Moved).into()
        })
    }
}

impl Departing {
    /// Takes both sockets out of the driver. False: the kernel still works on a socket. Ask again after the next wait.
    pub fn detach(&mut self, io: &mut dyn Driver) -> bool {
        for (end, stream) in self.ends.iter_mut().zip(self.relay.sockets().iter()) {
            if end.is_none() {
                *end = io.detach(stream.sock);
            }
        }
        self.ends.iter().all(Option::is_some)
    }

    /// Packs the session for the new process, after [`Departing::detach`]. `None`: a connection has failed meanwhile,
    /// and the session is over.
    pub fn pack(self, context: &mut SessionContext<'_>) -> Option<Parcel> {
        let relay = self.relay;
        let [Some(client), Some(backend)] = self.ends else {
            return None;
        };
        if client.is_broken || backend.is_broken {
            let side = if client.is_broken { "client" } else { "server" };
            let how = format!("Disconnected by {side}");
            relay.log_end(&how, None, context.now);
            relay.close_detached_backend(backend, context);
            return None;
        }
        let width = relay.client.buffers.width();
        let typed = relay.typed().map(<[u8]>::to_vec);
        let streams = [relay.client.stream.export()?, relay.backend.export()?];
        let state = encode(&MovedSession {
            ends: [
                MovedEnd::of(&streams[0], &client),
                MovedEnd::of(&streams[1], &backend),
            ],
            typed: typed.as_deref(),
            mechanism: relay.mechanism.name(),
            local: relay.local,
            refreshed: relay.refreshed,
            is_unused: relay.client_flow == ClientFlow::Unused,
            width,
            active: relay.entered.live().active().0,
            scanner: relay.scanner,
        });
        Some(Parcel {
            entered: relay.entered,
            state,
            sockets: [client.fd, backend.fd],
        })
    }
}

/// A release must go on reading this file, or announce another format.
#[test]
fn a_session_of_format_1_goes_on_within_its_literal() {
    let bytes = include_bytes!("../../../tests/golden/takeover/session-1");
    let mut moved: MovedSession<'_> = decode(Kind::Moved, bytes).unwrap();
    let [client, backend] = &moved.ends;
    assert_eq!(
        (client.unsent, moved.typed),
        (&b"Subj"[..], Some(&b"Ann"[..]))
    );
    assert!(Stream::import(homing_os::driver::Sock(0), backend.stream).is_ok());
    assert_eq!(
        (mechanism(moved.mechanism).name(), moved.width),
        ("CRAM-MD5", Width::Wide)
    );
    assert_eq!(
        moved.scanner.opaque_from_backend(),
        backend.unread.len() as u64
    );
    moved.scanner.scan_backend(b"ect\r\n)\r\na OK\r\n").unwrap();
    assert_eq!(
        moved.scanner.activity(),
        homing_mail::scanner::Activity::Quiet
    );
}
