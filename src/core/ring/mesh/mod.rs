//! The members of the ring and the connections to them (docs/protocol/ring.md, connections).
//!
//! The mesh finds a left and a right, and keeps them. It knows nothing of backends, users or leases. The parts above it
//! send lines through it, and learn of its changes by [`MeshEvent`]s. It also keeps what all of them share with it: the
//! clock, the limits, the timers and the one queue of outputs.
//!
//! | module | what it is about |
//! |---|---|
//! | `connection`, `connections` | one connection; all of them |
//! | `sending`, `announcements` | lines to one peer or to all; users that wait to be announced |
//! | `greeting` | VERSION, TLS and ME |
//! | `joining` | when a joining proxy says DONE; handshakes that stall |
//! | `neighbours` | who is the left and the right, CONNECT |
//! | `closing` | the end of a connection |
//! | `search` | dialling for a right, and being alone |
//! | `probing` | PING, and neighbours that are silent |
//! | `tunnel` | a right that is reached through other proxies |
//! | `membership` | proxies that join, restart or are removed |
//! | `notices` | proxies whose removal is a record, and how they are told |
//! | `names` | proxies that are known by name: where they are, and who is admitted |
//! | `processes` | two processes of one name |
//! | `refusals` | proxies that do not let this one in |
//! | `too_old` | proxies of a release that is refused, and the start that waits for them to go |
//! | `standing` | whether this proxy is in a complete ring |
//! | `clocks` | peers whose clocks differ |
//! | `flood` | how much a peer may say |

use std::collections::VecDeque;

use super::driver::{ConnId, Event, Limits, Now, Output};
use super::timers::TimerTable;
use crate::Mono;
use crate::members::Members;
use homing_wire::ring::{MemberId, RingLevel, Segment};

mod announcements;
pub(crate) mod clocks;
mod closing;
mod connection;
mod connections;
pub(crate) mod flood;
mod greeting;
mod joining;
mod membership;
mod names;
mod neighbours;
mod notices;
mod probing;
mod processes;
mod refusals;
mod search;
mod sending;
mod standing;
mod too_old;
mod tunnel;

pub(crate) use announcements::News;
pub(crate) use connection::{Exchange, HomeTransfer, PeerConnection, PeerVersion};
use connections::Connections;
use joining::Joining;
use notices::Notices;
use processes::Processes;
pub(crate) use standing::Standing;

/// A change that the parts above must follow before they act again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MeshEvent {
    /// The left or the right is gone.
    NeighbourLost,
    /// A connection has become the left.
    LeftFound,
    /// A connection has become the right.
    RightFound,
    /// A member was added or removed.
    MembersChanged,
    /// Nobody can be reached, and this proxy may serve alone.
    Alone,
    /// Nobody can be reached, and this proxy goes on looking.
    NobodyReached,
    /// This removed proxy has turned out to be a program that never serves as a half.
    CannotBeHalf(MemberId),
}

/// See the module's page.
#[derive(Debug)]
pub(crate) struct Mesh {
    members: Members,
    connections: Connections,
    left: Option<ConnId>,
    right: Option<ConnId>,
    standing: Standing,
    joining: Joining,
    processes: Processes,
    notices: Notices,
    /// The list is that of the voters, and no line of a single proxy changes it.
    is_list_fixed: bool,
    /// The proxy that last accepted a connection of ours and closed it without a word.
    turned_away: Option<MemberId>,
    /// This proxy serves alone, and looks for the others again.
    is_searching: bool,
    /// Who is dialled at [`super::timers::Timer::BetterRight`].
    better_right: Option<MemberId>,
    /// A neighbour is missing. The others must learn that, unless another one is there at once.
    has_gap: bool,
    /// The right when [`Mesh::watch_right`] last looked.
    watched_right: Option<ConnId>,
    /// Until when a right that was lost may come back with its sessions.
    right_absent_until: Mono,
    /// Segments of our tunnels that this input has brought, and their carriers.
    segments: Vec<(ConnId, Segment<'static>)>,
    /// Counts how often this proxy has joined another one.
    joins: u32,
    /// Counts the news of members that were passed on. The ring is being rewired while it grows.
    rewirings: u64,
    /// What the lines of this input cost their sender, in points.
    spent: u64,
    events: VecDeque<MeshEvent>,
    now: Now,
    limits: Limits,
    timers: TimerTable,
    outputs: Vec<Output>,
}

impl Mesh {
    /// `first_number` should be random: others remember the numbers of the process before.
    pub fn new(members: Members, limits: Limits, first_number: u32, now: Now) -> Mesh {
        Mesh {
            standing: Standing::at_start(members.iter().len() > 1, now.wall),
            joining: Joining::default(),
            members,
            processes: Processes::new(first_number),
            notices: Notices::default(),
            is_list_fixed: false,
            connections: Connections::default(),
            left: None,
            right: None,
            turned_away: None,
            is_searching: false,
            better_right: None,
            has_gap: false,
            watched_right: None,
            right_absent_until: Mono(0),
            segments: Vec::new(),
            joins: first_number,
            rewirings: 0,
            spent: 0,
            events: VecDeque::new(),
            now,
            limits,
            timers: TimerTable::default(),
            outputs: Vec::new(),
        }
    }

