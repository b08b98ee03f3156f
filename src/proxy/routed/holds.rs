//! The places of a client's users. Each is a task in the registry, from before a backend gets the name.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use homing_core::failures::{Failure, Reason, Trouble};
use homing_core::{Mono, UserKey, Via};
use homing_mail::check::Route;
use homing_mail::dialogue::backend::StartTls;
use homing_mail::dovecot::passdb::Found;
use homing_mail::log::Level;
use homing_mail::name::{Rules, split_detail};
use homing_mail::routed::{
    Event, FailureSource, HoldId, Outcome, Place, RoutedProtocol, Target, Unplaced, Wanted,
};
use homing_mail::session::{Claim, Destination};
use homing_net::clock::nanos;
use homing_user_table::permit::Lapse;
use homing_wire::home::{HomeFailure, HomeFault};

use super::client::Client;
use super::passdb::Answer;
use super::{Env, KEY_MARK};
use crate::connection::{FENCED, routed};
use crate::placement::home_gate::{self, Closed, HomeGate};
use crate::placement::{Claimed, PlaceCheck, Placement, UserBackend};
use crate::registry::{Extras, SessionGuard, SessionInfo};

/// How often the place of a request that lasts is checked. A move reaches it sooner, as a kick.
const CHECK_INTERVAL: u64 = Mono::SECOND;
/// How long the entry of a user may wait for the ring.
const KEEP_TIMEOUT: u64 = 10 * Mono::SECOND;
/// How long a hold waits for its user's home at least. A quota check has no patience of its own, and 10 s in all.
const HOME_TIMEOUT: u64 = 8 * Mono::SECOND;
const MOVED: &str = "the user was moved to another backend";

/// One user of a client.
pub(super) struct Hold {
    wanted: Wanted,
    /// What Dovecot's auth has said. The default: nothing.
    found: Found,
    gate: HomeGate,
    /// Why the user has not reached its home.
    fault: Option<HomeFault>,
    /// What the dialogue has named as the cause of a failure.
    source: Option<FailureSource>,
    state: State,
}

enum State {
    /// The lookup with this number is under way.
    Lookup(u32),
    /// The user is being moved, or its home is not known yet. It has waited since then.
    Waiting(Mono),
    Held(Box<Held>),
    /// It has no place, or has lost the one at this backend.
    Void(Option<SocketAddr>),
}

struct Held {
    /// Shared by the client's holds for one mailbox.
    session: Arc<SessionGuard>,
    /// `None`: the passdb has named the backend.
    key: Option<UserKey>,
    target: Target,
    entry: Entry,
    checked: Mono,
}

/// What the user table has of a hold.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Entry {
    Nothing,
    /// The ring cannot enter the user yet. It is asked until then.
    Wanted(Mono),
    /// The user was entered or refreshed then.
    Made(Mono),
}

impl Hold {
    fn held(&self) -> Option<&Held> {
        match &self.state {
            State::Held(held) => Some(held),
            _ => None,
        }
    }

    /// The user's name, which the passdb may have changed, and the mailbox by which the user is placed.
    fn user_and_mailbox(&self, names: &Rules) -> (&[u8], Vec<u8>) {
        match self.found.user.is_empty() {
            true => (&self.wanted.user, names.mailbox(&self.wanted.user)),
            false => (&self.found.user, names.without_master(&self.found.user)),
        }
    }

    fn tag(&self) -> &[u8] {
        self.gate.tag().unwrap_or(&self.found.tag)
    }

    /// Why its request has failed.
    fn failure_reason(&self, names: &Rules, placement: &mut Placement) -> Reason {
        match (self.fault, self.source, &self.state) {
            (Some(fault), ..) => Reason::Home(fault),
            (_, Some(FailureSource::Request), _) => Reason::ClientRequest,
            (_, Some(FailureSource::Spool), _) => Reason::Spool,
            (_, None, State::Held(_)) => Reason::Backend(Trouble::Connection),
            (_, None, _) => placement
                .obstacle(self.tag(), &self.user_and_mailbox(names).1)
                .unwrap_or(Reason::Backend(Trouble::Placement)),
        }
    }

    pub fn target(&self) -> Option<&Target> {
        self.held().map(|it| &it.target)
    }

