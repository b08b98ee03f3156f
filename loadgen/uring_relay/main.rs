//! The null relay on io_uring completions: multishot accept and receive, provided buffers, sends that
//! are submitted with the next wait. Beside `null_relay`, which does the same with epoll, it shows
//! which of the two a director's hot path should be made of; nothing else uses it.
//!
//! `uring_relay LISTEN TO [SECONDS [TLS CERTIFICATE KEY]]`: listens at one place, relays to the other, ends after a time. A
//! place is the path of a unix socket, or `IP:PORT`. `TLS` is a second place to listen at, where clients speak TLS. Beside
//! mail proxies it shows the least that they can take.

mod buffers;

use std::collections::{HashMap, VecDeque};
use std::error::Error;
use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr};
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;

use buffers::{Buffers, GROUP};
use io_uring::types::{Fd, Timespec};
use io_uring::{IoUring, cqueue, opcode, squeue};
use rustls::crypto::aws_lc_rs::Ticketer;
use rustls::crypto::aws_lc_rs::kx_group::{SECP256R1, X25519, X25519MLKEM768};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, ServerConnection};
use socket2::{Domain, SockAddr, Socket, Type};

/// Most that is handed to the kernel at once.
const ENTRIES: u32 = 4096;

const ACCEPT: u64 = 0;
const RECEIVE: u64 = 1 << 32;
const SEND: u64 = 2 << 32;
const TIME_IS_UP: u64 = 3 << 32;

/// Bytes on their way.
enum Piece {
    /// A provided buffer, and how much of it.
    Shared(u16, u32),
    /// What TLS has made of others.
    Own(Vec<u8>),
}

/// One direction of a connection, by the descriptor that is read from.
struct Way {
    from: Socket,
    to: RawFd,
    /// What was received and not sent, the first of which is being sent.
    unsent: VecDeque<Piece>,
    /// Nothing more comes.
    ended: bool,
}

struct Relay {
    ring: IoUring,
    buffers: Buffers,
    /// The directions of all connections, by descriptor.
    ways: Vec<Option<Way>>,
    /// The TLS sessions, by the client's descriptor.
    tls: HashMap<RawFd, Box<ServerConnection>>,
    config: Option<Arc<ServerConfig>>,
    /// Descriptors whose receive has to be submitted again.
    again: Vec<RawFd>,
}

impl Relay {
    fn push(&mut self, entry: &squeue::Entry) -> io::Result<()> {
        loop {
            // SAFETY: what an entry points to is a provided buffer, which lives for ever, or the first of `unsent`, which
            // stays until its completion. The lifetime outlives the loop.
            if unsafe { self.ring.submission().push(entry) }.is_ok() {
                return Ok(());
            }
            self.ring.submit()?;
        }
    }

    fn receive(&mut self, fd: RawFd) -> io::Result<()> {
        let entry = opcode::RecvMulti::new(Fd(fd), GROUP).build();
        self.push(&entry.user_data(RECEIVE | fd as u64))
    }

    /// Sends the first of what waits.
    fn send(&mut self, from: RawFd) -> io::Result<()> {
        let Some(Some(way)) = self.ways.get(from as usize) else {
            return Ok(());
        };
        let bytes = match way.unsent.front() {
            Some(Piece::Shared(buffer, length)) => self.buffers.bytes(*buffer, *length),
            Some(Piece::Own(bytes)) => bytes,
            None => return Ok(()),
        };
        let entry = opcode::Send::new(Fd(way.to), bytes.as_ptr(), bytes.len() as u32)
            .flags(libc::MSG_WAITALL | libc::MSG_NOSIGNAL)
            .build();
        self.push(&entry.user_data(SEND | from as u64))
    }

    fn add(&mut self, from: Socket, to: RawFd) -> io::Result<()> {
        let fd = from.as_raw_fd();
        if self.ways.len() <= fd as usize {
            self.ways.resize_with(fd as usize + 1, || None);
        }
        self.ways[fd as usize] = Some(Way {
            from,
            to,
            unsent: VecDeque::new(),
            ended: false,
        });
        self.receive(fd)
    }

    fn accepted(&mut self, client: Socket, is_tls: bool, to: &SockAddr) -> io::Result<()> {
        let server = socket(to)?;
        server.connect(to)?;
        let (client_fd, server_fd) = (client.as_raw_fd(), server.as_raw_fd());
        if let Some(config) = self.config.clone().filter(|_| is_tls) {
            let tls = ServerConnection::new(config).map_err(io::Error::other)?;
            self.tls.insert(client_fd, Box::new(tls));
        }
        self.add(client, server_fd)?;
        self.add(server, client_fd)
    }

