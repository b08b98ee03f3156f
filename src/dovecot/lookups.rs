//! Replies that ask for a backend: answered at once, parked, woken, failed at their deadline.

use std::mem::take;
use std::sync::Arc;

use homing_mail::Secret;

use super::homes::{Home, wake_key};
use super::login_process::{Greeting, LoginConnection, Next, Role, send_cancels};
use super::requests::{Client, ClientFields, Requests};
use super::{ConnId, Context, Relay};
use homing_core::failures::Reason;
use homing_core::lookup::{
    Answer, LookupRequest, Question, Socket, answer, write_answer, write_failure, write_too_long,
    write_wrong_password,
};
use homing_core::parking::{Parked, ParkedId};
use homing_core::placement_rules::RulesGate;
use homing_core::user_hash::cut_master_user;
use homing_core::users::Decision;
use homing_core::{BackendSlot, DelayReason, Refusal, UserHash, UserKey, Via};
use homing_wire::anvil::can_be_told;
use homing_wire::auth::{Found, Reply, parse_refused, parse_reply};
use homing_wire::home::HomeFailure;
use homing_wire::line::{fields, number, unescape};

/// First minor version of auth's protocol whose login processes can be told the user's hash, and
/// end sessions by it.
pub(super) const MINOR_WITH_USER_FIELDS: u32 = 3;
/// A lookup that finds a new snapshot starts again with it. Snapshots change a few times a second
/// at most, so a second try is enough; a third means a bug, and waiting is then the safe answer.
const TRIES: usize = 3;

/// What became of a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Line {
    /// The line goes to the client as it is.
    Passed,
    /// The line's answer comes with the batch's.
    Collected,
    /// Nothing goes to the client now.
    Kept,
}

/// A lookup that waits.
pub struct Waiting {
    pub(super) id: ConnId,
    pub(super) socket: Socket,
    pub(super) line: Secret,
    pub(super) question: Question,
    pub(super) home: Home,
    pub(super) add_hash: bool,
    pub(super) about: LogAbout,
}

/// What the log says about a lookup: never the line itself, which holds the password.
#[derive(Debug)]
pub struct LogAbout {
    pub(super) user: Vec<u8>,
    pub(super) session: String,
    pub(super) client: Client,
}

impl LogAbout {
    pub(super) fn of(
        line: &[u8],
        socket: Socket,
        requests: &Requests,
        asked: ClientFields,
    ) -> LogAbout {
        LogAbout {
            client: requests.client(asked),
            ..LogAbout::with_session(line, socket, requests.session(asked))
        }
    }

    pub(super) fn with_session(line: &[u8], socket: Socket, session: String) -> LogAbout {
        let user = match parse_reply(line, socket == Socket::Userdb) {
            Reply::Found(found) => found.name().unwrap_or_default().to_vec(),
            _ => Vec::new(),
        };
        LogAbout {
            user,
            session,
            client: Client::default(),
        }
    }
}

/// Whether users log in with a domain in their names.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Domains {
    with: bool,
    without: bool,
}

impl Domains {
    fn note(&mut self, has_domain: bool) {
        self.with |= has_domain;
        self.without |= !has_domain;
    }
}

/// What a lookup came to.
pub(super) enum Outcome {
    Backend(BackendSlot),
    Wait(DelayReason),
    Refuse(Refusal),
    NotHome(Box<HomeFailure>),
}

/// Whether this is the first line that an authreply client must send.
fn is_authreply_version(line: &[u8]) -> bool {
    let mut fields = fields(line);
    fields.next() == Some(b"VERSION")
        && fields.next() == Some(b"director-authreply-client")
        && fields.next() == Some(b"1")
        && fields.next().is_some()
}

