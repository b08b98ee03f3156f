//! Proxies whose removal is a record: they are kept out of the list, and are told
//! (docs/protocol/ring-extensions.md, saved removals).
//!
//! A removed proxy may go on as a half until it learns of its removal. A *notice* is a connection that only tells it. It
//! is no candidate for a neighbour, gets no broadcasts, and of what it says only records of removals count.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use super::connection::{Dial, PeerConnection};
use super::{Mesh, MeshEvent};
use crate::removals::Removals;
use crate::ring::driver::{ConnId, Event, Level, Output};
use crate::ring::timers::Timer;
use homing_wire::ring::{Command, MemberId, RingLevel};

/// The pause between two notices, and the time that each has. They go on, since that proxy may remove this one later.
const PAUSE: Duration = Duration::from_secs(5);
/// The first notice may cross the removal on the old connections, at which that proxy closes all that it has.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
pub(super) const REMOVED: &str =
    "your proxy was removed from the ring: `homing proxy add` lets it in again";

/// The saved removals, and the proxies that are told of them.
#[derive(Debug, Default)]
pub(super) struct Notices {
    removals: Removals,
    /// Where each removed proxy is dialled. One that this process has never listed is not.
    locators: BTreeMap<MemberId, SocketAddr>,
    /// Some proxy is about to get its first notice.
    has_first: bool,
}

impl Mesh {
    pub fn removals(&self) -> &Removals {
        &self.notices.removals
    }

    /// Takes the records of removals as they are now. Returns whether a listed proxy was removed.
    pub fn follow_removals(&mut self, removals: Removals) -> bool {
        let before = std::mem::replace(&mut self.notices.removals, removals).excluded();
        let excluded = self.notices.removals.excluded();
        let mut has_removed = false;
        for &who in excluded.difference(&before) {
            if who != self.me() && self.members.get(who).is_some() {
                self.begin_notices(who, self.members.locator(who));
                has_removed |= self.drop_member(who, None);
                self.log(Event::Member(who, false));
            }
        }
        // One that is only marked would stay out when its removal is lifted.
        self.members.purge();
        for &who in before.difference(&excluded) {
            self.notices.locators.remove(&who);
            if who != self.me() && self.learn_of(who) {
                self.broadcast(&Command::Director(who), None);
            }
        }
        has_removed
    }

    /// A removed proxy is dialled there from now on.
    pub fn begin_notices(&mut self, to: MemberId, locator: SocketAddr) {
        self.notices.locators.insert(to, locator);
        self.notices.has_first = true;
        self.timers.set(Timer::Notices, self.now.mono);
    }

    /// A proxy is at another address. It may be a removed one.
    pub(super) fn relocate_notices(&mut self, who: MemberId, locator: SocketAddr) {
        if let Some(known) = self.notices.locators.get_mut(&who) {
            *known = locator;
        }
    }

    pub(super) fn tick_notices(&mut self) {
        let now = self.now.mono;
        if !self.timers.take_due(Timer::Notices, now) {
            return;
        }
        for id in self.connections.notices() {
            self.close(id, "The notice is over", Level::Debug);
        }
        let is_first = std::mem::take(&mut self.notices.has_first);
        let pause = if is_first { FIRST_PAUSE } else { PAUSE };
        for (to, locator) in self.notices.locators.clone() {
            self.timers.set(Timer::Notices, now + pause);
            // DNS has given no address yet.
            if to.is_named() && locator == to.default_locator() {
                continue;
            }
            let id = self.connections.next_id();
            self.emit(Output::Dial(id, to, locator));
            let peer = PeerConnection::dialled(to, locator.ip(), Dial::Notice, now);
            self.connections.insert(id, peer);
        }
    }

    /// Whether a connection only tells a removed proxy of that.
    pub fn is_notice(&self, id: ConnId) -> bool {
        self.connection(id).is_some_and(PeerConnection::is_notice)
    }

    /// Whether a removed proxy may call from this address. It is told of its removal, and nothing else.
    pub(super) fn has_removed_at(&self, source: IpAddr) -> bool {
        let mut removed = self.notices.removals.excluded().into_iter();
        removed.any(|member| member.default_locator().ip() == source)
    }

    pub(super) fn send_removals(&mut self, id: ConnId) {
        for line in self.notices.removals.lines().to_vec() {
            self.send(id, &Command::Record(line));
        }
    }

    /// A removed proxy has answered with its VERSION. It closes the connection behind its own records.
    pub(super) fn give_notice(&mut self, id: ConnId, level: RingLevel) {
        self.send_removals(id);
        self.send(id, &Command::Quit(REMOVED.as_bytes().into()));
        if level < RingLevel::V21
            && let Some(who) = self.member_at(id)
        {
            self.notices.locators.remove(&who);
            self.events.push_back(MeshEvent::CannotBeHalf(who));
        }
    }
}
