//! The other proxy of exactly two (docs/protocol/ring-extensions.md, halves).
//!
//! Two proxies have no majority without each other. So after a joint lease each may go on alone, as a *half* that changes
//! nobody's place. In return each counts the other as leased for ever: until that one says GOODBYE, confirms a longer
//! list or its own removal, or is removed by force.

use std::time::Duration;

use super::outcome::RollOutcome;
use super::terms::LEASE;
use crate::expiry::Horizon;
use crate::ring::driver::Now;
use crate::ring::mesh::Mesh;
use crate::{Mono, Wall};
use homing_wire::ring::{MemberId, RollCall};

/// Without a joint roll call for this long a proxy is a half, even if connections are left. A silent neighbour is given
/// up after 8 s, and an upgrade opens the ring for less.
const HALF_AFTER: Duration = Duration::from_secs(10);
/// A GOODBYE is of the process whose roll call was signed last if its number is less than this far ahead. Each process
/// begins at a random number.
const SAME_PROCESS: u32 = 1 << 16;

/// What this proxy knows of the other one of two.
#[derive(Debug, Default)]
pub(super) enum Partner {
    /// Only majorities count.
    #[default]
    None,
    /// The proxy has said GOODBYE, or was added and has not started. It gets no lease without this one.
    Stopped(MemberId),
    /// The proxy may be serving as a half.
    Running(Partnership),
}

/// See the module's page.
#[derive(Debug)]
pub(super) struct Partnership {
    pub other: MemberId,
    /// This proxy has the whole table, and the other one has confirmed the list of two.
    pub may_be_half: bool,
    /// When this proxy becomes a half, unless a joint roll call comes first.
    half_from: Mono,
    pub is_half: bool,
    /// How far each has let the other expire users.
    pub horizon: Horizon,
    /// The number of the other one's last roll call.
    last_call: Option<u32>,
}

impl Partnership {
    pub fn new(other: MemberId, may_be_half: bool, now: Now) -> Partnership {
        let limit = Wall(now.wall.0 + LEASE.as_secs());
        Partnership {
            other,
            may_be_half,
            half_from: now.mono + HALF_AFTER,
            is_half: false,
            horizon: Horizon {
                expiry: limit,
                doubt: limit,
            },
            last_call: None,
        }
    }
}

impl Partner {
    pub fn running(&self) -> Option<&Partnership> {
        match self {
            Partner::Running(partnership) => Some(partnership),
            Partner::None | Partner::Stopped(_) => None,
        }
    }

    pub fn running_mut(&mut self) -> Option<&mut Partnership> {
        match self {
            Partner::Running(partnership) => Some(partnership),
            Partner::None | Partner::Stopped(_) => None,
        }
    }

    pub fn stopped(&self) -> Option<MemberId> {
        match *self {
            Partner::Stopped(other) => Some(other),
            Partner::None | Partner::Running(_) => None,
        }
    }

    pub fn may_be_half(&self) -> bool {
        self.running().is_some_and(|running| running.may_be_half)
    }

    /// The missing proxy, while this one is a half.
    pub fn half_of(&self) -> Option<MemberId> {
        let half = self.running().filter(|running| running.is_half);
        half.map(|half| half.other)
    }

    /// Whether no other proxy can serve, so that this one is a majority by itself.
    pub fn is_absent(&self, mesh: &Mesh) -> bool {
        let mut others = mesh.listed().filter(|&id| id != mesh.me());
        self.running().is_none() && others.all(|other| Some(other) == self.stopped())
    }

    /// Whether a roll call may count as a majority: it has passed a partner that may be a half.
    pub fn is_passed_by(&self, outcome: &RollOutcome) -> bool {
        self.running()
            .is_none_or(|running| outcome.has_passed(running.other))
    }

    /// Takes the right to be a half, or to decide alone, away when the list has a third proxy.
    pub fn follow_list(&mut self, mesh: &Mesh) {
        let has_third = |other| mesh.listed().any(|id| id != mesh.me() && id != other);
        match self {
            Partner::Stopped(other) if has_third(*other) => *self = Partner::None,
            Partner::Running(running) if has_third(running.other) => self.forbid_half(),
            _ => {}
        }
    }

