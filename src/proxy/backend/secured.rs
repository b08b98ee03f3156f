//! Backends that have had TLS. They get no password without it: anyone who sits between could have taken the offer away.
//!
//! TLS at one port counts for all ports of the same [`ServerRole`].
//!
//! The file has a line `ADDRESS:PORT` for each port. One of submission has a second line, `ADDRESS:PORT submission`.
//! Releases up to 1.1.0 skip that one, and drop it when they write the file.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use homing_core::Mono;
use homing_mail::Protocol;
use homing_mail::dialogue::backend::StartTls;
use homing_os::{sandbox, threads};
use homing_settings::{Config, ListenerKind, SharedConfig};
use parking_lot::Mutex;

use homing_os::store::StoredFile;
use homing_wire::identity::BackendService;

/// Most backends that are remembered, with each protocol.
const MAX: usize = 100_000;
/// How long a list that could not be written waits for the next try.
const PAUSE: u64 = 10 * Mono::SECOND;
/// How long the end of the process waits for the disk.
const LAST_SAVE_LIMIT: Duration = Duration::from_secs(2);
/// Ends a line of the file that names a port of submission.
const SUBMISSION_SUFFIX: &str = " submission";
/// The standard ports of SMTP and submission.
const SMTP_PORTS: [u16; 3] = [25, 465, 587];

/// The servers of a backend that may be separate programs, each with its own TLS settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ServerRole {
    /// IMAP, POP3, ManageSieve, LMTP and doveadm.
    Mailbox,
    /// Often an MTA, such as Postfix.
    Submission,
}

impl ServerRole {
    pub fn of(protocol: Protocol) -> ServerRole {
        match protocol {
            Protocol::Submission => ServerRole::Submission,
            _ => ServerRole::Mailbox,
        }
    }
}

/// The ports that have had TLS.
#[derive(Debug, Default)]
struct TlsPorts {
    all: BTreeSet<BackendService>,
    /// The ports that are known to serve submission.
    submission: BTreeSet<BackendService>,
}

impl TlsPorts {
    fn insert(&mut self, service: BackendService, role: ServerRole) {
        self.all.insert(service);
        if role == ServerRole::Submission {
            self.submission.insert(service);
        }
    }

    /// Whose port this is. The settings decide first. The standard ports are for a list that names no roles.
    fn role(&self, config: &Config, service: BackendService) -> ServerRole {
        let is_configured = |protocol: &Protocol| config.backend_port(*protocol) == service.port();
        if let Some(protocol) = Protocol::ALL.into_iter().find(is_configured) {
            ServerRole::of(protocol)
        } else if self.submission.contains(&service) || SMTP_PORTS.contains(&service.port()) {
            ServerRole::Submission
        } else {
            ServerRole::Mailbox
        }
    }
}

/// The backends that have had TLS, and so get no password without it.
#[derive(Debug, Default)]
pub(crate) struct Secured {
    seen: ArcSwap<TlsPorts>,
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
    pub fn starttls(&self, backend: BackendService, role: ServerRole) -> StartTls {
        self.starttls_by(&self.config.load(), backend, role)
    }

    /// Whether a backend must have TLS, by the settings of its tag.
    pub fn starttls_by(
        &self,
        config: &Config,
        backend: BackendService,
        role: ServerRole,
    ) -> StartTls {
        let is_exempt = || config.mail_backends_without_tls.contains(&backend.id());
        let is_needed = config.verifies_backends() || self.has_had_tls(config, backend, role);
        match is_needed && !is_exempt() {
            true => StartTls::Required,
            false => StartTls::IfOffered,
        }
    }

    /// Whether TLS has ever begun at this port, or at another one that has this role at the backend.
    ///
    /// Only logins and their probes show TLS. So at a proxy without logins to mailboxes, submission counts for the
    /// mailbox server too: nothing else would keep doveadm's password from going in clear text.
    pub fn has_had_tls(&self, config: &Config, backend: BackendService, role: ServerRole) -> bool {
        let seen = self.seen.load();
        let [first, last] = [0, u16::MAX].map(|port| BackendService::new(backend.id(), port));
        seen.all.range(first..=last).any(|&other| {
            other == backend
                || seen.role(config, other) == role
                || (role == ServerRole::Mailbox && !has_mailbox_logins(config))
        })
    }

