//! How fast the tier can move users.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Asks for the [`MoveRates`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ShowMoveRates {}

/// How many users all drains and rebalances together can move in a second, if their sessions end at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MoveRates {
    /// This proxy's `director_max_parallel_moves`.
    pub max_parallel_moves: u64,
    /// The rate within that limit.
    pub limited: u64,
    /// The rate for commands with `--within` or `--rate`. It equals `limited` while the limit binds those too.
    pub paced: u64,
}

impl From<homing_core::ring::MoveRates> for MoveRates {
    fn from(rates: homing_core::ring::MoveRates) -> MoveRates {
        MoveRates {
            max_parallel_moves: rates.max_parallel_moves as u64,
            limited: rates.limited,
            paced: rates.paced,
        }
    }
}
