//! Dovecot's own doveadm, and what health checks write, at the admin socket of a director: of Dovecot
//! 2.3, which shows that a test is right, and of Homing. They need root and what `tests/setup.sh`
//! installs; without it they fail.
//!
//! `commands` runs doveadm with every subcommand, formatter and kind of wrong argument. What it prints, and its exit
//! status, must be what `tests/golden/doveadm/` says. That was recorded from Dovecot 2.3.19.1:
//! `HOMING_RECORD=1 sh tests/run.sh --profile all -E 'test(/admin_socket.*dovecot23/)'` records it again. `transcript::normalise` replaces times and the
//! site's paths, and nothing else.
//!
//! `raw` writes what doveadm never would: a health check that hangs up without reading, a thousand commands at once,
//! unfinished and wrong lines.
//!

mod commands;
mod raw;
mod stage;
mod transcript;
