//! A process that takes over asks the keeper for its list of listeners, and what its certificates are. They speak over a
//! socket of their own, since the old process still reads the keeper's main socket.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;

use nix::poll::PollFlags;

use super::messages::{CHANGE, COMMIT, SCAN, SCAN_NEXT, encode_listeners, receive, send};
use super::{Keeper, KeeperError, KeeperEvent, Scope, round, socket_pair};
use crate::sockets::BindError;
use homing_certificates::scanner::Feed;
use homing_os::io::wait;
use homing_settings::Listener;

/// How long the keeper may take to make the new listeners. It may have to look up the names in `director_servers`.
const PREPARE_MS: u16 = 20_000;
/// How long it may take with the commit, while logins stand still. It needs a millisecond.
const COMMIT_MS: u16 = 5_000;
/// More messages than a socket's buffer holds.
const DISCARD_LIMIT: usize = 10_000;

/// Why the keeper reports no certificates.
#[derive(Debug, thiserror::Error)]
pub enum ScanError {
    /// The keeper has closed the socket: it does not know the question, or cannot start another scanner.
    #[error("it starts no scanner")]
    Refused,
    /// The keeper has ended, or does not answer in time.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Has the keeper report all certificates, and then their changes. Nothing that is in use changes. Blocks until the
/// keeper answers, for `limit` milliseconds at most.
///
/// # Errors
/// [`ScanError`].
pub fn scan_certificates(
    keeper: BorrowedFd<'_>,
    scope: Scope,
    limit: u16,
) -> Result<Feed, ScanError> {
    let question = match scope {
        Scope::Current => SCAN,
        Scope::Next => SCAN_NEXT,
    };
    let (ours, theirs) = UnixStream::pair()?;
    send(keeper, question.as_bytes(), &[theirs.as_fd()]).map_err(io::Error::from)?;
    // A keeper that has no answer closes the last copy, which ends the wait.
    drop(theirs);
    await_answer(ours.as_fd(), limit)?;
    Feed::open(ours).map_err(|_| ScanError::Refused)
}

fn await_answer(socket: BorrowedFd<'_>, limit: u16) -> io::Result<()> {
    match wait(socket, PollFlags::POLLIN, limit)? {
        true => Ok(()),
        false => Err(io::ErrorKind::TimedOut.into()),
    }
}

/// The keeper has made all new listeners. It removes them again if this is dropped, or if the process ends.
#[derive(Debug)]
pub struct PreparedChange(OwnedFd);

/// Why the keeper does not change its listeners.
#[derive(Debug, thiserror::Error)]
pub enum ChangeError {
    /// The keeper is of a version that ignores the question, or it is gone.
    #[error("the keeper process cannot change listeners")]
    NoAnswer,
    /// A listener cannot be made, or the configuration file does not confirm it.
    #[error(transparent)]
    Refused(BindError),
    /// The question cannot be put.
    #[error(transparent)]
    Keeper(#[from] KeeperError),
}

impl PreparedChange {
    /// Asks the keeper at its main socket to get ready for `listeners`. Nothing that is in use changes. Blocks.
    ///
    /// # Errors
    /// [`ChangeError`].
    pub fn ask(keeper: BorrowedFd<'_>, listeners: &[Listener]) -> Result<Self, ChangeError> {
        let question = format!("{CHANGE}{}", encode_listeners(listeners)?);
        let (ours, theirs) = socket_pair().map_err(|errno| KeeperError::Start(errno.into()))?;
        send(keeper, question.as_bytes(), &[theirs.as_fd()]).map_err(|_| ChangeError::NoAnswer)?;
        // A keeper that does not know the question closes the last copy, so nobody waits for it.
        drop(theirs);
        let answer = round(ours.as_fd(), PREPARE_MS).map_err(|_| ChangeError::NoAnswer)?;
        match answer.into_iter().next() {
            Some(KeeperEvent::Problem { class, text, .. }) => {
                Err(ChangeError::Refused(BindError {
                    class,
                    sentence: text,
                }))
            }
            _ => Ok(PreparedChange(ours)),
        }
    }

    /// Puts the list in force, once the old process has let `keeper` go. Returns an event for each listener. These and all
    /// later ones have the numbers of the new list.
    ///
    /// # Errors
    /// The keeper is gone, or does not answer in time.
    pub fn commit(self, keeper: &Keeper) -> Result<Vec<KeeperEvent>, KeeperError> {
        let sent = send(self.0.as_fd(), COMMIT.as_bytes(), &[]).map_err(|_| KeeperError::Gone);
        let events = sent.and_then(|()| round(self.0.as_fd(), COMMIT_MS));
        // What the old process has not read has the old numbers.
        for _ in 0..DISCARD_LIMIT {
            if !receive(keeper.as_fd()).is_ok_and(|(bytes, _)| !bytes.is_empty()) {
                break;
            }
        }
        events
    }
}
