//! The order of proxies: the walk round the ring, better neighbours, and the next proxy to dial
//! (docs/protocol/ring.md, left and right).

use std::cmp::Ordering;

use super::{Member, Members};
use crate::Mono;
use homing_wire::ring::MemberId;

/// All other proxies in the order in which a walk upwards meets them: from the one behind this
/// proxy to the end of the list, then from its beginning.
pub type Walk<'a> = std::iter::Chain<std::slice::Iter<'a, Member>, std::slice::Iter<'a, Member>>;

impl Members {
    /// The others, removed ones too.
    pub fn walk(&self) -> Walk<'_> {
        let me = self.list.partition_point(|member| member.id < self.me);
        let after = self.list.get(me + 1..).unwrap_or_default();
        after.iter().chain(&self.list[..me])
    }

    /// Which of two proxies the walk meets earlier: `Greater` if `a`, the sign that the rules of
    /// the protocol use. This proxy is met last.
    pub fn order(&self, a: MemberId, b: MemberId) -> Ordering {
        let place = |id: MemberId| {
            let lap = match id.cmp(&self.me) {
                Ordering::Greater => 0,
                Ordering::Less => 1,
                Ordering::Equal => 2,
            };
            (lap, id)
        };
        place(b).cmp(&place(a))
    }

    /// Whether `a` should be this proxy's right rather than `b`.
    pub fn is_better_right(&self, a: MemberId, b: MemberId) -> bool {
        self.order(a, b).is_gt()
    }

    /// Whether `a` should be this proxy's left rather than `b`.
    pub fn is_better_left(&self, a: MemberId, b: MemberId) -> bool {
        self.order(a, b).is_lt()
    }

    /// Who should be this proxy's right; `None`: there is no other.
    pub fn preferred_right(&self) -> Option<MemberId> {
        self.walk()
            .find(|member| !member.removed)
            .map(|member| member.id)
    }

    /// Who should be this proxy's left; `None`: there is no other.
    pub fn preferred_left(&self) -> Option<MemberId> {
        self.walk()
            .rfind(|member| !member.removed)
            .map(|member| member.id)
    }

    /// Whom to dial for a right, the best first: not who was removed, nor who failed in the last
    /// minute, nor who was dialled since [`Members::begin_search`].
    pub fn candidates(&self, now: Mono) -> impl Iterator<Item = MemberId> {
        self.walk()
            .filter(move |member| !member.tried && member.may_be_dialled(now))
            .map(|member| member.id)
    }

    /// From now on everybody may be dialled for a right again, once.
    pub fn begin_search(&mut self) {
        self.list.iter_mut().for_each(|member| member.tried = false);
    }

    /// Whether a DIRECTOR line that names `named` goes no further: it should be our right and is
    /// not, so it is presumed dead, and nobody else would stop the line.
    pub fn ends_director_line(&self, named: MemberId, right: Option<MemberId>) -> bool {
        right.is_some_and(|right| self.is_better_right(named, right))
    }
}
