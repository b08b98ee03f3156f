//! What the threads of the mail proxy need of the settings.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use homing_mail::Protocol;
use homing_mail::dialogue::reader::Offer;
use homing_mail::features::Features;
use homing_mail::name::{Aliases, Rules};
use homing_mail::sasl::Mechanism;
use homing_mail::session::Policy;
use ipnet::IpNet;
use jiff::tz::TimeZone;
use parking_lot::Mutex;

use super::backend_link::BackendLink;
use super::origin::Rights;
use super::own_certificate::own_certificate;
use super::password_check::PasswordCheck;
use super::penalties::SharedPenalties;
use super::pool::{Group, ListenerSpec, Pool};
use super::secured::{self, Secured};
use super::tls::{self, Certificates};
use crate::session_limit::{SessionLimit, mail_sessions};
use homing_net::clock;
use homing_net::io::UnixAddress;
use homing_net::key_exchange::ServerConfigs;
use homing_settings::mail::serves_mail;
use homing_settings::{Certificate, Haproxy, ListenAddress, text_file};

/// From the connect to the login, as in Dovecot.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(180);
/// From the password to the backend's answer, all tries together, as in Dovecot.
const BACKEND_TIMEOUT: Duration = Duration::from_secs(30);
/// More tries at a backend, as in Dovecot.
const RECONNECTS: u8 = 3;
/// Longest file of aliases: some millions of them.
const MAX_ALIASES: u64 = 256 << 20;

/// See the module.
pub struct Config {
    server: ServerConfigs,
    pub(super) certificates: Arc<Certificates>,
    /// Where they are; empty: Homing has signed one itself.
    pub(super) files: Vec<Certificate>,
    /// To backends.
    pub(super) link: Arc<BackendLink>,
    pub(super) password_check: PasswordCheck,
    /// Ways to log in in addition to `PLAIN` and `LOGIN`, as the service that checks passwords offers them.
    pub(super) passed: Vec<Mechanism>,
    pub(super) names: Rules,
    pub(super) secured: Arc<Secured>,
    pub(super) penalties: Arc<SharedPenalties>,
    pub(super) shutdown_timeout: Duration,
    /// Most connections of readers at a time.
    pub(super) limit: SessionLimit,
    /// Where backends listen, in the order of [`Protocol::ALL`].
    ports: [u16; Protocol::ALL.len()],
    time_zone: TimeZone,
    /// Our name in SMTP.
    host: String,
    /// Those of listeners that have their own, by the listener's address.
    pools: BTreeMap<SocketAddr, Arc<Pool>>,
    /// What all backends in service offer.
    offers: BTreeMap<Group, Common>,
    /// Which listeners have load balancers in front.
    haproxy: Vec<(SocketAddr, Haproxy)>,
    /// Where the port does not say whether TLS begins with the first byte.
    ssl: BTreeMap<SocketAddr, bool>,
    pub(super) most_sessions: usize,
    /// A reader that no backend can log in now is closed without an answer.
    pub(super) closes_on_failure: bool,
    pub(super) balancers: Arc<Balancers>,
    pub(super) rights: Arc<Rights>,
}

/// Load balancers whose faults are named in the log, once each.
const NAMED: usize = 64;

/// Load balancers, as far as they name their clients.
#[derive(Debug)]
pub struct Balancers {
    /// Where they are.
    pub networks: Vec<IpNet>,
    /// How long they may take for it, nanoseconds.
    pub timeout: u64,
    /// Those that the log has named.
    named: Mutex<BTreeSet<IpAddr>>,
}

impl Balancers {
    fn of(settings: &homing_settings::Config) -> Balancers {
        Balancers {
            networks: settings.haproxy_trusted_networks.clone(),
            timeout: clock::nanos(settings.haproxy_timeout),
            named: Mutex::default(),
        }
    }

    /// Whether the log has not named this one yet. It does not do its part.
    pub fn is_news(&self, balancer: IpAddr) -> bool {
        let mut named = self.named.lock();
        named.len() < NAMED && named.insert(balancer)
    }
}

/// The listeners that take PROXY headers.
fn haproxy(settings: &homing_settings::Config) -> Vec<(SocketAddr, Haproxy)> {
    let listeners = settings.listeners.iter();
    let listeners = listeners.filter(|it| it.haproxy != Haproxy::No);
    listeners
        .filter_map(|it| match it.place {
            ListenAddress::Tcp(address) => Some((address, it.haproxy)),
            _ => None,
        })
        .collect()
}

