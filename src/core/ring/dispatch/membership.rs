//! Proxies that are added, removed or stopped, and what follows for the lease
//! (docs/protocol/ring-extensions.md, saved removals).

use std::net::IpAddr;

use crate::records::RecordKind;
use crate::removals::Removals;
use crate::ring::Ring;
use crate::ring::driver::{Change, CommandError, ConnId, Event, Notice, Table};
use homing_wire::ring::{Command, MemberId, RecordLine};

impl Ring {
    /// The first step of adding a proxy, with or without a ballot. It lifts the records that keep that proxy out.
    pub(super) fn readmit<T: Table>(
        &mut self,
        member: MemberId,
        table: &T,
    ) -> Result<(), CommandError> {
        let mesh = &self.tier.mesh;
        mesh.check_new_member(member)?;
        let rival = mesh.removals().rival_of(member);
        let is_excluded = mesh.removals().excludes(member);
        if !mesh.is_listed(member) {
            self.tier.leases().require_majority(1, None, mesh)?;
            self.tier.expect_proxy(member);
        }
        if is_excluded {
            self.tier.mesh.log(Event::Ordered(Change::Added(member)));
            // The rival's removal would count from now on.
            for lifted in rival.into_iter().chain([member]) {
                self.record_removal(lifted, None)?;
            }
            self.follow_removals(table);
        }
        Ok(())
    }

    pub(super) fn add_proxy<T: Table>(
        &mut self,
        member: MemberId,
        table: &T,
    ) -> Result<(), CommandError> {
        if !self.tier.mesh.is_listed(member) {
            let added = self.tier.mesh.add_member(member);
            added.map_err(|_| CommandError::TooManyProxies)?;
            self.follow_mesh(table);
        }
        Ok(())
    }

    pub(super) fn remove_proxy<T: Table>(
        &mut self,
        member: MemberId,
        table: &T,
    ) -> Result<(), CommandError> {
        let tier = &mut self.tier;
        tier.leases()
            .require_majority(0, Some(member), &tier.mesh)?;
        if member == tier.mesh.me() {
            // The others leave us, and nothing changes here before they do.
            tier.mesh.log(Event::Ordered(Change::Removed(member)));
            tier.mesh.broadcast(&Command::DirectorRemove(member), None);
            tier.sync_change();
            self.has_removed_itself = true;
        } else if !self.remove_member(member, None, table) {
            return Err(CommandError::UnknownProxy);
        }
        Ok(())
    }

    /// Handles a received DIRECTOR-REMOVE. A fenced proxy that removes itself is never synced again, so its neighbours
    /// confirm that by the same line.
    pub(super) fn removal_received<T: Table>(&mut self, id: ConnId, named: MemberId, table: &T) {
        let sender = self.tier.mesh.member_at(id);
        if self.tier.has_fencing() {
            if named == self.tier.mesh.me() {
                self.own_removal_confirmed();
            } else if sender == Some(named) && !self.tier.mesh.is_named() {
                self.tier.mesh.send(id, &Command::DirectorRemove(named));
            }
        }
        self.remove_member(named, sender, table);
    }

    /// Another proxy has removed this one. That completes the command of an operator who has asked for it here.
    pub(in crate::ring) fn own_removal_confirmed(&mut self) {
        if std::mem::take(&mut self.has_removed_itself) {
            for ticket in self.queue.take_pending() {
                self.replies.send(ticket, Ok(()), &mut self.tier.mesh);
            }
        }
    }

    /// Removes another member, at a command here or at the line of `sender`. Returns false if it is not listed.
    fn remove_member<T: Table>(
        &mut self,
        member: MemberId,
        sender: Option<MemberId>,
        table: &T,
    ) -> bool {
        let mesh = &mut self.tier.mesh;
        if member != mesh.me() && mesh.is_listed(member) && self.must_save_removal() {
            if sender.is_none() {
                self.tier.mesh.log(Event::Ordered(Change::Removed(member)));
            }
            return self.exclude(member, table).is_ok();
        }
        let is_removed = self.tier.mesh.remove_member(member, sender);
        if is_removed {
            self.follow_mesh(table);
            self.tier.sync_change();
        }
        is_removed
    }

    /// Whether a removal leaves so few proxies that one of them may serve alone. The removed one must not come back
    /// with the settings of a restart then: it could be part of a majority beside that one. Voters are saved anyway.
    pub(super) fn must_save_removal(&self) -> bool {
        let mesh = &self.tier.mesh;
        let has_only_homing = mesh.members().iter().all(|member| member.homing);
        self.tier.has_fencing()
            && match mesh.listed().count() {
                2 => true,
                3 => has_only_homing && !mesh.is_named(),
                _ => false,
            }
    }