    /// Sends a piece behind all that came from there.
    fn pass(&mut self, from: RawFd, piece: Piece) -> io::Result<()> {
        let Some(Some(way)) = self.ways.get_mut(from as usize) else {
            return Ok(());
        };
        way.unsent.push_back(piece);
        match way.unsent.len() {
            1 => self.send(from),
            _ => Ok(()),
        }
    }

    /// Sends what came on, through TLS if one side speaks it.
    fn translate(&mut self, from: RawFd, to: RawFd, buffer: u16, length: u32) -> io::Result<()> {
        let (client, server) = match self.tls.contains_key(&from) {
            true => (from, to),
            false => (to, from),
        };
        let Some(tls) = self.tls.get_mut(&client) else {
            return self.pass(from, Piece::Shared(buffer, length));
        };
        let made = translated(tls, from == client, self.buffers.bytes(buffer, length));
        self.buffers.give_back(buffer);
        let Ok((plain, sealed)) = made else {
            return self.end(from);
        };
        for (from, bytes) in [(client, plain), (server, sealed)] {
            if !bytes.is_empty() {
                self.pass(from, Piece::Own(bytes))?;
            }
        }
        Ok(())
    }

    fn received(&mut self, fd: RawFd, result: i32, flags: u32) -> io::Result<()> {
        let Some(Some(way)) = self.ways.get(fd as usize) else {
            return Ok(());
        };
        let to = way.to;
        if let Some(buffer) = cqueue::buffer_select(flags).filter(|_| result > 0) {
            self.translate(fd, to, buffer, result.unsigned_abs())?;
        } else if result != -libc::ENOBUFS {
            return self.end(fd);
        }
        if !cqueue::more(flags) {
            self.again.push(fd);
        }
        Ok(())
    }

    fn sent(&mut self, from: RawFd) -> io::Result<()> {
        let Some(Some(way)) = self.ways.get_mut(from as usize) else {
            return Ok(());
        };
        if let Some(Piece::Shared(buffer, _)) = way.unsent.pop_front() {
            self.buffers.give_back(buffer);
        }
        if way.ended && way.unsent.is_empty() {
            return self.end(from);
        }
        self.send(from)
    }

    /// One side has ended: so does the other, and when both have nothing under way, they are closed.
    fn end(&mut self, fd: RawFd) -> io::Result<()> {
        let Some(Some(way)) = self.ways.get_mut(fd as usize) else {
            return Ok(());
        };
        way.ended = true;
        let other = way.to;
        // It may be gone already.
        let _ = way.from.shutdown(Shutdown::Both);
        if let Some(Some(way)) = self.ways.get_mut(other as usize) {
            let _ = way.from.shutdown(Shutdown::Both);
        }
        let over = |fd: RawFd| match self.ways.get(fd as usize) {
            Some(Some(way)) => way.ended && way.unsent.is_empty(),
            _ => false,
        };
        if over(fd) && over(other) {
            (self.ways[fd as usize], self.ways[other as usize]) = (None, None);
            self.tls.remove(&fd);
            self.tls.remove(&other);
        }
        Ok(())
    }

    fn completed(&mut self, entry: &cqueue::Entry, to: &SockAddr) -> io::Result<()> {
        let (kind, fd) = (entry.user_data() & (3 << 32), entry.user_data() as RawFd);
        match kind {
            RECEIVE => self.received(fd, entry.result(), entry.flags()),
            SEND => self.sent(fd),
            _ if entry.result() >= 0 => {
                use std::os::fd::FromRawFd;
                // SAFETY: the kernel has just accepted it, and nobody else has it.
                let client = unsafe { Socket::from_raw_fd(entry.result()) };
                self.accepted(client, fd > 0, to)
            }
            _ => Err(io::Error::from_raw_os_error(-entry.result())),
        }
    }
}

/// What bytes of a client or of its server mean: plain text for the server, and TLS for the client.
fn translated(
    tls: &mut ServerConnection,
    is_clients: bool,
    mut bytes: &[u8],
) -> io::Result<(Vec<u8>, Vec<u8>)> {
    let (mut plain, mut sealed) = (Vec::new(), Vec::new());
    if !is_clients {
        tls.writer().write_all(bytes)?;
    }
    while is_clients && !bytes.is_empty() {
        tls.read_tls(&mut bytes)?;
        let state = tls.process_new_packets().map_err(io::Error::other)?;
        let start = plain.len();
        plain.resize(start + state.plaintext_bytes_to_read(), 0);
        tls.reader().read_exact(&mut plain[start..])?;
    }
    while tls.wants_write() {
        tls.write_tls(&mut sealed)?;
    }
    Ok((plain, sealed))
}

