//! Settings of the mail proxy.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use homing_core::placement_rules::Service;
use homing_mail::Protocol;
use homing_mail::routed::RoutedProtocol;
use rustls::pki_types::DnsName;

use super::mail_auth::MailAuth;
use super::tls_policy;
use crate::grammar::ranges;
use crate::loading::document::{Document, Item};
use crate::loading::problem::Problems;
use crate::schema::table::{self, Spec};
use crate::tier::health;
use crate::tier::network::Network;
use crate::{BackendTls, Config, key};

/// Whether there are listeners for mail clients.
pub fn serves_mail(settings: &Config) -> bool {
    let mut listeners = settings.listeners.iter();
    listeners.any(|listener| listener.kind.is_proxied())
}

/// Whether the doveadm port of any backend is configured, by `doveadm_backend_port` or by a doveadm listener.
pub fn uses_backend_doveadm(settings: &Config) -> bool {
    let mut tags = settings.own_tags();
    serves_doveadm(settings)
        || settings.doveadm_backend_port > 0
        || tags.any(|(_, own)| own.doveadm_backend_port > 0)
}

/// Whether Homing itself logs in at any backend: at its doveadm port, or for a migration.
pub fn administers_backends(settings: &Config) -> bool {
    let mut tags = settings.own_tags();
    uses_backend_doveadm(settings)
        || settings.migration_password_file.is_some()
        || tags.any(|(_, own)| own.migration_password_file.is_some())
}

/// Whether there is a listener of type doveadm.
pub fn serves_doveadm(settings: &Config) -> bool {
    let mut listeners = settings.listeners.iter();
    listeners.any(|listener| listener.kind.routed() == Some(RoutedProtocol::Doveadm))
}

/// Whether there are listeners for mail clients, and none for Dovecot's processes.
pub fn serves_only_mail(settings: &Config) -> bool {
    settings.role() == Service::Mail
}

/// Whether Dovecot's auth checks the passwords of mail clients at Homing itself.
pub fn asks_dovecot(settings: &Config) -> bool {
    serves_mail(settings) && settings.mail_auth == MailAuth::Dovecot
}

/// Whether this is a standard port of TLS from the first byte.
#[inline]
pub(crate) fn is_tls_port(port: u16) -> bool {
    Protocol::ALL.iter().any(|it| it.tls_port() == Some(port))
}

/// Warns where `mail_backend_tls` contradicts a standard port, or the wish to verify backends.
pub(crate) fn check_backend_tls(document: &Document, config: &Config, problems: &mut Problems<'_>) {
    let (key, mode) = (key::mail_backend_tls, config.mail_backend_tls);
    // A tag is silent on what it only inherits.
    let mut warn = |other: Option<usize>, what: &str| {
        if let Some(at) = document.place(key).or(other) {
            problems.warning(Some(at), key.name, what);
        }
    };
    for protocol in health::served(config) {
        let (name, port) = (protocol.name(), config.backend_port(protocol));
        let port_at = table::find(&port_key(name)).and_then(|it| document.place(it));
        let usual = match config.backend_tls_at(port) == BackendTls::Implicit {
            true if port == protocol.port() => "begins without TLS",
            false if is_tls_port(port) => "has TLS from the first byte",
            _ => continue,
        };
        let mode = mode.name();
        warn(
            port_at,
            &format!(
                "It is {mode}, but port {port} usually {usual}: logins will fail. Set {name}_backend_port, or use auto"
            ),
        );
    }
    if mode == BackendTls::None && config.names_ca() {
        let authorities = [key::ssl_client_ca_file, key::ssl_client_ca_dir];
        warn(
            authorities.into_iter().find_map(|it| document.place(it)),
            "It is none: no certificate of a backend is verified, and passwords go there in clear text",
        );
    }
}

/// The setting with the port of backends for a kind of listener or check.
pub(crate) fn port_key(protocol: &str) -> String {
    format!("{}_backend_port", protocol.replace('-', "_"))
}