/// The listeners whose settings say how TLS begins.
fn ssl(settings: &homing_settings::Config) -> BTreeMap<SocketAddr, bool> {
    let listeners = settings.listeners.iter();
    let chosen = listeners.filter_map(|it| match it.place {
        ListenAddress::Tcp(address) => Some((address, it.ssl?)),
        _ => None,
    });
    chosen.collect()
}

/// What all backends in service offer, of what readers are told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Common {
    /// Those that Homing cannot translate.
    pub mechanisms: Vec<Mechanism>,
    pub features: Features,
}

/// What a listener serves.
pub(super) struct Service {
    pub policy: Arc<Policy>,
    /// Where all readers have connected to; `None`: the listener has several addresses.
    pub local: Option<SocketAddr>,
    /// TLS begins with the first byte.
    pub implicit_tls: bool,
    pub backend_port: u16,
    /// The listener's own backends; `None`: those of the director.
    pub pool: Option<Arc<Pool>>,
    /// For readers.
    pub server: ServerConfigs,
    /// To backends.
    pub link: Arc<BackendLink>,
    /// Who checks passwords.
    pub password_check: PasswordCheck,
    /// Most sessions of a user from one address; 0: any number.
    pub most_sessions: usize,
    /// The system's, read at the start: a mail thread reads no file.
    pub time_zone: TimeZone,
    pub haproxy: Haproxy,
    pub balancers: Arc<Balancers>,
    pub rights: Arc<Rights>,
}

impl Service {
    /// Whether a connection from this address begins with a PROXY header.
    pub fn is_balancer(&self, ip: IpAddr) -> bool {
        let ip = ip.to_canonical();
        let mut networks = self.balancers.networks.iter();
        self.haproxy != Haproxy::No && networks.any(|it| it.contains(&ip))
    }

    /// Which auth service makes the timestamps of greetings. `None`: readers cannot use APOP.
    pub fn apop(&self) -> Option<&UnixAddress> {
        let is_offered = self.policy.protocol == Protocol::Pop3
            && self.policy.offer.mechanisms.contains(&Mechanism::APOP);
        match &self.password_check {
            PasswordCheck::Dovecot(address) if is_offered => Some(address),
            _ => None,
        }
    }
}

/// What a reload changes.
#[derive(Clone, Debug)]
pub struct LiveMailSettings {
    /// Which names are one mailbox.
    pub names: Rules,
    /// Backends that may do without TLS though they have had it.
    pub plain: Vec<IpAddr>,
    /// Networks whose readers never wait longer than others.
    pub unlimited: Vec<IpNet>,
    /// How backends are reached.
    pub link: Arc<BackendLink>,
    /// Who checks passwords.
    pub password_check: PasswordCheck,
    /// How long sessions may go on when the process is to end.
    pub shutdown_timeout: Duration,
    /// Load balancers.
    pub balancers: Arc<Balancers>,
    /// Which networks may do more than others.
    pub rights: Arc<Rights>,
    /// Most sessions of a user from one address; 0: any number.
    pub most_sessions: usize,
    /// A reader that no backend can log in now is closed without an answer.
    pub closes_on_failure: bool,
}

impl LiveMailSettings {
    /// From the settings.
    ///
    /// # Errors
    /// As [`names`], or as [`link`]; or who checks passwords cannot be asked.
    pub fn of(settings: &homing_settings::Config) -> Result<LiveMailSettings, String> {
        let link = link(settings)?;
        Ok(LiveMailSettings {
            names: names(settings)?,
            plain: settings.mail_backends_without_tls.clone(),
            unlimited: settings.mail_unlimited_networks.clone(),
            password_check: PasswordCheck::of(settings, &link)?,
            link: Arc::new(link),
            shutdown_timeout: settings.shutdown_timeout,
            balancers: Arc::new(Balancers::of(settings)),
            rights: Arc::new(Rights::of(settings)),
            most_sessions: settings.mail_max_userip_connections,
            closes_on_failure: settings.mail_close_on_failure,
        })
    }
}

/// Networks that are never banned: a ban would be one of all clients behind an address.
pub(super) fn trusted(unlimited: &[IpNet], balancers: &Balancers, rights: &Rights) -> Vec<IpNet> {
    [unlimited, &balancers.networks, &rights.naming].concat()
}

/// How backends are reached.
///
/// # Errors
/// A file with authorities cannot be used: which, and why.
pub fn link(settings: &homing_settings::Config) -> Result<BackendLink, String> {
    match serves_mail(settings) {
        true => BackendLink::of(settings),
        false => BackendLink::of(&homing_settings::Config::default()),
    }
}

