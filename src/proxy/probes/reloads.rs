//! The thread `mail-reload`, which reads changed CAs and CRLs again, and forgets expired keys of session tickets.
//!
//! It opens no connection and writes no file, so that neither a hung server nor the state's disk delays a revocation.

use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::{Receiver, RecvTimeoutError};
use homing_os::clock;
use homing_os::files::Mark;
use homing_os::sandbox::{self, Files, run_unconfined};
use homing_settings::files::SetupError;

use crate::listen::listeners::Listeners;
use crate::mail_proxy::MailProxy;
use homing_certificates::client_authorities::{ClientAuthorities, CrlStatus};

/// How often the files are checked for changes.
const SCAN_INTERVAL: Duration = Duration::from_secs(2);

pub(super) struct Reloads {
    listeners: Arc<Listeners>,
    proxy: Arc<MailProxy>,
    /// The marks of the last files for backends that could not be used. The log has their error once.
    refused_for_backends: Vec<Mark>,
    /// The marks of the last files for clients that could not be used. The log has their error once.
    refused_for_clients: Vec<Mark>,
}

impl Reloads {
    pub fn new(listeners: Arc<Listeners>, proxy: Arc<MailProxy>) -> Reloads {
        Reloads {
            listeners,
            proxy,
            refused_for_backends: Vec::new(),
            refused_for_clients: Vec::new(),
        }
    }

    /// Follows the files until the sender of `stopped` is dropped.
    pub fn run(mut self, stopped: &Receiver<()>) {
        // It looks for changes in directories of CA certificates.
        sandbox::confine(Files::Listings, None);
        loop {
            self.reload_for_backends();
            self.reload_for_clients();
            self.check_crls();
            self.listeners
                .with_services(|services| services.tickets.expire());
            if stopped.recv_timeout(SCAN_INTERVAL) != Err(RecvTimeoutError::Timeout) {
                return;
            }
        }
    }

    /// Reads the CAs of backends, and Homing's certificate for them, if a file has changed.
    fn reload_for_backends(&mut self) {
        let link = self.listeners.link();
        let Some(marks) = link
            .news()
            .filter(|marks| *marks != self.refused_for_backends)
        else {
            return;
        };
        match link.again() {
            Ok(new) => {
                self.listeners.change(|services| {
                    // A reload may have been faster.
                    let is_known = Arc::ptr_eq(&services.link, &link);
                    if is_known {
                        services.link = Arc::new(new);
                    }
                    is_known
                });
                tracing::info!("the CA certificates for backends were reloaded");
            }
            Err(error) => {
                tracing::error!("the CA certificates for backends were not reloaded: {error}");
                self.refused_for_backends = marks;
            }
        }
    }

    /// Reads the CAs and CRLs of clients, if a file has changed.
    fn reload_for_clients(&mut self) {
        let (config, old) = self.listeners.with_services(|services| {
            (
                Arc::clone(&services.config),
                services.client_authorities.clone(),
            )
        });
        let Some(old) = old else {
            return;
        };
        let Some(marks) = old
            .changed_marks(&config)
            .filter(|marks| *marks != self.refused_for_clients)
        else {
            return;
        };
        let own = Arc::clone(&config);
        let read = run_unconfined(move || ClientAuthorities::of(&own));
        match read.map_err(SetupError::NoThread).flatten() {
            Ok(new) => {
                self.listeners.change(|services| {
                    // A reload may have been faster.
                    let is_current = Arc::ptr_eq(&services.config, &config);
                    if is_current {
                        services.client_authorities = new;
                    }
                    is_current
                });
                tracing::info!("the CAs and CRLs for clients were reloaded");
            }
            Err(error) => {
                tracing::error!("the CAs and CRLs for clients were not reloaded: {error}");
                self.refused_for_clients = marks;
            }
        }
    }

    /// Brings the status of the CRLs up to date, and logs new warnings.
    fn check_crls(&self) {
        let authorities = self
            .listeners
            .with_services(|services| services.client_authorities.clone());
        let status = Arc::new(CrlStatus::of(authorities.as_deref(), clock::wall()));
        let before = self.proxy.tls.crls.swap(Arc::clone(&status));
        for warning in status.warnings.difference(&before.warnings) {
            tracing::warn!("{warning}");
        }
    }
}
