//! The service that checks the passwords of mail readers, in the form that threads need.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use homing_mail::{Secret, nginx};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection};
use zeroize::Zeroizing;

use super::backend_link::{BackendLink, public};
use homing_net::io::UnixAddress;
use homing_settings::mail_auth::{AuthServerAddress, MailAuth};
use homing_settings::{Config, text_file};

/// Longest file of headers: servers take no more.
const MAX_HEADERS: u64 = 4096;

/// See the module.
#[derive(Clone)]
pub enum PasswordCheck {
    /// The backend alone.
    Backend,
    /// Dovecot's auth.
    Dovecot(UnixAddress),
    /// A server that speaks as those of nginx's mail module.
    Server(Server),
}

impl std::fmt::Debug for PasswordCheck {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            PasswordCheck::Backend => f.write_str("Backend"),
            PasswordCheck::Dovecot(address) => write!(f, "Dovecot({})", address.path().display()),
            PasswordCheck::Server(server) => write!(f, "Server({})", server.url),
        }
    }
}

/// An auth server.
#[derive(Clone)]
pub struct Server {
    /// For the log.
    pub(super) url: String,
    pub(super) host: String,
    pub(super) path: String,
    /// Further headers for it.
    pub(super) headers: Arc<Secret>,
    pub(super) place: ServerAddress,
    /// For TLS by the system's authorities. `None`: there is no TLS, or the settings name authorities.
    client: Option<Arc<ClientConfig>>,
}

/// Where an auth server is.
#[derive(Clone)]
pub(super) enum ServerAddress {
    Unix(UnixAddress),
    Tcp {
        addresses: Vec<SocketAddr>,
        tls: bool,
    },
}

impl PasswordCheck {
    /// That of these settings. `link`: by which authorities certificates are right, if the settings name any.
    ///
    /// # Errors
    /// A path is too long, the system has no authorities, or the file of headers cannot be used.
    pub(super) fn of(settings: &Config, link: &BackendLink) -> Result<PasswordCheck, String> {
        let address = |path: &Path| {
            UnixAddress::new(path).ok_or_else(|| format!("{} is too long", path.display()))
        };
        Ok(match &settings.mail_auth {
            MailAuth::Backend => PasswordCheck::Backend,
            MailAuth::Dovecot => PasswordCheck::Dovecot(address(&settings.auth_login_path)?),
            MailAuth::Server(server) => {
                let place = match &server.place {
                    AuthServerAddress::Unix(path) => ServerAddress::Unix(address(path)?),
                    AuthServerAddress::Tcp { addresses, tls } => ServerAddress::Tcp {
                        addresses: addresses.clone(),
                        tls: *tls,
                    },
                };
                let needs_public =
                    matches!(place, ServerAddress::Tcp { tls: true, .. }) && !link.verifies();
                let client = needs_public.then(public).transpose();
                PasswordCheck::Server(Server {
                    url: server.url.clone(),
                    host: server.host.clone(),
                    path: server.path.clone(),
                    headers: Arc::new(headers(settings.mail_auth_header_file.as_deref())?),
                    place,
                    client: client.map_err(|what| format!("mail_auth: {what}"))?,
                })
            }
        })
    }

    /// Whether somebody else than the backend is asked first.
    pub(super) fn is_asked(&self) -> bool {
        !matches!(self, PasswordCheck::Backend)
    }
}

fn headers(file: Option<&Path>) -> Result<Secret, String> {
    let Some(file) = file else {
        return Ok(Secret::default());
    };
    let fault = |what: String| format!("mail_auth_header_file {}: {what}", file.display());
    let text = text_file::read(file, MAX_HEADERS).map_err(|what| fault(format!("it {what}")))?;
    nginx::headers(&Zeroizing::new(text)).map_err(fault)
}

impl Server {
    /// TLS with it, by a certificate that is right.
    ///
    /// # Errors
    /// Its name is none that a certificate can have.
    pub(super) fn tls(&self, link: &BackendLink) -> Result<ClientConnection, String> {
        let client = match &self.client {
            Some(client) => Arc::clone(client),
            None => link.client(),
        };
        let name = ServerName::try_from(self.host.clone())
            .map_err(|_| format!("'{}' is no name that a certificate can have", self.host))?;
        ClientConnection::new(client, name).map_err(|error| error.to_string())
    }
}
