//! What a ring of names adds to the world: pods with an address and a volume, DNS, and one lease for each name.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::num::NonZeroU32;

use homing_core::ring::{Input, Permission};
use homing_wire::dns_name::DnsName;
use homing_wire::ring::{MemberId, ProcessToken, SavedVotes};

use crate::node::{Node, Process};
use crate::options::{MS, Options};
use crate::rng::Rng;
use crate::trace::say;
use crate::world::{At, Event, World};

const PORT: u16 = 9090;
/// Names that a ring may have.
pub const NAMES: usize = 5;
/// Each name has a node for its pod, and one for the successor of a pod that still runs.
const NODES_PER_NAME: usize = 2;

/// A named proxy's place.
#[derive(Clone, Debug)]
pub struct ProxyPod {
    /// The pod's address. `None`: it has given its address back.
    pub address: Option<IpAddr>,
    /// The proxy's `director_servers`.
    pub list: Vec<MemberId>,
    /// What its volume holds.
    pub volume: Option<SavedVotes>,
    /// The serial of that, within the present process.
    pub written: u64,
}

fn name(number: usize) -> DnsName {
    format!("homing-{number}.ring.test").parse().unwrap()
}

pub fn member(number: usize) -> MemberId {
    MemberId::of_name(&name(number), PORT)
}

impl World {
    /// A world in which no pod runs yet, and nothing happens by itself but logins.
    pub fn of_names(options: Options, rng: Rng, more: Rng, print: bool) -> World {
        let options = Options {
            named: true,
            proxies: NAMES * NODES_PER_NAME,
            run: u64::MAX / 2,
            faults: Vec::new(),
            command_every: 0,
            strict: false,
            proxied: 100,
            ..options
        };
        let mut world = World::of(options, (rng, more), None, print);
        let node = |n| Node::new(member(n % NAMES), 0);
        world.nodes = (0..NAMES * NODES_PER_NAME).map(node).collect();
        world
    }

    /// The nodes of a name on which a process runs.
    pub fn pods_of(&self, number: usize) -> Vec<usize> {
        let nodes = (number..self.nodes.len()).step_by(NAMES);
        nodes.filter(|&n| self.nodes[n].process.is_some()).collect()
    }

    /// Starts a pod on a free node of its name, at the lowest free address, and has DNS lead there. Returns the node.
    pub fn start_proxy(
        &mut self,
        number: usize,
        list: &[usize],
        volume: Option<SavedVotes>,
    ) -> usize {
        let mut nodes = (number..self.nodes.len()).step_by(NAMES);
        let n = nodes.find(|&n| self.nodes[n].process.is_none()).unwrap();
        // Its own last address is not taken again, and those of other members are.
        let address = (1..)
            .map(|last| IpAddr::from(Ipv4Addr::new(198, 51, 100, last)))
            .find(|address| {
                self.pod_at(*address).is_none() && self.dns.get(&member(number)) != Some(address)
            });
        self.dns
            .extend(address.map(|address| (member(number), address)));
        self.nodes[n].pod = Some(ProxyPod {
            address,
            list: list.iter().copied().map(member).collect(),
            volume,
            written: 0,
        });
        self.blocked.retain(|(from, to)| *from != n && *to != n);
        say!(self, "[{n}] is homing-{number} at {address:?}");
        self.boot(n);
        self.look_names_up(n);
        n
    }

    /// Ends a pod, gracefully or not. Returns its volume, as a process on the same node reads it.
    pub fn end_proxy(&mut self, n: usize, is_graceful: bool) -> Option<SavedVotes> {
        say!(self, "[{n}] ends, graceful: {is_graceful}");
        if is_graceful && self.nodes[n].paused_until <= self.now {
            let last = self.nodes[n].process.as_ref()?.ring.saved_votes();
            self.nodes[n].pod.as_mut()?.volume = last;
            self.take_leave(n);
        }
        self.stop(n, false);
        let pod = self.nodes[n].pod.as_mut()?;
        pod.address = None;
        pod.volume.clone()
    }

    /// The volume of a pod as a process on another node reads it: the pod may still run.
    pub fn detach_volume(&self, n: usize) -> Option<SavedVotes> {
        let volume = self.nodes[n].pod.as_ref()?.volume.clone()?;
        Some(SavedVotes {
            token: None,
            ..volume
        })
    }

    pub fn pod_at(&self, address: IpAddr) -> Option<usize> {
        let is_there = |node: &Node| {
            node.pod
                .as_ref()
                .is_some_and(|pod| pod.address == Some(address))
        };
        self.nodes.iter().position(is_there)
    }

    /// What the start does before the first input.
    pub fn recall_pod(pod: &mut ProxyPod, me: MemberId, token: u64, process: &mut Process) {
        for number in 0..NAMES {
            process.ring.learn_member_name(&name(number));
        }
        pod.written = 0;
        process.ring.save_votes_on_disk();
        // The machine's own token comes from its clock, which simulated nodes share.
        process.ring.recall_votes(SavedVotes {
            member: me,
            token: NonZeroU32::new(token as u32).map(ProcessToken),
            voters: None,
            promised: None,
            accepted: None,
        });
        if let Some(volume) = pod.volume.clone() {
            process.ring.recall_votes(volume);
        }
    }

    /// A process gets today's answers for all names of its list.
    pub fn look_names_up(&mut self, n: usize) {
        for (id, address) in self.dns.clone() {
            let node = &self.nodes[n];
            let locator = SocketAddr::new(address, PORT);
            let is_outdated = |process: &Process| {
                let members = process.ring.members();
                members.get(id).is_some() && members.locator(id) != locator
            };
            if node.paused_until <= self.now && node.process.as_ref().is_some_and(is_outdated) {
                self.feed(n, Input::Located(id, locator));
            }
        }
    }

    pub fn begin_saving_votes(&mut self, at: At, serial: u64, votes: Box<SavedVotes>) {
        let time = self.more.pick(&[MS, 5 * MS, 200 * MS]);
        self.after(time, Event::VotesWritten(at, serial, votes));
    }

    pub fn votes_written(&mut self, n: usize, serial: u64, votes: SavedVotes) {
        if let Some(pod) = self.nodes[n]
            .pod
            .as_mut()
            .filter(|pod| pod.written < serial)
        {
            pod.written = serial;
            pod.volume = Some(votes);
            self.feed(n, Input::VotesSaved(serial));
        }
    }

    /// After every input: an excluded proxy has no sessions, and no two processes of a name hold a lease.
    pub fn follow_pod(&mut self, n: usize) {
        let Some(process) = self.nodes[n]
            .process
            .as_mut()
            .filter(|_| self.options.named)
        else {
            return;
        };
        if process.ring.permission() == Permission::Excluded {
            process.lease_end = process.lease_end.min(self.now);
            return self.abandon_sessions(n, self.now);
        }
        let pods = self.pods_of(n % NAMES);
        if self.options.fencing && pods.len() > 1 && pods.iter().all(|&pod| self.may_relay(pod)) {
            self.fail("S1 two leases", format!("{pods:?} have one name"));
        }
    }
}