/// Handles one line from auth, or from the client of an authreply connection.
pub fn reply(line: &[u8], conn: &mut LoginConnection, cx: &mut Context) -> Line {
    if conn.role == Role::Authreply(Greeting::Awaited) {
        let accepted = is_authreply_version(line);
        conn.role = Role::Authreply(if accepted {
            Greeting::Accepted
        } else {
            Greeting::Refused
        });
        if !accepted {
            cx.report_authreply_version();
        }
        return Line::Kept;
    }
    if conn.role == Role::Authreply(Greeting::Refused) {
        return Line::Kept;
    }
    match parse_reply(line, conn.socket() == Socket::Userdb) {
        Reply::Found(found) => found_reply(line, &found, conn, cx),
        Reply::Final(request) => {
            let asked = conn.requests.take(request);
            if conn.socket() == Socket::Login
                && let Some(refused) = parse_refused(line)
            {
                cx.note_refused(&refused, conn.requests.client(asked));
            }
            Line::Passed
        }
        Reply::Version(minor) => {
            conn.auth_minor = minor;
            Line::Passed
        }
        Reply::Cancelled(request) => swallow_cancelled(request, conn),
        Reply::Other => Line::Passed,
    }
}

/// Auth's confirmation of a CANCEL that the client did not send.
fn swallow_cancelled(request: &[u8], conn: &mut LoginConnection) -> Line {
    let at = number(request).and_then(|id| conn.cancelled.iter().position(|&our| our == id));
    match at {
        Some(at) => {
            conn.cancelled.remove(at);
            Line::Kept
        }
        None => Line::Passed,
    }
}

/// Forgets lookups that wait and whose requests the client has taken back. As from auth itself, no answer comes.
pub(super) fn withdraw(conn: &mut LoginConnection, cx: &mut Context) {
    for id in conn.requests.withdrawn() {
        let is_it = |place: &&ParkedId| {
            let parked = cx.parking.get(**place);
            parked.is_some_and(|parked| id_of(&parked.lookup.line) == Some(id))
        };
        if let Some(&place) = conn.parked.iter().find(is_it) {
            conn.unpark(place);
            cx.parking.remove(place);
        }
    }
}

fn found_reply(
    line: &[u8],
    found: &Found<'_>,
    conn: &mut LoginConnection,
    cx: &mut Context,
) -> Line {
    if conn.requests.is_overtaken(found.id) {
        // Nobody is placed for it.
        return Line::Kept;
    }
    let asked = conn.requests.take(found.id);
    let is_told = conn.socket() == Socket::Login && conn.auth_minor >= MINOR_WITH_USER_FIELDS;
    if is_told && !can_be_told(line) {
        cx.report_long_name(found.user.as_deref(), || conn.requests.session(asked));
        write_too_long(line, &mut cx.out);
        // Auth keeps the request of a user who is not proxied for a mail process.
        conn.cancels.extend(id_of(line).filter(|_| !found.proxy));
        return Line::Kept;
    }
    let local = || conn.requests.local(asked);
    let Some(demand) = LookupRequest::of(found, conn.socket(), local, &cx.snapshot) else {
        if cx.has_homes && cx.refuse_if_suspended(line, found, asked, conn) {
            return Line::Kept;
        }
        return Line::Passed;
    };
    let has_domain = demand.0.contains(&b'@');
    match conn.socket() {
        Socket::Login => cx.domains.note(has_domain),
        Socket::Userdb if !has_domain && cx.domains.with => {
            let recipient = conn.requests.recipient(asked);
            // Where some log in without a domain, only what auth has stripped is a mistake.
            let is_wrong = |it: &[u8]| it.contains(&b'@') || !cx.domains.without;
            if recipient.is_some_and(is_wrong) {
                cx.report_no_domain(demand.0, || conn.requests.session(asked));
            }
        }
        Socket::Userdb | Socket::Authreply => {}
    }
    if let (Some(user), Some(destuser)) = (&found.user, &found.destuser) {
        let session = || conn.requests.session(asked);
        cx.compare_names(user, destuser, session);
    }
    cx.batch.push(line, demand, asked, &cx.snapshot);
    Line::Collected
}

