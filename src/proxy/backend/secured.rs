//! Backends that have had TLS, in whichever protocol. They get no password without it: anyone who sits between could have
//! taken the offer away.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use homing_core::Mono;
use homing_mail::dialogue::backend::StartTls;
use homing_os::{sandbox, threads};
use homing_settings::{Config, SharedConfig};
use parking_lot::Mutex;

use homing_os::store::StoredFile;
use homing_wire::identity::{BackendId, BackendService};

/// Most backends that are remembered, with each protocol.
const MAX: usize = 100_000;
/// How long a list that could not be written waits for the next try.
const PAUSE: u64 = 10 * Mono::SECOND;
/// How long the end of the process waits for the disk.
const LAST_SAVE_LIMIT: Duration = Duration::from_secs(2);

/// The backends that have had TLS, and so get no password without it.
#[derive(Debug, Default)]
pub(crate) struct Secured {
    seen: ArcSwap<BTreeSet<BackendService>>,
    config: SharedConfig,
    /// The file that keeps the list for the next start.
    file: Option<StoredFile>,
    /// The file lacks one of them.
    is_unsaved: AtomicBool,
    /// No write begins before this time. Locked during a write.
    retry: Mutex<u64>,
}

impl Secured {
    /// Begins with those that the process before this one has seen, and keeps them there.
    pub fn open(file: Option<StoredFile>, config: SharedConfig) -> Secured {
        let seen = file.as_ref().map(read).transpose();
        let seen = seen.unwrap_or_else(|error| {
            tracing::warn!("which backends have had TLS is not known: {error}");
            None
        });
        Secured {
            seen: ArcSwap::from_pointee(seen.unwrap_or_default()),
            config,
            file,
            is_unsaved: AtomicBool::new(false),
            retry: Mutex::default(),
        }
    }

    /// Whether a backend must have TLS. Where certificates are verified, all must that are not exempt.
    pub fn starttls(&self, backend: BackendService) -> StartTls {
        self.starttls_by(&self.config.load(), backend)
    }

    /// Whether a backend must have TLS, by the settings of its tag.
    pub fn starttls_by(&self, config: &Config, backend: BackendService) -> StartTls {
        let is_exempt = || config.mail_backends_without_tls.contains(&backend.id());
        let is_needed = config.verifies_backends() || self.has_had_tls(backend.id());
        match is_needed && !is_exempt() {
            true => StartTls::Required,
            false => StartTls::IfOffered,
        }
    }

    /// Whether TLS has ever begun at any port of this backend.
    pub fn has_had_tls(&self, backend: BackendId) -> bool {
        let [first, last] = [0, u16::MAX].map(|port| BackendService::new(backend, port));
        self.seen.load().range(first..=last).next().is_some()
    }

    /// TLS with a backend has begun. Mail threads call this, so it touches no file: [`Secured::save_unconfined`] does.
    pub fn note(&self, backend: BackendService) {
        let seen = self.seen.load();
        if !seen.contains(&backend) && seen.len() < MAX {
            self.add(&BTreeSet::from([backend]));
            self.is_unsaved.store(true, Ordering::Release);
        }
    }

    fn add(&self, more: &BTreeSet<BackendService>) {
        self.seen.rcu(|seen| &**seen | more);
    }

    /// Writes the list if it has changed. A write that fails is tried again after [`PAUSE`].
    fn save(&self, now: Mono) {
        let mut retry = self.retry.lock();
        let Some(file) = self.file.as_ref().filter(|_| now.0 >= *retry) else {
            return;
        };
        if !self.is_unsaved.swap(false, Ordering::Acquire) {
            return;
        }
        // At an upgrade two processes write there.
        self.add(&read(file).unwrap_or_default());
        if let Err(error) = write(file, &self.seen.load()) {
            self.is_unsaved.store(true, Ordering::Relaxed);
            *retry = now.after(PAUSE).0;
            tracing::warn!("{file}: {error}: after a restart a backend may do without TLS");
        }
    }

    /// [`Secured::save`] for a confined thread. Without a thread the list stays unsaved until the next call.
    pub fn save_unconfined(self: &Arc<Self>, now: Mono) {
        if self.file.is_some() && self.is_unsaved.load(Ordering::Relaxed) {
            let this = Arc::clone(self);
            let _ = sandbox::run_unconfined(move || this.save(now));
        }
    }

