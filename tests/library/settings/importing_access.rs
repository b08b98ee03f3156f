//! An import admits nobody whom Dovecot's proxy has rejected.

use homing::settings::import::{ImportError, NoteKind};
use homing::settings::mail_auth::MailAuth;
use homing::settings::{CertificateDemand, Config, Haproxy, Listener};

use crate::library::settings::importing_logins::{has, import_text, load};

const OF_23: &str = "protocols = imap;";
const OF_24: &str = "dovecot_config_version = 2.4.0;protocols = imap;";
const BALANCED: &str = "service imap-login {;inet_listener imap {;haproxy = yes;};};";
const DOVEADM: &str = "service doveadm {;inet_listener doveadm {;port = 24245;};};";

/// The settings from a configuration in which a semicolon ends a line.
#[track_caller]
fn imported(text: &str) -> Config {
    let imported = import_text(&text.replace(';', "\n"));
    load(&imported.unwrap_or_else(|error| panic!("{error}")).toml).settings
}

/// The settings for which the import is refused, each with its line.
fn refused(text: &str) -> String {
    match import_text(&text.replace(';', "\n")) {
        Ok(_) => String::new(),
        Err(ImportError::Restrictions(all)) => {
            let line = |at: &str| at.rsplit(':').next().unwrap().to_owned();
            let named = all
                .iter()
                .map(|one| format!("{} {}", line(&one.at), one.name));
            Vec::from_iter(named).join(", ")
        }
        Err(other) => panic!("{other}"),
    }
}

fn at_port(config: &Config, port: u16) -> Option<&Listener> {
    let has_port = |listener: &&Listener| listener.place.tcp().is_some_and(|at| at.port() == port);
    config.listeners.iter().find(has_port)
}

fn text_of(items: &[impl ToString]) -> String {
    Vec::from_iter(items.iter().map(ToString::to_string)).join(" ")
}

#[test]
fn a_load_balancer_counts_as_secured_only_where_dovecot_has_counted_it() {
    let open = "disable_plaintext_auth = no;";
    for (head, rest, expected) in [
        (OF_23, "", Haproxy::Named),
        (OF_23, "ssl = required", Haproxy::Named),
        (OF_23, open, Haproxy::Secured),
        (OF_23, &format!("{open}ssl = required"), Haproxy::Named),
        (
            OF_23,
            &format!("{open}protocol imap {{;disable_plaintext_auth = yes;}}"),
            Haproxy::Named,
        ),
        (OF_24, "", Haproxy::Secured),
        (OF_24, "ssl = required", Haproxy::Named),
        (
            OF_24,
            "local 10.1.0.2 {;protocol imap {;ssl = required;};}",
            Haproxy::Named,
        ),
        (
            OF_24,
            "service imap-login {;ssl = required;}",
            Haproxy::Named,
        ),
    ] {
        let config = imported(&format!(
            "{head}haproxy_trusted_networks = 10.4.0.2;{BALANCED}{rest}"
        ));
        let listener = at_port(&config, 143).unwrap();
        assert_eq!(listener.haproxy, expected, "{head}{rest}");
        assert_eq!(text_of(&listener.allow), "10.4.0.2/32");
        assert_eq!(text_of(&at_port(&config, 993).unwrap().allow), "");
    }
    // Dovecot accepts nobody there.
    assert_eq!(at_port(&imported(&format!("{OF_23}{BALANCED}")), 143), None);
}

#[test]
fn a_network_needs_tls_wherever_dovecot_has_demanded_it() {
    let trusted = "login_trusted_networks = 10.6.0.2;";
    let remote = "remote 10.7.0.0/24 {;disable_plaintext_auth = no;};";
    let strict = |filter: &str| format!("{remote}{filter} {{;disable_plaintext_auth = yes;}}");
    for (head, rest, expected) in [
        (OF_23, format!("{trusted}ssl = required"), "10.6.0.2/32"),
        (OF_24, trusted.to_owned(), "10.6.0.2/32"),
        (OF_24, format!("{trusted}ssl = required"), ""),
        (
            OF_24,
            format!("{trusted}protocol imap {{;ssl = required;}}"),
            "",
        ),
        (OF_23, strict("remote 10.7.0.5"), ""),
        (OF_23, strict("protocol imap"), ""),
        (OF_23, strict("remote 10.8.0.0/24"), "10.7.0.0/24"),
    ] {
        let config = imported(&format!("{head}{rest}"));
        assert_eq!(
            text_of(&config.login_plain_networks),
            expected,
            "{head}{rest}"
        );
    }
}

