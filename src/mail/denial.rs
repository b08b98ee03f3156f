//! What clients read whom Dovecot's auth refuses: the words of its login processes.

use super::text::clean;
use super::{Protocol, Refusal};

/// The refusal for a `FAIL`. `reason` is empty if auth has said none.
pub(crate) fn refused(protocol: Protocol, code: &[u8], reason: &[u8]) -> Refusal {
    let text: &[u8] = match (reason, code) {
        (b"", b"authz_fail") => b"Authorization failed",
        (b"", _) => b"Authentication failed.",
        (reason, _) => reason,
    };
    match code {
        b"authz_fail" => coded(protocol, b"AUTHORIZATIONFAILED", text),
        b"pass_expired" => coded(protocol, b"EXPIRED", text),
        b"invalid_base64" => Refusal::Malformed(clean(text)),
        b"anonymous_denied" if protocol == Protocol::Pop3 => other(b"", text),
        b"anonymous_denied" => barred(protocol, text),
        _ if reason.is_empty() => Refusal::Credentials,
        _ => coded(protocol, b"ALERT", text),
    }
}

/// The refusal for a user with the right password who may not log in.
pub(crate) fn barred(protocol: Protocol, reason: &[u8]) -> Refusal {
    let reason = match reason.is_empty() {
        true => b"Login disabled for this user",
        false => reason,
    };
    match protocol {
        Protocol::Submission => other(b"525 5.7.13", reason),
        _ => coded(protocol, b"CONTACTADMIN", reason),
    }
}

/// The referral for a user who is to log in elsewhere. `place`: `HOST` or `HOST:PORT`.
pub(crate) fn referred(protocol: Protocol, user: &[u8], place: &[u8], reason: &[u8]) -> Refusal {
    let reason = match reason.is_empty() {
        true => b"Try this server instead.",
        false => reason,
    };
    (protocol.descriptor().referral)(user, place, reason)
}

/// The refusal for a client that wants the login bound to TLS.
pub(crate) fn unbound(protocol: Protocol) -> Refusal {
    let text = b"TLS ends at this proxy: sign in without channel binding, or with a password.";
    coded(protocol, b"CANNOT", text)
}

/// The refusal for an authorization name under `mail_master_logins = false`.
pub(crate) fn master_login(protocol: Protocol) -> Refusal {
    let text = b"The authorization name must be empty, or the same as the user name.";
    coded(protocol, b"AUTHORIZATIONFAILED", text)
}

/// The refusal for a login without TLS at a listener that requires a certificate.
pub(crate) fn without_certificate(protocol: Protocol) -> Refusal {
    coded(
        protocol,
        b"PRIVACYREQUIRED",
        b"This port requires TLS with a client certificate.",
    )
}

/// The code is IMAP's: others have one for all, or none.
fn coded(protocol: Protocol, code: &'static [u8], text: &[u8]) -> Refusal {
    other((protocol.descriptor().refusal_code)(code, text), text)
}

/// A refusal with this response code and text, each on one line.
pub(crate) fn other(code: &[u8], text: &[u8]) -> Refusal {
    Refusal::Other {
        code: clean(code),
        text: clean(text),
    }
}

/// The refusal for a user with too many sessions from one address; and the words for the log.
pub(crate) fn full(protocol: Protocol, most: usize) -> (Refusal, String) {
    let text = format!(
        "Maximum number of connections from user+IP exceeded (mail_max_userip_connections={most})"
    );
    let code = protocol.descriptor().limit_code;
    (other(code, text.as_bytes()), format!("[LIMIT] {text}"))
}