    /// TLS with a backend has begun. Mail threads call this, so it touches no file: [`Secured::save_unconfined`] does.
    pub fn note(&self, backend: BackendService, role: ServerRole) {
        let seen = self.seen.load();
        let known = match role {
            ServerRole::Mailbox => &seen.all,
            ServerRole::Submission => &seen.submission,
        };
        if !known.contains(&backend) && seen.all.len() < MAX {
            let mut new = TlsPorts::default();
            new.insert(backend, role);
            self.add(&new);
            self.is_unsaved.store(true, Ordering::Release);
        }
    }

    fn add(&self, more: &TlsPorts) {
        self.seen.rcu(|seen| TlsPorts {
            all: &seen.all | &more.all,
            submission: &seen.submission | &more.submission,
        });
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

fn has_mailbox_logins(config: &Config) -> bool {
    config.listeners.iter().any(|listener| match listener.kind {
        ListenerKind::Mail(protocol) => ServerRole::of(protocol) == ServerRole::Mailbox,
        _ => false,
    })
}

fn read(file: &StoredFile) -> io::Result<TlsPorts> {
    let text = match fs::read_to_string(file.path()) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        other => other?,
    };
    let mut seen = TlsPorts::default();
    for line in text.lines() {
        let (address, role) = match line.strip_suffix(SUBMISSION_SUFFIX) {
            Some(address) => (address, ServerRole::Submission),
            None => (line, ServerRole::Mailbox),
        };
        if let Ok(service) = address.parse() {
            seen.insert(service, role);
        }
    }
    Ok(seen)
}

fn write(file: &StoredFile, seen: &TlsPorts) -> io::Result<()> {
    let line = |service: &BackendService, suffix| format!("{}{suffix}\n", service.wire_form());
    let all = seen.all.iter().map(|service| line(service, ""));
    let submission = seen
        .submission
        .iter()
        .map(|service| line(service, SUBMISSION_SUFFIX));
    file.write(String::from_iter(all.chain(submission)))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use homing_os::store::{FileKind, Store};
    use homing_settings::{ListenAddress, Listener};

    use super::ServerRole::{Mailbox, Submission};
    use super::*;

    fn open(store: Option<Store>) -> Secured {
        let file = store.map(|store| store.file(FileKind::TLS_BACKENDS));
        Secured::open(file, SharedConfig::default())
    }

    fn note(secured: &Secured, backend: BackendService, now: Mono) {
        secured.note(backend, Mailbox);
        secured.save(now);
    }

    #[test]
    fn the_list_of_a_release_is_read() {
        let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/golden/state/state");
        let backend = "127.0.0.11:10143".parse().unwrap();
        let secured = open(Some(Store::at(file)));
        assert_eq!(secured.starttls(backend, Mailbox), StartTls::Required);
    }

    #[test]
    fn who_had_tls_needs_it_after_a_restart_too() {
        let dir = tempfile::tempdir().unwrap();
        let state = Some(Store::at(dir.path().join("state")));
        let backends: Vec<BackendService> = ["10.0.0.1:143", "[2001:db8::1]:110"]
            .map(|it| it.parse().unwrap())
            .into();
        let first = open(state.clone());
        assert_eq!(first.starttls(backends[0], Mailbox), StartTls::IfOffered);
        backends.iter().for_each(|&it| note(&first, it, Mono(1)));
        for (other, meant) in [
            ("10.0.0.1:110", StartTls::Required),
            ("[2001:db8::1]:65535", StartTls::Required),
            ("10.0.0.2:143", StartTls::IfOffered),
            ("[2001:db8::2]:110", StartTls::IfOffered),
        ] {
            assert_eq!(
                first.starttls(other.parse().unwrap(), Mailbox),
                meant,
                "{other}"
            );
        }
        let second = open(Store::in_first_of(dir.path().as_os_str()));
        for backend in &backends {
            assert_eq!(second.starttls(*backend, Mailbox), StartTls::Required);
        }
        let exempting = Config {
            mail_backends_without_tls: vec![backends[0].id()],
            ..Config::default()
        };
        second.config.store(exempting.clone());
        assert_eq!(second.starttls(backends[0], Mailbox), StartTls::IfOffered);
        assert_eq!(second.starttls(backends[1], Mailbox), StartTls::Required);
        // The process that makes way has met one more.
        let [last, new] = ["10.0.0.3:143", "10.0.0.2:143"].map(|it| it.parse().unwrap());
        note(&first, last, Mono(1));
        note(&second, "10.0.0.4:143".parse().unwrap(), Mono(1));
        assert_eq!(second.starttls(last, Mailbox), StartTls::Required);
        // Or one that both meet.
        let both = "10.0.0.5:143".parse().unwrap();
        note(&first, both, Mono(1));
        note(&second, both, Mono(1));
        assert_eq!(second.starttls(both, Mailbox), StartTls::Required);
        assert_eq!(second.starttls(new, Mailbox), StartTls::IfOffered);
        second.config.store(Config {
            ssl_client_ca_dir: Some("/etc/ssl/certs".into()),
            ..exempting
        });
        assert_eq!(second.starttls(new, Mailbox), StartTls::Required);
        assert_eq!(second.starttls(backends[0], Mailbox), StartTls::IfOffered);
        assert_eq!(
            open(None).starttls(backends[0], Mailbox),
            StartTls::IfOffered
        );
    }

    fn serving(protocol: Protocol) -> Config {
        let address = ListenAddress::Tcp(([127, 0, 0, 1], 1000).into());
        Config {
            listeners: vec![Listener::new(ListenerKind::Mail(protocol), address, 0)],
            ..Config::default()
        }
    }

    fn open_list(text: &str) -> Secured {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("state.tls"), text).unwrap();
        open(Some(Store::at(dir.path().join("state"))))
    }

