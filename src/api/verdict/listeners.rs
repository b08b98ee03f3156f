//! The rules for connections that fail before they name a user. Only a load balancer's can page.

use std::net::SocketAddr;

use super::document::{Answer, Cause};
use super::evidence::ProxyWarning;
use super::symptom::CERTIFICATES;
use homing_core::listener_faults::{Ends, ListenerFault};

const SETTINGS: &str = "homing config show";

impl From<(ListenerFault, Ends)> for ProxyWarning {
    fn from((fault, ends): (ListenerFault, Ends)) -> ProxyWarning {
        let peer = ends.peer.to_canonical();
        let listener = SocketAddr::new(ends.listener.ip().to_canonical(), ends.listener.port());
        let (answer, cause, command, text) = match fault {
            ListenerFault::HeadersStopped => (
                Answer::Partly,
                Cause::HeadersStopped,
                SETTINGS,
                format!(
                    "load balancer {peer} has stopped sending PROXY headers, and listener {listener} serves nobody: \
                     switch them on again (HAProxy: send-proxy-v2)"
                ),
            ),
            ListenerFault::HeadersMissing => (
                Answer::Yes,
                Cause::HeadersMissing,
                SETTINGS,
                format!(
                    "connections of load balancer {peer} to listener {listener} were closed for lack of a PROXY \
                     header (HAProxy: send-proxy-v2, check-send-proxy)"
                ),
            ),
            ListenerFault::CertificateRejected => (
                Answer::Yes,
                Cause::CertificateRejected,
                CERTIFICATES,
                format!(
                    "client {peer} has rejected the certificate of listener {listener}: check its names and its chain"
                ),
            ),
            ListenerFault::NotAllowed => (
                Answer::Yes,
                Cause::NotAllowed,
                SETTINGS,
                format!(
                    "client {peer} is not in allow of listener {listener}: add it if it is one of your servers"
                ),
            ),
        };
        ProxyWarning {
            answer,
            cause: Some(cause),
            text,
            next_command: command.to_owned(),
        }
    }
}
