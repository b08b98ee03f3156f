//! What each proxy contributes to the verdict. It goes over the ring as JSON.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::document::{Answer, Cause, UnknownProxy};
use super::silence::Pause;
use super::unchecked::Unchecked;
use super::watched::Watched;
use crate::ring_report::{MAX_ROW_BYTES, fitting};
use homing_core::findings::Statement;
use homing_wire::health::RecoveryException;
use homing_wire::identity::BackendId;
use homing_wire::outcomes::{
    Fault, OutcomeRow, QUIET, Regulars, RejectedLogin, UserOutcome, UserSample,
};

/// Sampled users in the rows of all backends without a failure, and as many in those of the others: 32 KB each.
const SAMPLED_USERS: usize = 2048;
/// The fewest users to which a sample is thinned. Such a count may be wrong by half.
const SMALLEST_SAMPLE: usize = 4;
/// A proxy that is away for fewer seconds is being upgraded, or is closing the ring.
const SILENT_AFTER: u64 = 5;

/// Whether a proxy takes part in the tier.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Standing {
    /// The proxy is in its ring.
    #[default]
    Serving,
    /// An operator has closed the proxy's listeners, or [`ProxyEvidence::awaits_rules`] has. It still votes.
    Draining,
    /// The process has just been started or upgraded, and is about to join its ring.
    Starting,
    /// The proxy should be in its ring by now, and is not.
    Outside,
    /// The proxy has no lease, or the others reject it.
    Fenced,
}

/// What the health checks of one proxy say of a backend, TLS apart.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CheckResult {
    /// All checks pass.
    Passes,
    /// There is no check, or it has not passed often enough yet.
    Unknown,
    /// The last probe has failed, but too few have for a failover.
    BeginsToFail,
    /// A check has failed often enough to count.
    Fails {
        /// When the check began to count as failed, seconds since 1970.
        since: u64,
        /// The last failure in words.
        why: String,
        /// The backend serves its sessions, and greets no new client.
        is_full: bool,
        /// The mail protocols whose checks fail. Empty: only checks of another kind do.
        protocols: Vec<String>,
        /// A check of another protocol with a login passes.
        other_logins_pass: bool,
        /// The backend accepts the check's login, and does not open INBOX.
        #[serde(default)]
        is_after_login: bool,
        /// All that fails is a check's password, or its trust in the certificate.
        #[serde(default)]
        is_rejected: bool,
    },
}

/// Whether the tier relies on a backend.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BackendUse {
    /// The backend has users, or gets new ones.
    InUse,
    /// Health has taken the backend down, and its users have gone elsewhere, or do so when they log in.
    FailedOver,
    /// The backend is a standby, or an operator has emptied it.
    Unused,
}

/// A backend of the ring, as one proxy sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackendEvidence {
    /// The backend's id.
    pub id: BackendId,
    /// Whether the tier relies on the backend.
    pub usage: BackendUse,
    /// The users whom the user table has there.
    pub users: u64,
    /// The result of this proxy's checks.
    pub check: CheckResult,
    /// Why health does not restore the service there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exception: Option<RecoveryException>,
    /// The error for which Homing has fenced the backend. A proxy that has started since then lacks it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fenced_for: Option<String>,
    /// The seconds since the backend has come back into service. `None`: it is down, or that is long ago.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub up_for: Option<u64>,
    /// The hashes of a few users whose logins fail there. Empty unless a check is rejected.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub failing_users: BTreeSet<u32>,
}

/// `homing backend enable` holds the backend up before it leaves it to health. That is over within this many seconds.
const ENABLE_TIME: u64 = 3;

impl BackendEvidence {
    /// A backend in use that passes its checks.
    pub fn healthy(id: BackendId, users: u64) -> BackendEvidence {
        BackendEvidence {
            id,
            usage: BackendUse::InUse,
            users,
            check: CheckResult::Passes,
            exception: None,
            fenced_for: None,
            up_for: None,
            failing_users: BTreeSet::new(),
        }
    }

    /// Whether a check that has failed for `seconds` may only be late in seeing that the backend has returned.
    pub(super) fn is_old_failure(&self, seconds: u64) -> bool {
        // The other exceptions put a backend into service although it has failed.
        let may_be_good = |up_for| match self.exception {
            None | Some(RecoveryException::SplitVote | RecoveryException::AlertOnly) => true,
            Some(RecoveryException::HeldUp) => up_for < ENABLE_TIME,
            Some(_) => false,
        };
        self.up_for
            .is_some_and(|up_for| up_for < seconds && may_be_good(up_for))
    }
}

/// A fault that a proxy finds by itself. The reader looks nothing up, so it passes on a code that it does not know.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProxyWarning {
    /// What the fault means for the clients of this proxy.
    pub answer: Answer,
    /// The kind of fault. `None`: [`Cause::ProxyWarning`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<Cause>,
    /// The code of the finding. 1.4.0 sends none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    /// The fault in words.
    pub text: String,
    /// The command that tells more.
    pub next_command: String,
}

