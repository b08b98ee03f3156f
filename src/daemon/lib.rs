//! The daemon's life: start, reload, upgrade and stop, alone or under a service manager.
//!
//! | modules | what they are about |
//! |---|---|
//! | [`start`], [`preflight`] | from a configuration file to running threads |
//! | [`control`], `tasks`, [`signals`], [`watchdog`] | the thread that starts, reloads and ends all others |
//! | [`keeper`], [`sockets`] | listeners, and the process that makes them |
//! | `certificates` | loads those for mail clients through the keeper, and follows their changes |
//! | [`upgrade`] | an upgrade |
//! | [`systemd`], [`dovecot_master`] | service managers |
//! | [`log_queue`], `text_log`, [`journal`], [`dovecot_log`], [`console`] | the log, and messages before it is open |
//! | [`doveconf`] | what Dovecot itself makes of its configuration |

// First, since its macro is for the others.
#[macro_use]
pub mod console;

mod certificates;
pub mod control;
pub mod doveconf;
pub mod dovecot_log;
pub mod dovecot_master;
pub mod journal;
pub mod keeper;
pub mod log_queue;
pub mod preflight;
pub mod signals;
pub mod sockets;
pub mod start;
pub mod systemd;
mod tasks;
mod text_log;
pub mod upgrade;
pub mod watchdog;
