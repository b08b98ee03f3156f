//! Connections over an orderly restart under systemd: shown as to a process that takes over, into socket pairs whose
//! other ends systemd keeps for the next start. Login processes and lmtp notice nothing; their questions wait.
//!
//! When the service is stopped for good, systemd closes what it keeps, and the connections end.

use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::bounded;
use nix::sys::socket::{AddressFamily, SockFlag, SockType, setsockopt, socketpair, sockopt};
use parking_lot::Mutex;

use crate::systemd;
use homing_dovecot::cores::{Cores, Message};
use homing_dovecot::upgrade::TransferredRelay;
use homing_os::process_channel::{Channel, ChannelError};
use homing_wire::upgrade::{Kind, check_version};
use homing_wire::words::counted;

/// Names with systemd begin so; a number follows.
const PREFIX: &str = "connections-";
/// How long each step may take: a stop must not.
const LIMIT: Duration = Duration::from_secs(1);
/// What the kernel is asked to hold for each core, in bytes: some hundred connections. It may allow less.
const ROOM: usize = 4 << 20;

/// Leaves the connections of all cores with systemd. `false`: it keeps nothing, or a core does not stop, and they are
/// still to be closed. With `true` nobody may touch them any more.
pub fn leave(cores: &Cores) -> bool {
    if !systemd::keeps() || cores.freeze(LIMIT).is_some() {
        return false;
    }
    let mut count = 0;
    for core in 0..cores.count() {
        match leave_core(cores, core) {
            Ok(relays) => count += relays,
            Err(error) => tracing::warn!("some connections end at this restart: {error}"),
        }
    }
    // It must have them before this process ends.
    systemd::wait_until_heard(LIMIT);
    tracing::info!(
        "{count} kept for the next start",
        count = counted(count, "connection")
    );
    true
}

fn leave_core(cores: &Cores, core: usize) -> Result<u64, ChannelError> {
    let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
    let (ours, theirs) = socketpair(AddressFamily::Unix, SockType::Stream, None, flags)?;
    setsockopt(&ours, sockopt::SndBuf, &ROOM)?;
    let mut channel = Channel::new(ours, LIMIT);
    channel.send_hello()?;
    let (sender, receiver) = bounded(1);
    cores.send(core, Message::Show(Arc::new(Mutex::new(channel)), sender));
    let shown = receiver.recv_timeout(2 * LIMIT);
    // What did fit is kept in any case.
    if !systemd::store(&format!("{PREFIX}{core}"), theirs.as_fd()) {
        return Err(ChannelError::Io(io::Error::other("systemd is not there")));
    }
    Ok(shown.map_err(|_| ChannelError::TooLate)??.relays)
}

/// Whether this is what [`leave`] has left.
pub fn is_left(name: &str) -> bool {
    name.starts_with(PREFIX)
}

/// Takes up what the process before this one has left.
pub fn find(left: Vec<(String, OwnedFd)>) -> Vec<TransferredRelay> {
    let mut all = Vec::new();
    for (name, fd) in left {
        systemd::forget(&name);
        let before = all.len();
        match read(Channel::new(fd, LIMIT), &mut all) {
            Ok(()) | Err(ChannelError::Ended) => {}
            Err(error) => tracing::warn!("some connections have ended at the restart: {error}"),
        }
        tracing::debug!("{name}: {} connections", all.len() - before);
    }
    // The FIFO has been made again. Writers notice that the old one is closed, and open the new one.
    all.retain(|relay| !relay.is_notify());
    all
}

fn read(mut channel: Channel, all: &mut Vec<TransferredRelay>) -> Result<(), ChannelError> {
    // A restart is the way from a release that is too old for an upgrade.
    check_version(&channel.expect(Kind::Hello)?.payload)?;
    loop {
        let frame = channel.receive()?;
        match (frame.kind, all.last_mut()) {
            (Kind::Relay, _) => all.push(TransferredRelay::new(frame)?),
            (Kind::Parked, Some(relay)) => relay.park(frame)?,
            (kind, _) => return Err(ChannelError::OutOfTurn(kind)),
        }
    }
}
