//! Faults of old Maildirs at which Dovecot stops, and their remedies (docs/migrate/old-maildirs.md).

use homing_mail::doveadm::CommandAnswer;
use homing_mail::shown;
use homing_wire::words::shell_quoted;

use crate::CopyError;
use crate::backends::CopyBackend;

/// Words in Dovecot's log, and the remedy for each.
const REMEDIES: [(&str, &str); 2] = [
    (
        "/tmp) failed: Not a directory",
        "Dovecot takes that file for a folder: set maildir_stat_dirs = yes at the backend that has it",
    ),
    (
        "Cached message size",
        "If S= in the file's name is wrong, set maildir_broken_filename_sizes = yes at the backend that has the file",
    ),
];

/// IMAP and POP3 do not tell why they have failed.
pub(super) const HIDDEN_FAULT: &str = "See the backend's log. Dovecot's `Cached message size` needs \
    maildir_broken_filename_sizes = yes there, and `Not a directory` needs maildir_stat_dirs = yes";

/// Refuses a user with a folder that Dovecot lists and cannot open. `directory`: where Dovecot looks for it.
pub(super) fn misnamed_folder(backend: &CopyBackend, name: &str, directory: &[u8]) -> CopyError {
    CopyError::Refused(format!(
        "{backend} lists folder {}, but cannot open it. If the name of its directory is not in modified UTF-7, rename \
         that to {}. Otherwise leave the folder out by --exclude",
        shown(name.as_bytes()),
        shell_quoted(&shown(directory))
    ))
}

/// The log line that names the file, and the remedy. `None`: the command has met no such fault.
pub(crate) fn maildir_fault(answer: &CommandAnswer) -> Option<String> {
    REMEDIES.iter().find_map(|(words, remedy)| {
        let line = answer.lines_with(words).next()?;
        Some(format!("{line}. {remedy}"))
    })
}
