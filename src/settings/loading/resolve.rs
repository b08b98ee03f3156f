//! Second step of loading: the single values to [`Config`], and everything that only shows when
//! several settings are looked at together.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::path::Path;

use super::document::Document;
use super::problem::Problems;
use crate::grammar::address::{split_host_port, warn_if_unusual};
use crate::grammar::kinds;
use crate::grammar::log_level;
use crate::listening::listener;
use crate::listening::listener::Listed;
use crate::listening::own_address;
use crate::listening::own_backends;
use crate::listening::own_logins;
use crate::listening::role::{self, HandedSocket};
use crate::proxy::backend_tls;
use crate::proxy::mail;
use crate::proxy::mail_auth::MailAuth;
use crate::schema::table::Spec;
use crate::tier::families;
use crate::tier::fencing;
use crate::tier::health;
use crate::tier::lookups::CachedNetwork;
use crate::tier::named_backends;
use crate::tier::named_proxies;
use crate::tier::network::Network;
use crate::tier::servers;
use crate::tier::tags;
use crate::tier::user_map::UserMapSource;
use crate::{Config, FlushUri, Listener, ListenerKind, key};
use homing_core::user_hash::{Template, TemplateError};
use homing_os::store::{FileKind, Store};
use tracing_subscriber::filter::Targets;

/// Longest lookup timeout in seconds that mail clients wait for: they give up near 60 s, and the login at the backend
/// comes after the lookup. Login processes wait longer.
const CLIENT_TIMEOUT: u64 = 50;

/// Where the listening sockets come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Sockets {
    /// From the `[[listener]]` tables.
    FromSettings,
    /// Handed over by Dovecot's master, in its order. No `[[listener]]` table is opened.
    HandedOver(Vec<HandedSocket>),
    /// Will be handed over, and are not known yet.
    Unseen,
}

/// Completes the configuration that was read with `document`. Useful only if `problems` has no errors afterwards.
pub(crate) fn resolve(
    mut document: Document,
    mut s: Config,
    network: &dyn Network,
    sockets: &Sockets,
    problems: &mut Problems<'_>,
) -> Config {
    s.pin_file = crate::files::pin_file_beside(problems.file);
    s.has_default_state_path = document.place(key::state_path).is_none();
    if s.has_default_state_path {
        s.state_path = network.default_state_path(problems.file);
    }
    if let Some(store) = s.state_store().or_else(Store::of_service) {
        let file = store.file(FileKind::SEARCH_DOMAINS);
        if let Err(error) = network.recall_names(file.path()) {
            let what = format!("{file}: {error}, so its host name is searched again");
            problems.warning(document.place(key::state_path), key::state_path.name, what);
        }
        network.recall_addresses(store.file(FileKind::LAST_ADDRESSES).path());
    }
    if *sockets == Sockets::FromSettings {
        own_address::imply(&mut document, problems);
    }
    let lists = [key::director_servers, key::director_mail_servers].map(|key| document.list(key));
    let network = &CachedNetwork::new(network, servers::host_names(lists[0], lists[1]));
    let are_named = named_proxies::are_named(lists[0]);
    let handed = sockets.ring_addresses();
    if are_named {
        named_proxies::resolve(&mut document, &mut s, handed.as_deref(), network, problems);
    } else {
        own_address::fill(&mut document, network, problems);
    }
    let document = &document;
    s.anchor_auth_paths();
    Check { document, problems }.all(&mut s);
    mail::check_certificates(document, problems);
    mail::check(document, &s, problems);
    let auth = [s.auth_login_path.as_path(), s.auth_userdb_path.as_path()];
    listener::check_together(&document.listeners, &s.base_dir, &auth, network, problems);
    let places = [key::user, key::group].map(|key| document.place(key));
    listener::check_names(
        ["user", "group"],
        [&s.user, &s.group],
        places,
        network,
        problems,
    );
    // A user that is only a number has no group of its own.
    let number = s.user.as_ref().and_then(|user| user.parse().ok());
    if let Some(number) = number.filter(|&it| s.group.is_none() && !network.has_account(it)) {
        let what =
            format!("There is no account with the number {number}, and so no group of its own");
        let accepted = "such a number together with `group`";
        problems.error(places[0], "user", what, accepted);
    }
    s.listeners = document
        .listeners
        .iter()
        .map(|l| l.listener.clone())
        .filter(|listener| is_possible(listener, network))
        .collect();
    let own = document.listeners.iter().filter_map(Listed::own_backends);
    own_backends::resolve(own, &mut s, network, problems);
    role::follow_master(&mut s, &document.listeners, sockets, problems);
    s.has_lmtp_backend_timeout = document.place(key::lmtp_backend_timeout).is_some();
    s.has_master_user_separator = document.place(key::auth_master_user_separator).is_some();
    s.has_move_limit = document.place(key::director_max_parallel_moves).is_some();
    s.has_usual_checks = s.health_checks.is_empty();
    mail::check_backend_tls(document, &s, problems);
    let (proxies, backends) = (key::director_servers, key::director_mail_servers);
    let (proxies, at) = (document.list(proxies), document.place(backends));
    let backends = document.list(backends);
    let handed = handed.unwrap_or_else(|| vec![servers::likely_listener(proxies)]);
    let ring = servers::ring_listeners(&handed, &s.listeners);
    if !are_named {
        (s.director_servers, s.own_member) = servers::proxies(proxies, &ring, network, problems);
    }
    named_backends::resolve(backends, at, &mut s, network, problems);
    s.own_networks = backend_tls::own_networks(&s, network);
    health::add_usual(&mut s, named_backends::has_any(backends));
    s.mail_auth = MailAuth::of(document, &s, network, problems);
    own_logins::check(document, &s, problems);
    s.user_map = UserMapSource::of(document, network, problems);
    s.login_source_ips = mail::sources(document, network, problems);
    tags::check(&document.tags, &s, problems);
    mail::check_backends(&s, network, at, problems);
    families::check(&s, at, network, problems);
    listener::check_balancers(&document.listeners, &s.haproxy_trusted_networks, problems);
    warn_of_lonely_checks(&s, sockets, problems);
    warn_of_checked_proxies(&s, network, problems);
    fencing::check(&s, document, problems);
    for (host, error) in network.substituted() {
        let what = format!("'{host}' is not found, so its last addresses apply: {error}");
        problems.warning(None, "", what);
    }
    s
}