impl ProxyWarning {
    /// The warning for an objection. `None`: that is a note, which stays at its proxy and costs the ring nothing.
    pub fn of(objection: Statement) -> Option<ProxyWarning> {
        (!objection.cause.is_note()).then(|| objection.into())
    }
}

impl From<Statement> for ProxyWarning {
    fn from(statement: Statement) -> ProxyWarning {
        ProxyWarning {
            answer: statement.answer,
            cause: Some(statement.cause).filter(|cause| *cause != Cause::ProxyWarning),
            code: Some(statement.code.to_owned()),
            text: statement.text,
            next_command: statement.next_command,
        }
    }
}

/// One proxy's answer to [`ShowVerdict`](super::ShowVerdict). A field that another release lacks is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ProxyEvidence {
    /// Whether the proxy takes part in the tier.
    pub standing: Standing,
    /// The proxy waits for other placement rules to end. 1.4.0 could not read another [`Standing`].
    pub awaits_rules: bool,
    /// For how many seconds the proxy has waited for other placement rules.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub awaits_rules_for: Option<u64>,
    /// The proxy has no listener for mail clients or for Dovecot's processes.
    pub is_witness: bool,
    /// The proxy serves only while it reaches a majority.
    pub has_fencing: bool,
    /// As one of two proxies it needs no majority to go on serving. 1.4.0 does.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub may_be_half: bool,
    /// The recent logins, deliveries and lookups.
    pub outcomes: Vec<OutcomeRow>,
    /// For each service without a recent success: its last one, and the failures since.
    pub earlier_outcomes: Vec<OutcomeRow>,
    /// The latest rejections of known clients, at backends where this proxy serves nobody.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rejected_logins: Vec<RejectedLogin>,
    /// The milliseconds since the last login, for each backend that has had none lately. They never expire.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub quiet_backends: Vec<(BackendId, u64)>,
    /// The regular users of the backends at which this proxy serves nobody.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub regular_users: Vec<Regulars>,
    /// The pauses in the proxy's current verdict. Empty if nobody monitors the tier there.
    pub pauses: Vec<Pause>,
    /// Somebody has logged in since the last start, so the proxy can tell known clients from new ones.
    pub knows_clients: bool,
    /// The protocols of the health checks.
    pub checked_protocols: BTreeSet<String>,
    /// `None`: the proxy has health checks, or does not serve Dovecot's processes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unchecked: Option<Unchecked>,
    /// The backends and protocols in which this proxy has ever served somebody.
    pub proven_services: Vec<(BackendId, String)>,
    /// Faults that keep clients from being served before they are counted, each with its duration in seconds.
    pub rejections: Vec<(Fault, u64)>,
    /// The users with [`Fault::Ring`] wait for moves, and not for the ring. 1.4.0 could not read another [`Fault`].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub waits_for_moves: bool,
    /// All backends of the ring.
    pub backends: Vec<BackendEvidence>,
    /// The tags in use of which no backend accepts new users. The empty name stands for users without a tag.
    pub closed_tags: Vec<String>,
    /// Other faults in the proxy's state.
    pub warnings: Vec<ProxyWarning>,
    /// Certificates and configured backends.
    pub watched: Watched,
}

impl ProxyEvidence {
    /// Whether clients can use the proxy now.
    pub(super) fn accepts_clients(&self) -> bool {
        self.standing == Standing::Serving && !self.is_witness
    }

    /// Makes the evidence small enough for the ring. What shows no fault is thinned and cut first.
    #[must_use]
    pub fn fit(mut self, now: u64) -> ProxyEvidence {
        let watched = &mut self.watched;
        watched
            .certificates
            .retain(|certificate| certificate.is_due(now) || certificate.is_invalid(now));
        watched
            .certificates
            .sort_by_key(|certificate| (certificate.used_for, certificate.expires));
        self.backends.sort_by_key(|backend| {
            backend.check == CheckResult::Passes && backend.exception.is_none()
        });
        let mut room = MAX_ROW_BYTES;
        keep_within(&mut self.warnings, MAX_ROW_BYTES / 32, &mut room);
        keep_within(&mut self.closed_tags, MAX_ROW_BYTES / 32, &mut room);
        keep_within(&mut watched.missing_backends, MAX_ROW_BYTES / 32, &mut room);
        keep_within(
            &mut watched.retagged_backends,
            MAX_ROW_BYTES / 32,
            &mut room,
        );
        keep_within(
            &mut watched.unlisted_backends,
            MAX_ROW_BYTES / 32,
            &mut room,
        );
        keep_within(&mut watched.certificates, MAX_ROW_BYTES / 8, &mut room);
        keep_within(&mut watched.tls_failures, MAX_ROW_BYTES / 4, &mut room);
        keep_within(&mut self.backends, MAX_ROW_BYTES / 3, &mut room);
        let failures = self
            .outcomes
            .iter()
            .filter(|row| row.outcome.fault().is_some());
        let troubled = BTreeSet::from_iter(failures.map(|row| row.backend));
        self.proven_services
            .sort_by_key(|(backend, _)| !troubled.contains(&Some(*backend)));
        keep_within(&mut self.proven_services, MAX_ROW_BYTES / 16, &mut room);
        // A cut must not leave a failure without the success that has ended it.
        self.earlier_outcomes.sort_by_key(|row| row.outcome.fault());
        keep_within(&mut self.earlier_outcomes, MAX_ROW_BYTES / 16, &mut room);
        self.drop_refuted_rejections();
        keep_within(&mut self.rejected_logins, room / 2, &mut room);
        keep_within(&mut self.quiet_backends, room / 4, &mut room);
        self.thin_outcomes(&troubled);
        keep_within(&mut self.outcomes, room, &mut room);
        keep_within(&mut self.pauses, room, &mut room);
        self.regular_users
            .sort_by_key(|regulars| Reverse(regulars.rejected.len()));
        keep_within(&mut self.regular_users, room / 4, &mut room);
        self
    }

