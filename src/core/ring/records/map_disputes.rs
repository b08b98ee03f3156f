//! What is left of a dispute about user maps when the other proxy has gone (docs/protocol/ring-extensions.md, homes).
//!
//! While it is there, each login asks it. So that its stop settles nothing, neighbours whose maps differ tell each other
//! a checksum for each group of names. The users of the groups that differ are refused until it is back.

use std::collections::BTreeMap;

use crate::homes::{MapAgreement, OpenDispute};
use crate::ring::mesh::PeerConnection;
use crate::ring::tier::TierState;
use homing_wire::ring::{Command, HomeSums, MemberId, SumsOf};

/// The checksums of this proxy's map file, and of its neighbours' since they differed.
#[derive(Debug, Default)]
pub(super) struct MapDisputes {
    /// The checksums of this proxy's map. Empty without a map file.
    own: Vec<u64>,
    /// Each neighbour's checksums, by group.
    theirs: BTreeMap<MemberId, BTreeMap<usize, u64>>,
}

impl MapDisputes {
    pub fn set_own(&mut self, sums: Vec<u64>) {
        self.own = sums;
    }

    /// All proxies have the same map, or an operator has confirmed this one's.
    pub fn settle(&mut self) {
        self.theirs.clear();
    }

    /// Whether a difference from this neighbour's map would outlast its loss.
    pub fn has_sums_of(&self, neighbour: MemberId) -> bool {
        self.theirs.contains_key(&neighbour)
    }

    /// HOME-SUMS of a neighbour's map.
    pub fn sums_received(&mut self, sender: MemberId, sums: &HomeSums) {
        self.theirs
            .entry(sender)
            .or_default()
            .extend(sums.by_group());
    }

    /// Tells the neighbours of the map with this digest while maps differ. Those that were told learn of each change.
    pub fn tell_neighbours(&self, digest: u64, tier: &mut TierState) {
        let differ = matches!(tier.homes().maps, MapAgreement::Differ(_));
        let is_due = |peer: &PeerConnection| {
            let told = peer.exchange().map_digest;
            peer.is_established() && told.map_or(differ, |told| told != digest)
        };
        if self.own.is_empty() || !tier.mesh.has_connection(is_due) {
            return;
        }
        for id in tier.mesh.connection_ids(is_due) {
            for line in HomeSums::lines(SumsOf::Map, &self.own) {
                tier.mesh.send(id, &Command::HomeSums(line));
            }
            if let Some(exchange) = tier.mesh.exchange_mut(id) {
                exchange.map_digest = Some(digest);
            }
        }
    }

    /// The groups in which missing proxies differed. Later changes of this proxy's map add none.
    pub fn open_dispute(&mut self, tier: &TierState) -> Option<OpenDispute> {
        let is_present = |member: MemberId| {
            tier.mesh
                .has_connection(|peer| peer.member() == Some(member) && peer.is_established())
        };
        self.theirs.retain(|member, sums| {
            if !is_present(*member) {
                sums.retain(|group, sum| self.own.get(*group).is_some_and(|own| own != sum));
            }
            !sums.is_empty() && tier.mesh.is_listed(*member)
        });
        let missing = self
            .theirs
            .iter()
            .filter(|(member, _)| !is_present(**member));
        let (first, _) = missing.clone().next()?;
        let groups = missing.flat_map(|(_, sums)| sums.keys().copied());
        Some(OpenDispute::new(*first, groups))
    }
}