/// Where the list of backends that have had TLS is kept for the next start. `None`: nowhere, or nobody needs it.
pub fn tls_list(settings: &homing_settings::Config) -> Option<PathBuf> {
    let directories = std::env::var_os("STATE_DIRECTORY");
    let place = || secured::place(settings.state_path.as_deref(), directories.as_deref());
    serves_mail(settings).then(place).flatten()
}

/// Where the certificate is kept that Homing signs itself. `None`: nowhere, or the settings have others.
pub fn own_certificate_file(settings: &homing_settings::Config) -> Option<PathBuf> {
    let is_needed = settings.ssl_server_cert_file.is_empty();
    tls_list(settings)
        .filter(|_| is_needed)
        .map(|list| list.with_extension("pem"))
}

/// Whether who checks passwords can be asked, as far as the files of the settings decide.
///
/// # Errors
/// One cannot be used: which, and why.
pub fn check_auth(settings: &homing_settings::Config) -> Result<(), String> {
    match serves_mail(settings) {
        true => PasswordCheck::of(settings, &link(settings)?).map(drop),
        false => Ok(()),
    }
}

/// Which names are one mailbox.
///
/// # Errors
/// The file of aliases cannot be used: which line is wrong, and what would be right.
pub fn names(settings: &homing_settings::Config) -> Result<Rules, String> {
    let separator = settings.auth_master_user_separator;
    let rules = Rules {
        default_domain: settings.auth_default_domain.clone(),
        master_separator: separator.map(char::from),
        detail_delimiters: settings.recipient_delimiter.clone(),
        translation: settings.auth_username_translation.clone(),
        aliases: Arc::default(),
        refuses_master_logins: !settings.mail_master_logins,
    };
    let Some(file) = settings
        .username_alias_file
        .as_deref()
        .filter(|_| serves_mail(settings))
    else {
        return Ok(rules);
    };
    let fault = |what: String| format!("username_alias_file {}: {what}", file.display());
    let text = text_file::read(file, MAX_ALIASES);
    let text = text.map_err(|what| fault(format!("it {what}")))?;
    let aliases = Aliases::parse(&text, &rules).map_err(fault)?;
    Ok(Rules {
        aliases: Arc::new(aliases),
        ..rules
    })
}

fn pools(settings: &homing_settings::Config) -> BTreeMap<SocketAddr, Arc<Pool>> {
    let listeners = settings.listeners.iter();
    let pools = listeners.filter_map(|listener| match listener.place {
        ListenAddress::Tcp(address) => Some((address, Arc::new(Pool::of(&listener.backends)?))),
        _ => None,
    });
    pools.collect()
}

/// `is_kept`: the next process knows which backends have had TLS.
fn warn_unverified(is_kept: bool) {
    tracing::warn!(
        "certificates of backends are not verified: set ssl_client_ca_file, or anyone who sits between can read passwords"
    );
    if !is_kept {
        tracing::warn!(
            "a restart forgets which backends have had TLS, and they may do without it then: set state_path"
        );
    }
}

impl Config {
    /// That of these settings; `None`: they have no listener for mail readers.
    ///
    /// # Errors
    /// A file cannot be used: which one, and why.
    pub fn of(settings: &homing_settings::Config) -> Result<Option<Config>, String> {
        if !serves_mail(settings) {
            return Ok(None);
        }
        let files = settings.server_certificates();
        if files.is_empty() {
            tracing::warn!(
                "mail readers see a certificate that Homing has signed itself: set ssl_server_cert_file and \
                 ssl_server_key_file"
            );
        }
        // Until the files have been read.
        let name = nix::unistd::gethostname().unwrap_or_default();
        let name = name.to_string_lossy();
        let kept = own_certificate_file(settings);
        let kept = kept.filter(|it| it.parent().is_some_and(Path::is_dir));
        let certificates = own_certificate(&name, kept.as_deref())?;
        let certificates = Arc::new(Certificates::new(certificates));
        let list = tls_list(settings).filter(|it| it.parent().is_some_and(Path::is_dir));
        let is_kept = list.is_some();
        let secured = Secured::open(list);
        secured.exempt(settings.mail_backends_without_tls.clone());
        let link = link(settings)?;
        secured.need_all(link.verifies());
        if !link.verifies() {
            warn_unverified(is_kept);
        }
        let limit = mail_sessions(settings);
        Ok(Some(Config {
            server: tls::server(Arc::clone(&certificates))?,
            certificates,
            files,
            password_check: PasswordCheck::of(settings, &link)?,
            passed: Vec::new(),
            link: Arc::new(link),
            names: names(settings)?,
            secured: Arc::new(secured),
            penalties: Arc::new(SharedPenalties::new(
                settings.mail_unlimited_networks.clone(),
                limit.most,
            )),
            shutdown_timeout: settings.shutdown_timeout,
            limit,
            host: match settings.hostname.as_str() {
                "" => name.into_owned(),
                host => host.to_owned(),
            },
            time_zone: TimeZone::system(),
            ports: Protocol::ALL.map(|it| settings.backend_port(it)),
            pools: pools(settings),
            offers: BTreeMap::new(),
            haproxy: haproxy(settings),
            ssl: ssl(settings),
            most_sessions: settings.mail_max_userip_connections,
            closes_on_failure: settings.mail_close_on_failure,
            balancers: Arc::new(Balancers::of(settings)),
            rights: Arc::new(Rights::of(settings)),
        }))
    }

