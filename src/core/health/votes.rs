//! What the other proxies say of backends and of the ring.

use std::collections::{BTreeMap, BTreeSet};

use super::{MAX_BACKENDS, Verdict};
use crate::Mono;
use homing_wire::health::{DefaultCheck, FenceDelay, HealthError, Line, OLDEST_MINOR};
use homing_wire::identity::BackendId;
use homing_wire::ring::MemberId;

/// Proxies say something every second ([`Line::Beat`]). After this silence a proxy does not count any more: its
/// votes may be old, and it may have lost its network.
pub const FRESH: u64 = 5 * Mono::SECOND;

/// When a partition ends, each proxy has a quorum before it hears that the others have one too. So a proxy is passed
/// over only if it has said for this long that it cannot lead.
const TAKEOVER_DELAY: u64 = 3 * Mono::SECOND;

/// Most default checks that are kept of one proxy: one for each protocol, in a thousand tags.
const MAX_DEFAULT_CHECKS: usize = 4096;

/// Another proxy.
#[derive(Clone, Debug, Default)]
struct Peer {
    /// When all that it had to say was said last; `None`: not on this connection.
    beat: Option<Mono>,
    votes: BTreeMap<BackendId, Verdict>,
    /// Backends that do not greet it, and that it sees work.
    alive: BTreeSet<BackendId>,
    /// When the proxy last had a backend in `alive`, on any connection. Its vote against the backend withdraws that.
    last_alive: BTreeMap<BackendId, Mono>,
    /// The protocols of the proxy's sessions at each backend.
    sessions: BTreeMap<BackendId, BTreeSet<String>>,
    /// The backends whose sessions the proxy probes.
    probing: BTreeSet<BackendId>,
    fence_delays: BTreeMap<BackendId, Option<FenceDelay>>,
    /// Since when the proxy has said on this connection that it cannot lead.
    unfit_since: Option<Mono>,
    neighbours: Vec<(MemberId, bool)>,
    /// The proxy has said that it checks and acts.
    acts: bool,
    /// The proxy has said that it is no witness.
    has_clients: bool,
    /// Whether the proxy has a fence command, as it said last on any connection.
    has_fence_command: bool,
    /// The proxy's default checks, until the beat that completes them.
    arriving_checks: Option<Vec<DefaultCheck>>,
}

/// A proxy whose votes count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Voter {
    /// The proxy's id.
    pub id: MemberId,
    /// The proxy has checks, and orders what follows from them.
    pub acts: bool,
    /// The proxy has both neighbours, a quorum, and a route to the backends.
    pub can_lead: bool,
    /// The proxy acts, and has a fence command.
    pub has_fence_command: bool,
}

impl Peer {
    /// A proxy that has just been greeted has seen life too, while the others' last probes have failed. So its last
    /// sign stands until its own check is down without one.
    fn renew_signs_of_life(&mut self, now: Mono) {
        self.last_alive.retain(|backend, _| {
            let vote = self.votes.get(backend);
            !matches!(vote, Some(Verdict::Failed | Verdict::NotAccepting))
        });
        let alive = self.alive.iter().map(|backend| (*backend, now));
        self.last_alive.extend(alive);
    }
}

/// The votes of all other proxies.
#[derive(Clone, Debug, Default)]
pub struct Votes {
    peers: BTreeMap<MemberId, Peer>,
    /// What each has said last, on whichever connection.
    default_checks: BTreeMap<MemberId, Vec<DefaultCheck>>,
    /// When each proxy last greeted with a version that is refused.
    too_old: BTreeMap<MemberId, Mono>,
}

/// How many proxies say what.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// Votes that the backend has failed.
    pub failed: u32,
    /// Votes that the backend is good.
    pub good: u32,
    /// The votes that the backend works, but is not accepting.
    pub not_accepting: u32,
}

impl Votes {
    /// Checks the minor version with which a proxy of the ring has greeted, on a connection in either direction.
    ///
    /// # Errors
    /// [`HealthError::TooOld`]: the connection must be closed.
    pub fn admit(&mut self, proxy: MemberId, minor: u32, now: Mono) -> Result<(), HealthError> {
        if minor < OLDEST_MINOR {
            self.too_old.insert(proxy, now);
            return Err(HealthError::TooOld);
        }
        self.too_old.remove(&proxy);
        Ok(())
    }

    /// The proxies that [`Votes::admit`] refuses. All are dialled every 2 s, so one that has stopped drops out.
    pub fn too_old(&self, now: Mono) -> impl Iterator<Item = MemberId> {
        let refused = self.too_old.iter();
        refused.filter_map(move |(id, at)| (now.since(*at) < FRESH).then_some(*id))
    }

