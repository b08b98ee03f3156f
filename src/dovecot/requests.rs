//! What a client asks, as far as the log and `director_proxy_maybe` will want to know.

use std::collections::VecDeque;
use std::net::IpAddr;

use homing_core::ip_text::parse_lenient;
use homing_core::lookup::Local;
use homing_wire::auth::{About, MAX_LINE, Request, client, parse_about, parse_request, recipient};
use homing_wire::line::{Splitter, number};
use homing_wire::upgrade::Unfinished;

/// Requests remembered per connection, so that a failure can be logged with its session and
/// `director_proxy_maybe` knows the client's local address. Login processes have at most as many
/// in flight as they have clients logging in; of more the oldest are forgotten.
const OPEN_MAX: usize = 1024;
/// Requests that were taken back before their reply has come; most replies never come.
const OVERTAKEN_MAX: usize = 64;
/// Bytes remembered of one request; the fields wanted come early in the line.
const ABOUT_MAX: usize = 512;

/// The beginning of a request's text, cut between two fields: half an address would be another.
fn whole_fields(about: &[u8]) -> &[u8] {
    if about.len() <= ABOUT_MAX {
        return about;
    }
    &about[..memchr::memrchr(b'\t', &about[..=ABOUT_MAX]).unwrap_or(0)]
}

/// Bytes of remembered text from which on it is worth a look how much of it is of no use any more.
const TEXT_LOW: usize = 4096;

/// Watches what a client asks, without ever looking at passwords.
#[derive(Debug, Default)]
pub struct Requests {
    lines: Splitter,
    open: VecDeque<Open>,
    said: Said,
    /// Requests that the client has taken back, as long as nobody has asked for them.
    withdrawn: Vec<u32>,
    /// The withdrawn requests whose reply may be on its way.
    overtaken: VecDeque<u32>,
}

/// A request whose final reply has not come.
#[derive(Debug)]
struct Open {
    id: u32,
    asked: ClientFields,
}

/// What the open requests said, one behind the other, in the order of [`Requests`]'s: one piece of memory
/// that is used over and over stays in the cache, and need not be allocated.
#[derive(Debug, Default)]
struct Said {
    text: Vec<u8>,
    /// The length from which on requests that are over are taken out.
    high: usize,
}

/// Where [`Requests`] keeps what one request said about its client. Of no use once more bytes were fed.
#[derive(Clone, Copy, Debug, Default)]
pub struct ClientFields {
    from: u32,
    length: u32,
}

/// Who logs in, as far as a request says.
#[derive(Clone, Debug, Default)]
pub struct Client {
    /// `imap` and so on.
    pub protocol: String,
    /// The client's address.
    pub address: Option<IpAddr>,
    /// The address at which it has arrived.
    pub server: Option<IpAddr>,
}

impl Requests {
    /// Looks at bytes on their way to auth.
    pub fn feed(&mut self, bytes: &[u8]) {
        let Requests {
            lines,
            open,
            said,
            withdrawn,
            overtaken,
        } = self;
        said.make_room(open);
        lines.feed_skipping(bytes, MAX_LINE, |line| match parse_request(line) {
            Request::Begin { id, about } => {
                if open.len() >= OPEN_MAX {
                    open.pop_front();
                }
                let asked = said.keep(whole_fields(about));
                open.push_back(Open { id, asked });
                overtaken.retain(|&it| it != id);
            }
            Request::Cancel(id) => {
                if let Some(at) = open.iter().position(|open| open.id == id) {
                    open.remove(at);
                    if overtaken.len() >= OVERTAKEN_MAX {
                        overtaken.pop_front();
                    }
                    overtaken.push_back(id);
                }
                withdrawn.push(id);
            }
            Request::Other => {}
        });
    }