/// A listener for mail clients that is everywhere is not on IPv6 where the machine has none.
fn is_possible(listener: &Listener, network: &dyn Network) -> bool {
    let is_everywhere = |address: SocketAddr| address.ip() == Ipv6Addr::UNSPECIFIED;
    let needs_ipv6 = listener.kind.is_proxied() && listener.place.tcp().is_some_and(is_everywhere);
    !needs_ipv6 || network.is_local(Ipv6Addr::LOCALHOST.into())
}

/// A host that is a backend and a director has Dovecot's proxy at the usual port, which greets whatever its backend does.
fn warn_of_checked_proxies(s: &Config, network: &dyn Network, problems: &mut Problems<'_>) {
    let has_logins = s.holds(ListenerKind::Login) || s.under_master.is_some();
    let check = s.health_checks.iter().find(|check| !check.has_port);
    let Some(check) = check.filter(|_| has_logins) else {
        return;
    };
    let is_proxy = |ip: &IpAddr| match s.director_servers.as_slice() {
        [] => network.is_local(*ip),
        proxies => proxies.iter().any(|proxy| proxy.ip() == *ip),
    };
    let backends = s.director_mail_servers.iter();
    let backends = backends.filter(|backend| !backend.id.is_named());
    if let Some(ip) = backends.map(|it| it.id.default_locator()).find(is_proxy) {
        let what = format!(
            "Backend {ip} is a proxy too, so check {} may test Dovecot's proxy there. Give it the backend's port, as \
             in the passdb",
            check.name
        );
        problems.warning(None, "health_check.port", what);
    }
}

/// Checks, also the usual ones for mail clients, whose results the other proxies never learn about.
fn warn_of_lonely_checks(s: &Config, sockets: &Sockets, problems: &mut Problems<'_>) {
    let votes = s.holds(ListenerKind::Health);
    let is_ring = s.director_servers.len() > 1;
    let are_known = *sockets != Sockets::Unseen;
    let has_standby = s.tags.iter().any(|tag| tag.standby.is_some());
    if is_ring && !s.health_checks.is_empty() && !votes && are_known {
        let listener = if s.under_master.is_some() {
            "inet_listener named health in Dovecot's service director"
        } else {
            "[[listener]] of type health"
        };
        let what = format!(
            "There are checks, other proxies, and no {listener} to learn of their checks: failures are only \
             reported. A majority of the proxies needs one"
        );
        problems.warning(None, "health_check", what);
    } else if is_ring && !votes && s.is_witness() && (s.director_fencing || has_standby) {
        let what = "This witness has no [[listener]] of type health, and so no vote: nothing fails over while a proxy \
                    is down. Add one";
        problems.warning(None, "health_check", what);
    }
}

