//! IMAP servers that take any password, and the auth server that nginx asks.

use std::collections::{HashMap, VecDeque};
use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use mio::net::{TcpListener, TcpStream};
use mio::{Events, Interest, Poll, Token};
use socket2::SockRef;

use super::wire::{ANSWER, body, is_later, wait};

const GREETING: &[u8] = b"* OK [CAPABILITY IMAP4rev1 SASL-IR ID AUTH=PLAIN] ready\r\n";
/// Where nginx asks for a user's backend, at the first address.
const AUTH_PORT: u16 = 8143;
/// A longer line is nobody's.
const MAX_LINE: usize = 8192;
/// Linux's default limit. With a short queue a storm would measure the kernel's retries at the backends.
const BACKLOG: i32 = 4096;

/// What waits for a peer: a text, then perhaps the body.
#[derive(Default)]
struct Unsent {
    text: Vec<u8>,
    body: Option<usize>,
}

struct Peer {
    stream: TcpStream,
    is_http: bool,
    line: Vec<u8>,
    /// The command that a literal or a response belongs to.
    open: Option<String>,
    unsent: Unsent,
    /// The next login is answered after a delay.
    is_slow: bool,
    /// The tag of the login that waits for this delay.
    delayed: Option<String>,
}

impl Peer {
    fn new(stream: TcpStream, is_http: bool, is_slow: bool) -> Peer {
        let text = if is_http { &[] } else { GREETING }.to_vec();
        Peer {
            stream,
            is_http,
            line: Vec::new(),
            open: None,
            unsent: Unsent { text, body: None },
            is_slow,
            delayed: None,
        }
    }

    fn say(&mut self, text: &str) {
        self.unsent.text.extend_from_slice(text.as_bytes());
    }

    /// One line of IMAP.
    fn imap(&mut self, line: &str) {
        if let Some(tag) = self.open.take() {
            return self.end_login(&tag, line);
        }
        let mut words = line.splitn(3, ' ');
        let (tag, word) = (
            words.next().unwrap_or_default(),
            words.next().unwrap_or_default(),
        );
        let rest = words.next().unwrap_or_default();
        match word.to_ascii_uppercase().as_str() {
            "UID" => self.unsent.text.extend_from_slice(ANSWER),
            "FETCH" => self.unsent.body = Some(0),
            "CAPABILITY" => {
                self.say(&format!(
                    "* CAPABILITY IMAP4rev1 SASL-IR ID\r\n{tag} OK done\r\n"
                ));
            }
            "ID" => self.say(&format!("* ID NIL\r\n{tag} OK done\r\n")),
            "AUTHENTICATE" if !rest.contains(' ') => {
                self.open = Some(tag.to_owned());
                self.say("+ \r\n");
            }
            "AUTHENTICATE" | "LOGIN" => self.end_login(tag, rest),
            _ => self.say(&format!("{tag} OK done\r\n")),
        }
    }

    /// The end of a login, unless a literal follows.
    fn end_login(&mut self, tag: &str, line: &str) {
        if line.ends_with('}') {
            self.open = Some(tag.to_owned());
            return self.say("+ OK\r\n");
        }
        match std::mem::take(&mut self.is_slow) {
            true => self.delayed = Some(tag.to_owned()),
            false => self.say(&format!("{tag} OK done\r\n")),
        }
    }

    fn read(&mut self, backends: &[SocketAddr]) -> io::Result<()> {
        let mut buffer = [0; 16 * 1024];
        loop {
            match self.stream.read(&mut buffer) {
                Ok(0) => return Err(io::Error::other("gone")),
                Ok(count) => self.line.extend_from_slice(&buffer[..count]),
                Err(error) if is_later(&error) => break,
                Err(error) => return Err(error),
            }
        }
        while let Some(end) = self.line.windows(2).position(|two| two == b"\r\n") {
            let line: Vec<u8> = self.line.drain(..end + 2).take(end).collect();
            let line = String::from_utf8_lossy(&line).into_owned();
            match self.is_http {
                false => self.imap(&line),
                true => self.http(&line, backends),
            }
        }
        match self.line.len() < MAX_LINE {
            true => self.flush(),
            false => Err(io::Error::other("a line without end")),
        }
    }