    /// Its session, if that is at this backend.
    pub fn session_at(&self, backend: SocketAddr) -> Option<Arc<SessionGuard>> {
        let held = self.held().filter(|held| held.target.address == backend)?;
        Some(Arc::clone(&held.session))
    }

    pub fn next_due(&self, now: Mono) -> Option<Mono> {
        match &self.state {
            State::Waiting(_) => Some(now.after(1)),
            State::Held(held) if matches!(held.entry, Entry::Wanted(_)) => Some(now.after(1)),
            State::Held(held) => Some(held.checked.after(CHECK_INTERVAL)),
            State::Lookup(_) | State::Void(_) => None,
        }
    }
}

impl Held {
    /// Whether the user still lives here. It refreshes a user who is entered.
    fn is_in_place(&mut self, env: &mut Env<'_>) -> bool {
        self.checked = env.now;
        let (Some(key), true) = (self.key, env.knows_homes) else {
            return true;
        };
        let backend = self.session.backend();
        let Entry::Made(refreshed) = &mut self.entry else {
            return !env.placement.has_left(key, backend);
        };
        let refresh = env.now.since(*refreshed) >= env.placement.refresh_every();
        if refresh {
            *refreshed = env.now;
        }
        env.placement.look_after(key, backend, refresh, env.now) != PlaceCheck::Elsewhere
    }
}

impl Client {
    pub fn hold(&mut self, id: HoldId, wanted: Wanted, env: &mut Env<'_>) {
        let mut state = Ok(State::Waiting(env.now));
        if let Some(address) = &self.service.passdb {
            let (user, service) = self.lookup_name(&wanted.user);
            let question = (&user[..], service, &self.context.origin);
            let asked = env
                .common
                .passdb
                .ask(address, (self.key, id), question, env.io, env.now);
            state = asked.map(State::Lookup);
        }
        let (state, failure) = match state {
            Ok(state) => (state, None),
            Err(why) => (State::Void(None), Some(why)),
        };
        let found = Found::default();
        self.holds.insert(
            id,
            Hold {
                wanted,
                found,
                gate: HomeGate::default(),
                fault: None,
                source: None,
                state,
            },
        );
        match failure {
            Some(why) => self.tell(Event::Placed(id, Err(why)), env),
            None => self.place(id, env),
        }
    }

    /// The name that the passdb is asked for, and the service. A quota check goes where the delivery would.
    fn lookup_name(&self, user: &[u8]) -> (Vec<u8>, &'static str) {
        match self.service.spec.protocol {
            RoutedProtocol::Doveadm => (user.to_vec(), "doveadm"),
            _ => (
                split_detail(user, &self.service.names.detail_delimiters).0,
                "lmtp",
            ),
        }
    }

    /// The passdb has answered.
    pub fn looked_up(&mut self, answer: Answer, env: &mut Env<'_>) {
        let hold = self.holds.get_mut(&answer.hold);
        let Some(hold) =
            hold.filter(|it| matches!(it.state, State::Lookup(number) if number == answer.number))
        else {
            return;
        };
        match answer.found {
            Ok(mut found) => {
                if self.service.spec.protocol == RoutedProtocol::QuotaStatus {
                    // Its port and its TLS are those of LMTP.
                    found.route = Route {
                        host: found.route.host,
                        source: found.route.source,
                        ..Route::default()
                    };
                }
                (hold.found, hold.state) = (found, State::Waiting(env.now));
                self.place(answer.hold, env);
            }
            Err(why) => {
                hold.state = State::Void(None);
                self.tell(Event::Placed(answer.hold, Err(why)), env);
            }
        }
    }

