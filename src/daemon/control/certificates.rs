//! Certificates for mail clients: the keeper reads them at the start, and whenever they have changed.

use std::os::fd::OwnedFd;
use std::rc::Rc;
use std::time::Duration;

use super::Shared;
use crate::keeper::{KeeperEvent, read_certificates};
use crate::tasks::sleep;
use homing_proxy::certificate_files;

/// How often the keeper is asked for news.
const PAUSE: Duration = Duration::from_secs(5);

impl Shared {
    /// Before the first client comes. Returns `events`, and what else the keeper says meanwhile.
    pub(super) fn first_certificates(&self, mut events: Vec<KeeperEvent>) -> Vec<KeeperEvent> {
        let files = self.mail.certificate_files();
        if files.is_empty() {
            return events;
        }
        let keeper = self.keeper.borrow();
        match keeper.as_ref().and_then(|keeper| keeper.files(&mut events)) {
            Some(fd) => self.new_certificates(fd),
            // An older keeper knows nothing of them.
            None => {
                let contents = certificate_files::read(files);
                self.mail.renew_certificates(contents);
            }
        }
        events
    }

    /// The keeper has read the files.
    pub(super) fn new_certificates(&self, fd: OwnedFd) {
        match read_certificates(fd) {
            Ok(Some(contents)) => {
                for pair in certificate_files::missing(self.mail.certificate_files(), &contents) {
                    let (cert, key) = (pair.cert.display(), pair.key.display());
                    tracing::error!(
                        "clients do not see {cert} with {key}: the keeper process uses the earlier configuration, \
                         because the file is writable by others than root, or the keeper is an older version: restart Homing"
                    );
                }
                self.mail.renew_certificates(contents);
            }
            Ok(None) => {
                tracing::error!("the keeper process has sent no certificates: restart Homing")
            }
            Err(error) => tracing::error!("certificates cannot be read from the keeper: {error}"),
        }
    }

    /// Asks for news, until the end.
    pub(super) async fn watch_certificates(self: Rc<Self>) {
        while !self.stop.get() && !self.mail.certificate_files().is_empty() {
            sleep(PAUSE).await;
            self.mail.check_certificates();
            if let Some(keeper) = &*self.keeper.borrow() {
                keeper.ask_for_files(true);
            }
        }
    }
}
