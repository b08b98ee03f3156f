//! The work that a proxy does at backends for a migration (docs/migrate/dovecot-2.4.md).

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::identity::BackendId;

/// One step of a user's migration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum CopyStep {
    /// Only checks that no auth service names the user's tag or backend.
    Auth,
    /// Only finds the user's account by the doveadm port of the old backend, for an operator's command.
    Account,
    /// Only checks the ports, TLS, the passwords and the rules for names of both backends. It opens no user's mailbox.
    Check,
    /// Only checks that both backends know the user, and finds with whom the user shares folders.
    Inspect,
    /// Tries the logins with the user's mailbox. imapc also copies the INBOX.
    Trial,
    /// Copies while the user works.
    First,
    /// Copies the rest while a migration has the user suspended, and compares.
    Last,
}

/// Who copies the mail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum CopyMethod {
    /// The new Dovecot pulls it from the doveadm port of the old one.
    Dsync,
    /// The new Dovecot 2.4 pulls it by IMAP.
    Imapc,
    /// A command of the operator copies it, and the last step only compares.
    Command,
}

/// A way in which a copy can differ from its original.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum DifferenceKind {
    /// A folder has another name, or only one side has an empty folder.
    Folders,
    /// Only one side has a message.
    Messages,
    /// UIDVALIDITY, UIDNEXT or UIDs.
    Uids,
    /// The sizes of messages.
    Sizes,
    /// The arrival dates of messages.
    Dates,
    /// Flags and keywords.
    Flags,
    /// The UIDLs of POP3.
    Uidls,
    /// The subscribed folders.
    Subscriptions,
    /// Sieve scripts, and which one is active.
    Sieve,
    /// The ACLs of folders.
    Acl,
    /// METADATA that users have set.
    Metadata,
}

impl DifferenceKind {
    /// Each kind, with its word for `--accept`.
    pub const ALL: [(DifferenceKind, &str); 11] = [
        (DifferenceKind::Folders, "folders"),
        (DifferenceKind::Messages, "messages"),
        (DifferenceKind::Uids, "uids"),
        (DifferenceKind::Sizes, "sizes"),
        (DifferenceKind::Dates, "dates"),
        (DifferenceKind::Flags, "flags"),
        (DifferenceKind::Uidls, "uidls"),
        (DifferenceKind::Subscriptions, "subscriptions"),
        (DifferenceKind::Sieve, "sieve"),
        (DifferenceKind::Acl, "acl"),
        (DifferenceKind::Metadata, "metadata"),
    ];

    /// The word for `--accept`.
    pub fn name(self) -> &'static str {
        DifferenceKind::ALL[self as usize].1
    }
}

/// The accepted differences of one kind in one folder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AcceptedDifference {
    /// The word of `--accept`.
    pub kind: DifferenceKind,
    /// The folder; null: the account as a whole, or the folders beyond the first thousand.
    pub folder: Option<String>,
    /// How many messages, scripts or entries differ.
    pub count: usize,
}

/// Begins a step. It runs in the background.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StartCopy {
    /// The login name, as the old backend knows it. Other spellings of it are tried too.
    pub user: String,
    /// What is done.
    pub step: CopyStep,
    /// The user's present backend.
    pub from: BackendId,
    /// The user's backend under the new tag.
    pub to: BackendId,
    /// The step fails after this many seconds.
    pub seconds: u32,
    /// Copy even if the new backend has mail that the old one never had. That mail is deleted.
    #[serde(default)]
    pub overwrite: bool,
    /// Copy even if logins need TLS, and the mail or the doveadm password would cross the network without it.
    // Left out if false, since a proxy rejects fields that it does not know.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_clear_text: bool,
    /// Folders that are neither copied nor compared. `*` stands for any characters.
    #[serde(default)]
    pub exclude: Vec<String>,
    /// The new backend's state, from the first copy. While the new backend is still in that state, it is not searched
    /// for other mail again.
    #[serde(default)]
    pub target_state: Option<String>,
    /// Who copies; null: dsync if the old backend has a doveadm port, and otherwise imapc.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub method: Option<CopyMethod>,
    /// The differences that do not fail the user.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub accept: Vec<DifferenceKind>,
    /// From the check: what the old backend has no service for. Any other closed port fails the user.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unserved: Vec<DifferenceKind>,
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
    /// The step's id at this proxy.
    pub id: String,
}

/// Asks how far a step or a listing is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ShowCopy {
    /// The id that the start of the step has returned.
    pub id: String,
    /// The `next` of the part before.
    pub cursor: Option<String>,
}

/// How far a step or a listing is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum CopyState {
    /// The step has not ended.
    #[default]
    Running,
    /// The step has succeeded.
    Done,
    /// This user must not migrate. The old backend is unchanged, and no foreign mail was deleted.
    Refused,
    /// Another attempt may succeed.
    Failed,
}

/// The state and the result of a step or a listing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CopyStatus {
    /// How far the step is.
    pub state: CopyState,
    /// Why the step was rejected or has failed.
    pub detail: String,
    /// The messages at the new backend, so far or after a copy.
    pub messages: u64,
    /// The messages at the old backend, during the first copy.
    #[serde(default)]
    pub total_messages: u64,
    /// From the check and the last copy: who copies; null: nothing can be compared.
    #[serde(default)]
    pub method: Option<CopyMethod>,
    /// From the check: both backends have a login for migrations.
    #[serde(default)]
    pub has_logins: bool,
    /// From the check: the backends have no logins, but the step `account` can ask the old one.
    #[serde(default)]
    pub finds_accounts: bool,
    /// The name by which the backends know the user; null: the step has not asked them.
    #[serde(default)]
    pub account: Option<String>,
    /// From the check: what the old backend has no service for.
    #[serde(default)]
    pub unserved: Vec<DifferenceKind>,
    /// The accounts with which the user shares folders.
    #[serde(default)]
    pub shares_with: Vec<String>,
    /// Groups and public folders, whose users cannot be named.
    #[serde(default)]
    pub shares_with_groups: Vec<String>,
    /// What the last copy could not compare, each with its reason.
    #[serde(default)]
    pub not_compared: Vec<String>,
    /// The differences that the last copy has found, and that were accepted.
    #[serde(default)]
    pub accepted: Vec<DifferenceKind>,
    /// The accepted differences, with folders and counts.
    #[serde(default)]
    pub accepted_differences: Vec<AcceptedDifference>,
    /// The new backend's state, to pass to the last copy.
    pub target_state: Option<String>,
    /// A part of the listed users.
    pub users: Vec<String>,
    /// Where the next part begins, as `cursor`; null: this is the last one.
    pub next: Option<String>,
}
