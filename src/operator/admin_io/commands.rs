//! The handler of each command. The admin socket and HTTP both end here.
//!
//! A handler answers at once, or hands a ticket to the ring thread or to a job. `id` names the caller.

use std::net::IpAddr;

use super::handlers::Handlers;
use super::user_tags::{AwaitsTag, name_without_tag};
use super::{AdminIo, SessionWatch, Setup};
use homing_api::documents::lossy;
use homing_api::requests::{ApiError, ApiRequest, ApiResult, Completed, Failback};
use homing_api::session::log_words;
use homing_api::{Context, Fault, Response, Whose, json_command, released, rows};
use homing_core::failures::Kept;
use homing_core::records::{RecordError, RecordKind};
use homing_core::ring::{Answer, Request, RequestError, Ticket, Whereabouts};
use homing_core::{UserHash, Via};
use homing_director::messages::{health, ring};
use homing_mail::name::hashed;
use homing_net::clock;
use homing_settings::mail::serves_only_mail;
use homing_wire::admin::{ATTACKS, Command, Fact, HOMES, MAIL_ONLY, Reply};

/// Gives a result the form of the line that has asked for it.
pub(super) type Responder = fn(ApiResult) -> Response;

impl AdminIo {
    /// `words`: the command as the log shows it.
    pub(super) fn begin(&mut self, id: u32, command: Command, words: &str) {
        let has_map = || self.setup.daemon.user_table.homes.map().is_some();
        match name_without_tag(&command)
            .filter(|_| has_map())
            .map(Vec::from)
        {
            Some(name) => self.find_tag(id, &name, AwaitsTag::Command(command, words.to_owned())),
            None => self.carry_out(id, command, words),
        }
    }

    /// A command that needs nothing more of `user_map`.
    pub(super) fn carry_out(&mut self, id: u32, command: Command, words: &str) {
        let response = match command {
            Command::HostList => self.hosts(),
            Command::HealthList => self.health(),
            Command::HealthHold(ip) => self.tell_health(id, ip, health::Message::Hold, words),
            Command::HealthRelease(ip) => self.tell_health(id, ip, health::Message::Release, words),
            Command::MailTrust => Response::Trust(self.setup.daemon.mail.counts.trust_rows()),
            Command::Failures(user) => {
                let hash = user.map(|user| self.setup.context().hash(&user));
                Response::Failures(rows::failures(&self.setup.failures_of(hash)))
            }
            Command::UserLookup {
                user,
                tag,
                why: false,
            } => self.look_up(self.setup.context().hash(&user), &tag, Vec::new()),
            Command::Request(ref json) => match json_command::read(json) {
                Ok(Some(carried)) => return self.begin_carried(id, carried),
                Ok(None) => match ApiRequest::of_command(&command) {
                    Ok(request) => {
                        // Filters of the log know some requests by their released words.
                        let words = log_words(&request.oldest_command().line());
                        return self.begin_typed(id, request, &words);
                    }
                    Err(error) => Response::Api(Err(error)),
                },
                Err(error) => Response::Api(Err(error)),
            },
            Command::Ban { .. }
            | Command::BanEnd(_)
            | Command::BanList
            | Command::Leave(_)
            | Command::Join => {
                let reply: Responder = |it| released::response(&it);
                match ApiRequest::of_command(&command) {
                    Ok(request) => return self.begin_local(id, request, words, reply),
                    Err(error) => reply(Err(error)),
                }
            }
            Command::MailSessions { user, host } => {
                return self.list_sessions(id, user.as_deref().filter(|it| !it.is_empty()), host);
            }
            Command::Sessions(whose) => {
                if let Some(watch) = self.session_watch(id) {
                    *watch = SessionWatch::default();
                }
                return self.count(id, Whose::of(whose, &self.setup.context()));
            }
            Command::SessionsLeft { astray } => return self.count_left(id, astray),
            command => return self.delegate(id, command, words),
        };
        self.respond(id, response);
    }

    /// A command that came as JSON differs from its released line only in the form of the reply.
    fn begin_carried(&mut self, id: u32, command: Command) {
        if let Some(conn) = self.conns.get_mut(&id) {
            conn.session.reply_in_json();
        }
        let words = log_words(&command.line());
        self.begin(id, command, &words);
    }

