//! Dovecot's login processes ask Homing. Most tests have a control with Dovecot's own director (README.md).

pub mod admin_socket;
pub mod counts;
pub mod doveadm;
pub mod dovecot_master;
pub mod everyday;
pub mod failures;
pub mod flush_scripts;
pub mod handshake;
pub mod hung_processes;
pub mod idle;
pub mod kick_storm;
pub mod kicks;
pub mod late_logins;
pub mod load;
pub mod maintenance;
pub mod mixed_ring;
pub mod placement;
pub mod proxy_maybe;
pub mod published;
pub mod replay;
pub mod restarts;
pub mod service;
pub mod supervised;
mod uptime;
