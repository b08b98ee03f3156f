//! A session after its login: bytes pass between the client and its backend.

use std::fmt;
use std::io;
use std::net::IpAddr;

use homing_core::{Mono, UserKey};
use homing_mail::Secret;
use homing_mail::log::Who;
use homing_mail::sasl::Mechanism;
use homing_mail::scanner::{Scanner, Violation};
use homing_mail::session::Session;
use homing_net::clock;

use super::ending::ClientFlow;
use super::timer::PlaceState;
use super::{Conn, SessionContext, Side, Stage, checked, say};
use crate::config::Service;
use crate::placement::PlaceCheck;
use crate::registry::{Extras, SessionGuard, SessionInfo};

/// A login that has succeeded.
pub(super) struct Relay {
    /// `None`: the user is not placed, since the auth service has named the backend.
    pub key: Option<UserKey>,
    /// The name that has logged in, if it is not the mailbox's. That is rare, so it takes one word here.
    pub typed: Option<Box<Box<[u8]>>>,
    pub mechanism: Mechanism,
    /// Where the client has connected to.
    pub local: IpAddr,
    /// When its user was last refreshed, in seconds of the system clock, by which users expire.
    pub refreshed: u32,
    pub place: PlaceState,
    /// The version of the rules for names that it was last checked against.
    pub names_seen: u32,
    /// It ends when nothing is under way, and its thread looks after that.
    pub ends_gracefully: bool,
    /// The kernel notices a backend that is gone.
    pub is_kept_alive: bool,
    pub client_flow: ClientFlow,
    /// Sees all bytes before they pass.
    pub scanner: Scanner,
    /// For operators.
    pub entered: SessionGuard,
}

impl Relay {
    /// Asks the user table where its user lives, and refreshes the user when that is due.
    pub fn find_place(&mut self, context: &mut SessionContext<'_>) -> PlaceCheck {
        let Some(key) = self.key else {
            return PlaceCheck::Here;
        };
        let (placement, now) = (&mut *context.placement, context.now);
        let wall = clock::wall().0 as u32;
        let age = u64::from(wall.abs_diff(self.refreshed)) * Mono::SECOND;
        let refresh = age >= placement.refresh_every();
        if refresh {
            self.refreshed = wall;
        }
        placement.look_after(key, self.entered.backend(), refresh, now)
    }

    /// For the log: what has happened, to whom, from where, and at which backend.
    pub fn line(&self, event: fmt::Arguments<'_>) -> String {
        let about = &self.entered.live().about;
        let who = Who {
            user: self.typed.as_deref().unwrap_or(&about.user),
            mechanism: Some(self.mechanism),
            client: about.client,
            local: self.local,
            tls: about.tls,
            session: &self.entered.live().position.id,
        };
        who.at(about.address(), event)
    }
}

impl Conn {
    /// Gives what came from one side of a session to the other.
    pub(super) fn pass_on(&mut self, side: Side, context: &mut SessionContext<'_>) {
        let (Stage::Relay(relay), Some(backend)) = (&mut self.stage, &mut self.backend) else {
            return;
        };
        let (mut verdict, before) = (Ok(()), backend.sent + self.client.sent);
        let passed = match side {
            Side::Client if relay.scanner.held_until().is_some() => {
                let opened = self.client.open(context.io);
                opened.map(|plain| self.pass_plain(plain, context))
            }
            Side::Client => self.client.pass_to(backend, context.io, |said| {
                relay.client_flow = ClientFlow::Open;
                verdict = relay.scanner.scan_client(said).map(drop);
                verdict.is_ok()
            }),
            Side::Backend => backend.pass_to(&mut self.client, context.io, |said| {
                verdict = relay.scanner.scan_backend(said);
                verdict.is_ok()
            }),
        };
        // Records without plain text, such as close_notify, end no silence.
        if self.ends().map(|it| it.sent).sum::<u64>() != before {
            self.note_activity(context.now);
        }
        match (passed, verdict) {
            (Err(fault), _) => self.ended(side, Some(io::Error::other(fault)), context),
            (Ok(()), Err(violation)) => self.end_for(violation, context),
            (Ok(()), Ok(())) => {}
        }
        self.pass_half_close(context);
    }

