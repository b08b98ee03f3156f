//! The service that checks the passwords of clients, with what was read from its files.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;

use homing_mail::{Secret, nginx};

use crate::backend::link::BackendLink;
use homing_dial::backend::system_authorities;
use homing_os::io::UnixAddress;
use homing_settings::Config;
use homing_settings::files::SetupError;
use homing_settings::mail_auth::{AuthServer, AuthServerAddress, MailAuth};
use homing_tls::trust::read_secret;
use homing_tls::{Tls, TlsError};
use homing_wire::secret_file;

/// Most bytes of extra headers: servers take no more.
const MAX_HEADERS: usize = 8192;

/// Who is asked whether a password is right.
#[derive(Clone)]
pub enum PasswordCheck {
    /// Only the backend checks passwords.
    Backend,
    /// Dovecot's auth.
    Dovecot(UnixAddress),
    /// A server that speaks as those of nginx's mail module.
    Server(Arc<Server>),
}

/// An auth server.
pub struct Server {
    pub(crate) address: AuthServer,
    /// Further headers for requests to the server.
    headers: Secret,
}

impl PasswordCheck {
    /// Where the service listens. `None`: on TCP, or there is no service.
    pub(crate) fn unix_socket(&self) -> Option<UnixAddress> {
        match self {
            PasswordCheck::Backend => None,
            PasswordCheck::Dovecot(address) => Some(address.clone()),
            PasswordCheck::Server(server) => match &server.address.place {
                AuthServerAddress::Unix(path) => UnixAddress::new(path),
                AuthServerAddress::Tcp { .. } => None,
            },
        }
    }

    /// # Errors
    /// A path is too long, the system has no authorities, or the file of headers cannot be used.
    pub(crate) fn of(config: &Config) -> Result<PasswordCheck, SetupError> {
        Ok(match &config.mail_auth {
            MailAuth::Backend => PasswordCheck::Backend,
            MailAuth::Dovecot => {
                let path = &config.auth_login_path;
                let too_long = || SetupError::PathTooLong(path.clone());
                PasswordCheck::Dovecot(UnixAddress::new(path).ok_or_else(too_long)?)
            }
            MailAuth::Server(server) => {
                let has_tls = matches!(server.place, AuthServerAddress::Tcp { tls: true, .. });
                if has_tls && !config.names_ca() {
                    system_authorities().map_err(|error| SetupError::AuthServer(error.into()))?;
                }
                PasswordCheck::Server(Arc::new(Server {
                    address: server.clone(),
                    headers: headers(config.mail_auth_header_file.as_deref())?,
                }))
            }
        })
    }

    /// The extra headers for an auth server at a listener that has `own` ones.
    pub(crate) fn headers_with(&self, own: &[String]) -> Secret {
        match self {
            PasswordCheck::Server(server) => nginx::merge_headers(&server.headers, own),
            _ => Secret::default(),
        }
    }

    /// Whether somebody else than the backend is asked first.
    pub(crate) fn is_asked(&self) -> bool {
        !matches!(self, PasswordCheck::Backend)
    }
}

fn headers(file: Option<&Path>) -> Result<Secret, SetupError> {
    let Some(file) = file else {
        return Ok(Secret::default());
    };
    let key = "mail_auth_header_file";
    let fault = |what: String| SetupError::file(key, file, what);
    let text = read_secret(file).map_err(|error| SetupError::file(key, file, error))?;
    let headers = nginx::headers(&text).map_err(fault)?;
    if headers.is_empty() && secret_file::lines(&text).next().is_some() {
        return Err(fault(
            "it has only comments: add a header, as X-Auth-Key: SECRET".to_owned(),
        ));
    }
    if headers.len() > MAX_HEADERS {
        return Err(fault(format!(
            "its headers are longer than {MAX_HEADERS} bytes"
        )));
    }
    Ok(headers)
}

impl Server {
    /// TLS with it at `ip`, by a certificate from a CA. No pin or exception for backends applies.
    ///
    /// # Errors
    /// Its name is none that a certificate can have.
    pub(crate) fn tls(&self, ip: IpAddr, link: &BackendLink) -> Result<Tls, TlsError> {
        let config = Arc::clone(&link.trust().by_authorities().config);
        Tls::client(config, ip, Some(&self.address.host))
    }

    /// The server's present addresses. Empty: it has a unix socket.
    pub(crate) fn tcp_addresses(&self) -> Vec<SocketAddr> {
        match &self.address.place {
            AuthServerAddress::Tcp { server, .. } => server.addresses().to_vec(),
            AuthServerAddress::Unix(_) => Vec::new(),
        }
    }
}
