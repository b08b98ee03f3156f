//! The places of a client's users. Each is a task in the registry, from before a backend gets the name.

use std::sync::Arc;
use std::time::Duration;

use homing_core::failures::Failure;
use homing_core::{UserKey, Via};
use homing_dial::backend::FENCED;
use homing_mail::check::Route;
use homing_mail::dovecot::passdb::Found;
use homing_mail::log::Level;
use homing_mail::name::{TypedName, split_detail};
use homing_mail::routed::{Event, FailureSource, HoldId, Outcome, Place, Target, Unplaced, Wanted};
use homing_mail::session::Destination;
use homing_os::clock::nanos;
use homing_user_table::homes::MIGRATION_WAIT;
use homing_wire::identity::{BackendId, BackendService};
use homing_wire::upgrade::PlaceAnswer;

use super::client::Client;
use super::context::RoutedContext;
use super::hold::{Held, Hold, HoldState, TableEntry};
use super::hold_rules::HoldRules;
use super::link::RoutedLink;
use super::passdb::{PassdbAnswer, PassdbQuestion};
use crate::backend::tls_choice::with_starttls;
use crate::placement::UserBackend;
use crate::placement::confirm::{SecondLook, TableAccess};
use crate::placement::home_gate::{self, Closed, HomeGate};
use crate::placement::tasks::{MOVED, TaskClaim};
use crate::registry::{Extras, SessionGuard, SessionInfo};
use crate::token::Token;

/// How long the entry of a user may wait for the ring.
const KEEP_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a hold waits for its user's home at least. A quota check has no patience of its own, and 10 s in all.
const HOME_TIMEOUT: Duration = Duration::from_secs(8);
const RELOCATED: &str = "the backend's address has changed";

impl Client {
    pub fn hold(&mut self, id: HoldId, wanted: Wanted, env: &mut RoutedContext<'_>) {
        let mut state = Ok(HoldState::Waiting(env.now));
        if let Some(address) = &self.service.passdb {
            let user = self.lookup_name(&wanted.user);
            let question = PassdbQuestion {
                client: self.key,
                hold: id,
                user: &user,
                service: HoldRules::of(&self.service).passdb_service,
                origin: &self.context.origin,
            };
            let asked = env.common.passdb.ask(address, &question, env.io, env.now);
            state = asked.map(HoldState::Lookup);
        }
        let (state, failure) = match state {
            Ok(state) => (state, None),
            Err(why) => (HoldState::Void(None), Some(why)),
        };
        let hold = Hold {
            wanted,
            began: env.now,
            found: Found::default(),
            gate: HomeGate::default(),
            fault: None,
            source: None,
            state,
        };
        self.observe_request(&hold, env);
        self.holds.insert(id, hold);
        match failure {
            Some(why) => self.tell(Event::Placed(id, Err(why)), env),
            None => self.place(id, env),
        }
    }

    /// The name that the passdb is asked for.
    fn lookup_name(&self, user: &[u8]) -> Vec<u8> {
        match HoldRules::of(&self.service).names_recipients {
            true => split_detail(user, &self.service.names.detail_delimiters).0,
            false => user.to_vec(),
        }
    }

    /// The passdb has answered.
    pub fn looked_up(&mut self, answer: PassdbAnswer, env: &mut RoutedContext<'_>) {
        let hold = self.holds.get_mut(&answer.hold);
        let Some(hold) = hold.filter(
            |hold| matches!(hold.state, HoldState::Lookup(number) if number == answer.number),
        ) else {
            return;
        };
        match answer.found {
            Ok(mut found) => {
                if !HoldRules::of(&self.service).uses_passdb_port {
                    found.route = Route {
                        backend: found.route.backend,
                        source: found.route.source,
                        ..Route::default()
                    };
                }
                hold.found = found;
                hold.state = HoldState::Waiting(env.now);
                self.place(answer.hold, env);
            }
            Err(why) => {
                hold.state = HoldState::Void(None);
                self.tell(Event::Placed(answer.hold, Err(why)), env);
            }
        }
    }

