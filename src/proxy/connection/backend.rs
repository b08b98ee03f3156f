//! How a login reaches its backend: the connection, TLS, and the claim on the user's place.

use std::mem::take;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsFd;

use homing_mail::log::{BackendFailureKind, elements};
use homing_mail::session::{BackendManner, Claim, Destination};

use super::handshake::{Handshake, choose_records};
use super::{
    CONNECT_TIMEOUT, Conn, FENCED, GONE, SessionContext, Side, Stage, checked, relay, since,
};
use crate::limits::login_turns::Progress;
use crate::placement::{Claimed, UserBackend};
use crate::worker::token::Token;
use homing_net::tcp::{self, has_closed};
use homing_net::{TlsErrorKind, TlsPeer};
use homing_settings::BackendTls;
use homing_shared::backend::{ProxyHeader, Upstream};
use homing_user_table::permit::{FENCED_SEND_LIMIT, Lapse};
use homing_wire::home::HomeFault;

impl Conn {
    /// Finds the backend of the login, when its turn has come.
    pub(super) fn place(&mut self, context: &mut SessionContext<'_>) {
        let key = self.key();
        let Stage::Login(login) = &mut self.stage else {
            return;
        };
        let (session, now) = (&mut login.session, context.now);
        if !session.awaits_place() {
            return;
        }
        if context.placement.permit().lapse() == Some(Lapse::Fence) {
            return session.fail(FENCED, BackendFailureKind::Placement, since(now));
        }
        let client = session.origin().client.ip().to_canonical();
        let user = context.placement.key(session.mailbox()).hash;
        let is_unlimited = context.link.penalties.is_unlimited(client);
        let turns = &context.link.turns;
        let progress = login.turn.ask(turns, (user, client, is_unlimited), now);
        if let Progress::Stuck(count) = progress {
            let name = self.service.policy.protocol.process_name();
            let who = elements(session.credentials(), session.origin());
            tracing::warn!(
                "{name}: {count} logins of this user wait for a backend, and none is answered - the backend hangs, or \
                 proxies appear to be looping?: {who}"
            );
        }
        if progress != Progress::Begins {
            login.is_waiting = true;
            return;
        }
        match login.find_backend(key, &self.service, context) {
            Ok(UserBackend::At(place)) => {
                if login.has_turn(key, context) {
                    login.session.placed(Some(place), since(now));
                }
            }
            // A guess at a name without a home waits for its turn like any other.
            Err(failure) => {
                if failure.fault != HomeFault::NoHome || login.has_turn(key, context) {
                    login.session.refuse_home(failure, since(now));
                }
            }
            Ok(UserBackend::Nowhere) => login.session.placed(None, since(now)),
            Ok(UserBackend::Moving) => {
                login.is_waiting = true;
                login.step_aside();
            }
        }
    }

    /// A backend may hang. Its user may have been moved meanwhile, by an operator or by health.
    pub(super) fn follow_user(&mut self, context: &mut SessionContext<'_>) {
        let Stage::Login(login) = &mut self.stage else {
            return;
        };
        let session = &mut login.session;
        if !session.waits_for_backend() || checked::is_fixed(session, &self.service) {
            return;
        }
        let home = checked::place(session, &self.service, context.placement, context.now);
        if let UserBackend::At(home) = home {
            session.relocate(home);
        }
    }

    /// This backend has accepted the user.
    pub(super) fn accepted(&mut self, backend: IpAddr, context: &mut SessionContext<'_>) {
        let Stage::Login(login) = &mut self.stage else {
            return;
        };
        login.step_aside();
        let now = since(context.now);
        let most = self.service.config.mail_max_userip_connections;
        let client = login.session.origin().client.ip();
        let hash = context.placement.key(login.session.mailbox()).hash;
        let is_limited = most > 0 && !context.link.penalties.is_unlimited(client);
        if is_limited && context.link.registry.sessions.count_from(hash, client) >= most {
            return login.session.claimed(Claim::Full(most), now);
        }
        if self.service.pool.is_some() {
            return login.session.claimed(Claim::Granted, now);
        }
        self.claim(backend, context);
    }

    fn claim(&mut self, backend: IpAddr, context: &mut SessionContext<'_>) {
        let key = self.key();
        let Stage::Login(login) = &mut self.stage else {
            return;
        };
        let port = checked::port(&login.session, &self.service);
        let now = context.now;
        // In this order. A move changes the user table, and then looks for sessions: so either the claim sees the move, or
        // the move sees the session.
        let entered = login.entered.take();
        let entered =
            entered.or_else(|| relay::enter(&login.session, &self.service, self.key, context));
        let claimed = match (context.link.successor.get(), &entered) {
            (Some(successor), Some(entered)) => {
                login.claim_at((successor, key), (entered, port), &self.service, context)
            }
            _ => Some(login.claim_here((key, &self.service), (backend, port), context)),
        };
        let Some(claimed) = claimed else {
            return (login.entered, login.claim) = (entered, Some(backend));
        };
        let claimed = match claimed {
            Ok(claimed) => claimed,
            Err(failure) => return login.session.refuse_home(failure, since(now)),
        };
        login.entered = entered.filter(|_| matches!(claimed, Claimed::Now(Claim::Granted)));
        match claimed {
            Claimed::Now(Claim::Elsewhere(place)) => {
                let place =
                    checked::reached(&login.session, &self.service, context.placement, place);
                login.session.claimed(Claim::Elsewhere(place), since(now));
            }
            Claimed::Now(claim) => login.session.claimed(claim, since(now)),
            Claimed::Later => login.claim = Some(backend),
        }
    }

