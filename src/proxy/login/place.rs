//! Where a login goes. It finds the user's backend, enters the registry there, confirms the place, and connects. After
//! the backend's OK it claims the place. A move in between reaches it as a kick.

use std::ops::ControlFlow;

use homing_dial::backend::FENCED;
use homing_mail::log::{BackendFailureKind, elements};
use homing_mail::sasl::Credentials;
use homing_mail::session::{Claim, Destination};
use homing_os::tcp::has_closed;
use homing_user_table::homes::HomeRefusal;
use homing_wire::home::{HomeFailure, HomeFault};
use homing_wire::identity::BackendService;
use homing_wire::upgrade::PlaceAnswer;

use super::route;
use super::state::{Login, LoginEnd, Undecided};
use crate::placement::confirm::{SecondLook, TableAccess};
use crate::placement::search::Seeker;
use crate::placement::{Placement, UserBackend};
use crate::registry::login_turns::Progress;
use crate::registry::{Extras, SessionGuard, SessionInfo, SessionProtocol};
use crate::thread::context::SessionContext;

impl Login {
    /// Whether the user is being moved, or lives at another backend than the login's.
    pub fn is_misplaced(&self, context: &mut SessionContext<'_>) -> bool {
        self.pending.as_ref().is_some_and(|pending| {
            let about = &pending.live().about;
            let user = context.placement.user_of(about);
            user.is_some_and(|user| context.placement.has_left(user, about.backend))
        })
    }

    /// Leaves a backend that is not the user's any more, so that it gets no more of the login. The login begins again at
    /// the new backend if that is known, and else after a pause.
    pub fn follow_user(&mut self, context: &mut SessionContext<'_>) -> ControlFlow<LoginEnd> {
        if self.undecided == Some(Undecided::Claim) {
            self.hang_up(context.io);
            self.session.claimed(Claim::Moving, context.time());
            return self.drive(context);
        }
        self.session.unpark(context.time());
        let old_backend = self.session.backend();
        let placement = &mut *context.placement;
        if let Some(backend) = placement.new_backend(self.session.tag(), self.session.mailbox()) {
            let home = route::destination(&self.session, &self.client.service, placement, backend);
            self.session.relocate(home);
        }
        if self.session.backend() == old_backend {
            self.leave_for_move(context);
        }
        self.drive(context)
    }

    fn leave_for_move(&mut self, context: &mut SessionContext<'_>) {
        let snapshot = context.placement.snapshot();
        let why = match self.session.backend() {
            Some(backend) if snapshot.locators.is_changing(backend.id()) => {
                "no response yet, and the backend's address has changed"
            }
            _ => "no response yet, and the user is being moved",
        };
        self.backend_lost(why.to_owned(), BackendFailureKind::Placement, context);
    }

    /// Asks again what placement could not decide.
    pub(super) fn ask_placement_again(&mut self, context: &mut SessionContext<'_>) {
        match self.undecided.take() {
            None => {}
            Some(Undecided::Place) => self.place(context),
            Some(Undecided::Confirmation(place)) => self.confirm(place, context),
            Some(Undecided::Claim) => {
                let backend = self.backend.as_ref();
                match backend.is_none_or(|backend| has_closed(context.io.fd(backend.sock))) {
                    true => self.backend_ended(None, context),
                    false if self.entered.is_some() => self.claim(context),
                    false => self.backend_accepted(context),
                }
            }
        }
    }

    /// Finds the backend of the login, when its turn has come.
    pub(super) fn place(&mut self, context: &mut SessionContext<'_>) {
        let now = context.time();
        if !self.session.awaits_place() {
            return;
        }
        if context.placement.permit().is_awaited() {
            self.undecided = Some(Undecided::Place);
            return;
        }
        if context
            .placement
            .dialer(&self.client.service.link)
            .is_fenced()
        {
            return self
                .session
                .fail(FENCED, BackendFailureKind::Placement, now);
        }
        if !self.has_user_turn(context) {
            self.undecided = Some(Undecided::Place);
            return;
        }
        match self.find_backend(context) {
            Ok(UserBackend::At(place)) => {
                if self.has_password_turn(context) {
                    self.session.placed(Some(place), now);
                }
            }
            // A guess at a name without a home waits for its turn like any other.
            Err(failure) => {
                if failure.fault != HomeFault::NoHome || self.has_password_turn(context) {
                    self.session.refuse_home(failure, now);
                }
            }
            Ok(UserBackend::Nowhere) => self.session.placed(None, now),
            Ok(UserBackend::Moving) => {
                self.undecided = Some(Undecided::Place);
                self.password.step_aside();
                self.note_move(context);
            }
        }
    }

