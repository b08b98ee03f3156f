//! The rules for connections that fail before they name a user. Only a load balancer's can page.

use std::net::SocketAddr;

use super::evidence::ProxyWarning;
use homing_core::findings;
use homing_core::listener_faults::{Ends, ListenerFault};

impl From<(ListenerFault, Ends)> for ProxyWarning {
    fn from((fault, ends): (ListenerFault, Ends)) -> ProxyWarning {
        let peer = ends.peer.to_canonical();
        let listener = SocketAddr::new(ends.listener.ip().to_canonical(), ends.listener.port());
        ProxyWarning::from(match fault {
            ListenerFault::HeadersStopped => findings::proxy_headers_stopped(peer, listener),
            ListenerFault::HeadersMissing => findings::proxy_headers_missing(peer, listener),
            ListenerFault::CertificateRejected => findings::certificate_rejected(peer, listener),
            ListenerFault::NotAllowed => findings::not_allowed(peer, listener),
        })
    }
}
