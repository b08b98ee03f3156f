//! What commands print. A reader that has gone away, such as `head`, has what it wanted; the standard library's macros
//! of the same names would panic then.

use std::fmt::{Arguments, Display};
use std::io::{self, IsTerminal, Write};

use crate::core::words;
use crate::shell::preflight::Exit;
use crate::wire::escape::escape_controls;

macro_rules! print {
    ($($text:tt)*) => { $crate::cli::print::out(format_args!($($text)*)) };
}
macro_rules! println {
    ($($text:tt)*) => { $crate::cli::print::out(format_args!("{}\n", format_args!($($text)*))) };
}
macro_rules! eprintln {
    ($($text:tt)*) => { $crate::cli::print::error(format_args!($($text)*)) };
}

/// Writes text with its control characters escaped. All output of commands goes this way.
///
/// # Errors
/// It cannot be written, and not since nobody reads it.
pub(super) fn write(text: &str, mut out: impl Write) -> io::Result<()> {
    let text = escape_controls(text);
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error),
        _ => Ok(()),
    }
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

/// For the macros: one line.
pub(super) fn error(text: Arguments<'_>) {
    // There is nowhere else to say it.
    let _ = write(&format!("{text}\n"), io::stderr().lock());
}
