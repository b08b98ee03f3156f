//! What happened in the ring, for the log.

use std::fmt;
use std::net::IpAddr;
use std::num::NonZeroU32;

use super::command::Staying;
use super::locator_events::LocatorEvent;
use super::notice::Notice;
use super::record_events::{HomesEvent, TagEvent};
use crate::placement_rules::RulesEvent;
use crate::words::{Utc, counted};
use crate::{Mono, UserHash, Wall};
use homing_wire::audit::AuditEntry;
use homing_wire::identity::BackendId;
use homing_wire::name_text::host_text;
use homing_wire::ring::MemberId;

/// How much an operator should mind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// Only while looking for something.
    Debug,
    /// The course of things.
    Info,
    /// Something that should not be so, and from which the ring recovers.
    Warning,
    /// Something that must be mended.
    Error,
}

/// Something worth a line in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A neighbour was found.
    Left(MemberId),
    /// A neighbour was found.
    Right(MemberId),
    /// A connection was closed by us.
    Closed {
        /// Who was at the other end; `None`: it never said.
        proxy: Option<MemberId>,
        /// Where the connection came from, or was dialled.
        address: IpAddr,
        /// Why the connection was closed.
        why: String,
        /// Our neighbours did as they should, or it was they who are at fault.
        level: Level,
    },
    /// A connection ended at the other end.
    Lost {
        /// Who was at the other end.
        proxy: Option<MemberId>,
        /// Where the connection came from, or was dialled.
        address: IpAddr,
        /// The peer was our left or right neighbour.
        neighbour: bool,
    },
    /// A peer says why it closes.
    Quit(Option<MemberId>, String),
    /// A proxy could not be connected to.
    Unreachable(MemberId),
    /// A connection was refused before a byte was read.
    Refused(IpAddr, &'static str),
    /// All proxies agree; nanoseconds since the round began.
    Synced(u64),
    /// The proxies may disagree on the backends.
    NotSynced,
    /// Nobody else can be reached, or nobody wants us: this one ended the connection before it said a word.
    Alone(Option<MemberId>),
    /// Two proxies had placed a user differently.
    TwoBackends {
        /// The user.
        hash: UserHash,
        /// The user's backend at the other proxy.
        theirs: BackendId,
        /// The user's backend now.
        winner: BackendId,
    },
    /// A proxy's backends are others than ours, twice the same: all are told about again.
    Repair(MemberId),
    /// A change of the list of proxies.
    Member(MemberId, bool),
    /// An operator's command was carried out.
    Ordered(Change),
    /// An operator has given another proxy a command: who and what.
    Audit(MemberId, Box<AuditEntry>),
    /// A line of a peer could not be followed.
    Ignored(String),
    /// The ring has come together without anybody who knows better: it is told about this many backends as they
    /// were saved.
    Recalled(usize),
    /// The saved state of this many backends seems later than the ring's. It is dropped, because the clocks differ.
    NotRecalled(usize),
    /// A move took longer than 30 s.
    MoveTimedOut(UserHash, String),
    /// A bulk reset has ended: users moved, backends, nanoseconds.
    ResetOver(u64, usize, u64),
    /// A command has ended that an upgrade had set aside, perhaps without its operator: which one, and why it has failed.
    Unattended(String, Option<String>),
    /// A drain is over, no user is left: users moved, seconds.
    DrainOver(BackendId, u64, u64),
    /// A drain has ended early, since its backend has gone or has a weight again: users moved.
    DrainEnded(BackendId, u64),
    /// A flush or drain has left a user where it is. True: it tries again later.
    Stays(Box<Staying>, bool),
    /// A flush or drain has left this many users on a backend, because not all proxies have answered for them.
    TasksUnknown(BackendId, usize),
    /// PONG took long, in nanoseconds.
    SlowPong(MemberId, u64),
    /// A peer's clock is elsewhere, by this many seconds.
    Clock(MemberId, u64),
    /// A peer has other `standby` settings.
    OtherStandby(MemberId),
    /// Placement rules differ, or no longer do.
    Rules(Box<RulesEvent>),
    /// From now on its times are corrected; this many seconds ahead.
    Corrected(MemberId, i64),
    /// A stall, a lease or a tunnel.
    Notice(Notice),
    /// Suspensions and user maps.
    Homes(HomesEvent),
    /// About the tag with this name, which has a standby.
    Tag(String, TagEvent),
    /// The address of a named backend.
    Locator(LocatorEvent),
}

