//! Moves bytes between one client and auth, as they come.

use std::mem::{replace, take};
use std::path::Path;

use homing_mail::Secret;

use super::login_process::{Greeting, LoginConnection, Next, Role, Upstream, send_cancels};
use super::lookup_batch::settle;
use super::lookups::{Line, reply, withdraw};
use super::{ConnId, Context};
use homing_core::Mono;
use homing_core::lookup::Socket;
use homing_os::clock;
use homing_os::driver::{Driver, Sock};
use homing_os::io::{Read, UnixAddress, read};
use homing_settings::{Config, key};
use homing_wire::auth::MAX_LINE;
use homing_wire::wiping::{append, make_room};

/// Auth's backlog may be full for a moment, and auth may just be restarting; Dovecot's director
/// waits as long (docs/protocol/login.md, connection life).
const DIAL_TOTAL_NANOS: u64 = 1_000_000_000;
const DIAL_PAUSE_MIN_NANOS: u64 = 10_000_000;
const DIAL_PAUSE_MAX_NANOS: u64 = 100_000_000;

/// Longest line of the proxy-notify protocol, LF included.
const NOTIFY_MAX_LINE: usize = 1024;

/// When more than this waits to be sent in one direction, nothing more is read from the other
/// side. Four of the largest lines; a healthy peer never lets that much wait.
const BACKLOG_HIGH: usize = 4 * MAX_LINE;

/// The setting that names auth's socket for a connection of this type, and its value.
pub(super) fn auth_socket(config: &Config, socket: Socket) -> (&'static str, &Path) {
    match socket {
        Socket::Userdb => (key::auth_userdb_path.name, &config.auth_userdb_path),
        Socket::Login | Socket::Authreply => (key::auth_login_path.name, &config.auth_login_path),
    }
}

/// Says what a server of this role says first.
pub fn greet(conn: &LoginConnection, io: &mut dyn Driver) {
    if let Role::Authreply(_) = conn.role {
        let version = b"VERSION\tdirector-authreply-server\t1\t0\n";
        io.send(conn.client, Secret::new(version.to_vec()));
    }
}

/// Asks for what the connection waits for now. True: its client is not read, since auth takes too little.
pub fn listen(conn: &LoginConnection, io: &mut dyn Driver) -> bool {
    let is_slow = |io: &dyn Driver, sock: Sock| !io.has_room(sock, BACKLOG_HIGH);
    let waits = match conn.upstream {
        Upstream::Open(auth) => {
            if !is_slow(io, conn.client) {
                io.read(auth);
            }
            is_slow(io, auth)
        }
        Upstream::Dialling { .. } => true,
        Upstream::None => is_slow(io, conn.client),
    };
    if !waits {
        io.read(conn.client);
    }
    waits
}

/// The client has said something.
pub fn from_client(
    conn: &mut LoginConnection,
    id: ConnId,
    io: &mut dyn Driver,
    cx: &mut Context,
) -> Next {
    let Role::Relay(socket) = conn.role else {
        let open = lines_of_replies(conn, id, io, cx);
        return Next::open_if(open && conn.role != Role::Authreply(Greeting::Refused));
    };
    // Only a client that has said something costs auth a connection.
    if matches!(conn.upstream, Upstream::None) && !dial(conn, socket, id, io, cx) {
        return Next::Close;
    }
    conn.requests.feed(io.received());
    match &mut conn.upstream {
        Upstream::Open(auth) => io.pass(*auth),
        Upstream::Dialling { said, .. } => append(said, io.received()),
        Upstream::None => {}
    }
    withdraw(conn, cx);
    send_cancels(conn, io);
    Next::Open
}

/// Tries again to connect to auth.
pub fn dial_again(
    conn: &mut LoginConnection,
    id: ConnId,
    io: &mut dyn Driver,
    cx: &mut Context,
) -> Next {
    match (conn.role, &conn.upstream) {
        (Role::Relay(socket), Upstream::Dialling { .. }) => {
            Next::open_if(dial(conn, socket, id, io, cx))
        }
        _ => Next::Open,
    }
}

