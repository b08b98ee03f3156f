//! `homing check --security`: what an auditor would object to in a valid configuration, each with its remedy.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use ipnet::IpNet;

use crate::shell;
use homing_certificates::certificate_files;
use homing_daemon::start::faults::{own_user, programs};
use homing_os::container;
use homing_os::files::{is_exposed_secret, is_open_to_others};
use homing_settings::mail::{asks_dovecot, serves_mail, serves_only_mail};
use homing_settings::mail_auth::{AuthServerAddress, MailAuth, without_query};
use homing_settings::user_map::{SocketmapAddress, UserMapSource};
use homing_settings::{
    BackendTls, Certificate, CheckTls, Clients, Config, FlushUri, ListenAddress, Listener,
    ListenerKind, place_text,
};
use homing_tls::skim::Skimmer;
use homing_tls::trust::read_secret;
use homing_wire::secret_file;

/// One objection.
pub(super) struct Finding {
    /// The weakness, and what it allows.
    pub what: String,
    /// A line for the configuration file, or a command.
    pub fix: String,
}

#[derive(Default)]
struct Findings(Vec<Finding>);

impl Findings {
    fn add(&mut self, applies: bool, what: impl Into<String>, fix: impl Into<String>) {
        if applies {
            let (what, fix) = (what.into(), fix.into());
            self.0.push(Finding { what, fix });
        }
    }
}

/// All objections to `config`, which was read from `file`.
pub(super) fn audit(config: &Config, file: &Path) -> Vec<Finding> {
    let mut findings = Findings::default();
    of_user(config, &mut findings);
    findings.add(
        !config.sandbox,
        "the sandbox is off: threads that read from the network may open files and run programs",
        "sandbox = true",
    );
    of_ring(config, &mut findings);
    for listener in &config.listeners {
        of_listener(listener, config, &mut findings);
    }
    if serves_mail(config) {
        of_clients(config, &mut findings);
        of_backends(config, &mut findings);
    }
    of_checks(config, &mut findings);
    of_services(config, &mut findings);
    let pairs = of_certificates(config, &mut findings);
    of_files(config, file, &pairs, &mut findings);
    of_secrets(config, &mut findings);
    findings.0
}

/// Wider than any one site's network, private ones included.
fn is_everybody(network: &IpNet) -> bool {
    network.prefix_len() < if network.addr().is_ipv4() { 8 } else { 7 }
}

fn is_loopback(network: &IpNet) -> bool {
    network.network().is_loopback() && network.broadcast().is_loopback()
}

fn of_user(config: &Config, findings: &mut Findings) {
    // The container decides who runs, and that is not root.
    if config.user.is_none() && container::has_no_root() {
        return;
    }
    let has_default = serves_only_mail(config) && !asks_dovecot(config);
    let default = own_user().filter(|_| has_default);
    let fix = match has_default {
        true => "user = \"homing\"  (the packages create that user)",
        false => "user = \"dovecot\"",
    };
    match config.user.as_deref().or(default) {
        Some("nobody" | "65534") => {
            let what = "Homing runs as nobody: other programs of that user can read its files and send it commands";
            findings.add(true, what, fix);
        }
        None | Some("root" | "0") => findings.add(
            true,
            "Homing keeps the rights of root if root starts it",
            fix,
        ),
        Some(_) => {}
    }
    findings.add(
        matches!(config.group.as_deref(), Some("root" | "0")),
        "Homing runs in the group root: it can read and change the files of that group",
        "group = \"\", for the user's own group",
    );
}

fn of_ring(config: &Config, findings: &mut Findings) {
    let is_ring = !config.director_servers.is_empty();
    let has_tls = config.has_ring_tls();
    findings.add(
        is_ring && !has_tls,
        "the ring has no TLS: any account at a proxy's address can add a backend and collect passwords",
        "director_ring_secret_file = \"/etc/homing/ring-secret\", and then director_ring_tls_required = true",
    );
    findings.add(
        is_ring && has_tls && !config.requires_ring_tls(),
        "the ring accepts proxies without TLS: a man in the middle can prevent TLS",
        "director_ring_tls_required = true",
    );
}

