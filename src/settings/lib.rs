//! Every setting with its default, unit and range. This file holds the resolved form that the rest
//! of the program uses; nothing in it is still text that could be wrong.
//!
//! | module | what |
//! |---|---|
//! | `config` | the declaration of every setting; [`manual_page`] prints all |
//! | `schema` | what a declaration can say, and what it expands to: [`table`] |
//! | `grammar` | text to single values, and back: [`kinds`], [`address`], [`log_level`] |
//! | `loading` | [`load`]: a TOML file to [`Config`], or everything that is wrong with it; [`text_file`] |
//! | `listening` | the `[[listener]]` tables, the kinds of listeners, and each with its socket: [`bound_listener`] |
//! | `tier` | proxies, backends and tags: [`health`], [`network`], [`user_map`] |
//! | `proxy` | what only the mail proxy needs: [`mail`], [`mail_auth`], [`backend_tls`], the policy for TLS |
//! | [`files`] | the files that the settings name: passwords, aliases, pins, the state folder |
//! | `shared` | the configuration in force, which all threads read |
//! | [`mod@diff`] | what a reload would change, and whether it can |
//! | `in_force` | a configuration as rows, for operators |
//! | [`import`] | a Dovecot 2.3 configuration to a configuration file |
//!
//! The grammar is in docs/reference/configuration.md. Only [`network`] asks the system anything
//! (names, own addresses), and a caller can put something else in its place.

mod config;
pub mod diff;
pub mod files;
mod grammar;
pub mod import;
mod in_force;
mod listening;
mod loading;
mod proxy;
mod schema;
mod shared;
mod tier;

pub use grammar::{address, kinds, log_level};
pub use listening::bound_listener;
pub use loading::text_file;
pub use proxy::{backend_tls, mail, mail_auth};
pub use schema::table;
pub use tier::{health, network, user_map};

pub use config::{Config, key};
pub use diff::{Change, diff, diff_in_ring};
pub use grammar::backend_list::BackendList;
pub use grammar::ranges::address_range;
pub use grammar::written::place_text;
pub use homing_wire::health::CheckTls;
pub use import::import_dovecot;
pub use in_force::{InForce, in_force};
pub use listening::listener::MAX_LISTENERS;
pub use listening::listener_kind::{Clients, ListenerKind, Transport};
pub use listening::own_backends::OwnBackend;
pub use listening::role::{HandedSocket, UnderMaster};
pub use loading::admin_guess::guess_admin_addresses;
pub use loading::load::{
    Attempt, Loaded, attempt, certificates, listeners, load, load_for_check, load_with, parse, read,
};
pub use loading::problem::{Problem, describe_problems};
pub use loading::resolve::Sockets;
pub use loading::salvage::admin_address;
pub use loading::unknown::suggestion;
pub use loading::variables::{expand_variables, expands_variables};
pub use proxy::greeting::Greeting;
pub use proxy::tls_policy::{CertificateDemand, MinProtocol, SslOptions, TlsList, UsernameField};
pub use schema::reference::manual_page;
pub use shared::{ConfigCache, SharedConfig};
pub use tier::named_backends::MailService;
pub use tier::server_address::{FollowError, ServerAddress, ServerRole};
pub use tier::tags::TagSettings;

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use homing_core::user_hash::{Template, TemplateError};
use homing_mail::Protocol as MailProtocol;
use homing_mail::health_check::Protocol;
use homing_mail::routed::RoutedProtocol;
use homing_mail::sasl::Mechanism;
use homing_wire::identity::BackendId;
use homing_wire::tls::TlsPolicy;
use schema::value::{self, choice};

/// One backend of `director_mail_servers`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfiguredBackend {
    /// The backend's id; together with the tag it identifies the entry.
    pub id: BackendId,
    /// Host name it was configured by.
    pub name: Option<String>,
    /// Proxy tag, empty for none.
    pub tag: String,
    /// Virtual nodes on the hash ring; 100 at start.
    pub weight: u32,
}

value::choice! {
    /// What protects the records of a mail session after its TLS handshake.
    TlsRecords, "homing or rustls" {
        /// Homing's record layer.
        Homing = "homing",
        /// The library that has made the handshake.
        Rustls = "rustls",
    }
}

value::choice! {
    /// What a brute force attack on an account leads to.
    BruteForce, "report or slow" {
        /// The log, the metrics and `homing why` show it.
        Report = "report",
        /// Logins from new addresses also wait for their turn.
        Slow = "slow",
    }
}

value::choice! {
    /// When TLS with a backend begins.
    BackendTls, "auto, starttls, implicit or none" {
        /// With the first byte or by STARTTLS, as the port says.
        Auto = "auto",
        /// After the greeting, or the login fails.
        StartTls = "starttls",
        /// With the first byte.
        Implicit = "implicit",
        /// Never.
        None = "none",
    }
}

