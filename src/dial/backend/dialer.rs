//! Opens every connection to a backend.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

use homing_core::Mono;
use homing_core::locators::Locators;
use homing_os::driver::Driver;
use homing_os::tcp;
use homing_tls::Stream;
use homing_user_table::permit::{FENCED_SEND_LIMIT, Lapse, Permit};
use homing_wire::identity::BackendId;

use super::plan::DialPlan;
use super::sources::SourceAddresses;
use super::upstream::Upstream;

/// How long a client's connection waits for a backend that does not answer at all: three of TCP's own tries.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Why a proxy with `director_fencing` serves nobody.
pub const FENCED: &str = "this proxy is fenced: no majority of the proxies grants its lease";

/// Why a named backend is not dialled. Its kind is that of a backend that is starting, so callers try again soon.
fn not_located(why: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionRefused, why)
}

/// Why no connection was begun.
#[derive(Debug, thiserror::Error)]
pub enum DialError {
    /// The lease has lapsed.
    #[error("{FENCED}")]
    Fenced,
    /// The backend has no locator, or the kernel refuses to try: it lacks descriptors or a route, or the source address
    /// is not this host's.
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl From<DialError> for io::Error {
    fn from(error: DialError) -> io::Error {
        match error {
            DialError::Io(error) => error,
            DialError::Fenced => io::Error::other(error),
        }
    }
}

/// What the owner of a connection decides about its socket.
#[derive(Clone, Copy, Debug)]
pub struct DialOptions {
    /// The driver reports the socket's events under this number.
    pub token: u32,
    /// The connection has failed if the backend has not accepted it by then.
    pub connect_by: Mono,
    /// Sets the socket's options before it connects.
    pub prepare: Option<fn(BorrowedFd<'_>)>,
}

/// Opens connections to backends.
#[derive(Clone, Copy, Debug)]
pub struct Dialer<'a> {
    sources: &'a SourceAddresses,
    locators: &'a Locators,
    /// The permit to relay. `None`: the connections do not depend on the lease.
    permit: Option<&'a Permit>,
}

impl<'a> Dialer<'a> {
    /// For connections that open a mailbox for a client. With fencing they need the lease, and nothing that they send
    /// outlives it by more than [`FENCED_SEND_LIMIT`].
    pub fn for_clients(
        sources: &'a SourceAddresses,
        locators: &'a Locators,
        permit: &'a Permit,
    ) -> Dialer<'a> {
        Dialer {
            sources,
            locators,
            permit: Some(permit),
        }
    }

    /// A dialer for Homing's own checks, probes and kicks. A fenced proxy must still learn which backends are there.
    pub fn for_inquiries(sources: &'a SourceAddresses, locators: &'a Locators) -> Dialer<'a> {
        Dialer {
            sources,
            locators,
            permit: None,
        }
    }

    /// Whether [`Dialer::dial`] fails with [`DialError::Fenced`] now. A request asks this before it waits for a place.
    pub fn is_fenced(&self) -> bool {
        self.permit.and_then(Permit::lapse) == Some(Lapse::Fence)
    }

    /// Begins a connection. When the driver reports it, the owner calls [`Upstream::connected`].
    ///
    /// # Errors
    /// The proxy is fenced, the backend has no locator, or the kernel refuses to try. Nothing has reached the backend.
    pub fn dial(
        &self,
        plan: DialPlan,
        options: DialOptions,
        io: &mut dyn Driver,
    ) -> Result<Upstream, DialError> {
        if self.is_fenced() {
            return Err(DialError::Fenced);
        }
        let address = SocketAddr::new(self.locate(plan.backend)?, plan.port);
        let source = plan.source.or_else(|| self.sources.next_for(address.ip()));
        let socket = homing_os::socket(source, address)?;
        if let Some(prepare) = options.prepare {
            prepare(socket.as_fd());
        }
        self.limit_to_lease(socket.as_fd());
        let sock = io.dial(socket, address, options.connect_by, options.token)?;
        Ok(Upstream::new(Stream::new(sock), address.ip(), plan))
    }

    /// With fencing, bounds how long the kernel retransmits to a backend. [`Dialer::dial`] does so itself; a connection
    /// that another process has opened needs the call.
    pub fn limit_to_lease(&self, socket: BorrowedFd<'_>) {
        if self.permit.is_some_and(Permit::is_lease) {
            tcp::set_send_limit(socket, FENCED_SEND_LIMIT);
        }
    }

    /// The address at which a backend is dialled. No other code may take a backend for an address.
    fn locate(&self, backend: BackendId) -> io::Result<IpAddr> {
        // Inquiries open no user's mailbox, so they need not wait until the sessions at the former address have ended.
        if self.permit.is_some() && self.locators.is_unconfirmed(backend) {
            return Err(not_located("the backend's address is not confirmed yet"));
        }
        let locator = self.locators.of(backend);
        locator.ok_or_else(|| not_located("no address is known for the backend"))
    }
}
