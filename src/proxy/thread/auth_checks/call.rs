//! One question to an auth server of nginx's kind, over a connection of its own.

use std::net::SocketAddr;
use std::sync::Arc;

use homing_mail::check::{About, RefusalPolicy, Verdict};
use homing_mail::sasl::Credentials;
use homing_mail::{Secret, nginx};

use super::{Ticket, ended};
use crate::auth::password_check::Server;
use crate::auth::reconnect::refused;
use crate::config::Service;
use homing_core::Mono;
use homing_os::clock::nanos;
use homing_os::driver::{Driver, Event};
use homing_os::io::UnixAddress;
use homing_settings::mail_auth::AuthServerAddress;
use homing_tls::{Stream, TlsPeer};
use homing_wire::wiping::append;

/// The connect timeout for one address.
const DIAL_LIMIT: u64 = 10 * Mono::SECOND;
/// The timeout for the answer, as in nginx: servers may take their time over wrong passwords.
const LIMIT: u64 = 60 * Mono::SECOND;

/// One question, from the first connection to the verdict.
pub(super) struct Call {
    ticket: Ticket,
    service: Arc<Service>,
    server: Arc<Server>,
    about: About,
    credentials: Arc<Credentials>,
    attempt: u32,
    owner: u32,
    end: Option<Stream>,
    is_asked: bool,
    /// The server's addresses when the call began. Empty for a unix socket.
    addresses: Arc<Vec<SocketAddr>>,
    /// Which of the server's addresses is next.
    address: usize,
    until: Option<Mono>,
    answer: Secret,
    verdict: Option<Verdict>,
    /// The verdict is kept back until then.
    delayed_until: Option<Mono>,
    is_over: bool,
}

impl Call {
    pub fn new(
        ticket: Ticket,
        (service, server): (Arc<Service>, Arc<Server>),
        about: &About,
        (credentials, attempt): (Arc<Credentials>, u32),
        owner: u32,
    ) -> Call {
        let addresses = match &server.address.place {
            AuthServerAddress::Tcp { server, .. } => server.addresses(),
            AuthServerAddress::Unix(_) => Arc::default(),
        };
        Call {
            ticket,
            service,
            server,
            about: about.clone(),
            credentials,
            attempt,
            owner,
            end: None,
            is_asked: false,
            addresses,
            address: 0,
            until: None,
            answer: Secret::default(),
            verdict: None,
            delayed_until: None,
            is_over: false,
        }
    }

    /// Connects to the server's next address.
    pub fn dial(&mut self, io: &mut dyn Driver, now: Mono) {
        self.until.get_or_insert(now.after(LIMIT));
        match &Arc::clone(&self.server).address.place {
            AuthServerAddress::Unix(path) => {
                let address = UnixAddress::new(path).ok_or(std::io::ErrorKind::InvalidInput.into());
                let connected = address.and_then(|it| it.connect());
                match connected.and_then(|fd| io.adopt(fd, self.owner)) {
                    Ok(sock) => {
                        self.end = Some(Stream::new(sock));
                        self.connected(io);
                    }
                    Err(error) => self.fail(&refused(&error), io),
                }
            }
            AuthServerAddress::Tcp { .. } => {
                let mut why = "its name has not been found yet".to_owned();
                while let Some(&to) = self.addresses.get(self.address) {
                    self.address += 1;
                    let dialled = homing_os::socket(None, to)
                        .and_then(|fd| io.dial(fd, to, now.after(DIAL_LIMIT), self.owner));
                    match dialled {
                        Ok(sock) => return self.end = Some(Stream::new(sock)),
                        Err(error) => why = error.to_string(),
                    }
                }
                self.fail(&why, io);
            }
        }
    }

    pub fn happened(&mut self, event: Event, io: &mut dyn Driver, now: Mono) {
        match event {
            Event::Connected(_) => self.connected(io),
            Event::Received(_) => self.received(io, now),
            Event::WriteClosed(_) | Event::Ended(..) if self.verdict.is_none() => {
                let has_more = self.address < self.addresses.len();
                match !self.is_asked && has_more {
                    true => {
                        self.hang_up(io);
                        self.dial(io, now);
                    }
                    false => self.fail(&ended(&event), io),
                }
            }
            _ => {}
        }
    }

