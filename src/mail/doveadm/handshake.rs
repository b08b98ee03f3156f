//! Versions and passwords, with clients and with backends.

use std::collections::BTreeMap;
use std::fmt;

use homing_wire::line::{fields, number};
use subtle::{Choice, ConstantTimeEq};

use crate::dialogue::backend::StartTls;
use crate::input::Input;
use crate::{Secret, sasl};

/// Longest line of a handshake: a password of 1 KB in base64 fits twice.
pub(super) const MAX_HANDSHAKE_LINE: usize = 4096;

/// Asks a server for TLS. It has no answer.
pub(super) const STARTTLS: &[u8] = b"STARTTLS\n";

/// What stands before the password in PLAIN.
const LOGIN_NAME: &[u8] = b"\0doveadm\0";
/// The first minor version with STARTTLS.
const MINOR_WITH_STARTTLS: u32 = 2;

/// The passwords of doveadm clients and of backends. A list has several during a rotation.
#[derive(Default)]
pub struct DoveadmPasswords {
    /// Clients must say one of these. Empty: nobody is admitted.
    pub client: Vec<Secret>,
    /// Backends are told these in turn, each on a new connection, until one is accepted.
    pub backend: Vec<Secret>,
    /// The passwords for backends of tags that have their own.
    pub tags: BTreeMap<Box<str>, Vec<Secret>>,
}

/// Nothing of the passwords.
impl fmt::Debug for DoveadmPasswords {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DoveadmPasswords")
    }
}

impl DoveadmPasswords {
    /// Whether a reload has changed one of them. Not for a client's input: the time is not constant.
    pub fn differ_from(&self, other: &DoveadmPasswords) -> bool {
        let differ = |one: &[Secret], other: &[Secret]| {
            !(one.iter().map(|it| &it[..])).eq(other.iter().map(|it| &it[..]))
        };
        let mut pairs = self.tags.values().zip(other.tags.values());
        differ(&self.client, &other.client)
            || differ(&self.backend, &other.backend)
            || !self.tags.keys().eq(other.tags.keys())
            || pairs.any(|(one, other)| differ(one, other))
    }

    /// Whether this line is PLAIN with a password of clients. The time depends only on the length of the line.
    pub(super) fn admit(&self, line: &[u8]) -> bool {
        let plain = line.strip_prefix(b"PLAIN\t").and_then(sasl::decode);
        let Some(given) = plain.as_ref().and_then(|it| it.strip_prefix(LOGIN_NAME)) else {
            return false;
        };
        let is_given = |password: &Secret| {
            let pairs = given.iter().zip(password.iter().cycle());
            let same_length = given.len().ct_eq(&password.len());
            pairs.fold(same_length, |same, (a, b)| same & a.ct_eq(b))
        };
        let matches = self.client.iter().map(is_given);
        let any = matches.fold(Choice::from(0), |any, one| any | one);
        bool::from(any) && !given.is_empty()
    }

    /// The passwords of the backends of a tag. Empty: none is configured.
    pub fn of_backend(&self, tag: Option<&str>) -> &[Secret] {
        let own = tag.and_then(|tag| self.tags.get(tag));
        own.unwrap_or(&self.backend)
    }

    /// The line for a backend. It is made at its full size, so that no copy stays behind.
    fn login(&self, tag: Option<&str>, attempt: usize) -> Vec<u8> {
        let password = self.of_backend(tag).get(attempt).map_or(&[][..], |it| it);
        let plain = Secret::new([LOGIN_NAME, password].concat());
        [b"PLAIN\t", &sasl::encode(&plain)[..], b"\n"].concat()
    }
}

/// The minor version in a `VERSION` line that names this role, with the major version 1.
pub(super) fn minor_version(line: &[u8], role: &[u8]) -> Option<u32> {
    let mut fields = fields(line);
    let is_it = [b"VERSION", role, b"1"]
        .into_iter()
        .all(|it| fields.next() == Some(it));
    fields.next().filter(|_| is_it).and_then(number)
}

