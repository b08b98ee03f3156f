//! From the configuration and the files that it names to the `Service` of each listener.
//!
//! | module | what it does |
//! |---|---|
//! | `upgrade_state` | what an upgrade transfers of the services |
//! | `routed_service` | what a listener for LMTP, doveadm or quota-status serves |

pub(crate) mod routed_service;
mod upgrade_state;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use homing_mail::dialogue::client::{Offer, UnlistedMechanism};
use homing_mail::doveadm::DoveadmPasswords;
use homing_mail::features::Features;
use homing_mail::name::Rules;
use homing_mail::sasl::Mechanism;
use homing_mail::session::Policy;
use homing_mail::{Protocol, Secret};
use homing_os::store::{FileKind, Store, StoredFile};
use jiff::tz::TimeZone;
use parking_lot::Mutex;

use self::routed_service::RoutedService;
use crate::auth::password_check::PasswordCheck;
use crate::auth::penalties::SharedPenalties;
use crate::backend::doveadm_passwords::{doveadm_passwords, doveadm_warning};
use crate::backend::link::BackendLink;
use crate::backend::pool::{Group, ListenerSpec, Pool, group_of};
use crate::limits::session_limit::{SessionLimit, mail_sessions};
use crate::origin::is_in;
use homing_certificates::client_authorities::{ClientAuthorities, CrlStatus};
use homing_certificates::own_certificate::{Pem, own_certificate};
use homing_certificates::resolver::Resolver;
use homing_certificates::tickets::{self, TicketKeys};
use homing_os::clock;
use homing_os::io::UnixAddress;
use homing_settings::bound_listener::Gate;
pub use homing_settings::files::{SetupError, names};
use homing_settings::mail::{serves_doveadm, serves_mail};
use homing_settings::{
    CertificateDemand, Config, Haproxy, ListenAddress, Listener, SharedConfig, SslOptions,
};
use homing_tls::key_exchange::ServerConfigs;
pub use upgrade_state::RestoredServices;

/// The timeout from the connect to the login, as in Dovecot.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(180);
/// The timeout from the password to the backend's answer, all tries together, as in Dovecot.
const BACKEND_TIMEOUT: Duration = Duration::from_secs(30);
/// More tries at a backend, as in Dovecot.
const RECONNECTS: u8 = 3;

/// Makes the `Service` of each listener, again whenever a reload or a backend changes what is served.
pub struct ServiceBuilder {
    /// The version that `link`, `password_check` and `names` were read for.
    pub(super) config: Arc<Config>,
    pub(super) server: ServerConfigs,
    pub(super) certificates: Arc<Resolver>,
    /// The self-signed one, for the next process.
    pub(super) own_certificate: Pem,
    pub(super) tickets: Arc<TicketKeys>,
    /// The CAs for client certificates. `None`: no listener asks for certificates.
    pub(super) client_authorities: Option<Arc<ClientAuthorities>>,
    /// How to connect to backends.
    pub(super) link: Arc<BackendLink>,
    pub(super) password_check: PasswordCheck,
    pub(super) doveadm: Arc<DoveadmPasswords>,
    /// Ways to log in in addition to `PLAIN` and `LOGIN`, as the service that checks passwords offers them.
    pub(super) passed: Vec<Mechanism>,
    /// Which names are one mailbox.
    pub names: Rules,
    pub(super) penalties: Arc<SharedPenalties>,
    /// Most connections of clients at a time.
    pub(super) limit: SessionLimit,
    time_zone: TimeZone,
    /// Our name in SMTP.
    pub(super) host: String,
    /// No backend is known to lack SMTPUTF8 in LMTP.
    pub(super) offers_utf8: bool,
    /// Support for SMTPUTF8 is known from the process before, so LMTP clients need not wait for the first probes.
    pub(super) has_restored_utf8: bool,
    /// The pools of listeners that have their own, by the listener's address.
    pools: BTreeMap<SocketAddr, Arc<Pool>>,
    /// What all backends in service offer.
    pub(super) offers: BTreeMap<Group, Common>,
    faulty_balancers: Arc<FaultyBalancers>,
}

/// The load balancers that the log has named since the last reload.
#[derive(Debug, Default)]
pub(super) struct FaultyBalancers(Mutex<BTreeSet<IpAddr>>);

impl FaultyBalancers {
    /// Most load balancers that are reported: more would flood the log.
    const MAX: usize = 64;

