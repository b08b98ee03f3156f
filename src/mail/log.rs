//! The lines that Dovecot's login processes would log: fail2ban and many scripts read them.

use std::fmt::{self, Write as _};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use homing_wire::home::HomeFailure;
use homing_wire::identity::BackendService;

use super::client_id::ClientId;
use super::origin::Origin;
use super::sasl::{Credentials, Mechanism};
pub use super::text::shown;
use super::text::{push_ip, push_number, push_shown};
use super::{Protocol, Refusal};

/// Bytes that a line usually has at most.
const USUAL: usize = 256;

/// Why a login without TLS is refused.
pub const TLS_REQUIRED: &str = "TLS is required, cleartext authentication is disabled";

/// Ends the text of a wrong password that the same address has sent for the same account before. fail2ban's filter
/// skips such a line. Older filters accept any text in this place.
const REPEATED: &str = " (repeated password)";

/// Why a connection ended before a login.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    /// The client closed the connection.
    Gone,
    /// The client said goodbye.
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
    /// Any other failure.
    Other,
}

/// An event of a login, for the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The user is logged in.
    Started {
        /// The backend of the session.
        backend: Option<BackendService>,
        /// The time since the password came.
        after: Duration,
        /// How many tries had failed.
        reconnects: u8,
    },
    /// Another try follows.
    Again {
        /// Where the last one failed.
        backend: Option<BackendService>,
        /// The kind of failure.
        trouble: BackendFailureKind,
        /// The failure in words.
        why: String,
        /// The number of the next one, from 1 on.
        attempt: u8,
    },
    /// The last try has failed.
    Failed {
        /// The backend at which the login failed.
        backend: Option<BackendService>,
        /// The kind of failure.
        trouble: BackendFailureKind,
        /// The failure in words.
        why: String,
        /// A client can cause such a failure at will, so it shows no fault of the tier.
        is_provokable: bool,
    },
    /// The backend has refused the user.
    Refused {
        /// The backend that refused the login.
        backend: Option<BackendService>,
        /// The cause of the refusal.
        cause: Cause,
        /// The text of the refusal.
        words: String,
    },
    /// The user does not reach its home. No backend is at fault.
    NotHome {
        /// Why the user's home cannot be used.
        failure: HomeFailure,
        /// The failure counts as a wrong password.
        is_guess: bool,
    },
    /// The client has gone, after it had waited for the answer to its login.
    GivenUp {
        /// The backend that was being tried.
        backend: Option<BackendService>,
        /// The time since the password came.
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
        /// Why the connection ended.
        how: Ended,
        /// The number of refused passwords.
        failures: u32,
        /// Logins that wanted to tell a password where others can listen.
        exposures: u32,
        /// The first mechanism that the client has asked for, and that is not offered.
        unsupported: Option<Box<str>>,
        /// The time since the connect.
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
    /// The cause that a backend or an auth service gives by the response code in its `words`.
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

/// The severity of a log line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// The backend fails, and a user reads of it.
    Error,
    /// The backend fails, and another try follows.
    Warning,
    /// Neither an error nor a warning.
    Info,
}

impl Event {
    /// Whether the user was refused for too many sessions. Dovecot gives that various response codes, also that of a
    /// temporary failure, so only the setting in its text tells them apart.
    pub fn is_user_limit(&self) -> bool {
        let text = match self {
            Event::Refused {
                cause: Cause::Limit,
                ..
            } => return true,
            Event::Refused {
                cause: Cause::Other,
                words,
                ..
            } => words,
            Event::Again { why, .. } | Event::Failed { why, .. } => why,
            _ => return false,
        };
        text.contains("mail_max_userip_connections")
    }

    /// Whether a backend has refused the user for another reason than the password, in a `protocol` that has no response
    /// code for that. Dovecot then sends the `reason` of `nologin` in the place of its usual text.
    pub fn is_denial_without_code(&self, protocol: Protocol) -> bool {
        /// Each mail server has one of these in its text for a wrong password.
        const USUAL: [&str; 9] = [
            "fail",
            "invalid",
            "incorrect",
            "wrong",
            "error",
            "unknown",
            "not found",
            "no such",
            "password",
        ];
        let Event::Refused {
            backend: Some(_),
            words,
            ..
        } = self
        else {
            return false;
        };
        let text = words.trim_start_matches("[AUTH]").to_ascii_lowercase();
        matches!(protocol, Protocol::Pop3 | Protocol::ManageSieve)
            && text.contains(char::is_alphabetic)
            && !USUAL.iter().any(|word| text.contains(word))
    }