    /// A proxy has said something.
    pub fn heard(&mut self, from: MemberId, line: &Line, now: Mono) {
        let peer = self.peers.entry(from).or_default();
        match line {
            Line::Hello { .. } => {
                *peer = Peer {
                    has_fence_command: peer.has_fence_command,
                    last_alive: std::mem::take(&mut peer.last_alive),
                    ..Peer::default()
                }
            }
            Line::Vote {
                backend, verdict, ..
            } => {
                if peer.votes.len() < MAX_BACKENDS || peer.votes.contains_key(backend) {
                    peer.votes.insert(*backend, *verdict);
                }
            }
            Line::Alive(backend, true) if peer.votes.contains_key(backend) => {
                peer.alive.insert(*backend);
            }
            Line::Alive(backend, _) => {
                peer.alive.remove(backend);
            }
            Line::Sessions(backend, protocols) => {
                if peer.votes.contains_key(backend) {
                    peer.sessions.insert(*backend, protocols.clone());
                }
            }
            Line::Probing(backend, true) if peer.votes.contains_key(backend) => {
                peer.probing.insert(*backend);
            }
            Line::Probing(backend, _) => {
                peer.probing.remove(backend);
            }
            Line::FenceDelay(backend, delay) => {
                if peer.fence_delays.len() < MAX_BACKENDS || peer.fence_delays.contains_key(backend)
                {
                    peer.fence_delays.insert(*backend, *delay);
                }
            }
            Line::Gone(backend) => {
                peer.probing.remove(backend);
                peer.fence_delays.remove(backend);
                peer.sessions.remove(backend);
                peer.votes.remove(backend);
                peer.alive.remove(backend);
                peer.last_alive.remove(backend);
            }
            Line::Ring { joined, neighbours } => {
                peer.unfit_since = peer.unfit_since.or(Some(now)).filter(|_| !joined);
                peer.neighbours.clone_from(neighbours);
            }
            Line::Acts(acts) => peer.acts = *acts,
            Line::HasClients(has_clients) => peer.has_clients = *has_clients,
            Line::HasFenceCommand(has_command) => peer.has_fence_command = *has_command,
            Line::Checks => peer.arriving_checks = Some(Vec::new()),
            Line::Check(check) => {
                let checks = peer.arriving_checks.as_mut();
                if let Some(checks) = checks.filter(|checks| checks.len() < MAX_DEFAULT_CHECKS) {
                    checks.push(check.clone());
                }
            }
            Line::Beat(_) => {
                peer.beat = Some(now);
                peer.renew_signs_of_life(now);
                if let Some(checks) = peer.arriving_checks.take() {
                    self.default_checks.insert(from, checks);
                }
            }
            Line::Mark(_) | Line::FenceLock(_) | Line::FenceResult(_) | Line::Heard(_) => {}
        }
    }

    /// A proxy's connection has ended. It stays known as a voter.
    pub fn lost(&mut self, from: MemberId) {
        if let Some(peer) = self.peers.get_mut(&from) {
            *peer = Peer {
                has_fence_command: peer.has_fence_command,
                last_alive: std::mem::take(&mut peer.last_alive),
                ..Peer::default()
            };
        }
    }

    /// Proxies that have been removed from the ring do not count any more.
    pub fn forget_strangers(&mut self, proxies: &BTreeSet<MemberId>) {
        self.peers.retain(|id, _| proxies.contains(id));
        self.default_checks.retain(|id, _| proxies.contains(id));
        self.too_old.retain(|id, _| proxies.contains(id));
    }

    /// The default checks of the lowest proxy that has any, if possible of one that is heard. They outlast its
    /// connection: a witness is needed most while a proxy is down.
    pub fn default_checks(&self, now: Mono) -> &[DefaultCheck] {
        let heard = self
            .fresh(now)
            .filter_map(|(id, _)| self.default_checks.get(&id));
        let mut all = heard.chain(self.default_checks.values());
        all.find(|checks| !checks.is_empty())
            .map_or(&[], Vec::as_slice)
    }

    fn fresh(&self, now: Mono) -> impl Iterator<Item = (MemberId, &Peer)> {
        let is_fresh = move |peer: &Peer| peer.beat.is_some_and(|at| now.since(at) < FRESH);
        self.peers
            .iter()
            .filter(move |(_, peer)| is_fresh(peer))
            .map(|(id, peer)| (*id, peer))
    }

    /// Proxies whose votes count now.
    pub fn voters(&self, now: Mono) -> impl Iterator<Item = Voter> {
        self.fresh(now).map(move |(id, peer)| Voter {
            id,
            acts: peer.acts,
            can_lead: peer
                .unfit_since
                .is_none_or(|since| now.since(since) < TAKEOVER_DELAY),
            has_fence_command: peer.has_fence_command,
        })
    }

