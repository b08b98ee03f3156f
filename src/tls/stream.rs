//! One connection: a socket of a driver, and TLS if it has any.

use std::ops::ControlFlow;

use std::net::Shutdown;

use homing_wire::time::Mono;
use homing_wire::tls::Suite;
use homing_wire::wiping::Secret;
use socket2::SockRef;

use super::records::{ImportError, Plain, field};
use super::{Tls, TlsError, TlsSession};
use homing_os::driver::{Driver, Sock};

/// The format version of the bytes of [`Stream::export`]. A release must read those of all earlier ones.
const EXPORT_VERSION: u8 = 1;

/// A socket, with the TLS state if it has any. Its owner reads and writes plain text.
pub struct Stream {
    /// The stream's socket.
    pub sock: Sock,
    tls: Option<TlsSession>,
    /// Bytes that were sent to it.
    pub sent: u64,
}

impl Stream {
    /// A stream without TLS.
    pub fn new(sock: Sock) -> Stream {
        Stream {
            sock,
            tls: None,
            sent: 0,
        }
    }

    /// Everything from here on is inside TLS.
    pub fn begin_tls(&mut self, mut tls: Tls, io: &mut dyn Driver) {
        let mut hello = Secret::default();
        tls.take(&mut hello);
        io.send(self.sock, hello);
        self.tls = Some(TlsSession::new(tls));
    }

    /// Right after [`Stream::begin_tls`]: see [`TlsSession::use_own_records`].
    pub fn use_own_records(&mut self) {
        self.tls.iter_mut().for_each(TlsSession::use_own_records);
    }

    /// Whether another process can go on with it: it has no TLS, or TLS in the record layer that has not failed.
    pub fn is_movable(&self) -> bool {
        self.tls.as_ref().is_none_or(TlsSession::is_movable)
    }

    /// Gives up all but the socket, as bytes for [`Stream::import`]. `None`: it is not [movable](Stream::is_movable).
    ///
    /// The bytes hold keys, so they must reach no file or log. What is sealed and not yet sent is in the driver.
    pub fn export(self) -> Option<Secret> {
        let mut bytes = Secret::new(vec![EXPORT_VERSION, self.has_tls().into()]);
        bytes.extend(self.sent.to_be_bytes());
        if let Some(tls) = self.tls {
            tls.export(&mut bytes)?;
        }
        Some(bytes)
    }

    /// Goes on with an exported stream. At most one import of the same bytes may ever send, in all processes together:
    /// a second would use the same nonces, which gives away plain text and allows forgery.
    ///
    /// # Errors
    /// The bytes are not those of an export.
    pub fn import(sock: Sock, mut bytes: &[u8]) -> Result<Stream, ImportError> {
        let &[version] = field(&mut bytes)?;
        if version != EXPORT_VERSION {
            return Err(ImportError::Version(version));
        }
        let &[has_tls] = field(&mut bytes)?;
        let sent = u64::from_be_bytes(*field(&mut bytes)?);
        let tls = match (has_tls, bytes) {
            (0, []) => None,
            (1, _) => Some(TlsSession::import(bytes)?),
            _ => return Err(ImportError::Damaged),
        };
        Ok(Stream { sock, tls, sent })
    }

    /// Bytes of memory that a partial TLS record holds. Those inside rustls are not known.
    pub fn buffered(&self) -> usize {
        self.tls.as_ref().map_or(0, TlsSession::buffered)
    }

    /// For how many nanoseconds the rest of a partial TLS record has been awaited, counted from the first call that saw
    /// it. `is_read`: false while the owner holds the peer back, which restarts the count.
    pub fn partial_age(&mut self, now: Mono, is_read: bool) -> u64 {
        self.tls
            .as_mut()
            .map_or(0, |it| it.partial_age(now, is_read))
    }

    /// Whether TLS has begun. Without it the driver's bytes are the plain text.
    pub fn has_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// Bytes can be sent: there is no TLS, or its handshake is done.
    pub fn is_ready(&self) -> bool {
        self.tls.as_ref().is_none_or(TlsSession::is_ready)
    }

    /// The other side has ended TLS. It may keep TCP open until it has an answer to that.
    pub fn has_finished(&self) -> bool {
        self.tls.as_ref().is_some_and(TlsSession::has_finished)
    }

    /// Why TLS has failed behind the plain text that was last opened or passed. Ask after that text has been handled.
    pub fn fault(&self) -> Option<TlsError> {
        self.tls.as_ref()?.fault().cloned()
    }

    /// The server that a client has asked for in TLS. The record layer does not keep it.
    pub fn server_name(&self) -> Option<String> {
        self.tls.as_ref()?.library()?.server_name()
    }

    /// The other side's certificate, in DER, once the handshake is done. The record layer does not keep it.
    pub fn peer_certificate(&self) -> Option<&[u8]> {
        self.tls.as_ref()?.library()?.peer_certificate()
    }

    /// What both sides of TLS have agreed on. The record layer does not keep it.
    pub fn suite(&self) -> Option<Suite> {
        self.tls.as_ref()?.library()?.suite()
    }

