//! What Homing calls the settings that operators know from Dovecot 2.3, nginx and HAProxy.

/// Names of the others, and what to write instead.
const FOREIGN_NAMES: &[(&[&str], &str)] = &[
    (
        &[
            "upstream",
            "server",
            "servers",
            "backend",
            "proxy_pass",
            "default_backend",
            "mail_servers",
        ],
        "backends",
    ),
    (&["peers", "peer", "directors"], "proxies"),
    (
        &["ssl_cert", "ssl_certificate", "crt"],
        "ssl_server_cert_file",
    ),
    (&["ssl_key", "ssl_certificate_key"], "ssl_server_key_file"),
    (
        &["ssl_ca", "ssl_client_certificate", "ca-file"],
        "ssl_server_ca_file",
    ),
    (&["ssl_require_crl"], "ssl_server_require_crl"),
    (
        &["ssl_cert_username_field"],
        "ssl_server_cert_username_field",
    ),
    (&["ssl_protocols", "ssl-min-ver"], "ssl_min_protocol"),
    (&["ssl_ciphers", "ciphers"], "ssl_cipher_list"),
    (
        &["disable_plaintext_auth", "auth_allow_cleartext"],
        "login_plain_networks",
    ),
    (&["auth_default_realm"], "auth_default_domain"),
    (&["master_user_separator"], "auth_master_user_separator"),
    (&["auth_http"], "mail_auth"),
    (&["set_real_ip_from"], "haproxy_trusted_networks"),
    (
        &["proxy_protocol", "send-proxy", "send-proxy-v2"],
        "mail_backend_haproxy",
    ),
    (&["accept-proxy"], "haproxy = true in a [[listener]]"),
    (&["worker_processes", "nbthread"], "cores"),
    (
        &["hard-stop-after", "worker_shutdown_timeout"],
        "shutdown_timeout",
    ),
    (
        &["listen", "bind", "frontend", "inet_listener", "protocols"],
        "a [[listener]] with a type and an address",
    ),
    (&["check", "tcp-check"], "a [[health_check]]"),
    (
        &["director_doveadm_port"],
        "a [[listener]] of type \"admin\" with an address and an allow list",
    ),
];

/// Homing's name for another program's setting. `None`: the name is not known.
pub(super) fn foreign_name(name: &str) -> Option<&'static str> {
    FOREIGN_NAMES
        .iter()
        .find(|(theirs, _)| theirs.contains(&name))
        .map(|(_, ours)| *ours)
}

#[test]
fn each_foreign_name_is_unknown_and_leads_to_a_setting() {
    use crate::table::find;
    for (theirs, ours) in FOREIGN_NAMES {
        assert!(ours.contains("[[") || find(ours).is_some(), "{ours}");
        assert!(theirs.iter().all(|name| find(name).is_none()), "{theirs:?}");
    }
}
