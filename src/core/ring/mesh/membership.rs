//! Proxies that join, restart or are removed (docs/protocol/ring.md, members).
//!
//! Between Homing proxies JOINED goes round once. To others DIRECTOR says the same. It has no number, and each
//! handshake has one for every proxy: while a ring of ten comes together, thousands go round before everything else.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use super::connection::PeerConnection;
use super::{Mesh, MeshEvent};
use crate::members::TooManyMembers;
use crate::ring::driver::{Change, ConnId, Event, Level};
use crate::ring::timers::Timer;
use homing_wire::ring::{Command, MemberId};

/// How long a removed proxy is remembered at most.
const PURGE: Duration = Duration::from_secs(30);

impl Mesh {
    /// The members that are not removed, this one included.
    pub fn listed(&self) -> impl Iterator<Item = MemberId> {
        let listed = self.members.iter().filter(|member| !member.removed);
        listed.map(|member| member.id)
    }

    pub fn is_listed(&self, who: MemberId) -> bool {
        self.members.get(who).is_some_and(|member| !member.removed)
    }

    /// Counts the news of members that were passed on. The ring is being rewired while it grows.
    pub fn rewirings(&self) -> u64 {
        self.rewirings
    }

    /// Adds a member that another proxy has named. Returns false if there is no room for it, the list is fixed, or a
    /// record keeps it out.
    pub fn learn_of(&mut self, who: MemberId) -> bool {
        if self.is_list_fixed || self.removals().excludes(who) {
            return self.is_listed(who);
        }
        match self.members.add(who) {
            Ok(true) => {
                self.events.push_back(MeshEvent::MembersChanged);
                self.log(Event::Member(who, true));
                self.repeat_name(who);
                self.look_for_new_member();
                true
            }
            Ok(false) => true,
            Err(error) => {
                self.log(Event::Ignored(error.to_string()));
                false
            }
        }
    }

    /// Makes these the other proxies, until the next call. Returns whether any was removed.
    pub fn fix_list(&mut self, voters: &BTreeSet<MemberId>) -> bool {
        self.is_list_fixed = false;
        let is_surplus = |who: &MemberId| *who != self.me() && !voters.contains(who);
        let surplus: Vec<MemberId> = self.listed().filter(is_surplus).collect();
        for &who in &surplus {
            self.members.remove(who);
            self.log(Event::Member(who, false));
            self.events.push_back(MeshEvent::MembersChanged);
            let is_its = |peer: &PeerConnection| peer.member() == Some(who);
            self.close_where(is_its, "Removing from ring", Level::Info);
        }
        // One that is only marked would come back with its ME.
        self.members.purge();
        for &who in voters {
            self.learn_of(who);
        }
        self.is_list_fixed = true;
        !surplus.is_empty()
    }

    /// A proxy that serves alone would not look for a new member otherwise.
    fn look_for_new_member(&mut self) {
        if self.standing.is_synced() {
            self.arm_preferred();
        }
    }

    /// Adds a member at an operator's command, and tells the others.
    pub fn add_member(&mut self, who: MemberId) -> Result<(), TooManyMembers> {
        self.members.add(who)?;
        if let Some(member) = self.members.get_mut(who) {
            member.removed = false;
        }
        self.events.push_back(MeshEvent::MembersChanged);
        self.log(Event::Ordered(Change::Added(who)));
        self.look_for_new_member();
        self.repeat_name(who);
        self.broadcast(&Command::Director(who), None);
        Ok(())
    }

    /// Removes another member, tells the others, and closes its connections. `sender`: the neighbour that has told us,
    /// or `None` at an operator's command. Returns false if the member is not listed.
    pub fn remove_member(&mut self, who: MemberId, sender: Option<MemberId>) -> bool {
        if self.is_list_fixed || who == self.me() || !self.is_listed(who) {
            return false;
        }
        self.log(match sender {
            Some(_) => Event::Member(who, false),
            None => Event::Ordered(Change::Removed(who)),
        });
        self.drop_member(who, sender)
    }

    /// As [`Mesh::remove_member`], also from a fixed list, and without a line in the log.
    pub(super) fn drop_member(&mut self, who: MemberId, sender: Option<MemberId>) -> bool {
        if !self.members.remove(who) {
            return false;
        }
        self.timers.start(Timer::Purge, self.now.mono + PURGE);
        self.events.push_back(MeshEvent::MembersChanged);
        // The one that is removed gets the line too: else it would not know why it is cut off.
        self.broadcast(&Command::DirectorRemove(who), sender);
        // One that has connected and not said who it is would come back with its ME.
        let address = self.members.locator(who).ip();
        let is_alone_there = !self.members.admits(address);
        let is_its = |peer: &PeerConnection| match peer.member() {
            Some(member) => member == who,
            None => is_alone_there && peer.address() == address,
        };
        self.close_where(is_its, "Removing from ring", Level::Info);
        self.find_neighbours();
        true
    }