    /// Whether another proxy of the ring has a fence command, or had one when it was last heard.
    pub fn any_has_fence_command(&self) -> bool {
        self.peers.values().any(|peer| peer.has_fence_command)
    }

    /// Proxies that have voted, and have said nothing for `limit` nanoseconds or are no longer connected.
    pub fn silent(&self, limit: u64, now: Mono) -> impl Iterator<Item = MemberId> {
        let is_silent = move |peer: &Peer| peer.beat.is_none_or(|at| now.since(at) >= limit);
        let silent = self.peers.iter().filter(move |(_, peer)| is_silent(peer));
        silent.map(|(id, _)| *id)
    }

    /// Whether a proxy has ever voted, in the life of this process.
    pub fn has_voted(&self, id: MemberId) -> bool {
        self.peers.contains_key(&id)
    }

    /// What those whose votes count say of a backend.
    pub fn tally(&self, backend: BackendId, now: Mono) -> Tally {
        let mut tally = Tally::default();
        for (_, vote) in self.on(backend, now) {
            tally.add(vote);
        }
        tally
    }

    /// The vote on a backend of each proxy whose votes count.
    pub fn on(&self, backend: BackendId, now: Mono) -> impl Iterator<Item = (MemberId, Verdict)> {
        self.fresh(now)
            .map(move |(id, peer)| (id, peer.votes.get(&backend).copied().unwrap_or_default()))
    }

    /// Whether a proxy whose votes count sees a backend work that does not greet it. The word of one that has been
    /// greeted since, or has fallen silent as in an upgrade, lasts for `grace` nanoseconds.
    pub fn any_sees_life(&self, backend: BackendId, grace: u64, now: Mono) -> bool {
        let peers = self.peers.values();
        let mut signs = peers.filter_map(|peer| peer.last_alive.get(&backend));
        self.fresh(now)
            .any(|(_, peer)| peer.alive.contains(&backend))
            || signs.any(|at| now.since(*at) < grace)
    }

    /// Whether a proxy whose votes count has sessions at a backend in a protocol that `matters`.
    pub fn any_has_sessions(
        &self,
        backend: BackendId,
        matters: impl Fn(&str) -> bool,
        now: Mono,
    ) -> bool {
        self.fresh(now).any(|(_, peer)| {
            let mut protocols = peer.sessions.get(&backend).into_iter().flatten();
            protocols.any(|protocol| matters(protocol))
        })
    }

    /// Whether a proxy whose votes count probes its sessions at a backend.
    pub fn any_probes_sessions(&self, backend: BackendId, now: Mono) -> bool {
        self.fresh(now)
            .any(|(_, peer)| peer.probing.contains(&backend))
    }

    /// For each proxy that votes `failed`, its delay of the fence command.
    pub fn fence_delays(
        &self,
        backend: BackendId,
        now: Mono,
    ) -> impl Iterator<Item = Option<FenceDelay>> {
        self.fresh(now)
            .filter(move |(_, peer)| peer.votes.get(&backend) == Some(&Verdict::Failed))
            .map(move |(_, peer)| *peer.fence_delays.get(&backend)?)
    }

    /// For each proxy whose votes count: its neighbours, and whether they have said that they are Homing.
    pub fn neighbours(&self, now: Mono) -> impl Iterator<Item = &[(MemberId, bool)]> {
        self.fresh(now).map(|(_, peer)| &peer.neighbours[..])
    }

    /// Whether most of `all` proxies find some backend good, and one of them is no witness.
    pub fn majority_reaches_backends(&self, all: usize, now: Mono) -> bool {
        let reaches = |peer: &&Peer| peer.votes.values().any(|vote| *vote == Verdict::Good);
        let reaching = Vec::from_iter(self.fresh(now).map(|(_, peer)| peer).filter(reaches));
        2 * reaching.len() > all && reaching.iter().any(|peer| peer.has_clients)
    }
}

impl Tally {
    /// Whether anybody says anything.
    pub fn is_any(self) -> bool {
        self.failed + self.good + self.not_accepting > 0
    }

