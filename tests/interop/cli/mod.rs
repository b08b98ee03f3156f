//! Homing's commands for operators against both directors, Homing and a real one of Dovecot 2.3: what they print, what
//! they do, their exit codes; and, where doveadm has the same command, that it sees the same.
//!
//! They need root and what `tests/setup.sh` installs; without it they fail.

mod stand;

mod audit;
mod certificates;
mod dumps;
mod errors;
mod files;
mod guides;
mod hosts;
mod login_check;
mod pages;
mod plans;
mod rings;
mod users;
mod whys;
