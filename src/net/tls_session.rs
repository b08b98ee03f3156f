//! The TLS of a [`Stream`](crate::Stream), without its socket: in rustls, or after the handshake in the record layer.

use homing_wire::time::Mono;
use homing_wire::wiping::{Secret, append};
use rustls::Error;

use crate::records::{ImportError, Plain, Records, Switch};
use crate::{Tls, TlsError};

enum State {
    /// With a [`Switch`] it will leave rustls.
    Library(Tls, Option<Switch>),
    Records(Records),
    /// The switch has failed.
    Broken,
}

/// One side of a TLS connection. Methods with `out` append to it what must be sent.
pub struct TlsSession(Box<State>);

impl TlsSession {
    /// It stays in rustls, unless [`TlsSession::use_own_records`] is called.
    pub fn new(tls: Tls) -> TlsSession {
        TlsSession(Box::new(State::Library(tls, None)))
    }

    /// Has the record layer take over after the handshake. Call it before the first [`TlsSession::open`]. The
    /// configuration must come from [`crate::trust`] or [`crate::key_exchange::ServerConfigs`].
    pub fn use_own_records(&mut self) {
        if let State::Library(_, switch) = &mut *self.0 {
            *switch = Some(Switch::default());
        }
    }

    /// The connection, as long as it is in rustls.
    pub fn library(&self) -> Option<&Tls> {
        match &*self.0 {
            State::Library(tls, _) => Some(tls),
            State::Records(_) | State::Broken => None,
        }
    }

    fn records(&self) -> Option<&Records> {
        match &*self.0 {
            State::Records(records) => Some(records),
            State::Library(..) | State::Broken => None,
        }
    }

    /// Both sides have agreed on keys.
    pub fn is_ready(&self) -> bool {
        self.records().is_some() || self.library().is_some_and(Tls::is_ready)
    }

    /// The other side has said that nothing more comes (`close_notify`).
    pub fn has_finished(&self) -> bool {
        self.records().is_some_and(Records::has_finished)
            || self.library().is_some_and(Tls::has_finished)
    }

    /// Whether it is in the record layer, and has not failed.
    pub fn is_movable(&self) -> bool {
        self.records().is_some_and(|it| !it.has_failed())
    }

    /// Bytes of memory that a partial record holds in the record layer.
    pub fn buffered(&self) -> usize {
        self.records().map_or(0, Records::buffered)
    }

    /// See [`Stream::partial_age`](crate::Stream::partial_age).
    pub fn partial_age(&mut self, now: Mono, is_read: bool) -> u64 {
        match &mut *self.0 {
            State::Records(records) => records.partial_age(now, is_read),
            State::Library(..) | State::Broken => 0,
        }
    }

    /// The plain text of received bytes, which may be overwritten.
    ///
    /// # Errors
    /// Why TLS has failed. `out` then tells the other side.
    pub fn open<'a>(
        &mut self,
        bytes: &'a mut [u8],
        out: &mut Vec<u8>,
    ) -> Result<Plain<'a>, TlsError> {
        self.open_inspecting(bytes, out, |_| {})
    }

    /// As [`TlsSession::open`]. `inspect` sees rustls after these bytes, before the record layer may take over.
    pub(crate) fn open_inspecting<'a>(
        &mut self,
        bytes: &'a mut [u8],
        out: &mut Vec<u8>,
        inspect: impl FnOnce(&Tls),
    ) -> Result<Plain<'a>, TlsError> {
        let opened = match &mut *self.0 {
            State::Records(records) => records.open(bytes, out),
            State::Library(..) | State::Broken => {
                self.open_in_library(bytes, out, inspect).map(Plain::Owned)
            }
        };
        opened.map_err(|error| TlsError::Protocol(error.into()))
    }

    fn open_in_library(
        &mut self,
        bytes: &mut [u8],
        out: &mut Vec<u8>,
        inspect: impl FnOnce(&Tls),
    ) -> Result<Secret, Error> {
        let State::Library(tls, switch) = &mut *self.0 else {
            return Err(Error::HandshakeNotComplete);
        };
        let mut plain = Secret::default();
        let fed = match switch {
            Some(switch) => switch.feed(tls, bytes, &mut plain),
            None => tls.read(bytes, &mut plain).map(|()| None),
        };
        tls.take(out);
        let fed = fed?;
        inspect(tls);
        if let Some(fed) = fed
            && let State::Library(tls, Some(switch)) =
                std::mem::replace(&mut *self.0, State::Broken)
        {
            let mut records = switch.finish(tls, out)?;
            let rest = records.open(&mut bytes[fed..], out);
            *self.0 = State::Records(records);
            append(&mut plain, &rest?);
        }
        Ok(plain)
    }

    /// Encrypts plain text. Before the end of the handshake it waits in rustls.
    pub fn seal(&mut self, plain: &[u8], out: &mut Vec<u8>) {
        match &mut *self.0 {
            State::Library(tls, _) => {
                tls.seal(plain);
                tls.take(out);
            }
            State::Records(records) => records.seal(plain, out),
            State::Broken => {}
        }
    }

    /// Says that nothing more comes.
    pub fn close(&mut self, out: &mut Vec<u8>) {
        match &mut *self.0 {
            State::Library(tls, switch) => {
                // The record layer would not know of it.
                *switch = None;
                tls.close();
                tls.take(out);
            }
            State::Records(records) => records.close(out),
            State::Broken => {}
        }
    }

    /// Gives the state up, and appends it to `out`. `None`: it is not [movable](TlsSession::is_movable).
    pub fn export(self, out: &mut Secret) -> Option<()> {
        self.records()?.export(out)
    }

    /// The opposite of [`TlsSession::export`]. The same bytes must never be imported twice.
    ///
    /// # Errors
    /// They are not such a state.
    pub fn import(bytes: &[u8]) -> Result<TlsSession, ImportError> {
        Ok(TlsSession(Box::new(State::Records(Records::import(
            bytes,
        )?))))
    }
}
