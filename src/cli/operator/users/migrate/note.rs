//! The reason that a migration gives for its suspension. It is all that a later run knows about an earlier one.

use nix::errno::Errno;
use nix::sys::signal::kill;
use nix::unistd::{Pid, gethostname};

use homing_wire::record_text::MigrationNote;

/// Bytes of the host name in a note, which has 160 in all.
const HOST_BYTES: usize = 40;

/// What is left of the run that has made a note.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Owner {
    /// `homing user migrate` ran on another machine.
    Unknown,
    /// `homing user migrate` runs, as this process.
    Running(i32),
    /// Only the copy command of `homing user migrate` still runs.
    Command(i32),
    Gone,
}

/// The note of this process, whose copy command has this session.
pub(super) fn own_note(from: &str, to: &str, session: Option<i32>) -> MigrationNote {
    MigrationNote {
        from: from.to_owned(),
        to: to.to_owned(),
        has_failed: false,
        pid: Pid::this().as_raw(),
        session,
        host: this_host(),
    }
}

impl Owner {
    /// A process that has got the number since then counts as running, which is the safe mistake.
    pub(super) fn of(note: &MigrationNote) -> Owner {
        if note.host != this_host() {
            return Owner::Unknown;
        }
        if note.pid != Pid::this().as_raw() && is_alive(note.pid) {
            return Owner::Running(note.pid);
        }
        note.session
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
    fn the_owner_of_a_note_from_another_machine_is_unknown() {
        let mut note = own_note("old", "new", None);
        note.host.push('2');
        assert_eq!(Owner::of(&note), Owner::Unknown);
    }
}
