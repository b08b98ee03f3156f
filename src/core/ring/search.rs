//! The search for a right: who is dialled next and how soon, and being alone when nobody answers
//! (docs/protocol/ring.md, dialling).

use super::connection::Conn;
use super::event::Level;
use super::{Event, Ring};
use crate::Mono;
use crate::members::Unreachable;
use homing_wire::ring::{MINOR, MemberId};

/// Pause between rounds of dialling in the first seconds.
const GRACE_PAUSE: u64 = Mono::SECOND;

impl Ring {
    /// Dials the next director while there is no right and nobody who was dialled may still answer soon.
    pub(super) fn find_right(&mut self) {
        self.timers.next_dial = None;
        let wanted = self.right.is_none() && (self.searching || !self.is_settled_alone());
        if !wanted || self.timers.reconnect.is_some() {
            return;
        }
        if self.answer_expected_until().is_none() {
            self.connect();
        }
        self.timers.next_dial = self.answer_expected_until();
    }

    /// Until when one of those that were dialled is waited for before the next one is dialled as well.
    fn answer_expected_until(&self) -> Option<Mono> {
        let dialled = self.conns.map.values().filter(|conn| conn.is_dialler());
        let until = dialled.map(Conn::answer_expected_until).max();
        until.filter(|&until| until > self.now.mono)
    }

    /// Dials the best that did not fail lately, nobody twice before all others.
    pub(super) fn connect(&mut self) {
        self.timers.reconnect = None;
        let mut candidates = self.members.candidates(self.now.mono);
        let next = candidates.find(|&to| !self.is_dialled(to));
        drop(candidates);
        if let Some(next) = next {
            return self.dial(next);
        }
        // They may answer late. Or somebody counts as not reached for what became of another connection.
        if self.conns.map.values().any(Conn::is_dialler) {
            return;
        }
        match self.members.unreachable(self.now.mono) {
            Unreachable::TryAgain => {
                self.timers.reconnect = Some(self.now.mono.after(GRACE_PAUSE));
            }
            Unreachable::Alone if self.may_serve_alone() => self.go_alone(),
            Unreachable::Alone => {
                let again = self.now.mono.after(GRACE_PAUSE);
                self.timers.search.get_or_insert(again);
            }
        }
    }

    /// Not without a majority, and not apart from a left that is alive: a tunnel can close the ring through it.
    pub(super) fn may_serve_alone(&self) -> bool {
        self.lease.is_none() && !self.left.is_some_and(|left| self.can_carry(left))
    }

    /// Nobody can be dialled. Anyone who dialled us is presumed to be gone as well: a ring that is
    /// passed on in one direction only would never be synced.
    pub(super) fn go_alone(&mut self) {
        self.searching = false;
        for id in self.conns.ids(|conn| conn.established.is_some()) {
            self.close(id, "No right connection", Level::Info);
        }
        if !self.standing.synced || !self.standing.handshaked {
            let why = self.turned_away.take();
            self.say(Event::Alone(why));
        }
        self.begin_alone();
        self.standing.min_version = MINOR;
        self.become_synced();
    }

    /// A right was found: nobody worse is waited for.
    pub(super) fn end_search(&mut self, right: MemberId) {
        self.searching = false;
        let members = &self.members;
        let is_worse = |conn: &Conn| {
            let director = conn.director.filter(|&other| other != right);
            conn.is_dialler()
                && conn.established.is_none()
                && director.is_some_and(|other| members.is_better_right(right, other))
        };
        for id in self.conns.ids(is_worse) {
            self.close(id, "We have a better right", Level::Debug);
        }
    }

    /// Dials the best right now and then while another one has its place. A director that is alone tries all others
    /// too.
    pub(super) fn dial_preferred(&mut self) {
        self.timers.preferred = None;
        let begins = self.right.is_none() && !self.searching && self.is_settled_alone();
        if begins {
            self.members.begin_search();
            self.searching = true;
        }
        if (begins || self.right.is_some())
            && let Some(preferred) = self.members.preferred_right()
            && self.right() != Some(preferred)
        {
            self.dial(preferred);
        }
        self.arm_preferred();
    }

    pub(super) fn arm_preferred(&mut self) {
        let preferred = self.members.preferred_right();
        let wanted = preferred.filter(|&preferred| self.right() != Some(preferred));
        let now = self.now.mono;
        self.timers.preferred = wanted.map(|preferred| {
            let member = self.members.get(preferred);
            let at = member.map_or(now, |member| member.try_again_at(now));
            self.timers.preferred.unwrap_or(at)
        });
    }

    /// Serving alone, and nothing has happened since that would be a reason to dial.
    pub(super) fn is_settled_alone(&self) -> bool {
        self.standing.synced && self.standing.handshaked && self.left.is_none()
    }
}
