//! What the ring shows of itself to other threads.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use super::drains::Draining;
use super::driver::VoteObstacle;
use super::leases::FencingStatus;
use super::rules::RulesStatus;
use crate::evidence::HeldUsers;
use crate::moves::Moving;
use crate::split::Split;
use crate::users::Entry;
use crate::{Mono, Wall};
use homing_wire::admin::DirectorRow;
use homing_wire::dns_name::DnsName;
use homing_wire::identity::BackendId;
use homing_wire::ring::MemberId;

/// What the ring knows of one user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Whereabouts {
    /// The user's entry; `None`: it is unknown.
    pub entry: Option<Entry>,
    /// Who placed the user, or moved it last; `None`: this proxy.
    pub decider: Option<MemberId>,
    /// The user's move, and for how many seconds it has been under way.
    pub moving: Option<(Moving, u64)>,
    /// The drain of its backend.
    pub drain: Option<Draining>,
}

/// The ring as this proxy sees it, for the health of backends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RingView {
    /// This proxy's id.
    pub me: MemberId,
    /// All proxies that are not removed, this one included.
    pub proxies: BTreeSet<MemberId>,
    /// Where each of `proxies` is now.
    pub locators: BTreeMap<MemberId, SocketAddr>,
    /// The DNS names of `proxies`. Empty in a ring of addresses.
    pub member_names: BTreeMap<MemberId, DnsName>,
    /// Our neighbours, and whether they have said that they are Homing.
    pub neighbours: Vec<(MemberId, bool)>,
    /// A neighbour is Dovecot's director or an earlier release, and drops the records of kinds that it does not know.
    pub has_older_neighbour: bool,
    /// When each neighbour has said something last.
    pub heard: Vec<(MemberId, Mono)>,
    /// Proxies that should be our neighbours, and are not: others have their places.
    pub skipped: BTreeSet<MemberId>,
    /// Proxies whose proxies refuse mail clients after `homing leave`, this one included.
    pub absent: BTreeSet<MemberId>,
    /// When the others will refuse our certificate. Only the driver knows it.
    pub certificate_expires: Option<Wall>,
    /// The ring has been complete.
    pub handshaked: bool,
    /// Both neighbours are there, or there are no other proxies.
    pub joined: bool,
    /// The right, if it is reached through other proxies.
    pub tunnel: Option<MemberId>,
    /// The state of fencing. `None`: fencing is off.
    pub fencing: Option<FencingStatus>,
    /// The proxies that this one does not reach, or that reject it.
    pub split: Split,
    /// With fencing in a ring of names: why this process gets no lease.
    pub vote_obstacle: Option<VoteObstacle>,
    /// Users whose moves have been held for more than [`crate::availability::LONG_WAIT`].
    pub overdue_moves: usize,
    /// The users whom a drain or a failover of this proxy cannot move. True: their backend is down.
    pub held_users: Vec<(HeldUsers, bool)>,
    /// New users go by the hash ring of a lost proxy, which has changed since. It names one backend that is the cause.
    pub held_hash_ring: Option<HeldUsers>,
    /// How the placement rules of other proxies differ.
    pub rules: RulesStatus,
    /// A neighbour whose `standby` settings differ.
    pub other_standbys: Option<MemberId>,
    /// Backends whose drain is under way or done, and was not cancelled.
    pub drained: BTreeSet<BackendId>,
    /// Host names of backends.
    pub names: BTreeMap<BackendId, String>,
}

impl RingView {
    /// The host on which a proxy is now. `None`: it is not in the list, or DNS has given no address yet.
    pub fn host_of(&self, proxy: MemberId) -> Option<IpAddr> {
        let locator = self.locators.get(&proxy)?;
        (!proxy.is_named() || *locator != proxy.default_locator()).then(|| locator.ip())
    }
}

/// The rows of DIRECTOR-LIST, in their order.
pub type Report = Vec<DirectorRow>;
