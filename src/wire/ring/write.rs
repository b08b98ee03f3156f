//! Commands to lines, in the form that a peer's version understands.

use std::net::IpAddr;

use thiserror::Error;

use super::query::push_text;
use super::{
    ALONE_FIELD, Broadcast, CONSISTENT_HASHING, Command, Drain, HOMING_FIELD, HandUser, HandUsers,
    Host, JOINING_FIELD, JoinKind, Load, MAJOR, MAX_LINE, MINOR_OPTIONS, MINOR_STATE, MINOR_TAGS,
    MINOR_USER_TIME, MemberId, Moved, Origin, PROTOCOL, RECALLS_FIELD, RingLevel, STALLED_FIELD,
    Settings, Sync, TLS_FIELD, UPGRADED_FIELD,
};
use crate::identity::BackendId;
use crate::ip_text::{Quad, ip_text};
use crate::line::{push_field, push_number};

/// The two versions that the form of a line depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Versions {
    /// Minor version of the proxy at the other end; 0 before its VERSION.
    pub peer: u32,
    /// Lowest minor version in the ring.
    pub ring: u32,
    /// Level of Homing's extensions that the proxy at the other end knows.
    pub level: RingLevel,
}

/// The line would be longer than a proxy reads. Nothing was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("the line would be longer than {MAX_LINE} bytes")]
pub struct DoesNotFit;

