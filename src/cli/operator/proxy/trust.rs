//! Whether backends take clients' addresses from the proxy, as the one that runs by these settings has found out.

use std::path::Path;

use crate::operator::connection::client::Client;
use crate::operator::connection::place::Place;
use crate::operator::failure::Failure;
use homing_core::ip_text::ip_text;
use homing_daemon::sockets::default_admin;
use homing_settings::{Config, ListenAddress, ListenerKind};
use homing_wire::admin::{Command, TrustRow};

/// What there is to say about that, a line each.
pub(crate) fn remarks(settings: &Config, file: &Path) -> Vec<String> {
    let mut listeners = settings.listeners.iter();
    let admin = listeners.find_map(|listener| match &listener.place {
        ListenAddress::Unix(path) if listener.kind == ListenerKind::Admin => Some(path.clone()),
        _ => None,
    });
    let default = || default_admin::path().filter(|it| default_admin::belongs_to(it, file));
    // Other machines are not asked: this takes no time.
    let rows = admin.or_else(default).map(|path| ask(Place::Unix(path)));
    match rows {
        Some(Ok(rows)) if !rows.is_empty() => of(&rows, settings),
        _ => vec![
            "note: whether backends trust this proxy is unknown: check again while Homing runs with this file"
                .to_owned(),
        ],
    }
}

fn ask(place: Place) -> Result<Vec<TrustRow>, Failure> {
    let mut client = Client::connect(place)?;
    client.must_be_homing("has backends that trust it", "")?;
    client.rows::<TrustRow>(&Command::MailTrust)
}

fn of(rows: &[TrustRow], settings: &Config) -> Vec<String> {
    let others = match settings.director_servers.len() {
        0 | 1 => "",
        _ => ", and the other proxies",
    };
    let distrust = rows.iter().filter(|row| row.trust == "no").map(|row| {
        let own = row.own.map_or_else(|| "this machine".to_owned(), ip_text);
        format!(
            "warning: backend {} does not trust this proxy: all clients share one address there. Add to its Dovecot: \
             login_trusted_networks = {own}{others}. The last such line counts, as that of local.conf",
            row.backend
        )
    });
    let mut remarks: Vec<String> = distrust.collect();
    let unknown = rows.iter().filter(|row| row.trust == "unknown");
    let unknown: Vec<String> = unknown.map(|row| row.backend.to_string()).collect();
    if !unknown.is_empty() {
        remarks.push(format!(
            "note: whether these backends trust this proxy is unknown: {}",
            unknown.join(" ")
        ));
    }
    remarks
}
