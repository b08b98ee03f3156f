//! Connections between Homing proxies (docs/protocol/health.md).
//!
//! Every proxy dials every other one, and says on the connection that it has made what it knows. So each pair has
//! two connections, and each is for one direction: nobody has to agree which of two is to stay. The proxy that
//! accepts speaks first. So a dialler sends nothing to a port that is not the health port of a Homing.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::OwnedFd;
use std::time::Duration;

use homing_mail::Secret;
use socket2::SockRef;

use super::Worker;
use super::probe::without_errno;
use crate::ring_tls::{self, Certificates, Subject, unproven};
use homing_core::Mono;
use homing_core::health::already_sent::AlreadySent;
use homing_core::ring::RingView;
use homing_os::acceptor::Limits;
use homing_os::driver::Event;
use homing_os::{peer, socket};
use homing_tls::{Stream, TlsError, TlsPeer};
use homing_wire::health::{HealthError, Line, MAX_LINE, MINOR};
use homing_wire::line::Splitter;
use homing_wire::ring::MemberId;

/// How long a connection may take until the other side has greeted.
const GREETING: u64 = 10 * Mono::SECOND;
/// Anyone who says nothing for so long is gone: a beat comes every second.
const SILENCE: u64 = 15 * Mono::SECOND;
/// Pause before a proxy is dialled again, and as much again at random.
const REDIAL: u64 = Mono::SECOND;
/// The connection ends when sent bytes are not acknowledged for this long: nobody is there.
const UNHEARD: Duration = Duration::from_secs(10);
/// Connections accepted at a time. Each proxy has one, and for a moment those that it has lost.
const LIMITS: Limits = Limits {
    all: 128,
    of_peer: 16,
};

/// A connection that we made.
pub(super) struct Outgoing {
    /// The connection to the proxy; `None`: there is none now.
    conn: Option<(u32, Stream)>,
    /// The host that was dialled last.
    host: Option<IpAddr>,
    lines: Splitter,
    /// What the proxy was sent already; `None`: it has not greeted.
    already_sent: Option<AlreadySent>,
    /// When something was last read, or the connection begun.
    heard: Mono,
    /// When the proxy is dialled next.
    next: Mono,
    /// The last failure was logged.
    complained: bool,
}

/// A connection that was made to us.
pub(super) struct Incoming {
    end: Stream,
    peer: IpAddr,
    lines: Splitter,
    /// The proxy at the other end; `None`: it has not greeted.
    from: Option<MemberId>,
    /// Our greeting was sent.
    greeted: bool,
    heard: Mono,
}

/// All connections over which votes are exchanged.
#[derive(Default)]
pub(super) struct Links {
    pub out: BTreeMap<MemberId, Outgoing>,
    /// Accepted connections, by the owners of their sockets.
    pub incoming: BTreeMap<u32, Incoming>,
}

impl Links {
    /// The number of other proxies that do not get our votes.
    pub fn unreached(&self) -> usize {
        let out = self.out.values();
        out.filter(|out| out.already_sent.is_none()).count()
    }
}

impl Worker {
    /// Somebody has connected.
    pub(super) fn take(&mut self, fd: OwnedFd) {
        let Some(peer) = peer(&fd).map(|address| address.ip()) else {
            return;
        };
        // A moment after the start it is not known yet; it will come again.
        let Some(ring_view) = &self.ring_view else {
            return;
        };
        let open = self.links.incoming.values().map(|conn| conn.peer);
        let mut locators = ring_view.locators.values();
        if ring_view.me.is_named() {
            self.evict_unproven();
        } else if !locators.any(|locator| locator.ip() == peer) {
            let text = || {
                format!("health: connection from {peer} rejected: it is not in the setting proxies")
            };
            return self.warn(text);
        } else if let Err(why) = LIMITS.admit(peer, open) {
            return self.warn(|| format!("health: connection from {peer} rejected: {why}"));
        }
        let secured = self.setup.certificates.as_ref();
        let secured = secured.map(|certificates| ring_tls::server(certificates, peer));
        let secured = match secured.transpose() {
            Ok(secured) => secured,
            Err(why) => return self.warn(|| format!("health: proxy {peer}: {why}")),
        };
        // Only speed is lost without it.
        let _ = SockRef::from(&fd).set_tcp_nodelay(true);
        let owner = self.next_token();
        let Ok(sock) = self.io.adopt(fd, owner) else {
            return;
        };
        let mut end = Stream::new(sock);
        if let Some(secured) = secured {
            end.begin_tls(secured, &mut *self.io);
        }
        let mut incoming = Incoming {
            end,
            peer,
            lines: Splitter::default(),
            from: None,
            greeted: false,
            heard: self.now,
        };
        self.greet(&mut incoming);
        self.io.read(sock);
        self.links.incoming.insert(owner, incoming);
    }

