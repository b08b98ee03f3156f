//! The homes of the users that Dovecot's processes ask for. Nothing here runs without a map and without suspensions.

use std::sync::Arc;

use homing_core::lookup::{Question, Socket, write_failure};
use homing_core::user_hash::cut_master_user;
use homing_core::{DelayReason, Mono, TagId, UserKey};
use homing_mail::penalty::Penalties;
use homing_os::clock::nanos;
use homing_user_table::homes::{HomeRefusal, HomeSearch, HomeStatus, MIGRATION_WAIT};
use homing_wire::auth::{Found, Reply, parse_reply};
use homing_wire::home::{HomeFailure, HomeFault};

use super::Context;
use super::login_process::LoginConnection;
use super::lookups::{LogAbout, Outcome, id_of};
use super::requests::ClientFields;

/// How far the search for the home of a lookup's user is.
#[derive(Default)]
pub(super) enum Home {
    /// No search has begun.
    #[default]
    Unasked,
    Searching(Box<HomeSearch>),
    /// A login's user has none. The refusal waits as long as that of a wrong password.
    Missing(Box<HomeFailure>),
}

impl Home {
    /// Until when a lookup may wait that has come at `since`, if that is sooner than usual.
    pub fn deadline(&self, since: Mono) -> Option<Mono> {
        match self {
            Home::Missing(_) => Some(since.after(nanos(Penalties::least()))),
            Home::Searching(search) if search.waits_for_migration() => {
                Some(since.after(MIGRATION_WAIT))
            }
            Home::Searching(_) | Home::Unasked => None,
        }
    }
}

/// The identity by which a lookup is woken that waits for its home, whose tag is not known yet.
pub(super) fn wake_key(question: &Question) -> UserKey {
    let (tag, hash) = (TagId(0), question.hash);
    UserKey { tag, hash }
}

impl Context {
    /// Takes note whether lookups must pass the gate in this turn.
    pub(super) fn heed_homes(&mut self) {
        self.has_homes = !self.user_table.homes.is_idle(&self.snapshot);
    }

    /// Gives `question` the tag of its user's home. `Some`: it gets no backend now.
    #[cold]
    pub(super) fn find_home(
        &mut self,
        (line, socket): (&[u8], Socket),
        question: &mut Question,
        home: &mut Home,
    ) -> Option<Outcome> {
        if let Home::Unasked = home
            && let Reply::Found(found) = parse_reply(line, socket == Socket::Userdb)
        {
            let mailbox = cut_master_user(found.name()?, self.snapshot.master_user_separator);
            let (waker, key) = (Arc::clone(&self.waker), wake_key(question));
            let wake = Arc::new(move || waker(key));
            if let Some(line) = self.user_table.homes.bare_domain(mailbox) {
                tracing::warn!("{line}");
            }
            let mailbox = homing_mail::name::MailboxName::normalised(mailbox);
            let search = HomeSearch::new(mailbox, question.hash, &question.tag, wake);
            *home = Home::Searching(Box::new(search));
        }
        let waits = Some(Outcome::Wait(DelayReason::Home));
        let status = match home {
            Home::Unasked => return None,
            Home::Missing(_) => return waits,
            Home::Searching(search) => search.poll(&self.user_table, &self.snapshot, self.now),
        };
        let failure: Box<HomeFailure> = match status {
            HomeStatus::At(tag) => {
                question.tag = tag.into();
                return None;
            }
            HomeStatus::Pending => return waits,
            HomeStatus::Refused(refusal) => Box::new(refusal.into()),
        };
        // lmtp and doveadm get PASS. A refusal would bounce their mail.
        if failure.fault == HomeFault::NoHome && line.starts_with(b"OK\t") {
            *home = Home::Missing(failure);
            return waits;
        }
        Some(Outcome::NotHome(failure))
    }

    /// Answers for a suspended user whose backend the passdb has named. False: the reply is for nobody of that kind.
    #[cold]
    pub(super) fn refuse_if_suspended(
        &mut self,
        line: &[u8],
        found: &Found<'_>,
        asked: ClientFields,
        conn: &mut LoginConnection,
    ) -> bool {
        let name = found.name().filter(|_| found.proxy || found.proxy_maybe);
        let mailbox = name.map(|it| cut_master_user(it, self.snapshot.master_user_separator));
        let homes = &self.user_table.homes;
        if mailbox.is_none_or(|mailbox| homes.suspension(mailbox, &self.snapshot).is_none()) {
            return false;
        }
        let about = LogAbout::of(line, conn.socket(), &conn.requests, asked);
        self.report_home(&HomeRefusal::Suspended.into(), &found.tag, &about);
        write_failure(line, &mut self.out);
        let auth_waits = conn.socket() == Socket::Login && !found.proxy;
        conn.cancels.extend(id_of(line).filter(|_| auth_waits));
        true
    }
}
