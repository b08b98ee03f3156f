//! When TLS with a backend begins: the auth service decides first, then `mail_backend_tls`, then the port.

use homing_mail::Protocol;
use homing_mail::check::{Route, RouteTls};
use homing_mail::dialogue::backend::StartTls;
use homing_mail::session::Destination;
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

/// Returns `place` with the demand for STARTTLS that follows from [`tls_mode`].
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

/// The usual demand for STARTTLS where no password is sent. A backend with TLS for IMAP need not have it for LMTP.
pub(crate) fn starttls_without_password(config: &Config, backend: BackendId) -> StartTls {
    match config.verifies_backends() && !config.mail_backends_without_tls.contains(&backend) {
        true => StartTls::Required,
        false => StartTls::IfOffered,
    }
}

/// Whether a login of any protocol fails at this backend without TLS. `usual`: the demand that follows from
/// `ssl_client_ca_file` and from TLS that the backend has had.
pub(crate) fn logins_need_tls(
    route: Option<&Route>,
    config: &Config,
    backend: BackendId,
    usual: StartTls,
) -> bool {
    Protocol::ALL.into_iter().any(|protocol| {
        let port = route.and_then(|route| route.port);
        let port = port.unwrap_or_else(|| config.backend_port(protocol));
        let place = Destination {
            address: BackendService::new(backend, port),
            starttls: usual,
        };
        tls_mode(route, config, port) == BackendTls::Implicit
            || with_starttls(route, config, place).starttls == StartTls::Required
    })
}

#[test]
fn each_demand_for_tls_at_a_login_is_found() {
    use BackendTls::{Auto, Implicit, None as Off, StartTls as Demanded};
    use StartTls::{IfOffered, Required};
    let says = |tls, port| {
        Some(Route {
            tls,
            port,
            ..Route::default()
        })
    };
    let (usual, exempt) = ([10, 0, 0, 1], [10, 0, 0, 2]);
    for (route, mode, (ip, pop3_port), starttls, expected) in [
        (None, Auto, (usual, 110), IfOffered, false),
        (None, Auto, (usual, 110), Required, true),
        (None, Auto, (usual, 995), IfOffered, true),
        (None, Demanded, (usual, 110), IfOffered, true),
        (None, Demanded, (exempt, 110), IfOffered, false),
        (None, Implicit, (exempt, 110), IfOffered, true),
        (None, Off, (usual, 995), Required, false),
        (
            says(RouteTls::Usual, None),
            Auto,
            (usual, 110),
            IfOffered,
            false,
        ),
        (
            says(RouteTls::Usual, Some(993)),
            Auto,
            (usual, 110),
            IfOffered,
            true,
        ),
        (
            says(RouteTls::StartTls, None),
            Off,
            (exempt, 110),
            IfOffered,
            true,
        ),
        (
            says(RouteTls::Implicit, None),
            Off,
            (usual, 110),
            IfOffered,
            true,
        ),
    ] {
        let mut config = Config {
            mail_backend_tls: mode,
            mail_backends_without_tls: vec![exempt.into()],
            ..Config::default()
        };
        config.backend_port[Protocol::Pop3 as usize] = pop3_port;
        let found = logins_need_tls(route.as_ref(), &config, ip.into(), starttls);
        assert_eq!(found, expected, "{route:?} {mode:?} {ip:?} {pop3_port}");
    }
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
