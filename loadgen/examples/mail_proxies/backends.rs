//! IMAP servers that take any password, and the auth server that nginx asks.

use std::borrow::Cow;
use std::collections::{HashMap, VecDeque};
use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use mio::net::{TcpListener, TcpStream};
use mio::{Events, Interest, Poll, Token};
use rustls::crypto::aws_lc_rs;
use rustls::{ServerConfig, ServerConnection};
use socket2::SockRef;

use super::wire::{FLAGS, body, is_later, wait};

const CAPABILITIES: &str = "IMAP4rev1 SASL-IR ID LITERAL+ AUTH=PLAIN";
/// Where nginx asks for a user's backend, at the first address.
const AUTH_PORT: u16 = 8143;
/// The port at which TLS begins with the first byte.
const TLS_PORT: u16 = 993;
/// The port at which STARTTLS is offered, as by a Dovecot with its default settings.
const STARTTLS_PORT: u16 = 2143;
/// The port at which a login is answered without capabilities. A proxy cannot rule out UNAUTHENTICATE there.
const TERSE_PORT: u16 = 3143;
/// The longest line, in bytes.
const MAX_LINE: usize = 8192;
/// Linux's default limit. With a short queue a storm would measure the kernel's retries at the backends.
const BACKLOG: i32 = 4096;

struct Peer {
    stream: TcpStream,
    tls: Option<Box<ServerConnection>>,
    /// STARTTLS is on offer.
    starttls: Option<Arc<ServerConfig>>,
    /// STARTTLS was accepted, and TLS begins behind the answer.
    is_switching: bool,
    is_http: bool,
    /// The answer to a login has the capabilities, as that of Dovecot does.
    lists_capabilities: bool,
    line: Vec<u8>,
    /// Bytes of an upload that are still to come.
    upload: usize,
    /// The command that a literal or a response belongs to.
    open: Option<String>,
    /// The tag of IDLE or APPEND, which the next line ends.
    idle: Option<String>,
    /// Texts and bodies that wait to be sent, and how much of the first has been.
    unsent: VecDeque<Cow<'static, [u8]>>,
    sent: usize,
    has_logged_out: bool,
    /// The next login is answered after a delay.
    is_slow: bool,
    /// The tag of the login that waits for this delay.
    delayed: Option<String>,
}

impl Peer {
    /// A peer that has connected to `port`.
    fn new(
        stream: TcpStream,
        port: u16,
        tls: &Arc<ServerConfig>,
        is_slow: bool,
    ) -> io::Result<Peer> {
        let mut peer = Peer {
            stream,
            tls: (port == TLS_PORT)
                .then(|| begin_tls(Arc::clone(tls)))
                .transpose()?,
            starttls: (port == STARTTLS_PORT).then(|| Arc::clone(tls)),
            is_switching: false,
            is_http: port == AUTH_PORT,
            lists_capabilities: port != TERSE_PORT,
            line: Vec::new(),
            upload: 0,
            open: None,
            idle: None,
            unsent: VecDeque::new(),
            sent: 0,
            has_logged_out: false,
            is_slow,
            delayed: None,
        };
        if !peer.is_http {
            let starttls = if port == STARTTLS_PORT {
                " STARTTLS"
            } else {
                ""
            };
            peer.say(&format!(
                "* OK [CAPABILITY {CAPABILITIES}{starttls}] ready\r\n"
            ));
        }
        Ok(peer)
    }

    fn say(&mut self, text: &str) {
        match self.unsent.back_mut() {
            Some(Cow::Owned(last)) => last.extend_from_slice(text.as_bytes()),
            _ => self.unsent.push_back(text.as_bytes().to_vec().into()),
        }
    }

