//! Consistent hashing of users over backends (docs/protocol/placement.md, hash ring).
//!
//! A ring is built once, whenever the backend list changes, and then only read. The points of backends that have not
//! changed are taken from the one before: MD5 of all takes most of the time.

use md5::{Digest, Md5};

use super::ip_text::ip_order;
use super::{BackendSlot, UserHash};
use homing_wire::identity::BackendId;

/// The virtual nodes of one tag's usable backends.
///
/// Six bytes a point, and about four bytes more for the jump table that makes a lookup a short walk
/// instead of a full binary search.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HashRing {
    /// The points of the ring: ascending, without duplicates.
    points: Box<[u32]>,
    /// Points that another backend, or the same one, has in `points`. For the next ring; nearly always empty.
    shadowed: Box<[(u32, BackendSlot)]>,
    /// `slots[i]` serves the hashes above `points[i - 1]` up to `points[i]`.
    slots: Box<[BackendSlot]>,
    /// Where Dovecot's search ends on a point that several backends share, when that is another
    /// backend than the one in `slots`. Ascending; nearly always empty.
    collisions: Box<[(u32, BackendSlot)]>,
    /// `jumps[h >> shift]` is the first index whose point is not below the bucket of `h`. One entry
    /// more than there are buckets.
    jumps: Box<[u32]>,
    /// 32 minus the binary logarithm of the number of buckets, 1..=31.
    shift: u32,
}

/// What of a backend its tag's ring depends on: address, virtual nodes, slot.
pub type Usable = (BackendId, u32, BackendSlot);

/// A point while the ring is built.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Node {
    point: u32,
    /// Place of the backend in address order: equal points are sorted by it.
    rank: u32,
}

impl HashRing {
    /// Builds the ring of one tag from its usable backends: address, virtual nodes, slot. The order
    /// of `backends` does not matter. The caller leaves out what is down and bounds the sum of the
    /// virtual nodes ([`super::backends::MAX_POINTS`]), to which time and memory are proportional.
    pub fn build(backends: impl Iterator<Item = Usable>) -> HashRing {
        let mut backends: Vec<_> = backends.collect();
        backends.sort_by(|a, b| ip_order(a.0, b.0));
        HashRing::default().changed(&[], &backends)
    }

    /// The ring of `after`, where this one is that of `before`; both in the order of their addresses.
    pub fn changed(&self, before: &[Usable], after: &[Usable]) -> HashRing {
        let stay = ranks_of_same(before, after);
        let total = after.iter().map(|(_, weight, _)| *weight as usize).sum();
        let mut nodes = Vec::new();
        let is_new =
            |rank: usize| stay.get(usize::from(after[rank].2.0)) != Some(&Some(rank as u32));
        for (rank, (backend, weight, _)) in
            after.iter().enumerate().filter(|(rank, _)| is_new(*rank))
        {
            let label = backend.wire_text();
            let rank = rank as u32;
            nodes.extend((0..*weight).map(|i| Node {
                point: point(&label, i),
                rank,
            }));
        }
        let stays = |(point, slot): (u32, BackendSlot)| {
            let rank = (*stay.get(usize::from(slot.0))?)?;
            Some(Node { point, rank })
        };
        nodes.extend(self.shadowed.iter().copied().filter_map(stays));
        nodes.sort_unstable();
        let old = self.iter().filter_map(stays);
        HashRing::of(merged(old, nodes, total), after)
    }

    /// Builds the ring from all nodes in their order.
    fn of(mut nodes: Vec<Node>, backends: &[Usable]) -> HashRing {
        let slot_of = |node: &Node| backends[node.rank as usize].2;
        let collisions = collisions(&nodes, slot_of);
        let equal = nodes.chunk_by(|a, b| a.point == b.point);
        let shadowed = equal.flat_map(|equal| &equal[1..]);
        let shadowed = shadowed.map(|node| (node.point, slot_of(node))).collect();
        // Stable: keeps the first of equal points, the backend with the lowest address.
        nodes.dedup_by_key(|node| node.point);
        let points: Box<[u32]> = nodes.iter().map(|node| node.point).collect();
        let (jumps, shift) = jump_table(&points);
        HashRing {
            slots: nodes.iter().map(slot_of).collect(),
            points,
            shadowed,
            collisions,
            jumps,
            shift,
        }
    }

