//! The backend, port and STARTTLS of a login, by the settings and by what the auth service has said.

use homing_core::{Mono, UserKey};
use homing_mail::Protocol;
use homing_mail::check::{Route, RouteTls};
use homing_mail::session::{Destination, Session};
use homing_settings::{BackendTls, Config};
use homing_wire::identity::{BackendId, BackendService};

use crate::backend::link::BackendLink;
use crate::backend::tls_choice::with_starttls;
use crate::config::Service;
use crate::placement::{Placement, UserBackend};

/// The user who logs in; `None`: no backend ever had the tag.
fn key(session: &Session, placement: &mut Placement) -> Option<UserKey> {
    placement.key_with(session.tag(), session.mailbox())
}

/// Where the user is logged in.
pub(super) fn place(
    session: &Session,
    service: &Service,
    placement: &mut Placement,
    now: Mono,
) -> UserBackend<Destination> {
    let port = port(session, service);
    let address = match session.route().and_then(|route| route.backend) {
        Some(backend) => Some(BackendService::new(backend, port)),
        None => match &service.pool {
            Some(pool) => pool.choose(now),
            None => {
                let key = key(session, placement);
                match key.map_or(UserBackend::Nowhere, |key| placement.peek(key)) {
                    UserBackend::At(backend) => Some(BackendService::new(backend, port)),
                    UserBackend::Moving => return UserBackend::Moving,
                    UserBackend::Nowhere => None,
                }
            }
        },
    };
    address.map_or(UserBackend::Nowhere, |address| {
        UserBackend::At(reached(session, service, placement, address))
    })
}

/// How the login reaches a backend that placement has named.
pub(super) fn destination(
    session: &Session,
    service: &Service,
    placement: &mut Placement,
    backend: BackendId,
) -> Destination {
    let address = BackendService::new(backend, port(session, service));
    reached(session, service, placement, address)
}

/// The port at which a backend is reached whose tag has no settings of its own.
fn port(session: &Session, service: &Service) -> u16 {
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
    backend: BackendId,
) -> Option<&'s BackendLink> {
    let is_pooled =
        service.pool.is_some() && session.route().is_none_or(|route| route.backend.is_none());
    placement
        .own_link(&service.link, backend)
        .filter(|_| !is_pooled)
        .map(|link| &**link)
}

/// A place with the port and the STARTTLS of its backend's tag, and of the auth service's route.
fn reached(
    session: &Session,
    service: &Service,
    placement: &mut Placement,
    address: BackendService,
) -> Destination {
    let route = session.route();
    let backend = address.id();
    let Some(link) = own_link(session, service, placement, backend) else {
        return with_starttls(route, &service.config, placement.endpoint(address));
    };
    let port = port_by(route, link.config(), service.policy.protocol);
    let endpoint = placement.endpoint(BackendService::new(backend, port));
    with_starttls(route, link.config(), endpoint)
}

/// Whether the auth service has said which backend it is, or the listener has its own: then the user is not placed.
pub(super) fn is_fixed(session: &Session, service: &Service) -> bool {
    service.pool.is_some() || session.route().is_some_and(|route| route.backend.is_some())
}
