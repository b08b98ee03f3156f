//! Looks up named backends and SRV sets again and again, as [`homing_core::backend_lookups`] decides.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use super::scheduler::{Lookup, Watcher};
use crate::messages::ring::Message;
use homing_core::backend_lookups::{BackendList, BackendLookups, Found, Query, Step};
use homing_core::health::Distrust;
use homing_core::log_limit::LogLimit;
use homing_core::ring::Ticket;
use homing_core::snapshot::{BackendView, Snapshot};
use homing_core::{Mono, say};
use homing_os::known_names;
use homing_os::mailbox::Mailbox;
use homing_os::resolver::{self, LookupError};
use homing_proxy::{MailProxy, Server};
use homing_settings::mail::serves_mail;
use homing_user_table::UserTable;
use homing_wire::dns_name::DnsName;
use homing_wire::identity::BackendId;

/// How soon a new backend or a failed connection is noticed.
const PAUSE: Duration = Duration::from_millis(100);
/// Our tickets lie above those of the plain host names. No answer is waited for: the result shows in the snapshot.
const FIRST_TICKET: u64 = Ticket::FIRST_OF_HOST_NAMES.0 + (1 << 61);

/// The result of one lookup.
pub(super) struct Answer {
    found: Found,
    /// The new targets of an SRV set that would get no password, each with the cause.
    untrusted: BTreeMap<DnsName, Distrust>,
}

/// Looks up each named backend of the snapshot, and each SRV set of the settings.
pub(super) struct BackendWatcher {
    user_table: Arc<UserTable>,
    mail: Arc<MailProxy>,
    ring: Arc<Mailbox<Message>>,
    lookups: BackendLookups,
    /// The generation of the snapshot whose list `lookups` has.
    followed: Option<u64>,
    /// A lookup has ended since the missing backends were published.
    has_answers: bool,
    ticket: u64,
    log: LogLimit,
}

impl Watcher for BackendWatcher {
    type Key = Query;
    type Answer = Result<Answer, LookupError>;
    type Event = Infallible;

    const MAX_RUNNING: usize = 16;

    fn answered(&mut self, query: Query, answer: io::Result<Self::Answer>, now: Mono) {
        let answer = answer.map_err(LookupError::from).flatten();
        let answer = answer.map(|Answer { found, untrusted }| {
            if let (Query::Targets(name), Found::Targets(targets)) = (&query, &found) {
                // The state has only the ids of removed ones.
                targets.iter().for_each(known_names::learn);
                self.lookups.set_untrusted(name, untrusted);
            }
            found
        });
        self.follow_snapshot();
        self.lookups.ended(&query, answer, now);
        self.has_answers = true;
    }

    fn handle(&mut self, _: Infallible, _: Mono) {}

    fn update(&mut self, now: Mono) {
        self.follow_snapshot();
        let shared = &self.user_table.backend_dns;
        if std::mem::take(&mut self.has_answers) {
            shared.set_missing(self.lookups.missing());
        }
        self.lookups.connections_failed(&shared.take_failed());
        self.carry_out_steps(now);
    }

    fn next_lookup(&mut self, now: Mono) -> Option<(Query, Lookup<Self::Answer>)> {
        let query = self.lookups.begin(now)?;
        let (user_table, mail) = (Arc::clone(&self.user_table), Arc::clone(&self.mail));
        let asked = query.clone();
        Some((query, Box::new(move || look_up(&asked, &user_table, &mail))))
    }

    fn pause(&self, _: Mono) -> Duration {
        PAUSE
    }
}