    /// Looks for the place of a hold that waits for one.
    fn place(&mut self, id: HoldId, env: &mut Env<'_>) {
        let Some(Hold {
            state: State::Waiting(since),
            gate,
            ..
        }) = self.holds.get_mut(&id)
        else {
            return;
        };
        let (waited, mut gate) = (env.now.since(*since), std::mem::take(gate));
        let hold = &self.holds[&id];
        let entered = self.enter(hold, &mut gate, env);
        let patience = match gate.is_pending() {
            true => nanos(hold.wanted.patience).max(HOME_TIMEOUT),
            false => nanos(hold.wanted.patience),
        };
        let (state, result) = match entered {
            Err(Unplaced::Moving) if waited < patience && env.knows_homes => {
                self.holds.entry(id).and_modify(|it| it.gate = gate);
                return;
            }
            Err(Unplaced::Moving) if gate.is_pending() => {
                let why = Unplaced::NotHome(HomeFailure::timed_out());
                (State::Void(None), Err(why))
            }
            Err(why) => (State::Void(None), Err(why)),
            Ok(held) => {
                let is_other = |name: &Vec<u8>| {
                    !name.is_empty() && *name != self.lookup_name(&hold.wanted.user).0
                };
                let place = Place {
                    target: held.target.clone(),
                    user: Some(hold.found.user.clone()).filter(is_other),
                    forward: hold.found.forward.clone(),
                    timeout: hold.found.timeout,
                    is_unproven: self.service.spec.protocol == RoutedProtocol::Doveadm
                        && self.service.passdb.is_none()
                        && held.key.is_some_and(|key| !env.placement.has_entry(key)),
                };
                self.holds_by_user.extend(held.key.map(|key| (key, id)));
                (State::Held(Box::new(held)), Ok(place))
            }
        };
        let fault = match &result {
            Err(Unplaced::NotHome(failure)) => Some(failure.fault),
            _ => None,
        };
        let change = |it: &mut Hold| (it.state, it.gate, it.fault) = (state, gate, fault);
        self.holds.entry(id).and_modify(change);
        self.tell(Event::Placed(id, result), env);
    }

    /// Enters the session of a hold at its user's backend.
    fn enter(&self, hold: &Hold, gate: &mut HomeGate, env: &mut Env<'_>) -> Result<Held, Unplaced> {
        if env.placement.permit().lapse() == Some(Lapse::Fence) {
            return Err(Unplaced::Failed(FENCED.to_owned()));
        }
        let (found, origin) = (&hold.found, &self.context.origin);
        let (user, mailbox) = hold.user_and_mailbox(&self.service.names);
        let hash = env.placement.key(&mailbox).hash;
        let tag = self.pass_gate((&mailbox, found), gate, env)?;
        let (key, backend) = match found.route.host {
            Some(host) => (None, host),
            None => {
                let key = env.placement.identity(&tag, hash);
                (key, home(key, env)?)
            }
        };
        let target = self.target(backend, &found.route, env);
        let about = SessionInfo {
            protocol: self.service.spec.protocol.into(),
            hash,
            tag: key.map(|_| tag.clone()),
            is_relayed: false,
            user: user.into(),
            // New rules for names end no task: it ends by itself, and a delivery that is cut off comes twice.
            follows_rules: false,
            client: origin.client.ip().to_canonical(),
            backend,
            port: target.address.port(),
            tls: origin.tls,
        };
        let session = self.session((about, key), (hold, &mailbox), env);
        let session = session.ok_or(Unplaced::Moving)?;
        // A move changes the user table, and then looks for sessions: either this sees the move, or the move the session.
        // So it is with a suspension, and with a new map.
        if self.pass_gate((&mailbox, found), gate, env)? != tag
            || key.is_some() && home(key, env)? != backend
        {
            return Err(Unplaced::Moving);
        }
        Ok(Held {
            session,
            key,
            target,
            entry: Entry::Nothing,
            checked: env.now,
        })
    }

    /// The tag of a mailbox. Until that is known, the user counts as moving.
    fn pass_gate(
        &self,
        (mailbox, found): (&[u8], &Found),
        gate: &mut HomeGate,
        env: &mut Env<'_>,
    ) -> Result<Box<[u8]>, Unplaced> {
        let wanted = home_gate::Wanted {
            mailbox,
            tag: &found.tag,
            is_fixed: found.route.host.is_some(),
        };
        let wake = || env.link.waker(self.key | KEY_MARK as usize);
        match gate.pass(wanted, wake, env.placement, env.now) {
            Ok(tag) => Ok(tag.into()),
            Err(Closed::Pending) => Err(Unplaced::Moving),
            Err(Closed::Refused(failure)) => Err(Unplaced::NotHome(failure)),
        }
    }

