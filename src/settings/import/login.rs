//! The settings of Dovecot's login processes, but for their ports and their auth.

use std::net::IpAddr;

use ipnet::IpNet;

use super::conf::Set;
use super::listeners::{DisabledService, Found};
use super::{Import, NoteKind, certificates, names, verification, webmail, write};
use crate::kinds::Kind;
use crate::listening::listener::DEFAULT_MODE;
use crate::schema::table;
use crate::{Config, ListenerKind, key};

/// A setting here, and what it is in Dovecot.
const SAME: [(&str, &[&str]); 9] = [
    ("hostname", &["hostname"]),
    (
        "auth_master_user_separator",
        &["auth_master_user_separator"],
    ),
    ("login_source_ips", &["login_source_ips"]),
    ("login_trusted_networks", &["login_trusted_networks"]),
    ("haproxy_trusted_networks", &["haproxy_trusted_networks"]),
    ("haproxy_timeout", &["haproxy_timeout"]),
    (
        "auth_default_domain",
        &["auth_default_domain", "auth_default_realm"],
    ),
    ("auth_username_translation", &["auth_username_translation"]),
    ("recipient_delimiter", &["recipient_delimiter"]),
];

/// What is worth a word where it has a certain value.
const NOTICES: [(&str, &[&str], &str); 6] = [
    (
        "ssl_min_protocol",
        &["ANY", "SSLv3", "TLSv1", "TLSv1.0", "TLSv1.1"],
        "Homing speaks TLS 1.2 and 1.3 only. Clients that know neither cannot connect any more",
    ),
    ("disable_plaintext_auth", &["no"], CLEARTEXT),
    ("auth_allow_cleartext", &["yes"], CLEARTEXT),
    (
        "ssl",
        &["no"],
        "Homing offers TLS all the same, by STARTTLS. Without ssl_server_cert_file it uses a self-signed certificate",
    ),
    (
        "ssl",
        &["required"],
        "so it is here, but for clients on this machine and in login_plain_networks",
    ),
    ("ssl_verify_client_cert", &["yes"], CLIENT_CERTIFICATES),
];
const CLIENT_CERTIFICATES: &str = "Homing asks clients for no certificate until you set ssl_server_ca_file, and client_certificate at the listeners";
const CLEARTEXT: &str = "Homing rejects passwords without TLS, except from this machine and login_plain_networks. \
                         Add a webmail without TLS there. Other clients without TLS cannot log in any more";

/// What has no counterpart, and why.
const LEFT: [(&str, &str); 6] = [
    (
        "auth_mechanisms",
        "Homing offers PLAIN and LOGIN, and of XOAUTH2, OAUTHBEARER and SCRAM what all backends offer. With mail_auth = \
         \"dovecot\" it offers what auth lists",
    ),
    ("ssl_key_password", "Homing needs keys without passphrase"),
    (
        "ssl_server_key_password",
        "Homing needs keys without passphrase",
    ),
    ("ssl_server_request_client_cert", CLIENT_CERTIFICATES),
    (
        "submission_relay_host",
        "mail clients log in at the user's backend, or at the backends that the listener has",
    ),
    (
        "login_log_format_elements",
        "the log has Dovecot's usual elements",
    ),
];

/// What Dovecot's global settings demand of clients, and each of Homing's listeners must.
pub(super) struct Access {
    /// The networks that need no TLS, with blanks between them.
    pub(super) plain_networks: String,
    /// Nobody logs in without a client certificate.
    pub(super) needs_certificate: bool,
}

/// What login processes go by, and what of it has no place here.
pub(super) fn import(import: &mut Import<'_>) -> Access {
    certificates::import(import);
    let needs_certificate = certificates::import_of_clients(import);
    verification::import(import);
    for (ours, theirs) in SAME {
        let set = theirs.iter().find_map(|key| import.root.find(key));
        // The director's import may have had it.
        let is_known = import.settings.iter().any(|(key, _)| *key == ours);
        let is_void = ours == "auth_default_domain" && names::lose_their_domain(import.root);
        if let Some(set) = set.filter(|_| !is_known && !is_void) {
            setting(import, ours, &set);
        }
    }
    names::import_domainless_names(import);
    let plain_networks = webmail::import(import);
    let applies = |text: &str| !needs_certificate || text != CLIENT_CERTIFICATES;
    for (key, values, text) in NOTICES {
        let set = import.root.find(key);
        if let Some(set) = set.filter(|set| values.contains(&set.value.as_str()) && applies(text)) {
            let text = format!("{}: {key} = {}: {text}", set.at, set.value);
            import.note(NoteKind::Notice, text);
        }
    }
    tls_policy(import);
    greeting(import);
    for (key, why) in LEFT {
        let set = import.root.find(key);
        let is_default =
            |set: &Set| ["", "no", "plain", "plain login"].contains(&set.value.as_str());
        if let Some(set) = set.filter(|set| !is_default(set) && applies(why)) {
            import.note(NoteKind::Dropped, format!("{}: {key}: {why}", set.at));
        }
    }
    Access {
        plain_networks,
        needs_certificate,
    }
}

