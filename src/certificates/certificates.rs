//! Keeps the certificates that clients get in step with their files, and logs what changes.

use std::collections::BTreeSet;
use std::io;
use std::mem::take;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use homing_core::Wall;
use homing_os::store::{FileKind, Store};
use homing_os::{clock, random};
use homing_settings::Config;
use homing_tls::skim::{Outline, Skimmer};
use parking_lot::RwLock;

use crate::admission::{Admission, LeftOut};
use crate::certificate_files::{CertificateFileError, Content, FEW};
use crate::certificate_pattern::Pattern;
use crate::certificate_set::{
    CertificateSet, CertificateStatus, ChainJudge, Contests, Place, ServerCertificate, Survey, date,
};
use crate::default_certificate::Defaults;
use crate::keys::{Key, KeyStore};
use crate::pace::Pace;
use crate::scanner::{Change, Feed, Stamp};
use crate::status::TlsStatus;
use crate::watch::Reporter;

/// Names of a certificate in its log line.
const LOGGED_NAMES: usize = 5;

/// The only writer of the configured certificates. Takes changes in rounds, each ended by [`Certificates::conclude`].
pub struct Certificates {
    set: Arc<RwLock<CertificateSet>>,
    /// `None`: the first pair of the settings is no pattern, and so is the default itself.
    defaults: Option<Defaults>,
    spool_folders: Vec<PathBuf>,
    /// `None` until there are more than [`FEW`] certificates.
    keys: Option<Arc<KeyStore>>,
    digests: ahash::RandomState,
    /// Files that are gone. Their certificates stay while there is no other.
    gone: BTreeSet<Place>,
    /// Files whose key has failed at its first use, until the scanner is told.
    rejected: BTreeSet<Stamp>,
    admission: Admission,
    contests: Contests,
    round: Round,
    status: Arc<CertificateStatus>,
}

/// What has changed since the last conclusion.
#[derive(Default)]
struct Round {
    has_changes: bool,
    has_contests: bool,
    /// The first [`FEW`] files with a new certificate, and one more to tell that there are many.
    renewed: BTreeSet<Place>,
    /// The first [`FEW`] files that cannot be used.
    failed: BTreeSet<Place>,
    failures: usize,
    judge: ChainJudge,
    skimmer: Skimmer,
}

impl Certificates {
    /// Begins without any certificate.
    pub fn new(config: &Config) -> Certificates {
        let pairs = config.server_certificates();
        let store = config.mail_store().filter(Store::has_folder);
        let file = store.map(|store| store.file(FileKind::DEFAULT_CERTIFICATES));
        let state_folder = file.as_ref().and_then(|file| file.path().parent());
        let folders = [Some(config.lmtp_spool_dir.as_path()), state_folder];
        Certificates {
            set: Arc::new(RwLock::new(CertificateSet::new(&pairs))),
            spool_folders: folders.into_iter().flatten().map(Path::to_owned).collect(),
            defaults: pairs
                .first()
                .and_then(Pattern::new)
                .map(|_| Defaults::read(file)),
            keys: None,
            digests: ahash::RandomState::with_seed(random::seed() as usize),
            gone: BTreeSet::new(),
            rejected: BTreeSet::new(),
            admission: Admission::default(),
            contests: Contests::default(),
            round: Round::default(),
            status: Arc::default(),
        }
    }

    /// The certificates in use, which mail threads share.
    pub fn set(&self) -> &Arc<RwLock<CertificateSet>> {
        &self.set
    }

    /// The files that do not fit into memory, if there are any.
    pub fn left_out(&self) -> Option<LeftOut> {
        self.admission.left_out()
    }

    /// Waits for a round of the scanner's changes, and puts each in force as it comes.
    ///
    /// # Errors
    /// The scanner has ended. With [`io::ErrorKind::TimedOut`] it hangs, and the next call goes on with the round.
    pub fn receive(&mut self, feed: &mut Feed) -> io::Result<()> {
        for stamp in take(&mut self.rejected) {
            feed.reject(stamp);
        }
        let mut pace = Pace::begin();
        while let Some(change) = feed.next_change()? {
            pace.give_way();
            match change {
                Change::Read {
                    source,
                    stamp,
                    content,
                } => {
                    if !self.update(source, stamp, &content) {
                        feed.reject(stamp);
                    }
                }
                Change::Gone { source, cert } => {
                    let place = Place {
                        source,
                        file: cert.into(),
                    };
                    self.admission.forget(&place);
                    // One that was left out takes no memory here either.
                    if self.set.read().digest_at(&place).is_some() {
                        self.gone.insert(place);
                    }
                    self.round.has_changes = true;
                }
            }
        }
        self.decide_contests(Contests::AT_ONCE);
        Ok(())
    }

