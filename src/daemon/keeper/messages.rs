//! What the two processes say to each other: one packet each.
//!
//! To the keeper, once: the listeners as TOML; then, if systemd has kept sockets, their names with a blank between
//! them, and their descriptors; then the files of certificates and the configuration file as TOML. From it: `made
//! INDEX` with a descriptor, `problem INDEX CLASS TEXT`, `done`.
//!
//! Later `settings` has the keeper look which files the settings name by then. A keeper that does not know a word is
//! silent: either process may be older than the other.
//!
//! `scan` or `scan next`, with a stream socket, starts a [`homing_certificates::scanner`] there. A keeper that does not
//! know `scan` closes the socket.
//!
//! `change`, LF and the listeners as TOML, with a socket, asks for another list. The answer comes at that socket:
//! `done`, with a `problem` before it if the keeper refuses. `commit` there puts the list in force, and is answered as
//! the first list was. A keeper that does not know `change` closes the socket.
//!
//! The codec is public only for tests/fuzz, which is a crate of its own: anyone who may become the main
//! process's user can speak to the keeper, so that no bytes at all may make either side panic.

use std::io::IoSlice;
use std::os::fd::{BorrowedFd, OwnedFd};
use std::path::PathBuf;

use nix::errno::Errno;
use serde::{Deserialize, Serialize};

use super::{KeeperError, KeeperEvent, LISTENER_LIMIT};
use crate::sockets::{BindClass, BindError};
use homing_os::descriptors;
use homing_settings::{Certificate, ListenAddress, Listener, ListenerKind};

/// Largest packet in bytes: 64 listeners of a path, names and a few words; well below what a
/// socket buffer takes at once.
pub(super) const PACKET_LIMIT: usize = 64 * 1024;

#[derive(Serialize, Deserialize)]
struct List {
    listener: Vec<Entry>,
}

/// A [`Listener`]; what it speaks does not matter to the keeper.
#[derive(Serialize, Deserialize)]
struct Entry {
    at: ListenAddress,
    mode: u32,
    owner: Option<String>,
    group: Option<String>,
}

/// Whether the keeper makes the same of both.
pub(crate) fn is_same(a: &Listener, b: &Listener) -> bool {
    (&a.place, a.mode, &a.owner, &a.group) == (&b.place, b.mode, &b.owner, &b.group)
}

/// The packet that tells the keeper what to make.
///
/// # Errors
/// [`KeeperError::Listeners`].
pub fn encode_listeners(listeners: &[Listener]) -> Result<String, KeeperError> {
    let fail = |why: String| Err(KeeperError::Listeners(why));
    if listeners.len() > LISTENER_LIMIT {
        return fail(format!(
            "{} of them, at most {LISTENER_LIMIT}",
            listeners.len()
        ));
    }
    let entry = |listener: &Listener| Entry {
        at: listener.place.clone(),
        mode: listener.mode,
        owner: listener.owner.clone(),
        group: listener.group.clone(),
    };
    let list = List {
        listener: listeners.iter().map(entry).collect(),
    };
    match toml::to_string(&list) {
        Ok(text) if text.len() <= PACKET_LIMIT => Ok(text),
        Ok(text) => fail(format!("{} bytes, at most {PACKET_LIMIT}", text.len())),
        Err(error) => fail(error.to_string()),
    }
}

/// The keeper's side of [`encode_listeners`].
///
/// # Errors
/// The text is not what `encode_listeners` wrote.
pub fn decode_listeners(text: &str) -> Result<Vec<Listener>, toml::de::Error> {
    let list: List = toml::from_str(text)?;
    let listener = |entry: Entry| Listener {
        owner: entry.owner,
        group: entry.group,
        // Any kind will do.
        ..Listener::new(ListenerKind::Login, entry.at, entry.mode)
    };
    Ok(list.listener.into_iter().map(listener).collect())
}

/// Which files the keeper may be asked for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Readable {
    /// The configuration file, which says which files are readable later. `None`: always the same files.
    pub settings: Option<PathBuf>,
    /// Certificates and keys.
    pub certificate: Vec<Certificate>,
}

/// The packet that tells the keeper which files it may be asked for.
///
/// # Errors
/// [`KeeperError::Listeners`].
pub(super) fn encode_readable(readable: &Readable) -> Result<String, KeeperError> {
    let text = toml::to_string(readable);
    let text = text.map_err(|error| KeeperError::Listeners(error.to_string()))?;
    match text.len() <= PACKET_LIMIT {
        true => Ok(text),
        false => Err(KeeperError::Listeners(
            "ssl_server_cert_file and ssl_server_key_file have too many files: use *".to_owned(),
        )),
    }
}

/// The keeper's side of [`encode_readable`]; what it did not write names none.
pub(super) fn decode_readable(text: &[u8]) -> Readable {
    toml::from_slice(text).unwrap_or_default()
}

