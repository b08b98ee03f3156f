//! All connections, and what is written to many of them.

use std::collections::BTreeMap;

use super::ConnId;
use super::announcements::{Announcements, News, is_for};
use super::connection::Conn;
use homing_wire::ring::{Command, HOMING_USERS, MemberId, Stage, Versions};

/// All connections.
#[derive(Debug, Default)]
pub(super) struct Conns {
    pub map: BTreeMap<ConnId, Conn>,
    /// The line that is being told to many.
    line: Vec<u8>,
    /// Users that wait to be announced. Nothing else is written before them.
    pub(super) announcements: Announcements,
}

impl Conns {
    pub(super) fn get(&self, id: ConnId) -> Option<&Conn> {
        self.map.get(&id)
    }

    pub(super) fn get_mut(&mut self, id: ConnId) -> Option<&mut Conn> {
        self.map.get_mut(&id)
    }

    /// Those that are as wanted, in the order in which they were made.
    pub(super) fn ids(&self, wanted: impl Fn(&Conn) -> bool) -> Vec<ConnId> {
        let wanted = self.map.iter().filter(|(_, conn)| wanted(conn));
        wanted.map(|(&id, _)| id).collect()
    }

    /// Who is at the other end.
    pub(super) fn director(&self, id: ConnId) -> Option<MemberId> {
        self.map.get(&id)?.director
    }

    /// Writes a line to one connection.
    pub(super) fn send(&mut self, id: ConnId, command: &Command<'_>, ring: u32) {
        self.tell_news(ring);
        if let Some(conn) = self.map.get_mut(&id) {
            let written = conn.write(command, ring);
            debug_assert!(written.is_ok(), "lines of our own fit");
        }
    }

    /// Writes a line to every connection but those of one director. One whose
    /// peer has not said ME belongs to nobody yet. A line that does not fit is left out.
    pub(super) fn broadcast(&mut self, command: &Command<'_>, except: Option<MemberId>, ring: u32) {
        self.tell_news(ring);
        let spared = |conn: &Conn| except.is_some() && conn.director == except;
        self.write_to(|conn| !spared(conn), command, ring);
    }

    /// Writes a line to all that are wanted and understand it.
    ///
    /// A peer gets none before its VERSION, as if it had connected a moment later. The line would lack its time or
    /// stamp, and the peer would drop the complete copy from its other neighbour as a duplicate.
    pub(super) fn write_to(
        &mut self,
        wanted: impl Fn(&Conn) -> bool,
        command: &Command<'_>,
        ring: u32,
    ) {
        let (min_minor, min_homing) = (command.min_minor(), command.min_homing());
        // Nearly always all peers have the same version, and so the same line.
        let mut written_for: Option<(u32, u32)> = None;
        for conn in self.map.values_mut() {
            if conn.stage == Stage::Version || !conn.takes(min_minor, min_homing) || !wanted(conn) {
                continue;
            }
            let kind = (conn.peer_minor, conn.homing);
            if written_for != Some(kind) {
                let versions = Versions {
                    peer: conn.peer_minor,
                    ring,
                    homing: conn.homing,
                };
                self.line.clear();
                let written = command.write(versions, &mut self.line);
                written_for = written.is_ok().then_some(kind);
            }
            if written_for.is_some() {
                conn.out.extend_from_slice(&self.line);
                conn.added(self.line.len());
            }
        }
    }

    /// Announces a user to all directors. Users are collected, and their lines go out before any other line.
    pub(super) fn tell(&mut self, news: News, ring: u32) {
        if self.announcements.is_in_the_way(news.hash) {
            self.tell_news(ring);
        }
        self.announcements.add(news);
    }

    /// Writes the announcements that wait.
    pub(super) fn tell_news(&mut self, ring: u32) {
        if self.announcements.is_empty() {
            return;
        }
        let takes_many = |conn: &Conn| conn.takes(0, HOMING_USERS);
        if self.map.values().any(takes_many) {
            self.announcements.gather();
        }
        let (all, lines) = self.announcements.take();
        for (except, users) in &lines {
            let command = Command::Users(users.borrowed());
            self.write_to(|conn| is_for(*except, conn), &command, ring);
        }
        if !self.map.values().all(takes_many) {
            for news in &all {
                let command = Command::User {
                    hash: news.hash,
                    host: news.host,
                    time: Some(news.time.0),
                };
                let wanted = |conn: &Conn| !takes_many(conn) && news.is_for(conn);
                self.write_to(wanted, &command, ring);
            }
        }
        self.announcements.put_back(all, lines);
    }
}