/// The source of a command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Asker {
    /// An operator, by whatever tool.
    #[default]
    Operator,
    /// The health of backends.
    Health,
}

impl fmt::Display for Asker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Asker::Operator => "an operator",
            Asker::Health => "health",
        })
    }
}

/// What an operator has changed, or health.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// A proxy is added to the ring.
    Added(MemberId),
    /// A proxy is removed from the ring.
    Removed(MemberId),
    /// A backend has another weight, or the same once more.
    Weight {
        /// The backend.
        backend: BackendId,
        /// The backend's weight before, or what a new one would have had.
        from: u32,
        /// The backend's weight now.
        to: u32,
        /// The source of the command.
        by: Asker,
    },
    /// A backend is put into service, or taken out.
    UpDown {
        /// The backend.
        backend: BackendId,
        /// The backend is down now.
        down: bool,
        /// The backend's weight.
        weight: u32,
        /// When that changed before; 0: never.
        since: Wall,
        /// The source of the command.
        by: Asker,
    },
    /// A backend is being drained, or at another rate: users a second.
    Drains {
        /// The backend.
        backend: BackendId,
        /// Users a second.
        rate: NonZeroU32,
    },
    /// A drain was ended by an operator.
    DrainCancelled {
        /// The backend.
        backend: BackendId,
        /// The weight that it has again; `None`: it stays without.
        weight: Option<u32>,
    },
    /// The users of all backends are forgotten; this many.
    AllForgotten(u64),
}

impl Change {
    fn level(self) -> Level {
        match self {
            Change::Added(_)
            | Change::Removed(_)
            | Change::Weight { .. }
            | Change::UpDown { .. }
            | Change::Drains { .. }
            | Change::DrainCancelled { .. } => Level::Info,
            Change::AllForgotten(_) => Level::Warning,
        }
    }

    fn cause(self) -> &'static str {
        match self {
            Change::Added(_) | Change::Removed(_) => "directors",
            Change::Weight { .. } => "vhosts",
            Change::UpDown { .. } => "updown",
            Change::Drains { .. } | Change::DrainCancelled { .. } => "drain",
            Change::AllForgotten(_) => "forgotten",
        }
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Change::Added(id) => write!(f, "an operator adds proxy {id} to the ring"),
            Change::Removed(id) => {
                write!(f, "an operator removes proxy {id} from the ring")
            }
            Change::Weight {
                backend,
                from,
                to,
                by,
            } => write!(
                f,
                "{by} changes the weight of backend {backend} from {from} to {to}"
            ),
            Change::UpDown {
                backend,
                down,
                weight,
                since,
                by,
            } => write!(
                f,
                "{by} takes backend {backend} {} (weight {weight}{})",
                if down { "down" } else { "up" },
                before(since)
            ),
            Change::Drains { backend, rate } => write!(
                f,
                "an operator drains backend {backend}: {rate} a second",
                rate = counted(rate, "user")
            ),
            Change::DrainCancelled { backend, weight } => write!(
                f,
                "an operator ends the drain of backend {backend} (weight {})",
                weight.unwrap_or(0)
            ),
            Change::AllForgotten(users) => write!(
                f,
                "an operator had all {users} users of all backends forgotten: the same users may now \
                 get sessions on two backends"
            ),
        }
    }
}