impl Command<'_> {
    /// The lowest minor version of a peer that understands the command at all. Others are not sent
    /// it.
    pub fn min_minor(&self) -> u32 {
        match self {
            Command::DirectorRemove(_) => 2,
            Command::Quit(_) => 3,
            Command::Broadcast(_, Broadcast::UserKick(_) | Broadcast::UserKickHash { .. }) => 4,
            Command::Options => MINOR_OPTIONS,
            Command::Broadcast(_, Broadcast::UserKickAlt { .. }) => 8,
            _ => 0,
        }
    }

    /// The lowest level of Homing's extensions that a peer must have announced.
    pub fn min_level(&self) -> RingLevel {
        match self {
            Command::HandUsers(_)
            | Command::Users(_)
            | Command::Ask { .. }
            | Command::Broadcast(_, Broadcast::RingOpen(_))
            | Command::BackendGone { .. }
            | Command::Joined { .. }
            | Command::Ordered { .. }
            | Command::Drain(_)
            | Command::Settings(_)
            | Command::Peek { .. }
            | Command::Unplaced { .. }
            | Command::Quiet { .. }
            | Command::NotAsked { .. }
            | Command::Moved(_)
            | Command::Roll(_)
            | Command::Via(_)
            | Command::Query(_)
            | Command::Answer(_)
            | Command::Keepalive
            | Command::AskFirst
            | Command::MayMove(_)
            | Command::Evacuation(_)
            | Command::Pace(_)
            | Command::Record(_)
            | Command::Homes(_)
            | Command::Login(_)
            | Command::Rules(_)
            | Command::Locate(_)
            | Command::Voters(_)
            | Command::Ballot(_)
            | Command::Home(_)
            | Command::HomeSums(_) => RingLevel::HOMING,
            Command::Goodbye(_) | Command::MayLeave(_) => RingLevel::V21,
            _ => RingLevel::Dovecot,
        }
    }

    /// Appends the line with its LF. The text of a QUIT is shortened where it must be.
    ///
    /// # Errors
    /// Long names of users, backends or tags may not fit; `out` is then as it was.
    pub fn write(&self, versions: Versions, out: &mut Vec<u8>) -> Result<(), DoesNotFit> {
        let start = out.len();
        self.push(versions, out);
        if out.len() - start > MAX_LINE {
            out.truncate(start);
            return Err(DoesNotFit);
        }
        out.push(b'\n');
        Ok(())
    }

    fn push(&self, versions: Versions, out: &mut Vec<u8>) {
        let start = out.len();
        match self {
            Command::Version {
                minor,
                homing,
                tls,
                joining,
                recalls,
                alone,
            } => {
                let fields = [
                    tls.then_some(TLS_FIELD),
                    joining.map(|_| JOINING_FIELD),
                    recalls.then_some(RECALLS_FIELD),
                    alone.then_some(ALONE_FIELD),
                    (*joining == Some(JoinKind::Upgraded)).then_some(UPGRADED_FIELD),
                    (*joining == Some(JoinKind::Stalled)).then_some(STALLED_FIELD),
                ];
                push_version(*minor, *homing, out);
                for field in fields.into_iter().flatten() {
                    raw(field, out);
                }
            }
            Command::Me { id, time } => {
                named(b"ME", *id, out);
                time.iter().for_each(|time| push_field(*time, out));
            }
            Command::Options => {
                word(b"OPTIONS", out);
                raw(CONSISTENT_HASHING, out);
            }
            Command::HostHandStart(flag) => flagged(b"HOST-HAND-START", *flag, out),
            Command::HostHandEnd(flag) => flagged(b"HOST-HAND-END", *flag, out),
            Command::HandHost(host) => {
                word(b"HOST", out);
                push_hand_host(host, versions.peer, out);
                push_stamps(host, start, versions, out);
            }
            Command::HandUser(user) => push_hand_user(user, versions.peer, out),
            Command::HandUsers(users) => push_users(b"UU", users, out),
            Command::Users(users) => push_users(b"USERS", users, out),
            Command::Done => word(b"DONE", out),
            Command::Ask { hash, tag } => push_question(b"ASK", *hash, tag, out),
            Command::Peek { hash, tag } => push_question(b"PEEK", *hash, tag, out),
            Command::Unplaced { hash, backend } => {
                word(b"UNPLACED", out);
                push_field(hash.get(), out);
                address(backend.wire_form(), out);
            }
            Command::Ping(load) => push_load(b"PING", *load, out),
            Command::Pong(load) => push_load(b"PONG", *load, out),
            Command::Settings(settings) => push_settings(settings, out),
            Command::BackendGone { backend, when } => {
                word(b"HOST-GONE", out);
                address(backend.wire_form(), out);
                push_field(*when, out);
            }
            Command::Connect(id) => named(b"CONNECT", *id, out),
            Command::Quit(text) => push_quit(text, out),
            Command::Director(id) => named(b"DIRECTOR", *id, out),
            Command::Name(name) => {
                word(b"NAME", out);
                raw(name.written().as_bytes(), out);
            }
            Command::Joined { proxy, number } => {
                named(b"JOINED", *proxy, out);
                push_field(*number, out);
            }
            Command::Ordered {
                proxy,
                number,
                text,
                invocation,
            } => {
                named(b"ORDERED", *proxy, out);
                push_field(*number, out);
                push_text(text, out);
                if let Some(invocation) = invocation {
                    push_text(invocation.to_string().as_bytes(), out);
                }
            }
            Command::Drain(drain) => push_drain(drain, out),
            Command::Quiet {
                proxy,
                number,
                test,
                users,
            } => push_quiet(*proxy, *number, *test, users, out),
            Command::NotAsked { proxy, number, by } => push_not_asked(*proxy, *number, *by, out),
            Command::Moved(moved) => push_moved(moved, out),
            Command::Roll(call) => call.push(out),
            Command::Process(token) => {
                word(b"PROCESS", out);
                token.push(out);
            }
            Command::Voters(voters) => {
                word(b"VOTERS", out);
                voters.push(out);
            }
            Command::Ballot(ballot) => ballot.push(out),
            Command::Via(segment) => segment.push(out),
            Command::Query(query) => query.push(out),
            Command::Answer(part) => part.push(out),
            Command::Goodbye(next_call) => {
                word(b"GOODBYE", out);
                push_field(*next_call, out);
            }
            Command::Keepalive => word(b"KEEPALIVE", out),
            Command::AskFirst => word(b"ASK-FIRST", out),
            Command::MayMove(question) => question.push(out),
            Command::MayLeave(question) => question.push(out),
            Command::Evacuation(line) => line.push(out),
            Command::Pace(question) => question.push(out),
            Command::Record(line) => line.push(out),
            Command::Homes(round) => round.push(versions.level, out),
            Command::Home(line) => line.push(out),
            Command::HomeSums(sums) => sums.push(out),
            Command::Login(line) => line.push(out),
            Command::Rules(line) => line.push(out),
            Command::Locate(poll) => poll.push(out),
            Command::DirectorRemove(id) => named(b"DIRECTOR-REMOVE", *id, out),
            Command::Sync(sync) => push_sync(sync, versions.peer, out),
            Command::User {
                hash,
                backend,
                time,
            } => push_user(*hash, *backend, *time, versions, out),
            Command::UserKilled(hash) => {
                word(b"USER-KILLED", out);
                push_field(hash.get(), out);
            }
            Command::Broadcast(origin, broadcast) => {
                broadcast.push(*origin, versions.ring, out);
                broadcast.push_stamps(start, versions, out);
            }
        }
    }
}