    /// The backend a new user with this hash goes to. `None`: the ring is empty.
    #[inline]
    pub fn lookup(&self, hash: UserHash) -> Option<BackendSlot> {
        let first = *self.slots.first()?;
        let UserHash(hash) = hash;
        let bucket = (hash >> self.shift) as usize;
        let (from, to) = (self.jumps[bucket] as usize, self.jumps[bucket + 1] as usize);
        let index = from + self.points[from..to].partition_point(|point| *point < hash);
        if !self.collisions.is_empty()
            && let Ok(i) = self
                .collisions
                .binary_search_by_key(&hash, |(point, _)| *point)
        {
            return Some(self.collisions[i].1);
        }
        // Past the last point the ring begins again.
        Some(self.slots.get(index).copied().unwrap_or(first))
    }

    /// Number of different points.
    pub fn len(&self) -> usize {
        self.points.len()
    }

    /// True if no backend is usable: every lookup gives `None`.
    pub fn is_empty(&self) -> bool {
        self.points.is_empty()
    }

    /// The points, ascending, each with the backend that serves the hashes just below it.
    pub fn iter(&self) -> impl Iterator<Item = (u32, BackendSlot)> + '_ {
        self.points.iter().copied().zip(self.slots.iter().copied())
    }
}

/// By slot, the place in `after` of each backend that is in `before` as well, and has not changed.
fn ranks_of_same(before: &[Usable], after: &[Usable]) -> Vec<Option<u32>> {
    let slots = before.iter().map(|it| usize::from(it.2.0) + 1).max();
    let mut known = vec![None; slots.unwrap_or(0)];
    for usable in before {
        known[usize::from(usable.2.0)] = Some(usable);
    }
    let mut ranks = vec![None; known.len()];
    for (rank, usable) in after.iter().enumerate() {
        let slot = usize::from(usable.2.0);
        if known.get(slot) == Some(&Some(usable)) {
            ranks[slot] = Some(rank as u32);
        }
    }
    ranks
}

/// Merges two sorted lists of nodes; `total`: how many they are together.
fn merged(old: impl Iterator<Item = Node>, new: Vec<Node>, total: usize) -> Vec<Node> {
    let mut all = Vec::with_capacity(total);
    let mut new = new.into_iter().peekable();
    for node in old {
        while let Some(before) = new.next_if(|it| *it < node) {
            all.push(before);
        }
        all.push(node);
    }
    all.extend(new);
    all
}

/// Point of a backend's virtual node `index`: the first 32 bits of MD5 over `address-index`.
fn point(label: &str, index: u32) -> u32 {
    #[cfg(test)]
    tests::COMPUTED.set(tests::COMPUTED.get() + 1);
    let mut digits = [0; 10];
    let mut first = digits.len();
    let mut rest = index;
    loop {
        first -= 1;
        digits[first] = b'0' + (rest % 10) as u8;
        rest /= 10;
        if rest == 0 {
            break;
        }
    }
    let digest = Md5::new()
        .chain_update(label.as_bytes())
        .chain_update(b"-")
        .chain_update(&digits[first..])
        .finalize();
    u32::from_be_bytes([digest[0], digest[1], digest[2], digest[3]])
}

/// The points that several backends share and for which the search below ends on another backend
/// than the one with the lowest address.
///
/// Which of the equal points a proxy answers with, for a hash equal to them, follows from how it
/// halves the list; that is decided here once, so that lookups are free to search differently.
fn collisions(nodes: &[Node], slot_of: impl Fn(&Node) -> BackendSlot) -> Box<[(u32, BackendSlot)]> {
    nodes
        .chunk_by(|a, b| a.point == b.point)
        .filter(|equal| equal.len() > 1)
        .filter_map(|equal| {
            let point = equal[0].point;
            let hit = slot_of(&nodes[halving_search(nodes, point)?]);
            (hit != slot_of(&equal[0])).then_some((point, hit))
        })
        .collect()
}