    /// Whether few enough logins of this user wait for a backend.
    fn has_user_turn(&mut self, context: &mut SessionContext<'_>) -> bool {
        let client = self.client_ip().to_canonical();
        let user = context.placement.mailbox_id(self.session.mailbox());
        let is_unlimited = context.link.penalties.is_unlimited(client);
        let progress = self.user_turn.ask(
            &context.link.turns,
            (user, client, is_unlimited),
            context.now,
        );
        if let Progress::Stuck(count) = progress {
            let name = self.client.service.policy.protocol.process_name();
            let who = elements(self.session.credentials(), self.session.origin());
            tracing::warn!(
                "{name}: {count} logins of this user wait for a backend, and none gets a response - the backend hangs, \
                 or proxies appear to be looping?: {who}"
            );
        }
        progress == Progress::Begins
    }

    /// Where the user is logged in. Until that is known, the user counts as moving.
    fn find_backend(
        &mut self,
        context: &mut SessionContext<'_>,
    ) -> Result<UserBackend<Destination>, HomeFailure> {
        self.check_account(context)?;
        let service = &*self.client.service;
        let answer = match service.pool {
            // A listener's own backends relay outbound mail and open no mailbox, so no home is searched.
            Some(_) => PlaceAnswer::Granted,
            None => self
                .search
                .find(self.seeker(context), &mut self.session, context.placement)?,
        };
        let session = &self.session;
        let placement = &mut *context.placement;
        Ok(match answer {
            PlaceAnswer::Granted => route::place(session, service, placement, context.now),
            PlaceAnswer::At(backend) => {
                UserBackend::At(route::destination(session, service, placement, backend))
            }
            PlaceAnswer::Refused => UserBackend::Nowhere,
            PlaceAnswer::Moving | PlaceAnswer::Later => UserBackend::Moving,
        })
    }

    /// Refuses a login if an operator has suspended one of its names. The gate for homes knows only the mailbox, and a
    /// listener with its own backends does not pass it. As there, ask again once the session is in the registry.
    #[inline]
    fn check_account(&self, context: &mut SessionContext<'_>) -> Result<(), HomeFailure> {
        if context.placement.has_suspensions() && self.has_suspended_name(context.placement) {
            return Err(HomeRefusal::Suspended.into());
        }
        Ok(())
    }

    #[cold]
    fn has_suspended_name(&self, placement: &mut Placement) -> bool {
        let session = &self.session;
        let is_relayed = self.client.service.pool.is_some();
        // A name that follows the rules leads to the mailbox.
        let user = session.credentials().filter(|_| !session.follows_rules());
        let mut login_names = user
            .map(Credentials::mailbox)
            .into_iter()
            .chain(session.typed_name());
        is_relayed && placement.is_account_suspended(session.mailbox())
            || login_names
                .any(|name| placement.is_account_suspended(&session.names().mailbox(name)))
    }

