//! Gets the certificates for mail clients from the keeper, and follows their changes on the thread `certificates`.
//!
//! All are loaded before an upgrade stops anything. An older keeper has no scanner: it sends all files whenever one has
//! changed, and only at its main socket, which control reads.

use std::io::{self, ErrorKind};
use std::os::fd::{BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::{Receiver, RecvTimeoutError, Sender, unbounded};

use crate::keeper::{
    MAX_SENT_AT_ONCE, Scope, preview_certificates, read_certificates, scan_certificates,
};
use homing_certificates::certificate_files::{self, Content};
use homing_certificates::certificates::Certificates;
use homing_certificates::scanner::{self, Feed};
use homing_certificates::status::ScannerFault;
use homing_os::threads::{self, Cpus};
use homing_os::wiping_allocator::release_free_memory;
use homing_proxy::{MailProxy, MailThreads};
use homing_settings::mail::serves_mail;
use homing_settings::{Certificate, Config};

/// How often dates are compared with the clock, and keys that have failed are reported.
const PAUSE: Duration = Duration::from_secs(1);
/// A scanner that is silent for this number of pauses hangs. A complete search over NFS may take minutes.
const MAX_SILENT_PAUSES: u64 = 600;

/// The certificates of the settings, with the way by which their changes come.
pub struct CertificateLoader {
    pub(crate) certificates: Certificates,
    pairs: Vec<Certificate>,
    /// `None`: there is no scanner.
    feed: Option<Feed>,
    /// The scanner has only the rights of this process, so a late answer of the keeper replaces it.
    is_direct: bool,
    is_loaded: bool,
}

impl CertificateLoader {
    /// Loads nothing yet. `None`: the settings name no certificate, or serve no mail client.
    pub(crate) fn new(settings: &Config) -> Option<CertificateLoader> {
        let pairs = settings.server_certificates();
        (serves_mail(settings) && !pairs.is_empty()).then(|| CertificateLoader {
            certificates: Certificates::new(settings),
            pairs,
            feed: None,
            is_direct: false,
            is_loaded: false,
        })
    }

    pub(crate) fn is_loaded(&self) -> bool {
        self.is_loaded
    }

    /// Whether the keeper sends changes unasked.
    pub(crate) fn has_scanner(&self) -> bool {
        self.feed.is_some() && !self.is_direct
    }

    /// Loads all certificates without reading the keeper's main socket. Returns whether they are those of the settings:
    /// a keeper may be too old to answer, or may not trust the configuration file.
    ///
    /// # Errors
    /// The keeper has ended, or does not answer within `limit` milliseconds.
    pub(crate) fn load_from(
        &mut self,
        keeper: BorrowedFd<'_>,
        scope: Scope,
        limit: u16,
    ) -> io::Result<bool> {
        if let Some(feed) = scan_certificates(keeper, scope, limit)? {
            log_unknown(
                self.pairs
                    .iter()
                    .filter(|pair| !feed.pairs().contains(pair)),
            );
            let is_current = feed.pairs() == self.pairs;
            return self.load_feed(feed).map(|()| is_current);
        }
        if let Some(contents) = preview_certificates(keeper, limit)? {
            self.take_contents(&contents);
        }
        Ok(self.is_loaded)
    }

    /// Loads all certificates with the rights of this process, for lack of a keeper that does.
    ///
    /// # Errors
    /// Out of descriptors or threads, or the file system hangs.
    pub(crate) fn load_directly(&mut self) -> io::Result<()> {
        let (ours, theirs) = UnixStream::pair()?;
        let pairs = self.pairs.clone();
        threads::spawn("scanner", Cpus::All, move || scanner::run(&pairs, theirs))?;
        self.is_direct = true;
        self.load_feed(Feed::open(ours)?)
    }

    fn load_feed(&mut self, feed: Feed) -> io::Result<()> {
        self.is_loaded = true;
        self.certificates.receive(self.feed.insert(feed))
    }

    /// Takes what an older keeper has sent in [`crate::keeper::KeeperEvent::Files`].
    pub(crate) fn take_files(&mut self, files: OwnedFd) {
        match read_certificates(files) {
            Ok(Some(contents)) => self.take_contents(&contents),
            Ok(None) => {
                tracing::error!("the keeper process has sent no certificates: restart Homing")
            }
            Err(error) => log_failure(&error),
        }
        release_free_memory();
    }

    fn take_contents(&mut self, contents: &[Content]) {
        log_unknown(certificate_files::missing(&self.pairs, contents).into_iter());
        if contents.len() >= MAX_SENT_AT_ONCE {
            tracing::error!(
                "the keeper process is an older version, and reads at most {MAX_SENT_AT_ONCE} certificates of a \
                 pattern: restart Homing"
            );
        }
        self.certificates.replace_all(contents);
        self.feed = None;
        self.is_loaded = true;
    }

    /// Has `mail` serve the certificates, and starts the thread. The result takes the files that an older keeper sends,
    /// and ends the thread when dropped.
    ///
    /// # Errors
    /// Out of threads. The certificates are served, but not renewed.
    pub(crate) fn start(
        mut self,
        mail: &MailThreads,
        proxy: Arc<MailProxy>,
    ) -> io::Result<Sender<OwnedFd>> {
        self.certificates.conclude();
        self.certificates.publish(&proxy.tls);
        mail.serve_certificates(&self.certificates);
        let (sender, files) = unbounded();
        threads::spawn("certificates", Cpus::All, move || {
            self.follow(&files, &proxy)
        })?;
        Ok(sender)
    }

    fn follow(mut self, files: &Receiver<OwnedFd>, proxy: &MailProxy) {
        let mut silent_pauses = 0;
        loop {
            let has_news = self.feed.as_mut().is_some_and(|feed| feed.has_news(PAUSE));
            silent_pauses = if has_news { 0 } else { silent_pauses + 1 };
            if self.feed.is_some() && silent_pauses >= MAX_SILENT_PAUSES {
                silent_pauses = 0;
                tracing::error!("{}", ScannerFault::Hung);
                proxy.tls.scanner_fault.store(Some(ScannerFault::Hung));
            }
            match files.recv_timeout(if self.feed.is_some() {
                Duration::ZERO
            } else {
                PAUSE
            }) {
                Err(RecvTimeoutError::Disconnected) => return,
                Ok(first) if !self.has_scanner() => {
                    self.take_files(files.try_iter().last().unwrap_or(first));
                    proxy.tls.scanner_fault.store(None);
                }
                // With a scanner, files are the answer to a question of the process before this one.
                Ok(_) | Err(RecvTimeoutError::Timeout) => {}
            }
            if let Some(feed) = self.feed.as_mut().filter(|_| has_news) {
                let error = self
                    .certificates
                    .receive(feed)
                    .inspect_err(log_failure)
                    .err();
                let fault = error.map(|error| match error.kind() {
                    ErrorKind::TimedOut => ScannerFault::Hung,
                    _ => ScannerFault::Ended,
                });
                proxy.tls.scanner_fault.store(fault);
                self.feed.take_if(|_| fault == Some(ScannerFault::Ended));
            }
            self.certificates.catch_up();
            self.certificates.conclude();
            self.certificates.publish(&proxy.tls);
        }
    }
}

pub(crate) fn log_failure(error: &io::Error) {
    tracing::error!("certificates cannot be read from the keeper: {error}");
}

fn log_unknown<'p>(pairs: impl Iterator<Item = &'p Certificate>) {
    for Certificate { cert, key } in pairs {
        tracing::error!(
            "clients do not see {} with {}: the keeper process uses the earlier configuration, \
             because the file is writable by others than root, or the keeper is an older version: restart Homing",
            cert.display(),
            key.display()
        );
    }
}
