//! Settings of the mail proxy.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use ipnet::IpNet;
use rustls::pki_types::DnsName;

use super::document::{Document, Item};
use super::listener::network;
use super::mail_auth::MailAuth;
use super::network::Network;
use super::problem::Problems;
use super::ranges;
use super::{Certificate, Clients, ListenAddress, Settings};

/// Whether there are listeners for mail readers.
pub fn serves_mail(settings: &Settings) -> bool {
    let mut listeners = settings.fixed.listeners.iter();
    listeners.any(|listener| listener.kind.mail().is_some())
}

/// Whether there are listeners for mail readers, and none for Dovecot's processes.
pub fn serves_only_mail(settings: &Settings) -> bool {
    let mut listeners = settings.fixed.listeners.iter();
    let needs_dovecot = listeners.any(|it| it.kind.clients() == Clients::Dovecot);
    serves_mail(settings) && !needs_dovecot
}

/// Whether Dovecot's auth checks the passwords of mail readers at Homing itself.
pub fn asks_dovecot(settings: &Settings) -> bool {
    serves_mail(settings) && settings.mail.auth == MailAuth::Dovecot
}

/// Which certificates of backends are right. Without file and directory all are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Authorities {
    /// PEM file with authorities.
    pub file: Option<PathBuf>,
    /// Directory of such files.
    pub dir: Option<PathBuf>,
    /// The name that all certificates must have; `None`: the backend's host name, or its address.
    pub name: Option<String>,
}

impl Authorities {
    /// Whether certificates are verified.
    pub fn are_set(&self) -> bool {
        self.file.is_some() || self.dir.is_some()
    }
}

/// What a reload changes for mail readers that connect from then on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mail {
    /// Who checks passwords.
    pub auth: MailAuth,
    /// File with headers for an auth server; absolute.
    pub auth_headers: Option<PathBuf>,
    /// Whether they need TLS on their way to an auth server on another machine.
    pub auth_tls_required: bool,
    /// Domain of names that were typed without one; empty: they stay so.
    pub default_domain: String,
    /// Each of these characters begins a detail in a name; all are ASCII.
    pub detail_delimiters: String,
    /// Pairs of ASCII characters: in a name the first of each counts as the second.
    pub translation: String,
    /// Whether the authorization name of a login may differ from its user.
    pub master_logins: bool,
    /// Backends that may be logged in to without TLS though they have had it.
    pub plain_backends: Vec<IpAddr>,
    /// Which certificates of backends are right.
    pub authorities: Authorities,
    /// Whether connections to backends begin with a PROXY header, which names the client.
    pub backend_haproxy: bool,
    /// Our addresses for connections to backends, in turn; empty: the system chooses.
    pub sources: Vec<IpAddr>,
    /// Networks whose readers never wait longer for the answer to a wrong password than others.
    pub unlimited: Vec<IpNet>,
    /// Most sessions of a user from one address; 0: any number.
    pub most_sessions: usize,
    /// Whether a reader that no backend can log in now is closed without an answer.
    pub closes_on_failure: bool,
    /// Networks of load balancers, which name their clients.
    pub balancers: Vec<IpNet>,
    /// How long a load balancer may take to name its client. Whole seconds.
    pub balancer_timeout: Duration,
    /// Networks of proxies, which name their clients.
    pub proxies: Vec<IpNet>,
    /// Networks from which passwords may come without TLS.
    pub plain_clients: Vec<IpNet>,
    /// How long sessions may go on when the process is to end. Whole seconds.
    pub shutdown_timeout: Duration,
    /// File of names that lead to another mailbox.
    pub aliases: Option<PathBuf>,
}

impl Mail {
    pub(super) fn of(document: &Document) -> Mail {
        let all = |key| networks(document, key).filter_map(Result::ok).collect();
        Mail {
            // A host name has to be looked up: see `MailAuth::of`.
            auth: MailAuth::default(),
            auth_headers: document.file("mail_auth_header_file"),
            auth_tls_required: document.yes("mail_auth_tls_required"),
            default_domain: document.text("auth_default_domain"),
            detail_delimiters: document.text("recipient_delimiter"),
            translation: document.text("auth_username_translation"),
            master_logins: document.yes("mail_master_logins"),
            plain_backends: plain_backends(document).filter_map(Result::ok).collect(),
            authorities: Authorities {
                file: document.file("ssl_client_ca_file"),
                dir: document.file("ssl_client_ca_dir"),
                name: Some(document.text("mail_backend_tls_name")).filter(|name| !name.is_empty()),
            },
            backend_haproxy: document.yes("mail_backend_haproxy"),
            // Host names have to be looked up: see `sources`.
            sources: Vec::new(),
            unlimited: all(UNLIMITED),
            balancers: all(BALANCERS),
            proxies: all(PROXIES),
            plain_clients: all(PLAIN_CLIENTS),
            balancer_timeout: document.duration("haproxy_timeout"),
            most_sessions: document.number("mail_max_userip_connections") as usize,
            closes_on_failure: document.yes("mail_close_on_failure"),
            shutdown_timeout: document.duration("shutdown_timeout"),
            aliases: document.file("username_alias_file"),
        }
    }
}

fn plain_backends(document: &Document) -> impl Iterator<Item = Result<IpAddr, &Item>> {
    let items = document.list("mail_backends_without_tls").iter();
    items.map(|item| item.text.parse().map_err(|_| item))
}