    /// Asks again what placement could not decide.
    pub(super) fn place_again(&mut self, context: &mut SessionContext<'_>) {
        let Stage::Login(login) = &mut self.stage else {
            return;
        };
        if take(&mut login.is_waiting) {
            return self.place(context);
        }
        let Some(backend) = login.claim.take() else {
            return;
        };
        let end = self.backend.as_ref();
        match end.is_none_or(|end| has_closed(context.io.fd(end.sock))) {
            true => self.backend_lost(GONE.to_owned(), BackendFailureKind::Connection, context),
            false => self.claim(backend, context),
        }
    }

    pub(super) fn dial(&mut self, place: Destination, context: &mut SessionContext<'_>) {
        let until = context.now.after(CONNECT_TIMEOUT);
        let is_narrow = self.starts_narrow();
        let token = Token::Backend(self.key());
        let Stage::Login(login) = &mut self.stage else {
            return;
        };
        if context.link.registry.unreachable.contains(place.address) {
            let why = "connection failed: this proxy cannot reach the backend";
            // A listener's own backends stand in for each other.
            return match self.service.pool {
                Some(_) => {
                    self.backend_lost(why.to_owned(), BackendFailureKind::Connection, context)
                }
                None => login
                    .session
                    .fail(why, BackendFailureKind::Connection, since(context.now)),
            };
        }
        let (service, backend) = (&self.service, place.address.ip());
        login.link =
            checked::own_link(&login.session, service, context.placement, backend).cloned();
        let source = login.session.route().and_then(|route| route.source);
        if !self.may_dial(place, context) {
            return;
        }
        let dialled = self.service.link.socket_from(source, place.address);
        let dialled = dialled.and_then(|fd| {
            if is_narrow {
                tcp::start_narrow(fd.as_fd());
            }
            if context.placement.permit().is_lease() {
                tcp::set_send_limit(fd.as_fd(), FENCED_SEND_LIMIT);
            }
            Upstream::dial(fd, place.address, until, token.into(), context.io)
        });
        match dialled {
            Ok(upstream) => self.backend = Some(upstream),
            Err(error) => {
                let why = format!("connection failed: {error}");
                self.backend_lost(why, BackendFailureKind::Connection, context);
            }
        }
    }

    /// The backend is connected.
    pub fn connected(&mut self, context: &mut SessionContext<'_>) {
        if let (Stage::Login(login), Some(backend)) = (&mut self.stage, &mut self.backend) {
            let origin = login.session.origin();
            let header = ProxyHeader::Client(origin.client, origin.local);
            let link = login.link.as_ref().unwrap_or(&self.service.link);
            let header = link.header(header);
            login.session.set_manner(BackendManner {
                speaks_as_client: header != ProxyHeader::None,
                needs_smtp_auth: link.config().mail_backend_smtp_auth,
            });
            backend.connected(header, context.io);
            let tls =
                |to: SocketAddr| checked::tls(login.session.route(), link.config(), to.port());
            match login.session.backend().map(tls) == Some(BackendTls::Implicit) {
                // The session goes on when it has begun.
                true => self.backend_tls(context),
                false => login.session.connected(),
            }
        }
        self.drive(context);
    }

    pub(super) fn backend_tls(&mut self, context: &mut SessionContext<'_>) {
        let (Stage::Login(login), Some(backend)) = (&mut self.stage, &mut self.backend) else {
            return;
        };
        let Some(address) = login.session.backend() else {
            return;
        };
        let (link, ip) = (
            login.link.as_ref().unwrap_or(&self.service.link),
            address.ip(),
        );
        let tls = link.tls_by_route(ip, login.session.route(), || {
            let pooled = self.service.pool.as_ref().and_then(|it| it.host_name(ip));
            pooled.or_else(|| link.name(context.placement.host_name(ip)))
        });
        match backend.start_tls(tls, context.io) {
            Ok(()) => {
                choose_records(backend, &self.service.config);
                login.handshakes[Side::Backend as usize] = Some(Handshake::default());
            }
            Err(why) => self.backend_lost(why.into(), BackendFailureKind::Other, context),
        }
    }

    /// The backend has sent something: what the driver has, or the `kept` bytes of a handshake.
    pub(super) fn backend_says(&mut self, kept: Option<&[u8]>, context: &mut SessionContext<'_>) {
        let (Stage::Login(login), Some(backend)) = (&mut self.stage, &mut self.backend) else {
            return;
        };
        let input = backend.receive(kept, context.io);
        let handshake = &mut login.handshakes[Side::Backend as usize];
        if input.is_secured {
            *handshake = None;
            if let Some(address) = login.session.backend() {
                context.link.secured.note(address);
            }
            login.session.backend_secured();
        }
        match input.plain {
            Ok(plain) if plain.is_empty() => {}
            Ok(plain) => login.session.from_backend(&plain, since(context.now)),
            Err(fault) if fault.kind() == TlsErrorKind::UntrustedPeer => {
                *handshake = None;
                login
                    .session
                    .backend_distrusted(fault.explain(TlsPeer::Backend), since(context.now));
            }
            Err(fault) => self.backend_lost(
                fault.explain(TlsPeer::Backend),
                BackendFailureKind::Other,
                context,
            ),
        }
    }

    /// There is no connection to the backend, or not any more.
    pub(super) fn backend_lost(
        &mut self,
        why: String,
        trouble: BackendFailureKind,
        context: &mut SessionContext<'_>,
    ) {
        self.hang_up(context.io);
        if let Stage::Login(login) = &mut self.stage {
            if login.session.is_connecting() {
                login.step_aside();
            }
            login
                .session
                .backend_failed(why, trouble, since(context.now));
        }
    }
}
