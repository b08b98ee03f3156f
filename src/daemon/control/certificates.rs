//! Starts the thread for the certificates of mail clients, and asks an older keeper for their changes.

use std::os::fd::{AsFd, OwnedFd};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::Sender;

use super::Shared;
use crate::certificates::{CertificateLoader, log_failure};
use crate::keeper::{KeeperEvent, Scope};
use crate::tasks::sleep;

/// How often an older keeper is asked for news.
const PAUSE: Duration = Duration::from_secs(5);
/// How long the keeper may take to answer while clients wait.
const ANSWER_MS: u16 = 2_000;

/// Control's end of the thread `certificates`, which ends when this is dropped.
pub(super) struct CertificateThread {
    files: Sender<OwnedFd>,
    has_scanner: bool,
}

impl Shared {
    /// Call it before the first client comes. What else the keeper says meanwhile is added to `events`.
    pub(super) fn serve_certificates(
        &self,
        mut loader: CertificateLoader,
        events: &mut Vec<KeeperEvent>,
    ) {
        if let Some(keeper) = &*self.keeper.borrow() {
            keeper.follow_settings();
            // The oldest programs pass the keeper's socket only with the commit.
            if !loader.is_loaded()
                && let Err(error) = loader.load_from(keeper.as_fd(), Scope::Current, ANSWER_MS)
            {
                log_failure(&error);
            }
            if !loader.is_loaded()
                && let Some(files) = keeper.files(events)
            {
                loader.take_files(files);
            } else if !loader.has_scanner() {
                // The process before this one may have taken the news of a change since the preview.
                keeper.ask_for_files(false);
            }
        }
        if !loader.is_loaded()
            && let Err(error) = loader.load_directly()
        {
            tracing::error!("certificates for mail clients cannot be read: {error}");
        }
        let has_scanner = loader.has_scanner();
        match loader.start(&self.mail, Arc::clone(&self.own)) {
            Ok(files) => {
                *self.certificates.borrow_mut() = Some(CertificateThread { files, has_scanner })
            }
            Err(error) => tracing::error!(
                "renewed certificates need a restart: cannot create a thread: {error}"
            ),
        }
    }

    /// Passes on the files that the keeper has read.
    pub(super) fn new_certificates(&self, files: OwnedFd) {
        if let Some(thread) = &*self.certificates.borrow() {
            // The thread lives as long as its sender.
            let _ = thread.files.send(files);
        }
    }

    /// Asks a keeper without a scanner for news, until the end.
    pub(super) async fn watch_certificates(self: Rc<Self>) {
        while self
            .certificates
            .borrow()
            .as_ref()
            .is_some_and(|thread| !thread.has_scanner)
        {
            sleep(PAUSE).await;
            if let Some(keeper) = &*self.keeper.borrow() {
                keeper.ask_for_files(true);
            }
        }
    }
}
