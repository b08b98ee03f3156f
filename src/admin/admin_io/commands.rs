//! The handler of each command of the admin protocol. The admin socket and HTTP both end here.
//!
//! A handler answers at once, or hands a ticket to the ring thread or to a job. `id` names the caller.

use super::client::AdminConnection;
use super::user_tags::{AwaitsTag, name_without_tag};
use super::{AdminIo, SessionWatch};
use crate::peer;
use homing_api::command_line::{ReportInvocation, ReportLoginUid};
use homing_api::operator::backends::SaveQuery;
use homing_api::requests::{ApiRequest, Completed};
use homing_api::{Fault, Response, Whose, rows};
use homing_cluster::messages::{health, ring};
use homing_core::log_limit::AUDIT;
use homing_core::ring::{Request, Ticket, Whereabouts};
use homing_core::{UserHash, UserKey};
use homing_os::{clock, known_names, resolver};
use homing_wire::admin::{Command, Fact, LOCKED_OUT, Reply, Weight};
use homing_wire::audit::{AdminClient, AuditEntry, Endpoint, LoggedCommand};
use homing_wire::identity::BackendId;

impl AdminIo {
    /// Begins a command, after a lookup in `user_map` if it needs one. The log shows it as `logged`.
    pub(super) fn begin(&mut self, id: u32, command: Command, logged: &LoggedCommand) {
        if let Command::Request(json) = &command
            && self.take_report(id, json)
        {
            return self.respond(id, Response::Api(Ok(serde_json::json!(Completed::Done))));
        }
        if let Command::Request(json) = &command
            && let Ok(SaveQuery::Unsaved {}) = serde_json::from_slice(json)
        {
            let cause = serde_json::json!(self.saves.unsaved_cause());
            return self.respond(id, Response::Api(Ok(cause)));
        }
        let has_map = || self.setup.daemon.user_table.homes.map().is_some();
        match name_without_tag(&command)
            .filter(|_| has_map())
            .map(Vec::from)
        {
            Some(name) => self.find_tag(id, &name, AwaitsTag::Command(command, logged.clone())),
            None => self.carry_out(id, command, logged),
        }
    }

    /// Notes what a client reports of itself. False: the request is no such report.
    fn take_report(&mut self, id: u32, json: &[u8]) -> bool {
        let Some(conn) = self.conns.get_mut(&id) else {
            return false;
        };
        if let Ok(ReportInvocation { invocation }) = serde_json::from_slice(json) {
            conn.invocation = Some(invocation);
        } else if let Ok(ReportLoginUid { uid }) = serde_json::from_slice(json) {
            if let AdminClient::Socket(endpoint) = &mut conn.peer {
                peer::add_stated_login(endpoint, uid);
            }
        } else {
            return false;
        }
        true
    }

    /// Carries out a command that needs nothing more of `user_map`.
    pub(super) fn carry_out(&mut self, id: u32, command: Command, logged: &LoggedCommand) {
        if let Command::HostSet(Weight {
            name: Some(name), ..
        }) = &command
        {
            known_names::learn(name);
            resolver::admit(name);
        }
        let response = match command {
            Command::HostList => self.hosts(),
            Command::HealthList => self.health(),
            Command::HealthHold(backend) => {
                return self.tell_health(id, backend, health::Message::Hold, logged);
            }
            Command::HealthRelease(backend) => {
                return self.tell_health(id, backend, health::Message::Release, logged);
            }
            Command::MailTrust => Response::Trust(self.setup.daemon.mail.counts.trust_rows()),
            Command::Failures(user) => {
                Response::Failures(rows::failures(&self.setup.failures_of(user.as_ref())))
            }
            Command::UserLookup {
                user,
                tag,
                why: false,
            } => self.look_up(self.setup.context().hash(&user), &tag, Vec::new()),
            Command::Request(json) => match ApiRequest::from_json(&json) {
                Ok(request) => {
                    let logged = LoggedCommand::new(request.logged_command());
                    return self.begin_typed(id, request, &logged);
                }
                Err(error) => Response::Api(Err(error)),
            },
            Command::MailSessions { user, backend } => {
                let user = user.as_deref().filter(|name| !name.is_empty());
                let index = &self.setup.daemon.mail.registry.sessions;
                let sessions = index.find_for(user, backend);
                Response::MailSessions(sessions.iter().map(|session| session.row()).collect())
            }
            Command::Sessions(whose) => {
                if let Some(watch) = self.session_watch(id) {
                    *watch = SessionWatch::default();
                }
                return self.count(id, Whose::of(whose, &self.setup.context()));
            }
            Command::SessionsLeft { astray } => return self.count_left(id, astray),
            command => return self.delegate(id, command, logged),
        };
        self.respond(id, response);
    }

    /// The ticket of a command. The moves of `doveadm director` keep the rules of Dovecot's director.
    fn command_ticket(&mut self, id: u32, command: &Command) -> Ticket {
        let is_foreign =
            |conn: &AdminConnection| conn.session.is_foreign() && conn.operation.is_none();
        let moves = matches!(
            command,
            Command::UserMove { .. } | Command::HostResetUsers { .. }
        );
        match moves && self.conns.get(&id).is_some_and(is_foreign) {
            true => self.issue_ticket(id, Ticket::of_director),
            false => self.ticket(id),
        }
    }

