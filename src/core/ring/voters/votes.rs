//! The voters as this proxy knows them, what it has signed about their next version, and what follows for roll calls.
//!
//! A proxy that has accepted a change casts no vote until it knows the outcome. So once a majority has accepted it, the
//! old voters can grant no further lease, and the waits of the new ones may begin.

use std::collections::BTreeSet;
use std::time::Duration;

use super::acceptor::Acceptor;
use super::seats::Seats;
use crate::Mono;
use crate::ring::driver::{ConnId, Output, VoteObstacle};
use crate::ring::leases::{RETRANSMIT, other_of_two};
use crate::ring::mesh::Mesh;
use crate::ring::tier::TierState;
use crate::ring::timers::Timer;
use homing_wire::ring::{Ballot, BallotPhase, Command, MemberId, RollCall, SavedVotes, Voters};
use homing_wire::time::nanos;

/// See the module's page. In a ring of addresses it stays empty.
#[derive(Debug, Default)]
pub(crate) struct Votes {
    seats: Option<Seats>,
    acceptor: Acceptor,
    /// [`crate::ring::Input::Start`] has come. Before it the process that this one takes over from may still vote.
    has_started: bool,
    has_disk: bool,
    /// Counts what must be saved; `requested` and `saved` follow it.
    changes: u64,
    requested: u64,
    saved: u64,
}

impl Votes {
    /// The driver writes [`Output::SaveVotes`] to a disk, and answers it.
    pub fn use_disk(&mut self) {
        self.has_disk = true;
    }

    pub(super) fn has_disk(&self) -> bool {
        self.has_disk
    }

    pub fn start(&mut self) {
        self.has_started = true;
        self.changes += 1;
    }

    pub(super) fn has_started(&self) -> bool {
        self.has_started
    }

    pub(super) fn seats(&self) -> Option<&Seats> {
        self.seats.as_ref()
    }

    /// The version of the voters; 0: none are known.
    pub fn version(&self) -> u64 {
        self.seats.as_ref().map_or(0, Seats::version)
    }

    /// The names of the voters, if any are known.
    pub fn members(&self) -> Option<BTreeSet<MemberId>> {
        Some(self.seats.as_ref()?.members().collect())
    }

    /// Takes voters that a ballot has decided. Returns whether they are a later version than ours.
    pub fn adopt(&mut self, voters: &Voters, mesh: &mut Mesh) -> bool {
        let theirs = Seats::new(voters, mesh.now().mono);
        let is_later = voters.version > self.version();
        match &mut self.seats {
            Some(ours) if ours.version() == voters.version => ours.shorten_waits(&theirs),
            _ if is_later => {
                self.seats = Some(theirs);
                self.acceptor = Acceptor::default();
                self.changes += 1;
            }
            _ => return false,
        }
        let settled_at = self.seats.as_ref().map(Seats::settled_at);
        if settled_at > Some(mesh.now().mono) || mesh.timers().get(Timer::VotersSettled).is_some() {
            mesh.timers_mut().set(Timer::VotersSettled, settled_at);
        }
        is_later
    }

    /// Takes the promises of the process whose token this one has, unless their version is outdated.
    pub fn recall_promises(&mut self, saved: SavedVotes) {
        if saved.voters.map_or(0, |voters| voters.version) == self.version() {
            self.acceptor = Acceptor {
                promised: saved.promised,
                accepted: saved.accepted.filter(|proposal| proposal.voters.is_valid()),
            };
        }
    }

    /// Without fencing the list changes with no ballot. Voters that differ from it would be outdated when fencing returns.
    pub fn forget_if_unlike_list(&mut self, mesh: &Mesh) {
        let is_unlike = |seats: &mut Seats| !seats.members().eq(mesh.listed());
        if self.seats.take_if(is_unlike).is_some() {
            self.acceptor = Acceptor::default();
            self.changes += 1;
        }
    }

    /// Sends the voters to a proxy that we meet.
    pub fn offer(&self, id: ConnId, mesh: &mut Mesh) {
        if let Some(seats) = &self.seats {
            mesh.send(id, &Command::Voters(seats.to_voters(mesh.now().mono)));
        }
    }

    /// What the next process needs.
    pub fn to_saved(&self, mesh: &Mesh) -> SavedVotes {
        let now = mesh.now().mono;
        SavedVotes {
            member: mesh.me(),
            token: Some(mesh.token()),
            voters: self.seats.as_ref().map(|seats| seats.to_voters(now)),
            promised: self.acceptor.promised,
            accepted: self.acceptor.accepted.clone(),
        }
    }

    /// Has the driver save what has changed. The end of the last wait is saved too, or a restart would begin it again.
    pub fn save(&mut self, mesh: &mut Mesh) {
        let now = mesh.now().mono;
        if mesh.timers_mut().take_due(Timer::VotersSettled, now) {
            self.changes += 1;
        }
        if self.has_started && self.requested < self.changes {
            self.requested = self.changes;
            let saved = Box::new(self.to_saved(mesh));
            mesh.emit(Output::SaveVotes(self.changes, saved));
        }
    }

    /// [`crate::ring::Input::VotesSaved`].
    pub fn note_saved(&mut self, serial: u64) {
        self.saved = self.saved.max(serial);
    }

    /// Whether a change is accepted here whose outcome is not known.
    pub(super) fn is_undecided(&self) -> bool {
        self.acceptor.accepted.is_some()
    }

