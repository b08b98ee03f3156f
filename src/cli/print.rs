//! What commands print. A reader that has gone away, such as `head`, has what it wanted; the standard library's macros
//! of the same names would panic then.

use std::fmt::{Arguments, Display};
use std::io::{self, IsTerminal};

use homing_core::words;
use homing_daemon::console::{error, write};
use homing_daemon::preflight::Exit;

macro_rules! print {
    ($($text:tt)*) => { $crate::print::out(format_args!($($text)*)) };
}
macro_rules! println {
    ($($text:tt)*) => { $crate::print::out(format_args!("{}\n", format_args!($($text)*))) };
}
macro_rules! eprintln {
    ($($text:tt)*) => { homing_daemon::console::error(format_args!($($text)*)) };
}

/// Whether somebody reads standard output. What programs read stays as it was released.
pub(super) fn is_for_people() -> bool {
    io::stdout().is_terminal()
}

/// A count for standard output. Programs read the same word for one as for many.
pub(super) fn counted(count: impl Display, one: &str) -> String {
    match is_for_people() {
        true => words::counted(count, one),
        false => format!("{count} {one}s"),
    }
}

/// For the macros. Half an output would be taken for the whole, so the command ends where it cannot be written.
pub(super) fn out(text: Arguments<'_>) {
    if let Err(why) = write(&text.to_string(), io::stdout().lock()) {
        error(format_args!(
            "homing: standard output cannot be written: {why}"
        ));
        std::process::exit(Exit::Environment.code().into());
    }
}
