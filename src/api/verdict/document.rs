//! The verdict as all views get it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::silence::Pause;
use crate::ring_report::NoAnswer;
pub use homing_core::findings::{Answer, Cause};
use homing_wire::identity::BackendId;

/// Asks whether the users of the whole tier can log in and get their mail.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ShowVerdict {}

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
    /// The name of the finding in the manual's list. A proxy of a later release may send others. A warning of 1.4.0 has
    /// its cause here, and in a verdict of 1.4.0 this is empty.
    #[serde(default)]
    pub code: String,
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
    /// The `code` of the finding.
    #[serde(default)]
    pub code: String,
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
