//! What a login needs if a service checks passwords: its questions, and what the service has said of the backend.

use std::net::SocketAddr;

use homing_mail::check::{About, Request, RouteTls, Verdict};
use homing_mail::session::{Destination, Session, may_be_guess};
use jiff::Timestamp;

use super::{Conn, SessionContext, Stage, since};
use crate::Service;
use crate::checks::Ticket;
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
        if !matches!(verdict, Verdict::Challenge(_)) {
            login.ticket = None;
        }
        // Also if the client has gone, and whatever delay the service asks for.
        if let (Verdict::Refused(denial), Some((_, turn))) = (&verdict, &mut login.password)
            && may_be_guess(&denial.refusal)
        {
            turn.name(&denial.user);
            turn.refused(login.session.asked().unwrap_or(since(context.now)));
        }
        if let (Verdict::Accepted(grant), Some((_, turn))) = (&verdict, &mut login.password) {
            turn.name(&grant.user);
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
                    UserBackend::At(place) => UserBackend::At(routed(session, place)),
                    home => home,
                };
            }
        },
    };
    fixed.map_or(UserBackend::Nowhere, |place| {
        UserBackend::At(routed(session, place))
    })
}

/// The port at which the user's backend is reached.
pub(super) fn port(session: &Session, service: &Service) -> u16 {
    match session.route() {
        None => service.backend_port,
        Some(route) => route.port.unwrap_or(match route.tls {
            RouteTls::Implicit => {
                let own = service.policy.protocol.tls_port();
                own.unwrap_or(service.backend_port)
            }
            _ => service.backend_port,
        }),
    }
}

/// With TLS as the service has said.
pub(super) fn routed(session: &Session, place: Destination) -> Destination {
    let tls = session.route().map_or(RouteTls::Usual, |route| route.tls);
    Destination {
        starttls: tls.starttls(place.starttls),
        ..place
    }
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