    /// One line of IMAP.
    fn imap(&mut self, line: &str) {
        if let Some(tag) = self.open.take() {
            return self.end_login(&tag, line);
        }
        if let Some(tag) = self.idle.take() {
            return self.say(&format!("{tag} OK done\r\n"));
        }
        let mut words = line.splitn(3, ' ');
        let (tag, word) = (
            words.next().unwrap_or_default(),
            words.next().unwrap_or_default(),
        );
        let rest = words.next().unwrap_or_default();
        match word.to_ascii_uppercase().as_str() {
            "UID" => self.say(&format!("{FLAGS}{tag} OK done\r\n")),
            "FETCH" => {
                self.unsent.push_back(body().into());
                self.say(&format!("{tag} OK done\r\n"));
            }
            "APPEND" => {
                let size = rest.rsplit('{').next().and_then(|it| it.strip_suffix("+}"));
                self.upload = size.and_then(|size| size.parse().ok()).unwrap_or(0);
                self.idle = Some(tag.to_owned());
            }
            "STARTTLS" if self.starttls.is_some() => {
                self.is_switching = true;
                self.say(&format!("{tag} OK done\r\n"));
            }
            "IDLE" => {
                self.idle = Some(tag.to_owned());
                self.say("+ idling\r\n");
            }
            "LOGOUT" => {
                self.has_logged_out = true;
                self.say(&format!("* BYE Logging out\r\n{tag} OK done\r\n"));
            }
            "CAPABILITY" => {
                self.say(&format!("* CAPABILITY {CAPABILITIES}\r\n{tag} OK done\r\n"));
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
            false => self.welcome(tag),
        }
    }

    fn welcome(&mut self, tag: &str) {
        match self.lists_capabilities {
            true => self.say(&format!("{tag} OK [CAPABILITY {CAPABILITIES}] done\r\n")),
            false => self.say(&format!("{tag} OK done\r\n")),
        }
    }

    fn read(&mut self, backends: &[SocketAddr]) -> io::Result<()> {
        let mut buffer = [0; 16 * 1024];
        loop {
            let read = match &mut self.tls {
                None => self.stream.read(&mut buffer),
                Some(tls) => rustls::Stream::new(&mut **tls, &mut self.stream).read(&mut buffer),
            };
            match read {
                Ok(0) => return Err(io::Error::other("gone")),
                Ok(count) => self.take(&buffer[..count], backends)?,
                Err(error) if is_later(&error) => return self.flush(),
                Err(error) => return Err(error),
            }
        }
    }

    /// Answers the lines that these bytes complete.
    fn take(&mut self, bytes: &[u8], backends: &[SocketAddr]) -> io::Result<()> {
        self.line.extend_from_slice(bytes);
        self.skip_upload();
        while let Some(end) = self.line.windows(2).position(|two| two == b"\r\n") {
            let line: Vec<u8> = self.line.drain(..end + 2).take(end).collect();
            let line = String::from_utf8_lossy(&line).into_owned();
            match self.is_http {
                false => self.imap(&line),
                true => self.http(&line, backends),
            }
            self.skip_upload();
        }
        match self.line.len() < MAX_LINE {
            true => Ok(()),
            false => Err(io::Error::other("a line without end")),
        }
    }

    fn skip_upload(&mut self) {
        let count = self.upload.min(self.line.len());
        self.line.drain(..count);
        self.upload -= count;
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

    /// Sends as much as there is room for. An error ends the connection, as after LOGOUT.
    fn flush(&mut self) -> io::Result<()> {
        match self.send() {
            Err(error) if is_later(&error) => Ok(()),
            Ok(()) if self.has_logged_out => Err(io::Error::other("logged out")),
            sent => sent,
        }
    }

    fn send(&mut self) -> io::Result<()> {
        loop {
            while let Some(tls) = self.tls.as_mut().filter(|tls| tls.wants_write()) {
                tls.write_tls(&mut self.stream)?;
            }
            let Some(first) = self.unsent.front() else {
                if let Some(config) = self.starttls.take_if(|_| self.is_switching) {
                    self.tls = Some(begin_tls(config)?);
                }
                return Ok(());
            };
            self.sent += match &mut self.tls {
                None => self.stream.write(&first[self.sent..])?,
                Some(tls) => tls.writer().write(&first[self.sent..])?,
            };
            if self.sent == first.len() {
                self.unsent.pop_front();
                self.sent = 0;
            }
        }
    }
}

fn begin_tls(config: Arc<ServerConfig>) -> io::Result<Box<ServerConnection>> {
    ServerConnection::new(config)
        .map(Box::new)
        .map_err(io::Error::other)
}

/// A server configuration with a self-signed certificate.
fn tls_config() -> Result<Arc<ServerConfig>, Box<dyn std::error::Error + Send + Sync>> {
    let made = rcgen::generate_simple_self_signed(["backend.example".to_owned()])?;
    let key = made.signing_key.serialize_der().try_into()?;
    let config = ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(vec![made.cert.der().clone()], key)?;
    Ok(Arc::new(config))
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
    let tls = tls_config().map_err(io::Error::other)?;
    let is_usual = |at: &SocketAddr| ![TLS_PORT, STARTTLS_PORT, TERSE_PORT].contains(&at.port());
    let for_nginx: Vec<_> = at.iter().copied().filter(is_usual).collect();
    println!("ready");
    let (mut peers, mut next) = (HashMap::<usize, Peer>::new(), listeners.len());
    let mut events = Events::with_capacity(1024);
    let mut logins: VecDeque<(Instant, usize, String)> = VecDeque::new();
    loop {
        wait(&mut poll, &mut events, logins.front().map(|login| login.0))?;
        let now = Instant::now();
        for (_, key, tag) in logins.drain(..logins.partition_point(|login| login.0 <= now)) {
            let over = peers.get_mut(&key).is_some_and(|peer| {
                peer.welcome(&tag);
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
                if peer.flush().and_then(|()| peer.read(&for_nginx)).is_err() {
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
                let port = at.get(key).map_or(AUTH_PORT, SocketAddr::port);
                let peer = Peer::new(stream, port, &tls, !login_time.is_zero())?;
                peers.insert(next, peer);
                next += 1;
            }
        }
    }
}