impl Event {
    /// How much the event matters.
    pub fn level(&self) -> Level {
        match self {
            Event::Left(_)
            | Event::Right(_)
            | Event::Synced(_)
            | Event::NotSynced
            | Event::Recalled(_)
            | Event::ResetOver(..)
            | Event::DrainOver(..)
            | Event::Member(..) => Level::Info,
            Event::Quit(..) | Event::Audit(..) => Level::Info,
            Event::Unattended(_, None) => Level::Info,
            Event::Unattended(..) => Level::Error,
            Event::Ordered(change) => change.level(),
            Event::Homes(event) => event.level(),
            Event::Notice(Notice::CaughtUp | Notice::LeaseGranted | Notice::PromiseHolds) => {
                Level::Info
            }
            Event::Notice(Notice::NoVote(_)) | Event::NotRecalled(_) => Level::Warning,
            Event::Notice(Notice::Excluded | Notice::Removed(_) | Notice::MutualRemoval(_)) => {
                Level::Error
            }
            Event::Notice(
                Notice::Half(_)
                | Notice::Forced(_)
                | Notice::StaysRemoved(_)
                | Notice::ProxyLost(_)
                | Notice::SessionsRemain,
            ) => Level::Warning,
            Event::Notice(
                Notice::DirectorHasNoLease(_)
                | Notice::PartnerIsBack(_)
                | Notice::PartnerStopped(_),
            ) => Level::Info,
            Event::Notice(Notice::NotExcluded) => Level::Info,
            Event::Notice(Notice::PromiseVoid(_)) => Level::Error,
            Event::Notice(Notice::LeaseExpired | Notice::CannotFence) => Level::Error,
            Event::Notice(
                Notice::Stalled(_) | Notice::TableStalled(_) | Notice::Unfenced | Notice::Tunnel(_),
            ) => Level::Warning,
            Event::Tag(_, event) => event.level(),
            Event::Locator(event) => event.level(),
            Event::Closed { level, .. } => *level,
            Event::Lost { neighbour, .. } => {
                if *neighbour {
                    Level::Warning
                } else {
                    Level::Info
                }
            }
            Event::TwoBackends { .. } | Event::Repair(_) | Event::OtherStandby(_) => Level::Error,
            Event::Rules(event) => match **event {
                RulesEvent::Differs(_) => Level::Error,
                RulesEvent::Waits(_) => Level::Warning,
                RulesEvent::Serves => Level::Info,
            },
            Event::Unreachable(_)
            | Event::Refused(..)
            | Event::Alone(_)
            | Event::Ignored(_)
            | Event::MoveTimedOut(..)
            | Event::DrainEnded(..)
            | Event::Stays(..)
            | Event::TasksUnknown(..)
            | Event::SlowPong(..)
            | Event::Clock(..)
            | Event::Corrected(..) => Level::Warning,
        }
    }

    /// A word for each kind, so that a flood of one does not hide another.
    pub fn cause(&self) -> &'static str {
        match self {
            Event::Left(_) | Event::Right(_) => "neighbour",
            Event::Closed { .. } => "closed",
            Event::Lost { .. } => "lost",
            Event::Quit(..) => "quit",
            Event::Unreachable(_) => "unreachable",
            Event::Refused(..) => "refused",
            Event::Synced(_) | Event::NotSynced => "sync",
            Event::Alone(_) => "alone",
            Event::Recalled(_) | Event::NotRecalled(_) => "recalled",
            Event::TwoBackends { .. } => "two backends",
            Event::Repair(_) => "repair",
            Event::Member(..) => "member",
            Event::Ordered(change) => change.cause(),
            Event::Notice(Notice::Stalled(_) | Notice::TableStalled(_) | Notice::CaughtUp) => {
                "stall"
            }
            Event::Notice(Notice::Tunnel(_)) => "tunnel",
            Event::Notice(
                Notice::Excluded
                | Notice::NotExcluded
                | Notice::Removed(_)
                | Notice::MutualRemoval(_),
            ) => "excluded",
            Event::Notice(Notice::Forced(_) | Notice::StaysRemoved(_)) => "directors",
            Event::Notice(Notice::ProxyLost(_) | Notice::SessionsRemain) => "stays",
            Event::Notice(_) => "fencing",
            Event::Homes(_) => "homes",
            Event::Audit(..) => "order",
            Event::Ignored(_) => "ignored",
            Event::MoveTimedOut(..) => "move",
            Event::Stays(..) | Event::TasksUnknown(..) => "stays",
            Event::ResetOver(..) => "reset",
            Event::Unattended(..) => "graceful",
            Event::DrainOver(..) | Event::DrainEnded(..) => "drain",
            Event::SlowPong(..) => "pong",
            Event::Clock(..) | Event::Corrected(..) => "clock",
            Event::Rules(event) => event.cause(),
            Event::OtherStandby(_) | Event::Tag(..) => "standby",
            Event::Locator(_) => "locator",
        }
    }
}

