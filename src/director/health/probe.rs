//! One probe of a backend.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use homing_mail::health_check::{Act, Dialogue};
use homing_mail::{Secret, proxy_protocol};

use super::target::Target;
use homing_core::Mono;
use homing_core::health::Probe;
use homing_net::driver::{Driver, Event};
use homing_net::{Stream, Tls, socket};
use homing_settings::CheckTls;

/// A probe that is under way.
pub(super) struct Probing {
    /// Which.
    pub probe: Probe,
    target: Arc<Target>,
    /// Host name of the backend.
    name: Option<String>,
    pub end: Stream,
    /// The backend has accepted the connection.
    pub connected: bool,
    dialogue: Dialogue,
    /// TLS has begun and is not there yet; what follows when it is.
    handshake: Option<Begun>,
    /// When it has failed.
    pub deadline: Mono,
}

#[derive(Clone, Copy)]
enum Begun {
    /// From the first byte on.
    AtOnce,
    /// By STARTTLS.
    Asked,
}

/// What came of it; `None`: nothing yet.
pub(super) type Outcome = Option<Result<(), String>>;

impl Probing {
    /// Begins one, whose socket has this owner.
    ///
    /// # Errors
    /// The kernel refuses to begin, for want of something or since there is no way to the backend.
    pub fn begin(
        probe: Probe,
        target: Arc<Target>,
        name: Option<String>,
        (io, owner): (&mut dyn Driver, u32),
        now: Mono,
    ) -> io::Result<Probing> {
        let to = SocketAddr::new(probe.ip, target.check.port);
        let timeout = homing_net::clock::nanos(target.check.timeout);
        let deadline = now.after(timeout);
        let fd = socket(target.check.source, to)?;
        // The deadline ends it, and says what has not come.
        let sock = io.dial(fd, to, deadline.after(Mono::SECOND), owner)?;
        Ok(Probing {
            probe,
            end: Stream::new(sock),
            connected: false,
            dialogue: target.dialogue(),
            handshake: None,
            name,
            deadline,
            target,
        })
    }

    /// Something has happened to its socket.
    pub fn happened(&mut self, event: &Event, io: &mut dyn Driver) -> Outcome {
        let done = match event {
            Event::Connected(_) => self.begin_to_speak(io),
            Event::Received(_) => self.read(io),
            Event::Ended(_, error) => Err(self.why_ended(error.as_ref())),
            _ => Ok(false),
        };
        match done {
            Ok(true) => Some(Ok(())),
            Ok(false) => {
                io.read(self.end.sock);
                None
            }
            Err(why) => Some(Err(why)),
        }
    }

    /// Its time is over.
    pub fn is_late(&self) -> String {
        let seconds = self.target.check.timeout.as_secs();
        let what = match (self.connected, &self.handshake) {
            (false, _) => "no connection",
            (true, Some(_)) => "TLS does not begin",
            (true, None) => self.dialogue.waits_for(),
        };
        format!("{what} within {seconds} s")
    }

    fn why_ended(&self, error: Option<&io::Error>) -> String {
        match error {
            Some(error) if !self.connected => plainly(error),
            _ => {
                let what = self.dialogue.waits_for();
                format!("it has closed the connection: {what}")
            }
        }
    }

    fn begin_to_speak(&mut self, io: &mut dyn Driver) -> Result<bool, String> {
        self.connected = true;
        if self.target.check.haproxy == Some(true) {
            self.end.send(Secret::new(proxy_protocol::write(None)), io);
        }
        if self.target.check.tls == CheckTls::Yes {
            self.begin_tls(Begun::AtOnce, io)?;
            return Ok(false);
        }
        let acts = self.dialogue.connected();
        self.perform(acts, io)
    }

    fn read(&mut self, io: &mut dyn Driver) -> Result<bool, String> {
        let plain = self.end.open(io)?;
        if self.end.is_ready()
            && let Some(begun) = self.handshake.take()
        {
            let acts = match begun {
                Begun::AtOnce => self.dialogue.connected(),
                Begun::Asked => self.dialogue.secured(),
            };
            if self.perform(acts, io)? {
                return Ok(true);
            }
        }
        if plain.is_empty() {
            return Ok(false);
        }
        let acts = self.dialogue.receive(&plain)?;
        self.perform(acts, io)
    }

    /// True: the backend works.
    fn perform(
        &mut self,
        acts: impl IntoIterator<Item = Act>,
        io: &mut dyn Driver,
    ) -> Result<bool, String> {
        for act in acts {
            match act {
                Act::Send(bytes) => self.end.send(bytes, io),
                Act::StartTls => self.begin_tls(Begun::Asked, io)?,
                Act::Done(goodbye) => {
                    self.end.send(Secret::new(goodbye.to_vec()), io);
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    fn begin_tls(&mut self, begun: Begun, io: &mut dyn Driver) -> Result<(), String> {
        let connection = self
            .target
            .connection(self.probe.ip, self.name.as_deref())?;
        self.end.begin_tls(Tls::new(connection), io);
        self.handshake = Some(begun);
        Ok(())
    }
}

/// Without the number of the error.
pub(super) fn plainly(error: &io::Error) -> String {
    let text = error.to_string();
    match text.split_once(" (os error") {
        Some((text, _)) => text.to_lowercase(),
        None => text,
    }
}