    /// The event's log level.
    pub fn level(&self) -> Level {
        match self {
            Event::Failed { .. } => Level::Error,
            Event::NotHome { failure, .. } if !failure.fault.is_intended() => Level::Error,
            Event::Again { .. } => Level::Warning,
            _ => Level::Info,
        }
    }

    /// The event's whole log line.
    pub fn line(&self, who: Option<&Credentials>, origin: &Origin) -> String {
        let mut line = String::with_capacity(USUAL);
        let mut client = Who::of(who, origin);
        if let Event::TlsRequired { user } = self {
            client.user = user;
        }
        let user = who.map(|who| who.user.as_slice()).unwrap_or_default();
        // A string takes everything.
        let _ = self.push_words(&mut line, user);
        line.push_str(": ");
        client.push_to(&mut line);
        line
    }

    /// As [`Event::line`], for a refusal whose password has been refused before.
    pub fn line_of_repetition(&self, who: Option<&Credentials>, origin: &Origin) -> String {
        let client = Who::of(who, origin);
        let mut words = String::with_capacity(USUAL);
        // A string takes everything.
        let _ = self.push_words(&mut words, client.user);
        format!("{words}{REPEATED}: {client}")
    }

    /// Appends what a line says about the event, before it says whose.
    fn push_words(&self, line: &mut String, user: &[u8]) -> fmt::Result {
        match self {
            Event::Aborted {
                how,
                failures,
                exposures,
                unsupported,
                after,
            } => {
                line.push_str(&aborted(*how, (*failures, *exposures), *after));
                match unsupported {
                    Some(name) => write!(line, " (unsupported mechanism {name})"),
                    None => Ok(()),
                }
            }
            Event::Started {
                backend,
                after,
                reconnects,
            } => {
                let millis = (after.as_micros() as u64 + 500) / 1000;
                let (seconds, millis) = (millis / 1000, millis % 1000);
                push_proxied(line, user, *backend);
                line.push_str("Started proxying to remote host (");
                push_number(line, seconds);
                line.push('.');
                // The leading 1 keeps the zeros behind it.
                line.push_str(&itoa::Buffer::new().format(1000 + millis)[1..]);
                match reconnects {
                    0 => line.write_str(" secs)"),
                    _ => write!(line, " secs, {reconnects} reconnects)"),
                }
            }
            Event::Again {
                backend,
                why,
                attempt,
                ..
            } => {
                push_proxied(line, user, *backend);
                write!(line, "{why} - reconnecting (attempt #{attempt})")
            }
            Event::Failed { backend, why, .. } => {
                push_proxied(line, user, *backend);
                line.write_str(why)
            }
            Event::NotHome { failure, is_guess } => {
                let code = if *is_guess { "[AUTH] " } else { "" };
                push_proxied(line, user, None);
                write!(line, "Login failed: {code}{failure}")?;
                end_foreign_text(line)
            }
            Event::GivenUp { backend, after, .. } => {
                let seconds = after.as_secs();
                push_proxied(line, user, *backend);
                write!(
                    line,
                    "Client disconnected after {seconds} secs without an answer"
                )
            }
            // Without `proxy(` in front, no name can make this line match fail2ban's filter.
            Event::TlsRequired { .. } => {
                write!(line, "Login refused: {TLS_REQUIRED} (tls_required)")
            }
            Event::Refused { backend, words, .. } => {
                push_proxied(line, user, *backend);
                write!(line, "Login failed: {words}")?;
                end_foreign_text(line)
            }
        }
    }
}

/// A server may echo what a client has typed. Such a text must not end like [`REPEATED`], or it would hide a guess.
fn end_foreign_text(line: &mut String) -> fmt::Result {
    let stop = if line.ends_with(REPEATED) { "." } else { "" };
    line.write_str(stop)
}

/// A line behind the name of Dovecot's login process: `imap-login: …`. As a whole message it needs no formatting.
pub fn named(protocol: Protocol, mut line: String) -> String {
    line.insert_str(0, ": ");
    line.insert_str(0, protocol.process_name());
    line
}

/// Appends whose connection it is: `proxy(ann,10.0.0.9:143): `.
fn push_proxied(line: &mut String, user: &[u8], backend: Option<BackendService>) {
    line.push_str("proxy(");
    push_shown(line, user);
    match backend.map(BackendService::wire_form) {
        Some(SocketAddr::V4(backend)) => {
            line.push(',');
            push_ip(line, (*backend.ip()).into());
            line.push(':');
            push_number(line, backend.port());
        }
        // A string takes everything.
        Some(backend) => _ = write!(line, ",{}", BackendService::named(backend)),
        None => {}
    }
    line.push_str("): ");
}

