//! What a backend is in a tag with a standby.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::field::FieldCodec;

/// The role of a backend whose tag has a standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum PairRole {
    /// The backend serves, and the tag has not failed over.
    Primary,
    /// The backend gets no users until all primaries are down.
    Standby,
    /// The tag has failed over to the backend. It alone serves.
    ActiveStandby,
    /// The tag has failed over. It gets no users until a failback.
    InactivePrimary,
}

impl PairRole {
    const ALL: [PairRole; 4] = [
        PairRole::Primary,
        PairRole::Standby,
        PairRole::ActiveStandby,
        PairRole::InactivePrimary,
    ];

    /// The role of a standby or a primary.
    pub fn of(is_standby: bool, has_failed_over: bool) -> PairRole {
        match (is_standby, has_failed_over) {
            (false, false) => PairRole::Primary,
            (true, false) => PairRole::Standby,
            (true, true) => PairRole::ActiveStandby,
            (false, true) => PairRole::InactivePrimary,
        }
    }

    /// Whether a backend may have users. One without a role may.
    #[inline]
    pub fn serves(role: Option<PairRole>) -> bool {
        !matches!(role, Some(PairRole::Standby | PairRole::InactivePrimary))
    }

    /// Whether it is the tag's standby, active or not.
    pub fn is_standby(self) -> bool {
        matches!(self, PairRole::Standby | PairRole::ActiveStandby)
    }

    /// Whether the tag has failed over.
    pub fn has_failed_over(self) -> bool {
        matches!(self, PairRole::ActiveStandby | PairRole::InactivePrimary)
    }

    /// The role as rows, tables and JSON have it.
    pub fn word(self) -> &'static str {
        match self {
            PairRole::Primary => "primary",
            PairRole::Standby => "standby",
            PairRole::ActiveStandby => "active-standby",
            PairRole::InactivePrimary => "inactive-primary",
        }
    }
}

/// A role in a row. Any other word means none: a later version may have more.
pub(super) struct RoleField;

impl FieldCodec<Option<PairRole>> for RoleField {
    fn write(&self, value: &Option<PairRole>, out: &mut Vec<u8>) {
        out.extend_from_slice(value.map_or("", PairRole::word).as_bytes());
    }

    fn read(&self, field: &[u8]) -> Option<Option<PairRole>> {
        let mut all = PairRole::ALL.into_iter();
        Some(all.find(|it| it.word().as_bytes() == field))
    }
}
