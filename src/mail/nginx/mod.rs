//! The protocol that nginx's mail module speaks with its auth server: a request over HTTP whose headers are the question,
//! and an answer whose headers decide.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use homing_wire::identity::BackendId;
use homing_wire::secret_file;
use homing_wire::wiping::append;

use super::check::{About, Denial, Grant, Mailbox, RefusalPolicy, Route, Verdict};
use super::dialogue::backend::BackendQuirks;
use super::log::{Cause, unproven};
use super::origin::{ClientCertificate, Suite};
use super::outbound::{LineEnd, UnsafeLine, write_line};
use super::sasl::{Credentials, Mechanism, Proof, decode, encode};
use super::text::{begins, clean};
use super::{Protocol, Refusal, Secret, denial};

/// Longest head of an answer.
pub const MAX_HEAD: usize = 16 * 1024;
/// Most headers in an auth server's answer.
const MAX_HEADERS: usize = 64;
/// `Auth-Status: WAIT` without a time is asked again no sooner.
const LEAST_WAIT: Duration = Duration::from_secs(1);
/// The code of a refusal in SMTP, if the server has said none; that of nginx.
const REFUSED: &[u8] = b"535 5.7.0";

/// Headers that every request has as well, from a text with a line for each. Comments are skipped.
///
/// # Errors
/// Which line is wrong.
pub fn headers(text: &[u8]) -> Result<Secret, String> {
    let mut all = Secret::default();
    for line in secret_file::entries(text) {
        let header = str::from_utf8(line.text.trim_ascii_end()).unwrap_or_default();
        let (name, value) = header.split_once(':').unwrap_or_default();
        let is_name = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_';
        let is_right = !name.is_empty() && name.bytes().all(is_name);
        if !is_right || value.bytes().any(|byte| byte.is_ascii_control()) {
            return Err(format!(
                "line {}: expected a header, as X-Auth-Key: SECRET",
                line.number
            ));
        }
        [name, ": ", value.trim(), "\r\n"]
            .into_iter()
            .for_each(|part| append(&mut all, part.as_bytes()));
    }
    Ok(all)
}

/// The `common` headers from [`headers`], and the `own` ones of a listener, which replace those of the same name. An
/// invalid one is left out.
pub fn merge_headers(common: &[u8], own: &[String]) -> Secret {
    let is_replaced = |line: &[u8]| {
        let name = line.split(|&byte| byte == b':').next().unwrap_or_default();
        let mut own_names = own.iter().filter_map(|header| header.split(':').next());
        own_names.any(|own_name| own_name.as_bytes().eq_ignore_ascii_case(name))
    };
    let mut all = Secret::default();
    for line in common.split_inclusive(|&byte| byte == b'\n') {
        if !is_replaced(line) {
            append(&mut all, line);
        }
    }
    for line in own.iter().flat_map(|header| headers(header.as_bytes())) {
        append(&mut all, &line);
    }
    all
}

/// An auth server.
#[derive(Clone, Copy, Debug)]
pub struct Server<'s> {
    /// The server's host name.
    pub host: &'s str,
    /// Path and query.
    pub path: &'s str,
    /// Further headers, from [`headers`].
    pub headers: &'s [u8],
    /// `mail_auth_escape_utf8`.
    pub escapes_utf8: bool,
}

/// Why an auth server is not asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// The protocol has no header for a proof.
    #[error("it supports only logins by password or token")]
    NoPassword,
    /// A header would have started another one.
    #[error(transparent)]
    UnsafeLine(#[from] UnsafeLine),
}

