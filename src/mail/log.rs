//! The lines that Dovecot's login processes would log: fail2ban and many scripts read them.

use std::fmt::{self, Write as _};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use homing_wire::home::HomeFailure;
use homing_wire::identity::BackendService;

use super::Refusal;
use super::origin::Origin;
use super::sasl::{Credentials, Mechanism};
use super::text::Ip;
pub use super::text::shown;

/// Bytes that a line usually has at most.
const USUAL: usize = 256;

/// Why a login without TLS is refused.
pub const TLS_REQUIRED: &str = "TLS is required, cleartext authentication is disabled";

/// Why a connection ended before a login.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    /// The reader closed it.
    Gone,
    /// The reader said goodbye.
    LoggedOut,
    /// Nothing was heard for too long.
    Silent,
    /// The service that checks passwords wants the connection to end.
    Refused,
    /// Too many bad commands.
    TooManyFaults,
    /// A command without end.
    TooLong,
    /// The process ends.
    Dismissed,
}

/// What is wrong when a login fails that the backend has not refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackendFailureKind {
    /// The backend's certificate is not right.
    Certificate,
    /// The backend offers no TLS where it must, or does not begin it.
    NoTls,
    /// The backend cannot be reached, hangs up, or says nothing.
    Connection,
    /// No backend can be found for the user now.
    Placement,
    /// Anything else.
    Other,
}

/// What happened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The user is logged in.
    Started {
        /// Where.
        backend: Option<BackendService>,
        /// Since the password came.
        after: Duration,
        /// How many tries had failed.
        reconnects: u8,
    },
    /// Another try follows.
    Again {
        /// Where the last one failed.
        backend: Option<BackendService>,
        /// Why.
        trouble: BackendFailureKind,
        /// The same in words.
        why: String,
        /// The number of the next one, from 1 on.
        attempt: u8,
    },
    /// The last try has failed.
    Failed {
        /// Where.
        backend: Option<BackendService>,
        /// Why.
        trouble: BackendFailureKind,
        /// The same in words.
        why: String,
        /// A client can cause such a failure at will, so it shows no fault of the tier.
        is_provokable: bool,
    },
    /// The backend has refused the user.
    Refused {
        /// Which one.
        backend: Option<BackendService>,
        /// Why.
        cause: Cause,
        /// Its words.
        words: String,
    },
    /// The user does not reach its home. No backend is at fault.
    NotHome {
        /// Why.
        failure: HomeFailure,
        /// It counts as a wrong password.
        is_guess: bool,
    },
    /// The reader has gone, after it had waited for the answer to its login.
    GivenUp {
        /// The backend that was being tried.
        backend: Option<BackendService>,
        /// Since the password came.
        after: Duration,
        /// A client can cause such a wait at will: backends delay the answer to a wrong password.
        is_provokable: bool,
    },
    /// A login is refused for lack of TLS. Only the first one of a connection that has a name is told.
    TlsRequired {
        /// The name as it was typed.
        user: Vec<u8>,
    },
    /// The connection ended before a login.
    Aborted {
        /// Why.
        how: Ended,
        /// Refused passwords.
        failures: u32,
        /// Logins that wanted to tell a password where others can listen.
        exposures: u32,
        /// Since the connect.
        after: Duration,
    },
}

/// Why a user was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The password is wrong, or nobody has this name.
    Credentials,
    /// The user has too many sessions.
    Limit,
    /// What the words say.
    Other,
}

impl Cause {
    /// `words`: for the log.
    pub(crate) fn of(refusal: &Refusal, words: &str) -> Cause {
        match refusal {
            Refusal::Credentials => Cause::Credentials,
            _ if words.starts_with("[LIMIT]") => Cause::Limit,
            // A passdb may say more than that.
            _ if words.starts_with("[AUTH]") => Cause::Credentials,
            _ => Cause::Other,
        }
    }
}

/// How loud it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// The backend fails, and a user reads of it.
    Error,
    /// The backend fails, and another try follows.
    Warning,
    /// Everything else.
    Info,
}

impl Event {
    /// How loud it is.
    pub fn level(&self) -> Level {
        match self {
            Event::Failed { .. } => Level::Error,
            Event::NotHome { failure, .. } if !failure.fault.is_intended() => Level::Error,
            Event::Again { .. } => Level::Warning,
            _ => Level::Info,
        }
    }

    /// The whole line.
    pub fn line(&self, who: Option<&Credentials>, origin: &Origin) -> String {
        let mut line = String::with_capacity(USUAL);
        let mut client = Who::of(who, origin);
        if let Event::TlsRequired { user } = self {
            client.user = user;
        }
        // A string takes everything.
        let _ = write!(line, "{}: {client}", Words(self, who));
        line
    }
}

/// What a line says about an event, before it says whose.
struct Words<'a>(&'a Event, Option<&'a Credentials>);

