//! From a configuration file to a running daemon.
//!
//! | module | what it is about |
//! |---|---|
//! | [`run`], `upgrade` | `homing run`, and the same in the place of a running process |
//! | [`direct`] | starts the threads; what a reload changes |
//! | [`ring`], `admin`, [`http`] | what the ring, admin and HTTP listeners need of the configuration |
//! | `waiting` | waits for DNS and for this machine's addresses |
//! | `adopted` | descriptors that systemd hands over |
//! | `state`, `edited_backends` | the state on disk, and what a lone proxy's settings change in it |
//! | [`log`], `log_filter` | where the log goes |
//! | [`faults`] | what is wrong beyond the text of the configuration |

pub(crate) mod admin;
mod adopted;
pub mod direct;
mod edited_backends;
pub mod faults;
pub mod http;
pub mod log;
mod log_filter;
pub mod ring;
pub mod run;
mod state;
mod upgrade;
mod waiting;

use std::path::PathBuf;
use std::process::ExitCode;

use homing_settings::{self as settings, Problem};
use homing_wire::words::counted;

use crate::preflight::Exit;

/// Exit status for a wrong command line (EX_USAGE).
pub const USAGE: u8 = 64;

/// What the command line says about a start.
pub struct RunOptions {
    /// The configuration file.
    pub file: PathBuf,
    /// Overrides the setting `cores`.
    pub cores: Option<u16>,
    /// The process at standard input hands its listeners and its state to this one.
    pub is_upgrade: bool,
}

/// Prints all problems, and how many; the status for wrong settings.
pub fn refuse(problems: &[Problem]) -> ExitCode {
    for line in settings::describe_problems(problems) {
        eprintln!("{line}");
    }
    eprintln!(
        "homing: {} in the configuration",
        counted(problems.len(), "error")
    );
    ExitCode::from(Exit::Config.code())
}
