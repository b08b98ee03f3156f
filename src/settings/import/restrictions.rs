//! Restrictions of Dovecot's proxy that Homing's file cannot express. The import refuses them, since a note would leave
//! the site more open than it was.

use std::fmt;

use homing_mail::Protocol;
use homing_mail::routed::RoutedProtocol;
use ipnet::IpNet;

use super::conf::Section;
use super::listeners::Found;
use super::{Import, login};
use crate::ListenerKind;

/// A setting by which Dovecot keeps somebody out whom the imported file would admit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restriction {
    /// `file:line`.
    pub at: String,
    /// The setting. Its value is left out, since it may be a password.
    pub name: &'static str,
    /// Why it is not carried over, and what to do.
    pub remedy: &'static str,
}

impl fmt::Display for Restriction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}: {}", self.at, self.name, self.remedy)
    }
}

const ACCESS_SOCKETS: &str = "Homing asks no access socket, such as tcpwrap. Write the permitted networks into allow of \
                              Homing's listeners, or into a firewall";
const ALLOWED_COMMANDS: &str = "Homing passes every doveadm command on. Set the limit at each backend, with who and kick \
                                for Homing itself; or leave doveadm's port to Dovecot";
const ONE_PASSWORD: &str = "Homing has one doveadm password for all clients, so the global one would be valid here too. \
                            Restrict its listeners by address and allow; or leave doveadm's port to Dovecot";
const ONE_VALUE: &str = "Homing has one value for all clients, and the global one is less strict. Make the strictest \
                         value the global one, or leave that protocol to Dovecot";

/// Refuses the restrictions of the login processes that have no counterpart.
pub(super) fn of_logins(import: &mut Import<'_>) {
    refuse_anywhere(import, "login_access_sockets", ACCESS_SOCKETS);
}

/// Refuses the filters that are stricter than the global value, unless they name a protocol without `listeners`.
pub(super) fn of_filters(import: &mut Import<'_>, listeners: &[Found]) {
    let mut scopes = import.root.scopes();
    scopes.retain(|scope| !is_for_other_protocol(scope, listeners));
    for name in ["login_trusted_networks", "haproxy_trusted_networks"] {
        refuse_stricter(import, &scopes, name, |own, global| {
            let own = Vec::from_iter(networks(own));
            networks(global).any(|network| !own.iter().any(|own| own.contains(&network)))
        });
    }
    refuse_stricter(import, &scopes, "ssl_min_protocol", |own, global| {
        login::is_tls_13(own) && !login::is_tls_13(global)
    });
    for name in ["ssl_cipher_list", "ssl_cipher_suites", "ssl_curve_list"] {
        refuse_stricter(import, &scopes, name, differs);
    }
}

/// Whether this is a filter such as `protocol lmtp`, and Homing takes no listener of that protocol over.
fn is_for_other_protocol(scope: &Section, listeners: &[Found]) -> bool {
    let mail = Protocol::ALL.into_iter();
    let mut mail = mail.filter(|protocol| protocol.service() == scope.name);
    let routed = RoutedProtocol::of(&scope.name).map(ListenerKind::Routed);
    let kind = mail.next().map(ListenerKind::Mail).or(routed);
    scope.kind == "protocol"
        && kind.is_some_and(|kind| listeners.iter().all(|found| found.kind != kind))
}

/// For values that cannot be ordered, so that any other one may be stricter.
fn differs(own: &str, global: &str) -> bool {
    !own.is_empty() && own != global
}

/// Refuses the restrictions of a doveadm listener that Homing takes over.
pub(super) fn of_doveadm(import: &mut Import<'_>) {
    refuse_anywhere(import, "doveadm_allowed_commands", ALLOWED_COMMANDS);
    let (root, name) = (import.root, "doveadm_password");
    // doveconf hides passwords, so they cannot be compared.
    let by_address = |scope: &&Section| ["local", "remote"].contains(&scope.kind.as_str());
    for scope in root.scopes().into_iter().filter(by_address) {
        if let Some(set) = scope.inspect(name).filter(|_| root.inspect(name).is_some()) {
            import.refuse(&set, name, ONE_PASSWORD);
        }
    }
}

/// Refuses each filter that names other CAs than the global setting does.
pub(super) fn of_authorities(import: &mut Import<'_>, names: &[&'static str]) {
    let scopes = import.root.scopes();
    for name in names {
        refuse_stricter(import, &scopes, name, differs);
    }
}

fn refuse_anywhere(import: &mut Import<'_>, name: &'static str, remedy: &'static str) {
    for set in import.root.everywhere(name) {
        if !set.value.is_empty() {
            import.refuse(&set, name, remedy);
        }
    }
}

/// Refuses each value of a filter that `is_stricter` than the global one, which is empty if it is not set.
fn refuse_stricter(
    import: &mut Import<'_>,
    scopes: &[&Section],
    name: &'static str,
    is_stricter: fn(&str, &str) -> bool,
) {
    let global = import.root.inspect(name).unwrap_or_default().value;
    for set in scopes.iter().filter_map(|scope| scope.inspect(name)) {
        if is_stricter(&set.value, &global) {
            import.refuse(&set, name, ONE_VALUE);
        }
    }
}

fn networks(list: &str) -> impl Iterator<Item = IpNet> {
    list.split([' ', ',', '\t'])
        .filter_map(login::parse_network)
}