/// The HTTP request for a login. `attempt` counts the logins of a connection.
///
/// # Errors
/// The login cannot be expressed in this protocol.
pub fn request(
    server: Server<'_>,
    about: &About,
    credentials: &Credentials,
    attempt: u32,
) -> Result<Secret, RequestError> {
    let password = secret_of(credentials).ok_or(RequestError::NoPassword)?;
    let method = credentials.backend_mechanism().name().to_ascii_lowercase();
    let origin = &about.origin;
    let mut request = Secret::default();
    let first = [b"GET ", server.path.as_bytes(), b" HTTP/1.0"];
    write_line(&mut request, &first, LineEnd::CrLf)?;
    let mut header = |name: &str, value: &[u8]| {
        write_line(
            &mut request,
            &[name.as_bytes(), b": ", value],
            LineEnd::CrLf,
        )
    };
    header("Host", server.host.as_bytes())?;
    header("Auth-Method", method.as_bytes())?;
    header(
        "Auth-User",
        &escaped(&credentials.user, server.escapes_utf8),
    )?;
    header("Auth-Pass", &escaped(password, server.escapes_utf8))?;
    let protocol = match about.protocol {
        Protocol::Submission => "smtp",
        other => other.service(),
    };
    header("Auth-Protocol", protocol.as_bytes())?;
    header("Auth-Login-Attempt", attempt.to_string().as_bytes())?;
    let client = origin.client.ip().to_canonical();
    header("Client-IP", client.to_string().as_bytes())?;
    // nginx has no such header of its own, so a site may have configured one.
    let mut configured = server.headers.split(|&byte| byte == b'\n');
    if !configured.any(|line| begins(line, "Client-Port:")) {
        header(
            "Client-Port",
            itoa::Buffer::new().format(origin.client.port()).as_bytes(),
        )?;
    }
    if about.protocol == Protocol::Submission {
        header("Client-Host", b"[UNAVAILABLE]")?;
        if !origin.hello.client.is_empty() {
            header("Auth-SMTP-Helo", origin.hello.client.as_bytes())?;
        }
    }
    let ends = origin.proxy_header.iter().flat_map(|it| it.iter());
    for (name, address) in ["Proxy-Protocol", "Proxy-Protocol-Server"].iter().zip(ends) {
        let (ip, port) = (address.ip().to_canonical(), address.port());
        header(&format!("{name}-Addr"), ip.to_string().as_bytes())?;
        header(&format!("{name}-Port"), port.to_string().as_bytes())?;
    }
    if origin.tls {
        header("Auth-SSL", b"on")?;
    }
    if let Some(Suite { protocol, cipher }) = origin.suite {
        header("Auth-SSL-Protocol", protocol.as_bytes())?;
        header("Auth-SSL-Cipher", cipher.as_bytes())?;
    }
    match &origin.certificate {
        ClientCertificate::Verified(identity) => {
            header("Auth-SSL-Verify", b"SUCCESS")?;
            header("Auth-SSL-Subject", identity.subject.as_bytes())?;
            header("Auth-SSL-Issuer", identity.issuer.as_bytes())?;
            header("Auth-SSL-Serial", identity.serial.as_bytes())?;
            header("Auth-SSL-Fingerprint", identity.fingerprint.as_bytes())?;
        }
        ClientCertificate::Absent if origin.tls => header("Auth-SSL-Verify", b"NONE")?,
        _ => {}
    }
    append(&mut request, server.headers);
    append(&mut request, b"\r\n");
    Ok(request)
}

/// What `Auth-Pass` carries: a password, or a bearer token.
fn secret_of(credentials: &Credentials) -> Option<&[u8]> {
    match &credentials.proof {
        Proof::Password(password) => Some(password),
        _ => credentials.token(),
    }
}

/// Escapes text as nginx writes names and passwords: a percent sign and two digits for blanks, percent signs and
/// control characters. `escapes_utf8` adds all bytes outside ASCII.
fn escaped(text: &[u8], escapes_utf8: bool) -> Secret {
    const DIGITS: &[u8; 16] = b"0123456789ABCDEF";
    let mut out = Secret::new(Vec::with_capacity(3 * text.len()));
    for &byte in text {
        if byte <= b' ' || byte == b'%' || escapes_utf8 && !byte.is_ascii() {
            let (high, low) = (usize::from(byte >> 4), usize::from(byte & 15));
            out.extend_from_slice(&[b'%', DIGITS[high], DIGITS[low]]);
        } else {
            out.push(byte);
        }
    }
    out
}

/// The headers of an answer that count.
#[derive(Default)]
struct Said<'h> {
    status: Option<&'h [u8]>,
    wait: Option<Duration>,
    /// The error code, for SMTP only.
    code: Option<&'h [u8]>,
    server: Option<&'h [u8]>,
    port: Option<&'h [u8]>,
    user: Option<&'h [u8]>,
    pass: Option<&'h [u8]>,
    /// For a token alone: the error of RFC 7628, in base64.
    sasl_error: Option<&'h [u8]>,
}

/// Reads an answer to a login with these credentials. `None`: its head is not whole.
pub fn read(answer: &[u8], asked: &Credentials, protocol: Protocol) -> Option<Verdict> {
    read_ignoring(&[], answer, asked, protocol)
}

/// As [`read`], but the answer cannot name the user's backend or its port.
pub fn read_without_server(
    answer: &[u8],
    asked: &Credentials,
    protocol: Protocol,
) -> Option<Verdict> {
    read_ignoring(&["auth-server", "auth-port"], answer, asked, protocol)
}

fn read_ignoring(
    ignored: &[&str],
    answer: &[u8],
    asked: &Credentials,
    protocol: Protocol,
) -> Option<Verdict> {
    let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
    let mut response = httparse::Response::new(&mut headers);
    let failed = |why: String| Verdict::Failed(format!("the auth server's response {why}"));
    match response.parse(&answer[..answer.len().min(MAX_HEAD)]) {
        Ok(httparse::Status::Complete(_)) => {}
        Ok(httparse::Status::Partial) if answer.len() < MAX_HEAD => return None,
        Ok(httparse::Status::Partial) => return Some(failed("has no end".to_owned())),
        Err(error) => return Some(failed(format!("is no HTTP: {error}"))),
    }
    let mut said = Said::default();
    for header in response.headers.iter() {
        let value = header.value.trim_ascii();
        match header.name.to_ascii_lowercase().as_str() {
            name if ignored.contains(&name) => {}
            "auth-status" => said.status = Some(value),
            "auth-wait" => said.wait = seconds(value),
            "auth-error-code" => said.code = Some(value),
            "auth-server" => said.server = Some(value),
            "auth-port" => said.port = Some(value),
            "auth-user" => said.user = Some(value),
            "auth-pass" => said.pass = Some(value),
            "auth-error-sasl" if asked.token().is_some() => said.sasl_error = Some(value),
            _ => {}
        }
    }
    let code = response.code.unwrap_or_default();
    Some(match said.status {
        None => failed(format!("has no Auth-Status (HTTP status {code})")),
        Some(b"OK") => said.grant(asked).unwrap_or_else(failed),
        Some(b"WAIT") => Verdict::Later(said.wait.unwrap_or_default().max(LEAST_WAIT)),
        Some(text) => Verdict::Refused(Box::new(said.denial(text, protocol))),
    })
}

