//! All connections, and the lines that are written to many of them.

use std::collections::BTreeMap;

use super::announcements::{Announcements, News};
use super::connection::PeerConnection;
use crate::ring::driver::ConnId;
use homing_wire::ring::{Command, RingLevel};

/// All connections. Searches and broadcasts leave notices out. `ring_minor` is always the lowest version of the protocol in the ring.
#[derive(Debug, Default)]
pub(super) struct Connections {
    by_id: BTreeMap<ConnId, PeerConnection>,
    last_id: u64,
    /// The line that is being written to many.
    line: Vec<u8>,
    announcements: Announcements,
}

impl Connections {
    pub fn next_id(&mut self) -> ConnId {
        self.last_id += 1;
        ConnId(self.last_id)
    }

    pub fn insert(&mut self, id: ConnId, peer: PeerConnection) {
        self.by_id.entry(id).or_insert(peer);
    }

    pub fn remove(&mut self, id: ConnId) -> Option<PeerConnection> {
        self.by_id.remove(&id)
    }

    pub fn get(&self, id: ConnId) -> Option<&PeerConnection> {
        self.by_id.get(&id)
    }

    pub fn get_mut(&mut self, id: ConnId) -> Option<&mut PeerConnection> {
        self.by_id.get_mut(&id)
    }

    pub fn iter(&self) -> impl Iterator<Item = (ConnId, &PeerConnection)> {
        let all = self.by_id.iter().map(|(&id, peer)| (id, peer));
        all.filter(|(_, peer)| !peer.is_notice())
    }

    pub fn values(&self) -> impl Iterator<Item = &PeerConnection> {
        self.by_id.values().filter(|peer| !peer.is_notice())
    }

    /// The connections that only tell removed proxies of that.
    pub fn notices(&self) -> Vec<ConnId> {
        let notices = self.by_id.iter().filter(|(_, peer)| peer.is_notice());
        notices.map(|(&id, _)| id).collect()
    }

    pub fn any(&self, wanted: impl Fn(&PeerConnection) -> bool) -> bool {
        self.values().any(wanted)
    }

    pub fn ids(&self, wanted: impl Fn(&PeerConnection) -> bool) -> Vec<ConnId> {
        let wanted = self.iter().filter(|(_, peer)| wanted(peer));
        wanted.map(|(id, _)| id).collect()
    }

    /// The bytes that wait for the driver, by connection.
    pub fn unwritten(&mut self) -> impl Iterator<Item = (ConnId, &mut Vec<u8>)> {
        let all = self.by_id.iter_mut();
        all.filter_map(|(&id, peer)| Some((id, peer.unwritten()?)))
    }

    /// Writes a line to all that are wanted and understand it. A line that does not fit is left out.
    ///
    /// A peer gets none before its VERSION, as if it had connected a moment later. The line would lack its time or
    /// stamp, and the peer would drop the complete copy from its other neighbour as a duplicate.
    pub fn write_to(
        &mut self,
        wanted: impl Fn(&PeerConnection) -> bool,
        command: &Command<'_>,
        ring_minor: u32,
    ) {
        let min_minor = command.min_minor();
        let min_level = command.min_level();
        // Nearly always all peers have the same version, and so the same line.
        let mut written_for = None;
        for peer in self.by_id.values_mut().filter(|peer| !peer.is_notice()) {
            if peer.awaits_version() || !peer.takes(min_minor, min_level) || !wanted(peer) {
                continue;
            }
            let form = peer.versions(ring_minor);
            if written_for != Some(form) {
                self.line.clear();
                let written = command.write(form, &mut self.line);
                written_for = written.is_ok().then_some(form);
            }
            if written_for.is_some() {
                peer.write_bytes(&self.line);
            }
        }
    }

    /// Collects a user for [`Connections::write_news`].
    pub fn announce(&mut self, news: News, ring_minor: u32) {
        if self.announcements.is_in_the_way(news.hash) {
            self.write_news(ring_minor);
        }
        self.announcements.add(news);
    }

    pub fn has_news(&self) -> bool {
        !self.announcements.is_empty()
    }

    /// Writes the announcements that wait.
    pub fn write_news(&mut self, ring_minor: u32) {
        if self.announcements.is_empty() {
            return;
        }
        let takes_many = |peer: &PeerConnection| peer.takes(0, RingLevel::HOMING);
        if self.any(takes_many) {
            self.announcements.gather();
        }
        let (all, lines) = self.announcements.take();
        for (except, users) in &lines {
            let command = Command::Users(users.borrowed());
            self.write_to(|peer| peer.is_other_than(*except), &command, ring_minor);
        }
        if !self.values().all(takes_many) {
            for news in &all {
                let command = Command::User {
                    hash: news.hash,
                    backend: news.backend,
                    time: Some(news.time.0),
                };
                let wanted =
                    |peer: &PeerConnection| !takes_many(peer) && peer.is_other_than(news.except);
                self.write_to(wanted, &command, ring_minor);
            }
        }
        self.announcements.put_back(all, lines);
    }
}