/// TLS as Homing has it.
fn tls(certificate: &str, key: &str) -> Result<ServerConfig, Box<dyn Error>> {
    let chain = CertificateDer::pem_file_iter(certificate)?.collect::<Result<_, _>>()?;
    let provider = Arc::new(rustls::crypto::CryptoProvider {
        kx_groups: vec![X25519MLKEM768, X25519, SECP256R1],
        ..(*homing_tls::key_exchange::all_groups()).clone()
    });
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(chain, PrivateKeyDer::from_pem_file(key)?)?;
    config.ticketer = Ticketer::new()?;
    config.send_tls13_tickets = 1;
    Ok(config)
}

/// Where a socket listens.
fn place(text: &str) -> io::Result<SockAddr> {
    match text.parse::<SocketAddr>() {
        Ok(address) => Ok(address.into()),
        Err(_) => SockAddr::unix(text),
    }
}

/// One for that place.
fn socket(place: &SockAddr) -> io::Result<Socket> {
    let socket = Socket::new(place.domain(), Type::STREAM, None)?;
    if place.domain() != Domain::UNIX {
        // Sockets that are accepted have it too.
        socket.set_tcp_nodelay(true)?;
    }
    Ok(socket)
}

fn listener(at: &str) -> io::Result<Socket> {
    let address = place(at)?;
    let listener = socket(&address)?;
    listener.set_reuse_address(true)?;
    listener.bind(&address)?;
    listener.listen(4096)?;
    if address.is_unix() {
        std::fs::set_permissions(at, std::fs::Permissions::from_mode(0o666))?;
    }
    Ok(listener)
}

/// `listeners`: the second is for clients that speak TLS.
fn relay(
    listeners: &[Socket],
    to: &str,
    config: Option<ServerConfig>,
    seconds: u64,
) -> io::Result<()> {
    let to = place(to)?;
    let ring = IoUring::builder()
        .setup_coop_taskrun()
        .setup_single_issuer()
        .setup_defer_taskrun()
        .setup_cqsize(4 * ENTRIES)
        .build(ENTRIES)?;
    let buffers = Buffers::new(&ring)?;
    let mut relay = Relay {
        ring,
        buffers,
        ways: Vec::new(),
        tls: HashMap::new(),
        config: config.map(Arc::new),
        again: Vec::new(),
    };
    for (at, listener) in listeners.iter().enumerate() {
        let entry = opcode::AcceptMulti::new(Fd(listener.as_raw_fd())).build();
        relay.push(&entry.user_data(ACCEPT | at as u64))?;
    }
    // No alarm: a build for `make pgo` writes its counts only if it exits by itself.
    let lifetime = Timespec::new().sec(seconds);
    relay.push(
        &opcode::Timeout::new(&lifetime)
            .build()
            .user_data(TIME_IS_UP),
    )?;
    let mut entries = Vec::new();
    loop {
        relay.ring.submit_and_wait(1)?;
        entries.extend(relay.ring.completion());
        for entry in entries.drain(..) {
            if entry.user_data() == TIME_IS_UP {
                return Ok(());
            }
            relay.completed(&entry, &to)?;
        }
        for fd in std::mem::take(&mut relay.again) {
            relay.receive(fd)?;
        }
    }
}

fn run(arguments: &[&str]) -> Result<(), Box<dyn Error>> {
    let (listen, to, seconds, secure) = match arguments {
        [listen, to] => (listen, to, "3600", None),
        [listen, to, seconds] => (listen, to, *seconds, None),
        [listen, to, seconds, at, certificate, key] => {
            (listen, to, *seconds, Some((at, tls(certificate, key)?)))
        }
        _ => return Err("usage: uring_relay LISTEN TO [SECONDS [TLS CERTIFICATE KEY]]".into()),
    };
    let seconds = seconds.parse::<u64>()?.max(1);
    let mut listeners = vec![listener(listen)?];
    if let Some((at, _)) = &secure {
        listeners.push(listener(at)?);
    }
    Ok(relay(
        &listeners,
        to,
        secure.map(|(_, config)| config),
        seconds,
    )?)
}

fn main() {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let arguments: Vec<_> = arguments.iter().map(String::as_str).collect();
    if let Err(error) = run(&arguments) {
        eprintln!("uring_relay: {error}");
        std::process::exit(1);
    }
}
