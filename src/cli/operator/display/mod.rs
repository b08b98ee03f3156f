//! What several commands print.
//!
//! | module | what |
//! |---|---|
//! | `output` | tables, JSON, times |
//! | `table` | how a table fits a terminal |
//! | `live` | the pauses of `top` and `events --follow` |
//! | `sessions` | what is said of sessions that a command was to end |

pub(super) mod live;
pub(super) mod output;
pub(super) mod sessions;
pub(super) mod table;