    /// Looks for the place of a hold that waits for one.
    fn place(&mut self, id: HoldId, env: &mut RoutedContext<'_>) {
        let Some(Hold {
            state: HoldState::Waiting(since),
            gate,
            ..
        }) = self.holds.get_mut(&id)
        else {
            return;
        };
        let waited = env.now.since(*since);
        let mut gate = std::mem::take(gate);
        let hold = &self.holds[&id];
        let entered = self.enter(hold, &mut gate, env);
        let rules = HoldRules::of(&self.service);
        let patience = match gate.is_pending() {
            true if rules.waits_for_migration && gate.waits_for_migration() => MIGRATION_WAIT,
            true => nanos(hold.wanted.patience.max(HOME_TIMEOUT)),
            false => nanos(hold.wanted.patience),
        };
        let (state, result) = match entered {
            Err(Unplaced::Moving) if waited < env.placement.task_wait(patience) => {
                self.holds.entry(id).and_modify(|hold| hold.gate = gate);
                return;
            }
            Err(Unplaced::Moving) if gate.is_pending() => {
                let why = Unplaced::NotHome(gate.timeout_failure());
                (HoldState::Void(None), Err(why))
            }
            Err(why) => (HoldState::Void(None), Err(why)),
            Ok(held) => {
                let is_other = |name: &Vec<u8>| {
                    !name.is_empty() && *name != self.lookup_name(&hold.wanted.user)
                };
                let place = Place {
                    target: held.target.clone(),
                    user: Some(hold.found.user.clone()).filter(is_other),
                    forward: hold.found.forward.clone(),
                    timeout: hold.found.timeout,
                    is_unproven: !rules.names_recipients
                        && self.service.passdb.is_none()
                        && held.key.is_some_and(|key| !env.placement.has_entry(key)),
                };
                self.holds_by_user.extend(held.key.map(|key| (key, id)));
                (HoldState::Held(Box::new(held)), Ok(place))
            }
        };
        let fault = match &result {
            Err(Unplaced::NotHome(failure)) => Some(failure.fault),
            _ => None,
        };
        if let Some(hold) = self.holds.get_mut(&id) {
            hold.state = state;
            hold.gate = gate;
            hold.fault = fault;
        }
        self.tell(Event::Placed(id, result), env);
    }

    /// Enters the session of a hold at its user's backend.
    fn enter(
        &self,
        hold: &Hold,
        gate: &mut HomeGate,
        env: &mut RoutedContext<'_>,
    ) -> Result<Held, Unplaced> {
        if env.placement.permit().is_awaited() {
            return Err(Unplaced::Moving);
        }
        if env.placement.dialer(&self.service.link).is_fenced() {
            return Err(Unplaced::Failed(FENCED.to_owned()));
        }
        let found = &hold.found;
        let origin = &self.context.origin;
        let (user, mailbox) = hold.user_and_mailbox(&self.service.names);
        let hash = env.placement.key(&mailbox).hash;
        let wanted = home_gate::Wanted {
            mailbox: &mailbox,
            typed: found.user.is_empty().then_some(TypedName {
                text: user,
                rules: &self.service.names,
            }),
            tag: &found.tag,
            is_fixed: found.route.backend.is_some(),
        };
        let thread = env.link;
        let wake = || thread.waker(Token::RoutedClient(self.key));
        let tag: Box<[u8]> = gate
            .pass(wanted, wake, env.placement, env.now)
            .map_err(unplaced)?
            .into();
        let (key, backend) = match found.route.backend {
            Some(id) => (None, id),
            None => {
                let key = env.placement.identity(&tag, hash);
                (key, home(key, env)?)
            }
        };
        let target = self.target(backend, &found.route, env);
        let about = SessionInfo {
            protocol: self.service.spec.protocol.into(),
            hash,
            tag: key.map(|_| tag),
            is_relayed: false,
            user: user.into(),
            // New rules for names end no task: it ends by itself, and a delivery that is cut off comes twice.
            follows_rules: false,
            client: origin.client.ip().to_canonical(),
            backend,
            port: target.address.port(),
            tls: origin.tls,
        };
        let extras = Extras {
            command: hold.wanted.command.as_deref(),
            mailbox: Some(&mailbox),
            typed_name: None,
        };
        let session = self
            .session(about, key, extras, env)
            .ok_or(Unplaced::Moving)?;
        let look = SecondLook {
            entered: session.live(),
            access: TableAccess::Peek,
        };
        match look
            .confirm(gate, wanted, wake, env.placement, env.now)
            .map_err(unplaced)?
        {
            PlaceAnswer::Granted => {}
            PlaceAnswer::Refused => return Err(no_backend()),
            PlaceAnswer::At(_) | PlaceAnswer::Moving | PlaceAnswer::Later => {
                return Err(Unplaced::Moving);
            }
        }
        Ok(Held {
            session,
            key,
            target,
            entry: TableEntry::Nothing,
            checked: env.now,
        })
    }

