//! End-to-end tests: real Dovecots 2.3 and 2.4, real mail clients, and a director between them.
//!
//! Every test runs twice: with Homing, and with the director of Dovecot 2.3 in its place, which
//! shows that the test itself is right. They need root and what `tests/setup.sh` installs; without
//! it they fail. README.md says more.

// First, because its macro is used in the others.
#[macro_use]
mod cases;

mod after_login;
mod backend_haproxy;
mod backend_kicks;
mod backend_restart;
mod backend_tls;
mod behind_dovecot;
mod brute_force;
mod client_certificates;
mod counts;
mod differential;
mod doveadm;
mod doveadm_proxy;
mod everyday;
mod failures;
mod fixed_homes;
mod flush_scripts;
mod framing;
mod graceful;
mod handshake;
mod honest_dialogues;
mod idle;
mod importing;
mod kick_storm;
mod kicks;
mod late_logins;
mod lmtp;
mod load;
mod login_methods;
mod lone;
mod mail_auth;
mod mail_clients;
mod mail_proxy;
mod maintenance;
mod migration;
mod mixed_backends;
mod mixed_ring;
mod names;
mod nginx;
mod orderly_close;
mod placement;
mod plain_client;
mod postfix;
mod proxy_maybe;
mod published;
mod quota_status;
mod recipes;
mod refusals;
mod replay;
mod replicator;
mod restarts;
mod senders;
mod service;
mod slow_deliveries;
mod standby;
mod submission;
mod supervised;
mod tags;
mod webmail;

use homing_kit::e2e as rig;