    /// The line of which the rest has not come.
    pub fn unfinished(&self) -> Unfinished<'_> {
        Unfinished {
            bytes: self.lines.unfinished(),
            skipping: self.lines.is_skipping(),
        }
    }

    /// Requests that are not answered, and what each said.
    pub fn open(&self) -> impl Iterator<Item = (u32, &[u8])> {
        let said = |open: &Open| (open.id, self.said.of(open.asked));
        self.open.iter().map(said)
    }

    /// Goes on where another process has stopped with the same client.
    pub fn resume(&mut self, unfinished: Unfinished<'_>, open: &[(u32, &[u8])]) {
        self.lines.resume(unfinished.bytes, unfinished.skipping);
        for &(id, about) in open.iter().take(OPEN_MAX) {
            let asked = self.said.keep(whole_fields(about));
            self.open.push_back(Open { id, asked });
        }
    }

    /// What the client has taken back since this was asked last.
    pub fn withdrawn(&mut self) -> Vec<u32> {
        std::mem::take(&mut self.withdrawn)
    }

    /// Whether auth has answered a request before it heard that the client no longer wants it.
    pub fn is_overtaken(&mut self, id: &[u8]) -> bool {
        let at = number(id).and_then(|id| self.overtaken.iter().position(|&it| it == id));
        at.and_then(|at| self.overtaken.remove(at)).is_some()
    }

    /// Whether the bytes seen end with a complete line.
    pub fn at_boundary(&self) -> bool {
        self.lines.at_boundary()
    }

    /// Forgets a request, because its final reply has come.
    pub fn take(&mut self, id: &[u8]) -> ClientFields {
        let found = number(id)
            .and_then(|id| self.open.iter().position(|open| open.id == id))
            .and_then(|at| self.open.remove(at));
        found.map(|open| open.asked).unwrap_or_default()
    }

    fn about(&self, asked: ClientFields) -> About<'_> {
        parse_about(self.said.of(asked))
    }

    /// Where the client connected to.
    pub fn local(&self, asked: ClientFields) -> Local {
        Local::of(&self.about(asked))
    }

    /// Whom lmtp asks about; `None`: it is not lmtp.
    pub fn recipient(&self, asked: ClientFields) -> Option<&[u8]> {
        recipient(self.said.of(asked))
    }

    /// Who has asked.
    pub fn client(&self, asked: ClientFields) -> Client {
        let (protocol, address) = client(self.said.of(asked));
        let address = std::str::from_utf8(address).ok();
        let local = self.local(asked);
        Client {
            protocol: String::from_utf8_lossy(protocol).into_owned(),
            address: address.and_then(parse_lenient),
            server: local.real_ip.or(local.ip),
        }
    }

    /// Dovecot's session id, for the log; empty when not said.
    pub fn session(&self, asked: ClientFields) -> String {
        String::from_utf8_lossy(self.about(asked).session)
            .escape_debug()
            .to_string()
    }
}

impl Said {
    /// At most 2 MiB are kept of [`OPEN_MAX`] requests and one read.
    fn keep(&mut self, about: &[u8]) -> ClientFields {
        let from = self.text.len() as u32;
        self.text.extend_from_slice(about);
        let length = about.len() as u32;
        ClientFields { from, length }
    }

    fn of(&self, asked: ClientFields) -> &[u8] {
        let from = asked.from as usize;
        let text = self.text.get(from..from + asked.length as usize);
        text.unwrap_or_default()
    }

    /// Takes out what nobody will ask about any more: usually all, as clients mostly get all their
    /// answers before they ask again.
    fn make_room(&mut self, open: &mut VecDeque<Open>) {
        if open.is_empty() {
            self.text.clear();
        }
        if self.text.len() < self.high.max(TEXT_LOW) {
            return;
        }
        let mut end = 0;
        for Open { asked, .. } in open {
            let from = asked.from as usize;
            self.text
                .copy_within(from..from + asked.length as usize, end);
            asked.from = end as u32;
            end += asked.length as usize;
        }
        self.text.truncate(end);
        // At least as much comes as is copied.
        self.high = 2 * end;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(id: u32) -> String {
        format!("AUTH\t{id}\tPLAIN\tsession=s{id}\tlip=10.0.0.1\tresp=AAAA\n")
    }

    /// Whatever is answered when, each answer finds what its own request said.
    #[test]
    fn requests_are_remembered_until_they_are_answered() {
        let mut requests = Requests::default();
        let (mut next, mut open) = (1u32, Vec::new());
        for round in 0..3000u32 {
            for _ in 0..round % 5 {
                requests.feed(request(next).as_bytes());
                open.push(next);
                next += 1;
            }
            while open.len() > 60 {
                let id = open.remove((round as usize * 7) % open.len());
                let asked = requests.take(id.to_string().as_bytes());
                assert_eq!(requests.session(asked), format!("s{id}"));
            }
        }
        assert!(requests.said.text.capacity() <= 4 * TEXT_LOW);
        for id in open {
            let asked = requests.take(id.to_string().as_bytes());
            assert_eq!(requests.session(asked), format!("s{id}"));
        }
        let answered = requests.take(b"1");
        assert_eq!(requests.session(answered), "");
        requests.feed(b"");
        assert_eq!(requests.said.text.len(), 0);
    }
}
