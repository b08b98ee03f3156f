//! Tries a backend before it is added, by the ports and the TLS of its future logins and deliveries.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use homing_core::locators::Locators;
use homing_dial::backend::{DialPlan, inquire_all};
use homing_mail::session::Destination;
use homing_mail::tls_check::TlsDialogue;
use homing_wire::identity::{BackendId, BackendService};

use super::targets::expects_haproxy;
use crate::backend::link::Caller;
use crate::backend::probed::{PROBE_TIMEOUT, Probed};
use crate::backend::secured::ServerRole;
use crate::backend::tls_choice::{starttls_without_password, with_starttls};
use crate::mail_proxy::MailProxy;

/// A backend that need not be listed.
pub struct NewBackend<'a> {
    /// The id by which the settings name it.
    pub id: BackendId,
    /// Where it is dialled.
    pub address: IpAddr,
    /// The name that its certificate must have, unless the settings give one.
    pub host_name: Option<Box<str>>,
    /// The tag that it is to get.
    pub tag: Option<&'a str>,
}

impl NewBackend<'_> {
    /// Connects once for each protocol that has a listener here, and sends no password. Blocks for some seconds.
    ///
    /// # Errors
    /// Out of descriptors or memory: nothing is known of the backend.
    pub fn probe(&self, proxy: &MailProxy) -> io::Result<Vec<Probed>> {
        let Some(listeners) = proxy.presence.listeners() else {
            return Ok(Vec::new());
        };
        let general = listeners.link();
        let secured = listeners.with_services(|services| Arc::clone(&services.secured));
        let link = general.of_tag(self.tag);
        let config = link.config();
        let plan = |address| DialPlan {
            backend: BackendId::new(self.address),
            ..link.plan(address, Caller::Homing, || {
                link.name(self.host_name.clone())
            })
        };
        let starttls = |address, starttls| {
            with_starttls(None, config, Destination { address, starttls }).starttls
        };

        let mut probes = Vec::new();
        let without_own_backends = listeners
            .groups()
            .into_iter()
            .filter(|(_, own)| own.is_none());
        for ((protocol, ..), _) in without_own_backends {
            let address = BackendService::new(self.id, config.backend_port(protocol));
            let usual = secured.starttls_by(config, address, ServerRole::of(protocol));
            let plan = DialPlan {
                header: Caller::Homing.header(expects_haproxy(link, protocol, address)),
                ..plan(address)
            };
            let dialogue = TlsDialogue::of_login(protocol, starttls(address, usual));
            probes.push((protocol.name(), address, dialogue, plan));
        }
        if listeners.serve_lmtp() {
            let address = BackendService::new(self.id, config.lmtp_backend_port);
            let usual = starttls_without_password(config, self.id);
            let dialogue = TlsDialogue::of_delivery(starttls(address, usual));
            probes.push(("lmtp", address, dialogue, plan(address)));
        }

        let no_names = Locators::default();
        let inquiries = (probes.iter_mut()).map(|(_, _, dialogue, plan)| (dialogue, plan.clone()));
        let results = inquire_all(inquiries, general.inquiry_dialer(&no_names), PROBE_TIMEOUT)?;
        let probed = probes.into_iter().zip(results);
        let probed = probed.map(|((protocol, address, ..), result)| Probed {
            address,
            protocol,
            failure: result.err().map(Into::into),
        });
        Ok(probed.collect())
    }
}