impl Broadcast<'_> {
    /// Whether the line fits with the longest origin that a proxy may put before it when it
    /// forwards the line. A proxy that issues a command must ask this first: a line that grows too
    /// long on its way costs two other proxies their connection.
    pub fn fits(&self) -> bool {
        let worst = Origin {
            proxy: MemberId::new(IpAddr::from([0xffff; 8]), u16::MAX),
            seq: u32::MAX,
        };
        let mut line = Vec::new();
        self.push(worst, super::MINOR, &mut line);
        line.len() <= MAX_LINE
    }

    /// The fields that only Homing proxies know. The line begins at `start`.
    fn push_stamps(&self, start: usize, versions: Versions, out: &mut Vec<u8>) {
        match self {
            Broadcast::Host(host) => push_stamps(host, start, versions, out),
            Broadcast::UserMove {
                stamp: Some(stamp), ..
            } if versions.level >= RingLevel::HOMING => push_field(*stamp, out),
            _ => {}
        }
    }

    fn push(&self, origin: Origin, ring_minor: u32, out: &mut Vec<u8>) {
        let begin = |name: &[u8], out: &mut Vec<u8>| {
            named(name, origin.proxy, out);
            push_field(origin.seq, out);
        };
        let user_at = |name: &[u8], hash: &super::Hash, host: &BackendId, out: &mut Vec<u8>| {
            begin(name, out);
            push_field(hash.get(), out);
            address(host.wire_form(), out);
        };
        match self {
            Broadcast::UserWeak { hash, backend } => user_at(b"USER-WEAK", hash, backend, out),
            // A proxy that knows nothing of tags must not give its users to this backend.
            Broadcast::Host(host) if ring_minor < MINOR_TAGS && !host.tag.is_empty() => {
                begin(b"HOST-REMOVE", out);
                address(host.id.wire_form(), out);
            }
            Broadcast::Host(host) => {
                begin(b"HOST", out);
                push_host(host, ring_minor >= MINOR_STATE, out);
            }
            Broadcast::HostRemove(backend) => {
                begin(b"HOST-REMOVE", out);
                address(backend.wire_form(), out);
            }
            Broadcast::HostFlush(backend) => {
                begin(b"HOST-FLUSH", out);
                address(backend.wire_form(), out);
            }
            Broadcast::UserMove { hash, backend, .. } => user_at(b"USER-MOVE", hash, backend, out),
            Broadcast::UserKick(name) => {
                begin(b"USER-KICK", out);
                push_text(name, out);
            }
            Broadcast::UserKickAlt { field, value } => {
                begin(b"USER-KICK-ALT", out);
                push_text(field, out);
                push_text(value, out);
            }
            Broadcast::UserKickHash { hash, except } => {
                user_at(b"USER-KICK-HASH", hash, except, out)
            }
            Broadcast::UserKilledEverywhere(hash) => {
                begin(b"USER-KILLED-EVERYWHERE", out);
                push_field(hash.get(), out);
            }
            Broadcast::RingOpen(round) => {
                begin(b"RING-OPEN", out);
                push_field(*round, out);
            }
        }
    }
}

