//! Faults of old Maildirs at which Dovecot stops, and the settings by which it reads on.

use homing_mail::doveadm::CommandAnswer;

/// Words in Dovecot's log, and the remedy for each.
const REMEDIES: [(&str, &str); 1] = [(
    "Cached message size",
    "If S= in the file's name is wrong, set maildir_broken_filename_sizes = yes at the backend that has the file",
)];

/// The log line that names the file, and the remedy. `None`: the command has met no such fault.
pub(crate) fn maildir_fault(answer: &CommandAnswer) -> Option<String> {
    REMEDIES.iter().find_map(|(words, remedy)| {
        let line = answer.lines_with(words).next()?;
        Some(format!("{line}. {remedy}"))
    })
}
