//! The files of a proxy. The configuration has only what differs from the defaults.

use std::path::Path;

use super::answers::Accounts;
use super::site::{DASHBOARD_PORT, DOVEADM_PORT, LMTP_PORT, Site, joined};
use crate::operator::backends::trust::HEADING;

pub(super) const RING_SECRET: &str = "ring-secret";
pub(super) const DOVEADM_PASSWORD: &str = "doveadm-password";
pub(super) const TOKENS: &str = "tokens";

/// A string of TOML.
pub(super) fn quoted(text: &str) -> String {
    toml::Value::from(text).to_string()
}

pub(super) fn listener(kind: &str) -> String {
    format!("\n[[listener]]\ntype = \"{kind}\"\n")
}

/// `folder`: where the proxy will have its secrets.
pub(super) fn configuration(site: &Site, folder: &Path) -> String {
    let path = |name| quoted(&folder.join(name).to_string_lossy());
    let mut lines = vec![
        "# Further settings go above the first table. `homing config explain` describes them."
            .to_owned(),
        format!("backends = {}", quoted(&site.backend_list)),
    ];
    if site.is_ring() {
        lines.push(format!("proxies = \"{}\"", joined(&site.proxies, " ")));
        lines.push(format!("director_ring_secret_file = {}", path(RING_SECRET)));
    }
    lines.extend(match &site.accounts {
        Accounts::WithDomain(domain) => Some(format!("auth_default_domain = {}", quoted(domain))),
        Accounts::WithoutDomain => Some("director_username_hash = \"%Ln\"".to_owned()),
        Accounts::Unknown => None,
    });
    let name = site.tls_name.as_deref().map(quoted);
    lines.extend(name.map(|name| format!("mail_backend_tls_name = {name}")));
    lines.extend([
        format!("doveadm_backend_port = {DOVEADM_PORT}"),
        format!("doveadm_backend_password_file = {}", path(DOVEADM_PASSWORD)),
        format!("http_tokens = {}", path(TOKENS)),
    ]);

    let mut text = lines.join("\n") + "\n";
    text.extend(site.protocols.iter().map(|it| listener(it.name())));
    if site.has_deliveries() {
        let everywhere = if site.proxies[0].is_ipv4() {
            "*"
        } else {
            "[::]"
        };
        let mtas = joined(site.mtas.iter().map(|mta| format!("\"{mta}\"")), ", ");
        text += &listener("lmtp");
        text += &format!("address = \"{everywhere}:{LMTP_PORT}\"\nallow = [{mtas}]\n");
    }
    text + &listener("http")
        + &format!("address = \"127.0.0.1:{DASHBOARD_PORT}\"\nallow = [\"127.0.0.1\"]\n")
}

pub(super) fn pins(site: &Site) -> String {
    let lines = (site.pins.iter()).map(|(backend, pin)| format!("{backend} {pin}\n"));
    HEADING.to_owned() + &String::from_iter(lines)
}

/// The names and texts of the files with secrets.
pub(super) fn secrets(site: &Site) -> Vec<(&'static str, String)> {
    let secrets = &site.secrets;
    let mut files = vec![
        (DOVEADM_PASSWORD, format!("{}\n", secrets.doveadm)),
        (TOKENS, format!("dashboard read {}\n", secrets.dashboard)),
    ];
    files.extend(
        site.is_ring()
            .then(|| (RING_SECRET, format!("{}\n", secrets.ring))),
    );
    files
}