    /// nginx sends one request on each connection. Its users are `user` and a number.
    fn http(&mut self, line: &str, backends: &[SocketAddr]) {
        if let Some(user) = line.strip_prefix("Auth-User: user") {
            self.open = Some(user.to_owned());
        }
        if !line.is_empty() {
            return;
        }
        let user = self
            .open
            .take()
            .and_then(|user| user.parse().ok())
            .unwrap_or(0);
        let backend = backends[user % backends.len()];
        self.say(&format!(
            "HTTP/1.0 200 OK\r\nAuth-Status: OK\r\nAuth-Server: {}\r\nAuth-Port: {}\r\n\r\n",
            backend.ip(),
            backend.port()
        ));
    }

    fn flush(&mut self) -> io::Result<()> {
        loop {
            let Unsent { text, body: at } = &mut self.unsent;
            let bytes = match *at {
                _ if !text.is_empty() => text.as_slice(),
                Some(at) => &body()[at..],
                None => return Ok(()),
            };
            let sent = match self.stream.write(bytes) {
                Ok(sent) => sent,
                Err(error) if is_later(&error) => return Ok(()),
                Err(error) => return Err(error),
            };
            if !text.is_empty() {
                drop(text.drain(..sent));
            } else if let Some(from) = at {
                *from += sent;
                if *from == body().len() {
                    *at = None;
                }
            }
        }
    }
}

/// Serves for ever. A login takes `login_time`.
pub fn serve(at: &[SocketAddr], login_time: Duration) -> io::Result<()> {
    let mut poll = Poll::new()?;
    let auth = SocketAddr::new(at[0].ip(), AUTH_PORT);
    let mut listeners = Vec::new();
    for (number, address) in at.iter().chain([&auth]).enumerate() {
        let mut listener = TcpListener::bind(*address)?;
        SockRef::from(&listener).listen(BACKLOG)?;
        poll.registry()
            .register(&mut listener, Token(number), Interest::READABLE)?;
        listeners.push(listener);
    }
    println!("ready");
    let (mut peers, mut next) = (HashMap::<usize, Peer>::new(), listeners.len());
    let mut events = Events::with_capacity(1024);
    let mut logins: VecDeque<(Instant, usize, String)> = VecDeque::new();
    loop {
        wait(&mut poll, &mut events, logins.front().map(|login| login.0))?;
        let now = Instant::now();
        for (_, key, tag) in logins.drain(..logins.partition_point(|login| login.0 <= now)) {
            let over = peers.get_mut(&key).is_some_and(|peer| {
                peer.say(&format!("{tag} OK done\r\n"));
                peer.flush().is_err()
            });
            if over {
                peers.remove(&key);
            }
        }
        for event in &events {
            let key = event.token().0;
            let Some(listener) = listeners.get(key) else {
                let Some(peer) = peers.get_mut(&key) else {
                    continue;
                };
                if peer.flush().and_then(|()| peer.read(at)).is_err() {
                    peers.remove(&key);
                } else if let Some(tag) = peer.delayed.take() {
                    logins.push_back((Instant::now() + login_time, key, tag));
                }
                continue;
            };
            while let Ok((mut stream, _)) = listener.accept() {
                stream.set_nodelay(true)?;
                let interest = Interest::READABLE | Interest::WRITABLE;
                poll.registry()
                    .register(&mut stream, Token(next), interest)?;
                let peer = Peer::new(stream, key == at.len(), !login_time.is_zero());
                peers.insert(next, peer);
                next += 1;
            }
        }
    }
}