    /// Returns whether the log should name this one.
    pub fn is_news(&self, balancer: IpAddr) -> bool {
        let mut named = self.0.lock();
        named.len() < Self::MAX && named.insert(balancer)
    }
}

/// What all backends in service offer, of what clients are told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Common {
    /// The common mechanisms that Homing cannot translate.
    pub mechanisms: Vec<Mechanism>,
    pub features: Features,
}

/// What a listener of any kind serves.
#[derive(Clone)]
pub(super) enum Served {
    /// Clients that log in.
    Login(Arc<Service>),
    /// LMTP, doveadm or quota-status.
    Routed(Arc<RoutedService>),
}

impl Served {
    /// Where all clients have connected to; `None`: the listener has several addresses, or none.
    pub fn local(&self) -> Option<SocketAddr> {
        match self {
            Served::Login(service) => service.local,
            Served::Routed(service) => service.spec.address.filter(|it| !it.ip().is_unspecified()),
        }
    }

    /// Who may connect.
    pub fn gate(&self) -> &Gate {
        match self {
            Served::Login(service) => &service.gate,
            Served::Routed(service) => &service.spec.gate,
        }
    }

    /// What a client reads that finds no room.
    pub fn full(&self) -> &'static str {
        match self {
            // Inside TLS it would cost more to say so than to serve it.
            Served::Login(service) if service.implicit_tls => "",
            Served::Login(service) => service.policy.protocol.full(),
            Served::Routed(service) => service.refusal(),
        }
    }
}

/// What a listener for logins serves.
pub(super) struct Service {
    /// The configuration that was in force when the connection came.
    pub config: Arc<Config>,
    pub policy: Arc<Policy>,
    /// Where all clients have connected to; `None`: the listener has several addresses.
    pub local: Option<SocketAddr>,
    /// TLS begins with the first byte.
    pub implicit_tls: bool,
    /// The listener's own backends; `None`: those of the proxy.
    pub pool: Option<Arc<Pool>>,
    /// The TLS configurations for clients.
    pub server: ServerConfigs,
    /// How to connect to backends.
    pub link: Arc<BackendLink>,
    /// Who checks passwords.
    pub password_check: PasswordCheck,
    /// The system's, read at the start: a mail thread reads no file.
    pub time_zone: TimeZone,
    pub haproxy: Haproxy,
    /// Whether the listener's logins begin with a PROXY header; `None`: as the backend's link says.
    pub backend_haproxy: Option<bool>,
    /// All extra headers for an auth server.
    pub auth_headers: Secret,
    pub client_certificate: CertificateDemand,
    pub gate: Gate,
    pub faulty_balancers: Arc<FaultyBalancers>,
    /// When a login is next recorded as a sign that the listener works, in monotonic nanoseconds.
    pub next_login_sample: AtomicU64,
}

impl Service {
    /// Whether a connection from this address begins with a PROXY header.
    pub fn is_balancer(&self, ip: IpAddr) -> bool {
        self.haproxy != Haproxy::No && is_in(&self.config.haproxy_trusted_networks, ip)
    }

    /// Whether the listener has several backends of its own, which stand in for each other.
    pub fn has_spare_backends(&self) -> bool {
        let pool = self.pool.as_ref();
        pool.is_some_and(|pool| pool.addresses().count() > 1)
    }

    /// Which auth service makes the timestamps of greetings. `None`: clients cannot use APOP.
    pub fn apop(&self) -> Option<&UnixAddress> {
        let is_offered = self.policy.protocol == Protocol::Pop3
            && self.policy.offer.mechanisms.contains(&Mechanism::APOP);
        match &self.password_check {
            PasswordCheck::Dovecot(address) if is_offered => Some(address),
            _ => None,
        }
    }
}

/// What the proxy has read from the files that a configuration names: authorities, aliases, auth headers and passwords.
pub struct ProxyFiles {
    pub(super) link: Arc<BackendLink>,
    password_check: PasswordCheck,
    pub(super) doveadm: Arc<DoveadmPasswords>,
    ticket_secrets: Vec<Secret>,
    client_authorities: Option<Arc<ClientAuthorities>>,
    /// Which names are one mailbox.
    pub names: Rules,
}

