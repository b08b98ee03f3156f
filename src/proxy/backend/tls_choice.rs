//! When TLS with a backend begins: the auth service decides first, then `mail_backend_tls`, then the port.

use homing_core::locators::Locators;
use homing_mail::Protocol;
use homing_mail::check::{Route, RouteTls};
use homing_mail::dialogue::backend::StartTls;
use homing_mail::session::Destination;
use homing_settings::backend_tls::Endpoint;
use homing_settings::{BackendTls, Config};
use homing_wire::identity::{BackendId, BackendService};

/// When TLS begins with the backend at this port. The auth service's route comes before `mail_backend_tls`.
pub(crate) fn tls_mode(route: Option<&Route>, config: &Config, port: u16) -> BackendTls {
    let configured = config.backend_tls_at(port);
    match route.map(|route| (route.tls, route.port)) {
        None | Some((RouteTls::Usual, _)) => configured,
        Some((RouteTls::Implicit, _)) => BackendTls::Implicit,
        // It demands TLS and leaves the port to the settings, whose port has no STARTTLS.
        Some((RouteTls::StartTls, None)) if configured == BackendTls::Implicit => configured,
        Some((RouteTls::StartTls, _)) => BackendTls::StartTls,
    }
}

/// The destination at `endpoint`, with the demand for STARTTLS that follows from [`tls_mode`] and the exceptions.
pub(crate) fn with_starttls(
    route: Option<&Route>,
    config: &Config,
    endpoint: Endpoint,
) -> Destination {
    let address = endpoint.service;
    let starttls = match tls_mode(route, config, address.port()) {
        BackendTls::Implicit | BackendTls::None => StartTls::Never,
        _ if config.tls_exceptions().allows_clear_text(endpoint) => {
            let demanded = route.map_or(RouteTls::Usual, |route| route.tls);
            demanded.starttls(StartTls::IfOffered)
        }
        BackendTls::Auto | BackendTls::StartTls => StartTls::Required,
    };
    Destination { address, starttls }
}

/// Whether a login of any protocol fails at this backend without TLS.
pub(crate) fn logins_need_tls(
    route: Option<&Route>,
    config: &Config,
    backend: BackendId,
    locators: &Locators,
) -> bool {
    Protocol::ALL.into_iter().any(|protocol| {
        let port = route.and_then(|route| route.port);
        let port = port.unwrap_or_else(|| config.backend_port(protocol));
        let endpoint = Endpoint::of(BackendService::new(backend, port), locators);
        tls_mode(route, config, port) == BackendTls::Implicit
            || with_starttls(route, config, endpoint).starttls == StartTls::Required
    })
}

#[cfg(test)]
mod tests {
    use BackendTls::{Auto, Implicit, None as Off, StartTls as Demanded};
    use StartTls::{IfOffered, Never, Required};
    use homing_settings::network::SystemNetwork;
    use homing_settings::{Sockets, parse};

    use super::*;

    const OTHER: [u8; 4] = [192, 0, 2, 1];
    const LISTED: [u8; 4] = [192, 0, 2, 2];
    const OWN: [u8; 4] = [127, 0, 0, 1];

    fn config(mode: BackendTls) -> Config {
        let text = "backends = '192.0.2.1'\nmail_backends_without_tls = '192.0.2.2'";
        let loaded = parse("t".as_ref(), text, &SystemNetwork, &Sockets::Unseen);
        Config {
            mail_backend_tls: mode,
            own_networks: Vec::new(),
            ..loaded.unwrap().settings
        }
    }

    fn says(tls: RouteTls, port: Option<u16>) -> Option<Route> {
        Some(Route {
            tls,
            port,
            ..Route::default()
        })
    }

    #[test]
    fn each_demand_for_tls_at_a_login_is_found() {
        for (route, mode, (ip, pop3_port), expected) in [
            (None, Auto, (OTHER, 110), true),
            (None, Auto, (OWN, 110), false),
            (None, Auto, (OWN, 995), true),
            (None, Demanded, (OWN, 110), true),
            (None, Demanded, (LISTED, 110), false),
            (None, Implicit, (LISTED, 110), true),
            (None, Off, (OTHER, 995), false),
            (says(RouteTls::Usual, None), Auto, (OWN, 110), false),
            (says(RouteTls::Usual, Some(993)), Auto, (OWN, 110), true),
            (says(RouteTls::StartTls, None), Off, (LISTED, 110), true),
            (says(RouteTls::Implicit, None), Off, (OWN, 110), true),
        ] {
            let mut config = config(mode);
            config.backend_port[Protocol::Pop3 as usize] = pop3_port;
            let found = logins_need_tls(route.as_ref(), &config, ip.into(), &Locators::default());
            assert_eq!(found, expected, "{route:?} {mode:?} {ip:?} {pop3_port}");
        }
    }

    #[test]
    fn the_auth_service_then_the_setting_then_the_port_choose_tls() {
        let (usual, implicit, starttls) = (RouteTls::Usual, RouteTls::Implicit, RouteTls::StartTls);
        for (route, mode, (ip, port), expected) in [
            (None, Auto, (OTHER, 143), (Auto, Required)),
            (None, Auto, (LISTED, 143), (Auto, IfOffered)),
            (None, Auto, (OWN, 143), (Auto, IfOffered)),
            (None, Auto, (OTHER, 465), (Implicit, Never)),
            (None, Off, (OTHER, 993), (Off, Never)),
            (None, Demanded, (OWN, 143), (Demanded, Required)),
            (None, Demanded, (LISTED, 143), (Demanded, IfOffered)),
            (
                says(usual, Some(993)),
                Auto,
                (OTHER, 993),
                (Implicit, Never),
            ),
            (
                says(implicit, Some(143)),
                Off,
                (OTHER, 143),
                (Implicit, Never),
            ),
            (
                says(starttls, None),
                Off,
                (LISTED, 143),
                (Demanded, Required),
            ),
            (says(starttls, None), Auto, (OWN, 143), (Demanded, Required)),
            (says(starttls, None), Auto, (OTHER, 993), (Implicit, Never)),
            (
                says(starttls, Some(143)),
                Implicit,
                (OTHER, 143),
                (Demanded, Required),
            ),
        ] {
            let (config, route) = (config(mode), route.as_ref());
            let endpoint = Endpoint::of((ip, port).into(), &Locators::default());
            let chosen = (
                tls_mode(route, &config, port),
                with_starttls(route, &config, endpoint).starttls,
            );
            assert_eq!(chosen, expected, "{route:?} {mode:?} {ip:?} {port}");
        }
    }
}
