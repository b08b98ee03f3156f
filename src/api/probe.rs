//! Connections that an operator has a proxy make to backends, before users depend on them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::names::WrittenName;
use homing_wire::identity::BackendId;

/// Connects to a backend as logins and deliveries would, and leaves before any password. It need not be listed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ProbeBackend {
    /// The backend.
    pub address: BackendId,
    /// The DNS name of a named backend, which is looked up.
    #[schemars(with = "Option<String>")]
    pub name: Option<WrittenName>,
    /// The tag whose ports and TLS settings apply.
    pub tag: Option<String>,
}

/// Logs in at the doveadm port of each backend in service, as a kick would.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ProbeDoveadm {
    /// Also list each backend's users, and compare them with the user table.
    #[serde(default)]
    pub who: bool,
}

/// The work that a handler leaves to a thread.
#[derive(Debug, PartialEq, Eq)]
pub enum Probe {
    /// See [`ProbeBackend`].
    Backend(ProbeBackend),
    /// See [`ProbeDoveadm`].
    Doveadm(ProbeDoveadm),
}

/// The result of a probe.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ProbedPorts {
    /// Empty if this proxy has no mail listener, or no doveadm port is configured.
    pub items: Vec<ProbedPort>,
}

/// One connection of a probe.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ProbedPort {
    /// The backend.
    pub address: BackendId,
    /// Its port.
    pub port: u16,
    /// What is spoken there, such as `imap`.
    pub protocol: String,
    /// Why it has failed; null: it has passed.
    pub error: Option<String>,
    /// The probe has failed because the port has no TLS, or no trusted certificate.
    #[serde(default, rename = "untrusted")]
    pub is_untrusted: bool,
    /// Up to 100 users whom the backend has listed, and whom no proxy has sent there. Absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unassigned_users: Vec<String>,
}