#[test]
fn a_proxy_without_tls_stays_closed_to_those_who_could_not_log_in() {
    let allowed = |rest: &str| {
        let config = imported(&format!(
            "{OF_23}ssl = no;login_trusted_networks = 10.6.0.2;{rest}"
        ));
        text_of(&at_port(&config, 143).unwrap().allow)
    };
    assert_eq!(allowed(""), "127.0.0.0/8 ::1/128 10.6.0.2/32");
    assert_eq!(allowed("disable_plaintext_auth = no"), "");
}

#[test]
fn backends_are_verified_wherever_dovecot_may_have_verified_them() {
    const SYSTEM: &str = "/etc/ssl/certs";
    let of_23 =
        |fields: &str| format!("{OF_23}passdb {{;driver = static;args = proxy=y {fields};}};");
    let (demanding, silent) = (of_23("starttls=yes"), of_23(""));
    let of_24 = format!("{OF_24}passdb static {{;fields {{;ssl = yes;}};}};");
    let other = |lines: &str| format!("{silent}passdb {{;{lines};}};");
    for (text, expected) in [
        (demanding.clone(), SYSTEM),
        (format!("{demanding}ssl_client_ca_dir = {SYSTEM}"), SYSTEM),
        (
            format!("{demanding}ssl_client_ca_file = /own.pem"),
            "/own.pem",
        ),
        (
            format!("{demanding}ssl_client_ca_dir = {SYSTEM};ssl_ca = </own.pem"),
            "/own.pem",
        ),
        (format!("{demanding}ssl_client_require_valid_cert = no"), ""),
        (of_23("ssl=any-cert"), ""),
        (
            format!("{silent}ssl_client_ca_dir = {SYSTEM};ssl_ca = </own.pem"),
            "",
        ),
        (format!("{silent}doveadm_ssl = starttls"), SYSTEM),
        (of_24.clone(), SYSTEM),
        (
            format!("{of_24}ssl_client {{;ca_file = /own.pem;}}"),
            "/own.pem",
        ),
        (
            format!("{of_24}ssl_client {{;require_valid_cert = no;}}"),
            "",
        ),
        (other("driver = sql"), SYSTEM),
        (
            format!("{silent}protocol imap {{;passdb {{;driver = ldap;}};}}"),
            SYSTEM,
        ),
        (other("driver = pam"), ""),
        (other("driver = pam;override_fields = ssl=yes"), SYSTEM),
        (other("driver = passwd-file;deny = yes"), ""),
        (other("driver = passwd-file;master = yes"), SYSTEM),
        (
            other("driver = passwd-file;master = yes;result_success = continue"),
            "",
        ),
    ] {
        let config = imported(&text);
        let paths = config
            .ssl_client_ca_file
            .iter()
            .chain(&config.ssl_client_ca_dir);
        let paths = Vec::from_iter(paths.map(|path| path.display()));
        assert_eq!(text_of(&paths), expected, "{text}");
    }
    let unseen = import_text(&other("driver = sql").replace(';', "\n")).unwrap();
    has(
        &unseen,
        NoteKind::Notice,
        "Delete them only if the passdb returns neither",
    );
}

#[test]
fn a_required_client_certificate_stays_required() {
    for text in [
        format!(
            "{OF_23}ssl_ca = </clients.pem;ssl_require_crl = no;ssl_cert_username_field = userId;"
        ),
        format!(
            "{OF_24}ssl_server {{;ca_file = /clients.pem;require_crl = no;cert_username_field = userId;}};"
        ),
    ] {
        let demand = |config: &Config| {
            [143, 993].map(|port| at_port(config, port).unwrap().client_certificate)
        };
        assert_eq!(demand(&imported(&text)), [CertificateDemand::No; 2]);
        let config = imported(&format!(
            "{text}protocol imap {{;auth_ssl_require_client_cert = yes;}}"
        ));
        assert_eq!(demand(&config), [CertificateDemand::Required; 2]);
        assert_eq!(config.ssl_server_ca_file, Some("/clients.pem".into()));
        assert!(!config.ssl_server_require_crl);
        assert_eq!(config.ssl_server_cert_username_field.name(), "userId");
    }
}

#[test]
fn what_auth_has_rejected_stays_rejected() {
    let open = |fields: &str| {
        format!("{OF_23}passdb {{;driver = static;args = proxy=y nopassword=y {fields};}};")
    };
    let without_auth = imported(&open(""));
    assert_eq!(without_auth.mail_auth, MailAuth::Backend);
    assert!(!without_auth.mail_master_logins);
    for text in [
        open("allow_nets=10.6.0.0/24"),
        open("allow_real_nets=10.4.0.2"),
        open("") + "auth_username_chars = abc",
        open("") + "auth_master_user_separator = *",
        open("") + "ssl = required",
    ] {
        assert_eq!(imported(&text).mail_auth, MailAuth::Dovecot, "{text}");
    }
}

