//! Other proxies reject this one, or it has no vote.

use super::{CanLogIn, Objection, RING, Ring};
use crate::split::Split;

/// Begins the text about a proxy that a majority refuses.
const EXCLUDED: &str = "a majority refuses this director, and it serves no clients";
/// Begins the text about a proxy without a vote.
const NO_VOTE: &str = "no lease is possible";
/// Is in the text about proxies that are missing.
pub(super) const HEARD: &str = " directors heard: ";

/// Whether the text of an objection is about proxies that this one does not reach, or that do not count it.
pub fn is_about_split(text: &str) -> bool {
    text.starts_with(EXCLUDED)
        || text.starts_with(NO_VOTE)
        || text.contains(HEARD)
        || Split::is_rejection_text(text)
}

/// They come first, since they are the cause of a lost lease and of a ring that is not joined.
pub(super) fn objections(ring: &Ring) -> impl Iterator<Item = Objection> {
    let objection = |everybody, text| Objection {
        everybody,
        text,
        look: RING,
    };
    let excluded = ring.split.is_excluded.then(|| EXCLUDED.to_owned());
    let no_vote = ring.vote_obstacle.map(|why| format!("{NO_VOTE}: {why}"));
    let fatal = excluded.into_iter().chain(no_vote);
    let rejections = ring.split.rejection_texts();
    fatal
        .map(move |text| objection(CanLogIn::No, text))
        .chain(rejections.map(move |text| objection(CanLogIn::Partly, text)))
}