    /// Some password is always wrong, and the ring need not carry that.
    fn drop_refuted_rejections(&mut self) {
        let successes = self
            .outcomes
            .iter()
            .filter(|row| row.outcome == UserOutcome::Served && row.users.lowest_age() < QUIET);
        let serving = BTreeSet::from_iter(successes.filter_map(|row| row.backend));
        self.rejected_logins
            .retain(|login| !serving.contains(&login.backend));
    }

    /// Puts the rows of backends with failures first, and divides [`SAMPLED_USERS`] among the rows.
    fn thin_outcomes(&mut self, troubled: &BTreeSet<Option<BackendId>>) {
        // A cut must not leave a backend's failures without its successes.
        let rank = |row: &OutcomeRow| {
            (
                !troubled.contains(&row.backend),
                row.backend,
                row.outcome.fault(),
            )
        };
        self.outcomes.sort_by_key(rank);
        for rows in self
            .outcomes
            .chunk_by_mut(|one, other| rank(one).0 == rank(other).0)
        {
            let capacity =
                (SAMPLED_USERS / rows.len()).clamp(SMALLEST_SAMPLE, UserSample::CAPACITY);
            rows.iter_mut().for_each(|row| row.users.thin(capacity));
        }
    }
}

/// Keeps the first rows that fit into `share` bytes of JSON, and takes their size from `room`.
fn keep_within<T: Serialize>(rows: &mut Vec<T>, share: usize, room: &mut usize) {
    let mut left = share;
    *rows = fitting(std::mem::take(rows).into_iter(), &mut left).0;
    *room -= share - left;
}

/// All that the verdict is made of.
#[derive(Clone, Debug, Default)]
pub struct TierEvidence {
    /// The proxies that have answered, by name.
    pub proxies: Vec<(String, ProxyEvidence)>,
    /// The other proxies. With a time: the ring has not heard the proxy since then.
    pub unknown: Vec<(UnknownProxy, Option<u64>)>,
    /// A neighbour in the ring reads no queries, as with Dovecot's director.
    pub has_deaf_neighbour: bool,
    /// The objections of the proxy that judges.
    pub objections: Vec<Statement>,
    /// Seconds since 1970.
    pub now: u64,
}

impl TierEvidence {
    /// The proxies that are dead or cut off, each with the time since when. Other unknown ones count as serving.
    pub(super) fn silent(&self) -> impl Iterator<Item = (&str, u64)> {
        let unheard = self
            .unknown
            .iter()
            .filter_map(|(unknown, since)| Some((unknown.proxy.as_str(), (*since)?)));
        unheard.filter(|(_, since)| self.now.saturating_sub(*since) >= SILENT_AFTER)
    }

    /// How many proxies accept clients, or may do so.
    pub(super) fn accepting(&self) -> usize {
        let known = self
            .proxies
            .iter()
            .filter(|(_, evidence)| evidence.accepts_clients());
        known.count() + self.unknown.len() - self.silent().count()
    }

    /// The proxies whose view of the backends is current.
    pub(super) fn members(&self) -> impl Iterator<Item = &(String, ProxyEvidence)> {
        let is_member = |standing| matches!(standing, Standing::Serving | Standing::Draining);
        self.proxies
            .iter()
            .filter(move |(_, evidence)| is_member(evidence.standing))
    }

    /// The backends of the ring that are in use, or those that are not.
    pub(super) fn backends(&self, in_use: bool) -> BTreeSet<BackendId> {
        let all = self.members().flat_map(|(_, evidence)| &evidence.backends);
        all.filter(|backend| (backend.usage == BackendUse::InUse) == in_use)
            .map(|backend| backend.id)
            .collect()
    }

    /// The outcomes of all proxies, each with its proxy.
    pub(super) fn outcomes(&self) -> impl Iterator<Item = (&str, &OutcomeRow)> {
        let proxies = self.proxies.iter();
        proxies
            .flat_map(|(name, evidence)| evidence.outcomes.iter().map(|row| (name.as_str(), row)))
    }
}