    /// The task that the client has for this mailbox, or a new one. `None`: none may begin now.
    fn session(
        &self,
        (about, key): (SessionInfo, Option<UserKey>),
        (hold, mailbox): (&Hold, &[u8]),
        env: &Env<'_>,
    ) -> Option<Arc<SessionGuard>> {
        let mut has_sibling = false;
        let all_of = |key| (key, HoldId(0))..=(key, HoldId(u64::MAX));
        let of_user = key.map(|key| self.holds_by_user.range(all_of(key)));
        for (_, id) in of_user.into_iter().flatten() {
            if let Some(held) = self.holds.get(id).and_then(Hold::held)
                && held.session.backend() == about.backend
            {
                if held.session.live().mailbox(&self.service.names) == mailbox {
                    return Some(Arc::clone(&held.session));
                }
                has_sibling = true;
            }
        }
        let (command, mailbox) = (hold.wanted.command.as_deref(), Some(mailbox));
        let task = (about, Extras { command, mailbox });
        let owner = (env.link.thread, self.key as u64 | KEY_MARK);
        let (registry, id) = (&env.link.registry, &self.context.origin.session);
        // A planned move that waits for another name of this hash must not hold up the rest of its message.
        match has_sibling {
            true => Some(Arc::new(registry.enter_with(owner, task, id, env.now))),
            false => registry.enter_task(owner, task, id, env.now).map(Arc::new),
        }
    }

    /// How a backend is reached: as the passdb has said, else by the settings of its tag.
    pub fn target(&self, backend: IpAddr, route: &Route, env: &mut Env<'_>) -> Target {
        let (general, spec) = (&self.service.link, &self.service.spec);
        let link = env.placement.own_link(general, backend).unwrap_or(general);
        let config = link.config();
        // The settings refuse a Unix socket without a port for backends.
        let port = config.routed_backend_port(spec.protocol, spec.address);
        let address = SocketAddr::new(backend, route.port.or(port).unwrap_or_default());
        let is_exempt = config.mail_backends_without_tls.contains(&address.ip());
        // Only doveadm has a password to lose. A backend with TLS for IMAP need not have it for LMTP.
        let starttls = match self.service.spec.protocol {
            RoutedProtocol::Doveadm => env.placement.at_by(link, address).starttls,
            _ if config.verifies_backends() && !is_exempt => StartTls::Required,
            _ => StartTls::IfOffered,
        };
        let Destination { starttls, .. } =
            routed(Some(route), config, Destination { address, starttls });
        Target {
            address,
            starttls,
            route: route.clone(),
            tag: link.tag().map(Box::from),
        }
    }

    pub fn keep(&mut self, id: HoldId, env: &mut Env<'_>) {
        let Some(Hold {
            state: State::Held(held),
            ..
        }) = self.holds.get_mut(&id)
        else {
            return;
        };
        let backend = held.session.backend();
        let claimed = match held.key.filter(|_| env.knows_homes) {
            Some(key) => env.placement.claim(key, backend, 0, env.now),
            None => Claimed::Now(Claim::Granted),
        };
        // A command cannot be cancelled, so it begins only with an entry that no move has touched.
        let is_command = self.service.spec.protocol == RoutedProtocol::Doveadm;
        let why = match (claimed, held.entry) {
            _ if is_command && !env.knows_homes => "another process has taken over",
            (Claimed::Now(Claim::Moving), _) if is_command => MOVED,
            // A move that has begun since finds the session, and ends it if it does not wait.
            (Claimed::Now(Claim::Granted | Claim::Moving), _) => {
                held.entry = Entry::Made(env.now);
                return self.tell(Event::Kept(id), env);
            }
            (Claimed::Now(Claim::Elsewhere(_)), _) => MOVED,
            (Claimed::Now(_), _) => {
                "the user table takes no new user; see user_table_limit and new_user_rate"
            }
            (Claimed::Later, Entry::Wanted(until)) if env.now >= until => "the ring is not synced",
            (Claimed::Later, Entry::Wanted(_)) => return,
            (Claimed::Later, _) => return held.entry = Entry::Wanted(env.now.after(KEEP_TIMEOUT)),
        };
        self.revoke(backend, why, env);
    }

    pub fn tick_holds(&mut self, env: &mut Env<'_>) {
        let is_due = |(_, hold): &(&HoldId, &Hold)| {
            hold.next_due(env.now)
                .is_some_and(|at| at <= env.now.after(1))
        };
        for id in Vec::from_iter(self.holds.iter().filter(is_due).map(|(id, _)| *id)) {
            match self
                .holds
                .get(&id)
                .map(|it| it.held().map(|held| held.entry))
            {
                Some(None) => self.place(id, env),
                Some(Some(Entry::Wanted(_))) => self.keep(id, env),
                _ => self.check_place(id, env),
            }
        }
    }

