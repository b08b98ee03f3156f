//! Who may connect to listeners that were handed over.

use std::net::{IpAddr, Ipv6Addr};

use ipnet::IpNet;

use homing_settings::bound_listener::Gate;
use homing_settings::{Config, ListenAddress, ListenerKind};

/// The gate of a listener at this place. Neither systemd nor Dovecot's master knows a list of networks: it is that of
/// the listener in the settings that has the same type and address. Without one, a type that needs a list admits only
/// this machine.
pub(crate) fn gate(settings: &Config, kind: ListenerKind, place: &ListenAddress) -> Gate {
    let mut own = settings.listeners.iter();
    if let Some(listener) = own.find(|it| it.kind == kind && it.place == *place) {
        return Gate::of(listener);
    }
    let Some(address) = place.tcp().filter(|_| kind.needs_allow()) else {
        return Gate::default();
    };
    let name = kind.name();
    tracing::warn!(
        "{name} listener {address}: only this machine may connect. A [[listener]] with type = \
         \"{name}\", this address and allow, the list of networks, says otherwise"
    );
    let v4 = IpNet::new_assert([127, 0, 0, 0].into(), 8);
    Gate::new(kind, &[v4, IpAddr::from(Ipv6Addr::LOCALHOST).into()])
}

#[cfg(test)]
mod tests {
    use super::*;
    use homing_settings::Listener;

    #[test]
    fn a_list_of_networks_goes_with_its_address() {
        let address = |port| ListenAddress::Tcp(([10, 0, 0, 1], port).into());
        let admitted = |kind, port| {
            let listener = Listener {
                allow: vec!["10.0.0.0/8".parse().unwrap()],
                ..Listener::new(kind, address(1), 0)
            };
            let settings = Config {
                listeners: vec![listener],
                ..Default::default()
            };
            let gate = gate(&settings, kind, &address(port));
            ["10.0.0.1", "127.9.9.9", "::1", "::2"].map(|ip| gate.lists(ip.parse().unwrap()))
        };
        let imap = ListenerKind::of("imap").unwrap();
        for kind in [ListenerKind::Admin, ListenerKind::Userdb, imap] {
            assert_eq!(admitted(kind, 1), [true, false, false, false], "{kind:?}");
        }
        for kind in [ListenerKind::Admin, ListenerKind::Userdb] {
            assert_eq!(admitted(kind, 2), [false, true, true, false], "{kind:?}");
        }
    }
}
