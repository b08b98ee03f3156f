//! The event loop of all mock backends. Since they share one thread, it sees exactly who is on two of them at once.

#![expect(clippy::disallowed_methods, reason = "the delays pass in real time")]

use std::collections::{BTreeSet, HashMap};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use loadgen::Error;
use mio::net::TcpListener;
use mio::{Events, Interest, Poll, Token};
use rustls::ServerConfig;
use socket2::SockRef;

use super::control::{self, ControlAction, ControlRequest, ControlSocket, MockStatus};
use super::listen::{Listen, Service};
use super::peer::{Delays, Peer, PeerContext, PeerEvent};

/// Linux's default limit. With a short queue a storm would measure the kernel's retries at the backends.
const BACKLOG: i32 = 4096;
/// How often the loop looks for a signal that has come between two waits.
const STOP_POLL: Duration = Duration::from_secs(1);
/// The size of a TLS record.
const READ_SIZE: usize = 16 * 1024;
/// Ports have their index as token, and connections the numbers behind those.
const CONTROL: Token = Token(usize::MAX);

struct Port {
    address: SocketAddr,
    service: Service,
    /// `None`: the backend is killed.
    listener: Option<TcpListener>,
    is_frozen: bool,
}

struct Connection {
    peer: Peer,
    port: usize,
    is_delayed: bool,
}

pub(super) struct Server {
    poll: Poll,
    ports: Vec<Port>,
    connections: HashMap<Token, Connection>,
    next_token: usize,
    /// When the delay of which connection ends.
    timers: BTreeSet<(Instant, Token)>,
    context: PeerContext,
    control: Option<ControlSocket>,
    /// The sessions of each user. They are kept only with a control socket, at which somebody can ask for the status.
    sessions: HashMap<String, Vec<Token>>,
    status: MockStatus,
}

fn failed(source: io::Error) -> Error {
    Error::Kernel {
        what: "the mock backends cannot serve",
        source,
    }
}

impl Server {
    pub(super) fn new(
        listens: &[Listen],
        delays: Delays,
        tls: ServerConfig,
        mut control: Option<ControlSocket>,
    ) -> Result<Self, Error> {
        let poll = Poll::new().map_err(failed)?;
        if let Some(socket) = &mut control {
            poll.registry()
                .register(&mut socket.listener, CONTROL, Interest::READABLE)
                .map_err(failed)?;
        }
        let mut ports = Vec::new();
        for listen in listens {
            ports.extend(listen.addresses.0.iter().map(|ip| Port {
                address: SocketAddr::new(*ip, listen.port),
                service: listen.service,
                listener: None,
                is_frozen: false,
            }));
        }
        let plain = ports.iter().filter(|port| port.service == Service::Imap);
        let context = PeerContext {
            tls: Arc::new(tls),
            delays,
            for_nginx: plain.map(|port| port.address).collect(),
            scratch: vec![0; READ_SIZE],
        };
        let mut server = Self {
            poll,
            next_token: ports.len(),
            ports,
            connections: HashMap::new(),
            timers: BTreeSet::new(),
            context,
            control,
            sessions: HashMap::new(),
            status: MockStatus::default(),
        };
        for index in 0..server.ports.len() {
            server.listen(index)?;
        }
        Ok(server)
    }

    /// Opens a port if it is closed, and has the poll report the clients that wait there.
    fn listen(&mut self, index: usize) -> Result<(), Error> {
        let port = &mut self.ports[index];
        let registry = self.poll.registry();
        if let Some(listener) = &mut port.listener {
            return registry
                .reregister(listener, Token(index), Interest::READABLE)
                .map_err(failed);
        }
        let mut listener = TcpListener::bind(port.address).map_err(|error| Error::Plan {
            setting: "--listen",
            problem: format!("cannot listen at {}: {error}", port.address),
            right: "an address of this machine and a free port; one below 1024 needs root",
        })?;
        SockRef::from(&listener).listen(BACKLOG).map_err(failed)?;
        registry
            .register(&mut listener, Token(index), Interest::READABLE)
            .map_err(failed)?;
        port.listener = Some(listener);
        Ok(())
    }

