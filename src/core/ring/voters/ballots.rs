//! Proposes changes of the voters, and passes the ballots of others on.
//!
//! A ballot needs the holders of a majority of the seats. A process under each name suffices too: after the loss of most
//! processes the ring could otherwise never return.

use std::time::Duration;

use super::campaign::Campaign;
use super::seats::Seats;
use super::votes::{Votes, digest};
use crate::Mono;
use crate::ring::driver::{CommandError, ConnId, RequestError, Ticket};
use crate::ring::leases::is_majority;
use crate::ring::tier::TierState;
use crate::ring::timers::Timer;
use homing_wire::ring::{Ballot, BallotNumber, BallotPhase, Command, MAX_VOTERS, MemberId, Voters};

/// After the ballot of another proxy this one proposes nothing for so long, so that two do not outbid each other for
/// ever. It is longer than the longest pause of a campaign.
const YIELD: Duration = Duration::from_secs(2);
/// How long a command may take. It outlasts the pause after the change before, and operators' tools wait longer.
const COMMAND_LIMIT: Duration = Duration::from_secs(50);
/// How often a command that waits is looked at again.
const LOOK: Duration = Duration::from_millis(250);

/// What an operator asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum VoterChange {
    Add(MemberId),
    Remove(MemberId),
}

impl VoterChange {
    fn is_done(self, seats: &Seats) -> bool {
        match self {
            VoterChange::Add(member) => seats.has(member),
            VoterChange::Remove(member) => !seats.has(member),
        }
    }

