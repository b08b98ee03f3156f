//! Why a run ended.

use serde::Serialize;

use crate::plan::Plan;

/// Why a run ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Ended {
    /// Everything was done.
    AsPlanned,
    /// Something was asked, and no target answered for the reply timeout.
    NoAnswer,
    /// The time limit was over.
    TimeLimit,
    /// The caller stopped the run.
    Interrupted,
    /// The generator could not go on, for this reason.
    Failed(String),
}

impl Ended {
    /// Whether logins that were not answered by then are errors of the target.
    pub(crate) fn is_the_targets(&self) -> bool {
        matches!(self, Self::NoAnswer | Self::TimeLimit)
    }

    /// Why the run ended, in words, with the settings that decided it.
    pub(crate) fn explained(&self, plan: &Plan) -> String {
        match self {
            Self::AsPlanned => "everything was done".to_owned(),
            Self::NoAnswer => format!(
                "no target answered anything for {:?} (--reply-timeout)",
                plan.reply_timeout
            ),
            Self::TimeLimit => format!("the time limit of {:?} was reached", plan.time_limit),
            Self::Interrupted => "it was stopped by a signal".to_owned(),
            Self::Failed(reason) => reason.clone(),
        }
    }
}