    /// The round of the latest attempt that has our promise.
    pub(super) fn promised_round(&self) -> u32 {
        self.acceptor.promised.map_or(0, |number| number.round)
    }

    /// Whether a lease needs a vote. The only proxy of a list has no other process to fear that one could stop.
    pub fn are_needed(&self, tier: &TierState) -> bool {
        tier.mesh.is_named() && tier.has_fencing() && tier.mesh.listed().count() > 1
    }

    /// Whether the caller of a roll call holds the vote of its name. In a ring of addresses each does.
    pub fn is_holder(&self, call: &RollCall) -> bool {
        let holder = || self.seats()?.holder(call.caller);
        call.voters.is_none() || call.process.is_some() && holder() == call.process
    }

    /// Whether a ballot would take the vote from the other proxy of two, which may be serving as a half.
    pub(super) fn replaces_partner(&self, ballot: &Ballot, tier: &TierState) -> bool {
        let (BallotPhase::Accept(voters), Some(seats)) = (&ballot.phase, self.seats()) else {
            return false;
        };
        let is_replaced = |other| {
            let seat = voters.seats.iter().find(|seat| seat.member == other);
            let holder = seats.holder(other);
            holder.is_some() && seat.is_some_and(|seat| seat.holder != holder)
        };
        tier.has_fencing()
            && !tier.leases().decides_alone()
            && self.is_seated(&tier.mesh)
            && other_of_two(&tier.mesh).is_some_and(is_replaced)
    }

    /// The names by which a ballot is counted: the voters that are not removed by a record, or the list of a ring that has
    /// no voters yet.
    pub(super) fn electorate(&self, mesh: &Mesh) -> Vec<MemberId> {
        match &self.seats {
            Some(seats) => {
                let members = seats.members();
                members
                    .filter(|&member| !mesh.removals().excludes(member))
                    .collect()
            }
            None => mesh.listed().collect(),
        }
    }

    /// Whether a ballot is about our version, and counts by our list.
    pub(super) fn is_subject_of(&self, ballot: &Ballot, mesh: &Mesh) -> bool {
        ballot.base == self.version() && ballot.list == digest(&self.electorate(mesh))
    }

    /// Follows a ballot about our version. Returns whether it has got our signature, which waits for the disk.
    pub(super) fn sign_ballot(&mut self, ballot: &mut Ballot, mesh: &Mesh) -> bool {
        let is_ours = self.is_subject_of(ballot, mesh);
        let electorate = self.electorate(mesh);
        let place = electorate.iter().position(|member| *member == mesh.me());
        let bit = place.and_then(|place| 1_u32.checked_shl(place as u32));
        let Some(bit) = bit.filter(|_| is_ours && self.has_started) else {
            return false;
        };
        let before = self.acceptor.clone();
        let agrees = self.acceptor.follow(ballot);
        self.changes += u64::from(self.acceptor != before);
        if !agrees || self.has_disk && self.saved < self.changes {
            return false;
        }
        ballot.signers |= bit;
        if self.is_seated(mesh) {
            ballot.holders |= bit;
        }
        true
    }

    /// Whether this process holds the seat of its name.
    pub fn is_seated(&self, mesh: &Mesh) -> bool {
        self.seats().is_some_and(|seats| seats.is_held_by_us(mesh))
    }

    /// Whether this process signs a roll call under its name. Otherwise it signs as a guest, which no majority counts.
    pub fn counts_in(&self, call: &RollCall, mesh: &Mesh) -> bool {
        call.voters.is_none_or(|version| {
            self.has_started
                && version == self.version()
                && self.is_seated(mesh)
                && !self.is_undecided()
        })
    }

    /// Whether a roll call of ours can give a lease to this process.
    pub fn may_get_lease(&self, call: &RollCall, mesh: &Mesh) -> bool {
        call.voters.is_none() || self.counts_in(call, mesh) && self.obstacle(mesh).is_none()
    }

    /// What keeps this process from a lease.
    pub fn obstacle(&self, mesh: &Mesh) -> Option<VoteObstacle> {
        match &self.seats {
            None => Some(VoteObstacle::NotFounded),
            Some(seats) if !seats.has(mesh.me()) => Some(VoteObstacle::NoVoter),
            Some(seats) if !seats.is_held_by_us(mesh) => Some(VoteObstacle::NotSeated),
            Some(_) => {
                // The predecessor's kernel may retransmit after its lease. Moves wait for that, and this process need not.
                let lease = self.own_wait(mesh)?.checked_sub(RETRANSMIT)?;
                Some(VoteObstacle::Predecessor(
                    nanos(lease).div_ceil(Mono::SECOND),
                ))
            }
        }
    }

    /// For how long an earlier process of our name may still write to backends.
    pub fn own_wait(&self, mesh: &Mesh) -> Option<Duration> {
        let mut waits = self.predecessors(mesh.now().mono);
        waits.find_map(|(member, wait)| (member == mesh.me()).then_some(wait))
    }

    /// The proxies whose earlier processes may still write to backends, and for how long.
    pub fn predecessors(&self, now: Mono) -> impl Iterator<Item = (MemberId, Duration)> {
        let seats = self.seats.iter();
        seats.flat_map(move |seats| seats.predecessors(now))
    }
}

/// [`Ballot::list`].
pub(super) fn digest(electorate: &[MemberId]) -> u32 {
    let octets = electorate.iter().flat_map(|member| member.octets());
    crc32fast::hash(&Vec::from_iter(octets))
}
