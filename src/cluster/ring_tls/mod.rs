//! TLS 1.3 between Homing proxies, without sockets: bytes in, bytes out.
//!
//! | module | what it does |
//! |---|---|
//! | [`certificates`] | the files of `director_ring_tls_*` |
//! | `fault` | what went wrong, in words |
//! | [`link`] | from the first plain line of a connection to TLS |
//! | `secret` | certificates that are derived from `director_ring_secret_file` |
//! | `subject` | whom a certificate must name |
//! | `unproven` | a limit on connections that have not proved a name yet |
//!
//! Nothing is kept here that grows: what comes in is given on at once, up to one record; what goes
//! out is the caller's.

pub mod certificates;
mod fault;
pub mod link;
mod secret;
mod subject;
pub(crate) mod unproven;

use std::net::IpAddr;

use rustls::{ClientConnection, ServerConnection};

pub use certificates::{Certificates, Loaded, Unusable};
pub use fault::LinkFault;
pub use link::RingTransport;
pub use subject::{InvalidSubject, Subject};

use fault::fault;
use homing_tls::Tls;

/// What came of bytes that were read.
#[derive(Debug, Default)]
pub struct Opened {
    /// Plain text for the ring's state machine.
    pub plain: Vec<u8>,
    /// Bytes to write to the peer.
    pub out: Vec<u8>,
}

/// TLS of a connection that we made to this proxy.
///
/// # Errors
/// Out of random numbers.
pub fn client(certificates: &Certificates, peer: &Subject) -> Result<Tls, String> {
    let name = peer.server_name();
    let connection = name.and_then(|name| ClientConnection::new(certificates.client(), name));
    connection.map(Tls::new).map_err(|error| fault(&error))
}

/// TLS of a connection that came from this address. A named proxy accepts any name of its CA here: the caller must
/// check the name, by [`Subject::is_named_by`].
///
/// # Errors
/// Out of random numbers.
pub fn server(certificates: &Certificates, peer: IpAddr) -> Result<Tls, String> {
    let connection = certificates.server(peer).and_then(ServerConnection::new);
    connection.map(Tls::new).map_err(|error| fault(&error))
}

#[cfg(test)]
mod tests;