    pub fn forbid_half(&mut self) {
        if let Some(running) = self.running_mut() {
            running.may_be_half = false;
            running.is_half = false;
        }
    }

    /// The roll call of another proxy has come, and is about to be signed. Its caller may expire users by it.
    pub fn call_received(&mut self, call: &RollCall, mesh: &Mesh) {
        if other_of_two(mesh) != Some(call.caller) {
            return;
        }
        let has_table = self.stopped().is_some() && mesh.standing().is_handshaked();
        let running = self.begin(call.caller, has_table, mesh.now());
        running.last_call = Some(call.number);
        follow_clock(&mut running.horizon.doubt, mesh.now().wall);
    }

    /// A roll call of ours with the present list has given a lease.
    pub fn lease_granted(&mut self, outcome: &RollOutcome, mesh: &Mesh) {
        let has_confirmed = outcome.call.flags.has_partner;
        let Some(other) = other_of_two(mesh) else {
            // The other proxy has signed with a longer list too, so it is no half any more.
            if !has_confirmed && self.running().is_some() {
                *self = Partner::None;
            }
            return;
        };
        // Proxies that are never a half do not say which list they have.
        let cannot_confirm = outcome.call.flags.unfenced || !mesh.has_right_of_own_level();
        // A process without the vote of its name signs as a guest, and has not been passed.
        if !outcome.has_passed(other) || !has_confirmed && !cannot_confirm {
            return;
        }
        let took = outcome.home.duration_since(outcome.sent).as_secs();
        let sent = Wall(mesh.now().wall.0.saturating_sub(took));
        let running = self.begin(other, true, mesh.now());
        running.may_be_half = true;
        running.is_half = false;
        running.half_from = outcome.sent + HALF_AFTER;
        follow_clock(&mut running.horizon.expiry, sent);
        let Horizon { expiry, doubt } = &mut running.horizon;
        *doubt = (*doubt).max(*expiry);
    }

    fn begin(&mut self, other: MemberId, may_be_half: bool, now: Now) -> &mut Partnership {
        if self.running().is_none() {
            *self = Partner::Running(Partnership::new(other, may_be_half, now));
        }
        self.running_mut().expect("it has just been set")
    }

    /// Handles GOODBYE. Returns whether it is that of the process which may be a half.
    pub fn goodbye_received(&mut self, sender: MemberId, next_call: u32, mesh: &Mesh) -> bool {
        let is_its = |last: u32| next_call.wrapping_sub(last) < SAME_PROCESS;
        let is_partner = |running: &&Partnership| {
            running.other == sender && running.last_call.is_some_and(is_its)
        };
        let Some(running) = self.running().filter(is_partner) else {
            return false;
        };
        *self = if running.may_be_half && mesh.standing().is_handshaked() {
            Partner::Stopped(sender)
        } else {
            Partner::None
        };
        true
    }

    /// No other proxy answers, so there is no reason to wait.
    pub fn hurry(&mut self, now: Mono) {
        if let Some(running) = self.running_mut() {
            running.half_from = running.half_from.min(now);
        }
    }

    /// When this proxy becomes a half. `None`: it is one, or may not be one.
    pub fn half_from(&self) -> Option<Mono> {
        let running = self.running()?;
        (running.may_be_half && !running.is_half).then_some(running.half_from)
    }

    /// Up to when users expire here. Only a proxy that may be a half can let the window of doubt stand still.
    pub fn horizon(&self) -> Horizon {
        match self.running() {
            Some(running) if running.may_be_half => running.horizon,
            Some(running) => Horizon {
                expiry: running.horizon.expiry,
                ..Horizon::NONE
            },
            None => Horizon::NONE,
        }
    }
}

/// The other proxy, if the list has exactly two.
pub(crate) fn other_of_two(mesh: &Mesh) -> Option<MemberId> {
    let mut others = mesh.listed().filter(|&id| id != mesh.me());
    others.next().filter(|_| others.next().is_none())
}

/// Keeps a horizon between half a lease and a whole one ahead. Each step costs a snapshot, which wakes all cores.
fn follow_clock(horizon: &mut Wall, now: Wall) {
    let furthest = now.0 + LEASE.as_secs();
    if !(now.0 + LEASE.as_secs() / 2..=furthest + 1).contains(&horizon.0) {
        *horizon = Wall(furthest);
    }
}
