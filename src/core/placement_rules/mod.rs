//! Whether a proxy may begin to serve by its placement rules (docs/operate/upgrades.md, settings of the whole ring).
//!
//! The rules are the settings that decide on which backend a name is. Two proxies that serve by different ones put a
//! user on two backends. So no proxy *begins* to serve by other rules than one that serves. A difference that exists
//! already stops nobody, and a proxy may take either side of it. A rule that one of two proxies does not tell is no
//! difference.
//!
//! These are the decisions. `ring::rules` finds out who has which rules.
//!
//! | module | what it is about |
//! |---|---|
//! | `meaning` | digests by which two ways to write a value are equal |
//! | `drift` | a proxy that starts with other rules than it has saved |
//! | `standbys` | a backend that only some proxies take for a standby |
//! | `messages` | what operators are told |

pub(crate) mod drift;
pub mod meaning;
mod messages;
mod standbys;

use homing_wire::ring::{MemberId, PlacementRule, Stance};

pub use messages::{Difference, Obstacle, Reason, Refusal, RulesEvent};
pub use standbys::StandbyDispute;
pub(crate) use standbys::{StandbyViews, serving_standbys};

/// Which clients a process has listeners for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Service {
    /// None. A witness neither blocks nor waits.
    Witness,
    /// Only clients of Homing's own proxy, which a drain ends.
    Mail,
    /// Dovecot's login processes too. Their sessions outlast a drain, so the process serves until it stops.
    Lookups,
}

/// The rules of one configuration, without `standby`, whose effect only the ring knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfiguredRules {
    /// Which clients the process serves.
    pub service: Service,
    /// The rules that apply to those clients.
    pub rules: Vec<PlacementRule>,
}

/// Whether the placement rules let logins, deliveries and lookups go on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RulesGate {
    /// Logins go on.
    #[default]
    Open,
    /// Logins wait for the ring to show that nobody serves by other rules.
    Pending,
    /// Another proxy's rules are in the way, perhaps for long. Clients should go elsewhere.
    Blocked,
}

/// How far the last line of another proxy can be relied on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Contact {
    /// The proxy is in the ring, and its line is current.
    Heard,
    /// The proxy may have gone since.
    Unconfirmed,
    /// The proxy is outside the ring and not fenced yet, so it may have begun to serve since.
    Leased,
}

/// Another proxy that is not known to have gone.
#[derive(Clone, Debug)]
pub(crate) struct Peer {
    pub proxy: MemberId,
    pub stance: Stance,
    pub contact: Contact,
    pub rules: Vec<PlacementRule>,
}

impl Peer {
    /// The rules in which this peer differs from `own`.
    pub fn differences(&self, own: &[PlacementRule]) -> impl Iterator<Item = Difference> {
        own.iter().filter_map(|ours| {
            let theirs = contradiction(ours, &self.rules)?;
            Some(Difference {
                proxy: self.proxy,
                setting: ours.setting.clone(),
                ours: ours.value.clone(),
                theirs: theirs.value.clone(),
            })
        })
    }

    /// Why this peer may write to backends by its rules. `None`: it will ask the ring before it does.
    fn hazard(&self) -> Option<Reason> {
        match self.stance {
            Stance::Uninvolved => None,
            _ if self.contact == Contact::Leased => Some(Reason::NotFenced),
            Stance::Changing | Stance::Serving => Some(Reason::Serves),
            Stance::Opening => Some(Reason::Opens),
            Stance::Ended => Some(Reason::HasServed),
            Stance::Drained | Stance::Waiting => None,
        }
    }
}

/// What a witness or a proxy that stops adds to its line. Without it, release 1.4.0 would take the line for one that
/// hides rules, and might serve by other ones. No proxy that serves has this rule, so it is never a difference.
pub(crate) fn no_clients() -> PlacementRule {
    PlacementRule::new("clients", 0, "none")
}

fn find<'r>(setting: &str, rules: &'r [PlacementRule]) -> Option<&'r PlacementRule> {
    rules.iter().find(|rule| rule.setting == setting)
}

