//! The answers to "Can everybody log in?", which are also the severities of findings.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Whether everybody can log in and get mail. A worse answer is greater.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Answer {
    /// All users are served.
    Yes,
    /// All users are served, but an outage is one fault or a few days away.
    AtRisk,
    /// Some users are not served.
    Partly,
    /// Nobody is served, or nearly nobody.
    No,
}

impl Answer {
    /// All answers, the best first.
    pub const ALL: [Answer; 4] = [Answer::Yes, Answer::AtRisk, Answer::Partly, Answer::No];

    /// The word in JSON and in the labels of metrics.
    pub fn word(self) -> &'static str {
        match self {
            Answer::Yes => "yes",
            Answer::AtRisk => "at_risk",
            Answer::Partly => "partly",
            Answer::No => "no",
        }
    }

    /// The words with which the verdict's line begins.
    pub fn phrase(self) -> &'static str {
        match self {
            Answer::Yes => "Yes",
            Answer::AtRisk => "Yes, but at risk",
            Answer::Partly => "Partly",
            Answer::No => "No",
        }
    }
}
