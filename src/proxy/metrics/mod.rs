//! What operators learn of logins.
//!
//! | module | what it does |
//! |---|---|
//! | `counts` | what has become of them |
//! | `login_times` | how long they take |
//! | `recent_times` | the same for the last ones at one backend |
//! | `waiting_logins` | which are stalled now |

pub mod counts;
pub mod login_times;
mod recent_times;
pub(crate) mod waiting_logins;