/// Answers the lookup that auth's `line` asked for. False: it waits.
pub(super) fn answer_found(
    line: &[u8],
    mut question: Question,
    asked: ClientFields,
    conn: &mut LoginConnection,
    id: ConnId,
    cx: &mut Context,
) -> bool {
    let socket = conn.socket();
    let add_hash = socket == Socket::Login && conn.auth_minor >= MINOR_WITH_USER_FIELDS;
    let mut home = Home::Unasked;
    match cx.decide((line, socket), &mut question, &mut home) {
        Outcome::Backend(slot) => {
            let about = || LogAbout::of(line, socket, &conn.requests, asked);
            let mut out = take(&mut cx.out);
            let answer = cx.write(line, &question, slot, add_hash, socket, &mut out, about);
            cx.out = out;
            if answer != Answer::Here {
                conn.cancels.extend(to_cancel(socket, &question, line));
            }
            true
        }
        refusal @ (Outcome::Refuse(_) | Outcome::NotHome(_)) => {
            cx.refuse(
                &refusal,
                &question,
                &LogAbout::of(line, socket, &conn.requests, asked),
            );
            write_failure(line, &mut cx.out);
            conn.cancels.extend(to_cancel(socket, &question, line));
            true
        }
        Outcome::Wait(reason) => {
            let waiting = Waiting {
                id,
                socket,
                line: Secret::new(line.to_vec()),
                question,
                home,
                add_hash,
                about: LogAbout::of(line, socket, &conn.requests, asked),
            };
            cx.park(waiting, reason, conn)
        }
    }
}

/// The request that auth is to forget, when `line` is not passed on as it came.
fn to_cancel(socket: Socket, question: &Question, line: &[u8]) -> Option<u32> {
    let waits = socket == Socket::Login && question.auth_waits();
    id_of(line).filter(|_| waits)
}

pub(super) fn id_of(line: &[u8]) -> Option<u32> {
    line.split(|&byte| byte == b'\t').nth(1).and_then(number)
}

impl Context {
    /// The user's home first, and then the backend there.
    fn decide(
        &mut self,
        reply: (&[u8], Socket),
        question: &mut Question,
        home: &mut Home,
    ) -> Outcome {
        // That wait may last for hours, and the client can try another proxy.
        if self.snapshot.rules_gate == RulesGate::Blocked {
            return Outcome::Refuse(Refusal::OtherRules);
        }
        if (self.has_homes || !matches!(home, Home::Unasked))
            && let Some(outcome) = self.find_home(reply, question, home)
        {
            return outcome;
        }
        self.look_up(question)
    }

    /// By which identity a lookup is woken that waits for `reason`.
    fn parked_key(&self, question: &Question, reason: DelayReason) -> Option<UserKey> {
        match reason {
            DelayReason::Home => Some(wake_key(question)),
            _ => question.key(&self.snapshot),
        }
    }

    fn look_up(&mut self, question: &Question) -> Outcome {
        for _ in 0..TRIES {
            let Some(key) = question.key(&self.snapshot) else {
                return self.without_backend(question);
            };
            let user_table = &self.user_table;
            match user_table.login(Via::Dovecot, key, self.wall, self.now, &self.snapshot) {
                Some(login) => {
                    self.stats.created += u64::from(login.created);
                    return match login.decision {
                        // The next snapshot may have an address for it.
                        Decision::Go(slot)
                            if self
                                .snapshot
                                .backend(slot)
                                .is_some_and(|backend| backend.locator.is_none()) =>
                        {
                            Outcome::Wait(DelayReason::NoBackend)
                        }
                        Decision::Go(slot) => Outcome::Backend(slot),
                        Decision::Wait(DelayReason::NoBackend) => self.without_backend(question),
                        Decision::Wait(reason) => Outcome::Wait(reason),
                        Decision::Refuse(refusal) => Outcome::Refuse(refusal),
                    };
                }
                None => {
                    self.snapshot = user_table.snapshot();
                    self.parking.wake_all();
                }
            }
        }
        Outcome::Wait(DelayReason::NotSynced)
    }

    /// Nobody can take the user now: somebody may later, unless it is the tag that is wrong.
    fn without_backend(&self, question: &Question) -> Outcome {
        // The tag may have come since the snapshot in use.
        match self.user_table.snapshot().lacks_tag(&question.tag) {
            true => Outcome::Refuse(Refusal::NoSuchTag),
            false => Outcome::Wait(DelayReason::NoBackend),
        }
    }

