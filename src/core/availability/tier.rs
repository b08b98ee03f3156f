//! Proxies that have left the tier or reach no backend, and a ring that cannot fail over.

use super::{CanLogIn, Facts, HEALTH, Objection, ObjectionKind, RING, names};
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
    pub(super) fn objection(self) -> Objection {
        let NoQuorum { votes, needed } = self;
        Objection {
            kind: ObjectionKind::Hazard,
            everybody: CanLogIn::Partly,
            text: format!(
                "no quorum for failover: {votes} of {needed} votes; this proxy takes no failed backend down. Check \
                 the health listeners, their firewalls and health_quorum"
            ),
            look: HEALTH,
        }
    }
}

pub(super) fn too_old_voters(proxies: &[MemberId]) -> Option<Objection> {
    let proxies = Vec::from_iter(proxies.iter().map(MemberId::to_string));
    (!proxies.is_empty()).then(|| Objection {
        kind: ObjectionKind::Hazard,
        everybody: CanLogIn::Yes,
        text: format!(
            "{} cannot vote on backends with Homing 1.3 or earlier: upgrade to 1.4.0 first",
            names(&proxies)
        ),
        look: HEALTH,
    })
}

pub(super) fn isolation() -> Objection {
    Objection {
        kind: ObjectionKind::Hazard,
        everybody: CanLogIn::Partly,
        text: "this proxy reaches no backend, while most others do, so its /readyz fails. Check its routes and firewall"
            .to_owned(),
        look: HEALTH,
    }
}

/// Maintenance of one proxy is no outage, as long as clients have another way in.
pub(super) fn own_absence(facts: &Facts) -> Option<Objection> {
    if !facts.has_left {
        return None;
    }
    let ring = &facts.ring;
    let silent = ring.missing.iter().filter(|it| !ring.absent.contains(it));
    let gone = 1 + ring.absent.len() + silent.count();
    let is_last = ring.answers && gone >= ring.proxies as usize && !facts.serves_lookups;
    let (everybody, others) = match is_last {
        true => (CanLogIn::No, ", and no other proxy is left"),
        false => (CanLogIn::Partly, ""),
    };
    Some(Objection {
        kind: ObjectionKind::Note,
        everybody,
        text: format!(
            "this proxy has left the tier: it rejects clients until `homing proxy resume`{others}"
        ),
        look: RING,
    })
}

pub(super) fn absence_of_others(absent: &[String]) -> Option<Objection> {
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
    Some(Objection {
        kind: ObjectionKind::Transient,
        everybody: CanLogIn::Partly,
        text,
        look: RING,
    })
}