/// Checks the values of a `[[tag]]` table, which are in `document`. `config` has the tag's settings.
pub(crate) fn check_tag(document: &Document, config: &Config, problems: &mut Problems<'_>) {
    check_name(
        document,
        key::mail_backend_tls_name,
        "a certificate",
        problems,
    );
    check_backend_tls(document, config, problems);
    tls_policy::check(document, config, problems);
    if config.mail_auth == MailAuth::Backend {
        check_senders(document, config, problems);
    }
}

fn check_name(document: &Document, key: &Spec, of: &str, problems: &mut Problems<'_>) {
    let name = document.text(key);
    if !name.is_empty() && DnsName::try_from(name).is_err() {
        let what = format!("'{name}' is not a valid name for {of}");
        let accepted = "a host name, as imap.example.org";
        problems.error(document.place(key), key.name, what, accepted);
    }
}

/// For a proxy without an auth service.
fn check_senders(document: &Document, config: &Config, problems: &mut Problems<'_>) {
    let (key, what) = (
        key::mail_backend_smtp_auth,
        "Nobody would check the passwords of senders",
    );
    if let (false, Some(at)) = (config.mail_backend_smtp_auth, document.place(key)) {
        let accepted = "true, or dovecot or an auth server in mail_auth";
        problems.error(Some(at), key.name, what, accepted);
    }
}

/// Checks the names and characters that the proxy uses.
pub(crate) fn check(document: &Document, config: &Config, problems: &mut Problems<'_>) {
    check_name(
        document,
        key::mail_backend_tls_name,
        "a certificate",
        problems,
    );
    check_name(document, key::hostname, "a host", problems);
    tls_policy::check(document, config, problems);
    if document
        .text(key::mail_auth)
        .eq_ignore_ascii_case("backend")
    {
        check_senders(document, config, problems);
    }
    let mut error = |key: &Spec, what: String, accepted: &str| {
        problems.error(document.place(key), key.name, what, accepted);
    };
    let pairs = &config.auth_username_translation;
    if !pairs.is_ascii() || !pairs.len().is_multiple_of(2) {
        let what = format!("'{pairs}' is not a list of pairs");
        let accepted = "pairs of ASCII characters, as \"%@\" or \"#@/@\"";
        error(key::auth_username_translation, what, accepted);
    }
    let odd = |c: &char| !c.is_ascii_punctuation() || *c == '@';
    if let Some(odd) = config.recipient_delimiter.chars().find(odd) {
        let what = format!("'{odd}' cannot be a recipient delimiter");
        let accepted = "ASCII punctuation other than @, as \"+\" or \"+-\"";
        error(key::recipient_delimiter, what, accepted);
    }
}

/// Each certificate needs a key at the same place of the other list. Without that list its own file holds the key.
pub(crate) fn check_certificates(document: &Document, problems: &mut Problems<'_>) {
    let keys = [key::ssl_server_cert_file, key::ssl_server_key_file];
    let [certs, private] = keys.map(|key| document.list(key));
    let private = if private.is_empty() { certs } else { private };
    if certs.len() != private.len() {
        let (more, fewer) = match certs.len() > private.len() {
            true => (keys[0], keys[1]),
            false => (keys[1], keys[0]),
        };
        let what = format!("{} has fewer files", fewer.name);
        let accepted = "a key for each certificate, in the same order";
        return problems.error(document.place(more), more.name, what, accepted);
    }
    let stars = |item: &Item| item.text.matches('*').count();
    for (cert, key) in certs.iter().zip(private) {
        let files = [(keys[0].name, cert), (keys[1].name, key)];
        for (name, item) in files.into_iter().take(1 + usize::from(cert.at != key.at)) {
            if !item.text.starts_with('/') {
                let what = format!("'{}' is not an absolute path", item.text);
                problems.error(Some(item.at), name, what, "a path that begins with /");
            }
            if item
                .text
                .split('/')
                .any(|part| part.matches('*').count() > 1)
            {
                let what = format!("'{}' has more than one * in a name", item.text);
                problems.error(
                    Some(item.at),
                    name,
                    what,
                    "at most one * between two slashes",
                );
            }
        }
        if stars(key) < stars(cert) || (stars(cert) == 0 && stars(key) > 0) {
            let what = format!("'{}' and '{}' do not go together", cert.text, key.text);
            let accepted = "a * in the key's path for each * in the certificate's, or none in both";
            problems.error(Some(key.at), keys[1].name, what, accepted);
        }
    }
}