/// All fields, or only address and weight. The tag of minor version 6 is always empty here, but its
/// field is written: without it the state would be read as the tag.
fn push_host(host: &Host<'_>, whole: bool, out: &mut Vec<u8>) {
    address(host.id.wire_form(), out);
    push_field(host.weight, out);
    if !whole {
        return;
    }
    push_text(&host.tag, out);
    raw(if host.down { b"D" } else { b"U" }, out);
    push_number(host.changed.min(i64::MAX as u64), out);
    push_text(host.name.as_deref().unwrap_or_default(), out);
}

fn push_version(minor: u32, homing: u32, out: &mut Vec<u8>) {
    word(b"VERSION", out);
    raw(PROTOCOL, out);
    push_field(MAJOR, out);
    push_field(minor, out);
    if homing > 0 {
        raw(HOMING_FIELD, out);
        push_number(homing.into(), out);
    }
}

fn push_moved(moved: &Moved, out: &mut Vec<u8>) {
    word(b"MOVED", out);
    push_field(moved.hash.get(), out);
    address(moved.backend.wire_form(), out);
    push_field(moved.stamp, out);
    push_field(moved.is_held, out);
}

fn push_drain(drain: &Drain, out: &mut Vec<u8>) {
    named(b"DRAIN", drain.proxy, out);
    push_field(drain.number, out);
    address(drain.backend.wire_form(), out);
    push_field(drain.state, out);
    push_field(drain.rate, out);
    // 0: it had none.
    push_field(drain.weight.map_or(0, |it| u64::from(it) + 1), out);
    push_field(drain.begun, out);
    push_field(drain.moved, out);
    if drain.until > 0 || drain.is_paced {
        push_field(drain.until, out);
    }
    if drain.is_paced {
        push_field(drain.is_paced, out);
    }
}

fn push_user(
    hash: super::Hash,
    backend: BackendId,
    time: Option<u64>,
    versions: Versions,
    out: &mut Vec<u8>,
) {
    let time = time.filter(|_| versions.peer >= MINOR_USER_TIME);
    word(b"USER", out);
    push_field(hash.get(), out);
    address(backend.wire_form(), out);
    if let Some(time) = time {
        push_field(time.min(u32::MAX.into()), out);
    }
}

fn push_quiet(
    proxy: MemberId,
    count: u32,
    test: super::QuietTest,
    users: &[super::Hash],
    out: &mut Vec<u8>,
) {
    let fields = test.fields();
    match fields {
        Some(_) => named(b"QUIET-IF", proxy, out),
        None => named(b"QUIET", proxy, out),
    }
    push_field(count, out);
    for field in fields.into_iter().flatten() {
        push_field(field, out);
    }
    for hash in users {
        push_field(hash.get(), out);
    }
}

fn push_question(name: &[u8], hash: super::Hash, tag: &[u8], out: &mut Vec<u8>) {
    word(name, out);
    push_field(hash.get(), out);
    push_text(tag, out);
}

fn push_not_asked(proxy: MemberId, count: u32, by: MemberId, out: &mut Vec<u8>) {
    named(b"NOT-ASKED", proxy, out);
    push_field(count, out);
    address(by.wire_form().ip(), out);
    push_field(by.wire_form().port(), out);
}

