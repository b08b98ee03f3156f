//! Other proxies reject this one, or it has no vote.

use super::{CanLogIn, Objection, ObjectionKind, RING, Ring};

/// The objections about a split. They come first, since they are the cause of a lost lease and of a ring that is not
/// joined.
pub(super) fn objections(ring: &Ring) -> impl Iterator<Item = Objection> {
    let objection = |everybody, text| Objection {
        kind: ObjectionKind::Hazard,
        everybody,
        text,
        look: RING,
    };
    let refusal = "a majority refuses this proxy, and it serves no clients";
    let excluded = ring.split.is_excluded.then(|| refusal.to_owned());
    let no_vote = ring
        .vote_obstacle
        .map(|why| format!("no lease is possible: {why}"));
    let fatal = excluded.into_iter().chain(no_vote);
    let rejections = ring.split.rejection_texts();
    fatal
        .map(move |text| objection(CanLogIn::No, text))
        .chain(rejections.map(move |text| objection(CanLogIn::Partly, text)))
}
