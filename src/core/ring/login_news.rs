//! LOGIN: news of wrong passwords spreads to all proxies (docs/protocol/ring.md, brute force).
//!
//! The news goes in both directions, and the ring keeps none of it. It may be lost: each proxy then counts less.

use std::collections::BTreeMap;

use super::{Conn, ConnId, Ring, Table};
use crate::Mono;
use homing_wire::ring::{Command, LoginLine, LoginNews, MemberId};

/// After this long without news of a director any number counts. It may have started again with its clock set back.
const NUMBER_LIFETIME: u64 = 10 * Mono::SECOND;

/// The last number of each director, and when it came.
#[derive(Debug, Default)]
pub(super) struct LoginNumbers(BTreeMap<MemberId, (u64, Mono)>);

impl Ring {
    /// This director's proxy has news.
    pub(super) fn tell_login_news(&mut self, all: Vec<LoginNews>) {
        let (origin, now) = (self.members.me(), self.now);
        for news in all {
            let last = &mut self
                .login_numbers
                .0
                .entry(origin)
                .or_insert((0, now.mono))
                .0;
            *last = now.wall.stamp_after(*last);
            let line = LoginLine {
                origin,
                number: *last,
                news,
            };
            self.spread_login(line, None);
        }
    }

    /// LOGIN. The copy from the other direction has a number that is known.
    pub(super) fn login_received<T: Table>(&mut self, id: ConnId, line: &LoginLine, table: &mut T) {
        let (now, members) = (self.now.mono, &self.members);
        if line.origin == members.me() || members.get(line.origin).is_none() {
            return;
        }
        let numbers = &mut self.login_numbers.0;
        let is_old = |it: &(u64, Mono)| line.number <= it.0 && now.since(it.1) < NUMBER_LIFETIME;
        if numbers.get(&line.origin).is_some_and(is_old) {
            return;
        }
        if numbers.insert(line.origin, (line.number, now)).is_none() {
            numbers.retain(|director, _| members.get(*director).is_some());
        }
        table.login_news(line.origin, &line.news);
        self.spread_login(line.clone(), self.conns.director(id));
    }

    /// A neighbour that is behind gets none: brute force must not fill a buffer and so break the ring.
    fn spread_login(&mut self, line: LoginLine, sender: Option<MemberId>) {
        let backlog = self.limits.output_buffer / 4;
        let wanted = |conn: &Conn| {
            conn.established.is_some() && conn.director != sender && conn.waiting() < backlog
        };
        let ring = self.standing.min_version;
        self.conns.write_to(wanted, &Command::Login(line), ring);
    }
}
