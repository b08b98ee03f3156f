//! Reloads and upgrades of one process, and what has come of them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Asks which process serves, and how its reloads and upgrades have ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ShowProcess {}

/// Reads the configuration again, as SIGHUP does. It is over when `reloads_done` exceeds the reply's `reloads_begun`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Reload {}

/// Lets the installed program take over, as SIGUSR2 does. It is over when `pid` or `failed_upgrades` has changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Upgrade {}

/// The process that serves.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ProcessStatus {
    /// The process's process ID.
    pub pid: u32,
    /// The version of the process's program.
    pub version: String,
    /// The commit from which that was built.
    #[serde(default)]
    pub commit: String,
    /// The absolute path of the process's configuration file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub config_file: Option<String>,
    /// When the process began, seconds since 1970.
    pub started: u64,
    /// Reloads that the process has begun.
    pub reloads_begun: u64,
    /// Reloads that have ended.
    pub reloads_done: u64,
    /// The result of the last reload that has ended.
    pub last_reload: Option<ReloadResult>,
    /// Upgrades that the process has given up.
    pub failed_upgrades: u64,
    /// Why it has given up the last of them.
    pub upgrade_failure: Option<String>,
}

/// What has come of a reload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReloadResult {
    /// False: the reload was rejected, and nothing has changed.
    pub is_applied: bool,
    /// The differences, or the errors.
    pub lines: Vec<String>,
    /// What will not work with the applied configuration, as a start would log it.
    #[serde(default)]
    pub warnings: Vec<String>,
}
