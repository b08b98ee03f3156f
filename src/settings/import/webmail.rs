//! The rights that Dovecot gives to single networks, such as that of a webmail: passwords without TLS, and no penalty.

use std::net::IpAddr;

use ipnet::IpNet;

use super::conf::Section;
use super::listeners::parse_mode;
use super::{Import, NoteKind, login};
use crate::key;

const TRUSTED: &str = "login_trusted_networks gives two rights in Dovecot. login_plain_networks has one of them: passwords \
                       without TLS. Take it out if all who come from there use TLS";

/// Writes `login_plain_networks` and `mail_unlimited_networks`.
pub(super) fn import(import: &mut Import<'_>) {
    let mut plain = Vec::new();
    let trusted = import.root.find(key::login_trusted_networks.name);
    // An invalid list has its note already.
    if let Some(set) = trusted.filter(|_| import.has(key::login_trusted_networks)) {
        let networks = login::networks(&set.value);
        import.note(NoteKind::Notice, format!("{}: {TRUSTED}", set.at));
        without_penalty(import, &networks);
        plain.push(networks);
    }
    plain.extend(cleartext_remotes(import));
    if !plain.is_empty() {
        import.carry(key::login_plain_networks, &plain.join(" "));
    }
}

/// The networks of the `remote` filters that allow passwords without TLS.
fn cleartext_remotes(import: &mut Import<'_>) -> Vec<String> {
    let root = import.root;
    let mut networks = Vec::new();
    for remote in root.of_kind("remote") {
        let requires_tls = remote.peek("ssl").or(root.peek("ssl")) == Some("required");
        let permission = login::ALLOWING_CLEARTEXT
            .iter()
            .filter(|(name, value)| remote.peek(name) == Some(*value))
            .find_map(|(name, _)| remote.settings.get(*name));
        let is_network = parse_network(&remote.name).is_some();
        if let Some(set) = permission.filter(|_| is_network && !requires_tls) {
            let text = format!(
                "{}: remote {} may send passwords without TLS, so it is in login_plain_networks",
                set.read().at,
                remote.name
            );
            import.note(NoteKind::Notice, text);
            networks.push(login::networks(&remote.name));
        }
    }
    networks
}

/// Exempts the trusted `networks` from Homing's penalty, if Dovecot had none. All other clients get it.
fn without_penalty(import: &mut Import<'_>, networks: &str) {
    let anvil = import.root.service("anvil").into_iter();
    let mut listeners = anvil.flat_map(|anvil| anvil.of_kind("unix_listener"));
    let is_off = |listener: &&Section| {
        listener.name == "anvil-auth-penalty"
            && listener.peek("mode").and_then(parse_mode) == Some(0)
    };
    let Some(set) = listeners.find(is_off).and_then(|off| off.setting("mode")) else {
        return;
    };
    let mut exempt = Vec::new();
    for network in networks.split(' ') {
        let is_everybody = parse_network(network).is_some_and(|net| net.prefix_len() == 0);
        if is_everybody {
            let text = format!(
                "{}: Dovecot's penalty is off, but {network} is everybody, and gets Homing's. List your webmail in \
                 mail_unlimited_networks",
                set.at
            );
            import.note(NoteKind::Dropped, text);
        } else {
            let text = format!(
                "{}: Dovecot's penalty is off, so mail_unlimited_networks has the trusted network {network}. Anyone \
                 who comes from there can guess passwords without a growing delay, and cannot be banned. Take it out \
                 unless it is a webmail that does not name its clients",
                set.at
            );
            import.note(NoteKind::Notice, text);
            exempt.push(network);
        }
    }
    if !exempt.is_empty() {
        import.carry(key::mail_unlimited_networks, &exempt.join(" "));
    }
}

/// A network, or one address.
fn parse_network(text: &str) -> Option<IpNet> {
    let address = || text.parse::<IpAddr>().ok().map(IpNet::from);
    text.parse().ok().or_else(address)
}
