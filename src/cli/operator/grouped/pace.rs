//! The options of commands that end sessions.

use std::num::NonZeroU32;

use clap::Args;

use crate::operator::options::values;

/// Long enough for a large download or a delivery, and short enough to wait for.
const DEFAULT_WITHIN: NonZeroU32 = NonZeroU32::new(600).unwrap();

/// How a drain or a move ends sessions.
#[derive(Args, Debug)]
pub(crate) struct PaceArgs {
    /// End each session when it is idle, and the rest after this time, such as 2h or 90s [default: 10 min].
    #[arg(long, value_name = "TIME", value_parser = values::seconds)]
    within: Option<NonZeroU32>,
    /// End the sessions at once, also in the middle of a command.
    #[arg(long, conflicts_with = "within")]
    now: bool,
    /// Only show what would happen.
    #[arg(long)]
    pub(super) dry_run: bool,
}

impl PaceArgs {
    /// Whether the operator has given the time.
    pub(super) fn has_within(&self) -> bool {
        self.within.is_some()
    }

    /// The seconds after which the last sessions end. `None`: all end at once.
    pub(super) fn within(&self) -> Option<NonZeroU32> {
        (!self.now).then(|| self.within.unwrap_or(DEFAULT_WITHIN))
    }
}
