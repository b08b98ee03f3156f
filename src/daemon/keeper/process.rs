//! The keeper process: one poll loop, and a bounded list. Only scanners of certificates have threads of their own.

use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::process::ExitCode;
use std::time::Duration;

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{Shutdown, shutdown};

use super::change::PendingChange;
use super::files::Files;
use super::messages::{
    CHANGE, Readable, SCAN, SCAN_NEXT, SETTINGS, decode_listeners, decode_readable, receive,
};
use super::slot::{self, Slot};
use super::store::{self, Stored};
use super::watch::Watch;
use super::{LISTENER_LIMIT, Scope, confine};
use crate::preflight::Exit;
use homing_settings::Listener;

/// How often everything is looked at even if nothing seems to have changed: inotify does not
/// see a remount, and its queue can overflow.
const SLOW_POLL_MS: u16 = 1_000;

/// Time for the rest of a burst of changes to happen, so that it is handled as one.
const SETTLE: Duration = Duration::from_millis(20);

/// How long the list of listeners may take to come.
const FIRST_MESSAGE_MS: u16 = 10_000;

/// `homing keeper`, started by the main process only: standard input is its socket.
pub fn run() -> ExitCode {
    let stdin = io::stdin();
    let main = stdin.as_fd();
    let Some(listeners) = first_message(main) else {
        eprintln!("homing keeper is started by homing itself, not by hand");
        return ExitCode::from(Exit::Config.code());
    };
    if let Err(error) = confine::confine() {
        eprintln!("keeper: cannot give up privileges: {error}");
        return ExitCode::from(Exit::Environment.code());
    }
    let (mut stored, readable) = more_messages(main);
    let slot = |listener| Slot::new(listener, &mut stored);
    let mut slots: Vec<Slot> = listeners.into_iter().map(slot).collect();
    stored.into_iter().for_each(store::discard);
    // Without inotify (no instances left) the slow poll alone does it, a second later.
    let mut watch = Watch::new().ok();
    serve(main, &mut slots, &mut watch, Files::new(readable));
    slot::remove(slots);
    // The main process waits for this, and not for our end: on a busy machine the kernel takes seconds to
    // close an inotify instance.
    let _ = shutdown(main.as_raw_fd(), Shutdown::Both);
    ExitCode::SUCCESS
}

fn first_message(main: BorrowedFd<'_>) -> Option<Vec<Listener>> {
    homing_os::io::wait(main, PollFlags::POLLIN, FIRST_MESSAGE_MS).ok()?;
    let (bytes, _) = receive(main).ok().filter(|(bytes, _)| !bytes.is_empty())?;
    let listeners = decode_listeners(std::str::from_utf8(&bytes).ok()?).ok()?;
    (listeners.len() <= LISTENER_LIMIT).then_some(listeners)
}

/// What systemd has kept, and the files that may be asked for. It was sent before this process was started.
fn more_messages(main: BorrowedFd<'_>) -> (Vec<Stored>, Readable) {
    let mut stored = Vec::new();
    for _ in 0..LISTENER_LIMIT {
        let Ok((text, fds)) = receive(main) else {
            break;
        };
        if fds.is_empty() {
            return (stored, decode_readable(&text));
        }
        let names = String::from_utf8_lossy(&text).into_owned();
        stored.extend(names.split(' ').map(str::to_owned).zip(fds));
    }
    (stored, Readable::default())
}

/// Runs until the main process is gone.
fn serve(main: BorrowedFd<'_>, slots: &mut Vec<Slot>, watch: &mut Option<Watch>, mut files: Files) {
    let mut first = true;
    let mut change: Option<PendingChange> = None;
    loop {
        if let Some(watch) = watch {
            // Before looking, so that a change after the look is seen.
            watch.cover(slots.iter().map(|slot| &slot.listener.place));
        }
        slots.iter_mut().for_each(Slot::tend);
        match slot::tell_all(main, slots, &mut first) {
            Ok(()) | Err(Errno::EAGAIN | Errno::EINTR | Errno::ENOBUFS | Errno::ETOOMANYREFS) => {}
            Err(_) => return,
        }
        match wait(main, change.as_ref(), watch.as_ref()) {
            Woken::Request(text, Some(socket)) if text == SCAN => {
                files.scan(Scope::Current, socket)
            }
            Woken::Request(text, Some(socket)) if text == SCAN_NEXT => {
                files.scan(Scope::Next, socket)
            }
            Woken::Request(text, _) if text == SETTINGS => files.look_up(),
            Woken::Request(text, fd) => {
                if let Some((list, socket)) = text.strip_prefix(CHANGE).zip(fd) {
                    // First, since it may have the same ports.
                    drop(change.take());
                    change = PendingChange::prepare(list, socket, slots, &files);
                }
            }
            Woken::Change => change.take().into_iter().for_each(|it| it.conclude(slots)),
            Woken::Look => {}
            Woken::MainIsGone => return,
        }
        if let Some(watch) = watch {
            watch.drain();
        }
    }
}

/// What has ended a wait.
enum Woken {
    /// A packet at the main socket, and its descriptor.
    Request(String, Option<OwnedFd>),
    /// The process that has asked for a change commits it, or is gone.
    Change,
    /// A directory has changed, or the slow poll is due.
    Look,
    MainIsGone,
}

/// A change comes first: the next request may be that of its process's successor.
fn wait(main: BorrowedFd<'_>, change: Option<&PendingChange>, watch: Option<&Watch>) -> Woken {
    let watched = [Some(main), change.map(AsFd::as_fd), watch.map(AsFd::as_fd)];
    let fds = watched.iter().flatten();
    let mut fds: Vec<_> = fds.map(|fd| PollFd::new(*fd, PollFlags::POLLIN)).collect();
    let _ = poll(&mut fds, PollTimeout::from(SLOW_POLL_MS));
    let mut ready = fds.iter().map(|it| it.any().unwrap_or(true));
    let [spoken, concluded, changed] =
        watched.map(|fd| fd.and_then(|_| ready.next()) == Some(true));
    if concluded {
        return Woken::Change;
    }
    if spoken {
        return match receive(main) {
            Ok((bytes, _)) if bytes.is_empty() => Woken::MainIsGone,
            Ok((bytes, mut fds)) => {
                Woken::Request(String::from_utf8_lossy(&bytes).into_owned(), fds.pop())
            }
            Err(Errno::EAGAIN | Errno::EINTR) => Woken::Look,
            Err(_) => Woken::MainIsGone,
        };
    }
    if changed {
        std::thread::sleep(SETTLE);
    }
    Woken::Look
}