impl ProxyFiles {
    /// Reads all of the proxy's files, so that a reload can be refused before anything changes.
    ///
    /// # Errors
    /// A file cannot be used: which one, and why.
    pub fn read(config: &Config) -> Result<ProxyFiles, SetupError> {
        let link = BackendLink::of(config)?;
        Ok(ProxyFiles {
            names: names_with_warnings(config)?,
            password_check: PasswordCheck::of(config)?,
            doveadm: Arc::new(doveadm_passwords(config)?),
            ticket_secrets: tickets::read_secrets(config)?,
            client_authorities: ClientAuthorities::of(config)?,
            link: Arc::new(link),
        })
    }
}

/// Where the certificate is kept that Homing signs itself. `None`: nowhere, or the settings have others.
pub fn own_certificate_file(settings: &Config) -> Option<StoredFile> {
    let is_needed = settings.ssl_server_cert_file.is_empty();
    let store = settings.mail_store().filter(|_| is_needed)?;
    Some(store.file(FileKind::OWN_CERTIFICATE))
}

/// Whether backends and the service that checks passwords can be asked, as far as files decide that. Returns warnings
/// of expired CRLs, and of a doveadm port that cannot be used.
///
/// # Errors
/// One cannot be used: which, and why.
pub fn check_auth(settings: &Config) -> Result<Vec<String>, SetupError> {
    let mut warnings = Vec::from_iter(doveadm_warning(settings));
    if !serves_mail(settings) {
        return Ok(warnings);
    }
    BackendLink::of(settings)?;
    let crls = CrlStatus::of(ClientAuthorities::of(settings)?.as_deref(), clock::real());
    PasswordCheck::of(settings)?;
    if serves_doveadm(settings) {
        doveadm_passwords(settings)?;
    }
    warnings.extend(crls.warnings.iter().map(ToString::to_string));
    Ok(warnings)
}

/// Whether `ssl_ticket_secret_file` can be used.
///
/// # Errors
/// Why not, and how to make one.
pub fn check_ticket_secrets(settings: &Config) -> Result<(), SetupError> {
    tickets::read_secrets(settings).map(drop)
}

/// A sentence for each line of the alias file that has no effect, or for a file without any line.
pub fn alias_warnings(settings: &Config, rules: &Rules) -> impl Iterator<Item = String> {
    let file = settings.username_alias_file.clone().unwrap_or_default();
    let (aliases, is_read) = (
        &rules.aliases,
        settings.username_alias_file.is_some() && serves_mail(settings),
    );
    let empty = (is_read && aliases.is_empty() && aliases.ignored().is_empty())
        .then(|| "it has no alias: if its export has failed, restore it and reload".to_owned());
    let ignored = aliases.ignored().iter().map(ToString::to_string);
    (empty.into_iter().chain(ignored))
        .map(move |what| format!("username_alias_file: {}: {what}", file.display()))
}

fn names_with_warnings(settings: &Config) -> Result<Rules, SetupError> {
    const MOST_LOGGED: usize = 20;
    let rules = names(settings)?;
    for warning in alias_warnings(settings, &rules).take(MOST_LOGGED) {
        tracing::warn!("{warning}");
    }
    if rules.aliases.ignored().len() > MOST_LOGGED {
        tracing::warn!("username_alias_file: more lines have no effect: homing check names all");
    }
    Ok(rules)
}

fn pools(settings: &Config) -> BTreeMap<SocketAddr, Arc<Pool>> {
    let pool = |it: &Listener| {
        Some((
            it.place.tcp()?,
            Arc::new(Pool::of(&it.backends, &settings.relays)?),
        ))
    };
    settings.listeners.iter().filter_map(pool).collect()
}

impl ServiceBuilder {
    /// The builder for these settings; `None`: they have no listener for mail clients.
    ///
    /// # Errors
    /// A file cannot be used: which one, and why.
    pub fn of(shared: &SharedConfig) -> Result<Option<ServiceBuilder>, SetupError> {
        ServiceBuilder::restoring(shared, None, RestoredServices::default())
    }