    /// Saves at the end of the process. A disk that hangs does not hold up the end.
    pub fn save_last(self: &Arc<Self>) {
        if self.file.is_some() {
            let this = Arc::clone(self);
            let save = move || this.save(Mono(u64::MAX));
            let _ = threads::run_within("mail-save", LAST_SAVE_LIMIT, save);
        }
    }
}

fn read(file: &StoredFile) -> io::Result<BTreeSet<BackendService>> {
    match fs::read_to_string(file.path()) {
        Ok(text) => Ok(text.lines().filter_map(|it| it.parse().ok()).collect()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(BTreeSet::new()),
        Err(error) => Err(error),
    }
}

fn write(file: &StoredFile, seen: &BTreeSet<BackendService>) -> io::Result<()> {
    let lines: String = seen
        .iter()
        .map(|service| format!("{}\n", service.released_form()))
        .collect();
    file.write(lines)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use homing_os::store::{FileKind, Store};

    use super::*;

    fn open(store: Option<Store>) -> Secured {
        let file = store.map(|store| store.file(FileKind::TLS_BACKENDS));
        Secured::open(file, SharedConfig::default())
    }

    fn note(secured: &Secured, backend: BackendService, now: Mono) {
        secured.note(backend);
        secured.save(now);
    }

    #[test]
    fn the_list_of_a_release_is_read() {
        let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/golden/state/state");
        let backend = "127.0.0.11:10143".parse().unwrap();
        let secured = open(Some(Store::at(file)));
        assert_eq!(secured.starttls(backend), StartTls::Required);
    }

    #[test]
    fn who_had_tls_needs_it_after_a_restart_too() {
        let dir = tempfile::tempdir().unwrap();
        let state = Some(Store::at(dir.path().join("state")));
        let backends: Vec<BackendService> = ["10.0.0.1:143", "[2001:db8::1]:110"]
            .map(|it| it.parse().unwrap())
            .into();
        let first = open(state.clone());
        assert_eq!(first.starttls(backends[0]), StartTls::IfOffered);
        backends.iter().for_each(|&it| note(&first, it, Mono(1)));
        for (other, meant) in [
            ("10.0.0.1:110", StartTls::Required),
            ("[2001:db8::1]:65535", StartTls::Required),
            ("10.0.0.2:143", StartTls::IfOffered),
            ("[2001:db8::2]:110", StartTls::IfOffered),
        ] {
            assert_eq!(first.starttls(other.parse().unwrap()), meant, "{other}");
        }
        let second = open(Store::in_first_of(dir.path().as_os_str()));
        for backend in &backends {
            assert_eq!(second.starttls(*backend), StartTls::Required);
        }
        let exempting = Config {
            mail_backends_without_tls: vec![backends[0].id()],
            ..Config::default()
        };
        second.config.store(exempting.clone());
        assert_eq!(second.starttls(backends[0]), StartTls::IfOffered);
        assert_eq!(second.starttls(backends[1]), StartTls::Required);
        // The process that makes way has met one more.
        let [last, new] = ["10.0.0.3:143", "10.0.0.2:143"].map(|it| it.parse().unwrap());
        note(&first, last, Mono(1));
        note(&second, "10.0.0.4:143".parse().unwrap(), Mono(1));
        assert_eq!(second.starttls(last), StartTls::Required);
        // Or one that both meet.
        let both = "10.0.0.5:143".parse().unwrap();
        note(&first, both, Mono(1));
        note(&second, both, Mono(1));
        assert_eq!(second.starttls(both), StartTls::Required);
        assert_eq!(second.starttls(new), StartTls::IfOffered);
        second.config.store(Config {
            ssl_client_ca_dir: Some("/etc/ssl/certs".into()),
            ..exempting
        });
        assert_eq!(second.starttls(new), StartTls::Required);
        assert_eq!(second.starttls(backends[0]), StartTls::IfOffered);
        assert_eq!(open(None).starttls(backends[0]), StartTls::IfOffered);
    }

    /// As a disk that was full for a while.
    #[test]
    fn a_list_that_could_not_be_written_is_written_later() {
        let dir = tempfile::tempdir().unwrap();
        let state = dir.path().join("missing/state");
        let file = Some(Store::at(state));
        let backend = "10.0.0.1:143".parse().unwrap();
        let first = open(file.clone());
        note(&first, backend, Mono(0));
        std::fs::create_dir(dir.path().join("missing")).unwrap();
        note(&first, backend, Mono(PAUSE - 1));
        assert_eq!(open(file.clone()).starttls(backend), StartTls::IfOffered);
        note(&first, backend, Mono(PAUSE));
        assert_eq!(open(file).starttls(backend), StartTls::Required);
    }
}
