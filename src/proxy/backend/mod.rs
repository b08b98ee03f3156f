//! The proxy's side towards the backends. [`homing_dial::backend`] opens the connections.
//!
//! | module | what it does |
//! |---|---|
//! | `link` | the settings by which backends are reached, and which certificates they must have |
//! | `tls_choice` | when TLS with a backend begins |
//! | `pool` | backends of one listener alone |
//! | `secured` | which backends have had TLS |
//! | `unreachable` | backends that this proxy cannot connect to |
//! | `capability_probes` | asks backends what they offer |
//! | `session_probes` | asks sessions whether their backend still completes commands |
//! | `common_offer` | what clients are offered of that |
//! | `closing` | connections whose session has ended, until the backend closes them too |
//! | `copies` | has a backend copy a user's mail from another one, for a migration |
//! | `kicks` | ends the processes that users have left at a backend, through its doveadm port |

pub(crate) mod capability_probes;
pub(crate) mod closing;
pub(crate) mod common_offer;
pub(crate) mod copies;
pub(crate) mod kicks;
pub(crate) mod link;
pub(crate) mod pool;
pub(crate) mod secured;
pub(crate) mod session_probes;
pub(crate) mod tls_choice;
pub(crate) mod unreachable;