const UNLIMITED: &str = "mail_unlimited_networks";
const BALANCERS: &str = "haproxy_trusted_networks";
const PROXIES: &str = "login_trusted_networks";
const PLAIN_CLIENTS: &str = "login_plain_networks";

fn networks<'d>(
    document: &'d Document,
    key: &str,
) -> impl Iterator<Item = Result<IpNet, (&'d Item, String)>> + use<'d> {
    let items = document.list(key).iter();
    items.map(|item| network(&item.text).map_err(|what| (item, what)))
}

/// What is wrong with them together.
pub(super) fn check(document: &Document, problems: &mut Problems<'_>) {
    for item in plain_backends(document).filter_map(Result::err) {
        let what = ranges::refusal(&item.text);
        let what = what.unwrap_or_else(|| format!("'{}' is no address", item.text));
        let accepted = "addresses of backends";
        problems.error(Some(item.at), "mail_backends_without_tls", what, accepted);
    }
    for key in [UNLIMITED, BALANCERS, PROXIES, PLAIN_CLIENTS] {
        for (item, what) in networks(document, key).filter_map(Result::err) {
            problems.error(Some(item.at), key, what, "networks, as 10.0.0.0/8");
        }
    }
    for (key, of) in [
        ("mail_backend_tls_name", "a certificate"),
        ("hostname", "a host"),
    ] {
        let name = document.text(key);
        if !name.is_empty() && DnsName::try_from(name.as_str()).is_err() {
            let what = format!("'{name}' is no name that {of} can have");
            let accepted = "a host name, as imap.example.org";
            problems.error(document.place(key), key, what, accepted);
        }
    }
    let key = "auth_username_translation";
    let pairs = document.text(key);
    if !pairs.is_ascii() || !pairs.len().is_multiple_of(2) {
        let what = format!("'{pairs}' is not a list of pairs");
        let accepted = "pairs of ASCII characters, as \"%@\" or \"#@/@\"";
        problems.error(document.place(key), key, what, accepted);
    }
    let key = "recipient_delimiter";
    let delimiters = document.text(key);
    let odd = |c: &char| !c.is_ascii_punctuation() || *c == '@';
    if let Some(odd) = delimiters.chars().find(odd) {
        let what = format!("'{odd}' can begin no detail in a name");
        let accepted = "ASCII punctuation other than @, as \"+\" or \"+-\"";
        problems.error(document.place(key), key, what, accepted);
    }
}

/// Each certificate with the key that has the same place in its list.
pub(super) fn certificates(document: &Document, problems: &mut Problems<'_>) -> Vec<Certificate> {
    let keys = ["ssl_server_cert_file", "ssl_server_key_file"];
    let [certs, private] = keys.map(|key| document.list(key));
    if certs.len() != private.len() {
        let (more, fewer) = if certs.len() > private.len() {
            (0, 1)
        } else {
            (1, 0)
        };
        let what = format!("{} has fewer files", keys[fewer]);
        let accepted = "a key for each certificate, in the same order";
        problems.error(document.place(keys[more]), keys[more], what, accepted);
        return Vec::new();
    }
    let stars = |item: &Item| item.text.matches('*').count();
    let mut all = Vec::new();
    for (cert, key) in certs.iter().zip(private) {
        for (name, item) in [(keys[0], cert), (keys[1], key)] {
            if !item.text.starts_with('/') {
                let what = format!("'{}' is no absolute path", item.text);
                problems.error(Some(item.at), name, what, "a path that begins with /");
            }
        }
        if stars(cert) > 1 || stars(cert) != stars(key) {
            let what = format!("'{}' and '{}' do not go together", cert.text, key.text);
            let accepted = "one * in both, which stands for the same part of a name, or none";
            problems.error(Some(key.at), keys[1], what, accepted);
        }
        all.push(Certificate {
            cert: (&cert.text).into(),
            key: (&key.text).into(),
        });
    }
    all
}

/// `login_source_ips`, as Dovecot understands it: with a `?` before the first, those count that this machine has.
pub(super) fn sources(
    document: &Document,
    network: &dyn Network,
    problems: &mut Problems<'_>,
) -> Vec<IpAddr> {
    let key = "login_source_ips";
    let items = document.list(key);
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
                let what = format!("{ip} is no address of this machine");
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

/// A backend must not be this proxy itself: each login would come back to it.
pub(super) fn check_backends(
    s: &Settings,
    network: &dyn Network,
    at: Option<usize>,
    problems: &mut Problems<'_>,
) {
    let listeners = s.fixed.listeners.iter();
    for listener in listeners.filter(|it| it.backends.is_empty()) {
        let (Some(protocol), ListenAddress::Tcp(address)) = (listener.kind.mail(), &listener.place)
        else {
            continue;
        };
        let port = s.fixed.backend_port(protocol);
        let is_here = |ip: IpAddr| {
            let is_everywhere = address.ip().is_unspecified() && address.is_ipv4() == ip.is_ipv4();
            ip == address.ip() || is_everywhere && network.is_local(ip)
        };
        let backends = &s.fixed.director_mail_servers;
        if let Some(own) = backends
            .iter()
            .find(|it| port == address.port() && is_here(it.ip))
        {
            let ip = own.ip;
            let what =
                format!("Backend {ip} is this proxy itself: it has a listener at port {port}");
            let accepted = format!(
                "backends on other machines, or at another port by {}_backend_port",
                protocol.name()
            );
            problems.error(at, "director_mail_servers", what, accepted);
        }
    }
}
