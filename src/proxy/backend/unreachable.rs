//! Backends that this proxy cannot connect to. After `mail_backend_wait` logins there fail at once, so that their
//! clients try another proxy.
//!
//! A timeout of one connection only raises a suspicion. The probe thread decides by a connection of its own, and tries
//! until the backend answers again. A backend that is slow still completes the TCP handshake.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::time::Duration;

use arc_swap::ArcSwap;
use homing_core::Mono;
use homing_core::locators::Locators;
use homing_mail::health_check::{HealthDialogue, Protocol};
use homing_os::clock;
use parking_lot::Mutex;

use crate::backend::link::BackendLink;
use homing_dial::backend::{DialPlan, UpstreamError, inquire_all};
use homing_wire::identity::{BackendId, BackendService};
use homing_wire::outcomes::WINDOW;

/// The time for a probe's connection: the first packet, and two retransmissions.
const PROBE_LIMIT: Duration = Duration::from_millis(3500);
/// A backend that nobody has needed for this long is forgotten. It may have been removed.
const UNUSED_BACKEND_TTL: u64 = 120 * Mono::SECOND;
/// Backends that are probed, each with a descriptor. Logins at further ones wait for their own timeout.
const MAX_SUSPECTS: usize = 64;

/// Shared by all mail threads, the probe thread and `homing status`.
#[derive(Debug, Default)]
pub struct Unreachable {
    /// Each with the last time that a login or a session has needed it.
    suspects: Mutex<BTreeMap<BackendService, Mono>>,
    confirmed: ArcSwap<BTreeSet<BackendService>>,
    /// When each backend was confirmed as unreachable.
    confirmed_at: Mutex<BTreeMap<BackendService, Mono>>,
    /// The last connection for which the kernel had no source port or no source address.
    last_without_source: Mutex<Option<(BackendService, Mono)>>,
}

/// Whether this error of a connection says that packets get no answer.
pub(crate) fn is_silence(error: &io::Error) -> bool {
    use ErrorKind::{HostUnreachable, NetworkUnreachable, TimedOut};
    matches!(
        error.kind(),
        TimedOut | HostUnreachable | NetworkUnreachable
    )
}

/// For the log: why a probe has failed, and what to check. `kind` is one that [`is_silence`] accepts.
fn failure_message(backend: BackendService, kind: ErrorKind) -> String {
    let (cause, remedy) = match kind {
        ErrorKind::NetworkUnreachable => (
            "network is unreachable",
            "this host's interfaces and routes",
        ),
        ErrorKind::HostUnreachable => (
            "no route to host",
            "that the backend's host is up, and the routes and firewalls to it",
        ),
        _ => (
            "connection timed out",
            "that the backend's host is up, and that no firewall drops the packets",
        ),
    };
    format!(
        "this proxy cannot connect to {backend} ({cause}): logins there fail at once. Check {remedy}"
    )
}

/// The suspects whose packets get no answer, each with its error.
fn silent_backends(
    suspects: &BTreeSet<BackendService>,
    link: &BackendLink,
    locators: &Locators,
) -> BTreeMap<BackendService, ErrorKind> {
    if suspects.is_empty() {
        return BTreeMap::new();
    }
    let connect = |&address| {
        (
            HealthDialogue::new(Protocol::Tcp, false, None),
            DialPlan::plain(address),
        )
    };
    let results = inquire_all(
        suspects.iter().map(connect),
        link.inquiry_dialer(locators),
        PROBE_LIMIT,
    );
    let silence = |(&to, result)| match result {
        Err(UpstreamError::TimedOut) => Some((to, ErrorKind::TimedOut)),
        Err(UpstreamError::Connect(error)) if is_silence(&error) => Some((to, error.kind())),
        _ => None,
    };
    // A lack of descriptors says nothing against a backend.
    suspects
        .iter()
        .zip(results.unwrap_or_default())
        .filter_map(silence)
        .collect()
}

impl Unreachable {
    /// The backends at which logins of at least one protocol fail at once.
    pub fn backends(&self) -> BTreeSet<BackendId> {
        self.confirmed
            .load()
            .iter()
            .map(BackendService::id)
            .collect()
    }

