//! Gets the certificates for mail clients from the keeper, and follows their changes on the thread `certificates`.
//!
//! All are loaded before an upgrade stops anything.

use std::convert::Infallible;
use std::fmt::Display;
use std::io::{self, ErrorKind};
use std::os::fd::BorrowedFd;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::{Receiver, RecvTimeoutError, Sender, bounded};

use crate::keeper::{ScanError, Scope, scan_certificates};
use homing_certificates::certificates::Certificates;
use homing_certificates::scanner::{self, Feed};
use homing_certificates::status::ScannerFault;
use homing_os::threads::{self, Cpus};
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
}

/// The thread `certificates`, which ends when this is dropped.
pub(crate) struct CertificateThread {
    _alive: Sender<Infallible>,
}

impl CertificateLoader {
    /// Loads nothing yet. `None`: the settings name no certificate, or serve no mail client.
    pub(crate) fn new(settings: &Config) -> Option<CertificateLoader> {
        let pairs = settings.server_certificates();
        (serves_mail(settings) && !pairs.is_empty()).then(|| CertificateLoader {
            certificates: Certificates::new(settings),
            pairs,
            feed: None,
        })
    }

    pub(crate) fn is_loaded(&self) -> bool {
        self.feed.is_some()
    }

    /// Loads all certificates without reading the keeper's main socket. Returns whether they are those of the settings:
    /// a keeper may not trust the configuration file.
    ///
    /// # Errors
    /// The keeper refuses, has ended, or does not answer within `limit` milliseconds.
    pub(crate) fn load_from(
        &mut self,
        keeper: BorrowedFd<'_>,
        scope: Scope,
        limit: u16,
    ) -> Result<bool, ScanError> {
        let feed = scan_certificates(keeper, scope, limit)?;
        let is_unknown = |pair: &&Certificate| !feed.pairs().contains(pair);
        self.pairs.iter().filter(is_unknown).for_each(log_unknown);
        let is_current = feed.pairs() == self.pairs;
        self.load_feed(feed)?;
        Ok(is_current)
    }

    /// Loads all certificates with the rights of this process, for lack of a keeper that does.
    ///
    /// # Errors
    /// Out of descriptors or threads, or the file system hangs.
    pub(crate) fn load_directly(&mut self) -> io::Result<()> {
        let (ours, theirs) = UnixStream::pair()?;
        let pairs = self.pairs.clone();
        threads::spawn("scanner", Cpus::All, move || scanner::run(&pairs, theirs))?;
        self.load_feed(Feed::open(ours)?)
    }

    fn load_feed(&mut self, feed: Feed) -> io::Result<()> {
        self.certificates.receive(self.feed.insert(feed))
    }

    /// Has `mail` serve the certificates, and starts the thread.
    ///
    /// # Errors
    /// Out of threads. The certificates are served, but not renewed.
    pub(crate) fn start(
        mut self,
        mail: &MailThreads,
        proxy: Arc<MailProxy>,
    ) -> io::Result<CertificateThread> {
        self.certificates.conclude();
        self.certificates.publish(&proxy.tls);
        mail.serve_certificates(&self.certificates);
        let (sender, alive) = bounded(0);
        threads::spawn("certificates", Cpus::All, move || {
            self.follow(&alive, &proxy)
        })?;
        Ok(CertificateThread { _alive: sender })
    }

    fn follow(mut self, alive: &Receiver<Infallible>, proxy: &MailProxy) {
        let mut silent_pauses = 0;
        loop {
            let has_news = self.feed.as_mut().is_some_and(|feed| feed.has_news(PAUSE));
            silent_pauses = if has_news { 0 } else { silent_pauses + 1 };
            if self.feed.is_some() && silent_pauses >= MAX_SILENT_PAUSES {
                silent_pauses = 0;
                tracing::error!("{}", ScannerFault::Hung);
                proxy.tls.scanner_fault.store(Some(ScannerFault::Hung));
            }
            // A feed has waited for news already.
            let pause = self.feed.as_ref().map_or(PAUSE, |_| Duration::ZERO);
            if alive.recv_timeout(pause) == Err(RecvTimeoutError::Disconnected) {
                return;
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

pub(crate) fn log_failure(error: &impl Display) {
    tracing::error!("certificates cannot be read from the keeper: {error}");
}

fn log_unknown(Certificate { cert, key }: &Certificate) {
    tracing::error!(
        "clients do not see {} with {}: the keeper process uses the earlier configuration, \
         because the file is writable by others than root: restart Homing",
        cert.display(),
        key.display()
    );
}
