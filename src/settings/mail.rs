//! Settings of the mail proxy.

use std::net::IpAddr;

use homing_mail::Protocol;
use homing_mail::routed::RoutedProtocol;
use rustls::pki_types::DnsName;

use super::document::{Document, Item};
use super::mail_auth::MailAuth;
use super::network::Network;
use super::problem::Problems;
use super::ranges;
use super::table::Spec;
use super::{BackendTls, Clients, Config, ListenerKind, health, key};

/// Whether there are listeners for mail clients.
pub fn serves_mail(settings: &Config) -> bool {
    let mut listeners = settings.listeners.iter();
    listeners.any(|listener| listener.kind.is_proxied())
}

/// Whether there is a listener of type doveadm.
pub fn serves_doveadm(settings: &Config) -> bool {
    let mut listeners = settings.listeners.iter();
    listeners.any(|listener| listener.kind.routed() == Some(RoutedProtocol::Doveadm))
}

/// Whether there are listeners for mail clients, and none for Dovecot's processes.
pub fn serves_only_mail(settings: &Config) -> bool {
    let mut listeners = settings.listeners.iter();
    let needs_dovecot = listeners.any(|it| it.kind.clients() == Clients::Dovecot);
    serves_mail(settings) && !needs_dovecot
}

/// Whether Dovecot's auth checks the passwords of mail clients at Homing itself.
pub fn asks_dovecot(settings: &Config) -> bool {
    serves_mail(settings) && settings.mail_auth == MailAuth::Dovecot
}

/// Whether this is a standard port of TLS from the first byte.
pub(super) fn is_tls_port(port: u16) -> bool {
    Protocol::ALL.iter().any(|it| it.tls_port() == Some(port))
}

/// Warns where `mail_backend_tls` contradicts a standard port, or the wish to verify backends.
pub(super) fn check_backend_tls(document: &Document, config: &Config, problems: &mut Problems<'_>) {
    let (key, mode) = (key::mail_backend_tls, config.mail_backend_tls);
    let mut warn = |what: &str| problems.warning(document.place(key), key.name, what);
    for protocol in health::served(config) {
        let (name, port) = (protocol.name(), config.backend_port(protocol));
        let usual = match config.backend_tls_at(port) == BackendTls::Implicit {
            true if port == protocol.port() => "begins without TLS",
            false if is_tls_port(port) => "has TLS from the first byte",
            _ => continue,
        };
        let mode = mode.name();
        warn(&format!(
            "It is {mode}, but port {port} usually {usual}: logins will fail. Set {name}_backend_port, or use auto"
        ));
    }
    if mode == BackendTls::None && config.verifies_backends() {
        warn(
            "It is none: no certificate of a backend is verified, and passwords go there in clear text",
        );
    }
}

/// Checks the names and characters that the proxy uses.
pub(super) fn check(document: &Document, config: &Config, problems: &mut Problems<'_>) {
    let mut error = |key: &Spec, what: String, accepted: &str| {
        problems.error(document.place(key), key.name, what, accepted);
    };
    for (key, of) in [
        (key::mail_backend_tls_name, "a certificate"),
        (key::hostname, "a host"),
    ] {
        let name = document.text(key);
        if !name.is_empty() && DnsName::try_from(name).is_err() {
            let what = format!("'{name}' is not a valid name for {of}");
            error(key, what, "a host name, as imap.example.org");
        }
    }
    if !config.mail_backend_smtp_auth
        && document
            .text(key::mail_auth)
            .eq_ignore_ascii_case("backend")
    {
        let what = "Nobody would check the passwords of senders".to_owned();
        let accepted = "true, or dovecot or an auth server in mail_auth";
        error(key::mail_backend_smtp_auth, what, accepted);
    }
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
pub(super) fn check_certificates(document: &Document, problems: &mut Problems<'_>) {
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
        }
        if stars(cert) > 1 || stars(cert) != stars(key) {
            let what = format!("'{}' and '{}' do not go together", cert.text, key.text);
            let accepted = "one * in both, which stands for the same part of a name, or none";
            problems.error(Some(key.at), keys[1].name, what, accepted);
        }
    }
}

/// `login_source_ips`, as Dovecot understands it: with a `?` before the first, those count that this machine has.
pub(super) fn sources(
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
pub(super) fn check_backends(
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
            "a file whose first line is the password",
        );
    }
    let listeners = s.listeners.iter();
    for listener in listeners.filter(|it| it.backends.is_empty()) {
        let (address, name) = (listener.place.tcp(), listener.kind.name());
        let key = format!("{}_backend_port", name.replace('-', "_"));
        let port = match listener.kind {
            ListenerKind::Mail(protocol) => Some(s.backend_port(protocol)),
            ListenerKind::Routed(protocol) => s.routed_backend_port(protocol, address),
            _ => continue,
        };
        let Some(port) = port else {
            let what =
                format!("It is missing, and the {name} listener at a path has no port to go by");
            problems.error(None, &key, what, "the port at which backends listen");
            continue;
        };
        let Some(address) = address else {
            continue;
        };
        let mut backends = s.director_mail_servers.iter().map(|it| it.ip);
        if let Some(ip) = backends.find(|&ip| network.reaches((ip, port).into(), address)) {
            let what =
                format!("Backend {ip} is this proxy itself: it has a listener at port {port}");
            let accepted = format!("backends on other machines, or at another port by {key}");
            problems.error(at, key::director_mail_servers.name, what, accepted);
        }
    }
}
