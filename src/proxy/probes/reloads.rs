//! The thread `mail-reload`, which reads changed CAs and CRLs again, and forgets expired keys of session tickets.
//!
//! It opens no connection and writes no file, so that neither a hung server nor the state's disk delays a revocation.

use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::{Receiver, RecvTimeoutError};
use homing_core::Mono;
use homing_os::clock;
use homing_os::files::Mark;
use homing_os::sandbox::{self, Files, run_unconfined};
use homing_settings::files::SetupError;

use crate::backend::link::BackendLink;
use crate::listen::listeners::Listeners;
use crate::mail_proxy::MailProxy;
use homing_certificates::client_authorities::{ClientAuthorities, CrlStatus};

/// How often the files are checked for changes.
const SCAN_INTERVAL: Duration = Duration::from_secs(2);
/// How often rejected files for clients are read again. More memory or another mode makes them usable unchanged.
const RETRY_INTERVAL: Duration = Duration::from_secs(20);

/// CAs and CRLs for clients that are on disk, and not in use.
struct RejectedFiles {
    marks: Vec<Mark>,
    error: String,
    retry_at: Mono,
}

/// Reads the files of `link` again, and puts them in force for logins and for doveadm.
///
/// # Errors
/// A file cannot be used, and `link` stays.
pub(super) fn reload_link(
    listeners: &Listeners,
    proxy: &MailProxy,
    link: &Arc<BackendLink>,
) -> Result<(), SetupError> {
    let new = Arc::new(link.again()?);
    listeners.change(|services| {
        // A reload may have been faster.
        let is_known = Arc::ptr_eq(&services.link, link);
        if is_known {
            services.link = Arc::clone(&new);
        }
        is_known
    });
    proxy.backend_kicks.replace_link(link, &new);
    tracing::info!("the CA certificates for backends were reloaded, with the pins");
    Ok(())
}

pub(super) struct Reloads {
    listeners: Arc<Listeners>,
    proxy: Arc<MailProxy>,
    /// The marks of the last files for backends that could not be used. The log has their error once.
    refused_for_backends: Vec<Mark>,
    /// The log has their error once, and the status for as long as they are rejected.
    refused_for_clients: Option<RejectedFiles>,
}

impl Reloads {
    pub fn new(listeners: Arc<Listeners>, proxy: Arc<MailProxy>) -> Reloads {
        Reloads {
            listeners,
            proxy,
            refused_for_backends: Vec::new(),
            refused_for_clients: None,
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

    /// Reads the CAs and pins of backends, and Homing's certificate for them, if a file has changed.
    fn reload_for_backends(&mut self) {
        let link = self.listeners.link();
        let Some(marks) = link
            .news()
            .filter(|marks| *marks != self.refused_for_backends)
        else {
            return;
        };
        match reload_link(&self.listeners, &self.proxy, &link) {
            Ok(()) => {}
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
        let Some(marks) = old.and_then(|old| old.changed_marks(&config)) else {
            self.refused_for_clients = None;
            return;
        };
        let rejected = self
            .refused_for_clients
            .as_ref()
            .filter(|files| files.marks == marks);
        if rejected.is_some_and(|files| clock::mono() < files.retry_at) {
            return;
        }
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
                self.refused_for_clients = None;
                tracing::info!("the CAs and CRLs for clients were reloaded");
            }
            Err(error) => {
                if rejected.is_none() {
                    tracing::error!("the CAs and CRLs for clients were not reloaded: {error}");
                }
                self.refused_for_clients = Some(RejectedFiles {
                    marks,
                    error: error.to_string(),
                    retry_at: clock::mono() + RETRY_INTERVAL,
                });
            }
        }
    }

    /// Brings the status of the CRLs up to date, and logs new warnings.
    fn check_crls(&self) {
        let authorities = self
            .listeners
            .with_services(|services| services.client_authorities.clone());
        let status = Arc::new(CrlStatus {
            load_error: self
                .refused_for_clients
                .as_ref()
                .map(|files| files.error.clone()),
            ..CrlStatus::of(authorities.as_deref(), clock::real())
        });
        let before = self.proxy.tls.crls.swap(Arc::clone(&status));
        for warning in status.warnings.difference(&before.warnings) {
            tracing::warn!("{warning}");
        }
    }
}
