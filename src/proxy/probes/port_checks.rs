//! Connections that stand for the logins, deliveries and commands at one server, and leave before any password. They
//! need only the settings, so a command can make them without a running proxy.

use std::net::IpAddr;

use homing_dial::backend::{DialPlan, ProxyHeader, TlsPlan, UpstreamTls, Verification};
use homing_mail::Protocol;
use homing_mail::dialogue::backend::StartTls;
use homing_mail::routed::RoutedProtocol;
use homing_mail::tls_check::TlsDialogue;
use homing_settings::backend_tls::Endpoint;
use homing_settings::health::served;
use homing_settings::{Config, Listener};
use homing_wire::identity::{BackendId, BackendService};

use super::targets::expects_haproxy;
use crate::backend::link::{BackendLink, Caller};
use crate::backend::tls_choice::with_starttls;

/// A backend or a relay, which need not be listed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Server {
    /// The id by which the settings name it.
    pub id: BackendId,
    /// Where it is dialled.
    pub address: IpAddr,
    /// The name that its certificate must have, unless the settings give one.
    pub host_name: Option<Box<str>>,
    /// The tag that it has, or is to get.
    pub tag: Option<String>,
}

/// One connection to one port.
pub(super) struct PortCheck {
    pub endpoint: Endpoint,
    pub protocol: &'static str,
    pub starttls: StartTls,
    pub dialogue: TlsDialogue,
    pub plan: DialPlan,
}

/// Makes the checks of one server.
pub(super) struct PortChecks<'a> {
    server: &'a Server,
    /// The link of the server's tag.
    pub link: &'a BackendLink,
}

impl<'a> PortChecks<'a> {
    pub fn new(server: &'a Server, general: &'a BackendLink) -> PortChecks<'a> {
        let link = general.of_tag(server.tag.as_deref());
        PortChecks { server, link }
    }

    /// A check for each protocol whose clients log in at the backends, and one for deliveries.
    pub fn of_clients(&self) -> Vec<PortCheck> {
        let config = self.link.config();
        let login = |protocol| self.login(protocol, config.backend_port(protocol));
        let mut checks = Vec::from_iter(served(config).map(login));
        if listener_of(config, RoutedProtocol::Lmtp).is_some() {
            let port = config.lmtp_backend_port;
            checks.push(self.check("lmtp", port, TlsDialogue::of_delivery));
        }
        checks
    }

    /// The check that stands for a login at this port.
    pub fn login(&self, protocol: Protocol, port: u16) -> PortCheck {
        let dialogue = |starttls| TlsDialogue::of_login(protocol, starttls);
        let mut check = self.check(protocol.name(), port, dialogue);
        let has_header = expects_haproxy(self.link, protocol, check.endpoint.service);
        check.plan.header = Caller::Homing.header(has_header);
        check
    }

    /// A check for each doveadm port that gets a password within TLS.
    pub fn of_doveadm(&self) -> Vec<PortCheck> {
        let config = self.link.config();
        if config.doveadm_backend_password_file.is_none() && config.doveadm_password_file.is_none()
        {
            return Vec::new();
        }
        let listener = listener_of(config, RoutedProtocol::Doveadm);
        let address = listener.and_then(|listener| listener.place.tcp());
        let Some(port) = config.routed_backend_port(RoutedProtocol::Doveadm, address) else {
            return Vec::new();
        };
        let dialogue = |starttls| TlsDialogue::of_doveadm(starttls == StartTls::Never);
        let usual = self.check("doveadm", port, dialogue);
        // The protocol cannot offer STARTTLS, so it has that only where it is required.
        let mut checks = Vec::from_iter((usual.starttls != StartTls::IfOffered).then_some(usual));
        if config.doveadm_backend_tls_port != 0 {
            let dialogue = |_| TlsDialogue::of_doveadm(true);
            let mut check = self.check("doveadm", config.doveadm_backend_tls_port, dialogue);
            check.starttls = StartTls::Never;
            check.plan.header = ProxyHeader::None;
            check.plan.tls = TlsPlan::Implicit(UpstreamTls {
                verification: Verification::of(self.link.trust(), check.endpoint.service),
                name: self.name(),
            });
            checks.push(check);
        }
        checks
    }

    fn name(&self) -> Option<Box<str>> {
        self.link.name(self.server.host_name.clone())
    }

    fn check(
        &self,
        protocol: &'static str,
        port: u16,
        dialogue: impl FnOnce(StartTls) -> TlsDialogue,
    ) -> PortCheck {
        let endpoint = Endpoint {
            service: BackendService::new(self.server.id, port),
            address: Some(self.server.address),
        };
        let starttls = with_starttls(None, self.link.config(), endpoint).starttls;
        PortCheck {
            endpoint,
            protocol,
            starttls,
            dialogue: dialogue(starttls),
            plan: DialPlan {
                backend: BackendId::new(self.server.address),
                ..self
                    .link
                    .plan(endpoint.service, Caller::Homing, || self.name())
            },
        }
    }
}

fn listener_of(config: &Config, protocol: RoutedProtocol) -> Option<&Listener> {
    let mut listeners = config.listeners.iter();
    listeners.find(|listener| listener.kind.routed() == Some(protocol))
}