fn of_listener(listener: &Listener, config: &Config, findings: &mut Findings) {
    let (kind, clients) = (listener.kind, listener.kind.clients());
    let name = format!(
        "the {} listener at {}",
        kind.name(),
        place_text(&listener.place)
    );
    let Some(address) = listener.place.tcp() else {
        // Dovecot keeps its own sockets open to all, in a directory that is not.
        let is_open =
            listener.mode & 0o002 != 0 && matches!(clients, Clients::Operators | Clients::Servers);
        let what = format!("{name} is open to every local user");
        return findings.add(
            is_open,
            what,
            "mode = \"0660\", with the group of its clients",
        );
    };
    let allow = &listener.allow;
    let is_remote =
        !address.ip().is_loopback() && (allow.is_empty() || !allow.iter().all(is_loopback));
    let is_open = is_remote && (allow.is_empty() || allow.iter().any(is_everybody));
    findings.add(
        is_open && !matches!(clients, Clients::Mail | Clients::Directors),
        format!("{name} is open to all networks"),
        "allow = [\"10.1.0.0/24\"], with the networks of its clients",
    );
    let (exposed, fix) = match kind {
        ListenerKind::Admin => (
            "has neither a login nor TLS, and its commands can collect passwords",
            "path = \"/run/homing/admin\", in place of address",
        ),
        ListenerKind::Http if config.http_tls().is_none() => (
            "accepts tokens in clear text",
            "http_tls_cert = \"/etc/homing/http.pem\"",
        ),
        ListenerKind::Login | ListenerKind::Userdb | ListenerKind::Authreply => (
            "carries passwords in clear text",
            "path = \"/run/homing/NAME\", in place of address",
        ),
        _ if kind.name() == "doveadm" && listener.ssl != Some(true) => {
            ("accepts the doveadm password in clear text", "ssl = true")
        }
        _ => return,
    };
    // Every local user can connect to a port on loopback.
    let is_exposed = is_remote || kind == ListenerKind::Admin;
    findings.add(is_exposed, format!("{name} {exposed}"), fix);
}

fn of_clients(config: &Config, findings: &mut Findings) {
    let has_logins = config.listeners.iter().any(|it| it.kind.mail().is_some());
    findings.add(
        has_logins && config.ssl_server_cert_file.is_empty(),
        "clients get a self-signed certificate: they cannot tell this proxy from a man in the middle",
        "ssl_server_cert_file = \"/etc/homing/mail.pem\"",
    );
    findings.add(
        !config.login_plain_networks.iter().all(is_loopback),
        "clients of login_plain_networks may send passwords in clear text",
        "login_plain_networks = []",
    );
    for (key, networks, right) in [
        (
            "haproxy_trusted_networks",
            &config.haproxy_trusted_networks,
            "claim any address and TLS",
        ),
        (
            "login_trusted_networks",
            &config.login_trusted_networks,
            "claim any address",
        ),
        (
            "mail_unlimited_networks",
            &config.mail_unlimited_networks,
            "guess passwords without a limit",
        ),
    ] {
        findings.add(
            networks.iter().any(is_everybody),
            format!("{key} lets anyone {right}"),
            format!("{key} = [\"10.1.0.0/24\"], with your own machines only"),
        );
    }
    if let MailAuth::Server(server) = &config.mail_auth
        && let AuthServerAddress::Tcp { server: at, tls } = &server.place
    {
        let addresses = at.addresses();
        findings.add(
            !tls && !addresses.iter().all(|it| it.ip().is_loopback()),
            "passwords go to the auth server in clear text",
            format!(
                "mail_auth = \"https://{}{}\"",
                server.host,
                without_query(&server.path)
            ),
        );
    }
}

fn of_backends(config: &Config, findings: &mut Findings) {
    let tags = Vec::from_iter(config.own_tags());
    let is_general = |tag: &str| tags.iter().all(|it| it.0.name != tag);
    let has_general = config.backend_tags().any(is_general)
        || config.listeners.iter().any(|it| !it.backends.is_empty());
    let general = has_general.then_some((String::new(), String::new(), config));
    let tagged = tags.iter().map(|(tag, own)| {
        let name = &tag.name;
        (
            format!(" of the tag {name}"),
            format!("  (in [[tag]] {name})"),
            own,
        )
    });
    for (whose, place, own) in general.into_iter().chain(tagged) {
        findings.add(
            own.mail_backend_tls == BackendTls::None,
            format!("passwords go to the backends{whose} in clear text"),
            format!("mail_backend_tls = \"auto\"{place}"),
        );
        findings.add(
            !own.ssl_client_require_valid_cert,
            format!("certificates of the backends{whose} are not verified: a man in the middle can read passwords"),
            format!("ssl_client_require_valid_cert = true{place}, after `homing backend trust`"),
        );
        findings.add(
            own.mail_backends_without_tls.goes_beyond_loopback(),
            format!("some backends{whose} may get passwords in clear text"),
            format!("mail_backends_without_tls = []{place}"),
        );
    }
}