/// How backends are checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HealthCheck {
    /// The check's name in logs and tables.
    pub name: String,
    /// The protocol that is spoken.
    pub protocol: Protocol,
    /// The port that is probed.
    pub port: u16,
    /// The check's table, or that of its tag, names the port.
    pub has_port: bool,
    /// How the check uses TLS.
    pub tls: CheckTls,
    /// The certificate must be right.
    pub tls_verify: bool,
    /// The certificate only has to prove which backend has responded, so its dates do not count. No failover then
    /// follows from an expiry. Only default checks have this.
    pub tls_ignores_dates: bool,
    /// Authorities that the backend's certificate must come from. `None`: it is verified as for a login.
    pub tls_ca: Option<PathBuf>,
    /// The table has a login and no `tls`. So a backend gets the password without TLS only where logins do.
    pub tls_follows_logins: bool,
    /// How logins at the same backends judge certificates. `None`: the check needs nothing of that.
    pub tls_trust: Option<backend_tls::TrustSettings>,
    /// The name that the backend's certificate must have; `None`: the backend's host name, or its address.
    pub tls_name: Option<String>,
    /// The TLS policy of logins at the same backends.
    pub tls_policy: TlsPolicy,
    /// The certificate that logins show to the same backends.
    pub tls_certificate: Option<Certificate>,
    /// Whom to log in.
    pub user: Option<String>,
    /// Where the password is; there if `user` is.
    pub password_file: Option<PathBuf>,
    /// How to log in.
    pub mechanism: Mechanism,
    /// The time from one probe to the next. Whole seconds, at least 1.
    pub interval: Duration,
    /// How long a probe may take. Whole seconds, at least 1, at most `interval`.
    pub timeout: Duration,
    /// Successes in a row that make a bad backend good (1..).
    pub rise: u32,
    /// Failures in a row that make a backend bad (1..).
    pub fall: u32,
    /// This many of a hundred probes of a minute that fail make it bad too (1..=100).
    pub fall_share: u32,
    /// A backend that fails the check is taken down. Otherwise the failure is only logged and shown.
    pub failover: bool,
    /// Check only backends of this tag.
    pub tag: Option<String>,
    /// The check leaves out the backends of these tags. They have settings of their own, and so checks of their own.
    pub except_tags: BTreeSet<String>,
    /// Check only these backends; empty: all.
    pub backends: BTreeSet<BackendId>,
    /// Whether probes begin with a PROXY header. `None`: nobody has said so.
    pub haproxy: Option<bool>,
    /// Where probes come from; `None`: the system chooses.
    pub source: Option<IpAddr>,
}

/// Where a listener is. The keeper reads it in this form too, also one of an earlier version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ListenAddress {
    /// Unix stream socket.
    Unix(PathBuf),
    /// FIFO (only `Notify`).
    Fifo(PathBuf),
    /// TCP.
    Tcp(SocketAddr),
}

impl ListenAddress {
    /// Whether it is read, and nobody is accepted from it.
    pub fn is_fifo(&self) -> bool {
        matches!(self, ListenAddress::Fifo(_))
    }

    /// The path of a unix socket or FIFO.
    pub fn path(&self) -> Option<&Path> {
        match self {
            ListenAddress::Unix(path) | ListenAddress::Fifo(path) => Some(path),
            ListenAddress::Tcp(_) => None,
        }
    }

    /// Whether the two cannot be listened on at once.
    pub fn collides_with(&self, other: &ListenAddress) -> bool {
        match (self, other) {
            (ListenAddress::Tcp(a), ListenAddress::Tcp(b)) => {
                a.port() == b.port()
                    && a.is_ipv4() == b.is_ipv4()
                    && (a.ip() == b.ip() || a.ip().is_unspecified() || b.ip().is_unspecified())
            }
            _ => self.path() == other.path(),
        }
    }

    /// The address of a TCP socket.
    pub fn tcp(&self) -> Option<SocketAddr> {
        match self {
            ListenAddress::Tcp(address) => Some(*address),
            _ => None,
        }
    }
}