    /// Removes a proxy without a majority. The operator says that it reaches no backend.
    pub(super) fn force_removal<T: Table>(
        &mut self,
        ip: IpAddr,
        port: Option<u16>,
        table: &T,
    ) -> Result<(), CommandError> {
        let mesh = &self.tier.mesh;
        let others = mesh.listed().filter(|&member| member != mesh.me());
        let known = Vec::from_iter(others.chain(mesh.removals().excluded()).chain([mesh.me()]));
        let member = known.into_iter().find(|member| {
            let address = member.wire_form();
            address.ip() == ip && port.is_none_or(|port| port == address.port())
        });
        let member = member.ok_or(CommandError::UnknownProxy)?;
        if !self.tier.has_fencing() || member == mesh.me() {
            return self.remove_proxy(member, table);
        }
        if let Some(by) = mesh.removals().remover_of(mesh.me()) {
            return Err(CommandError::Removed(by));
        }
        self.tier.mesh.log(Event::Notice(Notice::Forced(member)));
        self.exclude(member, table)?;
        self.end_lease_of(member);
        Ok(())
    }

    fn exclude<T: Table>(&mut self, member: MemberId, table: &T) -> Result<(), CommandError> {
        self.record_removal(member, Some(self.tier.mesh.me()))?;
        self.follow_removals(table);
        Ok(())
    }

    fn record_removal(
        &mut self,
        member: MemberId,
        by: Option<MemberId>,
    ) -> Result<(), CommandError> {
        let change = Removals::change(member, by);
        let changed = self.records.change(&change, &mut self.tier);
        changed.map_err(|_| CommandError::TooManyProxies)
    }

    /// A proxy has stopped serving, so nobody waits for the rest of its lease.
    pub(super) fn end_lease_of(&mut self, member: MemberId) {
        self.tier.release_partner(member);
        let now = self.tier.now().mono;
        self.roll_calls.grants_mut().end(member, now);
    }

    /// Makes the list of proxies agree with the records of removals, if those have changed.
    pub(in crate::ring) fn follow_removals<T: Table>(&mut self, table: &T) {
        let version = self.tier.records().version_of(RecordKind::Removal);
        if std::mem::replace(&mut self.removals_version, version) == version {
            return;
        }
        let removals = Removals::of(self.tier.records());
        let mesh = &mut self.tier.mesh;
        let rival = removals.rival_of(mesh.me());
        if let Some(rival) = rival.filter(|_| rival != mesh.removals().rival_of(mesh.me())) {
            mesh.log(Event::Notice(Notice::MutualRemoval(rival)));
        }
        let has_removed = mesh.follow_removals(removals);
        if self.tier.has_fencing() {
            self.list_voters();
        }
        self.follow_mesh(table);
        if has_removed {
            self.tier.sync_change();
        }
    }

    /// Handles a received RECORD line.
    pub(super) fn record_received<T: Table>(&mut self, id: ConnId, line: &RecordLine, table: &T) {
        let sender = self.tier.mesh.member_at(id);
        // A removed proxy has missed all later commands, so it must listen also to those that it takes for removed.
        let is_removed = self.tier.mesh.removals().excludes(self.tier.mesh.me());
        if !self.tier.mesh.is_notice(id) || is_removed && Removals::subject(line).is_some() {
            self.records.take(line, sender, &mut self.tier);
        } else if let Some((sender, subject)) = sender.zip(Removals::subject(line)) {
            self.removed_proxy_says(sender, subject, line);
        }
        self.follow_removals(table);
    }

    /// A removed proxy may confirm its removal, or have removed this one. It cannot let itself in again.
    fn removed_proxy_says(&mut self, sender: MemberId, subject: MemberId, line: &RecordLine) {
        let me = self.tier.mesh.me();
        match line.value {
            Some(_) if subject == me => self.records.take(line, None, &mut self.tier),
            Some(_) if subject == sender && self.tier.leases().partner() == Some(sender) => {
                self.await_retransmissions(sender);
                self.tier.release_partner(sender);
            }
            // Without a majority this proxy may be the one that has missed a command.
            None if subject == sender
                && self.tier.records().is_news(line)
                && self.tier.require_majority().is_ok() =>
            {
                // The record exists, so there is room for it.
                let _ = self.record_removal(sender, Some(me));
            }
            _ => {}
        }
    }

    /// Handles a received GOODBYE line.
    pub(super) fn goodbye_received(&mut self, id: ConnId, next_call: u32) {
        if let Some(sender) = self.tier.mesh.member_at(id)
            && self.tier.goodbye_received(sender, next_call)
        {
            self.roll_calls.grants_mut().inherit_listed();
            self.await_retransmissions(sender);
            self.end_lease_of(sender);
        }
    }

    /// The partner has served until now. Moves wait for what its kernel still sends.
    fn await_retransmissions(&mut self, partner: MemberId) {
        let now = self.tier.now().mono;
        self.roll_calls.grants_mut().has_served(partner, now);
    }

    /// Lets this proxy serve as a half if that is due. Commands that wait for the other proxy fail.
    pub(super) fn follow_partner<T: Table>(&mut self, table: &T) {
        let was_handshaked = self.tier.is_handshaked();
        if let Some(missing) = self.tier.begin_half() {
            let waiting = self.queue.take_waiting();
            self.replies
                .fail_all(waiting, CommandError::Half(missing), &mut self.tier.mesh);
            if !was_handshaked {
                self.backend_lines.ring_synced();
                self.tier.begin_lease();
                self.follow_mesh(table);
            }
        }
        self.tier.show_partner();
    }
}