/// `login_source_ips`, as Dovecot understands it: with a `?` before the first, those count that this machine has.
pub(crate) fn sources(
    document: &Document,
    network: &dyn Network,
    problems: &mut Problems<'_>,
) -> Vec<IpAddr> {
    let key = key::login_source_ips.name;
    let items = document.list(key::login_source_ips);
    let only_own = items.first().is_some_and(|it| it.text.starts_with('?'));
    let mut sources = Vec::new();
    for item in items {
        let name = item.text.trim_start_matches('?');
        let found = match (name.parse(), ranges::refusal(name)) {
            (Ok(ip), _) => vec![ip],
            (Err(_), _) if name.is_empty() => Vec::new(),
            (Err(_), Some(what)) => {
                problems.bearable(Some(item.at), key, what, "addresses of this machine");
                Vec::new()
            }
            (Err(_), None) => network.addresses(name).unwrap_or_else(|error| {
                let what = format!("'{name}' is not found: {error}");
                problems.bearable(Some(item.at), key, what, "addresses of this machine");
                Vec::new()
            }),
        };
        for ip in found {
            let is_own = network.is_local(ip);
            if !is_own && !only_own {
                let what = format!("{ip} is not an address of this machine");
                let accepted = "its addresses, or a ? before the first to leave out others";
                problems.bearable(Some(item.at), key, what, accepted);
            }
            if (is_own || !only_own) && !sources.contains(&ip) {
                sources.push(ip);
            }
        }
    }
    sources
}

/// Backends need a port, and must not be this proxy itself: each login would come back to it.
pub(crate) fn check_backends(
    s: &Config,
    network: &dyn Network,
    at: Option<usize>,
    problems: &mut Problems<'_>,
) {
    if serves_doveadm(s) && s.doveadm_password_file.is_none() {
        let what = "It is missing, and a listener of type doveadm requires it";
        problems.error(
            None,
            key::doveadm_password_file.name,
            what,
            "a file with the password",
        );
    }
    let tags = BTreeMap::from_iter(s.own_tags().map(|(tag, it)| (tag.name.as_str(), it)));
    let listeners = s.listeners.iter();
    for listener in listeners.filter(|it| it.backends.is_empty() && it.kind.is_proxied()) {
        let (address, name) = (listener.place.tcp(), listener.kind.name());
        let key = port_key(name);
        let port = |of: &Config| match listener.kind.mail() {
            Some(protocol) => Some(of.backend_port(protocol)),
            None => of.routed_backend_port(listener.kind.routed()?, address),
        };
        let Some(general) = port(s) else {
            let what =
                format!("It is missing, and the {name} listener at a path has no port to go by");
            problems.error(None, &key, what, "the port at which backends listen");
            continue;
        };
        let Some(address) = address else {
            continue;
        };
        let port = |tag: &str| tags.get(tag).and_then(port).unwrap_or(general);
        let mut backends = s
            .director_mail_servers
            .iter()
            .filter(|server| !server.id.is_named())
            .map(|it| (it.id, port(&it.tag)));
        if let Some((id, port)) = backends.find(|&(backend, port)| {
            network.reaches(SocketAddr::new(backend.default_locator(), port), address)
        }) {
            let what =
                format!("Backend {id} is this proxy itself: it has a listener at port {port}");
            let accepted = format!("backends on other machines, or at another port by {key}");
            problems.error(at, key::director_mail_servers.name, what, accepted);
        }
    }
}