/// What a backend or a service has said to somebody who does not prove to be the user. The code `[AUTH…]` is in front, also
/// in protocols that have no such code: fail2ban must tell a wrong password from a limit.
pub(crate) fn unproven(refusal: &Refusal, words: String) -> (Cause, String) {
    match words.starts_with("[AUTH") {
        true => (Cause::of(refusal, &words), words),
        false => (Cause::Credentials, format!("[AUTH] {words}")),
    }
}

/// Who a client is, at the end of a line: `user=<ann>, method=PLAIN, rip=192.0.2.7, lip=192.0.2.1, TLS, session=<…>`.
#[derive(Clone, Copy, Debug)]
pub struct Who<'a> {
    /// The name that logs in; empty: none yet.
    pub user: &'a [u8],
    /// The login's mechanism.
    pub mechanism: Option<Mechanism>,
    /// Where the client is.
    pub client: IpAddr,
    /// The address that the client has connected to.
    pub local: IpAddr,
    /// Whether the client speaks TLS.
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
        let mut line = String::with_capacity(USUAL);
        push_proxied(&mut line, self.user, Some(backend));
        // A string takes everything.
        let _ = line.write_fmt(event);
        line.push_str(": ");
        self.push_to(&mut line);
        line
    }

    fn push_to(&self, line: &mut String) {
        line.push_str("user=<");
        push_shown(line, self.user);
        line.push('>');
        if let Some(mechanism) = self.mechanism {
            line.push_str(", method=");
            line.push_str(mechanism.name());
        }
        line.push_str(", rip=");
        push_ip(line, self.client);
        line.push_str(", lip=");
        push_ip(line, self.local);
        if self.tls {
            line.push_str(", TLS");
        }
        line.push_str(", session=<");
        line.push_str(self.session);
        line.push('>');
    }
}

impl fmt::Display for Who<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = String::with_capacity(USUAL);
        self.push_to(&mut text);
        f.write_str(&text)
    }
}

/// The fields of `login_log_client`, behind those of [`Who`]: `tls=TLSv1.3, client=<Thunderbird 128.3>`.
///
/// The line of a failed login must not have them, since fail2ban's filter expects the session at its end.
#[derive(Clone, Debug)]
pub struct ClientDetails {
    tls_version: &'static str,
    /// `None`: the client has not named its program.
    pub id: Option<ClientId>,
}

impl ClientDetails {
    pub(crate) fn new(origin: &Origin, id: Option<ClientId>) -> ClientDetails {
        let tls_version = match origin.suite {
            _ if !origin.tls => "none",
            Some(suite) => suite.protocol,
            None => "unknown",
        };
        ClientDetails { tls_version, id }
    }
}

impl fmt::Display for ClientDetails {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "tls={}", self.tls_version)?;
        match &self.id {
            Some(id) => write!(f, ", client=<{id}>"),
            None => Ok(()),
        }
    }
}

/// The fields of [`Who`], as text for the log.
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

#[test]
fn an_echo_of_typed_text_is_no_mark_of_a_repetition() {
    let event = Event::Refused {
        backend: None,
        cause: Cause::Credentials,
        words: format!("[AUTH] Unknown user ann{REPEATED}"),
    };
    let origin = Origin::of_homing("proxy".to_owned());
    let mark = format!("{REPEATED}: user=<");
    assert!(!event.line(None, &origin).contains(&mark));
    assert!(event.line_of_repetition(None, &origin).contains(&mark));
}

#[test]
fn a_reason_of_nologin_is_told_from_the_texts_for_a_wrong_password() {
    for (protocol, words, is_denial) in [
        (Protocol::Pop3, "[AUTH] Unpaid", true),
        (Protocol::Pop3, "[AUTH] Login disabled for this user", true),
        (Protocol::ManageSieve, "[AUTH] \"Come back later\"", true),
        (Protocol::Pop3, "[AUTH] Authentication failed.", false),
        (Protocol::Pop3, "[AUTH] Invalid login", false),
        (Protocol::Pop3, "[AUTH] No such user", false),
        (Protocol::Pop3, "[AUTH] ", false),
        (
            Protocol::ManageSieve,
            "[AUTH] \"Authentication Error\"",
            false,
        ),
        (Protocol::Imap, "[AUTH] Unpaid", false),
    ] {
        let event = Event::Refused {
            backend: Some(([192, 0, 2, 1], 110).into()),
            cause: Cause::Credentials,
            words: words.to_owned(),
        };
        assert_eq!(event.is_denial_without_code(protocol), is_denial, "{words}");
    }
}