fn of_checks(config: &Config, findings: &mut Findings) {
    for check in config.health_checks.iter().filter(|it| it.user.is_some()) {
        let is_plain = check.tls == CheckTls::No && !check.tls_follows_logins;
        findings.add(
            is_plain || !check.tls_verify,
            format!(
                "the health check {} sends its password without verified TLS",
                check.name
            ),
            "remove tls and tls_verify from its table: it then reaches backends as logins do",
        );
    }
}

/// The services that Homing asks, and whose answers decide where a password goes.
fn of_services(config: &Config, findings: &mut Findings) {
    if let Some(UserMapSource::Socketmap(server)) = &config.user_map
        && let SocketmapAddress::Tcp(at) = &server.address
    {
        let addresses = at.addresses();
        findings.add(
            addresses.is_empty() || !addresses.iter().all(|address| address.ip().is_loopback()),
            "the socketmap is asked over the network without TLS: a man in the middle can read names and change homes",
            "user_map = \"socketmap:unix:/run/homing/map:homes\", with a server or a tunnel on this machine",
        );
    }
    // While the service is stopped anyone can listen in its place, whether the directory is sticky or not.
    let sockets = service_sockets(config);
    let directories = sockets.iter().filter_map(|socket| socket.parent());
    for directory in BTreeSet::from_iter(directories) {
        findings.add(
            is_sticky(directory) && is_open_to_others(directory, 0o002),
            format!(
                "every local user can create a socket in {} that Homing asks, and so collect passwords or choose backends",
                directory.display()
            ),
            "move the socket to a directory that only its service can write, such as /run/NAME",
        );
    }
}

/// Returns the files of all certificates for clients.
fn of_certificates(config: &Config, findings: &mut Findings) -> Vec<Certificate> {
    let mut pairs = Vec::new();
    let mut skimmer = Skimmer::default();
    for content in config
        .server_certificates()
        .iter()
        .flat_map(certificate_files::read)
    {
        pairs.push(content.pair.clone());
        let outline = content.skim(&mut skimmer).ok();
        let own = outline.as_ref().and_then(|outline| outline.path.first());
        findings.add(
            own.is_some_and(|own| own.is_self_issued()),
            format!(
                "{} is self-signed: clients cannot tell this proxy from a man in the middle",
                content.pair.cert.display()
            ),
            "ssl_server_cert_file = \"/etc/homing/mail.pem\", with a certificate from a CA that the clients trust",
        );
    }
    pairs
}

/// The general configuration, and that of each tag with settings of its own.
fn with_tags(config: &Config) -> impl Iterator<Item = Config> {
    let tags = config.own_tags().map(|(_, own)| own);
    tags.chain([config.clone()])
}

/// `pairs`: the certificates for clients.
fn secret_files(config: &Config, pairs: &[Certificate]) -> BTreeSet<PathBuf> {
    let keys = pairs.iter().map(|pair| pair.key.clone());
    keys.chain(config.secret_files().into_keys()).collect()
}

/// Whether the configuration file itself has what may be a key for the auth server. A value from the environment is
/// not in the file.
fn has_auth_server_key(config: &Config, file: &Path) -> bool {
    const WORDS: [&str; 6] = ["authorization", "cookie", "key", "pass", "secret", "token"];
    let headers = config.listeners.iter().flat_map(|it| &it.mail_auth_headers);
    let keys = headers.filter_map(|header| {
        let (name, value) = header.split_once(':')?;
        let name = name.to_ascii_lowercase();
        WORDS
            .iter()
            .any(|word| name.contains(word))
            .then_some(value.trim())
    });
    let bytes = fs::read(file).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let is_in_file = |key| !text.contains("${") || text.contains(key);
    keys.chain(config.mail_auth.query()).any(is_in_file)
}

/// Secrets that are in use, and that a stranger could guess.
fn of_secrets(config: &Config, findings: &mut Findings) {
    for file in config.password_files().into_keys() {
        // The check before the audit has reported a file that is needed and cannot be read.
        let Ok(text) = read_secret(&file) else {
            continue;
        };
        let name = file.display();
        let mut fix = "replace it: `openssl rand -hex 32` makes a secret".to_owned();
        if config.director_ring_secret_file.as_ref() == Some(&file) {
            fix += ". Change the file on all proxies, then reload all: their connections stay";
        }
        for line in secret_file::entries_or_only_line(&text) {
            findings.add(
                line.is_comment(),
                format!("the only line of {name} looks like a comment, and is used as the secret"),
                &fix,
            );
            findings.add(
                secret_file::is_repetitive(line.trimmed()),
                format!(
                    "the secret in line {} of {name} is repetitive, and can be guessed",
                    line.number
                ),
                &fix,
            );
        }
    }
}