    /// As [`ServiceBuilder::of`], with what an upgrade has transferred, and the `files` that it has read ahead.
    ///
    /// # Errors
    /// A file cannot be used: which one, and why.
    pub fn restoring(
        shared: &SharedConfig,
        files: Option<ProxyFiles>,
        restored: RestoredServices,
    ) -> Result<Option<ServiceBuilder>, SetupError> {
        let settings = &shared.current();
        if !serves_mail(settings) {
            return Ok(None);
        }
        if settings.ssl_server_cert_file.is_empty() {
            tracing::warn!(
                "mail clients see a self-signed certificate: set ssl_server_cert_file and \
                 ssl_server_key_file"
            );
        }
        // Until the files have been read.
        let name = nix::unistd::gethostname().unwrap_or_default();
        let name = name.to_string_lossy();
        let store = settings.mail_store().filter(Store::has_folder);
        let kept = own_certificate_file(settings).filter(|_| store.is_some());
        let own = own_certificate(&name, kept.as_ref(), restored.own_certificate);
        let (self_signed, own_certificate) = own.map_err(|_| SetupError::ServerTls)?;
        let certificates = Arc::new(Resolver {
            self_signed,
            configured: OnceLock::new(),
        });
        let files = files.map_or_else(|| ProxyFiles::read(settings), Ok)?;
        let limit = mail_sessions(settings);
        let tickets = Arc::new(TicketKeys::new(
            files.ticket_secrets,
            restored.ticket_secrets,
        ));
        let server = homing_certificates::server(&certificates, &tickets, &settings.tls_policy());
        let penalties = SharedPenalties::new(shared.clone(), limit.most);
        let mut services = ServiceBuilder {
            config: Arc::clone(settings),
            server,
            certificates,
            own_certificate,
            tickets,
            client_authorities: files.client_authorities,
            password_check: files.password_check,
            doveadm: files.doveadm,
            passed: Vec::new(),
            link: files.link,
            names: files.names,
            penalties: Arc::new(penalties.restoring(restored.penalties)),
            limit,
            host: match settings.hostname.as_str() {
                "" => name.into_owned(),
                host => host.to_owned(),
            },
            offers_utf8: true,
            has_restored_utf8: false,
            time_zone: TimeZone::system(),
            pools: pools(settings),
            offers: BTreeMap::new(),
            faulty_balancers: Arc::default(),
        };
        services.restore_capabilities(restored.capabilities);
        Ok(Some(services))
    }

    /// Follows a reload.
    pub(super) fn reloaded(&mut self, config: Arc<Config>, files: ProxyFiles) {
        let policy = config.tls_policy();
        // A new one forgets the sessions of clients without tickets.
        if policy != self.config.tls_policy() {
            self.server = homing_certificates::server(&self.certificates, &self.tickets, &policy);
        }
        self.config = config;
        self.link = files.link;
        self.client_authorities = files.client_authorities;
        self.password_check = files.password_check;
        self.doveadm = files.doveadm;
        self.names = files.names;
        self.tickets.set_shared(files.ticket_secrets);
        self.faulty_balancers = Arc::default();
    }

    pub(super) fn listener(&self, address: SocketAddr) -> Option<&Listener> {
        let mut listeners = self.config.listeners.iter();
        listeners.find(|it| it.place == ListenAddress::Tcp(address))
    }

    /// Whether load balancers name their clients at the listener with this address.
    pub(super) fn haproxy(&self, listener: Option<SocketAddr>) -> Haproxy {
        let listener = listener.and_then(|address| self.listener(address));
        listener.map_or(Haproxy::No, |it| it.haproxy)
    }

    /// Whether clients are asked for a certificate at the listener with this address.
    pub(super) fn client_certificate(&self, listener: Option<SocketAddr>) -> CertificateDemand {
        let listener = listener.and_then(|address| self.listener(address));
        listener.map_or(CertificateDemand::No, |it| it.client_certificate)
    }

    /// The `ssl_options` of the listener with this address. `None`: it has none of its own.
    pub(super) fn ssl_options(&self, listener: Option<SocketAddr>) -> Option<SslOptions> {
        self.listener(listener?)?.ssl_options
    }

    /// TLS that asks for no certificate, for a listener with these options of its own and these ALPN names.
    pub(super) fn server_with(&self, options: Option<SslOptions>, names: &[&str]) -> ServerConfigs {
        let server = self.server.with_alpn(names);
        match options.unwrap_or(self.config.ssl_options) {
            SslOptions::None => server,
            SslOptions::NoTicket => server.without_tickets(),
        }
    }

    fn server_of(&self, spec: &ListenerSpec) -> ServerConfigs {
        let (demand, names) = (spec.client_certificate, spec.protocol.alpn_names());
        match &self.client_authorities {
            Some(authorities) if demand != CertificateDemand::No => authorities
                .server(demand, &self.certificates, &self.config.tls_policy())
                .with_alpn(names),
            _ => self.server_with(spec.ssl_options, names),
        }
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
        let chosen = self.listener(address).and_then(|it| it.ssl);
        protocol.has_implicit_tls(address.port(), chosen)
    }

