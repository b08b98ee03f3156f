//! What one mail thread has counted: totals by backend, and the last half minute in slices.

use std::collections::{HashMap, VecDeque};
use std::net::IpAddr;

use ahash::RandomState;
use homing_core::Mono;
use homing_mail::penalty::network;
use homing_os::random;
use homing_wire::identity::BackendId;
use homing_wire::traffic::TrafficCounts;

use super::Party;
use super::heaviest::Heaviest;
use crate::registry::SessionProtocol;

const SLICE: u64 = 10 * Mono::SECOND;
/// The current slice and the two before it are the recent period.
const SLICES: u64 = 3;

type ByBackend = HashMap<(Option<BackendId>, SessionProtocol), TrafficCounts, RandomState>;

/// The start of the recent period. All threads cut their slices at the same moments.
pub(super) fn start_of_recent(now: Mono) -> Mono {
    Mono((now.0 / SLICE).saturating_sub(SLICES - 1) * SLICE)
}

#[derive(Debug)]
pub(super) struct Slice {
    start: Mono,
    /// The totals as they stood at `start`.
    totals_before: ByBackend,
    pub users: Heaviest<Box<[u8]>>,
    pub clients: Heaviest<IpAddr>,
}

#[derive(Debug)]
pub(super) struct ThreadTraffic {
    totals: ByBackend,
    /// The time slices, oldest first. A slice without traffic does not exist.
    slices: VecDeque<Slice>,
}

impl Default for ThreadTraffic {
    fn default() -> ThreadTraffic {
        ThreadTraffic {
            totals: HashMap::with_hasher(RandomState::with_seed(random::seed() as usize)),
            slices: VecDeque::new(),
        }
    }
}

impl ThreadTraffic {
    pub fn add(&mut self, party: &Party<'_>, counts: TrafficCounts, now: Mono) {
        if self
            .slices
            .back()
            .is_none_or(|slice| now.since(slice.start) >= SLICE)
        {
            self.begin_slice(now);
        }
        *self
            .totals
            .entry((party.backend, party.protocol))
            .or_default() += counts;
        if let Some(slice) = self.slices.back_mut() {
            slice.clients.add(&network(party.client), counts);
            if let Some(user) = party.user {
                slice.users.add(user, counts);
            }
        }
    }

    fn begin_slice(&mut self, now: Mono) {
        self.slices
            .retain(|slice| slice.start >= start_of_recent(now));
        self.slices.push_back(Slice {
            start: Mono(now.0 / SLICE * SLICE),
            totals_before: self.totals.clone(),
            users: Heaviest::new(self.totals.hasher().clone()),
            clients: Heaviest::new(self.totals.hasher().clone()),
        });
    }

    pub fn recent_slices(&self, now: Mono) -> impl Iterator<Item = &Slice> {
        self.slices
            .iter()
            .filter(move |slice| slice.start >= start_of_recent(now))
    }

    /// Calls `visit` for each backend and protocol, with its total and its recent counts.
    pub fn visit_backends(
        &self,
        now: Mono,
        mut visit: impl FnMut(Option<BackendId>, SessionProtocol, TrafficCounts, TrafficCounts),
    ) {
        let before = self
            .recent_slices(now)
            .next()
            .map_or(&self.totals, |slice| &slice.totals_before);
        for (key, &total) in &self.totals {
            let recent = total.since(before.get(key).copied().unwrap_or_default());
            visit(key.0, key.1, total, recent);
        }
    }

    pub fn retain_backends(&mut self, is_kept: impl Fn(BackendId) -> bool) {
        let earlier = self.slices.iter_mut().map(|slice| &mut slice.totals_before);
        for totals in earlier.chain([&mut self.totals]) {
            totals.retain(|(backend, _), _| backend.is_none_or(&is_kept));
        }
    }
}

#[test]
fn recent_counts_are_those_of_the_last_three_slices() {
    let mut traffic = ThreadTraffic::default();
    let party = Party {
        user: Some(b"ann"),
        client: [192, 0, 2, 1].into(),
        backend: Some([10, 0, 0, 1].into()),
        protocol: homing_mail::Protocol::Imap.into(),
    };
    let at = |seconds| Mono(seconds * Mono::SECOND);
    for (seconds, logins) in [(100, 1), (115, 10), (125, 100)] {
        traffic.add(
            &party,
            TrafficCounts {
                logins,
                ..TrafficCounts::default()
            },
            at(seconds),
        );
    }
    for (seconds, expected) in [(129, 111), (130, 110), (149, 100), (150, 0)] {
        let mut seen = Vec::new();
        traffic.visit_backends(at(seconds), |_, _, total, recent| {
            seen.push((total.logins, recent.logins))
        });
        assert_eq!(seen, [(111, expected)]);
        let users = traffic
            .recent_slices(at(seconds))
            .flat_map(|slice| slice.users.iter());
        assert_eq!(
            users.map(|(_, counts)| counts.logins).sum::<u64>(),
            expected
        );
    }
}