    /// Networks that are never banned.
    pub(super) fn trusted(&self) -> Vec<IpNet> {
        trusted(&self.penalties.unlimited(), &self.balancers, &self.rights)
    }

    /// Where backends listen.
    pub(super) fn port(&self, protocol: Protocol) -> u16 {
        self.ports[protocol as usize]
    }

    /// Whether load balancers name their clients at the listener with this address.
    pub(super) fn haproxy(&self, listener: Option<SocketAddr>) -> Haproxy {
        let found = self.haproxy.iter().find(|it| Some(it.0) == listener);
        found.map_or(Haproxy::No, |it| it.1)
    }

    /// Whether TLS begins with the first byte at the listener with this address.
    pub(super) fn has_implicit_tls(
        &self,
        protocol: Protocol,
        listener: Option<SocketAddr>,
    ) -> bool {
        let Some(address) = listener else {
            return false;
        };
        let chosen = self.ssl.get(&address).copied();
        chosen.unwrap_or(protocol.tls_port() == Some(address.port()))
    }

    /// The backends of the listener at this address, if it has its own.
    pub(super) fn pool(&self, listener: Option<SocketAddr>) -> Option<Arc<Pool>> {
        self.pools.get(&listener?).map(Arc::clone)
    }

    fn offered(&self, group: &Group) -> Common {
        let known = self.offers.get(group).cloned();
        known.unwrap_or_else(|| Common {
            mechanisms: Vec::new(),
            features: Features::usual(group.0),
        })
    }

    /// What readers are offered from now on. Returns whether that is news.
    pub(super) fn offer(&mut self, group: Group, common: Common) -> bool {
        let is_news = self.offered(&group) != common;
        self.offers.insert(group, common);
        is_news
    }

    /// What a listener serves.
    pub(super) fn service(&self, spec: &ListenerSpec) -> Service {
        let protocol = spec.protocol;
        let Common {
            mechanisms,
            features,
        } = self.offered(&spec.group());
        let (mechanisms, passwords) = match &self.password_check {
            PasswordCheck::Backend => (mechanisms, true),
            PasswordCheck::Dovecot(_) => {
                let (own, passed): (Vec<_>, Vec<_>) =
                    self.passed.iter().partition(|it| it.is_translated());
                // Auth may not have been asked yet.
                (passed, !own.is_empty() || self.passed.is_empty())
            }
            // It can be told passwords alone.
            PasswordCheck::Server(_) => (Vec::new(), true),
        };
        Service {
            policy: Arc::new(Policy {
                protocol,
                offer: Arc::new(Offer {
                    host: self.host.clone(),
                    greeting: "Homing ready.".to_owned(),
                    mechanisms,
                    passwords,
                    features,
                    starttls: true,
                }),
                names: self.names.clone(),
                is_checked: self.password_check.is_asked(),
                login_timeout: LOGIN_TIMEOUT,
                backend_timeout: BACKEND_TIMEOUT,
                reconnects: RECONNECTS,
                closes_on_failure: self.closes_on_failure,
            }),
            local: spec.local,
            implicit_tls: spec.implicit_tls,
            pool: spec.pool.clone(),
            backend_port: self.port(protocol),
            server: self.server.clone(),
            link: Arc::clone(&self.link),
            most_sessions: self.most_sessions,
            time_zone: self.time_zone.clone(),
            haproxy: spec.haproxy,
            balancers: Arc::clone(&self.balancers),
            rights: Arc::clone(&self.rights),
            password_check: self.password_check.clone(),
        }
    }
}