    /// Makes room for a new connection to a named proxy. Each member has only one that has proved its name.
    fn evict_unproven(&mut self) {
        let conns = self.links.incoming.iter();
        let open =
            conns.filter_map(|(owner, conn)| conn.from.is_none().then_some((*owner, conn.peer)));
        if let Some(conn) =
            unproven::to_evict(open).and_then(|owner| self.links.incoming.remove(&owner))
        {
            self.end_incoming(&conn, "");
        }
    }

    fn greet(&mut self, conn: &mut Incoming) {
        if conn.greeted || !conn.end.is_ready() {
            return;
        }
        if let Some(me) = self.ring_view.as_ref().map(|ring_view| ring_view.me) {
            conn.greeted = true;
            let mut hello = Vec::new();
            Line::Hello { minor: MINOR, me }.write(&mut hello);
            conn.end.send(Secret::new(hello), &mut *self.io);
        }
    }

    /// Something has happened to a connection of a proxy that has dialled us.
    pub(super) fn incoming_goes_on(&mut self, owner: u32, event: &Event) {
        let Some(mut conn) = self.links.incoming.remove(&owner) else {
            return;
        };
        let served = match event {
            Event::Received(_) => self.serve_incoming(&mut conn),
            Event::Ended(..) => Err(String::new()),
            _ => Ok(()),
        };
        if let Err(why) = served {
            return self.end_incoming(&conn, &why);
        }
        // One that takes no answers is not listened to, and so falls silent.
        if self.io.waiting(conn.end.sock) == 0 {
            self.io.read(conn.end.sock);
        }
        if let Some(from) = conn.from {
            // It has started again, and this process has not seen its old connection end.
            let is_old = |it: &Incoming| it.from == Some(from);
            let old = self.links.incoming.extract_if(.., |_, it| is_old(it));
            let old: Vec<Incoming> = old.map(|(_, it)| it).collect();
            old.iter().for_each(|it| self.io.close(it.end.sock));
        }
        self.links.incoming.insert(owner, conn);
    }

    /// `why` is empty if it simply has ended.
    fn end_incoming(&mut self, conn: &Incoming, why: &str) {
        self.io.close(conn.end.sock);
        if let Some(from) = conn.from {
            self.health.lost(from);
        }
        if !why.is_empty() {
            let peer = conn.peer;
            self.warn(|| format!("health: proxy {peer}: {why}"));
        }
    }

    fn serve_incoming(&mut self, conn: &mut Incoming) -> Result<(), String> {
        let opened = conn.end.open(&mut *self.io);
        let plain = opened.map_err(|error| explain(&error, self.setup.certificates.as_deref()))?;
        self.greet(conn);
        if !plain.is_empty() {
            conn.heard = self.now;
        }
        let mut lines = Vec::new();
        let cut = conn
            .lines
            .feed(&plain, MAX_LINE, |line| lines.push(line.to_vec()));
        for line in lines {
            self.incoming_line(conn, &line)?;
        }
        cut.map_err(|error| error.to_string())?;
        let fault = conn.end.fault();
        fault.map_or(Ok(()), |fault| {
            Err(explain(&fault, self.setup.certificates.as_deref()))
        })
    }

    fn incoming_line(&mut self, conn: &mut Incoming, line: &[u8]) -> Result<(), String> {
        let wrong = |error: HealthError| error.to_string();
        let Some(from) = conn.from else {
            let (minor, me) = Line::parse_hello(line).map_err(wrong)?;
            self.check_identity(me, conn)?;
            // A refused proxy dials again every few seconds, and is logged only once.
            let is_logged = self.health.votes().too_old(self.now).any(|id| id == me);
            match self.health.admit(me, minor, self.now) {
                Err(_) if is_logged => return Err(String::new()),
                admitted => admitted.map_err(wrong)?,
            }
            conn.from = Some(me);
            self.setup.member_names.look_up(me);
            let hello = Line::Hello { minor, me };
            self.health.heard(me, &hello, self.now);
            return Ok(());
        };
        match Line::parse(line).map_err(wrong)? {
            Some(Line::Hello { .. }) => Err("it greets twice".to_owned()),
            Some(line) => {
                if let Line::Beat(number) = line {
                    let mut heard = Vec::new();
                    Line::Heard(number).write(&mut heard);
                    conn.end.send(Secret::new(heard), &mut *self.io);
                }
                self.health.heard(from, &line, self.now);
                Ok(())
            }
            None => Ok(()),
        }
    }