    fn seeker<'w>(&self, context: &SessionContext<'w>) -> Seeker<'w> {
        Seeker {
            link: context.link,
            now: context.now,
            key: self.client.key(),
            is_fixed: route::is_fixed(&self.session, &self.client.service),
        }
    }

    /// The dialogue has chosen a backend. The login enters the registry there before anything is sent.
    pub(super) fn enter_at(&mut self, place: Destination, context: &mut SessionContext<'_>) {
        if route::is_fixed(&self.session, &self.client.service) {
            return self.connect(place, context);
        }
        self.pending = None;
        self.search.forget_question();
        let protocol = SessionProtocol::PendingLogin(self.client.service.policy.protocol);
        if let Some(about) = self.describe(protocol, place.address, context.placement) {
            let owner = context.link.owner(self.client.token());
            let id = &self.session.origin().session;
            self.pending = Some(
                context
                    .link
                    .registry
                    .enter_login(owner, about, id, context.now),
            );
        }
        self.confirm(place, context);
    }

    /// Connects if `place` is still the user's backend.
    fn confirm(&mut self, place: Destination, context: &mut SessionContext<'_>) {
        if !self.session.is_connecting() {
            return;
        }
        match self.look_again(TableAccess::Peek, context) {
            None | Some(Ok(PlaceAnswer::Later)) => {
                self.undecided = Some(Undecided::Confirmation(place))
            }
            Some(Ok(PlaceAnswer::Granted)) => self.connect(place, context),
            Some(Ok(_)) => self.leave_for_move(context),
            Some(Err(failure)) => self.session.refuse_home(failure, context.time()),
        }
    }

    /// The backend has accepted the user.
    pub(super) fn backend_accepted(&mut self, context: &mut SessionContext<'_>) {
        self.password.step_aside();
        if !self.passes_password_test(context) {
            return;
        }
        let most = self.client.service.config.mail_max_userip_connections;
        let client = self.client_ip();
        let user = context.placement.mailbox_id(self.session.mailbox());
        let is_limited = most > 0 && !context.link.penalties.is_unlimited(client);
        if is_limited && context.link.registry.sessions.count_from(user, client) >= most {
            self.session.claimed(Claim::Full(most), context.time());
        } else {
            self.claim(context);
        }
    }

    /// Enters the session in the registry, and then the user in the table. A listener's own backends give no place.
    fn claim(&mut self, context: &mut SessionContext<'_>) {
        if self.entered.is_none() {
            self.entered = self.enter_session(context);
        }
        let answer = match self.check_account(context) {
            Err(failure) => Some(Err(failure)),
            Ok(()) if self.client.service.pool.is_some() => Some(Ok(PlaceAnswer::Granted)),
            Ok(()) => self.look_again(TableAccess::Claim, context),
        };
        let Some(answer) = answer else {
            // The open question names the session, so that stays in the registry.
            self.undecided = Some(Undecided::Claim);
            return;
        };
        if !matches!(answer, Ok(PlaceAnswer::Granted)) {
            self.entered = None;
        }
        let claim = match answer {
            Err(failure) => return self.session.refuse_home(failure, context.time()),
            Ok(PlaceAnswer::Later) => return self.undecided = Some(Undecided::Claim),
            Ok(PlaceAnswer::Granted) => Claim::Granted,
            Ok(PlaceAnswer::Moving) => Claim::Moving,
            Ok(PlaceAnswer::Refused) => Claim::Refused,
            Ok(PlaceAnswer::At(backend)) => Claim::Elsewhere(route::destination(
                &self.session,
                &self.client.service,
                context.placement,
                backend,
            )),
        };
        self.session.claimed(claim, context.time());
    }

    /// Takes the [`SecondLook`] for the pending login, or with a claim for its session. `None`: no answer yet.
    fn look_again(
        &mut self,
        access: TableAccess,
        context: &mut SessionContext<'_>,
    ) -> Option<Result<PlaceAnswer, HomeFailure>> {
        let entered = match access {
            TableAccess::Peek => self.pending.as_ref().map(|pending| pending.live()),
            TableAccess::Claim => self.entered.as_ref().map(SessionGuard::live),
        };
        let Some(entered) = entered else {
            return Some(Ok(PlaceAnswer::Refused));
        };
        let look = SecondLook { entered, access };
        let claimant = self.entered.as_ref();
        self.search.confirm(
            self.seeker(context),
            &self.session,
            look,
            claimant,
            context.placement,
        )
    }

    /// Enters the session of a login that its backend has accepted into the registry, where kicks find it.
    pub(super) fn enter_session(&self, context: &mut SessionContext<'_>) -> Option<SessionGuard> {
        let protocol = self.client.service.policy.protocol.into();
        let about = self.describe(protocol, self.session.backend()?, context.placement)?;
        let extras = Extras {
            mailbox: Some(self.session.mailbox()),
            command: None,
            typed_name: self.session.typed_name(),
        };
        let owner = context.link.owner(self.client.token());
        let id = &self.session.origin().session;
        Some(
            context
                .link
                .registry
                .enter_with(owner, about, extras, id, context.now),
        )
    }

    /// What the registry keeps of the login at `backend`. `None`: nobody is logging in.
    fn describe(
        &self,
        protocol: SessionProtocol,
        backend: BackendService,
        placement: &mut Placement,
    ) -> Option<SessionInfo> {
        let session = &self.session;
        let service = &self.client.service;
        Some(SessionInfo {
            protocol,
            hash: self.user_hash(placement),
            tag: (!route::is_fixed(session, service)).then(|| session.tag().into()),
            is_relayed: service.pool.is_some(),
            user: session.credentials()?.mailbox().into(),
            follows_rules: session.follows_rules(),
            client: self.client_ip().to_canonical(),
            backend: backend.id(),
            port: backend.port(),
            tls: session.origin().tls,
        })
    }
}
