//! Users that wait to be announced to the other proxies. Those of one input go out together, which between Homing
//! proxies is one line for many (docs/protocol/ring-extensions.md, many users in a line).

use std::net::IpAddr;

use crate::Wall;
use homing_wire::identity::BackendId;
use homing_wire::ring::{HandUsers, Hash, MAX_AGE, MemberId};

/// Most users that are told about together: more than come in one turn of a busy ring, since short lines cost
/// as much as long ones.
const MOST: usize = 512;
/// Bits of a hash that tell users apart; a mistake costs a line.
const MARK_BITS: u32 = 16;
const MARKS: usize = 1 << MARK_BITS;
/// Backends whose present line is found without a search, by the last byte of their address.
const LAST: usize = 256;

/// A user, and the proxy that already knows it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct News {
    pub hash: Hash,
    pub backend: BackendId,
    pub time: Wall,
    pub except: Option<MemberId>,
}

/// Users of one backend, and the proxy that already knows them.
pub(super) type OneLine = (Option<MemberId>, HandUsers<'static>);

/// Announcements that wait.
#[derive(Debug)]
pub(super) struct Announcements {
    news: Vec<News>,
    /// An approximate set of the hashes that wait: two lines about one user must not change places.
    marks: Box<[u64]>,
    lines: Vec<OneLine>,
    /// Where lines were written that are gone.
    rooms: Vec<Vec<u8>>,
}

impl News {
    /// The time of the news, as lines of many users have it.
    fn seconds(&self) -> u32 {
        u32::try_from(self.time.0).unwrap_or(u32::MAX)
    }
}

fn last_byte(backend: BackendId) -> u8 {
    match backend.wire_form() {
        IpAddr::V4(ip) => ip.octets()[3],
        IpAddr::V6(ip) => ip.octets()[15],
    }
}

impl Default for Announcements {
    fn default() -> Announcements {
        Announcements {
            news: Vec::new(),
            marks: vec![0; MARKS / u64::BITS as usize].into(),
            lines: Vec::new(),
            rooms: Vec::new(),
        }
    }
}

impl Announcements {
    pub(super) fn is_empty(&self) -> bool {
        self.news.is_empty()
    }

    fn mark(hash: Hash) -> (usize, u64) {
        let mark = hash.get() as usize % MARKS;
        let bits = u64::BITS as usize;
        (mark / bits, 1 << (mark % bits))
    }

    /// Whether the announcements that wait must go out before this one.
    pub(super) fn is_in_the_way(&self, hash: Hash) -> bool {
        let (word, bit) = Announcements::mark(hash);
        self.news.len() >= MOST || self.marks[word] & bit != 0
    }

    pub(super) fn add(&mut self, news: News) {
        let (word, bit) = Announcements::mark(news.hash);
        self.marks[word] |= bit;
        self.news.push(news);
    }

    /// The users of each backend in lines of their own.
    pub(super) fn gather(&mut self) {
        let times = self.news.iter().map(|news| news.seconds());
        let since = times.min().unwrap_or(0);
        let mut last = [0u16; LAST];
        for news in &self.news {
            let hash = news.hash;
            let time = news.seconds();
            let fits = |line: &OneLine| line.0 == news.except && line.1.backend == news.backend;
            let last = &mut last[usize::from(last_byte(news.backend))];
            let at = match self.lines.get(usize::from(*last)) {
                Some(line) if fits(line) => Some(usize::from(*last)),
                _ => self.lines.iter().rposition(fits),
            };
            if let Some(at) = at
                && self.lines[at].1.push(hash, time)
            {
                *last = at as u16;
                continue;
            }
            *last = self.lines.len() as u16;
            // One that is older than others by hours begins its own.
            let since = match time - since {
                0..=MAX_AGE => since,
                _ => time,
            };
            let mut line = match self.rooms.pop() {
                Some(room) => HandUsers::within(room, news.backend, since),
                None => HandUsers::new(news.backend, since),
            };
            line.push(hash, time);
            self.lines.push((news.except, line));
        }
    }

    /// Takes what waits, and its lines; [`Announcements::put_back`] is to follow.
    pub(super) fn take(&mut self) -> (Vec<News>, Vec<OneLine>) {
        for news in &self.news {
            self.marks[Announcements::mark(news.hash).0] = 0;
        }
        (
            std::mem::take(&mut self.news),
            std::mem::take(&mut self.lines),
        )
    }

    /// The room is used again.
    pub(super) fn put_back(&mut self, mut news: Vec<News>, mut lines: Vec<OneLine>) {
        news.clear();
        let rooms = lines.drain(..).map(|(_, users)| users.into_room());
        self.rooms.extend(rooms);
        self.rooms.truncate(LAST);
        self.news = news;
        self.lines = lines;
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;
    use crate::Mono;
    use crate::ring::ConnId;
    use crate::ring::mesh::connection::{PeerConnection, PeerVersion};
    use crate::ring::mesh::connections::Connections;
    use homing_wire::ring::{Command, MINOR, RingLevel};

    const TIME: u64 = 1_790_000_000;

    fn host(n: u8) -> BackendId {
        BackendId::new(IpAddr::V4(Ipv4Addr::new(10, 0, 0, n)))
    }

    fn news(hash: u32, on: u8, time: u64) -> News {
        News {
            hash: Hash::new(hash).unwrap(),
            backend: host(on),
            time: Wall(time),
            except: None,
        }
    }

    /// What a Homing proxy is written.
    fn written(all: &[News]) -> Vec<String> {
        let mut connections = Connections::default();
        let mut peer = PeerConnection::accepted([10, 0, 0, 99].into(), Mono(0));
        peer.line_read(&Command::Version {
            minor: MINOR,
            homing: RingLevel::OWN as u32,
            tls: false,
            joining: None,
            recalls: false,
            alone: false,
        });
        peer.accept_version(PeerVersion {
            minor: MINOR,
            level: RingLevel::OWN,
            ..PeerVersion::default()
        });
        connections.insert(ConnId(1), peer);
        for &news in all {
            connections.announce(news, MINOR);
        }
        connections.write_news(MINOR);
        assert!(!connections.has_news());
        let out = connections.remove(ConnId(1)).unwrap().into_unwritten();
        let text = String::from_utf8(out).unwrap();
        text.lines().map(str::to_owned).collect()
    }

    #[test]
    fn a_user_that_is_written_is_in_nobodys_way() {
        let mut announcements = Announcements::default();
        let user = news(1, 1, TIME);
        announcements.add(user);
        assert!(announcements.is_in_the_way(user.hash));
        announcements.take();
        assert!(announcements.marks.iter().all(|&word| word == 0));
    }

    #[test]
    fn each_backend_has_a_line() {
        let lines = written(&[news(1, 1, TIME + 2), news(2, 2, TIME), news(3, 1, TIME + 1)]);
        assert_eq!(
            lines,
            [
                format!("USERS\t10.0.0.1\t{TIME}\t\"!!!!#!$!!!!\"!"),
                format!("USERS\t10.0.0.2\t{TIME}\t#!!!!!!"),
            ]
        );
    }

    #[test]
    fn what_is_said_last_of_a_user_comes_last() {
        let lines = written(&[news(1, 1, TIME), news(2, 2, TIME), news(1, 2, TIME)]);
        let hosts = |line: &String| line.split('\t').nth(1).unwrap().to_owned();
        let hosts: Vec<String> = lines.iter().map(hosts).collect();
        assert_eq!(hosts, ["10.0.0.1", "10.0.0.2", "10.0.0.2"]);
    }

    #[test]
    fn times_that_are_hours_apart_do_not_share_a_line() {
        let far = TIME + u64::from(MAX_AGE) + 1;
        let lines = written(&[news(1, 1, far), news(2, 1, TIME), news(3, 1, far)]);
        assert_eq!(lines.len(), 3);
        let lines = written(&[news(1, 1, u64::MAX)]);
        assert_eq!(lines.len(), 1, "a time that no line can hold is cut");
    }
}
