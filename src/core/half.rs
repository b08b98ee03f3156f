//! Whom one of exactly two proxies serves while it does not hear the other (docs/protocol/ring-extensions.md, halves).
//!
//! The other proxy may be serving too. Both have the table and the hash ring of their last contact, and neither moves or
//! expires a user. So they agree, except on what was changing at that moment. Those users wait.

use std::sync::Arc;

use crate::UserKey;
use crate::snapshot::Snapshot;
use crate::users::Entry;

/// Most unconfirmed changes of the hash ring that are remembered. Each keeps a snapshot alive, and a roll call confirms
/// them within a second.
const MAX_EARLIER: usize = 8;

/// The hash rings that the other proxy may still go by, beside the present one.
#[derive(Clone, Debug, Default)]
pub struct Half {
    /// `None`: they are not known, or users were forgotten whom the other proxy may still have.
    earlier: Option<Vec<Arc<Snapshot>>>,
}

impl Half {
    /// Both proxies have the present hash ring.
    pub fn confirmed() -> Half {
        Half {
            earlier: Some(Vec::new()),
        }
    }

    /// Whether both proxies have the present hash ring.
    pub(crate) fn is_confirmed(&self) -> bool {
        self.earlier.as_ref().is_some_and(Vec::is_empty)
    }

    /// Whether some new users may be placed.
    pub(crate) fn places_users(&self) -> bool {
        self.earlier.is_some()
    }

    /// The hash ring of this snapshot is replaced, and the other proxy may not learn of that.
    pub(crate) fn add(&mut self, replaced: &Arc<Snapshot>) {
        self.earlier.take_if(|all| all.len() == MAX_EARLIER);
        if let Some(earlier) = &mut self.earlier {
            earlier.push(Arc::clone(replaced));
        }
    }

    /// Whether the other proxy may have this user at another backend. `known`: the user's live entry.
    ///
    /// It may have forgotten a user who was weak or near its expiry, and then goes by its hash ring.
    #[cold]
    pub(crate) fn doubts(&self, known: Option<&Entry>, key: UserKey, snapshot: &Snapshot) -> bool {
        let is_near = |stamp| {
            snapshot
                .expiry
                .is_near(stamp, snapshot.expiry.horizon().doubt)
        };
        let is_certain = |entry: &Entry| !entry.is_weak() && !is_near(entry.stamp());
        if known.is_some_and(is_certain) {
            return false;
        }
        let choice = |of: &Snapshot| Some(of.backend(of.place(key)?)?.id);
        let is_shared = |all: &Vec<Arc<Snapshot>>| {
            all.iter()
                .all(|earlier| choice(earlier) == choice(snapshot))
        };
        !self.earlier.as_ref().is_some_and(is_shared)
            || known.is_some_and(|entry| snapshot.place(key) != Some(entry.backend()))
    }
}
