//! How much one client, user or backend may take.
//!
//! | module | what it does |
//! |---|---|
//! | `session_limit` | how many clients this machine has room for |
//! | `budget` | one thread's memory for buffers |
//! | `backend_turns` | how many logins are in progress at one backend |
//! | `outage` | how logins probe a backend that restarts, and return to it |
//! | `banned` | the ring's bans |

pub(crate) mod backend_turns;
pub mod banned;
pub(crate) mod budget;
mod outage;
pub mod session_limit;