    pub fn check_places(&mut self, env: &mut Env<'_>) {
        for id in Vec::from_iter(self.holds.keys().copied()) {
            self.check_place(id, env);
        }
    }

    fn check_place(&mut self, id: HoldId, env: &mut Env<'_>) {
        let Some(Hold {
            state: State::Held(held),
            ..
        }) = self.holds.get_mut(&id)
        else {
            return;
        };
        let links = self
            .links
            .values()
            .filter(|it| it.address() == held.target.address);
        let bytes = (
            links.map(|it| it.sent()).sum(),
            self.stream.as_ref().map_or(0, |it| it.sent),
        );
        if held.session.live().bytes() != bytes {
            held.session.touch(env.now, bytes.0, bytes.1);
        }
        if !held.is_in_place(env) {
            let backend = held.session.backend();
            self.revoke(backend, MOVED, env);
        }
    }

    /// A move ends the session with this number.
    pub fn kick(&mut self, number: u64, env: &mut Env<'_>) {
        let mut all = self.holds.values().filter_map(Hold::held);
        if let Some(held) = all.find(|it| it.session.number() == number) {
            self.revoke(held.session.backend(), MOVED, env);
        }
    }

    pub fn fence(&mut self, env: &mut Env<'_>) {
        let held = self
            .holds
            .values()
            .filter_map(Hold::target)
            .map(|it| it.address);
        for backend in Vec::from_iter(held.chain(self.links.values().map(|it| it.address()))) {
            self.revoke(backend.ip(), FENCED, env);
        }
    }

    /// Closes the client's connections to a backend. Its sessions there end when the backend has closed them too.
    fn revoke(&mut self, backend: IpAddr, why: &'static str, env: &mut Env<'_>) {
        let failures = self.abort_links(backend, why, env);
        let mut revoked = Vec::new();
        for (id, hold) in &mut self.holds {
            if let Some(address) = hold
                .target()
                .map(|it| it.address)
                .filter(|it| it.ip() == backend)
            {
                if let Some(key) = hold.held().and_then(|held| held.key) {
                    self.holds_by_user.remove(&(key, *id));
                }
                hold.state = State::Void(Some(address));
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
    pub fn release(&mut self, id: HoldId, outcome: Outcome, words: &str, env: &mut Env<'_>) {
        let Some(hold) = self.holds.remove(&id) else {
            return;
        };
        if let Some(key) = hold.held().and_then(|held| held.key) {
            self.holds_by_user.remove(&(key, id));
        }
        let protocol = self.service.spec.protocol;
        env.link.registry.routed.count(protocol, outcome);
        let backend = match &hold.state {
            State::Held(held) => Some(held.target.address),
            State::Void(backend) => *backend,
            State::Lookup(_) | State::Waiting(_) => None,
        };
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
        // For `homing why`. A quota check that fails harms nobody.
        if level != Level::Info && protocol != RoutedProtocol::QuotaStatus {
            let failure = Failure {
                user: String::from_utf8_lossy(&hold.wanted.user).into_owned(),
                tag: String::from_utf8_lossy(hold.tag()).into_owned(),
                reason: hold.failure_reason(&self.service.names, env.placement),
                why: words.to_owned(),
                protocol: protocol.name().to_owned(),
                client: Some(who.client.to_canonical()),
                server: Some(who.local.to_canonical()),
                backend: backend.map(|it| it.ip()),
                via: Via::Proxy,
            };
            env.placement.failed(failure, env.now);
        } else if let Some(fault) = hold.fault {
            env.placement.user_table().failures.lock().count_home(fault);
        }
    }

    pub fn release_all(&mut self, env: &mut Env<'_>) {
        while let Some(&id) = self.holds.keys().next() {
            self.release(id, Outcome::Cancelled, "", env);
        }
    }
}

/// Where a user lives, or would live. `None`: no backend ever had the user's tag.
fn home(key: Option<UserKey>, env: &mut Env<'_>) -> Result<IpAddr, Unplaced> {
    match key.map_or(UserBackend::Nowhere, |key| env.placement.peek(key, 0)) {
        UserBackend::At(place) => Ok(place.address.ip()),
        UserBackend::Moving => Err(Unplaced::Moving),
        UserBackend::Nowhere => Err(Unplaced::Failed(
            "no backend is in service for this user".to_owned(),
        )),
    }
}