/// Checks one setting of a document each.
struct Check<'c, 'p> {
    document: &'c Document,
    problems: &'c mut Problems<'p>,
}

impl Check<'_, '_> {
    fn all(&mut self, s: &mut Config) {
        self.username_hash(s);
        s.auth_master_user_separator = self.separator();
        self.log_level(s);
        self.timeouts(s);
        s.director_flush_socket = self.flush(s);
        self.ring_tls();
        if self.is_set(key::http_tls_key) {
            self.all_or_none(
                &[key::http_tls_cert, key::http_tls_key],
                "a certificate for the key",
            );
        }
        self.http_listeners(s);
        self.base_dir(s);
    }

    fn error(&mut self, key: &Spec, what: String, accepted: &str) {
        self.problems
            .error(self.document.place(key), key.name, what, accepted);
    }

    fn warning(&mut self, key: &Spec, what: impl Into<String>) {
        self.problems
            .warning(self.document.place(key), key.name, what);
    }

    fn is_set(&self, key: &Spec) -> bool {
        !self.document.text(key).is_empty()
    }

    fn username_hash(&mut self, s: &Config) {
        let key = key::director_username_hash;
        let template = s.director_username_hash.as_str();
        if let Err(why) = check_username_hash(template) {
            let what = format!("Failed to expand director_username_hash={template}: {why}");
            self.error(key, what, "e.g. %Lu, %Ln, %Ld; %% for a percent sign");
        } else if !template.replace("%%", "").contains('%') {
            let what = "No variable in it: all users have one hash, and one backend";
            self.warning(key, what);
        }
    }

    fn separator(&mut self) -> Option<u8> {
        let key = key::auth_master_user_separator;
        let text = self.document.text(key);
        let first = text.chars().next()?;
        if !first.is_ascii() {
            self.error(
                key,
                format!("'{first}' is not ASCII"),
                "one ASCII character",
            );
        } else if text.len() > 1 {
            let what = format!("Only the first character applies: '{first}'");
            self.warning(key, what);
        }
        Some(text.as_bytes()[0])
    }

    fn log_level(&mut self, s: &Config) {
        let filter = log_level::filter(&s.log_level);
        for name in filter.unknown_modules {
            let what = format!(
                "Unknown module '{name}': it is ignored. The modules are {}",
                log_level::MODULES.join(", ")
            );
            self.warning(key::log_level, what);
        }
        for word in filter.unknown_levels {
            let what = format!("Unknown level '{word}': it counts as info");
            self.warning(key::log_level, what);
        }
        if filter.directives.parse::<Targets>().is_err() {
            let accepted =
                "error, warning, info, debug, trace, or a filter like info,homing::wire=debug";
            self.error(
                key::log_level,
                format!("Invalid filter '{}'", s.log_level),
                accepted,
            );
        }
    }

    fn timeouts(&mut self, s: &Config) {
        if s.director_ping_max_timeout < s.director_ping_idle_timeout {
            let key = match self.document.place(key::director_ping_max_timeout) {
                Some(_) => key::director_ping_max_timeout,
                None => key::director_ping_idle_timeout,
            };
            let what = format!(
                "director_ping_max_timeout ({}) is below director_ping_idle_timeout ({})",
                kinds::show_time(s.director_ping_max_timeout.as_secs()),
                kinds::show_time(s.director_ping_idle_timeout.as_secs())
            );
            self.error(key, what, "director_ping_idle_timeout or more");
        }
        if s.lookup_timeout.as_secs() > CLIENT_TIMEOUT {
            let what = "Mail clients give up after about 60 s: they would not see the response";
            self.warning(key::lookup_timeout, what);
        }
    }

    fn flush(&mut self, s: &Config) -> Option<FlushUri> {
        let keys = [
            key::director_flush_socket,
            key::director_flush_script,
            key::director_flush_command,
        ];
        let mut given = keys.into_iter().filter(|key| self.is_set(key));
        let first = given.next()?;
        if let Some(second) = given.next() {
            let what = format!("{} is set too", first.name);
            self.error(second, what, "one of them");
        }
        if first.name == key::director_flush_command.name {
            return None;
        }
        let is_script = first.name == key::director_flush_script.name;
        let uri = flush_uri(self.document.text(first), &s.base_dir, is_script)
            .map_err(|error| self.error(first, error.to_string(), &first.accepts()))
            .ok()?;
        if let FlushUri::Tcp(host, _) = &uri {
            warn_if_unusual(host, self.document.place(first), first.name, self.problems);
        }
        Some(uri)
    }