fn push_settings(settings: &Settings, out: &mut Vec<u8>) {
    word(b"SETTINGS", out);
    push_field(settings.username_hash, out);
    push_field(settings.user_expire, out);
    let separator = settings.master_user_separator;
    push_field(separator.map_or(0, |byte| 256 + u64::from(byte)), out);
    if settings.standbys != 0 {
        push_field(settings.standbys, out);
    }
}

/// Behind the fields that everybody knows. A line with the longest names has no room for them.
fn push_stamps(host: &Host<'_>, start: usize, versions: Versions, out: &mut Vec<u8>) {
    let whole = versions.ring >= MINOR_TAGS && versions.peer >= MINOR_TAGS;
    let Some(stamps) = host
        .stamps
        .filter(|_| versions.level >= RingLevel::HOMING && whole)
    else {
        return;
    };
    let before = out.len();
    push_field(stamps.ordered.min(i64::MAX as u64), out);
    push_field(stamps.emptied.min(i64::MAX as u64), out);
    if out.len() - start > MAX_LINE {
        out.truncate(before);
    }
}

/// In the block of backends an old peer is told about tags too, and then decides by itself.
fn push_hand_host(host: &Host<'_>, peer_minor: u32, out: &mut Vec<u8>) {
    push_host(host, peer_minor >= MINOR_STATE, out);
    if peer_minor < MINOR_STATE && !host.tag.is_empty() {
        push_text(&host.tag, out);
    }
}

fn push_users(name: &[u8], users: &HandUsers<'_>, out: &mut Vec<u8>) {
    word(name, out);
    address(users.backend.wire_form(), out);
    push_field(users.since, out);
    raw(users.packed(), out);
}

fn push_hand_user(user: &HandUser, peer_minor: u32, out: &mut Vec<u8>) {
    word(
        if peer_minor >= MINOR_USER_TIME {
            b"U"
        } else {
            b"USER"
        },
        out,
    );
    push_field(user.hash.get(), out);
    address(user.backend.wire_form(), out);
    push_field(user.time, out);
    if user.weak {
        raw(b"w", out);
    }
}

fn push_load(name: &[u8], load: Option<Load>, out: &mut Vec<u8>) {
    word(name, out);
    if let Some(load) = load {
        push_field(load.time, out);
        push_field(load.waiting, out);
    }
}

fn push_sync(sync: &Sync, peer_minor: u32, out: &mut Vec<u8>) {
    named(b"SYNC", sync.proxy, out);
    push_field(sync.seq, out);
    if sync.minor > 0 && peer_minor > 0 {
        push_field(sync.minor, out);
        push_field(sync.time.unwrap_or(0), out);
        push_field(sync.hosts_hash, out);
    }
}

/// The text as it is, but for bytes that would end the line or that a log would choke on.
fn push_quit(text: &[u8], out: &mut Vec<u8>) {
    word(b"QUIT\t", out);
    let room = MAX_LINE - b"QUIT\t".len();
    let clean = |&byte: &u8| if byte < b' ' { b' ' } else { byte };
    out.extend(text.iter().take(room).map(clean));
}

fn word(name: &[u8], out: &mut Vec<u8>) {
    out.extend_from_slice(name);
}

fn named(name: &[u8], id: MemberId, out: &mut Vec<u8>) {
    word(name, out);
    address(id.wire_form().ip(), out);
    push_field(id.wire_form().port(), out);
}

fn flagged(name: &[u8], flag: bool, out: &mut Vec<u8>) {
    word(name, out);
    push_field(flag, out);
}

fn raw(field: &[u8], out: &mut Vec<u8>) {
    out.push(b'\t');
    out.extend_from_slice(field);
}

fn address(ip: IpAddr, out: &mut Vec<u8>) {
    out.push(b'\t');
    match ip {
        // Every USER line has one; no text is made for it.
        IpAddr::V4(v4) => out.extend_from_slice(Quad::new(v4).as_str().as_bytes()),
        IpAddr::V6(_) => out.extend_from_slice(ip_text(ip).as_bytes()),
    }
}
