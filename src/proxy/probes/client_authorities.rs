//! Follows the files of the CAs and CRLs by which the certificates of mail clients are verified.

use std::sync::Arc;

use arc_swap::ArcSwap;
use homing_os::clock;
use homing_os::files::Mark;
use homing_os::sandbox::run_unconfined;
use homing_settings::files::SetupError;

use crate::listen::listeners::Listeners;
use crate::tls::client_authorities::{ClientAuthorities, CrlStatus};

/// Brings `shown` up to date, and logs new warnings.
pub(super) fn check_crls(listeners: &Listeners, shown: &ArcSwap<CrlStatus>) {
    let authorities = listeners.with_services(|services| services.client_authorities.clone());
    let status = Arc::new(CrlStatus::of(authorities.as_deref(), clock::wall()));
    let before = shown.swap(Arc::clone(&status));
    for warning in status.warnings.difference(&before.warnings) {
        tracing::warn!("{warning}");
    }
}

/// Reads the files again if they have changed. `refused`: the marks of the last files that could not be used.
pub(super) fn renew(listeners: &Listeners, refused: &mut Vec<Mark>) {
    let (config, old) = listeners.with_services(|services| {
        (
            Arc::clone(&services.config),
            services.client_authorities.clone(),
        )
    });
    let Some(old) = old else {
        return;
    };
    let Some(marks) = old.changed_marks(&config).filter(|marks| marks != refused) else {
        return;
    };
    let own = Arc::clone(&config);
    let read = run_unconfined(move || ClientAuthorities::of(&own));
    match read.map_err(SetupError::NoThread).flatten() {
        Ok(new) => {
            listeners.change(|services| {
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
            *refused = marks;
        }
    }
}
