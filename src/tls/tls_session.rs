//! The TLS of a [`Stream`](crate::Stream), without its socket: in rustls, or after the handshake in the record layer.

use homing_wire::time::Mono;
use homing_wire::wiping::{Secret, append};
use rustls::Error;

use crate::records::{ImportError, Opened, Plain, Records, Switch};
use crate::{Tls, TlsError};

enum State {
    /// The session is in rustls. With a [`Switch`] it will leave rustls.
    Library(Tls, Option<Switch>),
    Records(Records),
    /// The switch has failed.
    Broken,
    /// A fault has followed plain text in the same bytes. The owner has got only the text.
    Failed(TlsError),
}

/// One side of a TLS connection. Methods with `out` append to it what must be sent.
pub struct TlsSession(Box<State>);

impl TlsSession {
    /// A session that stays in rustls, unless [`TlsSession::use_own_records`] is called.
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
            State::Records(_) | State::Broken | State::Failed(_) => None,
        }
    }

    fn records(&self) -> Option<&Records> {
        match &*self.0 {
            State::Records(records) => Some(records),
            State::Library(..) | State::Broken | State::Failed(_) => None,
        }
    }

    /// Both sides have agreed on keys.
    pub fn is_ready(&self) -> bool {
        self.records().is_some()
            || self.fault().is_some()
            || self.library().is_some_and(Tls::is_ready)
    }

    /// The other side has said that nothing more comes (`close_notify`).
    pub fn has_finished(&self) -> bool {
        self.records().is_some_and(Records::has_finished)
            || self.library().is_some_and(Tls::has_finished)
    }

    /// Why TLS has failed behind the plain text that [`TlsSession::open`] has returned.
    pub fn fault(&self) -> Option<&TlsError> {
        match &*self.0 {
            State::Failed(fault) => Some(fault),
            State::Library(..) | State::Records(_) | State::Broken => None,
        }
    }

    /// Whether the session is in the record layer, and has not failed.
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
            State::Library(..) | State::Broken | State::Failed(_) => 0,
        }
    }

    /// The plain text of received bytes, which may be overwritten.
    ///
    /// Text before a fault is returned, so that it does not matter where TCP cuts the bytes. Then
    /// [`TlsSession::fault`] has the error, and each later call returns it.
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
        let Opened { plain, fault } = match &mut *self.0 {
            State::Records(records) => records.open(bytes, out),
            State::Library(..) | State::Broken => {
                let mut plain = Secret::default();
                let fault = self.open_in_library(bytes, &mut plain, out, inspect).err();
                let plain = Plain::Owned(plain);
                Opened { plain, fault }
            }
            State::Failed(fault) => return Err(fault.clone()),
        };
        if let Some(error) = fault {
            let fault = TlsError::Protocol(error.into());
            if plain.is_empty() {
                return Err(fault);
            }
            *self.0 = State::Failed(fault);
        }
        Ok(plain)
    }

    /// Appends to `plain`, also before a fault of the peer. A switch that fails leaves no text.
    fn open_in_library(
        &mut self,
        bytes: &mut [u8],
        plain: &mut Secret,
        out: &mut Vec<u8>,
        inspect: impl FnOnce(&Tls),
    ) -> Result<(), Error> {
        let State::Library(tls, switch) = &mut *self.0 else {
            return Err(Error::HandshakeNotComplete);
        };
        let fed = match switch {
            Some(switch) => switch.feed(tls, bytes, plain),
            None => tls.read(bytes, plain).map(|()| None),
        };
        tls.take(out);
        inspect(tls);
        if let Some(fed) = fed?
            && let State::Library(tls, Some(switch)) =
                std::mem::replace(&mut *self.0, State::Broken)
        {
            let mut records = switch.finish(tls, out).inspect_err(|_| plain.clear())?;
            let rest = records.open(&mut bytes[fed..], out);
            *self.0 = State::Records(records);
            append(plain, &rest.plain);
            return rest.fault.map_or(Ok(()), Err);
        }
        Ok(())
    }

    /// Encrypts plain text. Before the end of the handshake it waits in rustls.
    pub fn seal(&mut self, plain: &[u8], out: &mut Vec<u8>) {
        match &mut *self.0 {
            State::Library(tls, _) => {
                tls.seal(plain);
                tls.take(out);
            }
            State::Records(records) => records.seal(plain, out),
            State::Broken | State::Failed(_) => {}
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
            State::Broken | State::Failed(_) => {}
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
