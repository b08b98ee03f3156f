//! What can be driven, and how it is written on the command line.

use std::path::{Path, PathBuf};

use serde::{Serialize, Serializer, ser::SerializeStruct};

/// What is driven.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// A director's login socket: auth client protocol, an auth server is needed behind it.
    Login(PathBuf),
    /// A director's userdb socket: `PASS` lookups of LMTP and doveadm.
    Userdb(PathBuf),
    /// A director's authreply socket: it is sent auth's replies and adds the host; no auth needed.
    Authreply(PathBuf),
    /// A mail server or proxy: whole sessions.
    Mail(MailTarget),
    /// A mail server or proxy: deliveries.
    Delivery(MailTarget<DeliveryProtocol>),
}

/// A mail server or proxy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MailTarget<P = MailProtocol> {
    /// The protocol that is spoken.
    pub protocol: P,
    /// Whether and when TLS begins.
    pub security: Security,
    /// Name or address.
    pub host: String,
    /// TCP port.
    pub port: u16,
}

impl<P> MailTarget<P> {
    pub(crate) fn address(&self) -> String {
        match self.host.contains(':') {
            true => format!("[{}]:{}", self.host, self.port),
            false => format!("{}:{}", self.host, self.port),
        }
    }
}

/// How mail is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeliveryProtocol {
    /// As an MTA delivers it.
    Lmtp,
    /// As a mail client sends it, after a login.
    Submission,
}

/// What is spoken in a mail session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MailProtocol {
    /// IMAP4rev1.
    Imap,
    /// POP3.
    Pop3,
}

/// How a mail session is secured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Security {
    /// No TLS.
    Plain,
    /// TLS from the first byte.
    Tls,
    /// `STARTTLS` or `STLS` before the login.
    StartTls,
}

const RIGHT: &str = "expected imap:HOST:PORT, pop3:, lmtp: or submission:, each with TLS as in imaps: or \
                     imap-starttls:; or login:PATH, userdb:PATH or authreply:PATH";

impl Target {
    /// The kind, as on the command line.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Login(_) => "login",
            Self::Userdb(_) => "userdb",
            Self::Authreply(_) => "authreply",
            Self::Mail(mail) => match (mail.protocol, mail.security) {
                (MailProtocol::Imap, Security::Plain) => "imap",
                (MailProtocol::Imap, Security::Tls) => "imaps",
                (MailProtocol::Imap, Security::StartTls) => "imap-starttls",
                (MailProtocol::Pop3, Security::Plain) => "pop3",
                (MailProtocol::Pop3, Security::Tls) => "pop3s",
                (MailProtocol::Pop3, Security::StartTls) => "pop3-starttls",
            },
            Self::Delivery(mail) => match (mail.protocol, mail.security) {
                (DeliveryProtocol::Lmtp, Security::Plain) => "lmtp",
                (DeliveryProtocol::Lmtp, Security::Tls) => "lmtps",
                (DeliveryProtocol::Lmtp, Security::StartTls) => "lmtp-starttls",
                (DeliveryProtocol::Submission, Security::Plain) => "submission",
                (DeliveryProtocol::Submission, Security::Tls) => "submissions",
                (DeliveryProtocol::Submission, Security::StartTls) => "submission-starttls",
            },
        }
    }

    /// Where the target is.
    pub fn address(&self) -> String {
        match self {
            Self::Mail(mail) => mail.address(),
            Self::Delivery(mail) => mail.address(),
            Self::Login(path) | Self::Userdb(path) | Self::Authreply(path) => {
                path.display().to_string()
            }
        }
    }

    /// The socket in the file system, for kinds that have one.
    pub fn path(&self) -> Option<&Path> {
        match self {
            Self::Login(path) | Self::Userdb(path) | Self::Authreply(path) => Some(path),
            Self::Mail(_) | Self::Delivery(_) => None,
        }
    }

    /// How its connections are secured. `None`: it is a director's socket.
    pub(crate) fn security(&self) -> Option<Security> {
        match self {
            Self::Mail(mail) => Some(mail.security),
            Self::Delivery(mail) => Some(mail.security),
            Self::Login(_) | Self::Userdb(_) | Self::Authreply(_) => None,
        }
    }
}

impl Serialize for Target {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let mut fields = to.serialize_struct("Target", 2)?;
        fields.serialize_field("kind", self.kind())?;
        fields.serialize_field("address", &self.address())?;
        fields.end()
    }
}

impl std::str::FromStr for Target {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (kind, rest) = text.split_once(':').ok_or(RIGHT)?;
        if rest.is_empty() {
            return Err(format!("the address is empty; {RIGHT}"));
        }
        let (protocol, security) = match (kind.strip_suffix("-starttls"), kind.strip_suffix('s')) {
            (Some(protocol), _) => (protocol, Security::StartTls),
            (_, Some(protocol)) => (protocol, Security::Tls),
            (None, None) => (kind, Security::Plain),
        };
        match (protocol, security) {
            ("login", Security::Plain) => Ok(Self::Login(rest.into())),
            ("userdb", Security::Plain) => Ok(Self::Userdb(rest.into())),
            ("authreply", Security::Plain) => Ok(Self::Authreply(rest.into())),
            ("imap", _) => mail(MailProtocol::Imap, security, rest).map(Self::Mail),
            ("pop3", _) => mail(MailProtocol::Pop3, security, rest).map(Self::Mail),
            ("lmtp", _) => mail(DeliveryProtocol::Lmtp, security, rest).map(Self::Delivery),
            ("submission", _) => {
                mail(DeliveryProtocol::Submission, security, rest).map(Self::Delivery)
            }
            _ => Err(format!("unknown kind of target \"{kind}\"; {RIGHT}")),
        }
    }
}

fn mail<P>(protocol: P, security: Security, address: &str) -> Result<MailTarget<P>, String> {
    let (host, port) = address
        .rsplit_once(':')
        .ok_or_else(|| format!("\"{address}\" has no port; {RIGHT}"))?;
    let port = port
        .parse()
        .ok()
        .filter(|port| *port > 0)
        .ok_or_else(|| format!("\"{port}\" is no TCP port; {RIGHT}"))?;
    let bare = host.strip_prefix('[').and_then(|h| h.strip_suffix(']'));
    let host = bare.unwrap_or(host);
    if host.is_empty() {
        return Err(format!("the host is empty; {RIGHT}"));
    }
    Ok(MailTarget {
        protocol,
        security,
        host: host.to_owned(),
        port,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets_are_read() {
        assert_eq!("login:/a:b".parse(), Ok(Target::Login("/a:b".into())));
        let kinds = "imap imaps imap-starttls pop3 pop3s pop3-starttls lmtp lmtps lmtp-starttls submission submissions \
                     submission-starttls";
        for kind in kinds.split(' ') {
            let target: Target = format!("{kind}:[::1]:143").parse().unwrap();
            assert_eq!(
                (target.kind(), target.address().as_str()),
                (kind, "[::1]:143")
            );
        }
        for (text, part) in [
            ("login:", "empty"),
            ("smtp:/a", "unknown kind"),
            ("logins:/a", "unknown kind"),
            ("imap:localhost", "no port"),
            ("imap::143", "host is empty"),
            ("imap:a:0", "no TCP port"),
        ] {
            let error = text.parse::<Target>().unwrap_err();
            assert!(error.contains(part), "{text}: {error}");
        }
    }
}
