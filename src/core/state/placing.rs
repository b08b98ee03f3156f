//! From what all threads share to what is saved.

use std::collections::HashMap;

use super::{Placed, SavedBackend, SavedUser};
use crate::snapshot::{BackendView, Snapshot};
use crate::users::Entry;
use crate::{BackendSlot, TagId, Wall};
use homing_wire::health::MarkLine;
use homing_wire::identity::BackendId;
use homing_wire::ring::Stamps;

/// Where the users of a snapshot's slots have their backend among those that are saved.
#[derive(Debug)]
pub struct Places(Vec<Option<(BackendId, u16)>>);

impl Places {
    /// All backends, and their places.
    pub fn of(snapshot: &Snapshot, marks: &[MarkLine]) -> (Vec<SavedBackend>, Places) {
        let tags: HashMap<TagId, &[u8]> = snapshot
            .tags
            .iter()
            .map(|(name, &tag)| (tag, &**name))
            .collect();
        let mut backends = Vec::new();
        let mut places = Vec::new();
        for view in snapshot.backends.iter() {
            places.push(view.as_ref().and_then(|view| {
                let tag = tags.get(&view.shown.tag).copied().unwrap_or_default();
                let mark = marks.iter().find(|line| line.backend == view.id);
                backends.push(saved(view, tag, mark.copied()));
                Some((view.id, u16::try_from(backends.len() - 1).ok()?))
            }));
        }
        (backends, Places(places))
    }

    /// A user as it is saved. `None`: by the snapshot `now` its backend has gone, and the slot may be another's.
    /// `behind`: by how many seconds more the reader's clock is on.
    pub fn place(&self, entry: &Entry, now: &Snapshot, behind: i64) -> Option<Placed> {
        let slot: BackendSlot = entry.backend();
        let (id, backend) = (*self.0.get(usize::from(slot.0))?)?;
        let is_same = now.backend(slot).is_some_and(|view| view.id == id);
        let stamp = Wall(entry.stamp().0.saturating_add_signed(behind));
        is_same.then(|| Placed {
            backend,
            user: SavedUser::new(entry.key().hash, stamp),
        })
    }
}

fn saved(view: &BackendView, tag: &[u8], mark: Option<MarkLine>) -> SavedBackend {
    let shown = &view.shown;
    SavedBackend {
        id: view.id,
        name: view.name.as_deref().map(str::to_owned),
        tag: tag.to_owned(),
        weight: shown.weight,
        down: shown.down,
        mark,
        last_updown_change: shown.last_updown_change,
        stamps: Stamps {
            ordered: shown.ordered.0,
            emptied: shown.emptied.0,
        },
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::snapshot::RingState;
    use crate::snapshot_builder::{Config, Seed, SnapshotBuilder};
    use crate::user_hash::Template;
    use crate::{UserHash, UserKey};

    fn snapshot(last: [u8; 3]) -> Snapshot {
        let config = Config {
            expire_secs: 900,
            username_hash: Arc::new(Template::parse("%Lu", &|_| None).unwrap()),
            master_user_separator: None,
            hasher: ahash::RandomState::with_seed(1),
        };
        let seeds = last.map(|n| Seed {
            backend: [10, 0, 0, n].into(),
            name: None,
            tag: if n == 3 { "eu" } else { "" },
            weight: 100,
        });
        let mut builder = SnapshotBuilder::new(config, seeds.into_iter()).unwrap();
        builder.snapshot(RingState::alone())
    }

    #[test]
    fn a_user_whose_slot_is_another_backends_by_now_is_left_out() {
        let (backends, places) = Places::of(&snapshot([1, 2, 3]), &[]);
        let tags: Vec<&[u8]> = backends.iter().map(|it| &*it.tag).collect();
        assert_eq!(tags, [&b""[..], b"", b"eu"]);
        let now = snapshot([1, 4, 3]);
        let place = |slot| {
            let key = UserKey {
                tag: TagId(0),
                hash: UserHash(7),
            };
            let entry = Entry::new(key, BackendSlot(slot), Wall(1_800_000_000));
            places.place(&entry, &now, -5)
        };
        let user = SavedUser::new(UserHash(7), Wall(1_799_999_995));
        assert_eq!(place(0), Some(Placed { backend: 0, user }));
        assert_eq!(place(1), None);
        assert_eq!(place(2), Some(Placed { backend: 2, user }));
        assert_eq!(place(3), None);
    }
}