    fn check_identity(&self, id: MemberId, conn: &Incoming) -> Result<(), String> {
        let Some(ring_view) = &self.ring_view else {
            return Err(String::new());
        };
        if id == ring_view.me {
            return Err(format!("it says that it is {id}, which is this proxy"));
        }
        if let Some(listed) = ring_view.member_names.get(&id) {
            let subject = Subject::Name(listed.clone());
            return match conn.end.peer_certificate() {
                Some(certificate) if subject.is_named_by(certificate) => Ok(()),
                _ => Err(format!("it says that it is {id}, and proves another name")),
            };
        }
        if id.is_named() || ring_view.host_of(id) != Some(conn.peer) {
            return Err(format!(
                "it says that it is {id}, which is not in the setting proxies"
            ));
        }
        Ok(())
    }

    /// Dials those who are not connected, and ends what has been silent for too long.
    pub(super) fn tend_links(&mut self) {
        let Some(ring_view) = self.ring_view.clone() else {
            return;
        };
        let now = self.now;
        let stale = |it: &Incoming| {
            let limit = if it.from.is_some() { SILENCE } else { GREETING };
            now.since(it.heard) >= limit
        };
        let gone = |it: &Incoming| {
            it.from
                .is_some_and(|from| !ring_view.proxies.contains(&from))
        };
        let old: Vec<Incoming> = self
            .links
            .incoming
            .extract_if(.., |_, it| stale(it) || gone(it))
            .map(|(_, it)| it)
            .collect();
        old.iter().for_each(|conn| self.end_incoming(conn, ""));
        let others = ring_view.proxies.iter().filter(|id| **id != ring_view.me);
        let wanted: Vec<MemberId> = match self.setup.port {
            Some(_) => others.copied().collect(),
            None => Vec::new(),
        };
        let gone = self.links.out.extract_if(.., |id, _| !wanted.contains(id));
        let gone: Vec<Outgoing> = gone.map(|(_, out)| out).collect();
        for (_, end) in gone.into_iter().filter_map(|out| out.conn) {
            self.io.close(end.sock);
        }
        for id in wanted {
            let out = self.links.out.entry(id).or_insert_with(|| Outgoing {
                conn: None,
                host: None,
                lines: Splitter::default(),
                already_sent: None,
                heard: now,
                next: now,
                complained: false,
            });
            let limit = if out.already_sent.is_some() {
                SILENCE
            } else {
                GREETING
            };
            if out.conn.is_some() && now.since(out.heard) >= limit {
                self.give_up(id, "it does not respond");
            } else if out.conn.is_some() && out.host != ring_view.host_of(id) {
                self.give_up(id, "its address has changed");
            } else if out.conn.is_none() && out.next <= now {
                self.dial(id, &ring_view);
            }
        }
    }

    fn dial(&mut self, id: MemberId, ring_view: &RingView) {
        let Some(host) = ring_view.host_of(id) else {
            return;
        };
        let to = SocketAddr::new(host, self.setup.port.unwrap_or(0));
        let owner = self.next_token();
        let until = self.now.after(GREETING);
        if let Some(out) = self.links.out.get_mut(&id) {
            out.host = Some(host);
        }
        // A named proxy may not have the address that the others dial.
        let source = ring_view.host_of(ring_view.me).filter(|_| !id.is_named());
        let dialled = socket(source, to).and_then(|fd| {
            SockRef::from(&fd).set_tcp_user_timeout(Some(UNHEARD))?;
            self.io.dial(fd, to, until, owner)
        });
        let sock = match dialled {
            Ok(sock) => sock,
            Err(error) => return self.give_up(id, &without_errno(&error)),
        };
        if let Some(out) = self.links.out.get_mut(&id) {
            out.conn = Some((owner, Stream::new(sock)));
            out.lines = Splitter::default();
            out.already_sent = None;
            out.heard = self.now;
        }
    }

    fn give_up(&mut self, id: MemberId, why: &str) {
        let pause = REDIAL + self.random() % REDIAL;
        let Some(out) = self.links.out.get_mut(&id) else {
            return;
        };
        if let Some((_, end)) = out.conn.take() {
            self.io.close(end.sock);
        }
        out.already_sent = None;
        out.next = self.now.after(pause);
        if let Some(host) = out.host {
            self.setup.member_names.connection_failed(id, host);
        }
        if !std::mem::replace(&mut out.complained, true) {
            let name = MemberId::new(id.wire_form().ip(), self.setup.port.unwrap_or(0));
            self.warn(|| format!("health: proxy {name} does not get our votes: {why}"));
        }
    }