/// The index at which Dovecot's binary search meets `point`; `None` if there is no such point.
fn halving_search(nodes: &[Node], point: u32) -> Option<usize> {
    let (mut low, mut high) = (0, nodes.len());
    while low < high {
        let middle = (low + high) / 2;
        match point.cmp(&nodes[middle].point) {
            std::cmp::Ordering::Greater => low = middle + 1,
            std::cmp::Ordering::Less => high = middle,
            std::cmp::Ordering::Equal => return Some(middle),
        }
    }
    None
}

/// About one bucket for every point: MD5 spreads the points evenly, so a lookup compares with one or
/// two of them. At least two buckets, because a shift by 32 is not defined; at most 2^22 (16 MiB).
fn jump_table(points: &[u32]) -> (Box<[u32]>, u32) {
    if points.is_empty() {
        return (Box::default(), 0);
    }
    let bits = points
        .len()
        .next_power_of_two()
        .trailing_zeros()
        .clamp(1, 22);
    let shift = 32 - bits;
    let mut jumps = Vec::with_capacity((1 << bits) + 1);
    let mut index = 0;
    for bucket in 0..1u64 << bits {
        while index < points.len() && u64::from(points[index]) < bucket << shift {
            index += 1;
        }
        jumps.push(index as u32);
    }
    jumps.push(points.len() as u32);
    (jumps.into(), shift)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::net::IpAddr;

    use super::*;
    use proptest::prelude::*;

    thread_local! {
        /// How many points this thread has computed.
        pub(super) static COMPUTED: Cell<usize> = const { Cell::new(0) };
    }

    /// The definition, word by word: all points in order, halving search, wrap.
    struct Naive {
        nodes: Vec<Node>,
        slots: Vec<BackendSlot>,
    }

    impl Naive {
        fn new(backends: &[(BackendId, u32, BackendSlot)]) -> Naive {
            let mut backends = backends.to_vec();
            backends.sort_by(|a, b| ip_order(a.0, b.0));
            let mut nodes = Vec::new();
            for (rank, (backend, weight, _)) in backends.iter().enumerate() {
                for i in 0..*weight {
                    let digest = Md5::digest(format!("{}-{i}", backend.wire_text()));
                    let point = u32::from_be_bytes(digest[..4].try_into().expect("four bytes"));
                    nodes.push(Node {
                        point,
                        rank: rank as u32,
                    });
                }
            }
            nodes.sort();
            Naive {
                nodes,
                slots: backends.iter().map(|b| b.2).collect(),
            }
        }

        fn lookup(&self, hash: u32) -> Option<BackendSlot> {
            let above = self.nodes.iter().position(|node| node.point >= hash);
            let index = halving_search(&self.nodes, hash).or(above);
            let node = self.nodes.get(index.unwrap_or(0))?;
            Some(self.slots[node.rank as usize])
        }
    }

    fn ring(backends: &[(BackendId, u32, BackendSlot)]) -> HashRing {
        HashRing::build(backends.iter().copied())
    }

    #[test]
    fn an_empty_ring_has_no_backend() {
        let backend = BackendId::from([10, 0, 0, 1]);
        for ring in [
            ring(&[]),
            ring(&[(backend, 0, BackendSlot(1))]),
            HashRing::default(),
        ] {
            assert!(ring.is_empty());
            assert_eq!(ring.lookup(UserHash(1)), None);
        }
    }

    #[test]
    fn one_point_serves_everybody() {
        let ring = ring(&[(BackendId::from([10, 0, 0, 1]), 1, BackendSlot(7))]);
        for hash in [1, 0x3c78_9421, 0x3c78_9422, u32::MAX] {
            assert_eq!(ring.lookup(UserHash(hash)), Some(BackendSlot(7)));
        }
        assert_eq!(
            ring.iter().collect::<Vec<_>>(),
            [(0x3c78_9421, BackendSlot(7))]
        );
    }

    #[test]
    fn a_change_computes_the_points_of_what_has_changed() {
        let usable = |n: u16| (BackendId::from([10, 0, 3, n as u8]), 100, BackendSlot(n));
        let mut backends: Vec<_> = (0..200).map(usable).collect();
        let mut ring = ring(&backends);
        COMPUTED.set(0);
        for place in 0..200 {
            let before = backends.clone();
            backends[place].1 = 50;
            ring = ring.changed(&before, &backends);
        }
        assert_eq!(COMPUTED.get(), 200 * 50);
        assert_eq!(ring.len(), 200 * 50);
    }

    #[test]
    fn equal_points_survive_the_backends_that_hid_them() {
        let backends: Vec<Usable> = (0..3)
            .map(|n| (BackendId::from([10, 0, 0, n as u8]), 2, BackendSlot(n)))
            .collect();
        let nodes = |all: &[(u32, u32)]| {
            let nodes = all.iter().map(|&(point, rank)| Node { point, rank });
            nodes.collect::<Vec<_>>()
        };
        let all = nodes(&[(5, 0), (5, 1), (5, 2), (9, 0), (9, 1), (9, 2)]);
        let ring = HashRing::of(all, &backends);
        assert_eq!(ring.changed(&backends, &backends), ring);
        let without_first = ring.changed(&backends, &backends[1..]);
        let rest = nodes(&[(5, 0), (5, 1), (9, 0), (9, 1)]);
        assert_eq!(without_first, HashRing::of(rest, &backends[1..]));
        assert_eq!(without_first.slots[0], BackendSlot(1));
    }

    fn any_backends() -> impl Strategy<Value = Vec<(BackendId, u32, BackendSlot)>> {
        prop::collection::btree_map(any::<IpAddr>().prop_map(BackendId::new), 0..60u32, 0..12)
            .prop_map(|map| {
                let numbered = map.into_iter().enumerate();
                numbered
                    .map(|(i, (backend, weight))| (backend, weight, BackendSlot(i as u16)))
                    .collect()
            })
    }

    proptest! {
        #[test]
        fn lookup_agrees_with_the_definition(
            backends in any_backends(),
            hashes in prop::collection::vec(any::<u32>(), 20),
        ) {
            let (ring, naive) = (ring(&backends), Naive::new(&backends));
            let near = ring.points.iter().flat_map(|p| [p.wrapping_sub(1), *p, p.wrapping_add(1)]);
            for hash in near.chain(hashes).chain([1, u32::MAX]) {
                prop_assert_eq!(ring.lookup(UserHash(hash)), naive.lookup(hash), "{}", hash);
            }
        }

        #[test]
        fn a_changed_ring_is_that_of_the_new_backends(
            mut before in any_backends(),
            changes in prop::collection::vec(0..4u8, 12),
            added in any_backends(),
        ) {
            before.sort_by(|a, b| ip_order(a.0, b.0));
            let mut after: Vec<Usable> = Vec::new();
            for (&(backend, weight, slot), change) in before.iter().zip(&changes) {
                match change {
                    0 => {}
                    1 => after.push((backend, weight / 2, slot)),
                    _ => after.push((backend, weight, slot)),
                }
            }
            let free = (0..).map(BackendSlot).filter(|slot| after.iter().all(|it| it.2 != *slot));
            let free: Vec<_> = free.take(added.len()).collect();
            let fresh = added.iter().filter(|it| before.iter().all(|other| other.0 != it.0));
            let fresh: Vec<_> = fresh.zip(free).map(|(it, slot)| (it.0, it.1, slot)).collect();
            after.extend(fresh);
            after.sort_by(|a, b| ip_order(a.0, b.0));
            prop_assert_eq!(ring(&before).changed(&before, &after), ring(&after));
        }

        #[test]
        fn the_order_of_backends_does_not_matter(backends in any_backends()) {
            let mut reversed = backends.clone();
            reversed.reverse();
            prop_assert_eq!(ring(&backends), ring(&reversed));
        }

        #[test]
        fn taking_a_backend_away_moves_only_its_users(
            backends in any_backends(),
            hash: u32,
        ) {
            let before = ring(&backends).lookup(UserHash(hash));
            let others: Vec<_> = backends.iter().copied().skip(1).collect();
            if before.is_some() && before != backends.first().map(|b| b.2) {
                prop_assert_eq!(ring(&others).lookup(UserHash(hash)), before);
            }
        }
    }
}