    /// Whether a login at this backend fails at once.
    pub(crate) fn contains(&self, backend: BackendService) -> bool {
        let is_confirmed = self.confirmed.load().contains(&backend);
        if is_confirmed {
            self.suspect(backend);
        }
        is_confirmed
    }

    /// Since when [`Unreachable::contains`] has held for this backend.
    pub(crate) fn since(&self, backend: BackendService) -> Option<Mono> {
        if !self.contains(backend) {
            return None;
        }
        self.confirmed_at.lock().get(&backend).copied()
    }

    /// A client's connection to this backend has failed with `error`.
    pub(crate) fn note_error(&self, backend: BackendService, error: &io::Error, now: Mono) {
        if is_silence(error) {
            self.suspect(backend);
        } else if matches!(
            error.kind(),
            ErrorKind::AddrNotAvailable | ErrorKind::AddrInUse
        ) {
            *self.last_without_source.lock() = Some((backend, now));
        }
    }

    /// The backend for which a source port or a source address was missing, for as long as the verdict counts a failure.
    pub fn without_source(&self, now: Mono) -> Option<BackendService> {
        let (backend, at) = (*self.last_without_source.lock())?;
        (now.duration_since(at).as_secs() < WINDOW).then_some(backend)
    }

    /// Packets to this backend got no answer.
    pub(crate) fn suspect(&self, backend: BackendService) {
        let mut suspects = self.suspects.lock();
        if suspects.len() < MAX_SUSPECTS || suspects.contains_key(&backend) {
            suspects.insert(backend, clock::mono());
        }
    }

    /// The backend has another address, of which nothing is known.
    pub fn forget(&self, backend: BackendId) {
        let mut suspects = self.suspects.lock();
        suspects.retain(|suspect, _| suspect.id() != backend);
        let mut confirmed = BTreeSet::clone(&self.confirmed.load());
        confirmed.retain(|service| service.id() != backend);
        self.confirmed.store(confirmed.into());
        let mut times = self.confirmed_at.lock();
        times.retain(|service, _| service.id() != backend);
    }

    /// Connects to each suspect, and waits for that.
    pub(crate) fn probe(&self, link: &BackendLink, locators: &Locators) {
        let now = clock::mono();
        let suspects: BTreeSet<BackendService> = {
            let mut suspects = self.suspects.lock();
            suspects.retain(|_, needed| now.since(*needed) < UNUSED_BACKEND_TTL);
            suspects.keys().copied().collect()
        };
        let failures = silent_backends(&suspects, link, locators);
        // Held until the result is stored: a backend that was forgotten meanwhile has failed at its former address.
        let mut remaining = self.suspects.lock();
        let failed = failures.keys().copied();
        let silent: BTreeSet<BackendService> = failed
            .filter(|failed| remaining.contains_key(failed))
            .collect();
        let is_cleared = |it: &BackendService| suspects.contains(it) && !silent.contains(it);
        remaining.retain(|it, _| !is_cleared(it));
        {
            let mut times = self.confirmed_at.lock();
            times.retain(|backend, _| silent.contains(backend));
            for backend in &silent {
                times.entry(*backend).or_insert(now);
            }
        }
        let grace = match link.config().mail_backend_wait.as_secs() {
            0 => String::new(),
            seconds => format!(". For the first {seconds} s they wait (mail_backend_wait)"),
        };
        let before = self.confirmed.swap(silent.clone().into());
        drop(remaining);
        for backend in silent.difference(&before) {
            tracing::error!("{}{grace}", failure_message(*backend, failures[backend]));
        }
        for backend in before
            .difference(&silent)
            .filter(|it| suspects.contains(it))
        {
            tracing::info!("this proxy reaches {backend} again");
        }
    }
}

#[test]
fn the_log_names_the_cause_and_a_remedy() {
    for (code, cause, remedy) in [
        (
            nix::libc::ETIMEDOUT,
            "(connection timed out)",
            "no firewall drops",
        ),
        (nix::libc::EHOSTUNREACH, "(no route to host)", "host is up"),
        (
            nix::libc::ENETUNREACH,
            "(network is unreachable)",
            "interfaces and routes",
        ),
    ] {
        let error = io::Error::from_raw_os_error(code);
        let line = failure_message(([192, 0, 2, 1], 143).into(), error.kind());
        assert!(
            is_silence(&error) && line.contains(cause) && line.contains(remedy),
            "{line}"
        );
    }
}