    /// Gives the backend plain text of the client, as far as it is not held.
    pub(super) fn pass_plain(&mut self, mut plain: Secret, context: &mut SessionContext<'_>) {
        let (Stage::Relay(relay), Some(backend), false) =
            (&mut self.stage, &mut self.backend, plain.is_empty())
        else {
            return;
        };
        relay.client_flow = ClientFlow::Open;
        match relay.scanner.scan_client(&mut plain) {
            Ok(count) => {
                plain.truncate(count);
                backend.send(plain, context.io);
                self.note_activity(context.now);
            }
            Err(violation) => self.end_for(violation, context),
        }
    }

    /// Bytes have passed. Tells the other threads how many, and whether something is under way.
    pub(super) fn note_activity(&self, now: Mono) {
        if let (Stage::Relay(relay), Some(backend)) = (&self.stage, &self.backend) {
            relay.entered.touch(now, backend.sent, self.client.sent);
            relay.entered.set_activity(relay.scanner.activity());
        }
    }

    /// Ends the session, and tells the client why unless that would land within a response.
    fn end_for(&mut self, violation: Violation, context: &mut SessionContext<'_>) {
        if let Stage::Relay(relay) = &self.stage
            && let Some(response) = relay.scanner.last_response(violation)
        {
            self.client.send(Secret::new(response.into()), context.io);
        }
        self.end(&format!("Disconnected by proxy: {violation}"), context);
    }

    /// The login has succeeded. `behind`: what the client has sent behind it.
    pub(super) fn relay(&mut self, behind: Secret, context: &mut SessionContext<'_>) {
        let Stage::Login(login) = &mut self.stage else {
            return;
        };
        if self.backend.is_none() {
            return self.finish(context);
        }
        login.report(&self.service, context);
        let session = &mut login.session;
        say(&mut self.client, session.client_out(), context.io);
        let entered = login.entered.take();
        let entered = entered.or_else(|| enter(session, &self.service, self.key, context));
        let (Some(entered), Some(credentials)) = (entered, session.credentials()) else {
            return;
        };
        let is_fixed = checked::is_fixed(session, &self.service);
        let key = checked::key(session, context.placement).filter(|_| !is_fixed);
        let (local, mechanism) = (session.origin().local.ip(), credentials.mechanism);
        let typed = credentials.user.as_slice();
        let typed = (typed != credentials.mailbox()).then(|| Box::new(typed.into()));
        let relay = Relay {
            scanner: session.scanner(),
            ends_gracefully: false,
            is_kept_alive: false,
            client_flow: ClientFlow::Unused,
            entered,
            key,
            typed,
            mechanism,
            local,
            refreshed: clock::wall().0 as u32,
            place: PlaceState::Settled,
            names_seen: 0,
        };
        self.stage = Stage::Relay(relay);
        self.note_activity(context.now);
        self.pass_plain(behind, context);
        self.pass_half_close(context);
    }
}

/// Enters a login that its backend has accepted into the registry, where kicks find it.
pub(super) fn enter(
    session: &Session,
    service: &Service,
    key: u32,
    context: &mut SessionContext<'_>,
) -> Option<SessionGuard> {
    let (origin, backend) = (session.origin(), session.backend()?);
    let about = SessionInfo {
        protocol: service.policy.protocol.into(),
        hash: context.placement.key(session.mailbox()).hash,
        tag: (!checked::is_fixed(session, service)).then(|| session.tag().into()),
        is_relayed: service.pool.is_some(),
        user: session.credentials()?.mailbox().into(),
        follows_rules: session.follows_rules(),
        client: origin.client.ip().to_canonical(),
        backend: backend.ip(),
        port: backend.port(),
        tls: origin.tls,
    };
    let (mailbox, command) = (Some(session.mailbox()), None);
    let (link, about) = (context.link, (about, Extras { mailbox, command }));
    let (owner, id) = ((link.thread, key.into()), &origin.session);
    Some(link.registry.enter_with(owner, about, id, context.now))
}
