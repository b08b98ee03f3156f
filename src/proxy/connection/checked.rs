//! What a login needs if a service checks passwords: its questions, and what the service has said of the backend.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use homing_mail::Protocol;
use homing_mail::check::{About, Request, Route, RouteTls, Verdict};
use homing_mail::dialogue::backend::StartTls;
use homing_mail::session::{Destination, Session, may_be_guess};
use homing_settings::{BackendTls, Config};
use jiff::Timestamp;

use super::{Conn, SessionContext, Stage, since};
use crate::auth::checks::Ticket;
use crate::backend::link::BackendLink;
use crate::config::Service;
use crate::placement::{Placement, UserBackend};
use homing_core::{Mono, UserKey};

impl Conn {
    /// The answer to a question of this connection has come.
    pub fn judged(&mut self, ticket: Ticket, verdict: Verdict, context: &mut SessionContext<'_>) {
        let Stage::Login(login) = &mut self.stage else {
            return;
        };
        if login.ticket != Some(ticket) {
            return;
        }
        // The service has lost its patience.
        login.held_request = None;
        if !matches!(verdict, Verdict::Challenge(_)) {
            login.ticket = None;
        }
        // Also if the client has gone, and whatever delay the service asks for.
        if let (Verdict::Refused(denial), Some((_, turn))) = (&verdict, &mut login.password)
            && may_be_guess(&denial.refusal)
        {
            turn.name(&denial.user, login.session.names());
            let now = since(context.now);
            turn.refused(login.session.asked().unwrap_or(now), now);
        }
        if let (Verdict::Accepted(grant), Some((_, turn))) = (&verdict, &mut login.password) {
            turn.name(&grant.user, login.session.names());
        }
        let stamp = match &verdict {
            Verdict::Failed(_) => stamp(&self.service),
            _ => String::new(),
        };
        login
            .session
            .authenticated(verdict, &stamp, since(context.now));
        self.drive(context);
    }

    /// Asks whether a login is right.
    pub(super) fn authenticate(&mut self, request: Request, context: &mut SessionContext<'_>) {
        let Stage::Login(login) = &mut self.stage else {
            return;
        };
        if let Request::Begin(credentials, attempt) = &request {
            let about = About {
                protocol: self.service.policy.protocol,
                origin: login.session.shared_origin(),
            };
            let asked = (&self.service, &about);
            let question = (credentials, *attempt);
            let key = self.key as usize;
            let ticket = context
                .checks
                .begin(key, asked, question, context.io, context.now);
            login.ticket = Some(ticket);
        } else if let Some(ticket) = login.ticket {
            context.checks.go_on(ticket, &request, context.io);
        }
    }

    /// The answer is of no use any more.
    pub(super) fn withdraw(&mut self, context: &mut SessionContext<'_>) {
        if let Stage::Login(login) = &mut self.stage
            && let Some(ticket) = login.ticket.take()
        {
            context.checks.go_on(ticket, &Request::Withdraw, context.io);
        }
    }
}

/// The user who logs in; `None`: no backend ever had the tag.
pub(super) fn key(session: &Session, placement: &mut Placement) -> Option<UserKey> {
    placement.key_with(session.tag(), session.mailbox())
}

/// Where the user is logged in.
pub(super) fn place(
    session: &Session,
    service: &Service,
    placement: &mut Placement,
    now: Mono,
) -> UserBackend {
    let port = port(session, service);
    let fixed = match session.route().and_then(|route| route.host) {
        Some(host) => Some(placement.at(SocketAddr::new(host, port))),
        None => match &service.pool {
            Some(pool) => pool.choose(now).map(|it| placement.at(it)),
            None => {
                let key = key(session, placement);
                return match key.map_or(UserBackend::Nowhere, |key| placement.peek(key, port)) {
                    UserBackend::At(place) => {
                        UserBackend::At(reached(session, service, placement, place))
                    }
                    home => home,
                };
            }
        },
    };
    fixed.map_or(UserBackend::Nowhere, |place| {
        UserBackend::At(reached(session, service, placement, place))
    })
}

