//! Tries a backend before it is added or enabled, by the ports and the TLS of its future logins and deliveries.

use std::io;
use std::sync::Arc;

use homing_core::locators::Locators;
use homing_dial::backend::inquire_all;
use homing_os::sandbox::run_unconfined;

use super::port_checks::{PortChecks, Server};
use super::reloads::reload_link;
use crate::backend::probed::{PROBE_TIMEOUT, Probed};
use crate::mail_proxy::MailProxy;

impl Server {
    /// Connects once for each protocol that has a listener here, and sends no password. Blocks for some seconds.
    ///
    /// # Errors
    /// Out of descriptors or memory: nothing is known of the backend.
    pub fn probe(&self, proxy: &MailProxy) -> io::Result<Vec<Probed>> {
        let Some(listeners) = proxy.presence.listeners() else {
            return Ok(Vec::new());
        };
        // The backend's key may have been pinned a moment ago.
        let known = listeners.link();
        let watched = Arc::clone(&known);
        if run_unconfined(move || watched.news().is_some())? {
            // The thread `mail-reload` logs why changed files cannot be used.
            let _ = reload_link(listeners, &known);
        }

        let general = listeners.link();
        let mut checks = PortChecks::new(self, &general).of_clients();
        let no_names = Locators::default();
        let inquiries = (checks.iter_mut()).map(|check| (&mut check.dialogue, check.plan.clone()));
        let results = inquire_all(inquiries, general.inquiry_dialer(&no_names), PROBE_TIMEOUT)?;
        let probed = checks.into_iter().zip(results);
        let probed = probed.map(|(check, result)| Probed {
            address: check.endpoint.service,
            protocol: check.protocol,
            failure: result.err().map(Into::into),
        });
        Ok(probed.collect())
    }
}