/// One listener of the settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    /// What the listener speaks.
    pub kind: ListenerKind,
    /// Where the listener is.
    pub place: ListenAddress,
    /// Permission bits of a unix socket or FIFO.
    pub mode: u32,
    /// Owner name or number of a unix socket or FIFO.
    pub owner: Option<String>,
    /// Group name or number of a unix socket or FIFO.
    pub group: Option<String>,
    /// Networks whose clients may connect over TCP; never empty for `Admin` and `Http` on TCP,
    /// empty elsewhere when anybody may.
    pub allow: Vec<IpNet>,
    /// Whether load balancers name their clients there.
    pub haproxy: Haproxy,
    /// Whether TLS begins with the first byte of mail clients; `None`: as the port says.
    pub ssl: Option<bool>,
    /// Whether mail clients are asked for a certificate.
    pub client_certificate: CertificateDemand,
    /// The listener's own `ssl_options`; `None`: the global ones.
    pub ssl_options: Option<SslOptions>,
    /// Backends of this listener alone; empty: those of the proxy.
    pub backends: Vec<OwnBackend>,
    /// The listener's own `mail_backend_haproxy`; `None`: that of the backend's tag, or the global one.
    pub mail_backend_haproxy: Option<bool>,
    /// Further headers for the auth server, each as `NAME: VALUE`.
    pub mail_auth_headers: Vec<String>,
}

impl Listener {
    /// A listener that anybody may connect to who has the rights, without anything special.
    pub fn new(kind: ListenerKind, place: ListenAddress, mode: u32) -> Listener {
        Listener {
            kind,
            place,
            mode,
            owner: None,
            group: None,
            allow: Vec::new(),
            haproxy: Haproxy::No,
            ssl: None,
            client_certificate: CertificateDemand::No,
            ssl_options: None,
            backends: Vec::new(),
            mail_backend_haproxy: None,
            mail_auth_headers: Vec::new(),
        }
    }
}

/// Whether connections from load balancers begin with a PROXY header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Haproxy {
    /// No connection begins with a PROXY header.
    No,
    /// Connections from `haproxy_trusted_networks` begin with a PROXY header.
    Named,
    /// As `Named`, and passwords may be sent on those connections in clear text.
    Secured,
}

/// Where a flush request goes. The texts may still hold `%i`, `%{ip}`, `%h`, `%{host}` (address
/// and name of the user's new backend) and `%%`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FlushUri {
    /// Unix socket; absolute, unless it begins with a variable.
    Unix(String),
    /// TCP host (name or address) and port.
    Tcp(String, u16),
    /// Program to run; absolute.
    Exec(String),
}

choice! {
    /// Which of Dovecot's services ends sessions.
    KickService, "auto, ipc, anvil or none" {
        /// Whichever is there.
        Auto = "auto",
        /// Dovecot 2.3's `ipc`.
        Ipc = "ipc",
        /// Dovecot 2.4's `anvil`.
        Anvil = "anvil",
        /// None: sessions are not ended.
        None = "none",
    }
}

/// A certificate and its key. For mail clients both may be patterns with `*`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Certificate {
    /// PEM file with the certificate, and those between it and the authority.
    pub cert: PathBuf,
    /// PEM file with its private key, without passphrase.
    pub key: PathBuf,
}

choice! {
    /// How threads wait for sockets.
    IoDriver, "auto, io_uring or epoll" {
        /// io_uring where the kernel has it and nobody denies it, else epoll.
        Auto = "auto",
        /// io_uring, or no start.
        IoUring = "io_uring",
        /// epoll, and no io_uring in the whole process.
        Epoll = "epoll",
    }
}

choice! {
    /// How a line of the log is written. A service of Dovecot's master writes what Dovecot's log process reads.
    LogFormat, "auto, plain, json or journal" {
        /// Fields for systemd's journal where standard error leads there, text elsewhere.
        Auto = "auto",
        /// Text.
        Plain = "plain",
        /// One JSON object a line.
        Json = "json",
        /// Fields for systemd's journal.
        Journal = "journal",
    }
}

/// PEM files of the ring's TLS. All absolute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RingTls {
    /// Our certificate chain.
    pub cert: PathBuf,
    /// The certificate's private key.
    pub key: PathBuf,
    /// Certificate authorities that the other proxies' certificates must come from.
    pub ca: PathBuf,
}

impl Config {
    /// Where backends listen for a protocol.
    pub fn backend_port(&self, protocol: MailProtocol) -> u16 {
        self.backend_port[protocol as usize]
    }

    /// Where backends listen for the clients of a listener with this address. `None`: nothing says so.
    pub fn routed_backend_port(
        &self,
        protocol: RoutedProtocol,
        listener: Option<SocketAddr>,
    ) -> Option<u16> {
        let set = match protocol {
            RoutedProtocol::Lmtp => self.lmtp_backend_port,
            RoutedProtocol::Doveadm => self.doveadm_backend_port,
            RoutedProtocol::QuotaStatus => self.quota_status_backend_port,
        };
        Some(set)
            .filter(|port| *port > 0)
            .or(listener.map(|it| it.port()))
    }

