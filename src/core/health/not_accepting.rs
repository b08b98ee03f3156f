//! A backend that serves its sessions and greets no new client, as Dovecot does at its `process_limit`
//! (docs/guides/health-checks.md, a full backend).
//!
//! A failover would end working sessions and fill the next backend. So it stays up, and only loses its weight. Its mark
//! is then `auto` with the operator's weight. Every other state begins with a weight above 0 again, since they take 0
//! for a drain.

use std::collections::BTreeSet;

use super::{Health, Probe, Verdict, View, Watch};
use crate::Mono;
use homing_wire::identity::BackendId;

/// Whether a response in `protocol` shows that the program works which serves the `failing` one. The kernel accepts a
/// bare connection by itself, and submission may be an MTA beside the mailbox server.
fn shows_life(protocol: &str, failing: &str) -> bool {
    protocol != "tcp" && (protocol != "submission" || protocol == failing)
}

/// Whether sessions in `protocol` keep a backend in service that does not greet in the `failing` one. IMAP sessions
/// last, and their clients notice a failover. A `tcp` check may be for any protocol.
fn is_protected(protocol: &str, failing: &str) -> bool {
    protocol == "imap" || protocol == failing || failing == "tcp"
}

impl Health {
    /// The backends whose sessions should be probed now: a greeting is missing, and no sign of life is as recent.
    pub fn backends_in_doubt(&self, now: Mono) -> BTreeSet<BackendId> {
        let Some(view) = &self.view else {
            return BTreeSet::new();
        };
        let is_in_doubt = |(probe, watch): &(&Probe, &Watch)| {
            let plan = &self.policy.checks[probe.check];
            let is_up = || view.backends.get(&probe.backend).is_some_and(|it| !it.down);
            plan.failover
                && watch.needs_sign_of_life(plan.rhythm, now)
                && is_up()
                // With one probe to the verdict, the others' votes would change too late.
                && (plan.rhythm.fall == 1 || self.may_get_quorum(probe.backend, view, now))
        };
        let watches = self.watches.iter().filter(is_in_doubt);
        watches.map(|(probe, _)| probe.backend).collect()
    }

    /// Whether this check votes, and its last probe has failed. A connection for the next one shows that the
    /// network works, so the backend gets a new [`ProbeBudget`](super::ProbeBudget).
    pub fn is_failing(&self, probe: Probe) -> bool {
        self.watches.get(&probe).is_some_and(|watch| {
            let plan = &self.policy.checks[probe.check];
            plan.failover && watch.in_trouble().is_some()
        })
    }

    /// Whether too few others find a backend good to outvote a failure. Otherwise only this proxy's path to it may be
    /// cut. A probe would then end a silent session, which outlasts the cut if nothing is sent.
    fn may_get_quorum(&self, backend: BackendId, view: &View, now: Mono) -> bool {
        let good = self.votes.tally(backend, now).good;
        view.electorate().saturating_sub(good) >= self.quorum(view)
    }

    /// A backend has completed a command of a session in `protocol` at this time.
    pub fn session_passed(&mut self, backend: BackendId, protocol: &str, at: Mono) {
        self.note_sign_of_life(backend, protocol, None, at);
    }

    /// Whether any proxy has sessions at a backend that a failover for the `failing` protocol must not end.
    fn has_protected_sessions(&self, id: BackendId, failing: &str) -> bool {
        let matters = |protocol: &str| is_protected(protocol, failing);
        let backend = self.view.as_ref().and_then(|view| view.backends.get(&id));
        backend.is_some_and(|backend| backend.sessions.iter().copied().any(matters))
            || self.votes.any_has_sessions(id, matters, self.now)
    }

    /// At this time a session at a backend has had a command of the proxy's own open, which passes unless it hangs.
    pub fn session_probed(&mut self, backend: BackendId, at: Mono) {
        for (_, watch) in self.watches.range_mut(Probe::all_of(backend)) {
            watch.session_probed = Some(at);
        }
    }

    /// Whether a check fails at its login, and this proxy would see the backend complete commands.
    pub(super) fn probes_sessions(&self, backend: BackendId) -> bool {
        self.watches_of(backend).any(|(probe, watch)| {
            // Sessions are probed again after each failure of the check.
            let round = self.policy.checks[probe.check].rhythm.round_time();
            let is_recent = |at| self.now.since(at) < round;
            watch.fails_at_login() && watch.session_probed.is_some_and(is_recent)
        })
    }

    /// A backend has responded in `protocol`. That counts only while it has sessions to protect.
    ///
    /// `port`: where the backend has greeted. That says nothing for the checks of the same port. Nor does it excuse a
    /// failure at the login while any proxy probes sessions: a hung mount fills the process limit too, and LMTP greets.
    pub(super) fn note_sign_of_life(
        &mut self,
        backend: BackendId,
        protocol: &str,
        port: Option<u16>,
        at: Mono,
    ) {
        let before = self.sees_life(backend);
        let awaits_command = port.is_some()
            && (self.probes_sessions(backend) || self.votes.any_probes_sessions(backend, self.now));
        for (check, plan) in self.policy.checks.iter().enumerate() {
            if Some(plan.port) != port
                && shows_life(protocol, plan.protocol)
                && self.has_protected_sessions(backend, plan.protocol)
                && let Some(watch) = self.watches.get_mut(&Probe { backend, check })
                && !(awaits_command && watch.fails_at_login())
            {
                watch.note_sign_of_life(at);
            }
        }
        self.news += u64::from(self.sees_life(backend) != before);
    }

    /// Whether a greeting is missing here, while this proxy itself sees the backend work. A slow check keeps its sign of
    /// life for minutes, so it does not count once another check has gone down without one.
    pub(super) fn sees_life(&self, backend: BackendId) -> bool {
        let mut has_sign = false;
        for (probe, watch) in self.watches_of(backend) {
            let rhythm = self.policy.checks[probe.check].rhythm;
            if !watch.may_be_at_limit(rhythm) {
                continue;
            }
            if watch.has_sign_of_life(rhythm) {
                has_sign = true;
            } else if watch.says() == Verdict::Failed {
                return false;
            }
        }
        has_sign
    }

    /// Whether a check fails only because its backend is full. A witness has no sessions, so any proxy's sign counts.
    pub(super) fn is_full(&self, probe: Probe, watch: &Watch) -> bool {
        let rhythm = self.policy.checks[probe.check].rhythm;
        // A proxy's next process needs a failed probe of its own before it reports a sign.
        let grace = rhythm.detection_time();
        let others_see_life = || self.votes.any_sees_life(probe.backend, grace, self.now);
        watch.may_be_at_limit(rhythm) && (watch.has_sign_of_life(rhythm) || others_see_life())
    }
}
