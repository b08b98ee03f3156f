//! One connection of a backend.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{IpAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

use super::state::{ConnectionId, State};

/// Longest line that is read. A mail client's have some hundred bytes.
const MAX_LINE: u64 = 8192;
/// Bytes of a mail that are kept: enough to try a delivery by hand.
pub(super) const MAX_MAIL: usize = 64 << 10;
/// As long as a mail client may be silent by IMAP's rules.
const SILENCE: Duration = Duration::from_secs(30 * 60);

/// A stream that [`State`] also has, to end it in a crash.
struct SharedStream(Arc<TcpStream>);

impl Read for SharedStream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.as_ref().read(buffer)
    }
}

/// The other side of a connection. The backend counts it until this is dropped.
pub(super) struct Peer {
    id: ConnectionId,
    backend: IpAddr,
    stream: BufReader<SharedStream>,
    state: Arc<Mutex<State>>,
}

impl Peer {
    /// Enters a new connection in the backend's state. Fails if the backend is full, or has crashed.
    pub(super) fn admit(stream: TcpStream, state: &Arc<Mutex<State>>) -> io::Result<Peer> {
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(SILENCE))?;
        let backend = stream.local_addr()?.ip();
        let stream = Arc::new(stream);
        let id = state.lock().admit(Arc::clone(&stream));
        Ok(Peer {
            id: id.ok_or(io::ErrorKind::ConnectionRefused)?,
            backend,
            stream: BufReader::new(SharedStream(stream)),
            state: Arc::clone(state),
        })
    }

    /// The address of the backend that the peer has reached.
    pub(super) fn backend(&self) -> IpAddr {
        self.backend
    }

    /// The state of that backend.
    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    pub(super) fn log_in(&self, user: &str) {
        self.state().log_in(self.id, user);
    }

    pub(super) fn say(&mut self, text: &str) -> io::Result<()> {
        self.stream.get_ref().0.as_ref().write_all(text.as_bytes())
    }

    /// The next line, with its end.
    pub(super) fn line(&mut self) -> io::Result<String> {
        let mut line = Vec::new();
        (&mut self.stream)
            .take(MAX_LINE)
            .read_until(b'\n', &mut line)?;
        match line.last() {
            Some(b'\n') => Ok(String::from_utf8_lossy(&line).into_owned()),
            _ => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }

    /// The next `length` bytes.
    pub(super) fn literal(&mut self, length: usize) -> io::Result<String> {
        let mut bytes = vec![0; length];
        self.stream.read_exact(&mut bytes)?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }
}

impl Drop for Peer {
    fn drop(&mut self) {
        self.state().close(self.id);
    }
}
