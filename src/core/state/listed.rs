//! `director_mail_servers`, as it was when it was last read: what has been changed in it since is a command, what
//! differs from it otherwise was ordered by command and stays.

use super::SavedBackend;
use crate::Wall;
use crate::ring::new_drain;
use crate::stamp::CoarseStamp;
use homing_wire::identity::BackendId;
use homing_wire::ring::{Drain, MemberId, Stamps};

/// A backend of `director_mail_servers`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// The backend's id.
    pub backend: BackendId,
    /// Host name, if it is listed by one; without blanks and control characters.
    pub name: Option<String>,
    /// Tag; empty for none.
    pub tag: Vec<u8>,
    /// The backend's weight.
    pub weight: u32,
}

/// What was changed in the settings, and is carried out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// A backend is new.
    Added(BackendId),
    /// A backend is gone.
    Removed(BackendId),
    /// A backend is gone from the settings, but may have users. It had this weight, and has none now.
    Drained(BackendId, u32),
    /// The backend has this weight now.
    Weight(BackendId, u32),
    /// The backend has another tag: its users are forgotten.
    Tag(BackendId),
    /// The backend has another host name.
    Name(BackendId),
}

impl Change {
    /// The change in the words of the log.
    pub fn text(&self) -> String {
        let (backend, what) = match self {
            Change::Added(backend) => (backend, "is added".to_owned()),
            Change::Removed(backend) => (backend, "is removed".to_owned()),
            Change::Drained(backend, _) => (
                backend,
                format!(
                    "may have users, and is drained first: remove it by `homing backend remove {backend}`"
                ),
            ),
            Change::Weight(backend, weight) => (backend, format!("has {weight} vhosts")),
            Change::Tag(backend) => (
                backend,
                "has another tag, its users are forgotten".to_owned(),
            ),
            Change::Name(backend) => (backend, "has another host name".to_owned()),
        };
        format!("backend {backend} {what}")
    }

    /// The drain that `proxy` must begin for this change. Users leave as fast as the limit on parallel moves allows.
    pub fn drain(&self, proxy: MemberId, now: Wall) -> Option<Drain> {
        let &Change::Drained(backend, weight) = self else {
            return None;
        };
        Some(new_drain(backend, weight, proxy, now))
    }
}

/// Carries out on `backends` what was changed between two readings of the settings.
///
/// `needs_drain`: users of this backend may have processes there. Its removal would give them another one at once.
pub fn follow(
    backends: &mut Vec<SavedBackend>,
    (before, after): (&[Listed], &[Listed]),
    needs_drain: impl Fn(&Listed) -> bool,
    now: Wall,
) -> Vec<Change> {
    let mut changes = Vec::new();
    let find = |list: &[Listed], id| list.iter().position(|it| it.backend == id);
    for gone in before.iter().filter(|it| find(after, it.backend).is_none()) {
        let Some(at) = backends.iter().position(|it| it.id == gone.backend) else {
            continue;
        };
        if needs_drain(gone) {
            let known = &mut backends[at];
            known.stamps.ordered = CoarseStamp::after(known.stamps.ordered, now).0;
            changes.push(Change::Drained(known.id, std::mem::take(&mut known.weight)));
        } else {
            backends.remove(at);
            changes.push(Change::Removed(gone.backend));
        }
    }
    for new in after {
        let known = backends
            .iter_mut()
            .find(|backend| backend.id == new.backend);
        let first = changes.len();
        match (find(before, new.backend).map(|at| &before[at]), known) {
            (None, None) => {
                backends.push(added(new, now));
                changes.push(Change::Added(new.backend));
            }
            (Some(old), Some(known)) => {
                if old.weight != new.weight && known.weight != new.weight {
                    known.weight = new.weight;
                    changes.push(Change::Weight(new.backend, new.weight));
                }
                if old.tag != new.tag && known.tag != new.tag {
                    known.tag.clone_from(&new.tag);
                    known.stamps.emptied = now.0;
                    changes.push(Change::Tag(new.backend));
                }
                if old.name != new.name && known.name != new.name {
                    known.name.clone_from(&new.name);
                    changes.push(Change::Name(new.backend));
                }
                if changes.len() > first {
                    known.stamps.ordered = CoarseStamp::after(known.stamps.ordered, now).0;
                }
            }
            // Removed, or added, by command.
            (Some(_), None) | (None, Some(_)) => {}
        }
    }
    changes
}

fn added(new: &Listed, now: Wall) -> SavedBackend {
    SavedBackend {
        id: new.backend,
        name: new.name.clone(),
        tag: new.tag.clone(),
        weight: new.weight,
        down: false,
        mark: None,
        last_updown_change: Wall(0),
        stamps: Stamps {
            ordered: now.0,
            emptied: 0,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ip(n: u8) -> BackendId {
        [10, 0, 0, n].into()
    }

    fn listed(n: u8, weight: u32) -> Listed {
        Listed {
            backend: ip(n),
            name: None,
            tag: Vec::new(),
            weight,
        }
    }

    const NOW: Wall = Wall(1_790_000_000);

    #[test]
    fn what_was_changed_in_the_settings_is_carried_out_and_commands_stay() {
        let before = [1, 2, 3, 4, 5].map(|n| listed(n, 100));
        let mut backends: Vec<_> = before.iter().map(|it| added(it, Wall(5))).collect();
        // By command: 1 is down, 2 has another weight, 3 is removed, 9 was added.
        backends[0].down = true;
        backends[1].weight = 30;
        backends.remove(2);
        backends.push(added(&listed(9, 70), Wall(6)));
        assert_eq!(follow(&mut backends, (&before, &before), |_| true, NOW), []);
        let mut after = vec![listed(1, 100), listed(2, 100), listed(3, 100)];
        // In the file: 4 is removed, 5 has another weight and tag, 6 is new, 9 as it was added already.
        after.extend([listed(5, 200), listed(6, 50), listed(9, 100)]);
        after[3].tag = b"t".to_vec();
        let changes = follow(&mut backends, (&before, &after), |_| false, NOW);
        let wanted = [
            Change::Removed(ip(4)),
            Change::Weight(ip(5), 200),
            Change::Tag(ip(5)),
            Change::Added(ip(6)),
        ];
        assert_eq!(changes, wanted);
        let rows = backends.iter().map(|it| (it.id, it.weight, it.down));
        let rows: Vec<_> = rows.collect();
        let wanted = [
            (1, 100, true),
            (2, 30, false),
            (5, 200, false),
            (9, 70, false),
            (6, 50, false),
        ];
        assert_eq!(rows, wanted.map(|(n, weight, down)| (ip(n), weight, down)));
        assert_eq!(backends[2].stamps.ordered, NOW.0);
    }
}
