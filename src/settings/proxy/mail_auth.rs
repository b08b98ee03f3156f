//! `mail_auth`: who checks the passwords of mail clients at Homing itself.

use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;

use http::Uri;

use crate::grammar::address::warn_if_unusual;
use crate::grammar::kinds;
use crate::listening::listener::MAX_SOCKET_PATH;
use crate::loading::document::Document;
use crate::loading::problem::Problems;
use crate::schema::value::InvalidValue;
use crate::tier::network::Network;
use crate::{Config, ServerAddress, key};

const KEY: &str = key::mail_auth.name;
const ACCEPTED: &str =
    "backend, dovecot, or an auth server as https://auth.example.org/mail or unix:/run/auth.sock";

/// Who checks the passwords of clients.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum MailAuth {
    /// The backend alone.
    #[default]
    Backend,
    /// Dovecot's auth, at `auth_login_path`.
    Dovecot,
    /// A server that speaks as those of nginx's mail module.
    Server(AuthServer),
}

/// An auth server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthServer {
    /// For messages: as it was written, but [`without_query`].
    pub url: String,
    /// Where the server is.
    pub place: AuthServerAddress,
    /// For the server's `Host` header, and its certificate.
    pub host: String,
    /// Path and query. The query may be a key, so this is for the request alone.
    pub path: String,
}

/// Where an auth server listens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuthServerAddress {
    /// A unix socket; absolute.
    Unix(PathBuf),
    /// A host and a port.
    Tcp {
        /// The server's present addresses.
        server: ServerAddress,
        /// Whether the server speaks TLS.
        tls: bool,
    },
}

impl fmt::Display for MailAuth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            MailAuth::Backend => "backend",
            MailAuth::Dovecot => "dovecot",
            MailAuth::Server(server) => &server.url,
        })
    }
}

/// A URL or a path as the log and commands may show it. Sites put the auth server's key into the query.
pub fn without_query(url: &str) -> String {
    // A query may begin with `&` by mistake.
    match url.find(['?', '&', '#']) {
        Some(at) => format!("{}...", &url[..=at]),
        None => url.to_owned(),
    }
}

impl MailAuth {
    /// The query in the URL of an auth server. It may be a secret.
    pub fn query(&self) -> Option<&str> {
        match self {
            MailAuth::Server(server) => Some(server.path.split_once('?')?.1),
            MailAuth::Backend | MailAuth::Dovecot => None,
        }
    }

    /// Looks up the host name of an auth server.
    pub(crate) fn of(
        document: &Document,
        config: &Config,
        network: &dyn Network,
        problems: &mut Problems<'_>,
    ) -> MailAuth {
        let text = document.text(key::mail_auth);
        let at = document.place(key::mail_auth);
        match text.to_ascii_lowercase().as_str() {
            "backend" => return MailAuth::Backend,
            "dovecot" => return MailAuth::Dovecot,
            _ => {}
        }
        let Ok(auth) = server(text).map_err(|it| problems.error(at, KEY, it.what, ACCEPTED)) else {
            return MailAuth::Backend;
        };
        if let AuthServerAddress::Tcp { server, tls } = &auth.place {
            let host = server.host();
            warn_if_unusual(host, at, KEY, problems);
            let ips = match host.parse() {
                Ok(ip) => vec![ip],
                Err(_) => network.addresses(host).unwrap_or_else(|error| {
                    let what = format!("'{host}' is not found: {error}");
                    problems.bearable(at, KEY, what, "a name that can be looked up");
                    Vec::new()
                }),
            };
            let is_here = |ip: &IpAddr| is_on_this_machine(*ip, network);
            if !*tls && config.mail_auth_tls_required && !ips.iter().all(is_here) {
                let what = "Passwords would cross the network in clear text";
                let accepted = "https://, or mail_auth_tls_required = false";
                problems.error(at, KEY, what, accepted);
            }
            server.set(&ips);
        }
        MailAuth::Server(auth)
    }
}

/// Whether passwords reach this address without crossing the network.
pub(crate) fn is_on_this_machine(ip: IpAddr, network: &dyn Network) -> bool {
    ip.is_loopback() || network.is_local(ip)
}

/// The server of this address. Its host is not looked up yet.
fn server(text: &str) -> Result<AuthServer, InvalidValue> {
    let server = |place, host: &str, path: &str| AuthServer {
        url: without_query(text),
        place,
        host: host.to_owned(),
        path: path.to_owned(),
    };
    if let Some(place) = text.strip_prefix("unix:") {
        // As nginx writes it: unix:SOCKET:PATH.
        let (socket, path) = place.split_once(':').unwrap_or((place, "/"));
        if !socket.starts_with('/') {
            return Err(format!("'{}' is not an absolute path", without_query(socket)).into());
        }
        if socket.len() > MAX_SOCKET_PATH {
            let socket = without_query(socket);
            return Err(format!("The path {socket} has more than {MAX_SOCKET_PATH} bytes").into());
        }
        if !path.starts_with('/') || path.parse::<Uri>().is_err() {
            return Err(format!("'{}' is not a valid URL path", without_query(path)).into());
        }
        let place = AuthServerAddress::Unix(socket.into());
        return Ok(server(place, "localhost", path));
    }
    let has_user = || InvalidValue::from("An auth server's address has no user");
    let unknown = || match without_query(text) {
        // A password may stand before it.
        shown if shown.contains('@') => has_user(),
        shown => InvalidValue::from(format!("Unknown value '{shown}'")),
    };
    let uri: Uri = text.parse().map_err(|_| unknown())?;
    let tls = match uri.scheme_str() {
        Some("https") => true,
        Some("http") => false,
        _ => return Err(unknown()),
    };
    let authority = uri.authority().ok_or_else(unknown)?;
    if authority.as_str().contains('@') {
        return Err(has_user());
    }
    let host = authority.host().trim_matches(['[', ']']);
    if host.is_empty() {
        return Err(unknown());
    }
    // The library takes a port that is out of range for none.
    let port = match authority.as_str()[authority.host().len()..].strip_prefix(':') {
        Some(port) if !port.is_empty() => kinds::port(port)?,
        _ if tls => 443,
        _ => 80,
    };
    let path = uri.path_and_query().map_or("/", |path| path.as_str());
    let place = AuthServerAddress::Tcp {
        server: ServerAddress::new(host, port, &[]),
        tls,
    };
    Ok(server(place, host, path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_sent_and_never_shown() {
        let found = server("https://auth.example.org/mail?key=sesame").unwrap();
        assert_eq!(found.path, "/mail?key=sesame");
        let auth = MailAuth::Server(found);
        assert_eq!(auth.to_string(), "https://auth.example.org/mail?...");
        for mistake in [
            "htps://auth.example.org/mail?key=sesame",
            "htps://homing:sesame@auth.example.org/mail",
            "https://homing:sesame@auth.example.org/mail",
            "https://auth.example.org/mail?key=open sesame",
            "unix:/run/auth:mail?key=sesame",
            "unix:auth?key=sesame",
            "https://auth.example.org:99999/mail?key=sesame",
            "htps://auth.example.org/mail&key=sesame",
        ] {
            let error = server(mistake).unwrap_err().what;
            assert!(!error.contains("sesame"), "{error}");
        }
    }
}