    /// Writes the answer of a lookup whose backend is known, counts it, and says which it was.
    #[allow(clippy::too_many_arguments)]
    fn write(
        &mut self,
        line: &[u8],
        question: &Question,
        slot: BackendSlot,
        add_hash: bool,
        socket: Socket,
        out: &mut Vec<u8>,
        about: impl FnOnce() -> LogAbout,
    ) -> Answer {
        let Some(backend) = self.snapshot.backend(slot) else {
            unreachable!("a lookup answered with a backend that its snapshot does not have");
        };
        let answer = answer(question, backend);
        let hash: Option<UserHash> = add_hash.then_some(question.hash);
        write_answer(line, answer, backend, hash, out);
        match answer {
            Answer::Misconfigured(why) => {
                self.stats.misconfigured += 1;
                self.report_failure(Reason::Misconfigured, &question.tag, &about(), why);
            }
            _ => {
                self.stats.answered[socket.index()] += 1;
                if self.served_gate.admits(question.hash.0, self.now) {
                    self.record_success(question.hash, about);
                }
            }
        }
        answer
    }

    /// A kick finds a session by the hash of `user`, while its backend was chosen by that of
    /// `destuser`: where they differ, moves will not end the session.
    fn compare_names(&mut self, user: &[u8], destuser: &[u8], session: impl FnOnce() -> String) {
        let separator = self.snapshot.master_user_separator;
        let template = Arc::clone(&self.snapshot.username_hash);
        let [by_user, by_destuser] = [user, destuser]
            .map(|name| template.hash(cut_master_user(name, separator), &mut self.names));
        if by_user != by_destuser {
            self.report_names_differ(user, destuser, session);
        }
    }

    /// Counts and logs a lookup that fails at once.
    fn refuse(&mut self, outcome: &Outcome, question: &Question, about: &LogAbout) {
        let refusal = match outcome {
            Outcome::Refuse(refusal) => *refusal,
            Outcome::NotHome(failure) => return self.report_home(failure, &question.tag, about),
            Outcome::Backend(_) | Outcome::Wait(_) => return,
        };
        self.stats.refused[refusal.index()] += 1;
        let why = match refusal {
            Refusal::NoSuchTag => self.lacking(&question.tag),
            Refusal::TableFull | Refusal::TooManyNewUsers | Refusal::OtherRules => {
                refusal.to_string()
            }
        };
        self.report_failure(Reason::Refused(refusal), &question.tag, about, &why);
    }

    /// Parks a lookup. True: there is no room, and it was answered with a failure.
    fn park(&mut self, waiting: Waiting, reason: DelayReason, conn: &mut LoginConnection) -> bool {
        let deadline = self.now + self.config.load().lookup_timeout;
        let parked = Parked {
            reason,
            since: self.now,
            deadline: waiting
                .home
                .deadline(self.now)
                .map_or(deadline, |own| own.min(deadline)),
            key: self.parked_key(&waiting.question, reason),
            bytes: waiting.line.len(),
            lookup: waiting,
        };
        match self.parking.park(parked) {
            Ok(place) => {
                conn.parked.push_back(place);
                if !self.said_waits {
                    self.said_waits = true;
                    self.waits.set(true);
                    // News may have come since it was decided, and passed this core by.
                    self.parking.wake_one(place);
                }
                false
            }
            Err(full) => {
                self.stats.timed_out[reason.index()] += 1;
                let Waiting {
                    socket,
                    question,
                    line,
                    ..
                } = &full.lookup;
                write_failure(line, &mut self.out);
                conn.cancels.extend(to_cancel(*socket, question, line));
                let why = "too many lookups are waiting";
                self.report_failure(Reason::Crowded, &question.tag, &full.lookup.about, why);
                true
            }
        }
    }

    /// A keep-alive line: the escaped name of a user with a live session.
    pub(super) fn keep_alive(&mut self, line: &[u8]) {
        self.stats.keep_alives += 1;
        let name = unescape(line);
        // As in the lookup, or a session of a master user (`destuser=user*master`) would not count.
        let name = cut_master_user(&name, self.snapshot.master_user_separator);
        let hash = self.snapshot.username_hash.hash(name, &mut self.names);
        self.user_table
            .keep_alive(Via::Dovecot, hash, self.wall, &self.snapshot);
    }
}