/// Files and programs that anyone may read, and on whose content Homing relies.
fn trusted_files(config: &Config, pairs: &[Certificate]) -> BTreeSet<PathBuf> {
    let backends = with_tags(config).flat_map(|own| {
        let dir = own.ssl_client_ca_dir;
        let entries = dir.iter().flat_map(fs::read_dir).flatten().flatten();
        let in_dir = Vec::from_iter(entries.map(|it| Some(it.path())));
        let named = [own.ssl_client_cert_file, own.ssl_client_ca_file, dir];
        named.into_iter().chain(in_dir)
    });
    let checks = config.health_checks.iter().map(|it| it.tls_ca.clone());
    let map = match &config.user_map {
        Some(UserMapSource::File(path)) => Some(path.clone()),
        _ => None,
    };
    let single = [
        config.ssl_server_ca_file.clone(),
        config.ssl_server_crl_file.clone(),
        config.director_ring_tls_cert.clone(),
        config.director_ring_tls_ca.clone(),
        config.http_tls_cert.clone(),
        config.username_alias_file.clone(),
        config.state_path.clone(),
        config.pin_file.clone(),
        map,
    ];
    let others = single.into_iter().chain(backends).chain(checks).flatten();
    let certificates = pairs.iter().map(|pair| pair.cert.clone());
    let programs = programs(config).map(|(_, program)| program.to_owned());
    certificates.chain(others).chain(programs).collect()
}

/// Unix sockets of Homing, and of the services that it asks. Their own modes say who may connect, not who serves.
fn sockets(config: &Config) -> Vec<PathBuf> {
    let mut all = service_sockets(config);
    for listener in &config.listeners {
        if let ListenAddress::Unix(path) | ListenAddress::Fifo(path) = &listener.place {
            all.push(path.clone());
        }
    }
    all
}

/// Unix sockets of the services that Homing asks.
fn service_sockets(config: &Config) -> Vec<PathBuf> {
    let mut all = Vec::new();
    if !serves_only_mail(config) || asks_dovecot(config) {
        all.push(config.auth_login_path.clone());
        all.push(config.auth_userdb_path.clone());
    }
    if let MailAuth::Server(server) = &config.mail_auth
        && let AuthServerAddress::Unix(path) = &server.place
    {
        all.push(path.clone());
    }
    if let Some(UserMapSource::Socketmap(server)) = &config.user_map
        && let SocketmapAddress::Unix(path) = &server.address
    {
        all.push(path.clone());
    }
    if let Some(FlushUri::Unix(path)) = &config.director_flush_socket {
        all.push(path.into());
    }
    all
}

fn is_sticky(directory: &Path) -> bool {
    fs::metadata(directory).is_ok_and(|metadata| metadata.mode() & 0o1000 != 0)
}

/// The directories in which every local user can replace `file`, or a directory or link on the way to it.
fn open_directories(file: &Path) -> Vec<PathBuf> {
    let ways = [std::path::absolute(file), fs::canonicalize(file)];
    let above = ways.iter().flatten().flat_map(|it| it.ancestors().skip(1));
    let open = above.filter(|dir| is_open_to_others(dir, 0o002) && !is_sticky(dir));
    let open = open.filter(|dir| !container::is_private_volume(dir));
    open.flat_map(fs::canonicalize).collect()
}

fn of_files(config: &Config, file: &Path, pairs: &[Certificate], findings: &mut Findings) {
    let mut secrets = secret_files(config, pairs);
    if has_auth_server_key(config, file) {
        secrets.insert(file.to_owned());
    }
    let mut trusted = trusted_files(config, pairs);
    trusted.insert(file.to_owned());
    for secret in &secrets {
        findings.add(
            is_exposed_secret(secret),
            format!(
                "{} holds a secret, and is open to every local user",
                secret.display()
            ),
            format!(
                "chmod o= {}  (and replace the secret)",
                shell::quoted(secret)
            ),
        );
    }
    let sockets = sockets(config);
    let named = secrets.iter().chain(&trusted).chain(&sockets);
    let directories = named.flat_map(|it| open_directories(it));
    let files = trusted.difference(&secrets).cloned();
    let files = files.filter(|it| is_open_to_others(it, 0o002));
    // `ssl_client_ca_dir` is among them.
    let files = files.filter(|path| !(path.is_dir() && container::is_private_volume(path)));
    for path in BTreeSet::from_iter(files.chain(directories)) {
        findings.add(
            true,
            format!("every local user can change {}", path.display()),
            format!("chmod o-w {}", shell::quoted(&path)),
        );
    }
}
