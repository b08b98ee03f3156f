//! The news that a director has joined the ring. It goes round once, between Homing directors (docs/protocol/ring.md).
//!
//! To others DIRECTOR says the same. It has no number, and each handshake has one for every director: while a ring of ten
//! comes together, thousands go round in front of everything else.

use super::{ConnId, Ring};
use homing_wire::ring::{Command, HOMING_STAMPS, MemberId, Role};

impl Ring {
    /// To a Homing director that we meet: who joined whom last, as far as we know; a dialler joins by this connection.
    pub(super) fn tell_joined(&mut self, id: ConnId) {
        if self.conns.get(id).is_some_and(|conn| conn.is_dialler()) {
            self.joins = self.joins.wrapping_add(1);
            let (me, number) = (self.members.me(), self.joins);
            if let Some(member) = self.members.get_mut(me) {
                member.has_joined(number);
            }
        }
        let members = self.members.iter().filter(|member| !member.removed);
        let joined = members.filter_map(|member| Some((member.id, member.joined()?)));
        let joined: Vec<(MemberId, u32)> = joined.collect();
        for (director, number) in joined {
            self.send(id, &Command::Joined { director, number });
        }
    }

    pub(super) fn joined_received(&mut self, id: ConnId, who: MemberId, number: u32) {
        let Some((sender, shaken)) = self
            .conns
            .get(id)
            .map(|conn| (conn.director, conn.established.is_some()))
        else {
            return;
        };
        if who == self.members.me() || self.add_member(who).is_err() {
            return;
        }
        let is_news = |it: &mut crate::members::Member| !it.removed && it.has_joined(number);
        if !self.members.get_mut(who).is_some_and(is_news) {
            return;
        }
        self.round.changes += 1;
        let joined = Command::Joined {
            director: who,
            number,
        };
        self.broadcast(&joined, sender);
        if sender == Some(who) {
            // Its ME has reset its counters already. The others are told when it says DONE.
            return;
        }
        self.members.restarted(who);
        if let Some(member) = self.members.get_mut(who).filter(|_| shaken) {
            member.reached();
        }
        self.tell_others_of(who, sender);
        let is_better = |right| self.members.is_better_right(who, right);
        if self.right().is_some_and(is_better) {
            self.dial_better(who);
        }
    }

    /// The same for directors that know no JOINED.
    pub(super) fn tell_others_of(&mut self, who: MemberId, except: Option<MemberId>) {
        let now = self.now.mono;
        let goes_on = !self.members.ends_director_line(who, self.right());
        let member = self.members.get_mut(who).filter(|_| goes_on);
        if !member.is_some_and(|member| member.pass_name(now)) {
            return;
        }
        let ring = self.standing.min_version;
        let wanted = |conn: &super::Conn| {
            conn.homing < HOMING_STAMPS && (except.is_none() || conn.director != except)
        };
        self.conns.write_to(wanted, &Command::Director(who), ring);
    }

    /// Whether a DIRECTOR line is only one of the list that a Homing director begins with: what is new in it JOINED says.
    pub(super) fn is_only_listed(&self, id: ConnId, named: MemberId) -> bool {
        let begins = self.conns.get(id).is_some_and(|conn| {
            conn.role == Role::Acceptor
                && conn.established.is_none()
                && conn.homing >= HOMING_STAMPS
        });
        begins && self.members.get(named).is_some_and(|it| it.homing)
    }
}
