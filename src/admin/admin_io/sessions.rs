//! How many sessions somebody has, and how many are left of them (docs/protocol/admin.md, sessions).

use std::sync::Arc;

use super::AdminIo;
use super::setup::Count;
use crate::DaemonHandles;
use homing_api::{Response, SessionCount, Uncounted, Whose, session_count};
use homing_core::registry::EndSessions;
use homing_core::ring::Ticket;
use homing_core::user_hash::cut_master_user;
use homing_core::{Mono, UserHash};
use homing_dovecot::sessions::{self, Listed, Unlisted};
use homing_os::clock;
use homing_proxy::registry::Registry;
use homing_settings::mail::serves_mail;
use homing_wire::admin::{Misplaced, Reply};
use homing_wire::identity::BackendId;
use homing_wire::upgrade_state::CountedSessions;

/// How long Dovecot may take to list its sessions.
const LIST_LIMIT: u64 = 10 * Mono::SECOND;

/// Counts the sessions that Dovecot lists, and those of Homing's own proxy.
pub fn counter(daemon: Arc<DaemonHandles>) -> Count {
    Arc::new(move |whose| {
        let user_table = &daemon.user_table;
        let (snapshot, wall) = (user_table.snapshot(), clock::wall());
        let (mut scratch, mut session_count) = (Vec::new(), SessionCount::default());
        let mut each = |listed: Listed<'_>| {
            let name = cut_master_user(listed.name, snapshot.master_user_separator);
            let hash = match listed.hash {
                Some(hash) => UserHash(hash),
                None => snapshot.username_hash.hash(name, &mut scratch),
            };
            let mut session = session_count::Session {
                hash,
                name: listed.name,
                backend: snapshot.locators.backend_at(listed.backend),
                id: listed.id,
                is_misplaced: false,
            };
            if whose.has(&session) {
                // Where sessions have no numbers one that has come back after a kick looks the same.
                let is_kicked = matches!(whose, Whose::Name(_)) && listed.hash.is_some();
                session.is_misplaced =
                    is_kicked || user_table.is_elsewhere(hash, session.backend, wall, &snapshot);
                session_count.add(&session);
            }
        };
        let config = user_table.config().current();
        let listed = sessions::list(&config, LIST_LIMIT, &mut each);
        count_own(
            &daemon.mail.registry,
            whose,
            &mut session_count,
            |hash, backend| user_table.is_elsewhere(hash, backend, wall, &snapshot),
        );
        (session_count.failures, session_count.why) = daemon.ring_history.lock().unended();
        let unknown = |why| format!("sessions are not known: {why}");
        match listed {
            Ok(()) => Ok(session_count),
            Err(Unlisted::Off) if serves_mail(&config) => Ok(session_count),
            Err(Unlisted::Off) => Err(Uncounted::Off),
            Err(Unlisted::Denied(why)) => Err(Uncounted::Denied(unknown(why))),
            Err(Unlisted::Nobody(why) | Unlisted::Cut(why)) => {
                Err(Uncounted::Unknown(unknown(why)))
            }
        }
    })
}

/// Sessions of Homing's own proxy.
fn count_own(
    proxy: &Registry,
    whose: &Whose,
    session_count: &mut SessionCount,
    is_elsewhere: impl Fn(UserHash, BackendId) -> bool,
) {
    let mut own = match whose {
        Whose::User(hash, Some(home)) => proxy.meant_by(EndSessions::LivesAt(*hash, *home)),
        Whose::User(hash, None) => proxy.sessions.of_hash(*hash),
        // However it was typed.
        Whose::Name(name) => proxy.sessions.of_name(name),
        Whose::Backend(backend) => proxy.sessions.at_backend(*backend),
    };
    // A move ends only sessions whose users have a place by them; a kick by name ends all logins.
    own.retain(|live| match whose {
        Whose::Name(_) => !live.about.protocol.is_task(),
        _ => live.about.tag.is_some(),
    });
    for live in own {
        let about = &live.about;
        let (backend, is_kicked) = (about.backend, matches!(whose, Whose::Name(_)));
        let session = session_count::Session {
            hash: about.hash,
            name: match whose {
                Whose::Name(name) => name,
                _ => &about.user,
            },
            backend,
            id: live.position.id.as_bytes(),
            is_misplaced: is_kicked || about.tag.is_some() && is_elsewhere(about.hash, backend),
        };
        if whose.has(&session) {
            session_count.add(&session);
        }
    }
}

impl AdminIo {
    pub(super) fn count(&mut self, id: u32, whose: Whose) {
        let ticket = self.ticket(id);
        if !self.jobs.count_sessions(ticket, whose) {
            self.redeem(ticket);
            self.respond(id, Response::Status(Reply::TryAgain));
        }
    }

    /// Counts the remembered sessions that are left; `misplaced`: only those that should have ended.
    pub(super) fn count_left(&mut self, id: u32, misplaced: bool) {
        let Some(watch) = self.session_watch(id) else {
            return;
        };
        watch.wants_misplaced = misplaced;
        let whose = watch.sessions.as_ref().map(|(whose, _)| whose.clone());
        match (whose, watch.denied.clone()) {
            (Some(whose), _) => self.count(id, whose),
            (None, Some(why)) if misplaced => {
                self.respond(id, Response::Misplaced(Misplaced { count: None, why }))
            }
            (None, _) => self.respond(id, Response::Status(Reply::NotFound)),
        }
    }

    /// The first count is remembered, each later one is compared with it.
    pub(super) fn sessions(
        &mut self,
        ticket: Ticket,
        whose: Whose,
        counted: Result<SessionCount, Uncounted>,
    ) {
        let Some(id) = self.redeem(ticket) else {
            return;
        };
        if let Some(watch) = self.session_watch(id) {
            let response = watch.counted(whose, counted);
            self.respond(id, response);
        }
        self.work(id);
    }
}

/// What one caller has counted with HOMING-SESSIONS. Its later counts are compared with that.
#[derive(Debug, Default)]
pub struct SessionWatch {
    sessions: Option<(Whose, SessionCount)>,
    /// The count under way is only of sessions that should have ended.
    wants_misplaced: bool,
    /// Why nobody could list the sessions, nor end any.
    denied: Option<String>,
}

impl SessionWatch {
    /// The first count, for the process that takes the caller over.
    pub(super) fn stored(&self) -> Option<CountedSessions> {
        let (whose, count) = self.sessions.as_ref()?;
        Some(count.stored(whose))
    }

    /// The opposite of [`SessionWatch::stored`].
    pub(super) fn of_stored(stored: Option<CountedSessions>) -> SessionWatch {
        SessionWatch {
            sessions: stored.and_then(SessionCount::of_stored),
            ..SessionWatch::default()
        }
    }

    fn counted(&mut self, whose: Whose, counted: Result<SessionCount, Uncounted>) -> Response {
        let now = match counted {
            Ok(now) => now,
            Err(Uncounted::Off) => return Response::Status(Reply::NotFound),
            Err(Uncounted::Unknown(why)) => return Response::Text(why),
            Err(Uncounted::Denied(why)) => {
                self.denied = Some(why.clone());
                return Response::Text(why);
            }
        };
        match &self.sessions {
            Some((_, before)) if self.wants_misplaced => {
                Response::Misplaced(before.misplaced(&now))
            }
            Some((_, before)) => Response::Count(before.left(&now)),
            None => Response::Count(self.sessions.insert((whose, now)).1.len()),
        }
    }
}
