//! Operators' commands: what each waits for, and which part carries it out.

use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use crate::backends::{BackendError, NewBackend, disabling};
use crate::records::RecordKind;
use crate::ring::backends::Fate;
use crate::ring::backends::commands::{SetWeight, add_named, discover, set_down, set_weight};
use crate::ring::commands::{Admission, FlushCommand};
use crate::ring::driver::{
    Asker, CommandError, Kick, Request, RequestError, Table, Ticket, TierCommand,
};
use crate::ring::moves::UserMoves;
use crate::ring::records::home_sync;
use crate::ring::tier::questions::SingleMove;
use crate::ring::{Ring, drains};
use crate::{Mono, UserHash};
use homing_wire::identity::BackendId;
use homing_wire::ring::{Broadcast as FloodedLine, Hash};

impl Ring {
    /// A new command. It runs now, or waits in the queue.
    pub(in crate::ring) fn requested<T: Table>(
        &mut self,
        ticket: Ticket,
        request: &Request,
        table: &mut T,
    ) {
        let me = self.tier.mesh.me();
        // A removed proxy is never synced.
        if *request == Request::Command(TierCommand::AddProxy(me)) {
            return self.run(ticket, request, table);
        }
        if let Some(missing) = self.tier.leases().half_of()
            && request.needs_majority()
        {
            return self.answer(ticket, Err(CommandError::Half(missing).into()));
        }
        match self.queue.admit(ticket, request, &mut self.tier) {
            Admission::RunsNow => self.run(ticket, request, table),
            Admission::Queued => {}
            Admission::Busy => self.answer(ticket, Err(RequestError::Busy)),
        }
    }

    /// Runs the commands of the queue that may run by now. Each change makes the next one wait for another round.
    pub(super) fn run_queued<T: Table>(&mut self, table: &mut T) {
        let outdated = self.queue.take_outdated(&self.tier);
        self.replies
            .fail_all(outdated, CommandError::Overtaken, &mut self.tier.mesh);
        self.tier.begin_batch();
        while let Some((ticket, request)) = self.queue.take_ready(&mut self.tier) {
            self.run(ticket, &request, table);
        }
        self.tier.end_batch();
        if self.tier.is_synced() && self.queue.has_waiting() {
            self.tier.begin_further_rounds();
        }
        while let Some((ticket, request)) = self.queue.take_kick(&self.tier) {
            self.run(ticket, &request, table);
        }
    }

    /// Carries a command out, or hands it to the part that answers it later.
    pub(super) fn run<T: Table>(&mut self, ticket: Ticket, request: &Request, table: &mut T) {
        if let &Request::Command(TierCommand::AddProxy(member))
        | &Request::KickNoWait(TierCommand::AddProxy(member)) = request
            && let Err(error) = self.readmit(member, table)
        {
            return self.answer(ticket, Err(error.into()));
        }
        if let Request::Command(tier_command) | Request::KickNoWait(tier_command) = request
            && let Some(change) = self.voter_change(tier_command)
        {
            let begun = self
                .ballots
                .command(ticket, change, &self.votes, &self.tier);
            return self.answer_if_failed(ticket, begun.map_err(RequestError::Command));
        }
        let begun = match request {
            &Request::Command(TierCommand::Move(user, to))
                if self.awaits_entry(user, to, table)
                    || self.move_waits(user, to, table)
                    || self
                        .departure_for(SingleMove { ticket, user, to }, table)
                        .is_some() =>
            {
                self.plan_move(SingleMove { ticket, user, to })
            }
            Request::Command(tier_command) | Request::KickNoWait(tier_command) => {
                let result = self.carry_out(tier_command, ticket.asker(), table);
                return self.answer_when_synced(
                    ticket,
                    request,
                    result.map_err(RequestError::Command),
                );
            }
            Request::ForgetAll => {
                self.backend_lines.forget_all_users(&mut self.tier, table);
                return self.answer(ticket, Ok(()));
            }
            Request::Record(change) => {
                let result = self.records.change(change, &mut self.tier);
                return self.answer(ticket, result.map_err(RequestError::Record));
            }
            Request::Homes(change) => {
                let result = home_sync::change(change, &mut self.tier, table);
                return self.answer(ticket, result.map_err(RequestError::HomeRecord));
            }
            Request::Resolved(resolved) => {
                self.locators.resolved(resolved, self.tier.now().mono);
                return self.answer(ticket, Ok(()));
            }
            Request::Signs(signs) => {
                self.evidence
                    .set_signs(signs, &mut self.records, &mut self.tier, table);
                return self.answer(ticket, Ok(()));
            }
            &Request::Overrule(backend) => {
                self.evidence
                    .overrule(backend, &mut self.records, &mut self.tier);
                return self.answer(ticket, Ok(()));
            }
            Request::Withdraw(backend) => {
                let withdrawn = self.queue.withdraw(*backend);
                self.replies
                    .fail_all(withdrawn, CommandError::Overtaken, &mut self.tier.mesh);
                return self.answer(ticket, Ok(()));
            }
            Request::ResetUsers { backend, max } => {
                self.begin_flush(ticket, backend.map(|id| id..=id), *max, None, None)
            }
            Request::ResetRange { backends, max } => {
                self.begin_flush(ticket, Some(backends.clone()), *max, None, None)
            }
            Request::Graceful(command) => self.begin_graceful(ticket, command, table),
            Request::Failback(tag) => match self.check_failback(tag) {
                Ok(()) => self
                    .failovers
                    .fail_back(ticket, tag, &mut self.records, &mut self.tier),
                Err(error) => Err(error.into()),
            },
            Request::Failover(request) => self.failovers.fail_over_by_command(
                ticket,
                request,
                &mut self.records,
                &mut self.tier,
            ),
            Request::MoveRates => return self.pace.add_asker(ticket, self.tier.now().mono),
            Request::Confirmations => self.receipts.add(ticket, &mut self.tier),
        };
        self.answer_if_failed(ticket, begun);
    }

