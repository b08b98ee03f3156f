//! Tags that have a standby (docs/protocol/ring-extensions.md, standbys).
//!
//! | module | what it is about |
//! |---|---|
//! | `failovers` | when a tag goes to its standby, and back |
//! | `promotions` | who runs a tag's `promote_command`, and when |
//! | `switches` | the tags that are closed because they change sides |
//! | `switching` | how their sessions end, and when they open again |

mod failovers;
mod promotions;
mod switches;
pub(crate) mod switching;

pub(crate) use failovers::Failovers;
pub(crate) use promotions::Promotions;
pub(crate) use switches::Switches;
