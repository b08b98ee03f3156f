//! Which sessions there are: at the start (docs/protocol/kicks.md, sessions that outlive Homing),
//! and for anyone who wants to know.
//!
//! Sessions at Dovecot's login processes outlive a restart of the proxy. Before its first lookup it takes in the users
//! of these sessions whom no other proxy knows, on the backends where they are.

use std::io::{self, Write};
use std::net::IpAddr;
use std::os::unix::net::UnixStream;

use super::kick_service;
use super::permissions::names;
use super::sessions_thread::{dial, fault};
use homing_core::Mono;
use homing_os::clock;
use homing_os::io::read_until;
use homing_settings::Config;
use homing_wire::line::{Splitter, number};
use homing_wire::words::counted;
use homing_wire::{anvil, ipc};

/// How long the start may wait for it.
const LIMIT: u64 = Mono::SECOND;
/// Sessions remembered. A proxy has fewer, and more would not be told about within the time.
const SESSIONS_MAX: usize = 1_000_000;

/// A session at one of Dovecot's login processes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DovecotSession {
    /// The session's user.
    pub user: User,
    /// The backend's locator, to which Dovecot has connected.
    pub backend: IpAddr,
}

/// What is known of a session's user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum User {
    /// The user's hash, which Homing has told the login process.
    Hash(u32),
    /// The user's login name, to be hashed.
    Name(Vec<u8>),
}

/// A session as Dovecot lists it.
#[derive(Clone, Copy, Debug)]
pub struct Listed<'a> {
    /// The user's hash, if the login process was told it.
    pub hash: Option<u32>,
    /// The login name.
    pub name: &'a [u8],
    /// The backend's locator, to which Dovecot has connected.
    pub backend: IpAddr,
    /// The session's own number; of Dovecot 2.3 the whole row, which others of the client may share.
    pub id: &'a [u8],
}

type SessionVisitor<'a> = &'a mut dyn FnMut(Listed<'_>);

/// Asks Dovecot for its sessions; waits a second at most. Errors are logged, and leave sessions out: the director can
/// do without them.
pub fn learn(config: &Config) -> Vec<DovecotSession> {
    let begun = clock::mono();
    let mut learnt = Vec::new();
    let done = list(config, LIMIT, &mut |session| {
        let user = match session.hash {
            Some(hash) => User::Hash(hash),
            None => User::Name(session.name.to_owned()),
        };
        if learnt.len() < SESSIONS_MAX {
            let backend = session.backend;
            learnt.push(DovecotSession { user, backend });
        }
    });
    let milliseconds = clock::mono().since(begun) / 1_000_000;
    let count = learnt.len();
    match done {
        Ok(()) => tracing::info!(
            "found {count} ({milliseconds} ms)",
            count = counted(count, "existing session")
        ),
        Err(Unlisted::Off) => tracing::debug!("existing sessions are not listed"),
        Err(Unlisted::Nobody(why)) => {
            tracing::debug!("existing sessions are not known: {why}");
        }
        Err(Unlisted::Denied(why)) => {
            tracing::warn!("existing sessions are not known: {why}");
        }
        Err(Unlisted::Cut(why)) => {
            tracing::warn!(
                "found {count}, perhaps more: {why}",
                count = counted(count, "existing session")
            );
        }
    }
    learnt
}

/// Whether Dovecot's login processes may relay sessions after this process has ended. Waits a second at most.
pub fn are_left(config: &Config) -> bool {
    if !config.serves_dovecot() || !config.director_fencing {
        return false;
    }
    let mut has_session = false;
    match list(config, LIMIT, &mut |_| has_session = true) {
        Err(Unlisted::Cut(_)) => true,
        // Sessions that this process cannot list it could not end either, so a move gains nothing by its return.
        Ok(()) | Err(Unlisted::Nobody(_) | Unlisted::Off | Unlisted::Denied(_)) => has_session,
    }
}

/// Why not all sessions were listed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unlisted {
    /// The settings say to ask nobody.
    Off,
    /// There is nobody to ask.
    Nobody(String),
    /// Somebody is there, but this process may not ask.
    Denied(String),
    /// The list has begun, but there was no end of it.
    Cut(String),
}