    pub(super) fn answer(&mut self, ticket: Ticket, result: Result<(), RequestError>) {
        self.replies.send(ticket, result, &mut self.tier.mesh);
    }

    /// Answers a command that could not begin. One that has begun is answered when it is over.
    pub(in crate::ring) fn answer_if_failed(
        &mut self,
        ticket: Ticket,
        begun: Result<(), RequestError>,
    ) {
        if begun.is_err() {
            self.answer(ticket, begun);
        }
    }

    /// Answers a command that has run, now or when all proxies know what it has changed.
    pub(super) fn answer_when_synced(
        &mut self,
        ticket: Ticket,
        request: &Request,
        result: Result<(), RequestError>,
    ) {
        match result.is_ok() && request.needs_sync_after() && !self.tier.is_synced() {
            true => self
                .queue
                .defer_answer(ticket, request, self.tier.now().mono),
            false => self.answer(ticket, result),
        }
    }

    /// Begins to move the users of the backends in a range, or of all, to where they belong.
    pub(super) fn begin_flush(
        &mut self,
        ticket: Ticket,
        range: Option<RangeInclusive<BackendId>>,
        max_moves: Option<usize>,
        until: Option<Mono>,
        rate: Option<NonZeroU32>,
    ) -> Result<(), RequestError> {
        let known = self.tier.backends().iter().map(|backend| backend.id);
        let is_meant = |id: &BackendId| range.as_ref().is_none_or(|range| range.contains(id));
        let backends = Vec::from_iter(known.filter(is_meant));
        if let Some(range) = range.as_ref().filter(|_| backends.is_empty()) {
            return Err(CommandError::from(BackendError::Unknown(*range.start())).into());
        }
        let command = FlushCommand {
            ticket,
            backends,
            is_named: range.is_some(),
            max_moves: max_moves.unwrap_or(self.tier.limits().max_parallel_moves),
            has_own_limit: max_moves.is_some(),
            until,
            rate,
        };
        self.flushes
            .begin(command, self.interrupted.flushes(), &mut self.tier.mesh)
    }

