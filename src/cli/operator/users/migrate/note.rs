//! The reason that a migration gives for its suspension. It is all that a later run knows about an earlier one.

use std::fmt;

use nix::errno::Errno;
use nix::sys::signal::kill;
use nix::unistd::{Pid, gethostname};

use homing_core::suspension::MIGRATION;

/// Bytes of the host name in a note, which has 160 in all.
const HOST_BYTES: usize = 40;

/// `migration from old to new, process 812/815 on admin1`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Note {
    pub(super) from: String,
    pub(super) to: String,
    /// The copy is in doubt, so that only an operator may resume the user at the new tag.
    pub(super) has_failed: bool,
    /// The process of `homing migrate`.
    pub(super) pid: i32,
    /// The session, as in `setsid`, of the operator's command. `None`: the proxy copies.
    pub(super) session: Option<i32>,
    pub(super) host: String,
}

/// What is left of the run that has made a note.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Owner {
    /// It ran on another machine.
    Unknown,
    /// `homing migrate` runs, as this process.
    Running(i32),
    /// Only its command does.
    Command(i32),
    Gone,
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let failed = if self.has_failed { "failed " } else { "" };
        let session = self
            .session
            .map(|session| format!("/{session}"))
            .unwrap_or_default();
        write!(
            f,
            "{failed}{MIGRATION}{} to {}, process {}{session} on {}",
            self.from, self.to, self.pid, self.host
        )
    }
}

impl Note {
    /// That of this process, whose command has this session.
    pub(super) fn new(from: &str, to: &str, session: Option<i32>) -> Note {
        Note {
            from: from.to_owned(),
            to: to.to_owned(),
            has_failed: false,
            pid: Pid::this().as_raw(),
            session,
            host: this_host(),
        }
    }

    /// `None`: an operator has given this reason.
    pub(super) fn parse(why: &str) -> Option<Note> {
        let failed = why.strip_prefix("failed ");
        let rest = failed.unwrap_or(why).strip_prefix(MIGRATION)?;
        let (tags, rest) = rest.rsplit_once(", process ")?;
        let ((from, to), (ids, host)) = (tags.split_once(" to ")?, rest.split_once(" on ")?);
        let id = |text: &str| text.parse().ok().filter(|&it: &i32| it > 0);
        let (pid, session) = match ids.split_once('/') {
            Some((pid, session)) => (pid, Some(id(session)?)),
            None => (ids, None),
        };
        Some(Note {
            from: from.to_owned(),
            to: to.to_owned(),
            has_failed: failed.is_some(),
            pid: id(pid)?,
            session,
            host: host.to_owned(),
        })
    }

    /// A process that has got the number since then counts as running, which is the safe mistake.
    pub(super) fn owner(&self) -> Owner {
        if self.host != this_host() {
            return Owner::Unknown;
        }
        if self.pid != Pid::this().as_raw() && is_alive(self.pid) {
            return Owner::Running(self.pid);
        }
        self.session
            .and_then(session_member)
            .map_or(Owner::Gone, Owner::Command)
    }
}

fn this_host() -> String {
    let name = gethostname().unwrap_or_default();
    let name = name.as_encoded_bytes().iter().take(HOST_BYTES);
    let plain = |&byte: &u8| char::from(if byte.is_ascii_graphic() { byte } else { b'?' });
    name.map(plain).collect()
}

/// The session of a process that has not ended.
fn session_of(pid: i32) -> Option<i32> {
    let stat = std::fs::read(format!("/proc/{pid}/stat")).ok()?;
    let stat = String::from_utf8_lossy(&stat);
    // Behind the name: state, parent, process group, session.
    let mut fields = stat.rsplit_once(") ")?.1.split(' ');
    fields.next().filter(|state| !["Z", "X"].contains(state))?;
    fields.nth(2)?.parse().ok()
}

fn is_alive(pid: i32) -> bool {
    // `hidepid` hides the processes of other users in /proc.
    session_of(pid).is_some() || kill(Pid::from_raw(pid), None) == Err(Errno::EPERM)
}

/// A process of this session: its leader, or any that has outlived it.
pub(super) fn session_member(session: i32) -> Option<i32> {
    if session_of(session).map_or_else(|| is_alive(session), |it| it == session) {
        return Some(session);
    }
    let entries = std::fs::read_dir("/proc").ok()?.flatten();
    let mut pids = entries.filter_map(|it| it.file_name().to_str()?.parse().ok());
    pids.find(|&pid| session_of(pid) == Some(session))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_note_is_read_as_it_was_written_and_other_reasons_are_none() {
        let mut note = Note::new("old", "new, process 2", None);
        for has_failed in [false, true] {
            note.has_failed = has_failed;
            note.session = has_failed.then_some(7);
            assert_eq!(Note::parse(&note.to_string()).as_ref(), Some(&note));
        }
        for why in [
            "migration",
            "migration from old to new",
            "migration from old to new, process -1/0 on host",
        ] {
            assert_eq!(Note::parse(why), None, "{why}");
        }
        note.host.push('2');
        assert_eq!(note.owner(), Owner::Unknown);
    }
}
