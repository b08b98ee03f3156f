//! The rights that Dovecot gives to single networks, such as that of a webmail: passwords without TLS, and no penalty.

use ipnet::IpNet;

use super::conf::Section;
use super::listeners::parse_mode;
use super::login::{self, parse_network};
use super::{Import, NoteKind, cleartext};
use crate::key;

const TRUSTED: &str = "login_trusted_networks gives two rights in Dovecot. login_plain_networks has one of them: passwords \
                       without TLS. Take it out if all who come from there use TLS";

/// Writes `login_plain_networks` and `mail_unlimited_networks`. Returns the former, with blanks between its items.
pub(super) fn import(import: &mut Import<'_>) -> String {
    let mut plain = Vec::new();
    let trusted = import.root.find(key::login_trusted_networks.name);
    // An invalid list has its note already.
    if let Some(set) = trusted.filter(|_| import.has(key::login_trusted_networks)) {
        let networks = login::networks(&set.value);
        if cleartext::is_accepted_from_trusted(import) {
            import.note(NoteKind::Notice, format!("{}: {TRUSTED}", set.at));
            plain.push(networks.clone());
        }
        without_penalty(import, &networks);
    }
    plain.extend(cleartext_remotes(import));
    let plain = plain.join(" ");
    if !plain.is_empty() {
        import.carry(key::login_plain_networks, &plain);
    }
    plain
}

/// The networks of the `remote` filters that allow passwords without TLS.
fn cleartext_remotes(import: &mut Import<'_>) -> Vec<String> {
    let root = import.root;
    let mut networks = Vec::new();
    for remote in root.of_kind("remote") {
        let requires_tls = remote.peek("ssl").or(root.peek("ssl")) == Some("required");
        let (Some((set, true)), Some(network), false) = (
            cleartext::permission(remote),
            parse_network(&remote.name),
            requires_tls,
        ) else {
            continue;
        };
        let (at, name) = (&set.read().at, &remote.name);
        if has_exception(root, network) {
            let text = format!(
                "{at}: remote {name} may send passwords without TLS, but another filter may demand TLS of some of its \
                 clients. Add the others to login_plain_networks"
            );
            import.note(NoteKind::Dropped, text);
        } else {
            let text = format!(
                "{at}: remote {name} may send passwords without TLS, so it is in login_plain_networks"
            );
            import.note(NoteKind::Notice, text);
            networks.push(login::networks(name));
        }
    }
    networks
}

/// Whether a filter that demands TLS may apply to a client of this network.
fn has_exception(root: &Section, network: IpNet) -> bool {
    let is_elsewhere = |scope: &Section| {
        let other = parse_network(&scope.name).filter(|_| scope.kind == "remote");
        other.is_some_and(|other| !other.contains(&network) && !network.contains(&other))
    };
    let mut scopes = root.scopes().into_iter();
    scopes.any(|scope| cleartext::is_rejected_by(scope) && !is_elsewhere(scope))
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
