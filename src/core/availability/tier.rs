//! Proxies that have left the tier, and a ring that cannot fail over.

use super::{Facts, names};
use crate::findings::{self, Answer, Statement};
use homing_wire::ring::MemberId;

/// Too few proxies exchange votes to take a failed backend down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NoQuorum {
    /// The proxies whose votes count, this one included.
    pub votes: u32,
    /// How many must agree.
    pub needed: u32,
}

impl NoQuorum {
    pub(super) fn objection(self) -> Statement {
        findings::no_quorum(self.votes, self.needed)
    }
}

pub(super) fn too_old_voters(proxies: &[MemberId]) -> Option<Statement> {
    let proxies = Vec::from_iter(proxies.iter().map(MemberId::to_string));
    (!proxies.is_empty()).then(|| findings::voters_too_old(names(&proxies)))
}

/// Maintenance of one proxy is no outage, as long as clients have another way in.
pub(super) fn own_absence(facts: &Facts) -> Option<Statement> {
    if !facts.has_left {
        return None;
    }
    let ring = &facts.ring;
    let silent = ring.missing.iter().filter(|it| !ring.absent.contains(it));
    let gone = 1 + ring.absent.len() + silent.count();
    let is_last = ring.answers && gone >= ring.proxies as usize && !facts.serves_lookups;
    Some(if is_last {
        findings::drained(", and no other proxy is left")
    } else {
        findings::drained("").at_most(Answer::Partly)
    })
}

pub(super) fn absence_of_others(absent: &[String]) -> Option<Statement> {
    let text = match absent {
        [] => return None,
        [one] => {
            format!("proxy {one} has left the tier: it rejects clients until `homing proxy resume`")
        }
        _ => format!(
            "proxies {} have left the tier: they reject clients until `homing proxy resume`",
            names(absent)
        ),
    };
    Some(findings::others_drained(text))
}
