//! TLS 1.3 between Homing directors, without sockets: bytes in, bytes out.
//!
//! | module | what it does |
//! |---|---|
//! | [`certificates`] | the files of `director_ring_tls_*` |
//! | `fault` | what went wrong, in words |
//! | [`link`] | from the first plain line of a connection to TLS |
//!
//! Nothing is kept here that grows: what comes in is given on at once, up to one record; what goes
//! out is the caller's.

pub mod certificates;
mod fault;
pub mod link;

use std::net::IpAddr;

use rustls::pki_types::ServerName;
use rustls::{ClientConnection, ServerConnection};

pub use certificates::{Certificates, Loaded, Unusable};
pub use link::RingTransport;

use fault::fault;
use homing_net::Tls;

/// What came of bytes that were read.
#[derive(Debug, Default)]
pub struct Opened {
    /// For the machine.
    pub plain: Vec<u8>,
    /// To be written.
    pub out: Vec<u8>,
}

/// TLS of a connection that we made to this address.
///
/// # Errors
/// Out of random numbers.
pub fn client(certificates: &Certificates, peer: IpAddr) -> Result<Tls, String> {
    let name = ServerName::IpAddress(peer.into());
    let connection = ClientConnection::new(certificates.client(), name);
    connection.map(Tls::new).map_err(|error| fault(&error))
}

/// TLS of a connection that came from this address.
///
/// # Errors
/// Out of random numbers.
pub fn server(certificates: &Certificates, peer: IpAddr) -> Result<Tls, String> {
    let connection = certificates.server(peer).and_then(ServerConnection::new);
    connection.map(Tls::new).map_err(|error| fault(&error))
}

#[cfg(test)]
mod tests;