    /// Carries out a command that waits for nothing more, and tells the others.
    pub(in crate::ring) fn carry_out<T: Table>(
        &mut self,
        tier_command: &TierCommand,
        by: Asker,
        table: &mut T,
    ) -> Result<(), CommandError> {
        self.check_standby(tier_command)?;
        let tier = &mut self.tier;
        match tier_command {
            TierCommand::SetBackend {
                backend: ip,
                tag,
                weight,
            }
            | TierCommand::UpdateBackend {
                backend: ip,
                tag,
                weight,
            } => {
                let command = SetWeight {
                    backend: *ip,
                    name: None,
                    tag: tag.as_deref(),
                    weight: *weight,
                    may_add: matches!(tier_command, TierCommand::SetBackend { .. }),
                    by,
                };
                set_weight(command, tier)
            }
            TierCommand::AddNamed {
                backend: ip,
                name,
                tag,
                weight,
            } => {
                let new = NewBackend {
                    id: *ip,
                    name: Some(name),
                    tag,
                    weight: *weight,
                };
                add_named(new, tier)
            }
            TierCommand::SetNamed { name, tag, weight } => {
                let command = SetWeight {
                    backend: BackendId::of_name(name),
                    name: Some(name),
                    tag: tag.as_deref(),
                    weight: *weight,
                    may_add: true,
                    by,
                };
                set_weight(command, tier)
            }
            TierCommand::Discover { names, tag } => {
                let mut names = names.clone();
                names.retain(|name| self.standby_dispute(BackendId::of_name(name)).is_none());
                discover(&names, tag, &mut self.tier);
                Ok(())
            }
            TierCommand::Up(ip) => set_down(*ip, false, by, tier).map(|()| self.end_disabling(*ip)),
            TierCommand::Down(ip) => set_down(*ip, true, by, tier),
            TierCommand::Remove(ip) => {
                let result = self.backend_lines.drop_by_command(*ip, Fate::Removed, tier);
                result.map(|()| self.end_disabling(*ip))
            }
            TierCommand::ForgetUsers(ip) => {
                self.backend_lines.drop_by_command(*ip, Fate::Emptied, tier)
            }
            TierCommand::Drain(ip, pace) => drains::commands::begin(*ip, *pace, None, by, tier),
            TierCommand::CancelDrain(ip) => drains::commands::cancel(*ip, by, tier),
            TierCommand::Move(user, to) => self.move_user(*user, *to, table),
            TierCommand::KickUser(name) => {
                self.kick(FloodedLine::UserKick(name.into()), Kick::User(name.clone()))
            }
            TierCommand::KickAlt(field, value) => {
                let line = FloodedLine::UserKickAlt {
                    field: field.into(),
                    value: value.into(),
                };
                self.kick(line, Kick::Alt(field.clone(), value.clone()))
            }
            &TierCommand::KickHash(user, except) => match Hash::new(user.0) {
                Some(hash) => self.kick(
                    FloodedLine::UserKickHash { hash, except },
                    Kick::Hash(user, except),
                ),
                None => Ok(()),
            },
            TierCommand::AddProxy(member) => self.add_proxy(*member, table),
            TierCommand::RemoveProxy(member) => self.remove_proxy(*member, table),
            &TierCommand::ForceRemoveProxy { ip, port } => self.force_removal(ip, port, table),
            TierCommand::RemoveProxyAt(ip) => {
                let mut members = tier.mesh.members().iter().map(|member| member.id);
                let first = members.find(|member| member.wire_form().ip() == *ip);
                self.remove_proxy(first.ok_or(CommandError::UnknownProxy)?, table)
            }
        }
    }

    fn end_disabling(&mut self, backend: BackendId) {
        let key = disabling::key(backend);
        self.records
            .lift(RecordKind::Disabling, &key, &mut self.tier);
    }

    fn move_user<T: Table>(
        &mut self,
        user: UserHash,
        to: BackendId,
        table: &mut T,
    ) -> Result<(), CommandError> {
        let (key, slot) = UserMoves::check_target(user, to, &mut self.tier, table)?;
        self.overtake(user);
        self.moves.command(key, slot, to, &mut self.tier, table)
    }

    fn kick(&mut self, line: FloodedLine<'_>, kick: Kick) -> Result<(), CommandError> {
        if !line.fits() {
            return Err(CommandError::TooLong);
        }
        self.tier.mesh.issue(line);
        self.tier.begin_kick(kick);
        Ok(())
    }

    /// A later command about this user counts instead of all that wait.
    pub(super) fn overtake(&mut self, user: UserHash) {
        let interrupted = self.interrupted.take_user(user);
        let mut overtaken: Vec<Ticket> = interrupted
            .iter()
            .map(|command| self.replies.note_unattended(command))
            .collect();
        overtaken.extend(self.graceful.drop_user(user));
        overtaken.extend(self.task_waits.drop_user(user, &mut self.tier));
        self.replies
            .fail_all(overtaken, CommandError::Overtaken, &mut self.tier.mesh);
    }
}
