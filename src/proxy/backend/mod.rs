//! The proxy's side towards the backends. [`homing_dial::backend`] opens the connections.
//!
//! | module | what it does |
//! |---|---|
//! | `link` | the settings by which backends are reached, and which certificates they must have |
//! | `tls_choice` | when TLS with a backend begins |
//! | `pool` | backends of one listener alone |
//! | `unreachable` | backends that this proxy cannot connect to |
//! | `password_tests` | whether backends check passwords |
//! | `session_probes` | asks sessions whether their backend still completes commands |
//! | `fenced` | the backends that the fence command has stopped |
//! | `in_service` | which backends are worth a probe |
//! | `probed` | the result of a connection that only tests a port |
//! | `kicks` | ends the processes that users have left at a backend, through its doveadm port |
//! | `unclosed` | connections that their backend has not closed, or that were given up |
//! | `resets` | why a connection is reset and not closed, for the log and the metrics |
//! | `doveadm_passwords` | the passwords of doveadm's clients and backends |

pub(crate) mod doveadm_passwords;
pub(crate) mod fenced;
pub(crate) mod in_service;
pub(crate) mod kicks;
pub(crate) mod link;
pub(crate) mod password_tests;
pub(crate) mod pool;
pub(crate) mod probed;
pub(crate) mod resets;
pub(crate) mod session_probes;
pub(crate) mod tls_choice;
pub(crate) mod unclosed;
pub(crate) mod unreachable;