/// The port at which a backend is reached whose tag has no settings of its own.
pub(super) fn port(session: &Session, service: &Service) -> u16 {
    port_by(session.route(), &service.config, service.policy.protocol)
}

fn port_by(route: Option<&Route>, config: &Config, protocol: Protocol) -> u16 {
    let configured = config.backend_port(protocol);
    let Some(route) = route else {
        return configured;
    };
    let usual = config.backend_tls_at(configured);
    let needs_other = route.tls == RouteTls::Implicit && usual != BackendTls::Implicit;
    let tls_port = protocol.tls_port().filter(|_| needs_other);
    route.port.or(tls_port).unwrap_or(configured)
}

/// The link of a backend whose tag has settings of its own. The backends of a listener have no tag.
pub(super) fn own_link<'s>(
    session: &Session,
    service: &'s Service,
    placement: &mut Placement,
    backend: IpAddr,
) -> Option<&'s Arc<BackendLink>> {
    let is_pooled = service.pool.is_some() && session.route().is_none_or(|it| it.host.is_none());
    placement
        .own_link(&service.link, backend)
        .filter(|_| !is_pooled)
}

/// A place with the port and the STARTTLS of its backend's tag, and of the auth service's route.
pub(super) fn reached(
    session: &Session,
    service: &Service,
    placement: &mut Placement,
    place: Destination,
) -> Destination {
    let (route, backend) = (session.route(), place.address.ip());
    let Some(link) = own_link(session, service, placement, backend) else {
        return routed(route, &service.config, place);
    };
    let port = port_by(route, link.config(), service.policy.protocol);
    routed(
        route,
        link.config(),
        placement.at_by(link, (backend, port).into()),
    )
}

/// When TLS begins with the backend at this port. The auth service's route comes before `mail_backend_tls`.
pub(crate) fn tls(route: Option<&Route>, config: &Config, port: u16) -> BackendTls {
    let configured = config.backend_tls_at(port);
    match route.map(|route| (route.tls, route.port)) {
        None | Some((RouteTls::Usual, _)) => configured,
        Some((RouteTls::Implicit, _)) => BackendTls::Implicit,
        // It demands TLS and leaves the port to the settings, whose port has no STARTTLS.
        Some((RouteTls::StartTls, None)) if configured == BackendTls::Implicit => configured,
        Some((RouteTls::StartTls, _)) => BackendTls::StartTls,
    }
}

/// With STARTTLS as [`tls`] says.
pub(crate) fn routed(route: Option<&Route>, config: &Config, place: Destination) -> Destination {
    let starttls = match tls(route, config, place.address.port()) {
        BackendTls::Auto => place.starttls,
        BackendTls::Implicit | BackendTls::None => StartTls::Never,
        BackendTls::StartTls
            if config
                .mail_backends_without_tls
                .contains(&place.address.ip()) =>
        {
            let demanded = route.map_or(RouteTls::Usual, |route| route.tls);
            demanded.starttls(StartTls::IfOffered)
        }
        BackendTls::StartTls => StartTls::Required,
    };
    Destination { starttls, ..place }
}

/// Whether the auth service has said which backend it is, or the listener has its own: then the user is not placed.
pub(super) fn is_fixed(session: &Session, service: &Service) -> bool {
    service.pool.is_some() || session.route().is_some_and(|route| route.host.is_some())
}

/// For a client that reads of a failure, so that an operator finds it in the log: where, and when.
fn stamp(service: &Service) -> String {
    let name = nix::unistd::gethostname().unwrap_or_default();
    let now = Timestamp::now().to_zoned(service.time_zone.clone());
    let now = now.strftime("%F %T");
    format!("{}:{now}", name.to_string_lossy())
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
            tls(route, &config, port),
            routed(route, &config, place).starttls,
        );
        assert_eq!(chosen, expected, "{route:?} {mode:?} {port}");
    }
}
