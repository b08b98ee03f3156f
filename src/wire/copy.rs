//! The work that a proxy does at the doveadm ports of backends for a migration (docs/migrate/dovecot-2.4.md).

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::identity::BackendId;

/// One step of a user's migration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum CopyStep {
    /// Only checks that no auth service names the user's tag or backend.
    Auth,
    /// Only checks the ports, TLS, the passwords and the rules for names of both backends.
    Check,
    /// Copies while the user works.
    First,
    /// Copies the rest while a migration has the user suspended, and compares.
    Last,
}

/// Begins a step. It runs in the background.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StartCopy {
    /// The login name.
    pub user: String,
    /// What is done.
    pub step: CopyStep,
    /// The user's present backend.
    pub from: BackendId,
    /// The user's backend under the new tag.
    pub to: BackendId,
    /// The step fails after this many seconds.
    pub seconds: u32,
    /// Also if the new backend has mail that the old one never had. That mail is deleted.
    #[serde(default)]
    pub overwrite: bool,
    /// Also if logins need TLS, and the mail or the doveadm password would cross the network without it.
    // Left out if false, since a proxy rejects fields that it does not know.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_clear_text: bool,
    /// Folders that are neither copied nor compared. `*` stands for any characters.
    #[serde(default)]
    pub exclude: Vec<String>,
    /// From the first copy. While the new backend is still in that state, it is not searched for other mail again.
    #[serde(default)]
    pub target_state: Option<String>,
}

/// Begins to list the users of a backend's userdb.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StartListing {
    /// The backend.
    pub address: BackendId,
}

/// A step or a listing has begun.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CopyStarted {
    /// Names it at this proxy.
    pub id: String,
}

/// Asks how far a step or a listing is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ShowCopy {
    /// From its start.
    pub id: String,
    /// The `next` of the part before.
    pub cursor: Option<String>,
}

/// How far a step or a listing is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum CopyState {
    /// It has not ended.
    #[default]
    Running,
    /// It has succeeded.
    Done,
    /// This user must not migrate. The old backend is unchanged, and no foreign mail was deleted.
    Refused,
    /// Another attempt may succeed.
    Failed,
}

/// The state and the result of a step or a listing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CopyStatus {
    /// How far it is.
    pub state: CopyState,
    /// Why it was rejected or has failed.
    pub detail: String,
    /// The messages at the new backend after a copy.
    pub messages: u64,
    /// For the last copy.
    pub target_state: Option<String>,
    /// A part of the listed users.
    pub users: Vec<String>,
    /// Where the next part begins, as `cursor`; null: this is the last one.
    pub next: Option<String>,
}
