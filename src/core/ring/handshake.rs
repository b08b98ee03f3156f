//! The first lines between two directors (docs/protocol/ring.md, connections).

use super::event::Level;
use super::{ConnId, Event, Output, Ring, Table, Tls};
use crate::backends::{Announcer, HostLine, Merged, SURE};

use homing_wire::ring::{Command, HOMING_STAMPS, Host, MINOR_TAGS, MemberId, Role};

/// A clock that differs by more is worth a line in the log: users' expiry depends on it.
pub(super) const CLOCK_DIFFERENCE: u64 = 1;

impl Ring {
    pub(super) fn version_received(
        &mut self,
        id: ConnId,
        minor: u32,
        homing: u32,
        (tls, joining): (bool, bool),
    ) {
        if !self.begins(id, tls) {
            return;
        }
        let tags = self.director.backends();
        let tagged = tags
            .iter()
            .filter(|backend| !backend.down && backend.vhosts > 0)
            .any(|backend| !tags.tag_name(backend.tag).is_empty());
        let Some(conn) = self.conns.get_mut(id) else {
            return;
        };
        conn.peer_minor = minor;
        conn.homing = homing;
        conn.joining = joining;
        let (dialler, director) = (conn.is_dialler(), conn.director);
        if let Some(director) = director {
            self.note_program(director, homing);
        }
        if minor < MINOR_TAGS && tagged {
            return self.close(
                id,
                "Director version is too old for tags: there are backends with tags",
                Level::Error,
            );
        }
        self.tell_settings(id);
        self.tell_joined(id);
        self.tell_records(id);
        if dialler {
            self.offer(id);
        }
    }

    /// What to do about TLS now that the peer's first line is there; `false`: the handshake does not go
    /// on for the time being.
    fn begins(&mut self, id: ConnId, offered: bool) -> bool {
        let Some(conn) = self.conns.get(id) else {
            return false;
        };
        if conn.secure {
            return true;
        }
        // A dialler that has spoken, since TLS was off when it connected, cannot begin TLS any more.
        let (dialler, greeted) = (conn.is_dialler(), conn.greeted);
        if dialler && offered && !greeted && self.limits.tls != Tls::Off {
            if let Some(conn) = self.conns.get_mut(id) {
                conn.securing = true;
            }
            self.outputs.push(Output::Secure(id));
            return false;
        }
        if self.limits.tls == Tls::Required {
            let why = "no TLS, which director_ring_tls_required demands";
            self.turned_away(id);
            self.close(id, why, Level::Error);
            return false;
        }
        if dialler && !greeted {
            self.introduce_as_dialler(id);
        }
        if let Some(conn) = self.conns.get_mut(id) {
            conn.greeted = true;
        }
        true
    }

    /// Which program a director is decides how soon it is dialled again.
    pub(super) fn note_program(&mut self, director: MemberId, homing: u32) {
        self.members.note_program(director, homing > 0);
    }

    /// The backends, in one go: no other line may come between them. Users follow by and by.
    fn offer(&mut self, id: ConnId) {
        let ring = self.standing.min_version;
        let flag = self.speaks_for_a_ring(id);
        let Some(conn) = self.conns.get_mut(id) else {
            return;
        };
        let backends = self.director.backends();
        let mut lines = vec![Command::HostHandStart(flag)];
        lines.extend(
            backends
                .iter()
                .map(|backend| Command::HandHost(super::hosts::as_host(backends, backend))),
        );
        lines.push(Command::HostHandEnd(flag));
        for line in &lines {
            // Names that do not fit a line are refused when backends are added.
            let written = conn.write(line, ring);
            debug_assert!(written.is_ok());
        }
        // Behind the block, in which only hosts may be.
        for (ip, when) in backends.gone() {
            let written = conn.write(&Command::HostGone { ip, when: when.0 }, ring);
            debug_assert!(written.is_ok());
        }
        conn.cursor = Some(0);
        conn.offered = true;
        self.feeding = true;
        self.offer_drains(id);
    }