    /// Something has happened to a connection to a proxy that we have dialled.
    pub(super) fn outgoing_goes_on(&mut self, owner: u32, event: &Event) {
        let found = self.links.out.iter_mut().find_map(|(id, out)| {
            let is_it = out.conn.as_ref().is_some_and(|conn| conn.0 == owner);
            is_it.then_some(*id)
        });
        let Some(id) = found else {
            return;
        };
        let served = match event {
            Event::Connected(_) => self.secure(id),
            Event::Received(_) => self.serve_outgoing(id),
            Event::Ended(_, Some(error)) => Err(without_errno(error)),
            Event::Ended(_, None) => Err("it has closed the connection".to_owned()),
            _ => Ok(()),
        };
        if let Err(why) = served {
            return self.give_up(id, &why);
        }
        if let Some((_, end)) = self.links.out.get(&id).and_then(|out| out.conn.as_ref()) {
            self.io.read(end.sock);
        }
    }

    /// TLS begins with the first byte, if there is any.
    fn secure(&mut self, id: MemberId) -> Result<(), String> {
        let subject = self.ring_view.as_ref().and_then(|view| {
            let name = view.member_names.get(&id).cloned();
            name.map(Subject::Name)
                .or(view.host_of(id).map(Subject::Address))
        });
        let subject = subject.ok_or("it is not in the setting proxies")?;
        let conn = self.links.out.get_mut(&id).and_then(|it| it.conn.as_mut());
        if let (Some(certificates), Some((_, end))) = (&self.setup.certificates, conn) {
            end.begin_tls(ring_tls::client(certificates, &subject)?, &mut *self.io);
        }
        Ok(())
    }

    fn serve_outgoing(&mut self, id: MemberId) -> Result<(), String> {
        let Some(out) = self.links.out.get_mut(&id) else {
            return Ok(());
        };
        let Some((_, end)) = &mut out.conn else {
            return Ok(());
        };
        let opened = end.open(&mut *self.io);
        let plain = opened.map_err(|error| explain(&error, self.setup.certificates.as_deref()))?;
        let fault = end.fault();
        if !plain.is_empty() {
            out.heard = self.now;
        }
        if let Some(minor) = out.read_greeting(id, &plain)? {
            let admitted = self.health.admit(id, minor, self.now);
            admitted.map_err(|error| error.to_string())?;
            out.already_sent = Some(AlreadySent::default());
            if std::mem::take(&mut out.complained) {
                tracing::info!("health: proxy {id} gets our votes");
            }
            self.tell(id);
        }
        fault.map_or(Ok(()), |fault| {
            Err(explain(&fault, self.setup.certificates.as_deref()))
        })
    }

    /// Says to a proxy what is new.
    fn tell(&mut self, id: MemberId) {
        let Some(out) = self.links.out.get_mut(&id) else {
            return;
        };
        let (Some((_, end)), Some(already_sent)) = (&mut out.conn, &mut out.already_sent) else {
            return;
        };
        let mut bytes = Vec::new();
        already_sent.say(&self.health, &mut bytes);
        end.send(Secret::new(bytes), &mut *self.io);
    }

    /// Says to everybody what is new.
    pub(super) fn tell_all(&mut self) {
        let connected = self
            .links
            .out
            .iter()
            .filter(|(_, out)| out.already_sent.is_some());
        let connected: Vec<MemberId> = connected.map(|(id, _)| *id).collect();
        connected.into_iter().for_each(|id| self.tell(id));
    }
}

/// Why TLS with a proxy has failed, with the remedy.
fn explain(error: &TlsError, certificates: Option<&Certificates>) -> String {
    let special = match error {
        TlsError::Protocol(error) => certificates.and_then(|own| own.special_cause(error)),
        _ => None,
    };
    special.map_or_else(|| error.explain(TlsPeer::Director), str::to_owned)
}

impl Outgoing {
    /// Takes what a proxy that we have dialled has said. Returns its minor version if it has greeted just now.
    fn read_greeting(&mut self, id: MemberId, bytes: &[u8]) -> Result<Option<u32>, String> {
        let has_greeted = self.already_sent.is_some();
        let (mut version, mut wrong) = (None, None);
        let cut = self.lines.feed(bytes, MAX_LINE, |line| {
            if has_greeted || version.is_some() || wrong.is_some() {
                // HEARD, which has been heard by now.
                return;
            }
            match Line::parse_hello(line) {
                Ok((minor, me)) if me == id => version = Some(minor),
                Ok((_, me)) => {
                    wrong = Some(format!("it says that it is {me}"));
                }
                Err(error) => wrong = Some(error.to_string()),
            }
        });
        cut.map_err(|error| error.to_string())?;
        wrong.map_or(Ok(version), Err)
    }
}