/// Whether this value of `ssl_min_protocol` excludes TLS 1.2.
pub(super) fn is_tls_13(version: &str) -> bool {
    ["TLSv1.3", "LATEST"]
        .iter()
        .any(|name| name.eq_ignore_ascii_case(version))
}

/// The version of TLS, and the lists of suites and groups.
fn tls_policy(import: &mut Import<'_>) {
    let version = import.root.find(key::ssl_min_protocol.name);
    if version.is_some_and(|set| is_tls_13(&set.value)) {
        import.carry(key::ssl_min_protocol, "TLSv1.3");
    }
    let options = import.root.find(key::ssl_options.name);
    if options.is_some_and(|set| set.value.split([' ', ',']).any(|word| word == "no_ticket")) {
        import.carry(key::ssl_options, "no_ticket");
    }
    for spec in [
        key::ssl_cipher_list,
        key::ssl_cipher_suites,
        key::ssl_curve_list,
    ] {
        let Some(set) = import
            .root
            .find(spec.name)
            .filter(|it| !it.value.is_empty())
        else {
            continue;
        };
        carry_if_accepted(import, spec, &set);
    }
}

fn greeting(import: &mut Import<'_>) {
    let Some(set) = import.root.find(key::login_greeting.name) else {
        return;
    };
    if set.value.contains('%') {
        let text = format!(
            "{}: login_greeting: Homing expands no variables; the default is used",
            set.at
        );
        return import.note(NoteKind::Dropped, text);
    }
    carry_if_accepted(import, key::login_greeting, &set);
}

/// Carries a value that the setting's own type accepts, and notes any other.
fn carry_if_accepted(import: &mut Import<'_>, spec: &table::Spec, set: &Set) {
    match spec.set(&mut Config::unresolved(), &set.value) {
        Ok(()) => import.carry(spec, &set.value),
        Err(why) => {
            let text = format!("{}: {}: {why}; the default is used", set.at, spec.name);
            import.note(NoteKind::Dropped, text);
        }
    }
}

fn setting(import: &mut Import<'_>, name: &str, set: &Set) {
    let spec = table::find(name).expect("in the table");
    let value = match spec.kind {
        Kind::List => networks(&set.value),
        _ => set.value.clone(),
    };
    // Only this one has a default that an empty value takes away.
    if value.is_empty() && name != "recipient_delimiter" || !import.is_valid(spec, set) {
        return;
    }
    import.carry(spec, &value);
}

/// A list with blanks between its items. Networks lose the bits behind their prefix, which Dovecot ignores.
pub(super) fn networks(text: &str) -> String {
    let items = text.split([' ', ',', '\t']).filter(|it| !it.is_empty());
    let items = items.map(|item| match item.parse::<IpNet>() {
        Ok(net) => net.trunc().to_string(),
        Err(_) => item.to_owned(),
    });
    items.collect::<Vec<_>>().join(" ")
}

/// A network, or one address.
pub(super) fn parse_network(text: &str) -> Option<IpNet> {
    let address = || text.parse::<IpAddr>().ok().map(IpNet::from);
    text.parse().ok().or_else(address)
}

/// What every Homing needs and a Dovecot without director does not have: a list of backends, which its passdb knows, and the
/// socket for administrators.
pub(super) fn without_proxy(import: &mut Import<'_>) -> Found {
    import
        .settings
        .push(("director_mail_servers", "[]".to_owned()));
    let socket = "director-admin";
    if !import.is_of_24() {
        let mut off = DisabledService::default();
        off.named(&format!("unix_listener {socket}"), "mode");
        let why = "homing status and other commands need this socket. Dovecot 2.3 listens there also where it is \
                   no director";
        off.note(import, "director", why);
    }
    Found {
        kind: ListenerKind::Admin,
        was: format!("unix_listener {socket}: for homing status and other commands"),
        keys: write::path_keys(&format!("{}/{socket}", import.base_dir), DEFAULT_MODE),
    }
}
