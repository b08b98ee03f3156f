//! The users at a backend whom the user table lacks. The ring asks for them after the loss of a proxy.

use std::collections::BTreeMap;

use homing_core::{Mono, UserHash};
use homing_wire::identity::BackendId;
use parking_lot::Mutex;

/// The answer to one `who`.
struct Listing {
    /// When the `who` was sent.
    asked: Mono,
    users: Vec<UserHash>,
}

/// The answers that the kick thread has left for the ring.
#[derive(Default)]
pub(super) struct Listings(Mutex<BTreeMap<BackendId, Listing>>);

impl Listings {
    pub fn put(&self, backend: BackendId, asked: Mono, users: Vec<UserHash>) {
        self.0.lock().insert(backend, Listing { asked, users });
    }

    /// Takes the answer of a backend. `None`: there is none, or its `who` was sent before `since`.
    pub fn take(&self, backend: BackendId, since: Mono) -> Option<Vec<UserHash>> {
        let listing = self.0.lock().remove(&backend)?;
        (listing.asked >= since).then_some(listing.users)
    }
}
