//! Proxies that differ on whether a backend is a standby.
//!
//! The difference has no effect while the backend is down or missing, or while its tag has failed over. So it stops no
//! proxy, and can be rolled out. But nothing may give it an effect: both sides of the pair would have users.
//!
//! A proxy's own setting counts only once it serves by it. Until then it goes by the standbys of those that do.

use std::fmt;

use super::meaning::{STANDBY, idle_backends};
use super::{Peer, find};
use crate::backends::{Backend, Backends};
use crate::pairs::{self, Pairs, Standbys};
use crate::records::Records;
use homing_wire::identity::BackendId;
use homing_wire::ring::{MemberId, PlacementRule, Stance};

/// Two proxies that serve or may do so, and differ on a backend.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StandbyDispute {
    /// The proxy that takes the backend for a standby.
    pub standby_at: MemberId,
    /// The proxy that would give it users.
    pub primary_at: MemberId,
}

impl fmt::Display for StandbyDispute {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "proxy {} takes it for a standby, and proxy {} would give it users",
            self.standby_at, self.primary_at
        )
    }
}

/// The standbys by which `peers` serve. `None`: none of them serves, or one does by our settings `own`.
///
/// By other standbys a proxy would forget users that it must pass on, and keep sessions through a failback. Where the
/// peers' list is cut, the `present` pairs stay.
pub(crate) fn serving_standbys(
    peers: &[Peer],
    own: &Standbys,
    present: &Pairs,
    backends: &Backends,
) -> Option<Standbys> {
    let serving = peers.iter().filter(|peer| peer.stance == Stance::Serving);
    let mut rules = serving.filter_map(|peer| find(STANDBY, &peer.rules));
    let theirs = rules.clone().next()?;
    let ours = pairs::digest(own);
    if rules.any(|rule| rule.meaning == ours) {
        return None;
    }
    let tag = |backend: &Backend| backends.tag_name(backend.tag);
    let unknown = backends.iter().filter(|backend| {
        let pair = present.get(tag(backend));
        theirs.is_cut() && pair.is_some_and(|pair| pair.role(backend.id).is_standby())
    });
    let listed = backends.iter().filter(|backend| lists(theirs, backend.id));
    let all = unknown.chain(listed);
    Some(
        all.map(|backend| (tag(backend).into(), backend.id.into()))
            .collect(),
    )
}

fn lists(rule: &PlacementRule, standby: BackendId) -> bool {
    let standby = standby.to_string();
    rule.value.split(' ').any(|name| name == standby)
}

/// The `standby` settings of all proxies that serve or may do so.
pub(crate) struct StandbyViews<'a> {
    rules: Vec<(MemberId, &'a PlacementRule)>,
    own: &'a Standbys,
    backends: &'a Backends,
    records: &'a Records,
}

impl<'a> StandbyViews<'a> {
    /// `proxies` includes this one, whose settings are `own`. `None`: all have the same settings.
    pub fn of(
        proxies: impl IntoIterator<Item = &'a Peer>,
        own: &'a Standbys,
        backends: &'a Backends,
        records: &'a Records,
    ) -> Option<StandbyViews<'a>> {
        let serving = proxies
            .into_iter()
            .filter(|proxy| proxy.hazard().is_some() && proxy.stance != Stance::Ended);
        let rules = serving.filter_map(|proxy| Some((proxy.proxy, find(STANDBY, &proxy.rules)?)));
        let rules = Vec::from_iter(rules);
        let differ = rules
            .windows(2)
            .any(|two| two[0].1.meaning != two[1].1.meaning);
        differ.then_some(StandbyViews {
            rules,
            own,
            backends,
            records,
        })
    }

    /// Two proxies that differ on `backend`, or may do so.
    pub fn dispute(&self, backend: BackendId) -> Option<StandbyDispute> {
        let views = self.rules.iter();
        let views =
            views.map(|&(proxy, rule)| (proxy, rule.meaning, self.is_standby(backend, rule)));
        let views = Vec::from_iter(views);
        let mut for_standby = views.iter().filter(|(.., view)| *view != Some(false));
        for_standby.find_map(|&(standby_at, meaning, _)| {
            let mut others = views.iter();
            let &(primary_at, ..) =
                others.find(|(_, other, view)| *other != meaning && *view != Some(true))?;
            Some(StandbyDispute {
                standby_at,
                primary_at,
            })
        })
    }

    /// `None`: the rule's list is cut too short to tell. It has the idle standbys last, and those are not asked for.
    fn is_standby(&self, backend: BackendId, rule: &PlacementRule) -> Option<bool> {
        if rule.meaning == pairs::digest(self.own) {
            return Some(self.own.values().any(|standby| standby.backend == backend));
        }
        let is_listed = |id| lists(rule, id);
        let is_complete = !rule.is_cut()
            || idle_backends(self.own, self.backends, self.records)
                .into_iter()
                .any(is_listed);
        (is_complete || is_listed(backend)).then(|| is_listed(backend))
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Contact, meaning};
    use super::*;
    use crate::Wall;
    use crate::backends::NewBackend;

    const PAIRS: u8 = 20;

    fn standby(number: u8) -> BackendId {
        [192, 0, 2, number].into()
    }

    /// The disputed standbys, as the first of two proxies sees them. It lacks the pair `lacking`.
    fn disputed(lacking: u8, down: &[u8], stance: Stance) -> Vec<u8> {
        let (mut backends, records) = (Backends::default(), Records::default());
        let mut all = Standbys::new();
        for number in 0..PAIRS {
            let (id, tag) = (standby(number), [b'a' + number]);
            let new = NewBackend {
                id,
                name: None,
                tag: &tag,
                weight: 100,
            };
            backends.add(new).unwrap();
            if down.contains(&number) {
                backends.down(id, Wall(1)).unwrap();
            }
            all.insert(tag.into(), id.into());
        }
        let mut own = all.clone();
        own.retain(|_, other| other.backend != standby(lacking));
        let proxies = [(1, &own, Stance::Serving), (2, &all, stance)];
        let proxies = proxies.map(|(host, standbys, stance)| Peer {
            proxy: MemberId::new([10, 0, 0, host].into(), 9090),
            stance,
            contact: Contact::Heard,
            rules: vec![meaning::of_standbys(standbys, &backends, &records)],
        });
        let views = StandbyViews::of(&proxies, &own, &backends, &records);
        let dispute = |number| views.as_ref()?.dispute(standby(number));
        let disputed = down.iter().filter(|&&number| dispute(number).is_some());
        disputed.copied().collect()
    }

    #[test]
    fn of_many_pairs_only_the_disputed_standby_stays_down() {
        assert_eq!(disputed(19, &[3, 19], Stance::Serving), [19]);
        assert_eq!(disputed(19, &[3, 19], Stance::Opening), [19]);
        assert_eq!(disputed(19, &[3, 19], Stance::Waiting), [0; 0]);
        assert_eq!(disputed(PAIRS, &[3, 19], Stance::Serving), [0; 0]);
    }

    #[test]
    fn a_standby_that_does_not_fit_into_the_line_stays_down() {
        let down = Vec::from_iter(10..PAIRS);
        assert_eq!(disputed(19, &down, Stance::Serving), [16, 17, 18, 19]);
    }
}
