//! Who may connect to admin and HTTP listeners that were handed over.

use std::net::{IpAddr, Ipv6Addr};

use ipnet::IpNet;

use homing_settings::bound_listener::Gate;
use homing_settings::{Clients, Config, ListenAddress, ListenerKind};

/// The gate of a listener at this place. Dovecot's master knows no list of networks: it is that of the
/// listener in the settings that has the same type and address, or only this machine.
pub(crate) fn gate(settings: &Config, kind: ListenerKind, place: &ListenAddress) -> Gate {
    let (Clients::Operators | Clients::Servers, Some(address)) = (kind.clients(), place.tcp())
    else {
        return Gate::default();
    };
    let mut own = settings.listeners.iter();
    if let Some(listener) = own.find(|it| it.kind == kind && it.place == *place) {
        return Gate(listener.allow.clone());
    }
    let kind = kind.name();
    tracing::warn!(
        "{kind} listener {address}: only this machine may connect. A [[listener]] with type = \
         \"{kind}\", this address and allow, the list of networks, says otherwise"
    );
    let v4 = IpNet::new_assert([127, 0, 0, 0].into(), 8);
    Gate(vec![v4, IpAddr::from(Ipv6Addr::LOCALHOST).into()])
}

#[cfg(test)]
mod tests {
    use super::*;
    use homing_settings::Listener;

    #[test]
    fn a_list_of_networks_goes_with_its_address() {
        let address = |port| ListenAddress::Tcp(([10, 0, 0, 1], port).into());
        let listener = Listener {
            allow: vec!["10.0.0.0/8".parse().unwrap()],
            ..Listener::new(ListenerKind::Admin, address(1), 0)
        };
        let settings = Config {
            listeners: vec![listener.clone()],
            ..Default::default()
        };
        assert_eq!(
            gate(&settings, ListenerKind::Admin, &address(1)).0,
            listener.allow
        );
        let local = gate(&settings, ListenerKind::Admin, &address(2)).0;
        let has = |ip: &str| {
            local
                .iter()
                .any(|net| net.contains(&ip.parse::<IpAddr>().unwrap()))
        };
        assert!(has("127.9.9.9") && has("::1") && !has("10.0.0.1") && !has("::2"));
        let path = ListenAddress::Unix("/run/x".into());
        assert!(gate(&settings, ListenerKind::Admin, &path).0.is_empty());
    }
}