    /// The backends of the listener at this address, if it has its own.
    pub(super) fn pool(&self, listener: Option<SocketAddr>) -> Option<Arc<Pool>> {
        self.pools.get(&listener?).map(Arc::clone)
    }

    /// Each group of backends that the configured listeners have, with its pool.
    pub(super) fn groups(&self) -> BTreeMap<Group, Option<Arc<Pool>>> {
        let group = |listener: &Listener| {
            let pool = self.pool(listener.place.tcp());
            Some((group_of(listener.kind.mail()?, pool.as_deref()), pool))
        };
        self.config.listeners.iter().filter_map(group).collect()
    }

    /// The groups whose clients must wait for the first probes.
    pub(super) fn groups_without_offer(&self) -> BTreeSet<Group> {
        let asks_auth = matches!(self.password_check, PasswordCheck::Dovecot(_));
        let lacks_auth = asks_auth && self.passed.is_empty();
        let groups = self.groups().into_keys();
        groups
            .filter(|it| lacks_auth || !self.offers.contains_key(it))
            .collect()
    }

    fn offered(&self, group: &Group) -> Common {
        let known = self.offers.get(group).cloned();
        known.unwrap_or_else(|| Common {
            mechanisms: Vec::new(),
            features: Features::usual(group.0),
        })
    }

    /// What clients are offered from now on. Returns whether that is news.
    pub(super) fn offer(&mut self, group: Group, common: Common) -> bool {
        self.offers.insert(group, common.clone()) != Some(common)
    }

    /// What the clients of a group are offered, by its backends and by the service that checks passwords.
    pub(super) fn client_offer(&self, group: &Group) -> Offer {
        let Common {
            mechanisms,
            features,
        } = self.offered(group);
        let (mechanisms, passwords) = match &self.password_check {
            PasswordCheck::Backend => (mechanisms, true),
            PasswordCheck::Dovecot(_) => {
                let (own, passed): (Vec<_>, Vec<_>) =
                    self.passed.iter().partition(|it| it.is_translated());
                // Auth may not have been asked yet.
                (passed, !own.is_empty() || self.passed.is_empty())
            }
            PasswordCheck::Server(_) if self.config.mail_auth_oauth2 => {
                (vec![Mechanism::XOauth2, Mechanism::OauthBearer], true)
            }
            PasswordCheck::Server(_) => (Vec::new(), true),
        };
        let unlisted = match &self.password_check {
            PasswordCheck::Backend if !self.offers.contains_key(group) => UnlistedMechanism::Tried,
            PasswordCheck::Dovecot(_) if self.passed.is_empty() => UnlistedMechanism::Deferred,
            _ => UnlistedMechanism::Unsupported,
        };
        Offer {
            host: self.host.clone(),
            greeting: self.config.login_greeting.as_str().to_owned(),
            keeps_client_id: self.config.login_log_client,
            mechanisms,
            unlisted,
            passwords,
            features,
            starttls: true,
        }
    }

    /// What a listener serves.
    pub(super) fn service(&self, spec: &ListenerSpec) -> Service {
        let protocol = spec.protocol;
        let offer = self.client_offer(&spec.group());
        Service {
            policy: Arc::new(Policy {
                protocol,
                offer: Arc::new(offer),
                names: self.names.clone(),
                is_checked: self.password_check.is_asked(),
                login_timeout: LOGIN_TIMEOUT,
                backend_timeout: BACKEND_TIMEOUT,
                reconnects: RECONNECTS,
                backend_wait: self.config.mail_backend_wait,
                closes_on_failure: self.config.mail_close_on_failure,
                skips_smtp_auth: protocol == Protocol::Submission
                    && self.link.any(|it| !it.mail_backend_smtp_auth),
            }),
            local: spec.local,
            implicit_tls: spec.implicit_tls,
            pool: spec.pool.clone(),
            server: self.server_of(spec),
            link: Arc::clone(&self.link),
            config: Arc::clone(&self.config),
            time_zone: self.time_zone.clone(),
            haproxy: spec.haproxy,
            backend_haproxy: spec.backend_haproxy,
            auth_headers: self.password_check.headers_with(&spec.auth_headers),
            client_certificate: spec.client_certificate,
            gate: spec.gate.clone(),
            faulty_balancers: Arc::clone(&self.faulty_balancers),
            next_login_sample: AtomicU64::new(0),
            password_check: self.password_check.clone(),
        }
    }
}