impl Said<'_> {
    /// # Errors
    /// What of it makes no sense.
    fn grant(&self, asked: &Credentials) -> Result<Verdict, String> {
        let shown = |text: &[u8]| String::from_utf8_lossy(text).into_owned();
        let host: Option<IpAddr> = match self.server {
            None | Some(b"") => None,
            Some(text) => {
                let ip = String::from_utf8_lossy(text)
                    .trim_matches(['[', ']'])
                    .parse();
                Some(ip.map_err(|_| {
                    format!(
                        "has an Auth-Server that is not an IP address: {}",
                        shown(text)
                    )
                })?)
            }
        };
        let port = match self.port.map(|text| (text, std::str::from_utf8(text))) {
            None | Some((b"", _)) => None,
            Some((text, number)) => match number.ok().and_then(|it| it.parse::<u16>().ok()) {
                Some(port) if port > 0 => Some(port),
                _ => return Err(format!("has an invalid Auth-Port: {}", shown(text))),
            },
        };
        let user = self
            .user
            .filter(|user| !user.is_empty() && !is_latin1_of(user, &asked.user))
            .unwrap_or(&asked.user);
        let pass = self.pass.filter(|pass| !pass.is_empty());
        let pass = pass.or(secret_of(asked)).unwrap_or_default();
        // nginx ignores a name that PLAIN has in front of the user's, so the server has not been asked about it.
        let credentials = Credentials::of_password(Mechanism::Plain, b"", user, pass)
            .filter(|it| !it.lacks_password())
            .ok_or("has a name or a password that cannot be sent to a backend")?;
        Ok(Verdict::Accepted(Box::new(Grant {
            user: user.to_vec(),
            original_user: Vec::new(),
            mailbox: Mailbox::Typed(credentials.mailbox().to_vec()),
            credentials: Arc::new(credentials),
            route: Route {
                backend: host.map(BackendId::new),
                port,
                ..Route::default()
            },
            tag: Vec::new(),
            forward: Vec::new(),
            quirks: BackendQuirks {
                may_need_no_login: true,
                ..BackendQuirks::default()
            },
            timeout: None,
            last: None,
        })))
    }

    /// The text is for the client, as it is.
    fn denial(&self, text: &[u8], protocol: Protocol) -> Denial {
        let text = clean(text);
        let words = String::from_utf8_lossy(&text).into_owned();
        // Encoded again, so that nothing but base64 reaches the client's line.
        let error = self.sasl_error.and_then(decode);
        let last = error
            .filter(|error| !error.is_empty())
            .map(|error| encode(&error).to_vec());
        if let Some(code) = self.code.filter(|code| code.starts_with(b"4")) {
            let refusal = match protocol {
                _ if text.is_empty() => Refusal::Temporary(None),
                Protocol::Submission => denial::other(code, &text),
                _ => Refusal::Temporary(Some(text)),
            };
            return Denial {
                user: Vec::new(),
                cause: Cause::of(&refusal, &words),
                words,
                refusal,
                // A final refusal would count as a guess.
                manner: RefusalPolicy::After(self.wait.unwrap_or_default()),
                last,
            };
        }
        let refusal = match text.is_empty() {
            true => denial::refused(protocol, b"", b""),
            false => Refusal::Other {
                code: match protocol {
                    Protocol::Submission => clean(self.code.unwrap_or(REFUSED)),
                    _ => Vec::new(),
                },
                text,
            },
        };
        let (cause, words) = unproven(&refusal, words);
        Denial {
            user: Vec::new(),
            refusal,
            cause,
            words,
            manner: match self.wait {
                Some(wait) if !wait.is_zero() => RefusalPolicy::After(wait),
                _ => RefusalPolicy::Final,
            },
            last,
        }
    }
}

/// Whether `echo` is the UTF-8 `name` in Latin-1, in which Python's servers write headers. No backend knows that form.
fn is_latin1_of(echo: &[u8], name: &[u8]) -> bool {
    let characters = echo.iter().copied().map(char::from);
    echo.len() < name.len() && str::from_utf8(name).is_ok_and(|name| name.chars().eq(characters))
}

fn seconds(text: &[u8]) -> Option<Duration> {
    let text = std::str::from_utf8(text).ok()?;
    text.parse::<u32>()
        .ok()
        .map(|it| Duration::from_secs(it.into()))
}

#[cfg(test)]
mod tests;