    /// Commands whose answers come from another thread.
    fn delegate(&mut self, id: u32, command: Command, words: &str) {
        let ticket = self.ticket(id);
        let message = match command {
            Command::HostListRemoved => return self.jobs.read_settings(ticket),
            Command::UserList(host) => return self.jobs.list_users(ticket, host),
            Command::Histograms(core) => {
                return self.jobs.ask_cores(ticket, core.map(|it| it as usize));
            }
            Command::Logins => return self.jobs.ask_login_status(ticket),
            Command::DirectorList { tls: false } => ring::Message::Report(ticket),
            Command::DirectorList { tls: true } => ring::Message::ReportTls(ticket),
            Command::DrainList => ring::Message::Drains(ticket),
            Command::UserLookup { user, tag, .. } => {
                ring::Message::Why(ticket, self.setup.context().hash(&user), tag.to_vec())
            }
            command => {
                let Some(request) = self.setup.context().ring_request(&command) else {
                    return self.refuse(ticket, Fault::NoUser);
                };
                if request != Request::Confirmations {
                    self.log_change(id, words);
                }
                ring::Message::Request(ticket, request)
            }
        };
        self.setup.daemon.ring.send(message);
    }

    /// A connection is closed once its earlier replies are sent.
    fn refuse(&mut self, ticket: Ticket, fault: Fault) {
        let Some(id) = self.redeem(ticket) else {
            return;
        };
        match self.conns.get_mut(&id) {
            Some(conn) => conn.session.refuse(fault),
            None => self.close(id),
        }
    }

    /// Responds with the result of this director's handler, or asks those of all directors.
    pub(super) fn begin_typed(&mut self, id: u32, request: ApiRequest, words: &str) {
        if let ApiRequest::FindTag(request) = &request {
            return self.find_tag(id, request.user.as_bytes(), AwaitsTag::Request);
        }
        if let ApiRequest::Failback(Failback { tag }) = request.clone() {
            return match self.handle(id, request, words) {
                Ok(_) => self.ask_for_failback(id, tag),
                refused => self.respond(id, Response::Api(refused)),
            };
        }
        match request.is_for_ring() {
            true => self.ask_ring(id, request),
            false => self.begin_local(id, request, words, Response::Api),
        }
    }

    /// A request for this director. The response to the change of a record follows when that is in force here.
    fn begin_local(&mut self, id: u32, request: ApiRequest, words: &str, reply: Responder) {
        let change = self.suspension_change(id, &request);
        let change = change.or_else(|| self.ban_change(id, &request));
        match (self.handle(id, request, words), change) {
            (Ok(_), Some(change)) => {
                let ticket = self.ticket(id);
                self.record_changes.insert(ticket, reply);
                let message = ring::Message::Request(ticket, Request::Record(change));
                self.setup.daemon.ring.send(message);
            }
            (result, _) => self.respond(id, reply(result)),
        }
    }

    /// Calls the handler of a typed request.
    fn handle(&self, id: u32, request: ApiRequest, words: &str) -> ApiResult {
        if request.is_change() {
            self.log_change(id, words);
        }
        request.dispatch(&Handlers {
            setup: &self.setup,
            asked_as: None,
        })
    }

    /// Who has sent the command that is under way.
    pub(super) fn operator(&self, id: u32) -> &str {
        let peer = self.conns.get(&id).map(|conn| &conn.peer);
        peer.or(self.calls.get(&id).map(|call| &call.operator))
            .map_or("", String::as_str)
    }

    /// The log has every change, however many there are: the one that is left out may be the one that is looked for.
    fn log_change(&self, id: u32, words: &str) {
        let text = format!("{}: {words}", self.operator(id));
        tracing::info!("admin client {text}");
        self.setup.daemon.ring.send(ring::Message::Ordered(text));
    }

    fn hosts(&self) -> Response {
        let user_table = &self.setup.daemon.user_table;
        let snapshot = user_table.snapshot();
        let users = user_table.users_per_backend(clock::wall(), &snapshot);
        Response::Hosts(rows::hosts(&snapshot, &users))
    }