    /// Fails unless the proxies in the ring are a majority before and after the change.
    fn check(self, tier: &TierState) -> Result<(), CommandError> {
        match self {
            VoterChange::Add(_) if tier.mesh.listed().count() >= MAX_VOTERS => {
                Err(CommandError::TooManyVoters)
            }
            VoterChange::Add(_) => tier.leases().require_majority(1, None, &tier.mesh),
            VoterChange::Remove(member) => {
                tier.leases().require_majority(0, Some(member), &tier.mesh)
            }
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct WaitingChange {
    ticket: Ticket,
    change: VoterChange,
    until: Mono,
}

/// See the module's page.
#[derive(Debug, Default)]
pub(crate) struct Ballots {
    campaign: Option<Campaign>,
    command: Option<WaitingChange>,
    /// The highest round that has outbid ours.
    outbid_by: u32,
    /// No campaign begins before this time.
    yields_until: Mono,
}

impl Ballots {
    /// Takes an operator's command. [`Ballots::take_answer`] has its result.
    pub fn command(
        &mut self,
        ticket: Ticket,
        change: VoterChange,
        votes: &Votes,
        tier: &TierState,
    ) -> Result<(), CommandError> {
        if self.command.is_some() {
            return Err(CommandError::VotersChanging);
        }
        let is_done = votes.seats().is_some_and(|seats| change.is_done(seats));
        match change {
            VoterChange::Add(_) if is_done => {}
            VoterChange::Remove(_) if is_done => return Err(CommandError::UnknownProxy),
            _ => change.check(tier)?,
        }
        self.command = Some(WaitingChange {
            ticket,
            change,
            until: tier.now().mono + COMMAND_LIMIT,
        });
        Ok(())
    }

    /// Takes the command if it is done, or has waited too long.
    pub fn take_answer(
        &mut self,
        votes: &Votes,
        tier: &TierState,
    ) -> Option<(Ticket, Result<(), RequestError>)> {
        let command = self.command?;
        let seats = votes.seats();
        let result = if seats.is_some_and(|seats| command.change.is_done(seats)) {
            Ok(())
        } else if command.until <= tier.now().mono {
            let refusal = command.change.check(tier).err();
            Err(refusal.unwrap_or(CommandError::VotersUndecided).into())
        } else {
            return None;
        };
        self.command = None;
        Some((command.ticket, result))
    }

    /// Takes the command that waits, since this process ends.
    pub fn give_up(&mut self) -> Option<Ticket> {
        self.command.take().map(|command| command.ticket)
    }

    /// The voters have a new version, so all attempts to change the one before are over.
    pub fn reset(&mut self) {
        *self = Ballots {
            command: self.command,
            ..Ballots::default()
        };
    }

    /// The next version of the voters, if this proxy wants one.
    fn wish(&self, votes: &Votes, tier: &TierState) -> Option<Voters> {
        let mesh = &tier.mesh;
        let Some(seats) = votes.seats() else {
            let may_found = tier.has_fencing() && mesh.listed().count() <= MAX_VOTERS;
            return may_found.then(|| Seats::found(votes.has_disk(), mesh));
        };
        if !seats.is_held_by_us(mesh) {
            return seats.has(mesh.me()).then(|| seats.claimed(mesh));
        }
        let change = self.command?.change;
        let may_change = !seats.is_paused(mesh.now().mono) && change.check(tier).is_ok();
        (may_change && !change.is_done(seats)).then(|| match change {
            VoterChange::Add(member) => seats.with(member, mesh),
            VoterChange::Remove(member) => seats.without(member, mesh),
        })
    }

    /// Begins a campaign if one is needed, and sends its line when that is due. A change that is accepted here and not
    /// decided needs one too, since its proposer may be gone. Returns the voters that the only voter has decided.
    pub fn advance(&mut self, votes: &mut Votes, tier: &mut TierState) -> Option<Voters> {
        let now = tier.now().mono;
        let is_alone = votes.electorate(&tier.mesh) == [tier.mesh.me()];
        let is_possible = votes.has_started() && (is_alone || tier.mesh.has_both_neighbours());
        let mut decided = None;
        let is_needed = is_possible && (votes.is_undecided() || self.wish(votes, tier).is_some());
        let is_current = |own: &Campaign| votes.is_subject_of(own.ballot(), &tier.mesh);
        self.campaign.take_if(|own| !is_needed || !is_current(own));
        if is_needed && self.campaign.is_none() && self.yields_until <= now {
            self.campaign = Some(Campaign::new(self.first_ballot(votes, tier), now));
        }
        if let Some(campaign) = &mut self.campaign
            && let Some(mut ballot) = campaign.take_due(now)
        {
            // Without our own promise on disk the next process might use this number for other voters.
            if !votes.sign_ballot(&mut ballot, &tier.mesh) {
                campaign.repeat_soon(now);
            } else if is_alone {
                decided = self.is_home(ballot, votes, tier);
            } else {
                pass_on(ballot, tier);
            }
        }
        let next_send = self.campaign.as_ref().map(Campaign::next_send);
        let next_send = next_send.or(is_needed.then_some(self.yields_until));
        let next_look = self.command.map(|_| now + LOOK);
        let next = next_send.into_iter().chain(next_look).min();
        tier.mesh.timers_mut().set(Timer::Ballots, next);
        decided
    }

    fn first_ballot(&self, votes: &Votes, tier: &TierState) -> Ballot {
        let last_round = votes.promised_round().max(self.outbid_by);
        Ballot {
            base: votes.version(),
            list: digest(&votes.electorate(&tier.mesh)),
            number: BallotNumber {
                round: last_round.saturating_add(1),
                proposer: tier.mesh.token(),
            },
            hops: 0,
            outbid_by: 0,
            signers: 0,
            holders: 0,
            phase: BallotPhase::Prepare(None),
        }
    }

    /// Handles a received BALLOT line. Returns the voters that it has decided, if it is ours and home.
    pub fn received(
        &mut self,
        id: ConnId,
        mut ballot: Ballot,
        votes: &mut Votes,
        tier: &mut TierState,
    ) -> Option<Voters> {
        if tier.mesh.left() != Some(id) {
            return None;
        }
        if ballot.number.proposer == tier.mesh.token() {
            return self.is_home(ballot, votes, tier);
        }
        if !votes.replaces_partner(&ballot, tier) {
            votes.sign_ballot(&mut ballot, &tier.mesh);
        }
        let is_ours_later = |own: &Campaign| own.ballot().number > ballot.number;
        if votes.is_subject_of(&ballot, &tier.mesh)
            && !self.campaign.as_ref().is_some_and(is_ours_later)
        {
            self.stand_back(tier);
        }
        pass_on(ballot, tier);
        None
    }

    fn is_home(&mut self, ballot: Ballot, votes: &Votes, tier: &TierState) -> Option<Voters> {
        let now = tier.now().mono;
        let wish = self.wish(votes, tier);
        let campaign = self.campaign.as_mut().filter(|own| own.awaits(&ballot))?;
        let electorate = votes.electorate(&tier.mesh);
        let has_quorum = is_majority(ballot.holders.count_ones() as usize, electorate.len())
            || ballot.signers.count_ones() as usize == electorate.len();
        match ballot.phase {
            BallotPhase::Accept(voters) if has_quorum => return Some(voters),
            BallotPhase::Prepare(accepted) if has_quorum => {
                match accepted.map(|proposal| proposal.voters).or(wish) {
                    Some(voters) => campaign.propose(voters, now),
                    None => self.campaign = None,
                }
            }
            _ if ballot.outbid_by > 0 => {
                self.outbid_by = self.outbid_by.max(ballot.outbid_by);
                self.stand_back(tier);
            }
            _ => campaign.repeat_soon(now),
        }
        None
    }

    /// Leaves the field to another proxy for a while.
    fn stand_back(&mut self, tier: &TierState) {
        self.campaign = None;
        self.yields_until = tier.now().mono + YIELD;
    }
}

/// Sends a ballot to the right. One whose proposer has gone ends after as many hops as a ring can have.
fn pass_on(mut ballot: Ballot, tier: &mut TierState) {
    let may_go_on = usize::from(ballot.hops) < MAX_VOTERS;
    if let Some(right) = tier.mesh.right().filter(|_| may_go_on) {
        ballot.hops += 1;
        tier.mesh.send(right, &Command::Ballot(ballot));
    }
}
