//! Commands that name a user, and need the tag that `user_map` gives it. A socketmap answers later, as a message.

use std::sync::Arc;

use super::admin_thread::Message;
use super::{AdminIo, Setup};
use homing_api::Response;
use homing_api::user_tag::{TagSource, UserTag};
use homing_core::ring::Ticket;
use homing_core::user_hash::cut_master_user;
use homing_core::{UserHash, UserKey};
use homing_mail::name::hashed;
use homing_os::clock;
use homing_settings::mail::serves_only_mail;
use homing_settings::mail_auth::MailAuth;
use homing_user_table::homes::MapResult;
use homing_wire::admin::{Command, LookupRow, Reply, User};
use homing_wire::audit::LoggedCommand;
use homing_wire::home::MapLine;
use homing_wire::identity::BackendId;

/// What waits for a user's tag.
pub enum AwaitsTag {
    /// The typed request `FindTag`.
    Request,
    /// A command, with its words for the log.
    Command(Command, LoggedCommand),
}

impl Setup {
    /// The mailbox of a name, and what is known of it without the map.
    fn user_tag(&self, typed: &[u8]) -> (Vec<u8>, UserTag) {
        let (user_table, names) = (&self.daemon.user_table, self.daemon.mail.registry.names());
        let (snapshot, config) = (user_table.snapshot(), user_table.config().load());
        let typed = cut_master_user(typed, snapshot.master_user_separator);
        let mailbox = hashed(names.as_ref(), typed).into_owned();
        let record = user_table.homes.suspension(&mailbox, &snapshot);
        let known = UserTag {
            user: String::from_utf8_lossy(&mailbox).into_owned(),
            hash: snapshot.username_hash.hash(&mailbox, &mut Vec::new()).0,
            auth_may_override: config.mail_auth == MailAuth::Dovecot || !serves_only_mail(&config),
            has_auth_server: matches!(config.mail_auth, MailAuth::Server(_)),
            suspended_since: record.map(|it| it.since.0),
            suspension: record.map(|it| it.text.to_string()),
            ..UserTag::default()
        };
        (mailbox, known)
    }

    /// Whether a login would be refused for its lack of a domain. An auth service may add one.
    fn lacks_domain(&self, found: &UserTag) -> bool {
        let (user_table, tag) = (
            &self.daemon.user_table,
            found.tag.as_deref().unwrap_or_default(),
        );
        !(found.user.contains('@') || found.auth_may_override || found.has_auth_server)
            && user_table.is_ambiguous_without_domain(tag.as_bytes(), &user_table.snapshot())
    }
}

/// The name in a command whose meaning depends on the user's home.
pub(super) fn name_without_tag(command: &Command) -> Option<&[u8]> {
    match command {
        Command::UserLookup {
            user: User::Name(name),
            tag,
            ..
        } if tag.is_empty() => Some(name),
        Command::UserMove {
            user: User::Name(name),
            ..
        } => Some(name),
        Command::Graceful { command, .. } => name_without_tag(command),
        _ => None,
    }
}

fn target_of_move(command: &Command) -> Option<BackendId> {
    match command {
        Command::UserMove { backend, .. } => Some(*backend),
        Command::Graceful { command, .. } => target_of_move(command),
        _ => None,
    }
}

impl AdminIo {
    /// Asks the map, and never waits. [`AdminIo::tag_found`] follows.
    pub(super) fn find_tag(&mut self, id: u32, typed: &[u8], waiting: AwaitsTag) {
        let (mailbox, mut found) = self.setup.user_tag(typed);
        let (ticket, admin) = (self.ticket(id), Arc::clone(&self.mailbox));
        let Some(map) = self.setup.daemon.user_table.homes.map() else {
            return admin.send(Message::Tag(ticket, Box::new((found, waiting))));
        };
        let user_table = &self.setup.daemon.user_table;
        let recorded = user_table
            .homes
            .recorded_home(&*map, &mailbox, &user_table.snapshot());
        let source = match map.line(&mailbox) {
            _ if recorded.is_some() => TagSource::Record,
            Some(MapLine::Mailbox) => TagSource::MapMailbox,
            Some(MapLine::Domain) => TagSource::MapDomain,
            Some(MapLine::Everybody) => TagSource::MapDefault,
            None => TagSource::Socketmap,
        };
        found.has_map = true;
        let done = move |result: MapResult| {
            match result {
                Ok(Some(tag)) => {
                    found.tag = Some(String::from_utf8_lossy(&tag).into_owned());
                    found.tag_from = source;
                }
                Ok(None) => {}
                Err(failure) => found.map_error = Some(failure.to_string()),
            }
            admin.send(Message::Tag(ticket, Box::new((found, waiting))));
        };
        match recorded {
            Some(home) => done(home),
            None => map.ask(&mailbox, Box::new(done)),
        }
    }

    /// Goes on with what has waited for the map.
    pub(super) fn tag_found(&mut self, ticket: Ticket, found: &UserTag, waiting: AwaitsTag) {
        let Some(id) = self.redeem(ticket) else {
            return;
        };
        match waiting {
            AwaitsTag::Request => {
                let found = UserTag {
                    lacks_domain: self.setup.lacks_domain(found),
                    ..found.clone()
                };
                self.respond(id, Response::Api(Ok(serde_json::json!(found))));
            }
            AwaitsTag::Command(mut command, logged) => match self.apply_tag(&mut command, found) {
                Some(response) => self.respond(id, response),
                None => self.carry_out(id, command, &logged),
            },
        }
        self.work(id);
    }

    /// Gives a lookup the user's tag. `Some`: the command goes no further.
    fn apply_tag(&self, command: &mut Command, found: &UserTag) -> Option<Response> {
        if let Command::UserLookup { tag, why, .. } = command {
            *tag = found.tag.as_deref().unwrap_or_default().into();
            return match (found.problem(), &found.map_error) {
                // Tools ask so for the hash of a name.
                (problem, _) if *why || problem.is_none() => None,
                (_, Some(_)) => Some(Response::Status(Reply::TryAgain)),
                (_, None) => Some(Response::Lookup(LookupRow::default(), Vec::new())),
            };
        }
        let user_table = &self.setup.daemon.user_table;
        let (snapshot, target) = (user_table.snapshot(), target_of_move(command)?);
        let mut backends = snapshot.backends.iter().flatten();
        let tag = backends.find(|it| it.id == target)?.shown.tag;
        let hash = UserHash(found.hash);
        let entry = user_table.peek(UserKey { tag, hash }, clock::wall(), &snapshot);
        let name = snapshot.tags.iter().find(|it| *it.1 == tag);
        let refusal = found.refuses_move(name.map_or(b"", |it| it.0), entry.is_some());
        refusal.map(Response::Text)
    }
}