    /// The time of the present input.
    pub fn now(&self) -> Now {
        self.now
    }

    pub fn set_now(&mut self, now: Now) {
        self.now = now;
    }

    pub fn limits(&self) -> &Limits {
        &self.limits
    }

    pub fn set_limits(&mut self, limits: Limits) {
        self.limits = limits;
    }

    pub fn timers(&self) -> &TimerTable {
        &self.timers
    }

    pub fn timers_mut(&mut self) -> &mut TimerTable {
        &mut self.timers
    }

    /// Queues something that the driver must do.
    pub fn emit(&mut self, output: Output) {
        self.outputs.push(output);
    }

    pub fn log(&mut self, event: Event) {
        self.emit(Output::Event(event));
    }

    pub fn take_outputs(&mut self) -> Vec<Output> {
        std::mem::take(&mut self.outputs)
    }

    /// The oldest change that has not been followed.
    pub fn next_event(&mut self) -> Option<MeshEvent> {
        self.events.pop_front()
    }

    pub fn me(&self) -> MemberId {
        self.members.me()
    }

    pub fn members(&self) -> &Members {
        &self.members
    }

    /// For the counters that other parts keep of a member. Only the mesh adds and removes members.
    pub fn members_mut(&mut self) -> &mut Members {
        &mut self.members
    }

    pub fn standing(&self) -> &Standing {
        &self.standing
    }

    pub fn standing_mut(&mut self) -> &mut Standing {
        &mut self.standing
    }

    /// A number for a new connection.
    pub fn next_connection_id(&mut self) -> ConnId {
        self.connections.next_id()
    }

    pub fn connection(&self, id: ConnId) -> Option<&PeerConnection> {
        self.connections.get(id)
    }

    #[cfg(test)]
    pub fn connection_mut(&mut self, id: ConnId) -> &mut PeerConnection {
        self.connections.get_mut(id).expect("it is open")
    }

    /// All connections, the oldest first.
    pub fn connections(&self) -> impl Iterator<Item = (ConnId, &PeerConnection)> {
        self.connections.iter()
    }

    pub fn has_connection(&self, wanted: impl Fn(&PeerConnection) -> bool) -> bool {
        self.connections.any(wanted)
    }

    /// The numbers of the wanted connections, the oldest first.
    pub fn connection_ids(&self, wanted: impl Fn(&PeerConnection) -> bool) -> Vec<ConnId> {
        self.connections.ids(wanted)
    }

    /// What other parts note about a connection.
    pub fn exchange_mut(&mut self, id: ConnId) -> Option<&mut Exchange> {
        Some(self.connections.get_mut(id)?.exchange_mut())
    }

    /// The member at the other end of a connection, if it is known.
    pub fn member_at(&self, id: ConnId) -> Option<MemberId> {
        self.connections.get(id)?.member()
    }

    /// Whether the peer of a connection has said that it is Homing.
    pub fn is_homing_at(&self, id: ConnId) -> bool {
        self.connection(id).is_some_and(PeerConnection::is_homing)
    }

    /// Whether the right has announced all extensions of this program.
    pub fn has_right_of_own_level(&self) -> bool {
        let right = self.right.and_then(|id| self.connection(id));
        right.is_some_and(|peer| peer.takes(0, RingLevel::OWN))
    }

    /// Panics where the mesh contradicts itself.
    pub fn check_invariants(&self) {
        self.members.check_invariants();
        for (neighbour, is_dialler) in [(self.left, false), (self.right, true)] {
            let is_complete = |peer: &PeerConnection| {
                peer.is_dialler() == is_dialler && peer.is_established() && peer.member().is_some()
            };
            assert!(
                neighbour.is_none_or(|id| self.connection(id).is_some_and(is_complete)),
                "a neighbour is a connection whose handshake is complete"
            );
        }
        let most = self.members.iter().len() * 4 + 128;
        assert!(self.connections.iter().count() <= most, "S7");
        assert!(!self.connections.has_news(), "nothing is kept back");
        assert!(self.events.is_empty(), "all changes are followed");
    }
}