    /// Counts one vote.
    pub fn add(&mut self, verdict: Verdict) {
        match verdict {
            Verdict::Failed => self.failed += 1,
            Verdict::Good => self.good += 1,
            Verdict::NotAccepting => self.not_accepting += 1,
            Verdict::Unknown => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proxy(n: u8) -> MemberId {
        MemberId::new([10, 0, 0, n].into(), 9090)
    }

    fn vote(verdict: Verdict) -> Line {
        Line::Vote {
            backend: [10, 1, 0, 1].into(),
            verdict,
            since: 0,
            why: String::new(),
        }
    }

    #[test]
    fn a_vote_counts_from_the_first_beat_until_five_seconds_after_the_last() {
        let mut votes = Votes::default();
        let backend = [10, 1, 0, 1].into();
        let failed = Tally {
            failed: 1,
            ..Tally::default()
        };
        votes.heard(proxy(1), &vote(Verdict::Failed), Mono(0));
        assert_eq!(
            votes.tally(backend, Mono(0)),
            Tally::default(),
            "it has not said all yet"
        );
        votes.heard(proxy(1), &Line::Beat(1), Mono(10));
        assert_eq!(votes.tally(backend, Mono(10)), failed);
        assert_eq!(votes.tally(backend, Mono(9 + FRESH)), failed);
        let silent = |votes: &Votes, now| votes.silent(FRESH, Mono(now)).collect::<Vec<_>>();
        assert_eq!(silent(&votes, 9 + FRESH), []);
        assert_eq!(silent(&votes, 10 + FRESH), [proxy(1)]);
        assert_eq!(votes.tally(backend, Mono(10 + FRESH)), Tally::default());
        votes.heard(proxy(1), &Line::Beat(2), Mono(11 + FRESH));
        assert_eq!(votes.tally(backend, Mono(11 + FRESH)), failed);
        votes.lost(proxy(1));
        assert_eq!(votes.tally(backend, Mono(11 + FRESH)), Tally::default());
        assert!(votes.has_voted(proxy(1)));
        votes.forget_strangers(&BTreeSet::new());
        assert!(!votes.has_voted(proxy(1)));
    }

    #[test]
    fn default_checks_count_when_they_are_complete_and_outlast_their_proxy() {
        let check = |port| DefaultCheck {
            protocol: "pop3".to_owned(),
            port,
            tls: homing_wire::health::CheckTls::No,
            haproxy: false,
            tag: None,
        };
        let mut votes = Votes::default();
        let mut hear = |from, lines: &[Line]| {
            for line in lines {
                votes.heard(proxy(from), line, Mono(0));
            }
            Vec::from_iter(votes.default_checks(Mono(0)).iter().map(|check| check.port))
        };
        assert!(hear(2, &[Line::Checks, Line::Check(check(110))]).is_empty());
        assert_eq!(
            hear(2, &[Line::Check(check(995)), Line::Beat(1)]),
            [110, 995]
        );
        assert_eq!(hear(1, &[Line::Checks, Line::Beat(1)]), [110, 995]);
        assert_eq!(
            hear(2, &[Line::Checks, Line::Check(check(1)), Line::Beat(2)]),
            [1]
        );
        assert_eq!(
            hear(3, &[Line::Checks, Line::Check(check(3)), Line::Beat(1)]),
            [1]
        );
        votes.lost(proxy(2));
        assert_eq!(votes.default_checks(Mono(0)), [check(3)]);
        votes.lost(proxy(3));
        assert_eq!(votes.default_checks(Mono(0)), [check(1)]);
    }

    #[test]
    fn a_proxy_that_is_too_old_is_named_until_it_is_upgraded_stopped_or_removed() {
        let mut votes = Votes::default();
        for n in 1..=3 {
            let admitted = votes.admit(proxy(n), OLDEST_MINOR - 1, Mono(0));
            assert_eq!(admitted, Err(HealthError::TooOld));
        }
        let too_old = |votes: &Votes, now| Vec::from_iter(votes.too_old(Mono(now)));
        assert_eq!(too_old(&votes, 0), [1, 2, 3].map(proxy));
        assert_eq!(votes.admit(proxy(1), OLDEST_MINOR, Mono(0)), Ok(()));
        votes.forget_strangers(&[proxy(1), proxy(3)].into());
        assert_eq!(too_old(&votes, FRESH - 1), [proxy(3)]);
        assert_eq!(too_old(&votes, FRESH), []);
    }

    #[test]
    fn a_new_connection_begins_anew() {
        let mut votes = Votes::default();
        let backend = [10, 1, 0, 1].into();
        let hello = Line::Hello {
            minor: OLDEST_MINOR,
            me: proxy(1),
        };
        for line in [
            hello.clone(),
            vote(Verdict::Failed),
            Line::Beat(0),
            hello,
            Line::Beat(0),
        ] {
            votes.heard(proxy(1), &line, Mono(0));
        }
        assert_eq!(votes.tally(backend, Mono(0)), Tally::default());
        votes.heard(proxy(1), &vote(Verdict::Good), Mono(0));
        assert_eq!(
            votes.tally(backend, Mono(0)),
            Tally {
                good: 1,
                ..Tally::default()
            }
        );
        votes.heard(proxy(1), &Line::Gone(backend), Mono(0));
        assert_eq!(votes.tally(backend, Mono(0)), Tally::default());
    }
}
