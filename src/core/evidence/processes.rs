//! A user's processes as a backend's `who` lists them. While one survives its kick, another attempt to move the user would
//! only disconnect her.

use std::collections::BTreeSet;
use std::fmt;

/// Most process ids in a record, so that it fits into a line of the ring.
const MAX_RECORDED: usize = 64;

/// The processes of one user at one backend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserProcesses {
    /// The user's name at the backend, without control characters.
    pub user: String,
    /// Their ids.
    pub pids: BTreeSet<u32>,
}

impl UserProcesses {
    /// The text of a record, such as `17,18 ann`.
    pub(crate) fn to_text(&self) -> String {
        let pids = self.pids.iter().take(MAX_RECORDED).map(u32::to_string);
        format!("{} {}", Vec::from_iter(pids).join(","), self.user)
    }

    /// Reverses [`UserProcesses::to_text`].
    pub(crate) fn of_text(text: &str) -> Option<UserProcesses> {
        let (pids, user) = text.split_once(' ')?;
        let pids = pids.split(',').map(|pid| pid.parse().ok());
        Some(UserProcesses {
            user: user.to_owned(),
            pids: pids.collect::<Option<_>>()?,
        })
    }

    /// The kicked processes in `self` that `listed` still has. `None` unless `listed` also has a new process of the user.
    pub(crate) fn beside_new_session(&self, listed: &UserProcesses) -> Option<UserProcesses> {
        let pids = &self.pids & &listed.pids;
        let user = self.user.clone();
        (!pids.is_empty() && pids != listed.pids).then_some(UserProcesses { user, pids })
    }
}

impl fmt::Display for UserProcesses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.pids.first() {
            Some(pid) => write!(f, "process {pid} of {}", self.user),
            None => write!(f, "a process of {}", self.user),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_ann(pids: impl IntoIterator<Item = u32>) -> UserProcesses {
        UserProcesses {
            user: "ann, jr".to_owned(),
            pids: pids.into_iter().collect(),
        }
    }

    #[test]
    fn only_a_new_session_beside_a_kicked_process_is_spared() {
        let kicked = of_ann([17, 18]);
        let beside = |pids: &[u32]| kicked.beside_new_session(&of_ann(pids.iter().copied()));
        assert_eq!(beside(&[17, 19]), Some(of_ann([17])));
        assert_eq!([beside(&[17]), beside(&[19])], [None, None]);
    }

    #[test]
    fn a_record_has_the_name_and_the_first_ids() {
        let read = UserProcesses::of_text(&of_ann(1..1000).to_text());
        assert_eq!(read, Some(of_ann(1..=64)));
        assert_eq!(UserProcesses::of_text(""), None);
    }
}
