//! LOGIN: news of wrong passwords spreads to all proxies (docs/protocol/ring-extensions.md, brute force).
//!
//! The news goes in both directions, and the ring keeps none of it. It may be lost: each proxy then counts less.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::Mono;
use crate::ring::driver::{ConnId, LocalProxy, Table};
use crate::ring::mesh::{Mesh, PeerConnection};
use crate::stamp::FineStamp;
use homing_wire::ring::{Command, LoginLine, LoginNews, MemberId};

/// After this long without news of a proxy any number counts. It may have restarted with its clock set back.
const NUMBER_LIFETIME: Duration = Duration::from_secs(10);

/// The last line of another proxy.
#[derive(Debug)]
struct LastNews {
    number: u64,
    at: Mono,
}

/// Numbers this proxy's news, and passes on that of others once.
#[derive(Debug, Default)]
pub(crate) struct LoginNewsRelay {
    own_number: u64,
    others: BTreeMap<MemberId, LastNews>,
}

impl LoginNewsRelay {
    /// This proxy has news.
    pub fn send(&mut self, all: Vec<LoginNews>, mesh: &mut Mesh) {
        for news in all {
            self.own_number = FineStamp::after(self.own_number, mesh.now().wall).0;
            let line = LoginLine {
                origin: mesh.me(),
                number: self.own_number,
                news,
            };
            spread(line, None, mesh);
        }
    }

    /// Handles a received LOGIN line. The copy from the other direction has a number that is known.
    pub fn received<T: Table>(
        &mut self,
        id: ConnId,
        line: &LoginLine,
        mesh: &mut Mesh,
        table: &mut T,
    ) {
        let now = mesh.now().mono;
        let members = mesh.members();
        if line.origin == members.me() || members.get(line.origin).is_none() {
            return;
        }
        let is_known = |last: &LastNews| {
            line.number <= last.number && now.duration_since(last.at) < NUMBER_LIFETIME
        };
        if self.others.get(&line.origin).is_some_and(is_known) {
            return;
        }
        let last = LastNews {
            number: line.number,
            at: now,
        };
        if self.others.insert(line.origin, last).is_none() {
            self.others
                .retain(|member, _| members.get(*member).is_some());
        }
        table.proxy().login_news(line.origin, &line.news);
        spread(line.clone(), mesh.member_at(id), mesh);
    }
}

/// A neighbour that is behind gets no news: brute force must not fill a buffer and so break the ring.
fn spread(line: LoginLine, sender: Option<MemberId>, mesh: &mut Mesh) {
    let backlog = mesh.limits().output_buffer / 4;
    let wanted = |peer: &PeerConnection| {
        peer.is_established() && peer.member() != sender && peer.waiting() < backlog
    };
    mesh.multicast(&Command::Login(line), wanted);
}