/// Connects to auth. False: give the client up.
fn dial(
    conn: &mut LoginConnection,
    socket: Socket,
    id: ConnId,
    io: &mut dyn Driver,
    cx: &mut Context,
) -> bool {
    let (since, said) = match replace(&mut conn.upstream, Upstream::None) {
        Upstream::Dialling { since, said, .. } => (since, said),
        _ => (cx.now, Secret::default()),
    };
    let address = UnixAddress::new(auth_socket(cx.config.load(), socket).1);
    let dialled = address.map_or(Err(std::io::ErrorKind::InvalidInput.into()), |it| {
        it.connect()
    });
    let error = match dialled.and_then(|fd| io.adopt(fd, id.owner(true))) {
        Ok(auth) => {
            io.send(auth, said);
            conn.upstream = Upstream::Open(auth);
            return true;
        }
        Err(error) => error,
    };
    let passing = matches!(
        error.kind(),
        std::io::ErrorKind::WouldBlock | std::io::ErrorKind::ConnectionRefused
    );
    if !passing || cx.now.since(since) >= DIAL_TOTAL_NANOS {
        cx.stats.dial_failures += 1;
        cx.report_dial_failure(socket, &error);
        return false;
    }
    let pause = DIAL_PAUSE_MIN_NANOS + cx.random() % (DIAL_PAUSE_MAX_NANOS - DIAL_PAUSE_MIN_NANOS);
    let next = Mono(cx.now.0 + pause);
    conn.upstream = Upstream::Dialling { since, next, said };
    cx.dials.insert((next, id), ());
    true
}

/// Auth has said something.
pub fn from_auth(
    conn: &mut LoginConnection,
    id: ConnId,
    io: &mut dyn Driver,
    cx: &mut Context,
) -> Next {
    let open = lines_of_replies(conn, id, io, cx);
    send_cancels(conn, io);
    Next::open_if(open)
}

/// Handles replies that came. False: a line was too long.
fn lines_of_replies(
    conn: &mut LoginConnection,
    id: ConnId,
    io: &mut dyn Driver,
    cx: &mut Context,
) -> bool {
    let socket = conn.socket();
    let mut replies = take(&mut conn.replies);
    let mut answered = 0;
    let fed = replies.feed(io.received(), MAX_LINE, |line| {
        match reply(line, conn, cx) {
            Line::Passed => {
                answered += settle(conn, id, cx);
                make_room(&mut cx.out, line.len() + 1);
                cx.out.extend_from_slice(line);
                cx.out.push(b'\n');
            }
            Line::Collected if cx.batch.is_full() => answered += settle(conn, id, cx),
            Line::Collected | Line::Kept => {}
        }
    });
    answered += settle(conn, id, cx);
    conn.replies = replies;
    if !cx.out.is_empty() {
        io.send(conn.client, Secret::new(cx.out.clone()));
        cx.out.clear();
    }
    if answered > 0 {
        let nanos = clock::mono().since(cx.now);
        cx.stats.answered_at_once(socket, nanos, answered);
    }
    if let Err(error) = fed {
        cx.report_long_line(socket, error);
    }
    fed.is_ok()
}

/// There are keep-alive lines. A FIFO may be written in packets, of which each read takes one.
pub fn from_notifier(conn: &mut LoginConnection, io: &dyn Driver, cx: &mut Context) -> Next {
    let count = match read(io.fd(conn.client), &mut cx.scratch) {
        Read::End => return Next::Close,
        Read::Empty => return Next::Open,
        Read::Bytes(count) => count,
    };
    let scratch = take(&mut cx.scratch);
    let skipped = conn
        .replies
        .feed_skipping(&scratch[..count], NOTIFY_MAX_LINE, |line| {
            cx.keep_alive(line);
        });
    cx.scratch = scratch;
    if skipped > 0 {
        cx.stats.keep_alives_skipped += skipped as u64;
        cx.report_long_notify_lines(skipped);
    }
    Next::Open
}

/// Auth has closed the connection.
pub fn auth_ended(conn: &LoginConnection, cx: &mut Context) -> Next {
    cx.stats.auth_lost += 1;
    cx.report_auth_ended(conn.socket());
    Next::Close
}
