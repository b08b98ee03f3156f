//! The settings of a backend, for Dovecot 2.3 and 2.4.

use super::answers::Accounts;
use super::site::{DOVEADM_PORT, LMTP_PORT, Site, joined};

/// Debian reads it behind its own files.
pub(super) const INSTALLED: &str = "/etc/dovecot/conf.d/99-homing.conf";

/// The lines that differ between the versions.
pub(super) struct Dialect {
    pub version: &'static str,
    many_clients: &'static str,
    default_domain: &'static str,
    keeps_domain: &'static str,
    drops_domain: &'static str,
    who_and_kick: &'static str,
}

pub(super) const DIALECTS: [Dialect; 2] = [
    Dialect {
        version: "2.3",
        many_clients: "service_count = 0",
        default_domain: "auth_default_realm",
        keeps_domain: "",
        drops_domain: "auth_username_format = %Ln",
        who_and_kick: "who,kick",
    },
    Dialect {
        version: "2.4",
        many_clients: "restart_request_count = unlimited",
        default_domain: "auth_default_domain",
        keeps_domain: "\n# Debian's own file drops the domain of a recipient.\n\
                       protocol lmtp {\n  auth_username_format = %{user | lower}\n}",
        drops_domain: "auth_username_format = %{user | username | lower}",
        who_and_kick: "who kick",
    },
];

pub(super) fn settings(site: &Site, dialect: &Dialect) -> String {
    let mut sections = vec![
        format!(
            "# Dovecot {} behind Homing. This file has a password, so only root may read it.",
            dialect.version
        ),
        format!(
            "# The proxies name each client's address.\nlogin_trusted_networks = {}",
            joined(&site.proxies, " ")
        ),
        "# For NFS and other shared storage.\nmmap_disable = yes\nmail_fsync = always".to_owned(),
    ];
    sections.extend(names(&site.accounts, dialect));
    let logins = site.protocols.iter().map(|protocol| {
        format!(
            "\nservice {}-login {{\n  {}\n  process_min_avail = 4\n  vsz_limit = 1G\n}}",
            protocol.name(),
            dialect.many_clients
        )
    });
    sections.push(format!(
        "# Without this a backend holds only 100 sessions. Beyond 1,000 see Homing's docs/guides/backends.md.{}",
        String::from_iter(logins)
    ));
    if site.has_deliveries() {
        sections.push(format!(
            "# LMTP has no login: let only the proxies reach it.\n{}",
            port("lmtp", LMTP_PORT)
        ));
    }
    sections.push(format!(
        "# Homing ends the processes that a moved user has left behind.\n\
         doveadm_password = {}\ndoveadm_allowed_commands = {}\n{}",
        site.secrets.doveadm,
        dialect.who_and_kick,
        port("doveadm", DOVEADM_PORT)
    ));
    sections.join("\n\n") + "\n"
}

fn names(accounts: &Accounts, dialect: &Dialect) -> Option<String> {
    let lines = match accounts {
        Accounts::WithDomain(domain) => {
            format!(
                "{} = {domain}{}",
                dialect.default_domain, dialect.keeps_domain
            )
        }
        Accounts::WithoutDomain => dialect.drops_domain.to_owned(),
        Accounts::Unknown => return None,
    };
    Some(format!(
        "# The proxies read user names in the same way.\n{lines}"
    ))
}

fn port(service: &str, number: u16) -> String {
    format!("service {service} {{\n  inet_listener {service} {{\n    port = {number}\n  }}\n}}")
}