/// Asks Dovecot for its sessions; waits for `limit` nanoseconds at most.
///
/// # Errors
/// Some sessions, or all, are not known; why.
pub fn list(config: &Config, limit: u64, each: SessionVisitor<'_>) -> Result<(), Unlisted> {
    let until = clock::mono().after(limit);
    let (mut faults, mut is_denied) = (Vec::new(), false);
    for name in names(kick_service(config)) {
        let path = config.base_dir.join(name);
        let stream = match dial(&path) {
            Ok(fd) => UnixStream::from(fd),
            Err(error) => {
                is_denied |= error.kind() == io::ErrorKind::PermissionDenied;
                faults.push(fault(&path, &error));
                continue;
            }
        };
        let done = match *name {
            "ipc" => of_ipc(stream, until, each),
            _ => of_anvil(stream, until, each),
        };
        return done.map_err(|error| Unlisted::Cut(format!("{}: {error}", path.display())));
    }
    let why = faults.join("; ");
    Err(match (faults.is_empty(), is_denied) {
        (true, _) => Unlisted::Off,
        (false, true) => Unlisted::Denied(why),
        (false, false) => Unlisted::Nobody(why),
    })
}

fn of_ipc(mut stream: UnixStream, until: Mono, each: SessionVisitor<'_>) -> io::Result<()> {
    stream.set_nonblocking(false)?;
    let mut request = Vec::new();
    ipc::Command::List.write(&mut request);
    stream.write_all(&request)?;
    let mut listing = ipc::Listing::default();
    lines(
        stream,
        ipc::MAX_LINE,
        until,
        |line| match ipc::Reply::parse(line) {
            Ok(ipc::Reply::Row(row)) => {
                if let Some(session) = listing.row(row) {
                    each(Listed {
                        hash: None,
                        name: &session.user,
                        backend: session.backend,
                        // Client and service: all that tells sessions apart there.
                        id: row,
                    });
                }
                Ok(false)
            }
            Ok(ipc::Reply::Done(_)) => Ok(true),
            Ok(ipc::Reply::Failed(error)) if ipc::process_has_ended(error) => Ok(true),
            Ok(ipc::Reply::Failed(error)) => Err(String::from_utf8_lossy(error).into_owned()),
            Err(error) => Err(error.to_string()),
        },
    )
}

fn of_anvil(mut stream: UnixStream, until: Mono, each: SessionVisitor<'_>) -> io::Result<()> {
    stream.set_nonblocking(false)?;
    let mut request = anvil::GREETING.to_vec();
    anvil::Command::Dump.write(&mut request);
    stream.write_all(&request)?;
    let (mut greeted, mut dump) = (false, anvil::Dump::default());
    lines(stream, anvil::MAX_LINE, until, |line| {
        if !std::mem::replace(&mut greeted, true) {
            anvil::check_greeting(line).map_err(|error| error.to_string())?;
            return Ok(false);
        }
        match dump.line(line) {
            anvil::Line::Nothing => {}
            anvil::Line::End => return Ok(true),
            anvil::Line::Session(session) => {
                let hash = number(&dump.field(&session, anvil::HASH_FIELD.as_bytes()));
                let hash = hash.filter(|&hash| hash != 0);
                // Without a hash it is none that a proxy has placed.
                if let (Some(_), Some(backend)) = (hash, session.backend) {
                    each(Listed {
                        hash,
                        name: &session.user,
                        backend,
                        id: &session.guid,
                    });
                }
            }
        }
        Ok(false)
    })
}

/// Reads lines until `each` says that it was the last one.
fn lines(
    stream: UnixStream,
    limit: usize,
    until: Mono,
    mut each: impl FnMut(&[u8]) -> Result<bool, String>,
) -> io::Result<()> {
    let mut splitter = Splitter::default();
    read_until(&stream, until, |bytes| {
        if bytes.is_empty() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let mut is_last = Ok(false);
        let cut = splitter.feed(bytes, limit, |line| {
            if is_last == Ok(false) {
                is_last = each(line);
            }
        });
        cut.map_err(io::Error::other)?;
        Ok(is_last.map_err(io::Error::other)?.then_some(()))
    })
}
