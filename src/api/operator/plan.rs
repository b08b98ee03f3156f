//! What a change of backends would move.
//!
//! A plan is no operation, since it reads all users. The admin thread would copy millions of rows at once instead of
//! streaming them, and an upgrade would have to return them to the client in one line.

use schemars::JsonSchema;
use serde::Serialize;

use super::conversation::Conversation;
use crate::plan::{self, Change, Plan, PlanError};
use homing_core::ip_text::ip_text;
use homing_wire::admin::{Command, Host, UserRow};
use homing_wire::identity::BackendId;

/// The backends and users of a proxy.
#[derive(Clone, Debug)]
pub struct Lists {
    hosts: Vec<Host>,
    users: Vec<UserRow>,
}

/// What a change of backends would move.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[schemars(rename = "Plan")]
pub struct PlannedChange {
    /// `add`, `update`, `up`, `down` or `remove`.
    pub change: &'static str,
    /// The backends that the change is about.
    pub addresses: Vec<String>,
    /// The weight that the backends would get.
    #[serde(rename = "vhosts")]
    pub weight: Option<u32>,
    /// The change's effect.
    #[serde(flatten)]
    pub plan: Plan,
}

/// Asks a proxy for its lists.
pub async fn lists<C: Conversation>(proxy: &mut C) -> Result<Lists, C::Fault> {
    Ok(Lists {
        hosts: proxy.hosts().await?,
        users: proxy.rows::<UserRow>(&Command::UserList(None)).await?,
    })
}

impl Lists {
    /// Plans the same change of one backend or several. It takes some ten nanoseconds for each user.
    pub fn plan(
        &self,
        backends: &[BackendId],
        change: &Change,
    ) -> Result<PlannedChange, PlanError> {
        let mut then = self.hosts.clone();
        for &backend in backends {
            then = plan::changed(&then, backend, change)?;
        }
        Ok(PlannedChange {
            change: change.word(),
            addresses: backends.iter().copied().map(ip_text).collect(),
            weight: change.weight(),
            plan: plan::plan(&self.hosts, &then, &self.users)?,
        })
    }
}