impl BackendWatcher {
    /// `None`: there is neither a named backend nor an SRV set.
    pub fn new(
        user_table: &Arc<UserTable>,
        mail: &Arc<MailProxy>,
        ring: &Arc<Mailbox<Message>>,
    ) -> Option<BackendWatcher> {
        let config = user_table.config().load();
        let snapshot = user_table.snapshot();
        let mut backends = snapshot.backends.iter().flatten();
        let services = &config.backend_services;
        if services.is_empty() && !backends.any(|backend| backend.id.is_named()) {
            return None;
        }
        let mut lookups = BackendLookups::default();
        for service in services {
            lookups.add_service(service.name.clone(), service.tag.clone().into_bytes());
        }
        Some(BackendWatcher {
            user_table: Arc::clone(user_table),
            mail: Arc::clone(mail),
            ring: Arc::clone(ring),
            lookups,
            followed: None,
            has_answers: false,
            ticket: FIRST_TICKET,
            log: LogLimit::default(),
        })
    }

    fn follow_snapshot(&mut self) {
        let snapshot = self.user_table.snapshot();
        if self.followed.replace(snapshot.generation) != Some(snapshot.generation) {
            self.lookups.follow(backend_list(&snapshot));
        }
    }

    fn carry_out_steps(&mut self, now: Mono) {
        for step in self.lookups.take_steps() {
            match step {
                Step::Ask(request) => {
                    self.ticket += 1;
                    let ticket = Ticket(self.ticket);
                    self.ring.send(Message::Request(ticket, request));
                }
                Step::Say(level, text) => say!(level, text, 0),
                Step::SayOfBackend(level, text) => {
                    if let Some(more) = self.log.allow(now) {
                        say!(level, text, more);
                    }
                }
            }
        }
    }
}

fn look_up(query: &Query, user_table: &UserTable, mail: &MailProxy) -> Result<Answer, LookupError> {
    Ok(match query {
        Query::Targets(name) => {
            let targets = resolver::service_targets(name)?;
            Answer {
                untrusted: untrusted_targets(name, &targets, user_table, mail)?,
                found: Found::Targets(targets),
            }
        }
        Query::Addresses(name) => {
            let locator = user_table.snapshot().locators.of(BackendId::of_name(name));
            Answer {
                found: Found::Addresses(resolver::backend_addresses(name, locator)?),
                untrusted: BTreeMap::new(),
            }
        }
    })
}

/// Tries the TLS of the targets that would be added.
fn untrusted_targets(
    service: &DnsName,
    targets: &BTreeSet<DnsName>,
    user_table: &UserTable,
    mail: &MailProxy,
) -> io::Result<BTreeMap<DnsName, Distrust>> {
    let list = backend_list(&user_table.snapshot());
    let config = user_table.config().current();
    if !serves_mail(&config) {
        return Ok(BTreeMap::new());
    }
    let configured = config
        .backend_services
        .iter()
        .find(|it| it.name == *service);
    let tag = configured.map(|it| &it.tag).filter(|tag| !tag.is_empty());
    let new = targets.difference(&list.named);
    let new = new.filter(|target| !list.removed.contains(&BackendId::of_name(target)));
    let servers = Vec::from_iter(new.filter_map(|target| {
        let addresses = resolver::backend_addresses(&target.to_absolute(), None).ok()?;
        Some(Server {
            id: BackendId::of_name(target),
            address: *addresses.first()?,
            host_name: Some(target.to_string().into()),
            tag: tag.cloned(),
        })
    }));
    if servers.is_empty() {
        return Ok(BTreeMap::new());
    }
    let mut causes = mail.untrusted(&servers)?;
    let with_cause = |target: &DnsName| {
        let cause = causes.remove(&BackendId::of_name(target))?;
        Some((target.clone(), cause))
    };
    Ok(targets.iter().filter_map(with_cause).collect())
}

fn backend_list(snapshot: &Snapshot) -> BackendList {
    let backends = snapshot.backends.iter().flatten();
    BackendList {
        is_synced: snapshot.handshaked && snapshot.synced,
        named: backends.filter_map(BackendView::dns_name).collect(),
        removed: snapshot.gone.iter().map(|(backend, _)| *backend).collect(),
    }
}