    fn health(&self) -> Response {
        let (rows, logins) = (
            self.setup.daemon.health.rows(),
            self.setup.daemon.mail.counts.times(),
        );
        Response::Health(rows::health(
            &rows,
            &logins,
            &self.setup.daemon.ring_history.lock().orders(),
        ))
    }

    fn tell_health(
        &self,
        id: u32,
        ip: IpAddr,
        message: fn(IpAddr) -> health::Message,
        words: &str,
    ) -> Response {
        self.log_change(id, words);
        let snapshot = self.setup.daemon.user_table.snapshot();
        if !snapshot.backends.iter().flatten().any(|it| it.ip == ip) {
            return Response::Status(Reply::NotFound);
        }
        self.setup.daemon.health.send(message(ip));
        Response::OK
    }

    fn look_up(&self, hash: UserHash, tag: &[u8], facts: Vec<Fact>) -> Response {
        let user_table = &self.setup.daemon.user_table;
        let snapshot = user_table.snapshot();
        let peek = |key| user_table.peek(key, clock::wall(), &snapshot);
        let row = rows::lookup((hash, tag), &snapshot, &self.setup.initial, peek);
        Response::Lookup(row, facts)
    }

    /// A lookup, with what the ring knows of the user.
    pub(super) fn explain(
        &self,
        hash: UserHash,
        tag: &[u8],
        known: Option<&Whereabouts>,
    ) -> Response {
        let failed = self
            .setup
            .failures_of(Some(hash))
            .iter()
            .map(|it| it.count)
            .sum();
        let mut facts = rows::facts(hash, known, failed);
        if hash.0 == 0 && serves_only_mail(&self.setup.daemon.user_table.config().load()) {
            facts.push((MAIL_ONLY.to_owned(), "yes".to_owned()));
        }
        let user_table = &self.setup.daemon.user_table;
        if hash.0 == 0 && !user_table.homes.is_idle(&user_table.snapshot()) {
            facts.push((HOMES.to_owned(), "yes".to_owned()));
        }
        let attacks = (hash.0 == 0).then(|| self.setup.daemon.mail.count_attacks());
        let attacks = attacks.flatten().filter(|it| *it > 0);
        facts.extend(attacks.map(|it| (ATTACKS.to_owned(), it.to_string())));
        self.look_up(hash, tag, facts)
    }
}

/// The ring's answer to the change of a record.
pub(super) fn record_result(answer: &Answer) -> ApiResult {
    match answer {
        // `Refused` has another meaning in the released line of a ban.
        Answer::Failed(RequestError::Record(error)) if *error != RecordError::TooManyBans => {
            Err(ApiError::Refused(format!("suspension: {error}")))
        }
        Answer::Failed(error) => Err(ApiError::TryAgain(error.to_string())),
        _ => Ok(serde_json::json!(Completed::Done)),
    }
}

impl Setup {
    /// A reload may change the rules for names.
    pub(super) fn context(&self) -> Context {
        Context {
            names: self.daemon.mail.names(),
            ..self.context.clone()
        }
    }

    /// The mailbox that an operator means. A suspension keeps its name when the rules for names change.
    pub(super) fn mailbox(&self, typed: &str) -> String {
        let records = &self.daemon.user_table.snapshot().records;
        match records.get(RecordKind::Suspension, typed.as_bytes()) {
            Some(_) => typed.to_owned(),
            None => lossy(
                &self
                    .daemon
                    .mail
                    .names()
                    .unwrap_or_default()
                    .mailbox(typed.as_bytes()),
            ),
        }
    }

    /// The last failed logins of a user, or of all.
    pub(super) fn failures_of(&self, whose: Option<UserHash>) -> Vec<Kept> {
        let failures = &self.daemon.user_table.failures;
        let mut all: Vec<Kept> = failures.lock().last().cloned().collect();
        if let Some(hash) = whose {
            let (template, mut scratch) = (&self.context.username_hash, Vec::new());
            let names = self.daemon.mail.names();
            all.retain(|it| {
                // Lookups have told the name as it is placed.
                let rules = names.as_ref().filter(|_| it.failure.via == Via::Proxy);
                template.hash(&hashed(rules, it.failure.user.as_bytes()), &mut scratch) == hash
            });
        }
        all
    }
}
