//! What is logged about lookups, in Dovecot's words where it has them, limited per cause. No line
//! of auth is ever logged: it holds the password.

use std::io;

use super::Context;
use super::lookups::{LogAbout, Waiting};
use super::requests::Client;
use homing_core::failures::{Failure, Reason};
use homing_core::log_limit::{LogLimit, left_out};
use homing_core::lookup::Socket;
use homing_core::outcomes::Attempt;
use homing_core::parking::Parked;
use homing_core::user_hash::cut_master_user;
use homing_core::{DelayReason, Mono, Refusal, UserHash, Via};
use homing_wire::auth::Refused;
use homing_wire::home::{HomeFailure, HomeFault};
use homing_wire::line::TooLong;
use homing_wire::outcomes::{Fault, UserOutcome, UserSample};
use homing_wire::words::counted;

/// The verdict counts in seconds, so a busy mailbox need not take the lock of all cores more often than this.
const RECORD_AGAIN: u64 = Mono::SECOND / 4;
/// Reading a client's address costs as much as the lookup, so each slot of recorded users does it only this often.
const READ_CLIENT_AGAIN: u64 = 10 * Mono::SECOND;

/// Bytes of a long name that the log has.
const NAME_SHOWN: usize = 40;

/// One limit per cause.
#[derive(Debug)]
pub struct Limits {
    timed_out: [LogLimit; DelayReason::ALL.len()],
    refused: [LogLimit; Refusal::ALL.len()],
    not_home: [LogLimit; HomeFault::ALL.len()],
    misconfigured: LogLimit,
    crowded: LogLimit,
    dial: LogLimit,
    auth_ended: LogLimit,
    long_line: LogLimit,
    notify: LogLimit,
    version: LogLimit,
    names: LogLimit,
    long_name: LogLimit,
    no_domain: LogLimit,
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            timed_out: Default::default(),
            refused: Default::default(),
            not_home: Default::default(),
            misconfigured: LogLimit::default(),
            crowded: LogLimit::default(),
            dial: LogLimit::default(),
            auth_ended: LogLimit::default(),
            long_line: LogLimit::default(),
            notify: LogLimit::default(),
            version: LogLimit::default(),
            names: LogLimit::rare(),
            long_name: LogLimit::rare(),
            no_domain: LogLimit::rare(),
        }
    }
}

impl Limits {
    /// Each reason has a limit of its own, so that a flood of one does not hide another.
    fn of(&mut self, reason: Reason) -> &mut LogLimit {
        match reason {
            Reason::TimedOut(reason) => &mut self.timed_out[reason.index()],
            Reason::Refused(refusal) => &mut self.refused[refusal.index()],
            Reason::Home(fault) => &mut self.not_home[fault as usize],
            Reason::Crowded => &mut self.crowded,
            // The others are those of the mail proxy.
            _ => &mut self.misconfigured,
        }
    }
}

/// Text from outside, safe to print.
fn printable(text: &[u8]) -> String {
    String::from_utf8_lossy(text).escape_debug().to_string()
}

/// A lookup counts for no backend: Dovecot's process goes there, and does not say how it fares.
fn lookup_of(user: UserHash) -> Attempt {
    Attempt {
        user: user.0,
        backend: None,
        protocol: "lookup",
    }
}

impl Context {
    /// Adds an answered lookup to the verdict. A busy core needs this for few of its users.
    #[cold]
    pub(super) fn record_success(&mut self, user: UserHash, about: impl FnOnce() -> LogAbout) {
        let slot = user.0 as usize % UserSample::CAPACITY;
        let (known, until) = &mut self.recorded[slot];
        if *known == user.0 && self.now < *until {
            return;
        }
        *known = user.0;
        *until = self.now.after(RECORD_AGAIN);
        let outcomes = &self.user_table.outcomes;
        self.served_gate = outcomes.record(lookup_of(user), UserOutcome::Served, self.now);
        if self.now >= self.next_client_read[slot] {
            self.next_client_read[slot] = self.now.after(READ_CLIENT_AGAIN);
            if let Some(client) = about().client.address {
                outcomes.clients.remember(user.0, client);
            }
        }
    }