    /// The task that the client has for this mailbox, or a new one. `None`: none may begin now.
    fn session(
        &self,
        about: SessionInfo,
        key: Option<UserKey>,
        extras: Extras<'_>,
        env: &RoutedContext<'_>,
    ) -> Option<Arc<SessionGuard>> {
        let mut has_sibling = false;
        let all_of = |key| (key, HoldId(0))..=(key, HoldId(u64::MAX));
        let of_user = key.map(|key| self.holds_by_user.range(all_of(key)));
        for (_, id) in of_user.into_iter().flatten() {
            if let Some(held) = self.holds.get(id).and_then(Hold::held)
                && held.session.backend() == about.backend
            {
                if Some(&*held.session.live().mailbox(&self.service.names)) == extras.mailbox {
                    return Some(Arc::clone(&held.session));
                }
                has_sibling = true;
            }
        }
        let owner = env.link.owner(Token::RoutedClient(self.key));
        let registry = &env.link.registry;
        let id = &self.context.origin.session;
        // A planned move that waits for another name of this hash must not hold up the rest of its message.
        match has_sibling {
            true => Some(Arc::new(
                registry.enter_with(owner, about, extras, id, env.now),
            )),
            false => registry
                .enter_task(owner, about, extras, id, env.now)
                .map(Arc::new),
        }
    }

    /// How a backend is reached: as the passdb has said, else by the settings of its tag.
    pub fn target(&self, backend: BackendId, route: &Route, env: &mut RoutedContext<'_>) -> Target {
        let general = &self.service.link;
        let spec = &self.service.spec;
        let link = env.placement.own_link(general, backend).unwrap_or(general);
        let config = link.config();
        // The settings refuse a Unix socket without a port for backends.
        let port = config.routed_backend_port(spec.protocol, spec.address);
        let address = BackendService::new(backend, route.port.or(port).unwrap_or_default());
        let endpoint = env.placement.endpoint(address);
        let Destination { starttls, .. } = with_starttls(Some(route), config, endpoint);
        Target {
            address,
            starttls,
            route: route.clone(),
            tag: link.tag().map(Box::from),
        }
    }

    pub fn keep(&mut self, id: HoldId, env: &mut RoutedContext<'_>) {
        let Some(Hold {
            state: HoldState::Held(held),
            ..
        }) = self.holds.get_mut(&id)
        else {
            return;
        };
        let backend = held.session.backend();
        let can_be_cancelled = HoldRules::of(&self.service).can_be_cancelled;
        let claim = env
            .placement
            .claim_for_task(held.key, backend, can_be_cancelled, env.now);
        let why = match (claim, held.entry) {
            (TaskClaim::Kept, _) => {
                held.entry = TableEntry::Made(env.now);
                return self.tell(Event::Kept(id), env);
            }
            (TaskClaim::Lost(why), _) => why,
            (TaskClaim::Later, TableEntry::Wanted(until)) if env.now >= until => {
                "the ring is not synced"
            }
            (TaskClaim::Later, TableEntry::Wanted(_)) => return,
            (TaskClaim::Later, _) => {
                return held.entry = TableEntry::Wanted(env.now.after(nanos(KEEP_TIMEOUT)));
            }
        };
        self.revoke(backend, why, env);
    }

    pub fn tick_holds(&mut self, env: &mut RoutedContext<'_>) {
        let is_due = |hold: &Hold| {
            hold.next_due(env.now)
                .is_some_and(|due| due <= env.now.after(1))
        };
        let due = self.holds.iter().filter(|entry| is_due(entry.1));
        for id in Vec::from_iter(due.map(|entry| *entry.0)) {
            match self
                .holds
                .get(&id)
                .map(|hold| hold.held().map(|held| held.entry))
            {
                Some(None) => self.place(id, env),
                Some(Some(TableEntry::Wanted(_))) => self.keep(id, env),
                _ => self.check_place(id, env),
            }
        }
    }

    pub fn check_places(&mut self, env: &mut RoutedContext<'_>) {
        for id in Vec::from_iter(self.holds.keys().copied()) {
            self.check_place(id, env);
        }
    }

    fn check_place(&mut self, id: HoldId, env: &mut RoutedContext<'_>) {
        let Some(Hold {
            state: HoldState::Held(held),
            ..
        }) = self.holds.get_mut(&id)
        else {
            return;
        };
        let links = self
            .links
            .values()
            .filter(|link| link.address() == held.target.address);
        let bytes = (
            links.map(RoutedLink::sent).sum(),
            self.stream.as_ref().map_or(0, |client| client.sent),
        );
        if held.session.live().bytes() != bytes {
            held.session.touch(env.now, bytes.0, bytes.1);
        }
        let is_in_place = held.is_in_place(env);
        let (session, address) = (Arc::clone(&held.session), held.target.address);
        self.count_bytes(&session, address, env);
        drop(session);
        if !is_in_place {
            self.revoke(address.id(), MOVED, env);
        }
    }

    /// A move ends the session with this number.
    pub fn kick(&mut self, number: u64, env: &mut RoutedContext<'_>) {
        let mut all = self.holds.values().filter_map(Hold::held);
        if let Some(held) = all.find(|held| held.session.number() == number) {
            let backend = held.session.backend();
            match env.placement.snapshot().locators.is_changing(backend) {
                true => self.leave_address(backend, env),
                false => self.revoke(backend, MOVED, env),
            }
        }
    }

