//! Asks a few sessions whether their backend still completes commands (docs/guides/health-checks.md, a full backend).

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};

use homing_core::Mono;
use homing_core::health::ProbeBudget;
use homing_mail::Protocol;
use homing_wire::identity::BackendId;
use parking_lot::Mutex;

use crate::registry::{LiveSession, Registry, SessionCommand, SessionOwner, SessionProtocol};
use crate::token::Token;

/// The sessions among which the probes rotate, so that a few hung processes do not speak for their backend. A frozen
/// backend leaves no more than these with an open probe.
const CANDIDATES: usize = 8;
/// The sessions that are probed at a time.
const AT_A_TIME: usize = 2;

/// What the probes of sessions have found.
#[derive(Debug, Default)]
pub struct SessionProbes {
    /// When each backend has last passed one in each protocol, until the health thread takes that.
    passes: Mutex<BTreeMap<(BackendId, &'static str), Mono>>,
    /// When each backend has last had a probe that can pass, until the health thread takes that.
    probed: Mutex<BTreeMap<BackendId, Mono>>,
    budget: Mutex<ProbeBudget>,
    turn: AtomicUsize,
}

impl SessionProbes {
    /// Begins probes in some sessions at a backend. A session with an open probe only checks whether that has arrived.
    pub fn begin(&self, backend: BackendId, registry: &Registry) {
        let mut sessions = registry.sessions.sample_at(backend);
        sessions.retain(|live| !live.about.protocol.is_task() && !live.is_kicked());
        let charged = Vec::from_iter(
            sessions
                .iter()
                .filter(|live| self.is_charged(live))
                .cloned(),
        );
        sessions.sort_by_cached_key(|live| rank(live));
        sessions.truncate(CANDIDATES);
        let first = self.turn.fetch_add(AT_A_TIME, Ordering::Relaxed) % sessions.len().max(1);
        let next = sessions.iter().cycle().skip(first).take(AT_A_TIME);
        for live in charged.iter().chain(next) {
            if let SessionOwner::Thread {
                thread,
                client: Token::Client(key),
            } = live.owner()
            {
                registry.command(thread, SessionCommand::Probe(key, backend));
            }
        }
    }

    fn is_charged(&self, live: &LiveSession) -> bool {
        self.budget
            .lock()
            .is_charged(live.about.backend, live.position.number)
    }

    /// Whether the session may send a probe's command: see [`ProbeBudget`].
    pub(crate) fn charge(&self, live: &LiveSession) -> bool {
        self.budget
            .lock()
            .charge(live.about.backend, live.position.number)
    }

    /// The backend's host has acknowledged all that the session has sent.
    pub(crate) fn refund(&self, live: &LiveSession) {
        self.budget
            .lock()
            .refund(live.about.backend, live.position.number);
    }

    /// The network to a backend works, so further probes cost no session.
    pub fn note_reachable(&self, backend: BackendId) {
        self.budget.lock().reset(backend);
    }

    /// The session has a probe that passes if its backend works.
    pub(crate) fn note_probe(&self, live: &LiveSession, now: Mono) {
        self.probed.lock().insert(live.about.backend, now);
    }

    /// The backends that have had a probe that can pass since the last call, and when.
    pub fn take_probed(&self) -> BTreeMap<BackendId, Mono> {
        std::mem::take(&mut self.probed.lock())
    }

    pub(crate) fn note_pass(&self, live: &LiveSession, now: Mono) {
        let about = &live.about;
        if about.protocol == SessionProtocol::Login(Protocol::Imap) {
            self.note_reachable(about.backend);
        }
        self.passes
            .lock()
            .insert((about.backend, about.protocol.name()), now);
    }

    /// The backends that have passed a probe since the last call, in which protocol, and when.
    pub fn take_passes(&self) -> BTreeMap<(BackendId, &'static str), Mono> {
        std::mem::take(&mut self.passes.lock())
    }
}

/// Ranks a session for a probe; lower is better. IMAP can be asked, and the others must be waited for. IDLE comes second,
/// since a hibernated session does not survive a command at the process limit. A command restarts the autologout timer
/// of an abandoned session, so the active ones come first.
fn rank(live: &LiveSession) -> impl Ord + use<> {
    let is_imap = live.about.protocol == SessionProtocol::Login(Protocol::Imap);
    (
        !is_imap,
        !live.is_between_commands(),
        !live.is_idling(),
        Reverse(live.active()),
    )
}
