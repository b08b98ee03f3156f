//! Homing beside real programs: Dovecot 2.3 and 2.4, Postfix, clients, the browser. They need root and what
//! `tests/setup.sh` installs, and fail without.

// First, because the others use its macros.
#[macro_use]
mod rig;

pub mod brute_force;
pub mod chaos;
pub mod cli;
pub mod clients;
pub mod daemon;
pub mod delivery;
pub mod director;
pub mod doveadm;
pub mod health;
pub mod homes;
pub mod http;
pub mod importing;
pub mod login;
pub mod names;
pub mod recipes;
pub mod ring;
pub mod tls;
