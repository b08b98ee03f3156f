//! Health of backends: real Homings, real Dovecot 2.3 and 2.4 backends, and mock ones where a fault needs them.
//!
//! They need root and what `tests/setup.sh` installs; without it they fail.
//!
//! Backends are stopped, hung by SIGSTOP, or refuse logins, and have right and wrong certificates. Those of `wedged` hang
//! after their greeting, behind a relay that passes on no more. `Mock` is an IMAP server that is wedged, or too busy, when
//! the test says so.
//!
//! `three` runs itself once more in its own network namespace (`own_network`). There `ip rule` cuts the ways of one proxy, to
//! the backends or to everybody. All proxies are killed at a time as well, and go on from their states on disk.
//!
//! `src/core/health/tests/` has the decisions, with proxies in one thread and a shared list of backends:
//! `cargo test --lib core::health`. One proxy is cut off, outvoted, or killed at any moment of a failure and of a slow
//! start. A proptest holds, releases, blinds and cuts off at random: enough backends must serve at every moment, and all do in
//! the end.

mod backends;
mod checks;
mod fence;
mod full;
mod hung;
mod links;
mod mixed;
mod operators;
mod own_network;
mod partial;
mod rig;
mod session_probes;
mod three;
mod tls;
mod wedged;
