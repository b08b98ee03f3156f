//! The verdict as all views get it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::silence::Pause;
use crate::ring_report::NoAnswer;
use homing_wire::identity::BackendId;

/// Asks whether the users of the whole tier can log in and get their mail.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ShowVerdict {}

/// Whether everybody can log in and get mail. A worse answer is greater.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Answer {
    /// All users are served.
    Yes,
    /// All users are served, but an outage is one fault or a few days away.
    AtRisk,
    /// Some users are not served.
    Partly,
    /// Nobody is served, or nearly nobody.
    No,
}

impl Answer {
    /// All answers, the best first.
    pub const ALL: [Answer; 4] = [Answer::Yes, Answer::AtRisk, Answer::Partly, Answer::No];

    /// The word in JSON and in the labels of metrics.
    pub fn word(self) -> &'static str {
        match self {
            Answer::Yes => "yes",
            Answer::AtRisk => "at_risk",
            Answer::Partly => "partly",
            Answer::No => "no",
        }
    }

    /// The words with which the verdict's line begins.
    pub fn phrase(self) -> &'static str {
        match self {
            Answer::Yes => "Yes",
            Answer::AtRisk => "Yes, but at risk",
            Answer::Partly => "Partly",
            Answer::No => "No",
        }
    }
}

macro_rules! causes {
    ($($(#[$attribute:meta])* $name:ident: $word:literal, $label:literal, $about:literal;)*) => {
        /// Why users fail, or may soon fail.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
        pub enum Cause {
            $(#[doc = $about] #[serde(rename = $word)] $(#[$attribute])* $name,)*
        }

        impl Cause {
            /// The word in JSON and in the labels of metrics.
            pub fn word(self) -> &'static str {
                match self {
                    $(Cause::$name => $word,)*
                }
            }

            /// At most three words for the row of the backend or proxy at fault.
            pub fn label(self) -> &'static str {
                match self {
                    $(Cause::$name => $label,)*
                }
            }
        }
    };
}

// Of two findings with the same answer, the one with the earlier cause leads: a cause stands before its effects.
causes! {
    ProxyFenced: "proxy_fenced", "fenced", "A proxy has no lease, or the other proxies reject it.";
    CertificateInvalid: "certificate_invalid", "bad certificate", "A certificate has expired, or peers reject it.";
    HeadersStopped: "proxy_headers_stopped", "no PROXY header", "A load balancer has stopped sending PROXY headers.";
    BackendFull: "backend_full", "full", "A backend serves its sessions, but takes no new ones.";
    BackendTls: "backend_tls", "TLS fails", "TLS with a backend fails.";
    BackendUnreachable: "backend_unreachable", "unreachable", "A backend accepts no connections, or does not respond.";
    LoginsFail: "logins_fail", "logins fail", "A backend responds to logins with a temporary failure.";
    LoginsRejected: "logins_rejected", "rejects users", "A backend rejects known users, and serves nobody.";
    SessionLimit: "session_limit", "session limit", "All users of a backend have too many sessions.";
    AuthFails: "auth_fails", "auth fails", "The auth service or the user map of a proxy fails.";
    PromotePending: "promote_pending", "awaits promotion", "The `promote_command` of a tag fails, or still runs.";
    ChecksFail: "checks_fail", "checks fail", "A backend fails its health checks.";
    NoBackend: "no_backend", "no backend", "No backend of a tag accepts new users.";
    NoProxy: "no_proxy", "no proxy", "No proxy accepts clients.";
    RingStalled: "ring_stalled", "logins wait", "Logins wait for the ring, or for the moves of their users.";
    ProxyFull: "proxy_full", "full", "A proxy has reached one of its limits.";
    SpoolFails: "spool_fails", "defers mail", "A proxy cannot store messages in its spool.";
    DeliveriesDeferred: "deliveries_deferred", "defers mail", "A backend defers deliveries.";
    LoginsSlow: "logins_slow", "slow logins", "Logins succeed, but take seconds.";
    StaleVoters: "stale_voters", "stale voters", "Silent proxies that are not configured still count for the majority.";
    ProxySilent: "proxy_silent", "silent", "A proxy does not respond.";
    NoRedundancy: "no_redundancy", "no spare", "The loss of one more proxy would stop the tier.";
    CertificateExpires: "certificate_expires", "certificate expires", "A certificate expires soon.";
    BackendMissing: "backend_missing", "not in ring", "The ring lacks a configured backend.";
    BackendUnlisted: "backend_unlisted", "not configured", "The ring has a backend that no configuration lists.";
    NoFailover: "no_failover", "no failover", "A safeguard or a setting keeps a backend from its failover or return.";
    ManualOverride: "manual_override", "manual override", "Health checks do not change the state of a backend.";
    HeadersMissing: "proxy_headers_missing", "no PROXY header", "Some connections of a load balancer lack the header.";
    CertificateRejected: "certificate_rejected", "certificate rejected", "A client has rejected a proxy's certificate.";
    NotAllowed: "not_allowed", "not in allow", "The `allow` of a listener lacks a client, such as an MTA.";
    AddressDelayed: "address_delayed", "address delayed", "Many right passwords wait for the limits of one address.";
    Note: "note", "note", "A known state, such as a suspended user.";
    Transient: "transient", "note", "A recent event at the proxy that answers, such as a failed login.";
    #[serde(other)]
    ProxyWarning: "proxy_warning", "warning", "Any other fault that a proxy reports.";
}

/// What kind of thing is at fault.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum CulpritKind {
    /// A mail server.
    Backend,
    /// A member of the ring.
    Proxy,
}

