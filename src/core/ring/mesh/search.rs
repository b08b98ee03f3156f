//! The search for a right: who is dialled next and how soon, and being alone when nobody answers
//! (docs/protocol/ring.md, dialling).

use std::time::Duration;

use super::connection::{ANSWER, Dial, PeerConnection};
use super::{Mesh, MeshEvent};
use crate::Mono;
use crate::members::Unreachable;
use crate::ring::driver::{ConnId, Event, Level, Output};
use crate::ring::timers::Timer;
use homing_wire::ring::{JoinKind, MINOR, MemberId};

/// The pause between rounds of dialling in the first seconds.
const GRACE_PAUSE: Duration = Duration::from_secs(1);
/// The shortest time between two dials of one proxy. One that accepts a connection and closes it would be dialled
/// without a pause otherwise.
const DIAL_PAUSE: Duration = Duration::from_secs(1);
/// A search among silent proxies goes through the whole list in this time. So the ring closes round any minority in half
/// of it, long before a lease expires.
const SEARCH_TIME: Duration = Duration::from_millis(7500);

impl Mesh {
    /// Dials the next proxy while there is no right, and none that was dialled may still answer soon.
    pub(super) fn find_right(&mut self) {
        self.timers.stop(Timer::NextDial);
        let is_wanted = self.right.is_none() && (self.is_searching || !self.is_settled_alone());
        if !is_wanted || self.timers.get(Timer::Reconnect).is_some() {
            return;
        }
        if self.answer_expected_until().is_none() {
            self.connect();
        }
        self.timers
            .set(Timer::NextDial, self.answer_expected_until());
    }

    /// Until when the proxies that were dialled are waited for before the next one is dialled as well.
    fn answer_expected_until(&self) -> Option<Mono> {
        let dialled = self.connections.values().filter(|peer| peer.is_dialler());
        let patience = self.patience();
        let until = dialled
            .map(|peer| peer.answer_expected_until(patience, self.standing.is_handshaked()))
            .max();
        until.filter(|&until| until > self.now.mono)
    }

    /// How long a dial is the last one. After one silent proxy a whole site may follow.
    fn patience(&self) -> Duration {
        let is_silent = |peer: &PeerConnection| {
            peer.is_dialler() && !peer.is_introduced() && peer.age(self.now.mono) >= ANSWER
        };
        if !self.connections.any(is_silent) {
            return ANSWER;
        }
        let proxies = u32::try_from(self.members.iter().len()).unwrap_or(u32::MAX);
        ANSWER.min(SEARCH_TIME / proxies)
    }

    /// Dials the best proxy that has not failed lately, and none twice before all others.
    pub(super) fn connect(&mut self) {
        let now = self.now.mono;
        self.timers.stop(Timer::Reconnect);
        if self.awaits_own_name() {
            return;
        }
        if self.awaits_too_old() {
            return self.redial_too_old();
        }
        let next = self
            .members
            .candidates(now)
            .find(|&to| !self.is_dialled(to));
        if let Some(next) = next {
            return self.dial(next);
        }
        // They may answer late. Or somebody counts as not reached for what became of another connection.
        if self.connections.any(PeerConnection::is_dialler) {
            return;
        }
        match self.members.unreachable(now) {
            _ if self.standing.decides_alone() && self.may_serve_alone() => return self.go_alone(),
            Unreachable::TryAgain => self.timers.set(Timer::Reconnect, now + GRACE_PAUSE),
            Unreachable::Alone if self.may_serve_alone() => return self.go_alone(),
            Unreachable::Alone => {
                self.timers.start(Timer::Search, now + GRACE_PAUSE);
            }
        }
        if !self.left_can_carry() {
            self.events.push_back(MeshEvent::NobodyReached);
        }
    }

    /// Looks whether the members that the start waits for are still too old. The search begins anew after the wait.
    fn redial_too_old(&mut self) {
        let now = self.now.mono;
        self.members.begin_search();
        self.prolong_grace();
        for to in self.too_old_members() {
            let member = self.members.get(to);
            if member.is_some_and(|member| member.may_be_dialled(now)) {
                self.dial(to);
            }
        }
        self.timers.set(Timer::Reconnect, now + GRACE_PAUSE);
    }

    /// Dials a proxy, unless that is being done or was done a moment ago.
    pub(super) fn dial(&mut self, to: MemberId) {
        if !self.is_dialled(to) {
            self.dial_again(to);
        }
    }

    fn is_dialled(&self, to: MemberId) -> bool {
        self.connections.any(|peer| {
            let is_direct = peer.knocks_for().is_none() && peer.carrier().is_none();
            peer.is_dialler() && peer.member() == Some(to) && is_direct
        })
    }

    /// Dials a proxy even if there is a connection to it, unless that was done a moment ago.
    pub(super) fn dial_again(&mut self, to: MemberId) {
        let now = self.now.mono;
        let Some(member) = self.members.get_mut(to) else {
            return;
        };
        if let Some(from) = member.last_dialled.map(|last| last + DIAL_PAUSE)
            && now < from
        {
            return self.timers.set(Timer::Reconnect, from);
        }
        member.dialled(now);
        let expects_homing = member.homing;
        if !self.is_tunnelled(to) {
            self.members.restarted(to);
        }
        self.open_socket(to, Dial::Right { expects_homing });
    }

    /// Has the driver connect to a member.
    pub(super) fn open_socket(&mut self, to: MemberId, purpose: Dial) {
        let id = self.connections.next_id();
        let locator = self.members.locator(to);
        self.emit(Output::Dial(id, to, locator));
        let peer = PeerConnection::dialled(to, locator.ip(), purpose, self.now.mono);
        self.connections.insert(id, peer);
    }

