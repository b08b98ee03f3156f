//! How much one client, user or backend may take.
//!
//! | module | what it does |
//! |---|---|
//! | `session_limit` | how many clients this machine has room for |
//! | `budget` | one thread's memory for buffers |
//! | `backend_turns` | how many logins are in progress at one backend |
//! | `outage` | how logins probe a backend that restarts, and return to it |
//! | `greetings` | whether a backend has forgotten a connection |
//! | `absence` | for how long a backend has taken no connections |
//! | `banned` | the ring's bans |
//! | `backend_slots` | how many deliveries a backend gets |

pub(crate) mod absence;
pub(crate) mod backend_slots;
pub(crate) mod backend_turns;
pub mod banned;
pub(crate) mod budget;
pub(crate) mod greetings;
mod outage;
pub mod session_limit;

/// Tells a login's thread to ask for its turn again.
pub(crate) type Waker = Box<dyn Fn() + Send>;