/// A backend or proxy at fault.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct Culprit {
    /// Whether `name` is that of a backend or of a proxy.
    pub kind: CulpritKind,
    /// The address or name, as in the report of the tier.
    pub name: String,
}

/// One fault, with all backends or proxies that have it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Finding {
    /// The answer for the tier if this were the only fault. `yes`: the finding is only listed.
    pub answer: Answer,
    /// The kind of fault.
    pub cause: Cause,
    /// The backends or proxies at fault. Empty: the tier as a whole.
    pub culprits: Vec<Culprit>,
    /// Distinct users who suffer from the fault. A large number is an estimate.
    pub affected_users: u64,
    /// When the fault began, seconds since 1970; null: unknown.
    pub since: Option<u64>,
    /// The culprits and the cause in words, without the users, the time and the command.
    pub text: String,
    /// The command that tells more, or mends the fault.
    pub next_command: String,
}

/// The worst finding about one backend or proxy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Condition {
    /// The address or name, as in the report of the tier.
    pub name: String,
    /// `at_risk` is a warning. With `partly` or `no`, users fail here.
    pub answer: Answer,
    /// The kind of fault.
    pub cause: Cause,
    /// The cause in at most three words, for a table.
    pub label: String,
    /// Distinct users who fail here.
    pub affected_users: u64,
}

/// A proxy whose users the verdict knows nothing about.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UnknownProxy {
    /// The proxy's ring address and port, or its name.
    pub proxy: String,
    /// Whether the proxy is silent or older.
    pub reason: NoAnswer,
}

/// What happens to the users of the tier.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Verdict {
    /// The worst answer of the findings.
    pub answer: Answer,
    /// One line: the answer, the first finding with its users, duration and command, and the unknown proxies.
    pub summary: String,
    /// Distinct users who suffer from any finding. A large number is an estimate.
    pub affected_users: u64,
    /// When the oldest finding with this answer began, seconds since 1970; null: unknown, or the answer is `yes`.
    pub since: Option<u64>,
    /// When the proxies were asked, seconds since 1970.
    pub at: u64,
    /// The faults, the worst first.
    pub findings: Vec<Finding>,
    /// The backends with a finding worse than `yes`.
    pub backends: Vec<Condition>,
    /// The proxies with a finding worse than `yes`.
    pub proxies: Vec<Condition>,
    /// The proxies that are silent or older.
    pub unknown_proxies: Vec<UnknownProxy>,
    /// What the next verdict needs to recognize a relapse. No view shows it.
    #[serde(skip)]
    pub pauses: Vec<Pause>,
}

impl Verdict {
    /// The condition of a backend. `None`: nothing is wrong with the backend.
    pub fn backend(&self, backend: BackendId) -> Option<&Condition> {
        let name = backend.to_string();
        self.backends
            .iter()
            .find(|condition| condition.name == name)
    }

    /// The condition of a proxy, by its name in the report of the tier. `None`: nothing is wrong with the proxy.
    pub fn proxy(&self, name: &str) -> Option<&Condition> {
        self.proxies.iter().find(|condition| condition.name == name)
    }
}