    pub(super) fn me_received(&mut self, id: ConnId, who: MemberId, time: Option<u64>) {
        let Some((role, dialled)) = self.conns.get(id).map(|conn| (conn.role, conn.director))
        else {
            return;
        };
        // Of two lines about clocks that follow each other only the first is logged.
        self.clock_of_me(id, time);
        if let Some(time) = time {
            let apart = time.abs_diff(self.now.wall.0);
            if apart > CLOCK_DIFFERENCE {
                self.say(Event::Clock(who, apart));
            }
        }
        match role {
            Role::Acceptor => self.met(id, who),
            Role::Dialler if dialled == Some(who) => {}
            Role::Dialler => {
                // A director that answers under another name will do so again.
                let now = self.now.mono;
                if let Some(member) = dialled.and_then(|id| self.members.get_mut(id)) {
                    member.network_failed(now);
                }
                self.close(
                    id,
                    "Remote director says that it is another one",
                    Level::Error,
                );
            }
        }
    }

    /// HOST-HAND-START: who of us was in a complete ring knows better than who was not.
    pub(super) fn hosts_begin<T: Table>(
        &mut self,
        id: ConnId,
        they_handshaked: bool,
        table: &mut T,
    ) {
        let we_handshaked = self.speaks_for_a_ring(id);
        let takes_over = they_handshaked && !we_handshaked;
        let ours = self.director.backends().iter().map(|it| it.ip).collect();
        if let Some(conn) = self.conns.get_mut(id) {
            conn.ignores_hosts = we_handshaked && !they_handshaked;
            conn.gives_hosts = takes_over.then_some(ours);
        }
        if takes_over {
            let stamped = self
                .conns
                .get(id)
                .is_some_and(|it| it.homing >= HOMING_STAMPS);
            self.forget_recalled(stamped, table);
            // Gone with ours is what orders of others have done here: a second copy is no duplicate, and
            // may be on its way behind these hosts.
            self.members.forget_orders();
        }
    }

    pub(super) fn hosts_end<T: Table>(&mut self, id: ConnId, table: &mut T) {
        let Some(conn) = self.conns.get_mut(id) else {
            return;
        };
        let unnamed = conn.gives_hosts.take();
        let took_over = unnamed.is_some();
        conn.gave_hosts = took_over;
        // Users of the others stay: news of them may have come before these hosts, and only once.
        for ip in unnamed.into_iter().flatten() {
            self.forget_host(ip, true);
        }
        // Perhaps it can be asked from now on.
        self.stale = true;
        if took_over {
            self.repeat_held_moves(table);
        }
    }

    /// HOST in the block.
    pub(super) fn hand_host(&mut self, id: ConnId, host: &Host<'_>) {
        let Some(conn) = self.conns.get_mut(id) else {
            return;
        };
        if conn.ignores_hosts {
            return;
        }
        if let Err(error) = host.check_tag(conn.peer_minor) {
            return self.refuse(id, &error);
        }
        let line = HostLine::from(host);
        let merged = match &mut conn.gives_hosts {
            // As it is told, whatever we had.
            Some(unnamed) => {
                unnamed.remove(&host.ip);
                self.merge_host(&line, SURE)
            }
            None => {
                let weighed = self.weigh_handed(id, &line);
                self.merge_weighed(&line, weighed, 0)
            }
        };
        if merged == Some(Merged::Older) {
            return self.contradict(host.ip);
        }
        if let Some(Merged::Changed { announcer, .. }) = merged {
            let own = self.own_origin();
            let sender = match announcer {
                Announcer::Origin => self.conns.director(id),
                Announcer::Ourselves => None,
            };
            self.tell_host(host.ip, own, sender);
            self.sync_ring();
        }
    }

    pub(super) fn done_received<T: Table>(&mut self, id: ConnId, table: &mut T) {
        let now = self.now.mono;
        let Some(conn) = self.conns.get_mut(id) else {
            return;
        };
        conn.established = Some(now);
        conn.ignores_hosts = false;
        let (role, who, homing) = (conn.role, conn.director, conn.homing);
        if let Some(member) = who.and_then(|who| self.members.get_mut(who)) {
            member.reached();
        }
        match role {
            Role::Dialler => self.assign_right(id, table),
            Role::Acceptor => {
                // Its users are in the table before we send DONE.
                self.fresh(table);
                self.feed_again(id);
                self.send(id, &Command::Done);
                match who {
                    Some(who) if homing >= HOMING_STAMPS => self.tell_others_of(who, Some(who)),
                    Some(who) => self.broadcast(&Command::Director(who), Some(who)),
                    None => {}
                }
                self.assign_left(id);
            }
        }
    }
}