    /// Gives a proxy another locator. Returns whether it is in the list.
    pub fn relocate(&mut self, who: MemberId, locator: SocketAddr) -> bool {
        self.relocate_notices(who, locator);
        self.members.relocate(who, locator)
    }

    /// Where each proxy that is not removed is now, this one included.
    pub fn locators(&self) -> BTreeMap<MemberId, SocketAddr> {
        self.listed()
            .map(|who| (who, self.members.locator(who)))
            .collect()
    }

    /// Tells a Homing proxy that we meet who has joined last. A dialler joins by this connection.
    pub fn send_joined(&mut self, id: ConnId) {
        if self.connection(id).is_some_and(PeerConnection::is_dialler) {
            self.joins = self.joins.wrapping_add(1);
            if let Some(me) = self.members.get_mut(self.members.me()) {
                me.has_joined(self.joins);
            }
        }
        let mut lines = Vec::new();
        for member in self.members.iter().filter(|member| !member.removed) {
            let proxy = member.id;
            lines.extend(
                member
                    .joined()
                    .map(|number| Command::Joined { proxy, number }),
            );
        }
        for line in &lines {
            self.send(id, line);
        }
    }

    /// Handles a received JOINED line.
    pub fn joined_received(&mut self, id: ConnId, who: MemberId, number: u32) {
        let Some(peer) = self.connection(id) else {
            return;
        };
        let sender = peer.member();
        let is_established = peer.is_established();
        if who == self.me() || !self.learn_of(who) {
            return;
        }
        let member = self.members.get_mut(who);
        if !member.is_some_and(|member| !member.removed && member.has_joined(number)) {
            return;
        }
        self.rewirings += 1;
        let joined = Command::Joined { proxy: who, number };
        self.broadcast(&joined, sender);
        if sender == Some(who) {
            // Its ME has reset its counters already. The others are told when it says DONE.
            return;
        }
        self.members.restarted(who);
        if let Some(member) = self.members.get_mut(who).filter(|_| is_established) {
            member.reached();
        }
        self.name_to_dovecot(who, sender);
        if self.is_worth_dialling(who) {
            self.dial_better(who);
        }
    }

    /// An accepted proxy has completed its handshake. Those who have had no JOINED for it get DIRECTOR.
    pub fn announce_joiner(&mut self, id: ConnId) {
        let Some(who) = self.member_at(id) else {
            return;
        };
        match self.is_homing_at(id) {
            true => self.name_to_dovecot(who, Some(who)),
            false => self.broadcast(&Command::Director(who), Some(who)),
        }
    }

    /// Sends DIRECTOR to Dovecot's directors, which know no JOINED.
    fn name_to_dovecot(&mut self, who: MemberId, except: Option<MemberId>) {
        if self.may_pass_name(who) {
            let is_dovecot =
                |peer: &PeerConnection| !peer.is_homing() && peer.is_other_than(except);
            self.multicast(&Command::Director(who), is_dovecot);
        }
    }

    /// Whether a DIRECTOR line about this member goes on from here. It is counted if it does.
    fn may_pass_name(&mut self, who: MemberId) -> bool {
        !self.members.ends_director_line(who, self.right_member())
            && self
                .members
                .get_mut(who)
                .is_some_and(|member| member.pass_name(self.now.mono))
    }

    /// Handles a received DIRECTOR line.
    pub fn director_received(&mut self, id: ConnId, named: MemberId) {
        if named == self.me() || self.is_only_listed(id, named) {
            return;
        }
        let is_established = self
            .connection(id)
            .is_some_and(PeerConnection::is_established);
        match self.members.get_mut(named) {
            Some(member) if member.removed => return,
            Some(member) => {
                if is_established {
                    member.reached();
                }
                self.members.restarted(named);
            }
            None => {
                if !self.learn_of(named) {
                    return;
                }
            }
        }
        if self.may_pass_name(named) {
            self.rewirings += 1;
            self.broadcast(&Command::Director(named), self.member_at(id));
        }
    }

    /// Whether a DIRECTOR line is only one of the list that a Homing proxy begins with. JOINED says what is new in it.
    fn is_only_listed(&self, id: ConnId, named: MemberId) -> bool {
        let begins = self
            .connection(id)
            .is_some_and(|peer| !peer.is_dialler() && !peer.is_established() && peer.is_homing());
        begins && self.members.get(named).is_some_and(|member| member.homing)
    }
}