    /// Goes on verifying the certificates of contested names, if a round had too many. Takes up to about a second.
    pub fn catch_up(&mut self) {
        self.decide_contests(Contests::IN_BACKGROUND);
    }

    fn decide_contests(&mut self, portion: usize) {
        // Handshakes only read the set too, so the lock holds up none.
        let set = self.set.read();
        self.round.has_contests |= self.contests.decide(&set, &self.round.judge, portion);
    }

    /// Returns whether the files are usable.
    fn update(&mut self, source: usize, stamp: Stamp, content: &Content) -> bool {
        let place = Place {
            source,
            file: content.pair.cert.as_path().into(),
        };
        self.gone.remove(&place);
        self.round.has_changes |= self.admission.forget(&place);
        let digest = self.digests.hash_one(&content.files);
        let known = self.set.read().digest_at(&place);
        if known == Some(digest) {
            return self.set.read().error_at(&place).is_none();
        }
        let old = known.and_then(|_| self.set.read().at(&place).next().cloned());
        let size = content.files.as_ref().map_or(0, |(cert, _)| cert.len());
        if content.found && !self.admission.admits(&place, size, old.is_some()) {
            self.round.has_changes = true;
            return false;
        }
        let read = self.parse(&place, old.as_deref(), stamp, content);
        let is_usable = read.is_ok();
        self.round.note(&place, is_usable);
        let added = self.set.write().update(place, digest, read, clock::real());
        if let Some(added) = added {
            self.contests.add(&added);
        }
        is_usable
    }

    /// Loads the key only if it is to stay in memory, or to replace a good one.
    fn parse(
        &mut self,
        place: &Place,
        old: Option<&ServerCertificate>,
        stamp: Stamp,
        content: &Content,
    ) -> Result<ServerCertificate, CertificateFileError> {
        let is_resident = match old {
            Some(old) => matches!(old.key, Key::Resident(_)),
            None => !content.found || self.set.read().places().len() < FEW,
        };
        let Some((cert, key)) = content.files.as_ref().ok().filter(|_| !is_resident) else {
            return Ok(self.round.judge.resident(place, content.chain()?));
        };
        let outline = match old {
            Some(_) => Outline::from(&content.chain()?),
            None => content.skim(&mut self.round.skimmer)?,
        };
        let keys = match &mut self.keys {
            Some(keys) => keys,
            none => none.insert(KeyStore::start(&self.spool_folders).map_err(|error| {
                CertificateFileError::of_stored_key(
                    &place.file,
                    format_args!("cannot create a thread: {error}"),
                )
            })?),
        };
        Ok(self
            .round
            .judge
            .certificate(place, outline, keys.store(cert, key, stamp)))
    }

    /// Removes what is gone, and chooses the default. Part of [`Certificates::conclude`], without its log.
    pub fn settle(&mut self, now: Wall) {
        // Many files that vanish together, and leave none of their pattern, are more likely unmounted than deleted.
        let are_many = self.gone.len() > FEW;
        for source in BTreeSet::from_iter(self.gone.iter().map(|place| place.source)) {
            let remains =
                |place: &Place| (!are_many || place.source == source) && !self.gone.contains(place);
            if self.set.read().iter().any(|one| remains(&one.place)) {
                for place in self.gone.extract_if(.., |place| place.source == source) {
                    self.set.write().remove(&place);
                }
            }
        }
        let preferred = self
            .defaults
            .as_ref()
            .and_then(|defaults| defaults.first_in(&self.set.read()));
        self.set.write().prefer(preferred);
        if self.set.read().needs_survey(now) {
            let survey = Survey::of(&self.set.read(), now);
            self.set.write().use_survey(survey);
        }
    }

