//! Starts the thread for the certificates of mail clients.

use std::os::fd::AsFd;
use std::sync::Arc;

use super::Shared;
use crate::certificates::{CertificateLoader, log_failure};
use crate::keeper::Scope;

/// How long the keeper may take to answer while clients wait. Without its answer they lack the certificates that only
/// root may read.
const ANSWER_MS: u16 = 5_000;

impl Shared {
    /// Call it before the first client comes.
    pub(super) fn serve_certificates(&self, mut loader: CertificateLoader) {
        if let Some(keeper) = &*self.keeper.borrow() {
            keeper.follow_settings();
            // A process that stands in for a dead one has loaded nothing yet.
            if !loader.is_loaded()
                && let Err(error) = loader.load_from(keeper.as_fd(), Scope::Current, ANSWER_MS)
            {
                log_failure(&error);
            }
        }
        if !loader.is_loaded()
            && let Err(error) = loader.load_directly()
        {
            tracing::error!("certificates for mail clients cannot be read: {error}");
        }
        match loader.start(&self.mail, Arc::clone(&self.own)) {
            Ok(thread) => *self.certificates.borrow_mut() = Some(thread),
            Err(error) => tracing::error!(
                "renewed certificates need a restart: cannot create a thread: {error}"
            ),
        }
    }
}
