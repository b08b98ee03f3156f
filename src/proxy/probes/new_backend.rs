//! Tries backends before they are added or return, by the ports and the TLS of their future logins and deliveries.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use homing_core::health::Distrust;
use homing_core::locators::Locators;
use homing_dial::backend::inquire_all;
use homing_os::sandbox::run_unconfined;
use homing_wire::identity::BackendId;

use super::port_checks::{PortChecks, Server};
use super::reloads::reload_link;
use crate::backend::probed::{PROBE_TIMEOUT, ProbeFailure, Probed};
use crate::mail_proxy::MailProxy;

/// Servers that are tried at a time. Each of their ports takes a descriptor.
const AT_ONCE: usize = 32;
/// The command that names the remedy for every kind of certificate.
const TRUST: &str = "homing backend trust";

impl MailProxy {
    /// Connects to each server once for each protocol that has a listener here, and sends no password. Blocks for some
    /// seconds.
    ///
    /// # Errors
    /// Out of descriptors or memory: nothing is known of the servers.
    pub fn probe(&self, servers: &[Server]) -> io::Result<Vec<Probed>> {
        let Some(listeners) = self.presence.listeners() else {
            return Ok(Vec::new());
        };
        // A key may have been pinned a moment ago.
        let known = listeners.link();
        let watched = Arc::clone(&known);
        if run_unconfined(move || watched.news().is_some())? {
            // The thread `mail-reload` logs why changed files cannot be used.
            let _ = reload_link(listeners, self, &known);
        }

        let general = listeners.link();
        let no_names = Locators::default();
        let mut probed = Vec::new();
        for servers in servers.chunks(AT_ONCE) {
            let checks = servers.iter();
            let checks = checks.flat_map(|server| PortChecks::new(server, &general).of_clients());
            let mut checks = Vec::from_iter(checks);
            let inquiries =
                (checks.iter_mut()).map(|check| (&mut check.dialogue, check.plan.clone()));
            let results = inquire_all(inquiries, general.inquiry_dialer(&no_names), PROBE_TIMEOUT)?;
            probed.extend(
                checks
                    .into_iter()
                    .zip(results)
                    .map(|(check, result)| Probed {
                        address: check.endpoint.service,
                        protocol: check.protocol,
                        failure: result.err().map(Into::into),
                        unassigned_users: Vec::new(),
                    }),
            );
        }
        Ok(probed)
    }

    /// The servers that would get no password at some port, each with the cause and the remedy. One that does not
    /// respond is not among them: that is for the health checks to find. All are untried until the listeners for mail
    /// clients are open, so ask only where the settings have some.
    ///
    /// # Errors
    /// As [`MailProxy::probe`].
    pub fn untrusted(&self, servers: &[Server]) -> io::Result<BTreeMap<BackendId, Distrust>> {
        if self.presence.listeners().is_none() {
            let untried = servers.iter().map(|server| (server.id, Distrust::Untried));
            return Ok(untried.collect());
        }
        let causes = self.probe(servers)?.into_iter().filter_map(|probed| {
            let ProbeFailure::Untrusted(why) = probed.failure? else {
                return None;
            };
            let mut cause = format!("{}: {why}", probed.protocol);
            if !cause.contains(TRUST) {
                cause += &format!(". See `{TRUST}`");
            }
            Some((probed.address.id(), Distrust::Proven(cause)))
        });
        Ok(causes.collect())
    }
}