fn whom(proxy: Option<MemberId>, address: IpAddr) -> String {
    proxy.map_or_else(|| host_text(address), |proxy| proxy.to_string())
}

/// `refuses`: who ends our connections at once.
fn alone(refuses: Option<MemberId>) -> String {
    match refuses {
        None => "no other proxy can be reached: serving alone".to_owned(),
        Some(id) => format!(
            "serving alone: proxy {id} ends our connections at once. Is this proxy's address in its \
             setting proxies?"
        ),
    }
}

/// How a flush ended, and how long it took, in nanoseconds.
fn moved(users: u64, backends: usize, took: u64) -> String {
    let (users, backends) = (counted(users, "user"), counted(backends, "backend"));
    format!("moved {users} of {backends} in {} ms", milliseconds(took))
}

/// When a state was changed before, if ever.
fn before(since: Wall) -> String {
    match since.0 {
        0 => String::new(),
        seconds => format!(", last changed at {}", Utc(seconds)),
    }
}

/// How a drain ended; `seconds`: nobody is left, after so long.
fn drained(backend: BackendId, users: u64, seconds: Option<u64>) -> String {
    match seconds {
        Some(seconds) => {
            let users = counted(users, "user");
            format!("backend {backend} is drained: {users} moved in {seconds} s")
        }
        None => format!(
            "the drain of backend {backend} ends early, since it was removed or has a weight again; \
             {users} moved",
            users = counted(users, "user")
        ),
    }
}

fn placed_twice(hash: UserHash, theirs: BackendId, winner: BackendId) -> String {
    format!(
        "user hash {} was placed by two proxies on different hosts: one said {theirs}; it is now on {winner}",
        hash.0
    )
}

fn differs(id: MemberId, by: u64) -> String {
    format!("proxy {id}: its clock differs by {by} s")
}

fn corrected(id: MemberId, ahead: i64) -> String {
    let side = if ahead > 0 { "ahead of" } else { "behind" };
    format!(
        "proxy {id}: its clock is {} s {side} ours; its timestamps are adjusted for that. Correct the \
         wrong clock (chronyc makestep)",
        ahead.unsigned_abs()
    )
}

fn milliseconds(nanos: u64) -> u64 {
    nanos / (Mono::SECOND / 1000)
}

impl HomesEvent {
    fn level(&self) -> Level {
        match self {
            HomesEvent::MapsDiffer(_)
            | HomesEvent::DisputeIsOpen(_)
            | HomesEvent::Unsupported(_) => Level::Warning,
            _ => Level::Info,
        }
    }
}