impl fmt::Display for Words<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let proxy = |backend: &Option<BackendService>| Proxied {
            user: self.1.map(|who| who.user.as_slice()).unwrap_or_default(),
            backend: *backend,
        };
        match self.0 {
            Event::Aborted {
                how,
                failures,
                exposures,
                after,
            } => f.write_str(&aborted(*how, (*failures, *exposures), *after)),
            Event::Started {
                backend,
                after,
                reconnects,
            } => {
                let millis = (after.as_micros() + 500) / 1000;
                let (seconds, millis) = (millis / 1000, millis % 1000);
                proxy(backend).fmt(f)?;
                write!(
                    f,
                    "Started proxying to remote host ({seconds}.{millis:03} secs"
                )?;
                match reconnects {
                    0 => f.write_str(")"),
                    _ => write!(f, ", {reconnects} reconnects)"),
                }
            }
            Event::Again {
                backend,
                why,
                attempt,
                ..
            } => {
                let about = proxy(backend);
                write!(f, "{about}{why} - reconnecting (attempt #{attempt})")
            }
            Event::Failed { backend, why, .. } => write!(f, "{}{why}", proxy(backend)),
            Event::NotHome { failure, is_guess } => {
                let code = if *is_guess { "[AUTH] " } else { "" };
                write!(f, "{}Login failed: {code}{failure}", proxy(&None))
            }
            Event::GivenUp { backend, after, .. } => {
                let (about, seconds) = (proxy(backend), after.as_secs());
                write!(
                    f,
                    "{about}Client disconnected after {seconds} secs without an answer"
                )
            }
            // Without `proxy(` in front, no name can make this line match fail2ban's filter.
            Event::TlsRequired { .. } => write!(f, "Login refused: {TLS_REQUIRED} (tls_required)"),
            Event::Refused { backend, words, .. } => {
                write!(f, "{}Login failed: {words}", proxy(backend))
            }
        }
    }
}

/// Whose connection it is: `proxy(ann,10.0.0.9:143): `.
struct Proxied<'a> {
    user: &'a [u8],
    backend: Option<BackendService>,
}

impl fmt::Display for Proxied<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("proxy(")?;
        f.write_str(&shown(self.user))?;
        match self.backend.map(BackendService::released_form) {
            Some(SocketAddr::V4(it)) => write!(f, ",{}:{}): ", Ip((*it.ip()).into()), it.port()),
            Some(backend) => write!(f, ",{backend}): "),
            None => f.write_str("): "),
        }
    }
}

/// What a backend or a service has said to somebody who does not prove to be the user. The code `[AUTH…]` is in front, also
/// in protocols that have no such code: fail2ban must tell a wrong password from a limit.
pub(crate) fn unproven(words: String) -> String {
    match words.starts_with("[AUTH") {
        true => words,
        false => format!("[AUTH] {words}"),
    }
}

/// Who a reader is, at the end of a line: `user=<ann>, method=PLAIN, rip=192.0.2.7, lip=192.0.2.1, TLS, session=<…>`.
#[derive(Clone, Copy, Debug)]
pub struct Who<'a> {
    /// The name that logs in; empty: none yet.
    pub user: &'a [u8],
    /// How.
    pub mechanism: Option<Mechanism>,
    /// Where the reader is.
    pub client: IpAddr,
    /// Where it has connected to.
    pub local: IpAddr,
    /// Whether it speaks TLS.
    pub tls: bool,
    /// The session's name.
    pub session: &'a str,
}

impl<'a> Who<'a> {
    /// One who logs in, or has not yet.
    fn of(who: Option<&'a Credentials>, origin: &'a Origin) -> Who<'a> {
        Who {
            user: who.map(|who| who.user.as_slice()).unwrap_or_default(),
            mechanism: who.map(|who| who.mechanism),
            client: origin.client.ip(),
            local: origin.local.ip(),
            tls: origin.tls,
            session: &origin.session,
        }
    }

    /// What has happened to a session: `proxy(ann,10.0.0.9:143): Disconnected by client: user=<ann>, …`.
    pub fn at(&self, backend: BackendService, event: fmt::Arguments<'_>) -> String {
        let (user, backend) = (self.user, Some(backend));
        let mut line = String::with_capacity(USUAL);
        // As above.
        let _ = write!(line, "{}{event}: {self}", Proxied { user, backend });
        line
    }
}

impl fmt::Display for Who<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("user=<")?;
        f.write_str(&shown(self.user))?;
        f.write_str(">")?;
        if let Some(mechanism) = self.mechanism {
            f.write_str(", method=")?;
            f.write_str(mechanism.name())?;
        }
        write!(f, ", rip={}, lip={}", Ip(self.client), Ip(self.local))?;
        f.write_str(if self.tls {
            ", TLS, session=<"
        } else {
            ", session=<"
        })?;
        f.write_str(self.session)?;
        f.write_str(">")
    }
}

/// What [`Who`] says.
pub fn elements(who: Option<&Credentials>, origin: &Origin) -> String {
    Who::of(who, origin).to_string()
}

fn aborted(how: Ended, (failures, exposures): (u32, u32), after: Duration) -> String {
    let words = match how {
        Ended::Gone => "Connection closed",
        Ended::LoggedOut => "Logged out",
        Ended::Silent => "Inactivity",
        Ended::Refused => "No more logins on this connection",
        Ended::TooManyFaults => "Too many invalid commands",
        Ended::TooLong => "Input buffer full",
        Ended::Dismissed => "Process shutting down",
    };
    let seconds = after.as_secs();
    match (failures, exposures) {
        (0, 0) => format!(
            "Login aborted: {words} (no auth attempts in {seconds} secs) (no_auth_attempts)"
        ),
        (0, _) => format!(
            "Login aborted: {words} (tried to use disallowed cleartext auth, {exposures} attempts in {seconds} secs) \
             (cleartext_auth_disabled)"
        ),
        _ => format!(
            "Login aborted: {words} (auth failed, {failures} attempts in {seconds} secs) (auth_failed)"
        ),
    }
}
