//! One connection: a socket of a driver, and TLS if it has any.

use std::net::Shutdown;

use homing_wire::tls::Suite;
use homing_wire::wiping::Secret;
use socket2::SockRef;

use super::driver::{Driver, Sock};
use super::{Tls, TlsError};

/// A socket, with the TLS state if it has any. Its owner reads and writes plain text.
pub struct Stream {
    /// Its socket.
    pub sock: Sock,
    tls: Option<Tls>,
    /// Bytes that were sent to it.
    pub sent: u64,
}

impl Stream {
    /// One without TLS.
    pub fn new(sock: Sock) -> Stream {
        Stream {
            sock,
            tls: None,
            sent: 0,
        }
    }

    /// Everything from here on is inside TLS.
    pub fn begin_tls(&mut self, tls: Tls, io: &mut dyn Driver) {
        self.tls = Some(tls);
        self.flush(io);
    }

    /// Whether TLS has begun. Without it the driver's bytes are the plain text.
    pub fn has_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// Bytes can be sent: there is no TLS, or its handshake is done.
    pub fn is_ready(&self) -> bool {
        self.tls.as_ref().is_none_or(Tls::is_ready)
    }

    /// The other side has ended TLS. It may keep TCP open until it has an answer to that.
    pub fn has_finished(&self) -> bool {
        self.tls.as_ref().is_some_and(Tls::has_finished)
    }

    /// The server that a client has asked for in TLS.
    pub fn server_name(&self) -> Option<String> {
        self.tls.as_ref()?.server_name()
    }

    /// What both sides of TLS have agreed on.
    pub fn suite(&self) -> Option<Suite> {
        self.tls.as_ref()?.suite()
    }

    /// Sends these bytes, behind all that waits.
    pub fn send(&mut self, bytes: Secret, io: &mut dyn Driver) {
        self.sent += bytes.len() as u64;
        match &mut self.tls {
            None => io.send(self.sock, bytes),
            Some(tls) => {
                tls.seal(&bytes);
                self.flush(io);
            }
        }
    }

    /// What the received bytes mean.
    ///
    /// # Errors
    /// Why TLS has failed.
    pub fn open(&mut self, io: &mut dyn Driver) -> Result<Secret, TlsError> {
        let mut plain = Secret::default();
        let opened = match &mut self.tls {
            None => {
                plain = Secret::new(io.received().to_vec());
                Ok(())
            }
            Some(tls) => tls.open(io.received(), &mut plain),
        };
        self.flush(io);
        opened.map(|()| plain)
    }

    /// As [`Stream::open`], for bytes of TLS that came earlier.
    ///
    /// # Errors
    /// Why TLS has failed.
    pub fn open_kept(&mut self, bytes: &[u8], io: &mut dyn Driver) -> Result<Secret, TlsError> {
        let mut plain = Secret::default();
        let opened = self.tls.as_mut().map(|tls| tls.open(bytes, &mut plain));
        self.flush(io);
        opened.unwrap_or(Ok(())).map(|()| plain)
    }

    /// Gives the bytes that came from here to the other side. If there are any, `inspect` sees them first, and may change
    /// them. They are dropped if it returns false.
    ///
    /// # Errors
    /// Why TLS has failed.
    pub fn pass_to(
        &mut self,
        other: &mut Stream,
        io: &mut dyn Driver,
        inspect: impl FnOnce(&mut [u8]) -> bool,
    ) -> Result<(), TlsError> {
        if self.tls.is_some() {
            let mut plain = self.open(io)?;
            if plain.is_empty() || inspect(&mut plain) {
                other.send(plain, io);
            }
            return Ok(());
        }
        let received = io.received();
        if !received.is_empty() && !inspect(received) {
            return Ok(());
        }
        other.sent += io.received().len() as u64;
        match &mut other.tls {
            None => io.pass(other.sock),
            Some(tls) => {
                tls.seal(io.received());
                other.flush(io);
            }
        }
        Ok(())
    }

    /// Says that nothing more comes.
    pub fn finish(&mut self, io: &mut dyn Driver) {
        if let Some(tls) = &mut self.tls {
            tls.close();
            self.flush(io);
        }
    }

    /// Closes the sending side. False: not yet, since bytes wait; [`Event::Sent`](super::driver::Event::Sent) follows.
    pub fn half_close(&self, io: &dyn Driver) -> bool {
        let is_sent = io.waiting(self.sock) == 0;
        if is_sent {
            // The other side may be gone by now.
            let _ = SockRef::from(&io.fd(self.sock)).shutdown(Shutdown::Write);
        }
        is_sent
    }

    /// Sends what TLS has to say.
    fn flush(&mut self, io: &mut dyn Driver) {
        if let Some(tls) = &mut self.tls {
            let mut out = Secret::default();
            tls.take(&mut out);
            io.send(self.sock, out);
        }
    }
}