impl TagEvent {
    fn level(&self) -> Level {
        match self {
            TagEvent::PrimariesServe | TagEvent::Switched | TagEvent::Promoting(_) => Level::Info,
            TagEvent::FailedOver(_) => Level::Warning,
            TagEvent::CannotFailOver(_) | TagEvent::PromotionFailed(_) => Level::Error,
        }
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Event::Left(id) => write!(f, "proxy {id} is our left"),
            Event::Right(id) => write!(f, "proxy {id} is our right"),
            Event::Closed {
                proxy,
                address,
                why,
                ..
            } => write!(f, "proxy {}: closed: {why}", whom(*proxy, *address)),
            Event::Lost { proxy, address, .. } => {
                write!(f, "proxy {}: connection lost", whom(*proxy, *address))
            }
            Event::Quit(Some(id), text) => write!(f, "proxy {id} quits: {text}"),
            Event::Quit(None, text) => {
                write!(f, "a proxy quits before it has identified itself: {text}")
            }
            Event::Unreachable(id) => write!(f, "proxy {id}: cannot connect"),
            Event::Refused(ip, why) => {
                write!(f, "connection from {} rejected: {why}", host_text(*ip))
            }
            Event::Synced(nanos) => write!(f, "ring is synced ({} ms)", milliseconds(*nanos)),
            Event::NotSynced => f.write_str("ring is not synced"),
            Event::NotRecalled(count) => write!(
                f,
                "backends that are not as they were saved: {count}; they stay as the ring has them, because the \
                 proxies' clocks differ or have differed. Correct the clocks, and check `homing backend list`"
            ),
            Event::Recalled(count) => write!(
                f,
                "backends that are not as they were saved: {count}; the ring is told what they were"
            ),
            Event::Alone(refuses) => f.write_str(&alone(*refuses)),
            Event::TwoBackends {
                hash,
                theirs,
                winner,
            } => f.write_str(&placed_twice(*hash, *theirs, *winner)),
            Event::Repair(id) => write!(
                f,
                "proxy {id} has other backends: telling all of ours again"
            ),
            Event::Member(id, true) => write!(f, "proxy {id} added to the ring"),
            Event::Member(id, false) => write!(f, "proxy {id} removed from the ring"),
            Event::Ordered(change) => change.fmt(f),
            Event::Notice(notice) => notice.fmt(f),
            Event::Homes(event) => event.fmt(f),
            Event::Tag(tag, event) => write!(f, "tag {tag}: {event}"),
            Event::Locator(event) => event.fmt(f),
            Event::Audit(id, entry) => {
                write!(f, "at proxy {id}: admin client {entry}")
            }
            Event::Ignored(what) => f.write_str(what),
            Event::MoveTimedOut(hash, state) => write!(
                f,
                "move of user hash {} took too long, in state {state}",
                hash.0
            ),
            Event::ResetOver(users, hosts, took) => f.write_str(&moved(*users, *hosts, *took)),
            Event::Unattended(what, why) => f.write_str(&unattended(what, why.as_deref())),
            Event::DrainOver(ip, users, took) => f.write_str(&drained(*ip, *users, Some(*took))),
            Event::DrainEnded(ip, users) => f.write_str(&drained(*ip, *users, None)),
            Event::TasksUnknown(ip, users) => f.write_str(&tasks_unknown(*ip, *users)),
            Event::Stays(who, false) => who.fmt(f),
            Event::Stays(who, true) => write!(f, "{who}; the drain tries again later"),
            Event::SlowPong(id, nanos) => {
                write!(f, "proxy {id}: PONG took {} ms", milliseconds(*nanos))
            }
            Event::Clock(id, by) => f.write_str(&differs(*id, *by)),
            Event::OtherStandby(id) => write!(
                f,
                "proxy {id}: the standby of a [[tag]] differs: users are sent to a standby that should have none"
            ),
            Event::Rules(event) => event.fmt(f),
            Event::Corrected(id, ahead) => f.write_str(&corrected(*id, *ahead)),
        }
    }
}

fn tasks_unknown(backend: BackendId, users: usize) -> String {
    format!(
        "backend {backend} keeps {users} of its users: not all proxies have said whether a delivery or command is under way; \
         check `homing proxy list`"
    )
}

fn unattended(what: &str, failure: Option<&str>) -> String {
    format!("{what}: {}", failure.unwrap_or("done"))
}