#[test]
fn dovecot_24_listens_no_further_than_before() {
    let places = |text: &str| {
        let listeners = imported(text).listeners.into_iter();
        text_of(&Vec::from_iter(
            listeners.filter_map(|listener| listener.place.tcp()),
        ))
    };
    for rest in [
        "listen {;10.1.0.2 = yes;}",
        "service imap-login {;listen = 10.1.0.2;}",
    ] {
        assert_eq!(
            places(&format!("{OF_24}{rest}")),
            "10.1.0.2:143 10.1.0.2:993"
        );
    }
    assert_eq!(
        places("dovecot_config_version = 2.4.0;service imap-login {;}"),
        ""
    );
}

#[test]
fn a_restriction_without_a_counterpart_is_refused_and_its_harmless_twin_is_not() {
    let limit = "doveadm_allowed_commands = mailbox status";
    let trusted = |own: &str| {
        format!(
            "login_trusted_networks = 10.6.0.0/24;protocol imap {{;login_trusted_networks = {own};}}"
        )
    };
    let version = |own: &str| format!("protocol imap {{;ssl_min_protocol = {own};}}");
    let password = "local 10.1.0.2 {;doveadm_password = sesame;};";
    let own_ca = "protocol imap {;ssl_client_ca_file = /own.pem;};";
    let sql = "passdb {;driver = sql;}";
    let cram = "auth_mechanisms = plain cram-md5;";
    let only_imaps = "service imap-login {;inet_listener imap {;port = 0;};}";
    for (rest, expected) in [
        (format!("{limit};{DOVEADM}"), "2 doveadm_allowed_commands"),
        (
            format!("local 10.1.0.2 {{;{limit};}};{DOVEADM}"),
            "3 doveadm_allowed_commands",
        ),
        (
            format!("doveadm_allowed_commands {{;who = yes;}};{DOVEADM}"),
            "3 doveadm_allowed_commands",
        ),
        (limit.to_owned(), ""),
        (format!("doveadm_allowed_commands =;{DOVEADM}"), ""),
        (
            format!("{password}doveadm_password = other;{DOVEADM}"),
            "3 doveadm_password",
        ),
        (format!("{password}{DOVEADM}"), ""),
        (
            format!("login_access_sockets = tcpwrap;{limit};{DOVEADM}"),
            "2 login_access_sockets, 3 doveadm_allowed_commands",
        ),
        ("login_access_sockets =".to_owned(), ""),
        (trusted("10.6.0.2"), "4 login_trusted_networks"),
        (trusted(""), "4 login_trusted_networks"),
        (trusted("10.0.0.0/8"), ""),
        (trusted("10.3.0.0/24").replace("imap", "lmtp"), ""),
        (trusted("").replace("imap", "pop3"), ""),
        (
            trusted("").replace("imap", "!pop3"),
            "4 login_trusted_networks",
        ),
        (
            "protocol imap {;ssl_cipher_list = ECDHE-RSA-AES256-GCM-SHA384;}".to_owned(),
            "3 ssl_cipher_list",
        ),
        (
            trusted("10.6.0.2").replace("login_", "haproxy_"),
            "4 haproxy_trusted_networks",
        ),
        (version("TLSv1.3"), "3 ssl_min_protocol"),
        (version("TLSv1.2"), ""),
        (format!("{own_ca}{sql}"), "3 ssl_client_ca_file"),
        (own_ca.to_owned(), ""),
        (format!("ssl_ca = -----BEGIN;{sql}"), "2 ssl_ca"),
        (format!("{cram}ssl = required"), "2 auth_mechanisms"),
        (format!("{cram}ssl = required;{only_imaps}"), ""),
        (cram.to_owned(), ""),
        (
            "auth_mechanisms = plain login xoauth2;ssl = required".to_owned(),
            "",
        ),
        (
            "ssl_cert_username_field = title;auth_ssl_require_client_cert = yes".to_owned(),
            "2 ssl_cert_username_field",
        ),
    ] {
        assert_eq!(refused(&format!("{OF_23}{rest}")), expected, "{rest}");
    }
    let text = format!("{OF_23}{password}doveadm_password = sesame;{DOVEADM}").replace(';', "\n");
    let message = import_text(&text).unwrap_err().to_string();
    assert!(
        message.contains("leave doveadm's port to Dovecot"),
        "{message}"
    );
    assert!(!message.contains("sesame"), "{message}");
}
