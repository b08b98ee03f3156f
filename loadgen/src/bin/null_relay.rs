//! The floor of a director's work: the same sockets, accept, connect, copy both ways; plain epoll,
//! no parsing, no table. What a director costs beyond this is what it does.
//!
//! `null_relay LISTEN AUTH [SECONDS [PAUSE]]`: listens at one path, relays to the other, ends after a time. With a
//! pause, in microseconds, it passes requests on once in so long, and replies a little later: the floor of a director
//! that lets lookups gather.

use std::io::{self, Read, Write};
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::time::Duration;

const READ_SIZE: usize = 64 * 1024;
const BATCH: usize = 256;

/// What part of the pause is left for auth to reply in.
const FOR_AUTH: i32 = 8;

/// One side of a connection.
struct Side {
    stream: UnixStream,
    /// The descriptor of the other side.
    other: RawFd,
    is_client: bool,
}

/// The sides of all connections, by descriptor.
type Sides = Vec<Option<Side>>;

fn check(result: libc::c_int) -> io::Result<libc::c_int> {
    if result < 0 {
        Err(io::Error::last_os_error())
    } else {
        Ok(result)
    }
}

fn watch(epoll: RawFd, fd: RawFd) -> io::Result<()> {
    let mut event = libc::epoll_event {
        events: libc::EPOLLIN as u32,
        u64: fd as u64,
    };
    // SAFETY: `event` is valid; the kernel checks the descriptors.
    check(unsafe { libc::epoll_ctl(epoll, libc::EPOLL_CTL_ADD, fd, &raw mut event) }).map(drop)
}

fn add(sides: &mut Sides, epoll: RawFd, side: Side) -> io::Result<()> {
    let fd = side.stream.as_raw_fd();
    if sides.len() <= fd as usize {
        sides.resize_with(fd as usize + 1, || None);
    }
    sides[fd as usize] = Some(side);
    watch(epoll, fd)
}

fn accept(listener: &UnixListener, auth: &str, epoll: RawFd, sides: &mut Sides) -> io::Result<()> {
    let (client, _) = listener.accept()?;
    let auth = UnixStream::connect(auth)?;
    let (client_fd, auth_fd) = (client.as_raw_fd(), auth.as_raw_fd());
    for (stream, other, is_client) in [(client, auth_fd, true), (auth, client_fd, false)] {
        add(
            sides,
            epoll,
            Side {
                stream,
                other,
                is_client,
            },
        )?;
    }
    Ok(())
}

/// One read, one write. The write blocks: the floor has no buffers.
fn copy(sides: &mut Sides, fd: usize, buffer: &mut [u8], replies_only: bool) {
    let Some(Some(from)) = sides.get(fd) else {
        return;
    };
    if replies_only && from.is_client {
        return;
    }
    let other = from.other as usize;
    let copied = match (&mut &from.stream).read(buffer) {
        Ok(count) if count > 0 => match sides.get(other) {
            Some(Some(to)) => (&mut &to.stream).write_all(&buffer[..count]).is_ok(),
            _ => false,
        },
        _ => false,
    };
    if !copied {
        (sides[fd], sides[other]) = (None, None);
    }
}

fn relay(listen: &str, auth: &str, seconds: i32, pause: i32) -> io::Result<()> {
    let listener = UnixListener::bind(listen)?;
    std::fs::set_permissions(listen, std::fs::Permissions::from_mode(0o666))?;
    // SAFETY: no memory is passed.
    let epoll = check(unsafe { libc::epoll_create1(libc::EPOLL_CLOEXEC) })?;
    // SAFETY: no memory is passed. The process ends when the alarm comes.
    unsafe { libc::alarm(seconds.max(1) as libc::c_uint) };
    watch(epoll, listener.as_raw_fd())?;
    let mut events = [libc::epoll_event { events: 0, u64: 0 }; BATCH];
    let (mut sides, mut buffer) = (Sides::new(), vec![0; READ_SIZE]);
    let mut replies_only = false;
    loop {
        if pause > 0 {
            replies_only = !replies_only;
            let for_auth = pause / FOR_AUTH;
            let micros = if replies_only {
                for_auth
            } else {
                pause - for_auth
            };
            std::thread::sleep(Duration::from_micros(u64::from(micros.unsigned_abs())));
        }
        // SAFETY: `events` has room for as many as given.
        let polled = check(unsafe {
            libc::epoll_wait(epoll, events.as_mut_ptr(), BATCH as libc::c_int, -1)
        });
        let count = match polled {
            // It was stopped, and goes on.
            Err(error) if error.kind() == io::ErrorKind::Interrupted => 0,
            polled => polled?,
        };
        for event in &events[..count as usize] {
            match event.u64 as RawFd {
                fd if fd == listener.as_raw_fd() => {
                    accept(&listener, auth, epoll, &mut sides)?;
                }
                fd => copy(&mut sides, fd as usize, &mut buffer, replies_only),
            }
        }
    }
}

fn main() {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let number = |at: usize, usual: i32| arguments.get(at).map_or(Ok(usual), |text| text.parse());
    let result = match (&arguments[..], number(2, 3600), number(3, 0)) {
        ([listen, auth, rest @ ..], Ok(seconds), Ok(pause)) if rest.len() <= 2 => {
            relay(listen, auth, seconds, pause)
        }
        _ => Err(io::Error::other(
            "usage: null_relay LISTEN AUTH [SECONDS [PAUSE]]",
        )),
    };
    if let Err(error) = result {
        eprintln!("null_relay: {error}");
        std::process::exit(1);
    }
}