impl Relay {
    /// Tries woken lookups again, in order of arrival, `most` at most.
    pub(super) fn retry_woken(&mut self, most: usize) {
        for _ in 0..most {
            let Some((place, parked)) = self.cx.parking.next_woken() else {
                return;
            };
            let (lookup, since) = (&mut parked.lookup, parked.since);
            let (mut question, mut home) = (lookup.question.clone(), take(&mut lookup.home));
            let (line, socket) = (take(&mut lookup.line), lookup.socket);
            let outcome = self.cx.decide((&line, socket), &mut question, &mut home);
            if let Outcome::Wait(reason) = outcome {
                let key = self.cx.parked_key(&question, reason);
                self.cx.parking.waits_on(place, reason, key);
            }
            if let Some(deadline) = home.deadline(since) {
                self.cx.parking.hasten(place, deadline);
            }
            if let Some(lookup) = self.cx.parking.lookup_mut(place) {
                (lookup.line, lookup.question, lookup.home) = (line, question, home);
            }
            if !matches!(outcome, Outcome::Wait(_))
                && let Some(parked) = self.cx.parking.remove(place)
            {
                self.answer_parked(place, parked, &outcome);
            }
        }
    }

    fn answer_parked(&mut self, place: ParkedId, parked: Parked<Waiting>, outcome: &Outcome) {
        let Parked {
            reason,
            since,
            lookup,
            ..
        } = parked;
        self.cx.stats.waited(reason, self.cx.now.since(since));
        let Waiting {
            id,
            socket,
            line,
            question,
            add_hash,
            about,
            ..
        } = lookup;
        let mut out = Secret::default();
        let mut cancel = None;
        match *outcome {
            Outcome::Backend(slot) => {
                let cx = &mut self.cx;
                let answer = cx.write(&line, &question, slot, add_hash, socket, &mut out, || about);
                if answer != Answer::Here {
                    cancel = to_cancel(socket, &question, &line);
                }
            }
            Outcome::Refuse(_) | Outcome::NotHome(_) => {
                self.cx.refuse(outcome, &question, &about);
                write_failure(&line, &mut out);
                cancel = to_cancel(socket, &question, &line);
            }
            Outcome::Wait(_) => unreachable!("only answered lookups come here"),
        }
        self.deliver(id, place, out, cancel);
    }

    /// Sends a late answer, and lets the connection go on with whatever it has.
    fn deliver(&mut self, id: ConnId, place: ParkedId, out: Secret, cancel: Option<u32>) {
        let conn = self.conns.get_mut(id.key as usize);
        let Some(conn) = conn.filter(|conn| conn.serial == id.serial) else {
            return;
        };
        conn.unpark(place);
        conn.cancels.extend(cancel);
        self.io.send(conn.client, out);
        send_cancels(conn, &mut *self.io);
        self.go_on(id, Next::Open);
    }

    /// Answers lookups whose deadline has come with a temporary failure, `most` at most.
    pub(super) fn fail_expired(&mut self, most: usize) {
        for _ in 0..most {
            let Some((place, parked)) = self.cx.parking.pop_expired(self.cx.now) else {
                return;
            };
            let mut out = Secret::default();
            let Waiting {
                id,
                socket,
                question,
                line,
                home,
                about,
                ..
            } = &parked.lookup;
            if let Home::Missing(failure) = home {
                self.cx.report_home(failure, &question.tag, about);
                write_wrong_password(line, &about.user, &mut out);
            } else {
                let waited = self.cx.now.since(parked.since);
                self.cx.stats.timed_out[parked.reason.index()] += 1;
                self.cx.stats.waited(parked.reason, waited);
                self.cx.report_timeout(&parked);
                write_failure(line, &mut out);
            }
            self.deliver(*id, place, out, to_cancel(*socket, question, line));
        }
    }
}

impl Waiting {
    /// What is being looked up.
    pub(super) fn question(&self) -> &Question {
        &self.question
    }
}
