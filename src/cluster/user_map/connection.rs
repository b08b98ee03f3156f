//! One connection to a socketmap server, for a thread that may wait.

use std::io::{self, ErrorKind, Read, Write};
use std::mem::MaybeUninit;
use std::time::Duration;

use socket2::{SockAddr, Socket, Type};

use homing_core::Mono;
use homing_mail::user_map::TagFault;
use homing_mail::user_map::socketmap::{self, NoReply, SocketmapReply};
use homing_os::clock;
use homing_settings::user_map::{SocketmapAddress, SocketmapServer};

/// For all keys of one lookup, with its time in the queue. A database that needs longer is in trouble.
const TIMEOUT_SECS: u64 = 5;

/// When a lookup that begins now has failed.
pub(super) fn deadline() -> Mono {
    clock::mono().after(TIMEOUT_SECS * Mono::SECOND)
}

/// Why a socketmap has named no home.
#[derive(Debug, thiserror::Error)]
pub(super) enum SocketmapError {
    #[error("its host name has not been found yet")]
    NoAddress,
    #[error("cannot connect: {0}")]
    Connect(#[source] io::Error),
    #[error("the connection has failed: {0}")]
    Lost(io::Error),
    #[error("the server has closed the connection")]
    Closed,
    #[error("no response within {TIMEOUT_SECS} s")]
    TimedOut,
    #[error("too many lookups wait for it")]
    Overloaded,
    #[error("it responds with {0}")]
    Failed(String),
    #[error(transparent)]
    NoReply(#[from] NoReply),
    #[error(transparent)]
    Tag(#[from] TagFault),
}

/// A connection to a socketmap, made on demand.
pub(super) struct SocketmapConnection<'s> {
    server: &'s SocketmapServer,
    socket: Option<Socket>,
}

impl<'s> SocketmapConnection<'s> {
    pub(super) fn new(server: &'s SocketmapServer) -> Self {
        SocketmapConnection {
            server,
            socket: None,
        }
    }

    pub(super) fn is_open(&self) -> bool {
        self.socket.is_some()
    }

    pub(super) fn close(&mut self) {
        self.socket = None;
    }

    /// The value of a key. `None`: the server says NOTFOUND.
    ///
    /// A connection is kept only after a whole reply: a late one would be taken for the next user's.
    pub(super) fn ask(
        &mut self,
        key: &[u8],
        deadline: Mono,
    ) -> Result<Option<Vec<u8>>, SocketmapError> {
        let request = socketmap::request(&self.server.map, key);
        let kept = self.socket.take().filter(is_silent);
        let kept = kept.filter(|socket| !has_moved(&self.server.address, socket));
        let (socket, reply) = match kept.map(|it| exchange(it, &request, deadline)) {
            // A server may close an idle connection at any moment.
            None | Some(Err(SocketmapError::Closed | SocketmapError::Lost(_))) => {
                exchange(connect(&self.server.address, deadline)?, &request, deadline)?
            }
            Some(done) => done?,
        };
        self.socket = Some(socket);
        match reply {
            SocketmapReply::Found(value) => Ok(Some(value)),
            SocketmapReply::NotFound => Ok(None),
            SocketmapReply::Failed(why) => Err(SocketmapError::Failed(why)),
        }
    }
}

/// Whether neither bytes nor the end have come since the last reply.
fn is_silent(socket: &Socket) -> bool {
    let read = socket.recv_with_flags(&mut [MaybeUninit::uninit()], libc::MSG_DONTWAIT);
    read.is_err_and(|it| it.kind() == ErrorKind::WouldBlock)
}

/// Whether the server's name has left the address to which `socket` is connected.
fn has_moved(address: &SocketmapAddress, socket: &Socket) -> bool {
    let SocketmapAddress::Tcp(server) = address else {
        return false;
    };
    let peer = socket.peer_addr().ok().and_then(|peer| peer.as_socket());
    peer.is_some_and(|peer| !server.addresses().contains(&peer))
}

fn time_left(deadline: Mono) -> Result<Duration, SocketmapError> {
    // To a socket less than a microsecond means no limit.
    let left = Duration::from_nanos(deadline.0.saturating_sub(clock::mono().0));
    (left >= Duration::from_millis(1))
        .then_some(left)
        .ok_or(SocketmapError::TimedOut)
}

fn is_timeout(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EAGAIN | libc::EINPROGRESS))
}

fn connect(address: &SocketmapAddress, deadline: Mono) -> Result<Socket, SocketmapError> {
    let addresses = match address {
        SocketmapAddress::Unix(path) => {
            vec![SockAddr::unix(path).map_err(SocketmapError::Connect)?]
        }
        SocketmapAddress::Tcp(server) => server.addresses().iter().map(|&it| it.into()).collect(),
    };
    let mut failure = SocketmapError::NoAddress;
    for (tried, address) in addresses.iter().enumerate() {
        // The send timeout limits `connect`. Only a blocking one waits for room in the backlog of a unix socket.
        let limit = time_left(deadline)? / (addresses.len() - tried) as u32;
        let connected = Socket::new(address.domain(), Type::STREAM, None).and_then(|socket| {
            socket.set_write_timeout(Some(limit))?;
            socket.connect(address).map(|()| socket)
        });
        failure = match connected {
            Ok(socket) => return Ok(socket),
            Err(error) if is_timeout(&error) => SocketmapError::TimedOut,
            Err(error) => SocketmapError::Connect(error),
        };
    }
    Err(failure)
}

fn exchange(
    mut socket: Socket,
    request: &[u8],
    deadline: Mono,
) -> Result<(Socket, SocketmapReply), SocketmapError> {
    time_left(deadline)?;
    // One short request always fits into the socket.
    socket.write_all(request).map_err(SocketmapError::Lost)?;
    let (mut received, mut piece) = (Vec::new(), [0; 1024]);
    loop {
        let limit = Some(time_left(deadline)?);
        match socket
            .set_read_timeout(limit)
            .and_then(|()| socket.read(&mut piece))
        {
            Ok(0) => return Err(SocketmapError::Closed),
            Ok(length) => received.extend_from_slice(&piece[..length]),
            Err(error) if is_timeout(&error) || error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(SocketmapError::Lost(error)),
        }
        if let Some(reply) = socketmap::reply(&received)? {
            return Ok((socket, reply));
        }
    }
}