    fn ring_tls(&mut self) {
        let keys = [
            key::director_ring_tls_cert,
            key::director_ring_tls_ca,
            key::director_ring_tls_key,
        ];
        // The certificate's file may hold the key.
        let needed = &keys[..2 + usize::from(self.is_set(keys[2]))];
        self.all_or_none(
            needed,
            "director_ring_tls_cert and director_ring_tls_ca together",
        );
        let secret = key::director_ring_secret_file;
        if self.is_set(secret) && self.is_set(keys[0]) {
            self.error(
                secret,
                format!("{} is set too", keys[0].name),
                "one of them",
            );
        }
        let proxies = self.document.list(key::director_servers);
        if self.is_set(key::director_name)
            && !proxies.is_empty()
            && !named_proxies::are_named(proxies)
        {
            self.warning(
                key::director_name,
                "It has no effect: director_servers has no name: entries",
            );
        }
    }

    /// Reports each missing one of settings that only work together, at the first one that is set.
    fn all_or_none(&mut self, keys: &[&Spec], accepted: &str) {
        let Some(given) = keys.iter().find(|key| self.is_set(key)) else {
            return;
        };
        let document = self.document;
        for missing in keys.iter().filter(|key| document.text(key).is_empty()) {
            self.error(given, format!("{} is missing", missing.name), accepted);
        }
    }

    /// Over TCP a token is all that tells an administrator from anybody else, so there must be one, and
    /// nobody may read it on its way.
    fn http_listeners(&mut self, s: &Config) {
        let listed = &self.document.listeners;
        for Listed { listener, at, .. } in listed {
            let (ListenerKind::Http, Some(address)) = (listener.kind, listener.place.tcp()) else {
                continue;
            };
            if s.http_tokens.is_none() {
                let what = "An http listener on an address needs tokens: anyone who may connect could do everything";
                let accepted = "http_tokens = \"FILE\", or a path instead of an address";
                self.problems
                    .error(Some(*at), "listener.address", what, accepted);
            }
            if s.http_tls().is_none() && s.http_tls_required && !address.ip().is_loopback() {
                let what = "Tokens would cross the network in clear text";
                let accepted = "http_tls_cert and http_tls_key, or http_tls_required = false";
                self.problems
                    .error(Some(*at), "listener.address", what, accepted);
            }
        }
    }

    fn base_dir(&mut self, s: &Config) {
        for key in [key::base_dir, key::auth_login_path, key::auth_userdb_path] {
            if !self.is_set(key) {
                self.error(key, "It is empty".to_owned(), "a path");
            }
        }
        for (key, path) in [
            (key::auth_login_path, &s.auth_login_path),
            (key::auth_userdb_path, &s.auth_userdb_path),
        ] {
            let length = path.as_os_str().len();
            if length > listener::MAX_SOCKET_PATH {
                let what = format!("The path {} has {length} bytes", path.display());
                let accepted = format!("at most {} bytes", listener::MAX_SOCKET_PATH);
                self.error(key, what, &accepted);
            }
        }
    }
}

/// Checks the syntax of `director_username_hash`.
pub fn check_username_hash(template: &str) -> Result<(), TemplateError> {
    Template::parse(template, &|_| None).map(drop)
}

/// Why a text names no target for flush requests.
#[derive(Debug, thiserror::Error)]
enum FlushUriError {
    #[error("Invalid flush address '{0}'")]
    Syntax(String),
    #[error(transparent)]
    Port(#[from] kinds::InvalidPort),
}

/// Reads `unix:PATH`, `tcp:HOST:PORT` or `exec:PROGRAM`; a plain absolute path where `script` says so.
fn flush_uri(text: &str, base_dir: &Path, script: bool) -> Result<FlushUri, FlushUriError> {
    let absolute = |path: &str| match path.starts_with('/') {
        true => path.to_owned(),
        false => base_dir.join(path).display().to_string(),
    };
    if script && text.starts_with('/') {
        return Ok(FlushUri::Exec(text.to_owned()));
    }
    let invalid = || FlushUriError::Syntax(text.to_owned());
    match text.split_once(':') {
        Some((_, "")) => Err(invalid()),
        Some(("unix", path)) => Ok(FlushUri::Unix(absolute(path))),
        Some(("exec", path)) => Ok(FlushUri::Exec(absolute(path))),
        Some(("tcp", place)) => match split_host_port(place) {
            Some((host, Some(port))) if !host.is_empty() => {
                Ok(FlushUri::Tcp(host.to_owned(), kinds::port(port)?))
            }
            _ => Err(invalid()),
        },
        _ => Err(invalid()),
    }
}
