//! What operators learn of logins and deliveries.
//!
//! | module | what it does |
//! |---|---|
//! | `counts` | what has become of logins |
//! | `login_times` | how long they take |
//! | `recent_times` | the same for the last ones at one backend |
//! | `waiting_logins` | which are stalled now |
//! | `routed_counts` | the results of LMTP, doveadm and quota-status, and their use of spool and backends |

pub mod counts;
pub mod login_times;
mod recent_times;
pub(crate) mod routed_counts;
pub(crate) mod waiting_logins;
