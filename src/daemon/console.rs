//! Text for a terminal or a pipe. The macros of the standard library would panic if the other end is gone, as `head` is.

use std::fmt::Arguments;
use std::io::{self, Write};

use homing_wire::escape::escape_controls;

macro_rules! eprintln {
    ($($text:tt)*) => { $crate::console::error(format_args!($($text)*)) };
}

/// Writes text with its control characters escaped. All output of commands goes this way.
///
/// # Errors
/// The write fails for another reason than a closed pipe.
pub fn write(text: &str, mut out: impl Write) -> io::Result<()> {
    let text = escape_controls(text);
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error),
        _ => Ok(()),
    }
}

/// Writes one line to standard error.
pub fn error(text: Arguments<'_>) {
    // There is nowhere else to say it.
    let _ = write(&format!("{text}\n"), io::stderr().lock());
}