    /// Dials a proxy that should be our right, in addition to the present one, and whether it could be reached before
    /// or not. If it was dialled a moment ago, that is put off.
    pub(super) fn dial_better(&mut self, to: MemberId) {
        let now = self.now.mono;
        let Some(member) = self
            .members
            .get(to)
            .filter(|member| !member.sent_garbage_lately(now))
        else {
            return;
        };
        match member.last_dialled.map(|last| last + DIAL_PAUSE) {
            Some(from) if from > now => {
                self.better_right = Some(to);
                self.timers.set(Timer::BetterRight, from);
            }
            _ => self.dial(to),
        }
    }

    /// Whether there is a right, and this member would be a better one.
    pub fn is_better_than_right(&self, member: MemberId) -> bool {
        self.right_member()
            .is_some_and(|right| self.members.is_better_right(member, right))
    }

    /// Whether this member should be dialled beside the right, or beside a worse proxy that is being sent the table.
    pub(super) fn is_worth_dialling(&self, member: MemberId) -> bool {
        let is_worse = |peer: &PeerConnection| {
            let is_worse = |other| self.members.is_better_right(member, other);
            peer.exchange().has_our_backends && peer.member().is_some_and(is_worse)
        };
        self.is_better_than_right(member)
            || self.right.is_none()
                && self.standing.is_handshaked()
                && self.connections.any(is_worse)
    }

    /// A dial has failed.
    pub fn dial_failed(&mut self, id: ConnId) {
        self.note_rejection(id, None);
        let Some(peer) = self.connections.remove(id).filter(|peer| !peer.is_notice()) else {
            return;
        };
        if let Some(member) = peer.member() {
            self.log(Event::Unreachable(member));
            self.note_unreached(member);
            if peer.may_try_tunnel() {
                self.dial_through_left(member);
            }
        }
        if let Some(neighbour) = peer.knocks_for() {
            self.knock_failed(neighbour);
        }
    }

    /// Whether this proxy may serve alone. With fencing only if no other one can serve. Not if it is excluded, and not
    /// apart from a left that is alive: a tunnel can close the ring through it. A handshake that has stalled shows
    /// another proxy too.
    pub fn may_serve_alone(&self) -> bool {
        self.join_kind() != Some(JoinKind::Stalled)
            && (!self.standing.needs_majority() || self.standing.decides_alone())
            && !self.left_can_carry()
            && !self.is_excluded()
    }

    /// Nobody can be dialled. Those who dialled us are presumed to be gone as well: a ring that passes lines on in one
    /// direction only would never be synced.
    pub fn go_alone(&mut self) {
        self.is_searching = false;
        self.close_where(
            PeerConnection::is_established,
            "No right connection",
            Level::Info,
        );
        if !self.standing.is_synced() || !self.standing.is_handshaked() {
            let turned_away = self.turned_away.take();
            self.log(Event::Alone(turned_away));
        }
        self.standing.set_min_version(MINOR);
        self.events.push_back(MeshEvent::Alone);
    }

    /// A right was found, so no worse one is waited for.
    pub(super) fn end_search(&mut self, right: MemberId) {
        self.is_searching = false;
        let is_worse =
            |other: MemberId| other != right && self.members.is_better_right(right, other);
        let is_needless = |peer: &PeerConnection| {
            peer.is_dialler() && !peer.is_established() && peer.member().is_some_and(is_worse)
        };
        for id in self.connections.ids(is_needless) {
            self.close(id, "We have a better right", Level::Debug);
        }
    }

    /// Handles the timers of the search that have expired.
    pub(super) fn tick_search(&mut self) {
        let now = self.now.mono;
        if self.timers.take_due(Timer::Search, now) {
            self.members.begin_search();
        }
        // Without a right the search dials the best first.
        if self.timers.take_due(Timer::BetterRight, now)
            && let Some(to) = self.better_right.take()
            && self.is_listed(to)
            && self.is_better_than_right(to)
        {
            self.dial(to);
        }
        if self.timers.take_due(Timer::PreferredRight, now) {
            self.dial_preferred();
        }
        // CONNECT may have brought a right meanwhile.
        if self.timers.take_due(Timer::Reconnect, now) && self.right.is_none() {
            self.connect();
        }
    }

    /// Dials the best right while another one has its place. A proxy that is alone tries all others too.
    fn dial_preferred(&mut self) {
        let begins = self.right.is_none() && !self.is_searching && self.is_settled_alone();
        if begins {
            self.members.begin_search();
            self.is_searching = true;
        }
        if (begins || self.right.is_some())
            && let Some(preferred) = self.missing_preferred()
        {
            self.dial(preferred);
        }
        self.arm_preferred();
    }

    /// The preferred right, if it is not the right.
    fn missing_preferred(&self) -> Option<MemberId> {
        let preferred = self.members.preferred_right();
        preferred.filter(|&preferred| self.right_member() != Some(preferred))
    }

    /// Plans the next dial of the preferred right, unless it is the right.
    pub fn arm_preferred(&mut self) {
        let Some(preferred) = self.missing_preferred() else {
            return self.timers.stop(Timer::PreferredRight);
        };
        let now = self.now.mono;
        let at = self
            .members
            .get(preferred)
            .map_or(now, |member| member.try_again_at(now));
        self.timers.start(Timer::PreferredRight, at);
    }

    /// Whether this proxy serves without a left, and nothing has happened since that would be a reason to dial.
    pub fn is_settled_alone(&self) -> bool {
        self.standing.is_synced() && self.standing.is_handshaked() && self.left.is_none()
    }
}