    #[test]
    fn submission_is_remembered_apart_from_the_mailbox_server() {
        let dir = tempfile::tempdir().unwrap();
        let list = dir.path().join("state.tls");
        fs::write(&list, "10.0.0.1:10025\n").unwrap();
        let first = open(Some(Store::at(dir.path().join("state"))));
        first.note("10.0.0.1:10025".parse().unwrap(), Submission);
        note(&first, "10.0.0.2:10143".parse().unwrap(), Mono(1));
        let golden = include_str!("../../../tests/golden/state/submission.tls");
        assert_eq!(fs::read_to_string(list).unwrap(), golden);
        for secured in [first, open_list(golden)] {
            secured.config.store(serving(Protocol::Imap));
            for (service, role, expected) in [
                ("10.0.0.1:10025", Submission, StartTls::Required),
                ("10.0.0.1:10025", Mailbox, StartTls::Required),
                ("10.0.0.1:587", Submission, StartTls::Required),
                ("10.0.0.1:143", Mailbox, StartTls::IfOffered),
                ("10.0.0.2:110", Mailbox, StartTls::Required),
                ("10.0.0.2:587", Submission, StartTls::IfOffered),
            ] {
                let found = secured.starttls(service.parse().unwrap(), role);
                assert_eq!(found, expected, "{service} {role:?}");
            }
        }
    }

    #[test]
    fn in_a_list_without_roles_an_unknown_port_counts_for_the_mailbox_server() {
        let mut config = serving(Protocol::Imap);
        config.backend_port[Protocol::Submission as usize] = 2587;
        for (port, owner) in [
            (587, Submission),
            (2587, Submission),
            (110, Mailbox),
            (10_025, Mailbox),
        ] {
            let listed = format!("10.0.0.1:{port}");
            let secured = open_list(&listed);
            for role in [Mailbox, Submission] {
                let has_had_tls =
                    |service: &str| secured.has_had_tls(&config, service.parse().unwrap(), role);
                assert!(has_had_tls(&listed), "{port} {role:?}");
                assert_eq!(
                    has_had_tls("10.0.0.1:999"),
                    role == owner,
                    "{port} {role:?}"
                );
            }
        }
    }

    #[test]
    fn doveadm_follows_submission_at_a_proxy_without_other_logins() {
        let secured = open_list("10.0.0.1:587\n");
        let doveadm = "10.0.0.1:24245".parse().unwrap();
        assert!(secured.has_had_tls(&serving(Protocol::Submission), doveadm, Mailbox));
        assert!(!secured.has_had_tls(&serving(Protocol::Pop3), doveadm, Mailbox));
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
        assert_eq!(
            open(file.clone()).starttls(backend, Mailbox),
            StartTls::IfOffered
        );
        note(&first, backend, Mono(PAUSE));
        assert_eq!(open(file).starttls(backend, Mailbox), StartTls::Required);
    }
}