    /// Hands a command to the thread that answers it.
    fn delegate(&mut self, id: u32, command: Command, logged: &LoggedCommand) {
        let ticket = self.command_ticket(id, &command);
        let message = match command {
            Command::HostListRemoved => return self.jobs.read_settings(ticket),
            Command::UserList(backend) => return self.jobs.list_users(ticket, backend),
            Command::Histograms(core) => {
                let core = core.map(|number| number as usize);
                return self.jobs.ask_cores(ticket, core);
            }
            Command::DirectorList { tls: false } => ring::Message::Report(ticket),
            Command::DirectorList { tls: true } => ring::Message::ReportTls(ticket),
            Command::DrainList => ring::Message::Drains(ticket),
            Command::UserLookup { user, tag, .. } => {
                let failures = self.setup.failures_of(Some(&user));
                let question = ring::WhyQuestion {
                    hash: self.setup.context().hash(&user),
                    tag: tag.to_vec(),
                    failed_logins: failures.iter().map(|kept| kept.count).sum(),
                };
                ring::Message::Why(ticket, question)
            }
            command => {
                let Some(request) = self.setup.context().ring_request(&command) else {
                    return self.refuse(ticket, Fault::NoUser);
                };
                if request != Request::Confirmations {
                    self.log_change(id, logged);
                }
                if self.setup.daemon.state_saver.is_attached() {
                    self.saves.watch(ticket, &command);
                }
                ring::Message::Request(ticket, request)
            }
        };
        self.setup.daemon.ring.send(message);
    }

    /// Rejects a command. Its connection is closed once the earlier replies are sent.
    fn refuse(&mut self, ticket: Ticket, fault: Fault) {
        let Some(id) = self.redeem(ticket) else {
            return;
        };
        match self.conns.get_mut(&id) {
            Some(conn) => conn.session.refuse(fault),
            None => self.close(id),
        }
    }

    /// Who has sent the command that is under way.
    pub(super) fn operator(&self, id: u32) -> &AdminClient {
        static GONE: AdminClient = AdminClient::Socket(Endpoint::Unknown(String::new()));
        let peer = self.conns.get(&id).map(|conn| &conn.peer);
        peer.or(self.calls.get(&id).map(|call| &call.operator))
            .unwrap_or(&GONE)
    }

    /// Logs a change with its operator. There is no rate limit: an audit may look for any one of them.
    pub(super) fn log_change(&self, id: u32, logged: &LoggedCommand) {
        let entry = Box::new(AuditEntry {
            client: self.operator(id).clone(),
            command: logged.clone(),
            invocation: match self.conns.get(&id) {
                Some(conn) => conn.invocation.clone(),
                None => self.calls.get(&id).and_then(|call| call.invocation.clone()),
            },
        });
        tracing::info!(target: AUDIT, "admin client {entry}");
        self.setup.daemon.ring.send(ring::Message::Audit(entry));
    }

    fn hosts(&self) -> Response {
        let user_table = &self.setup.daemon.user_table;
        let snapshot = user_table.snapshot();
        let users = user_table.users_per_backend(clock::wall(), &snapshot);
        Response::Hosts(rows::hosts(&snapshot, &users))
    }

    fn health(&self) -> Response {
        let daemon = &self.setup.daemon;
        let checks = daemon.health.rows();
        let logins = daemon.mail.counts.times();
        let commands = daemon.ring_history.lock().last_commands();
        Response::Health(rows::health(&checks, &logins, &commands, clock::mono()))
    }

    /// Sends a message about a known backend to the health thread.
    fn tell_health(
        &mut self,
        id: u32,
        backend_id: BackendId,
        message: fn(BackendId) -> health::Message,
        logged: &LoggedCommand,
    ) {
        self.log_change(id, logged);
        let snapshot = self.setup.daemon.user_table.snapshot();
        let mut backends = snapshot.backends.iter().flatten();
        if !backends.any(|backend| backend.id == backend_id) {
            return self.respond(id, Response::Status(Reply::NotFound));
        }
        self.setup.daemon.health.send(message(backend_id));
        if self.setup.daemon.state_saver.is_attached() {
            let ticket = self.ticket(id);
            self.confirm_when_saved(ticket);
        } else {
            self.respond(id, Response::OK);
        }
    }

    fn look_up(&self, hash: UserHash, tag: &[u8], facts: Vec<Fact>) -> Response {
        let user_table = &self.setup.daemon.user_table;
        let snapshot = user_table.snapshot();
        let peek = |key| user_table.peek(key, clock::wall(), &snapshot);
        let row = rows::lookup((hash, tag), &snapshot, &self.setup.initial, peek);
        Response::Lookup(row, facts)
    }

    /// The response to a lookup, with what the ring knows of the user.
    pub(super) fn explain(
        &self,
        user: &ring::WhyQuestion,
        known: Option<&Whereabouts>,
    ) -> Response {
        let mut facts = rows::facts(user.hash, known, user.failed_logins);
        let snapshot = self.setup.daemon.user_table.snapshot();
        let hash = user.hash;
        let first_place = || {
            snapshot.place(UserKey {
                tag: snapshot.tag(&user.tag)?,
                hash,
            })
        };
        let place = known.and_then(|known| Some(known.entry?.backend()));
        if place
            .or_else(first_place)
            .is_some_and(|slot| snapshot.refuses_logins(slot))
        {
            facts.push((LOCKED_OUT.to_owned(), "yes".to_owned()));
        }
        self.look_up(user.hash, &user.tag, facts)
    }
}