/// Why a backend cannot be given a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BackendLoginError {
    /// The backend's lines are not those of the handshake.
    #[error("it does not speak doveadm's protocol; check doveadm_backend_port")]
    NoDoveadm,
    /// The password is wrong.
    #[error("it rejects the password; compare its doveadm_password with Homing's password files")]
    Password,
    /// TLS is required, and its version has no STARTTLS.
    #[error("it is too old for STARTTLS, which is required; see mail_backends_without_tls")]
    NoStartTls,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Awaited {
    Version,
    Prompt,
    Tls,
    Verdict,
}

/// The login at a backend. The password goes only to a server that has asked for it.
#[derive(Debug)]
pub(super) struct BackendLogin {
    /// The protocol has no way to offer STARTTLS, so it is used only where it is required.
    needs_starttls: bool,
    /// The backend's tag, if that has settings of its own.
    tag: Option<Box<str>>,
    /// How many passwords the backend has rejected on earlier connections.
    pub attempt: usize,
    awaited: Awaited,
    input: Input,
    /// The backend's own version.
    pub minor: u32,
}

impl BackendLogin {
    /// The first line for a backend. With minor 2 every backend sends its log lines unasked, in frames.
    pub const VERSION: &[u8] = b"VERSION\tdoveadm-server\t1\t2\n";

    pub fn new(starttls: StartTls, tag: Option<Box<str>>) -> BackendLogin {
        BackendLogin {
            needs_starttls: starttls == StartTls::Required,
            tag,
            attempt: 0,
            awaited: Awaited::Version,
            input: Input::default(),
            minor: 0,
        }
    }

    /// The line with the password. Send it when the connection is as secure as it will be.
    pub fn password_line(&mut self, passwords: &DoveadmPasswords) -> Vec<u8> {
        self.awaited = Awaited::Verdict;
        passwords.login(self.tag.as_deref(), self.attempt)
    }

    /// The backend has rejected the password. Returns the `attempt` of the next connection, if a password is left.
    pub fn next_attempt(&self, passwords: &DoveadmPasswords) -> Option<usize> {
        let count = passwords.of_backend(self.tag.as_deref()).len();
        Some(self.attempt + 1).filter(|&next| next < count)
    }

    /// Takes the backend's bytes. After [`LoginStep::Send`] call it again without bytes, for the lines that it has kept.
    pub fn receive(
        &mut self,
        bytes: &[u8],
        passwords: &DoveadmPasswords,
    ) -> Result<LoginStep, BackendLoginError> {
        self.input.push(bytes);
        while !self.input.exceeds(0, MAX_HANDSHAKE_LINE) {
            let Some(line) = self.input.take_line() else {
                return Ok(LoginStep::Pending);
            };
            match (self.awaited, line.as_slice()) {
                (Awaited::Version, line) => {
                    let minor = minor_version(line, b"doveadm-client");
                    self.minor = minor.ok_or(BackendLoginError::NoDoveadm)?;
                    self.awaited = Awaited::Prompt;
                }
                (Awaited::Prompt, b"-") if self.needs_starttls => {
                    if self.minor < MINOR_WITH_STARTTLS {
                        return Err(BackendLoginError::NoStartTls);
                    }
                    self.awaited = Awaited::Tls;
                    return Ok(LoginStep::StartTls(self.input.take_all()));
                }
                (Awaited::Prompt, b"-") => {
                    return Ok(LoginStep::Send(self.password_line(passwords)));
                }
                (Awaited::Verdict, b"+") => return Ok(LoginStep::Done(self.input.take_all())),
                (Awaited::Verdict, b"-") => return Err(BackendLoginError::Password),
                _ => break,
            }
        }
        Err(BackendLoginError::NoDoveadm)
    }
}

/// What the owner of a [`BackendLogin`] does next.
pub(super) enum LoginStep {
    /// Wait for more bytes.
    Pending,
    /// Send this line, which holds the password.
    Send(Vec<u8>),
    /// Send [`STARTTLS`] and begin TLS. These bytes came behind the prompt.
    StartTls(Secret),
    /// The backend has accepted the password. These bytes came behind its answer.
    Done(Secret),
}