    /// Ends a round: logs its changes, and makes the status. Does nothing unless a file has changed, a key has failed,
    /// a contest was found or a date has passed.
    pub fn conclude(&mut self) {
        let failures = Vec::from_iter(self.keys.iter().flat_map(|keys| keys.take_failures()));
        if !failures.is_empty() {
            self.rejected.extend(failures);
            self.reject_failed_keys();
        }
        let now = clock::real();
        let has_news = self.round.has_changes || self.round.has_contests;
        let validity = self.status.validity.as_ref();
        if !has_news && validity.is_none_or(|period| period.contains(&now)) {
            return;
        }
        let before = self.set.read().fallbacks().first().cloned();
        self.settle(now);
        let round = take(&mut self.round);
        let set = self.set.read();
        let mut status = set.status(now);
        self.admission.end_round();
        status.left_out = self.left_out();
        if let Some(left_out) = status.left_out
            && status.left_out != self.status.left_out
        {
            tracing::error!("ssl_server_cert_file: {left_out}");
        }
        round.log_failures(&set);
        if let Some(default) = set.fallbacks().first().filter(|_| round.has_changes) {
            if let Some(defaults) = &mut self.defaults {
                defaults.remember(&default.place);
            }
            if before.is_some_and(|before| before.place.file != default.place.file) {
                let file = default.place.file.display();
                tracing::warn!("clients without SNI get the certificate {file} from now on");
            }
            round.log_renewed(&set, default);
            tracing::info!("certificates for mail clients: {}", status.count);
        }
        for warning in status.warnings.difference(&self.status.warnings) {
            tracing::warn!("{warning}");
        }
        self.status = Arc::new(status);
    }

    /// Turns certificates whose key has failed at its first use into unusable files.
    fn reject_failed_keys(&mut self) {
        let failed = Vec::from_iter(self.set.read().iter().filter_map(|one| {
            let error = CertificateFileError::of_stored_key(&one.place.file, one.key.failure()?);
            Some((one.place.clone(), error))
        }));
        for (place, error) in failed {
            self.round.note(&place, false);
            let mut set = self.set.write();
            set.remove(&place);
            set.update(place, 0, Err(error), clock::real());
        }
    }

    /// Shows operators the status of the last conclusion.
    pub fn publish(&self, shown: &TlsStatus) {
        if !Arc::ptr_eq(&shown.certificates.load(), &self.status) {
            shown
                .watch
                .report(Reporter::MailFiles, self.status.most_urgent());
            shown.certificates.store(Arc::clone(&self.status));
        }
    }
}

impl Round {
    fn note(&mut self, place: &Place, is_usable: bool) {
        self.has_changes = true;
        self.failures += usize::from(!is_usable);
        if is_usable && self.renewed.len() <= FEW {
            self.renewed.insert(place.clone());
        } else if !is_usable && self.failed.len() < FEW {
            self.failed.insert(place.clone());
        }
    }

    fn log_failures(&self, set: &CertificateSet) {
        for place in &self.failed {
            let Some(error) = set.error_at(place) else {
                continue;
            };
            let effect = match set.at(place).next() {
                Some(_) => "stays as it was",
                None => "is unusable",
            };
            tracing::error!("the certificate for mail clients {effect}: {error}");
        }
        if self.failures > FEW {
            let count = self.failures;
            tracing::error!(
                "{count} certificates for mail clients are unusable: homing check names all"
            );
        }
    }

    /// Of many new certificates only the default is named.
    fn log_renewed(&self, set: &CertificateSet, default: &Arc<ServerCertificate>) {
        let mut renewed = match self.renewed.len() > FEW {
            true => vec![default],
            false => Vec::from_iter(self.renewed.iter().filter_map(|place| set.newest_at(place))),
        };
        renewed.sort_by_key(|one| !Arc::ptr_eq(one, default));
        for one in renewed {
            let names = Vec::from_iter(one.names());
            let names = match names.split_at_checked(LOGGED_NAMES) {
                Some((first, more @ [_, ..])) => {
                    format!("{} and {} more", first.join(" "), more.len())
                }
                _ if names.is_empty() => "no DNS name".to_owned(),
                _ => names.join(" "),
            };
            let file = one.place.file.display();
            let role = if Arc::ptr_eq(one, default) {
                " (default)"
            } else {
                ""
            };
            tracing::info!(
                "certificate {file}{role} for {names} expires {}",
                date(one.expires)
            );
        }
    }
}
