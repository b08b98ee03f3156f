//! What a change of backends would move.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Conversation, Operation};
use crate::plan::{self, Census, Change, Plan, PlanError};
use homing_wire::admin::{Command, DrainRow, Host};
use homing_wire::identity::BackendId;

/// Counts the users that a change would move. Changes nothing.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PlanChange {
    /// The backends that would all get the change.
    pub backends: Vec<BackendId>,
    /// What would happen to each backend.
    pub change: Change,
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

impl Operation for PlanChange {
    type Reply = Result<Census, PlanError>;

    async fn run<C: Conversation>(&self, proxy: &mut C) -> Result<Self::Reply, C::Fault> {
        let now = proxy.hosts().await?;
        let mut then = now.clone();
        for &backend in &self.backends {
            then = accepted!(plan::changed(&then, backend, &self.change));
        }
        if self.change == Change::Up && !self.backends.is_empty() && proxy.features()?.is_homing {
            let drains = proxy.rows::<DrainRow>(&Command::DrainList).await?;
            self.cancel_drains(&drains, &mut then);
        }
        Ok(proxy.census(now, then).await?.map_err(PlanError::from))
    }
}

impl PlanChange {
    /// A backend that is put into service gets back the weight that its drain has taken.
    fn cancel_drains(&self, drains: &[DrainRow], backends: &mut [Host]) {
        let is_meant = |row: &&mut Host| row.weight == 0 && self.backends.contains(&row.id);
        for backend in backends.iter_mut().filter(is_meant) {
            let drain = drains.iter().find(|drain| drain.backend == backend.id);
            backend.weight = drain.and_then(|drain| drain.weight).unwrap_or(0);
        }
    }

    /// The reply as operators see it. Builds the hash rings, which takes long with thousands of backends.
    pub fn planned(&self, reply: Result<Census, PlanError>) -> Result<PlannedChange, PlanError> {
        Ok(PlannedChange {
            change: self.change.word(),
            addresses: self.backends.iter().map(BackendId::to_string).collect(),
            weight: self.change.weight(),
            plan: plan::plan(&reply?)?,
        })
    }
}
