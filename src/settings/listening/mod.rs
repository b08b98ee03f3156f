//! The settings of listeners.
//!
//! | module | what |
//! |---|---|
//! | `listener` | the `[[listener]]` tables |
//! | `listener_kind` | all that is known of each kind of listener |
//! | `bound_listener` | a listener with its socket, as a thread gets it |
//! | `gate` | the check of `allow` |
//! | `role` | what a proxy does, by the sockets that it holds |
//! | `own_address` | ring and health listeners without an address |
//! | `own_backends` | backends of one listener alone |
//! | `own_logins` | a listener's own PROXY header and headers for the auth server |

pub mod bound_listener;
mod gate;
pub(crate) mod listener;
pub(crate) mod listener_kind;
pub(crate) mod own_address;
pub(crate) mod own_backends;
pub(crate) mod own_logins;
pub(crate) mod role;