    pub fn leave_address(&mut self, backend: BackendId, env: &mut RoutedContext<'_>) {
        self.revoke(backend, RELOCATED, env);
    }

    pub fn fence(&mut self, env: &mut RoutedContext<'_>) {
        let held = self
            .holds
            .values()
            .filter_map(Hold::target)
            .map(|target| target.address);
        for backend in Vec::from_iter(held.chain(self.links.values().map(RoutedLink::address))) {
            self.revoke(backend.id(), FENCED, env);
        }
    }

    /// Closes the client's connections to a backend. Its sessions there end when the backend has closed them too.
    fn revoke(&mut self, backend: BackendId, why: &'static str, env: &mut RoutedContext<'_>) {
        let failures = self.abort_links(backend, why, env);
        let mut revoked = Vec::new();
        for (id, hold) in &mut self.holds {
            if let Some(address) = hold
                .target()
                .map(|target| target.address)
                .filter(|address| address.id() == backend)
            {
                if let Some(key) = hold.held().and_then(|held| held.key) {
                    self.holds_by_user.remove(&(key, *id));
                }
                hold.state = HoldState::Void(Some(address));
                revoked.push(Event::Revoked(*id, why));
            }
        }
        for event in revoked.into_iter().chain(failures) {
            self.tell(event, env);
        }
    }

    pub fn attribute(&mut self, id: HoldId, source: FailureSource) {
        if let Some(hold) = self.holds.get_mut(&id) {
            hold.source = Some(source);
        }
    }

    /// Empty `words` are not logged.
    pub fn release(
        &mut self,
        id: HoldId,
        outcome: Outcome,
        words: &str,
        env: &mut RoutedContext<'_>,
    ) {
        let Some(hold) = self.holds.remove(&id) else {
            return;
        };
        if let Some(key) = hold.held().and_then(|held| held.key) {
            self.holds_by_user.remove(&(key, id));
        }
        let protocol = self.service.spec.protocol;
        env.link.proxy.routed.count(protocol, outcome);
        let backend = match &hold.state {
            HoldState::Held(held) => Some(held.target.address),
            HoldState::Void(backend) => *backend,
            HoldState::Lookup(_) | HoldState::Waiting(_) => None,
        };
        self.observe_result(
            &hold,
            backend.map(|address| address.id()),
            outcome,
            words,
            env,
        );
        let level = match outcome {
            Outcome::Ok | Outcome::Refused | Outcome::Cancelled => Level::Info,
            Outcome::Failed => Level::Warning,
            Outcome::InDoubt => Level::Error,
        };
        let who = self.who(&hold.wanted.user);
        match backend {
            _ if words.is_empty() => {}
            Some(backend) => self.log_line(
                level,
                format_args!("{}", who.at(backend, format_args!("{words}"))),
            ),
            None => self.log_line(level, format_args!("{words}: {who}")),
        }
        if level != Level::Info && HoldRules::of(&self.service).lists_failures {
            let failure = Failure {
                user: String::from_utf8_lossy(&hold.wanted.user).into_owned(),
                typed_name: None,
                tag: String::from_utf8_lossy(hold.tag()).into_owned(),
                reason: hold.failure_reason(&self.service.names, env.placement),
                why: words.to_owned(),
                protocol: protocol.name().to_owned(),
                client: Some(who.client.to_canonical()),
                server: Some(who.local.to_canonical()),
                backend: backend.map(|address| address.id()),
                via: Via::Proxy,
            };
            env.placement.failed(failure, env.now);
        } else if let Some(fault) = hold.fault {
            env.placement.user_table().failures.lock().count_home(fault);
        }
    }

    pub fn release_all(&mut self, env: &mut RoutedContext<'_>) {
        while let Some(&id) = self.holds.keys().next() {
            self.release(id, Outcome::Cancelled, "", env);
        }
    }
}

/// Where a user lives, or would live. `None`: no backend ever had the user's tag.
fn home(key: Option<UserKey>, env: &mut RoutedContext<'_>) -> Result<BackendId, Unplaced> {
    match key.map_or(UserBackend::Nowhere, |key| env.placement.peek(key)) {
        UserBackend::At(backend) => Ok(backend),
        UserBackend::Moving => Err(Unplaced::Moving),
        UserBackend::Nowhere => Err(no_backend()),
    }
}

fn no_backend() -> Unplaced {
    Unplaced::Failed("no backend is in service for this user".to_owned())
}

/// Why a hold has no place while its user's home is closed. Until the home is known, the user counts as moving.
fn unplaced(closed: Closed) -> Unplaced {
    match closed {
        Closed::Pending => Unplaced::Moving,
        Closed::Refused(failure) => Unplaced::NotHome(failure),
    }
}
