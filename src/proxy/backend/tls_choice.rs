//! When TLS with a backend begins: the auth service decides first, then `mail_backend_tls`, then the port.

use homing_mail::check::{Route, RouteTls};
use homing_mail::dialogue::backend::StartTls;
use homing_mail::session::Destination;
use homing_settings::{BackendTls, Config};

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

/// The same place, with the demand for STARTTLS that follows from [`tls_mode`].
pub(crate) fn with_starttls(
    route: Option<&Route>,
    config: &Config,
    place: Destination,
) -> Destination {
    let starttls = match tls_mode(route, config, place.address.port()) {
        BackendTls::Auto => place.starttls,
        BackendTls::Implicit | BackendTls::None => StartTls::Never,
        BackendTls::StartTls
            if config
                .mail_backends_without_tls
                .contains(&place.address.id()) =>
        {
            let demanded = route.map_or(RouteTls::Usual, |route| route.tls);
            demanded.starttls(StartTls::IfOffered)
        }
        BackendTls::StartTls => StartTls::Required,
    };
    Destination { starttls, ..place }
}

#[test]
fn the_auth_service_then_the_setting_then_the_port_choose_tls() {
    use BackendTls::{Auto, Implicit, None as Off, StartTls as Demanded};
    use StartTls::{IfOffered, Never, Required};
    let says = |tls, port| {
        Some(Route {
            tls,
            port,
            ..Route::default()
        })
    };
    let (usual, exempt) = ([10, 0, 0, 1], [10, 0, 0, 2]);
    for (route, mode, (ip, port), expected) in [
        (None, Auto, (usual, 143), (Auto, IfOffered)),
        (None, Auto, (usual, 465), (Implicit, Never)),
        (None, Off, (usual, 993), (Off, Never)),
        (None, Demanded, (usual, 143), (Demanded, Required)),
        (None, Demanded, (exempt, 143), (Demanded, IfOffered)),
        (
            says(RouteTls::Usual, Some(993)),
            Auto,
            (usual, 993),
            (Implicit, Never),
        ),
        (
            says(RouteTls::Implicit, Some(143)),
            Off,
            (usual, 143),
            (Implicit, Never),
        ),
        (
            says(RouteTls::StartTls, None),
            Off,
            (exempt, 143),
            (Demanded, Required),
        ),
        (
            says(RouteTls::StartTls, None),
            Auto,
            (usual, 993),
            (Implicit, Never),
        ),
        (
            says(RouteTls::StartTls, Some(143)),
            Implicit,
            (usual, 143),
            (Demanded, Required),
        ),
    ] {
        let config = Config {
            mail_backend_tls: mode,
            mail_backends_without_tls: vec![exempt.into()],
            ..Config::default()
        };
        let place = Destination {
            address: (ip, port).into(),
            starttls: IfOffered,
        };
        let route = route.as_ref();
        let chosen = (
            tls_mode(route, &config, port),
            with_starttls(route, &config, place).starttls,
        );
        assert_eq!(chosen, expected, "{route:?} {mode:?} {port}");
    }
}
