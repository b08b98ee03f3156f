//! The commands about a running proxy.
//!
//! | module | what |
//! |---|---|
//! | `mail` | sessions of mail clients |
//! | `requests` | commands that are one typed request: `ban`, `leave`, `proxy resume`, `failover`, `failback` |
//! | `maintenance` | whether a proxy can stop, and its drain |
//! | `process` | reloads and upgrades |
//! | `histogram` | how long logins, deliveries and lookups took |
//! | `sandbox` | which layers of the sandbox are in force |
//! | `trust` | what `homing check` asks a running proxy |

pub(super) mod histogram;
pub(super) mod mail;
pub(super) mod maintenance;
pub(super) mod process;
pub(super) mod requests;
pub(super) mod sandbox;
pub(super) mod trust;