    /// The TLS handshake has resumed an earlier session. The record layer does not keep it.
    pub fn is_resumed(&self) -> bool {
        let library = self.tls.as_ref().and_then(TlsSession::library);
        library.is_some_and(Tls::is_resumed)
    }

    /// Sends these bytes, behind all that waits.
    pub fn send(&mut self, bytes: Secret, io: &mut dyn Driver) {
        let out = self.seal(&bytes).unwrap_or(bytes);
        io.send(self.sock, out);
    }

    /// Counts these bytes as sent, and returns their records. `None`: there is no TLS.
    fn seal(&mut self, plain: &[u8]) -> Option<Secret> {
        self.sent += plain.len() as u64;
        let mut out = Secret::default();
        self.tls.as_mut()?.seal(plain, &mut out);
        Some(out)
    }

    /// What the received bytes mean. A fault behind plain text is no error here: [`Stream::fault`] has it.
    ///
    /// # Errors
    /// Why TLS has failed.
    pub fn open(&mut self, io: &mut dyn Driver) -> Result<Secret, TlsError> {
        let Some(tls) = &mut self.tls else {
            return Ok(Secret::new(io.received().to_vec()));
        };
        let mut answer = Secret::default();
        let opened = tls.open(io.received(), &mut answer).map(Plain::into_owned);
        self.answer(answer, io);
        opened
    }

    /// As [`Stream::open`], for bytes of TLS that came earlier.
    ///
    /// # Errors
    /// Why TLS has failed.
    pub fn open_kept(&mut self, bytes: &[u8], io: &mut dyn Driver) -> Result<Secret, TlsError> {
        self.open_handshake(bytes, io, |_| {})
    }

    /// As [`Stream::open_kept`], for a ClientHello. If that fails and `obstacle` names a passing cause, nothing is sent,
    /// and the stream is as before [`Stream::begin_tls`]. The same bytes can then be answered later.
    pub fn open_hello<T>(
        &mut self,
        hello: &[u8],
        io: &mut dyn Driver,
        obstacle: impl FnOnce() -> Option<T>,
    ) -> ControlFlow<T, Result<Secret, TlsError>> {
        let Some(tls) = &mut self.tls else {
            return ControlFlow::Continue(Ok(Secret::default()));
        };
        let mut hello = Secret::new(hello.to_vec());
        let mut answer = Secret::default();
        let opened = tls.open(&mut hello, &mut answer).map(Plain::into_owned);
        if opened.is_err()
            && let Some(obstacle) = obstacle()
        {
            self.tls = None;
            return ControlFlow::Break(obstacle);
        }
        self.answer(answer, io);
        ControlFlow::Continue(opened)
    }

    /// As [`Stream::open_kept`]. `inspect` sees the connection after these bytes, before the record layer takes over.
    ///
    /// # Errors
    /// Why TLS has failed.
    pub fn open_handshake(
        &mut self,
        bytes: &[u8],
        io: &mut dyn Driver,
        inspect: impl FnOnce(&Tls),
    ) -> Result<Secret, TlsError> {
        let Some(tls) = &mut self.tls else {
            return Ok(Secret::default());
        };
        let (mut bytes, mut answer) = (Secret::new(bytes.to_vec()), Secret::default());
        let opened = tls
            .open_inspecting(&mut bytes, &mut answer, inspect)
            .map(Plain::into_owned);
        self.answer(answer, io);
        opened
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
        if let Some(tls) = &mut self.tls {
            let mut answer = Secret::default();
            let passed = tls.open(io.received(), &mut answer).map(|mut plain| {
                let passes = !plain.is_empty() && inspect(&mut plain);
                passes.then(|| other.seal(&plain).unwrap_or_else(|| plain.into_owned()))
            });
            self.answer(answer, io);
            if let Some(out) = passed? {
                io.send(other.sock, out);
            }
            return Ok(());
        }
        let received = io.received();
        if !received.is_empty() && !inspect(received) {
            return Ok(());
        }
        match other.seal(received) {
            None => io.pass(other.sock),
            Some(out) => io.send(other.sock, out),
        }
        Ok(())
    }

    /// Says that nothing more comes.
    pub fn finish(&mut self, io: &mut dyn Driver) {
        if let Some(tls) = &mut self.tls {
            let mut out = Secret::default();
            tls.close(&mut out);
            self.answer(out, io);
        }
    }

    /// Closes the sending side. False: not yet, since bytes wait; [`Event::Sent`](homing_os::driver::Event::Sent) follows.
    pub fn half_close(&self, io: &dyn Driver) -> bool {
        let is_sent = io.waiting(self.sock) == 0;
        if is_sent {
            // The other side may be gone by now.
            let _ = SockRef::from(&io.fd(self.sock)).shutdown(Shutdown::Write);
        }
        is_sent
    }

    /// Sends what TLS itself has to say, which is mostly nothing.
    fn answer(&self, bytes: Secret, io: &mut dyn Driver) {
        if !bytes.is_empty() {
            io.send(self.sock, bytes);
        }
    }
}

#[test]
fn a_stream_is_three_words() {
    assert!(size_of::<Stream>() <= 24);
}
