//! Versions and passwords, with clients and with backends.

use std::collections::BTreeMap;
use std::fmt;

use homing_wire::line::{fields, number};
use subtle::ConstantTimeEq;

use crate::Secret;
use crate::dialogue::backend::StartTls;
use crate::input::Input;
use crate::routed::{Action, Context, Peer, Target};
use crate::sasl;

/// Longest line of a handshake: a password of 1 KB in base64 fits twice.
pub(super) const MAX_HANDSHAKE_LINE: usize = 4096;

/// What stands before the password in PLAIN.
const LOGIN_NAME: &[u8] = b"\0doveadm\0";
/// The first minor version with STARTTLS.
const MINOR_WITH_STARTTLS: u32 = 2;

/// The passwords of a doveadm listener.
#[derive(Default)]
pub struct DoveadmPasswords {
    /// What clients must say. Empty: nobody is admitted.
    pub client: Secret,
    /// What backends are told.
    pub backend: Secret,
    /// The same for tags that have a password of their own.
    pub tags: BTreeMap<Box<str>, Secret>,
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
        let mut pairs = self.tags.values().zip(other.tags.values());
        self.client[..] != other.client[..]
            || self.backend[..] != other.backend[..]
            || !self.tags.keys().eq(other.tags.keys())
            || pairs.any(|(one, other)| one[..] != other[..])
    }

    /// Whether this line is PLAIN with the clients' password. The time depends only on the length of the line.
    pub(super) fn admit(&self, line: &[u8]) -> bool {
        let plain = line.strip_prefix(b"PLAIN\t").and_then(sasl::decode);
        let Some(given) = plain.as_ref().and_then(|it| it.strip_prefix(LOGIN_NAME)) else {
            return false;
        };
        let pairs = given.iter().zip(self.client.iter().cycle());
        let same_length = given.len().ct_eq(&self.client.len());
        let same = pairs.fold(same_length, |same, (a, b)| same & a.ct_eq(b));
        bool::from(same) && !given.is_empty()
    }

    /// The line for a backend. It is made at its full size, so that no copy stays behind.
    fn login(&self, tag: Option<&str>) -> Vec<u8> {
        let password = tag.and_then(|it| self.tags.get(it));
        let plain = Secret::new([LOGIN_NAME, password.unwrap_or(&self.backend)].concat());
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
pub(super) enum BackendLoginError {
    #[error("it does not speak doveadm's protocol; check doveadm_backend_port")]
    NoDoveadm,
    #[error("it refuses the password; compare its doveadm_password with Homing's password files")]
    Password,
    #[error("it is too old for STARTTLS, which mail_backend_tls requires")]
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
    peer: Peer,
    /// The protocol has no way to offer STARTTLS, so it is used only where it is required.
    needs_starttls: bool,
    /// [`Target::tag`].
    tag: Option<Box<str>>,
    awaited: Awaited,
    input: Input,
    /// The backend's own version.
    pub minor: u32,
}

impl BackendLogin {
    pub fn new(peer: Peer, target: &Target) -> BackendLogin {
        BackendLogin {
            peer,
            needs_starttls: target.starttls == StartTls::Required,
            tag: target.tag.clone(),
            awaited: Awaited::Version,
            input: Input::default(),
            minor: 0,
        }
    }

    /// With minor 2 every backend sends its log lines unasked, in frames.
    pub fn connected(&self, context: &mut Context) {
        context.send(self.peer, b"VERSION\tdoveadm-server\t1\t2\n");
    }

    /// The connection is as secure as it will be.
    pub fn send_password(&mut self, passwords: &DoveadmPasswords, context: &mut Context) {
        context.act(Action::Send(
            self.peer,
            passwords.login(self.tag.as_deref()),
        ));
        self.awaited = Awaited::Verdict;
    }

    /// At the end of the login it returns the bytes behind it.
    pub fn receive(
        &mut self,
        bytes: &[u8],
        passwords: &DoveadmPasswords,
        context: &mut Context,
    ) -> Result<Option<Secret>, BackendLoginError> {
        self.input.push(bytes);
        while !self.input.exceeds(0, MAX_HANDSHAKE_LINE) {
            let Some(line) = self.input.take_line() else {
                return Ok(None);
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
                    context.send(self.peer, b"STARTTLS\n");
                    context.act(Action::StartTls(self.peer, self.input.take_all().to_vec()));
                    self.awaited = Awaited::Tls;
                }
                (Awaited::Prompt, b"-") => self.send_password(passwords, context),
                (Awaited::Verdict, b"+") => return Ok(Some(self.input.take_all())),
                (Awaited::Verdict, b"-") => return Err(BackendLoginError::Password),
                _ => break,
            }
        }
        Err(BackendLoginError::NoDoveadm)
    }
}