    /// Adds a failure to the list of the last ones, and to the verdict if the tier is at fault.
    fn record_failure(&mut self, failure: Failure) {
        if let Some(fault) = self.user_table.outcomes.fault_of(failure.reason) {
            let user = self
                .snapshot
                .username_hash
                .hash(failure.user.as_bytes(), &mut self.names);
            // Few clients of lookups are known. After auth has accepted a login, only a flood can make it fail.
            let client = failure
                .client
                .filter(|_| failure.reason == Reason::Auth || fault == Fault::Limit);
            self.user_table
                .record_failure(user, lookup_of(user), client, fault, self.now);
        }
        let mut failures = self.user_table.failures.lock();
        failures.add(failure, homing_os::clock::real(), self.now);
    }

    /// A lookup failed.
    pub(super) fn report_failure(
        &mut self,
        reason: Reason,
        tag: &[u8],
        about: &LogAbout,
        why: &str,
    ) {
        let user = cut_master_user(&about.user, self.snapshot.master_user_separator);
        let Client {
            protocol,
            address,
            server,
        } = about.client.clone();
        let failure = Failure {
            user: String::from_utf8_lossy(user).into_owned(),
            typed_name: None,
            tag: String::from_utf8_lossy(tag).into_owned(),
            reason,
            why: why.to_owned(),
            protocol,
            client: address,
            server,
            backend: None,
            via: Via::Dovecot,
        };
        self.record_failure(failure);
        let Some(more) = self.limits.of(reason).allow(self.now) else {
            return;
        };
        let user = printable(user);
        let line = format!("User {user} host lookup failed: {why}{}", left_out(more));
        match reason.is_ours() {
            true => tracing::error!(session = about.session, "{line}"),
            false => tracing::info!(session = about.session, "{line}"),
        }
    }

    /// A lookup's user has not reached its home.
    pub(super) fn report_home(&mut self, failure: &HomeFailure, tag: &[u8], about: &LogAbout) {
        self.report_failure(Reason::Home(failure.fault), tag, about, &failure.why);
    }

    /// Auth has refused a login. Its own log says so; operators ask here too.
    pub(super) fn note_refused(&mut self, refused: &Refused<'_>, client: Client) {
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        let why = match (refused.code, &*refused.reason) {
            (b"", b"") => "rejected by auth".to_owned(),
            (code, b"") => text(code),
            (_, reason) => text(reason),
        };
        let failure = Failure {
            user: text(&refused.user),
            typed_name: None,
            tag: String::new(),
            reason: match refused.is_temporary() {
                true => Reason::Auth,
                false => Reason::Credentials,
            },
            why,
            protocol: client.protocol,
            client: client.address,
            server: client.server,
            backend: None,
            via: Via::Dovecot,
        };
        self.record_failure(failure);
    }

    /// What is wrong with a tag that no backend has.
    pub(super) fn lacking(&self, tag: &[u8]) -> String {
        match tag {
            [] => "no backend is without a tag, and the passdb returns no director_tag".to_owned(),
            tag if self.user_table.homes.map().is_some() => format!(
                "no backend has the tag {} that user_map or the passdb returns; homing status shows the tags",
                printable(tag)
            ),
            tag => format!(
                "no backend has the tag {} that the passdb returns (director_tag); homing status shows the tags",
                printable(tag)
            ),
        }
    }

    /// A lookup waited until its deadline.
    pub(super) fn report_timeout(&mut self, parked: &Parked<Waiting>) {
        let question = parked.lookup.question();
        if parked.reason == DelayReason::Home {
            let about = &parked.lookup.about;
            return self.report_home(&HomeFailure::timed_out(), &question.tag, about);
        }
        let tag = match &*question.tag {
            [] => String::new(),
            tag => format!(", tag={}", printable(tag)),
        };
        let key = question.key(&self.snapshot);
        let known = key.and_then(|key| self.user_table.peek(key, self.wall, &self.snapshot));
        let user = known.map_or_else(String::new, |user| {
            let weak = if user.is_weak() { ", weak user" } else { "" };
            let age = self.wall.0.saturating_sub(user.stamp().0);
            format!("{weak}, user refreshed {age} secs ago")
        });
        let why = format!(
            "Timeout because {} - queued for {} secs ({}{user}, hash={}{tag})",
            parked.reason,
            self.now.since(parked.since) / 1_000_000_000,
            self.snapshot.ring_state(self.wall),
            question.hash.0,
        );
        let reason = Reason::TimedOut(parked.reason);
        self.report_failure(reason, &question.tag, &parked.lookup.about, &why);
    }