    pub fn tick(&mut self, io: &mut dyn Driver, now: Mono) {
        self.delayed_until.take_if(|until| now >= *until);
        if self.verdict.is_none() && self.until.is_some_and(|until| now >= until) {
            self.fail("it does not respond", io);
        }
    }

    /// The answer, once it is there.
    pub fn take(&mut self) -> Option<(Ticket, Verdict)> {
        let verdict = self.verdict.take_if(|_| self.delayed_until.is_none())?;
        self.is_over = true;
        Some((self.ticket, verdict))
    }

    pub fn is_over(&self) -> bool {
        self.is_over
    }

    pub fn hang_up(&mut self, io: &mut dyn Driver) {
        if let Some(end) = self.end.take() {
            io.close(end.sock);
        }
    }

    fn connected(&mut self, io: &mut dyn Driver) {
        let Some(end) = &mut self.end else {
            return;
        };
        io.read(end.sock);
        if let AuthServerAddress::Tcp { tls: true, .. } = &self.server.address.place {
            match self
                .server
                .tls(self.addresses[self.address - 1].ip(), &self.service.link)
            {
                Ok(tls) => end.begin_tls(tls, io),
                Err(error) => return self.fail(&error.to_string(), io),
            }
        }
        self.ask(io);
    }

    /// Asks, if the connection is ready for it.
    fn ask(&mut self, io: &mut dyn Driver) {
        let Some(end) = self
            .end
            .as_mut()
            .filter(|it| it.is_ready() && !self.is_asked)
        else {
            return;
        };
        let to = nginx::Server {
            host: &self.server.address.host,
            path: &self.server.address.path,
            headers: &self.service.auth_headers,
            escapes_utf8: self.service.config.mail_auth_escape_utf8,
        };
        self.is_asked = true;
        match nginx::request(to, &self.about, &self.credentials, self.attempt) {
            Ok(request) => end.send(request, io),
            Err(error) => self.fail(&error.to_string(), io),
        }
    }

    fn received(&mut self, io: &mut dyn Driver, now: Mono) {
        let Some(end) = &mut self.end else {
            return;
        };
        match end.open(io) {
            Ok(plain) => append(&mut self.answer, &plain),
            Err(fault) => return self.fail(&fault.explain(TlsPeer::AuthServer), io),
        }
        io.read(end.sock);
        self.ask(io);
        let protocol = self.about.protocol;
        // The question itself may have failed.
        let answer = || match self.service.config.mail_auth_ignore_server {
            true => nginx::read_without_server(&self.answer, &self.credentials, protocol),
            false => nginx::read(&self.answer, &self.credentials, protocol),
        };
        self.verdict = self.verdict.take().or_else(answer);
        let fault = self.end.as_ref().and_then(Stream::fault);
        if let Some(fault) = fault.filter(|_| self.verdict.is_none()) {
            self.fail(&fault.explain(TlsPeer::AuthServer), io);
        }
        self.delay_sasl_error(io, now);
    }

    /// The error of a token tells the client that it is refused, so `Auth-Wait` comes before it.
    fn delay_sasl_error(&mut self, io: &mut dyn Driver, now: Mono) {
        if let Some(Verdict::Refused(denial)) = &mut self.verdict
            && denial.last.is_some()
            && let RefusalPolicy::After(wait) = &mut denial.manner
            && !wait.is_zero()
        {
            let wait = nanos(std::mem::take(wait));
            self.delayed_until = Some(now.after(wait.min(LIMIT)));
            self.hang_up(io);
        }
    }

    fn fail(&mut self, why: &str, io: &mut dyn Driver) {
        self.hang_up(io);
        let url = &self.server.address.url;
        self.verdict = Some(Verdict::Failed(format!("the auth server {url}: {why}")));
    }
}