    /// `mail_backend_tls` for a backend at this port. [`BackendTls::Auto`] is left where the offer decides.
    // Each login asks, and this crate is compiled without optimisation.
    #[inline]
    pub fn backend_tls_at(&self, port: u16) -> BackendTls {
        match self.mail_backend_tls {
            BackendTls::Auto if mail::is_tls_port(port) => BackendTls::Implicit,
            chosen => chosen,
        }
    }

    /// `director_username_hash`, with the variables of this process's environment.
    pub fn username_template(&self) -> Result<Template, TemplateError> {
        let environment = |name: &str| Some(std::env::var_os(name)?.into_encoded_bytes());
        Template::parse(&self.director_username_hash, &environment)
    }

    /// Whether `ann` may mean `ann@example.org`, and the two would get different backends by this `template`.
    pub fn has_ambiguous_names(&self, template: &Template) -> bool {
        self.auth_default_domain.is_empty()
            && !self.distinct_domainless_names
            && template.hashes_domain()
    }

    /// Whether the proxies are known by name.
    pub fn has_named_proxies(&self) -> bool {
        !self.proxy_names.is_empty()
    }

    /// Whether there are certificates or a secret for TLS between proxies.
    pub fn has_ring_tls(&self) -> bool {
        self.ring_tls().is_some() || self.director_ring_secret_file.is_some()
    }

    /// Whether proxies without TLS are refused, where this one has TLS.
    pub fn requires_ring_tls(&self) -> bool {
        self.director_ring_tls_required || self.has_named_proxies()
    }

    /// The certificate files for TLS between proxies, if there are any.
    pub fn ring_tls(&self) -> Option<RingTls> {
        Some(RingTls {
            cert: self.director_ring_tls_cert.clone()?,
            key: (self.director_ring_tls_key.clone()).or(self.director_ring_tls_cert.clone())?,
            ca: self.director_ring_tls_ca.clone()?,
        })
    }

    /// Whether all connections of this process to other proxies have TLS.
    pub fn has_encrypted_ring(&self) -> bool {
        self.director_ring_secret_file.is_some()
            || self.ring_tls().is_some() && self.director_ring_tls_required
    }

    /// The files for HTTP over TCP; `None`: it is plain.
    pub fn http_tls(&self) -> Option<Certificate> {
        Some(Certificate {
            cert: self.http_tls_cert.clone()?,
            key: self.http_tls_key.clone().or(self.http_tls_cert.clone())?,
        })
    }

    /// The certificates for mail clients, each with its key. Empty: Homing signs one itself.
    pub fn server_certificates(&self) -> Vec<Certificate> {
        let certs = self.ssl_server_cert_file.iter().cloned();
        let keys = match self.ssl_server_key_file.is_empty() {
            true => &self.ssl_server_cert_file,
            false => &self.ssl_server_key_file,
        };
        let pairs = certs.zip(keys.iter().cloned());
        pairs.map(|(cert, key)| Certificate { cert, key }).collect()
    }

    /// Takes relative paths of auth's sockets from `base_dir`.
    fn anchor_auth_paths(&mut self) {
        self.auth_login_path = self.base_dir.join(&self.auth_login_path);
        self.auth_userdb_path = self.base_dir.join(&self.auth_userdb_path);
    }

    /// The new settings, as a process has them that was started with `old`.
    pub fn in_place_of(mut self, old: &Config) -> Config {
        self.move_to(&old.base_dir);
        self.keep_fixed(old);
        if let Some(user_map::UserMapSource::Socketmap(map)) = &mut self.user_map
            && let user_map::SocketmapAddress::Tcp(server) = &mut map.address
            && let Some(running) = old.socketmap_server()
        {
            server.continue_from(running);
        }
        // Logins go on to the ports that they have.
        if self.has_usual_checks {
            let has_names = self.has_named_backends();
            health::add_usual(&mut self, has_names);
        }
        self
    }

    /// Takes another `base_dir`, with everything that is in it.
    pub fn move_to(&mut self, base_dir: &Path) {
        let old = std::mem::replace(&mut self.base_dir, base_dir.to_owned());
        let moved = |path: &Path| Some(base_dir.join(path.strip_prefix(&old).ok()?));
        for path in [&mut self.auth_login_path, &mut self.auth_userdb_path] {
            if let Some(moved) = moved(path) {
                *path = moved;
            }
        }
        if let Some(FlushUri::Unix(path) | FlushUri::Exec(path)) = &mut self.director_flush_socket
            && let Some(moved) = moved(Path::new(path))
        {
            *path = moved.display().to_string();
        }
    }
}

impl Default for Config {
    fn default() -> Config {
        let mut config = Config::unresolved();
        config.anchor_auth_paths();
        config
    }
}