/// Equal values may have different effects for a moment, while news of a backend goes round the ring.
fn contradiction<'r>(
    rule: &PlacementRule,
    others: &'r [PlacementRule],
) -> Option<&'r PlacementRule> {
    find(&rule.setting, others)
        .filter(|other| other.meaning != rule.meaning && other.effect != rule.effect)
}

/// Whether two proxies may send one user to different backends.
pub(crate) fn differ(ours: &[PlacementRule], theirs: &[PlacementRule]) -> bool {
    ours.iter()
        .any(|rule| contradiction(rule, theirs).is_some())
}

/// The rules of `new` that `old` lacks or contradicts.
pub(crate) fn changed(old: &[PlacementRule], new: &[PlacementRule]) -> Vec<PlacementRule> {
    let is_new = |rule: &&PlacementRule| {
        find(&rule.setting, old).is_none() || contradiction(rule, old).is_some()
    };
    new.iter().filter(is_new).cloned().collect()
}

/// The rules of `own` by which none of `peers` serves already. Only these can begin a difference.
pub(crate) fn unshared<'p>(
    own: &[PlacementRule],
    peers: impl IntoIterator<Item = &'p Peer>,
) -> Vec<PlacementRule> {
    let mut rules = own.to_vec();
    for peer in peers {
        if peer.stance == Stance::Serving && !differ(own, &peer.rules) {
            rules.retain(|rule| find(&rule.setting, &peer.rules).is_none());
        }
    }
    rules
}

/// The longest `director_user_expire` by which one of `peers` may serve, in seconds.
pub(crate) fn longest_expiry(peers: &[Peer]) -> Option<u32> {
    let serving = peers.iter().filter(|peer| peer.hazard().is_some());
    let rules = serving.filter_map(|peer| find("director_user_expire", &peer.rules));
    rules.map(|rule| rule.meaning).max()
}

fn first_obstacle(
    rules: &[PlacementRule],
    peers: &[Peer],
    reason: impl Fn(&Peer) -> Option<Reason>,
) -> Option<Obstacle> {
    peers.iter().find_map(|peer| {
        let differences = Vec::from_iter(peer.differences(rules));
        let reason = reason(peer).filter(|_| !differences.is_empty())?;
        Some(Obstacle {
            reason,
            differences,
        })
    })
}

/// A peer that has said that it serves, and contradicts `rules`.
pub(crate) fn serving_obstacle(rules: &[PlacementRule], peers: &[Peer]) -> Option<Obstacle> {
    first_obstacle(rules, peers, |peer| {
        peer.hazard().filter(|_| peer.stance.serves())
    })
}

/// A peer that serves or may do so, and contradicts `rules`.
pub(crate) fn any_obstacle(rules: &[PlacementRule], peers: &[Peer]) -> Option<Obstacle> {
    serving_obstacle(rules, peers).or_else(|| first_obstacle(rules, peers, Peer::hazard))
}

/// A candidate that contradicts `unshared`, and whose rules more candidates have than `own`. The digests break a tie,
/// so all proxies find the same winner.
///
/// A peer that may have gone counts only against this proxy. Otherwise two sides could each claim to have won.
pub(crate) fn commoner_rules(
    own: &[PlacementRule],
    unshared_rules: &[PlacementRule],
    peers: &[Peer],
) -> Option<Obstacle> {
    let effects = |rules: &[PlacementRule]| Vec::from_iter(rules.iter().map(|rule| rule.effect));
    let votes = |peer: &Peer| {
        peer.stance.is_candidate() && peer.contact != Contact::Leased && !peer.is_unconfirmed()
    };
    let party = |rules: &[PlacementRule]| {
        let wanted = effects(rules);
        let is_member = move |peer: &&Peer| votes(peer) && effects(&peer.rules) == wanted;
        peers.iter().filter(is_member)
    };
    let allies = party(own).filter(|peer| peer.contact == Contact::Heard);
    let own_rank = (1 + allies.count(), effects(own));
    first_obstacle(unshared_rules, peers, |rival| {
        let wins = votes(rival)
            && (party(&rival.rules).count(), effects(&rival.rules)) > own_rank
            && serving_obstacle(&unshared(&rival.rules, peers), peers).is_none();
        wins.then_some(Reason::Outnumbers)
    })
}