/// A listener was made; its descriptor goes with the packet.
pub fn encode_made(index: usize) -> String {
    format!("made {index}")
}

/// A listener could not be made.
pub fn encode_problem(index: usize, error: &BindError) -> String {
    format!("problem {index} {} {}", error.class.word(), error.sentence)
}

/// Has the keeper look which files the settings name now.
pub(super) const SETTINGS: &str = "settings";

/// Asks for a scanner of the readable files, at the socket that comes with the question.
pub(super) const SCAN: &str = "scan";

/// As [`SCAN`], for the files that would be readable after [`SETTINGS`].
pub(super) const SCAN_NEXT: &str = "scan next";

/// Stands before another list of listeners.
pub(super) const CHANGE: &str = "change\n";

/// Puts that list in force.
pub(super) const COMMIT: &str = "commit";

/// Every listener was tried once.
pub const DONE: &str = "done";

/// The main process's side of the other three.
///
/// # Errors
/// [`KeeperError::Message`].
pub fn decode_event(text: &str, fd: Option<OwnedFd>) -> Result<KeeperEvent, KeeperError> {
    let unknown = || KeeperError::Message(text.to_owned());
    let mut words = text.splitn(4, ' ');
    let verb = words.next().unwrap_or_default();
    let mut index = || {
        let index = words.next().and_then(|word| word.parse().ok());
        index
            .filter(|&index: &usize| index < LISTENER_LIMIT)
            .ok_or_else(unknown)
    };
    match verb {
        "done" => Ok(KeeperEvent::FirstRoundDone),
        "made" => Ok(KeeperEvent::Made {
            index: index()?,
            fd: fd.ok_or_else(unknown)?,
        }),
        "problem" => {
            let index = index()?;
            let class = words
                .next()
                .and_then(BindClass::from_word)
                .ok_or_else(unknown)?;
            let text = words.next().unwrap_or_default().to_owned();
            Ok(KeeperEvent::Problem { index, class, text })
        }
        _ => Err(unknown()),
    }
}

/// Sends one packet whole or not at all.
pub(super) fn send(
    socket: BorrowedFd<'_>,
    bytes: &[u8],
    fds: &[BorrowedFd<'_>],
) -> Result<(), Errno> {
    descriptors::send(socket, &[IoSlice::new(bytes)], fds, None).map(drop)
}

/// Takes one packet; empty at the end of the connection.
pub(super) fn receive(socket: BorrowedFd<'_>) -> Result<(Vec<u8>, Vec<OwnedFd>), Errno> {
    let mut bytes = vec![0; PACKET_LIMIT];
    let mut space = nix::cmsg_space!([std::os::fd::RawFd; LISTENER_LIMIT]);
    let mut received = Vec::new();
    let length = descriptors::receive(socket, &mut bytes, &mut space, &mut received)?;
    bytes.truncate(length);
    Ok((bytes, received))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listeners_come_back() {
        let place = [
            ListenAddress::Unix("/run/dovecot/login/director/au th\"".into()),
            ListenAddress::Fifo("/run/dovecot/login/director/notify".into()),
            ListenAddress::Tcp("[::1]:9090".parse().unwrap()),
        ];
        let listeners: Vec<_> = place
            .into_iter()
            .map(|place| Listener {
                owner: Some("a".into()),
                ..Listener::new(ListenerKind::Login, place, 0o666)
            })
            .collect();
        let text = encode_listeners(&listeners).unwrap();
        let back = decode_listeners(&text).unwrap();
        for (a, b) in listeners.iter().zip(&back) {
            assert!(is_same(a, b), "{b:?}");
        }
        assert_eq!(listeners.len(), back.len());
        assert!(
            decode_listeners(&encode_listeners(&[]).unwrap())
                .unwrap()
                .is_empty()
        );
        let many = vec![listeners[0].clone(); LISTENER_LIMIT + 1];
        assert!(encode_listeners(&many).is_err());
    }

    #[test]
    fn events_come_back() {
        let (reader, _writer) = std::io::pipe().unwrap();
        let made = decode_event(&encode_made(3), Some(reader.into())).unwrap();
        assert!(matches!(made, KeeperEvent::Made { index: 3, .. }));
        let error = BindError {
            class: BindClass::Waiting,
            sentence: "not yet: wait".into(),
        };
        let KeeperEvent::Problem {
            index: 5,
            class: BindClass::Waiting,
            text,
        } = decode_event(&encode_problem(5, &error), None).unwrap()
        else {
            panic!("not a problem");
        };
        assert_eq!(text, "not yet: wait");
        assert!(matches!(
            decode_event(DONE, None),
            Ok(KeeperEvent::FirstRoundDone)
        ));
        for bad in ["made 1", "made", "made 64", "problem 1 odd x", "", "x"] {
            assert!(decode_event(bad, None).is_err(), "{bad}");
        }
    }
}