    pub(super) fn run(&mut self, stop: &AtomicBool) -> Result<(), Error> {
        let mut events = Events::with_capacity(1024);
        while !stop.load(Ordering::Relaxed) {
            let timeout = self.end_delays().min(STOP_POLL);
            match self.poll.poll(&mut events, Some(timeout)) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                polled => polled.map_err(failed)?,
            }
            for event in &events {
                match event.token() {
                    CONTROL => self.answer_control(),
                    Token(index) if index < self.ports.len() => self.accept(index)?,
                    token => self.serve(token),
                }
            }
        }
        Ok(())
    }

    /// Serves the connections whose delay is over, and returns the time until the next one is.
    fn end_delays(&mut self) -> Duration {
        while let Some(&(due, token)) = self.timers.first() {
            if let Some(rest) = due.checked_duration_since(Instant::now()) {
                return rest;
            }
            self.timers.pop_first();
            if let Some(connection) = self.connections.get_mut(&token) {
                connection.is_delayed = false;
                self.serve(token);
            }
        }
        Duration::MAX
    }

    /// A lack of descriptors ends the backends: it would otherwise be measured as the proxy's fault.
    fn accept(&mut self, index: usize) -> Result<(), Error> {
        let port = &self.ports[index];
        while let Some(listener) = port.listener.as_ref().filter(|_| !port.is_frozen) {
            let mut stream = match listener.accept() {
                Ok((stream, _)) => stream,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => continue,
                Err(source) => {
                    let what = "the mock backends cannot accept a connection (ulimit -Hn)";
                    return Err(Error::Kernel { what, source });
                }
            };
            let token = Token(self.next_token);
            self.next_token += 1;
            stream.set_nodelay(true).map_err(failed)?;
            self.poll
                .registry()
                .register(&mut stream, token, Interest::READABLE | Interest::WRITABLE)
                .map_err(failed)?;
            let peer = Peer::new(stream, port.service, port.address.ip());
            self.connections.insert(
                token,
                Connection {
                    peer,
                    port: index,
                    is_delayed: false,
                },
            );
        }
        Ok(())
    }

    fn serve(&mut self, token: Token) {
        while let Some(connection) = self.connections.get_mut(&token)
            && !connection.is_delayed
            && !self.ports[connection.port].is_frozen
        {
            let event = match connection.peer.advance(&mut self.context) {
                Ok(event) => event,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
                Err(_) => return self.close(token),
            };
            let delay = match event {
                PeerEvent::Delay(delay) => delay,
                PeerEvent::LoggedIn => self.context.delays.login,
            };
            if !delay.is_zero() {
                connection.is_delayed = true;
                self.timers.insert((Instant::now() + delay, token));
            }
            if matches!(event, PeerEvent::LoggedIn) && self.control.is_some() {
                self.record_login(token);
            }
        }
    }

    /// Counts a login, and a conflict if its user has an open session at another backend.
    fn record_login(&mut self, token: Token) {
        let backend_of = |connection: &Connection| self.ports[connection.port].address.ip();
        let new = &self.connections[&token];
        let Some(user) = new.peer.user() else { return };
        let sessions = self.sessions.entry(user.to_owned()).or_default();
        let mut others = sessions.iter().map(|token| &self.connections[token]);
        // A backend that was frozen reads logins that the proxy has long given up.
        if let Some(other) =
            others.find(|other| backend_of(other) != backend_of(new) && other.peer.is_open())
            && new.peer.is_open()
        {
            self.status.conflicts += 1;
            self.status.first_conflict.get_or_insert_with(|| {
                format!("{user:?} at {} and {}", backend_of(other), backend_of(new))
            });
        }
        sessions.push(token);
        self.status.logins += 1;
    }

    fn close(&mut self, token: Token) {
        if let Some(connection) = self.connections.remove(&token)
            && let Some(user) = connection.peer.user()
            && let Some(sessions) = self.sessions.get_mut(user)
        {
            sessions.retain(|other| *other != token);
            if sessions.is_empty() {
                self.sessions.remove(user);
            }
        }
    }

    fn answer_control(&mut self) {
        while let Some(client) = self.control.as_ref().and_then(ControlSocket::accept) {
            if let Err(error) = control::answer(&client, |request| self.carry_out(request)) {
                eprintln!("loadgen: a client of the control socket has failed: {error}");
            }
        }
    }

    fn carry_out(&mut self, request: &ControlRequest) -> Result<MockStatus, String> {
        let is_known = |backend: IpAddr| self.ports.iter().any(|port| port.address.ip() == backend);
        if let Some(unknown) = request.backends.iter().find(|backend| !is_known(**backend)) {
            return Err(format!("there is no mock backend at {unknown}"));
        }
        let is_named = |index: &usize| request.backends.contains(&self.ports[*index].address.ip());
        let ports: BTreeSet<_> = (0..self.ports.len()).filter(is_named).collect();
        for &index in &ports {
            match request.action {
                ControlAction::Kill => self.ports[index].listener = None,
                ControlAction::Freeze => self.ports[index].is_frozen = true,
                ControlAction::Resume => {
                    self.ports[index].is_frozen = false;
                    self.listen(index).map_err(|error| error.to_string())?;
                }
                ControlAction::Status => {}
            }
        }
        let affected = self
            .connections
            .iter()
            .filter(|(_, connection)| ports.contains(&connection.port));
        for token in Vec::from_iter(affected.map(|(token, _)| *token)) {
            match request.action {
                ControlAction::Kill => self.close(token),
                ControlAction::Resume => self.serve(token),
                ControlAction::Freeze | ControlAction::Status => {}
            }
        }
        self.status.sessions = self
            .sessions
            .values()
            .map(|sessions| sessions.len() as u64)
            .sum();
        Ok(self.status.clone())
    }
}