    /// Auth could not be reached.
    pub(super) fn report_dial_failure(&mut self, socket: Socket, error: &io::Error) {
        let rejections = &self.user_table.outcomes.rejections;
        rejections.lock().record(Fault::Auth, self.now);
        let Some(more) = self.limits.dial.allow(self.now) else {
            return;
        };
        let (setting, path) = super::forward::auth_socket(self.config.load(), socket);
        tracing::error!(
            "connect({}) failed: {error}; is Dovecot's auth running, and is {setting} right?{}",
            path.display(),
            left_out(more)
        );
    }

    /// Auth closed a connection.
    pub(super) fn report_auth_ended(&mut self, socket: Socket) {
        if let Some(more) = self.limits.auth_ended.allow(self.now) {
            let name = socket.name();
            tracing::warn!(
                "Auth server disconnected unexpectedly ({name} socket){}",
                left_out(more)
            );
        }
    }

    /// Auth, or an authreply client, sent a line that is too long.
    pub(super) fn report_long_line(&mut self, socket: Socket, error: TooLong) {
        if let Some(more) = self.limits.long_line.allow(self.now) {
            let who = match socket {
                Socket::Authreply => "The authreply client",
                Socket::Login | Socket::Userdb => "Auth",
            };
            tracing::error!("{who} sent a {error}; connection closed{}", left_out(more));
        }
    }

    /// A login process wrote a keep-alive line that is too long.
    pub(super) fn report_long_notify_lines(&mut self, count: usize) {
        if let Some(more) = self.limits.notify.allow(self.now) {
            tracing::warn!(
                "notify: {count} longer than 1024 bytes skipped{}",
                left_out(more),
                count = counted(count, "line")
            );
        }
    }

    /// A passdb gives a user two names whose hashes differ.
    pub(super) fn report_names_differ(
        &mut self,
        user: &[u8],
        destuser: &[u8],
        session: impl FnOnce() -> String,
    ) {
        if let Some(more) = self.limits.names.allow(self.now) {
            tracing::warn!(
                session = session(),
                "User {} has destuser={}, and their director_username_hash differs: moves will \
                 not end such sessions; the passdb should return names that hash alike{}",
                printable(user),
                printable(destuser),
                left_out(more)
            );
        }
    }

    /// A login process could not tell anvil of such a session, and no login process of any later one.
    pub(super) fn report_long_name(
        &mut self,
        user: Option<&[u8]>,
        session: impl FnOnce() -> String,
    ) {
        if let Some(more) = self.limits.long_name.allow(self.now) {
            let user = user.unwrap_or_default();
            let begin = &user[..user.len().min(NAME_SHOWN)];
            tracing::warn!(
                session = session(),
                "User {}… was turned away: a name of {} bytes would keep Dovecot's anvil from ending any session; \
                 auth_username_chars or a passdb can reject it sooner{}",
                printable(begin),
                user.len(),
                left_out(more)
            );
        }
    }

    /// Mail for a user goes to another backend than its logins.
    pub(super) fn report_no_domain(&mut self, user: &[u8], session: impl FnOnce() -> String) {
        if let Some(more) = self.limits.no_domain.allow(self.now) {
            tracing::warn!(
                session = session(),
                "lmtp asks for user {}, without a domain, and logins have one: mail goes to another backend than where \
                 it is read; set auth_username_format in Dovecot's protocol lmtp to what logins have (Debian's \
                 conf.d/20-lmtp.conf strips the domain){}",
                printable(user),
                left_out(more)
            );
        }
    }

    /// An authreply client speaks another protocol.
    pub(super) fn report_authreply_version(&mut self) {
        if let Some(more) = self.limits.version.allow(self.now) {
            tracing::error!(
                "authreply: the client's first line must be \
                 VERSION<TAB>director-authreply-client<TAB>1<TAB>0; connection closed{}",
                left_out(more)
            );
        }
    }

    /// A random number for jitter (xorshift; nothing secret depends on it).
    pub(super) fn random(&mut self) -> u64 {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        self.random
    }
}
