//! The proxy ring's wire format, protocol 1.9 (docs/protocol/ring.md and docs/protocol/ring-extensions.md).
//!
//! A line is read in two steps where it carries an origin: [`parse`] gives the [`Origin`] first, and
//! [`Received::broadcast`] reads the rest, because a duplicate is dropped before its fields are looked
//! at. [`Command::write`] is the other direction; it never makes a line that a proxy would
//! refuse. The machine that speaks it is `core::ring`.

use std::borrow::Cow;
use std::num::NonZeroU32;

use crate::audit::Invocation;
use crate::dns_name::DnsName;
use crate::identity::BackendId;

pub use crate::identity::MemberId;

mod dense;
mod error;
mod evacuation;
mod fields;
mod home_records;
mod homes;
mod level;
mod locate;
mod login_news;
mod may_leave;
mod may_move;
mod pace;
mod parse;
mod query;
mod quiet;
mod roll_call;
mod rules;
mod stage;
mod tunnel;
mod usual;
mod voters;
mod write;

pub use dense::{HandUsers, MAX_AGE};
pub use error::{RingError, Verdict};
pub use evacuation::{EvacuationLine, MoveRequest};
pub use home_records::{HomeLine, HomeSums, MAX_HOME_TAG, SUMS_PER_LINE, SumsOf};
pub use homes::{
    AliasComparison, AskedName, HomeQuestion, HomesRound, MAX_RECORD_KEY, Objection,
    ROOM_FOR_ALIASES, ROOM_FOR_QUESTIONS, RecordLine,
};
pub use level::RingLevel;
pub use locate::{LocatePoll, LocateVotes};
pub use login_news::{LoginLine, LoginNews, MAX_ACCOUNT, NewsKind, WrongPassword};
pub use may_leave::{Closure, MAX_MAY_LEAVE, MayLeave};
pub use may_move::{MAX_MAY_MOVE, MayMove, Task};
pub use pace::{PaceFlags, PaceQuestion};
pub use parse::{Line, Received, parse};
pub use query::{AnswerPart, Query, QueryId};
pub use quiet::QuietTest;
pub use roll_call::{
    Attendance, Fingerprint, MAX_IDLE_SECONDS, MAX_ROLL_PROXIES, MAX_ROLL_USERS, Remark, RollCall,
    RollEntry, RollFlags,
};
pub use rules::{PlacementRule, RulesLine, Stance};
pub use stage::{Context, Role, Stage};
pub use tunnel::{Segment, SegmentContent};
pub use voters::{
    Ballot, BallotNumber, BallotPhase, MAX_VOTERS, ProcessToken, Proposal, SavedVotes, Seat, Voters,
};
pub use write::{DoesNotFit, Versions};

/// Name in VERSION lines.
pub const PROTOCOL: &[u8] = b"director";
/// Major version of the protocol.
pub const MAJOR: u32 = 1;
/// Minor version that this codec speaks.
pub const MINOR: u32 = 9;
/// Longest line without its LF. With it, 1024 bytes are the input buffer of a Dovecot director.
pub const MAX_LINE: usize = 1023;
/// Most virtual nodes of a backend that a HOST line may ask for. Dovecot takes any number and builds
/// its hash ring at once; its administrators can set 1000.
pub const MAX_WEIGHT: u32 = 1_000_000;
/// Most users of a [`Command::Quiet`]: with the longest address and hashes the line still fits.
pub const MAX_QUIET: usize = 80;
/// What a dialler writes in place of VERSION when the other side has offered TLS. It is answered with
/// the same line, behind whatever was written before; from then on both sides begin again, inside TLS.
pub const START_TLS: &[u8] = b"STARTTLS\n";
/// What OPTIONS must contain.
const CONSISTENT_HASHING: &[u8] = b"consistent-hashing";
/// What the field of VERSION begins with that tells a Homing proxy.
const HOMING_FIELD: &[u8] = b"homing=";
/// The field of VERSION that offers TLS.
const TLS_FIELD: &[u8] = b"tls";
/// The field of VERSION by which a proxy says that it was not in a complete ring yet.
const JOINING_FIELD: &[u8] = b"joining";
const RECALLS_FIELD: &[u8] = b"recalls";
const ALONE_FIELD: &[u8] = b"alone";
const UPGRADED_FIELD: &[u8] = b"upgraded";
const STALLED_FIELD: &[u8] = b"stalled";

/// First minor version with OPTIONS: a proxy below it cannot join.
pub const MINOR_OPTIONS: u32 = 5;
/// First minor version whose HOST lines have the state.
pub const MINOR_STATE: u32 = 6;
/// First minor version with tags as they are now.
pub const MINOR_TAGS: u32 = 7;
/// First minor version with `U`, and with a time in USER.
pub const MINOR_USER_TIME: u32 = 9;

/// Who issued a command that travels round the ring, and which of its commands it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin {
    /// Issuer.
    pub proxy: MemberId,
    /// Counts the issuer's commands, from 1.
    pub seq: u32,
}

/// A user hash on the wire. 0 would abort a Dovecot director that reads it.
pub type Hash = NonZeroU32;

/// How a proxy joins its ring. Dovecot's director does not say.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JoinKind {
    /// The ring may stay closed past the proxy. It answers lookups once it has the backends.
    Ordinary,
    /// The proxy has the sessions of the process before, and perhaps its lease.
    Upgraded,
    /// A handshake of the proxy has stalled. It serves nobody until it is in the ring.
    Stalled,
}

impl JoinKind {
    /// Whether such a proxy may hold its DONE back for any time, while the ring stays closed past it.
    pub fn holds_done(self) -> bool {
        self != JoinKind::Upgraded
    }
}

/// One line of the ring protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command<'a> {
    /// First line of both sides; name and major version are checked by the codec.
    Version {
        /// Minor version of the sender.
        minor: u32,
        /// Extensions of Homing that the sender knows, by number; 0: it is another program. Those
        /// ignore the field.
        homing: u32,
        /// The sender takes [`START_TLS`] as the first line of this connection.
        tls: bool,
        /// How the sender joins. `None`: it has been in a complete ring.
        joining: Option<JoinKind>,
        /// The sender serves alone since a while ago, from what it had saved: others may remember later commands.
        recalls: bool,
        /// The sender began alone, has been in no ring since, and does not say `recalls`: it had nothing saved, or its
        /// saved users have expired.
        alone: bool,
    },
    /// Second line of both sides.
    Me {
        /// Who the sender is.
        id: MemberId,
        /// The sender's clock.
        time: Option<u64>,
    },
    /// Handshake: the sender hashes consistently.
    Options,
    /// Begins the block of backends; whether the sender's ring was complete at least once.
    HostHandStart(bool),
    /// Ends the block of backends.
    HostHandEnd(bool),
    /// A backend in the block.
    HandHost(Host<'a>),
    /// `U`, or USER of old peers: a user that the sender knows.
    HandUser(HandUser),
    /// `UU`: users that the sender knows, in the form of Homing proxies.
    HandUsers(HandUsers<'a>),
    /// The handshake is over on the sender's side.
    Done,
    /// `ASK`, from a Homing proxy that has not been told about all users yet: log this one in for me,
    /// under this tag. USER is the answer.
    Ask {
        /// User hash.
        hash: Hash,
        /// Proxy tag; empty for none.
        tag: Cow<'a, [u8]>,
    },
    /// `PEEK`: as `ASK`, for a name that no backend has accepted yet. It enters no user. USER or UNPLACED is the answer.
    Peek {
        /// User hash.
        hash: Hash,
        /// Proxy tag; empty for none.
        tag: Cow<'a, [u8]>,
    },
    /// `UNPLACED`: the ring does not know the user of a `PEEK`.
    Unplaced {
        /// User hash.
        hash: Hash,
        /// The backend that the user would get.
        backend: BackendId,
    },
    /// Asks whether the peer is alive.
    Ping(Option<Load>),
    /// Answers a PING.
    Pong(Option<Load>),
    /// `SETTINGS`: what the sender has of the settings that must be the same everywhere.
    Settings(Settings),
    /// `HOST-GONE`: a backend was removed then. Unlike HOST-REMOVE it does not count against a later command.
    BackendGone {
        /// The backend.
        backend: BackendId,
        /// When the backend was removed.
        when: u64,
    },
    /// Go and connect to this proxy.
    Connect(MemberId),
    /// The sender closes, and why. It is logged; of a refusal the text is also recognised.
    Quit(Cow<'a, [u8]>),
    /// There is such a proxy.
    Director(MemberId),
    /// `NAME`: the DNS name behind a proxy's id. It has no lowest level: only named proxies send it, to each other,
    /// and a dialler does so before it has read the other side's level.
    Name(DnsName),
    /// `JOINED`: a proxy has joined the one that it dialled. The number is its own, another one each time.
    Joined {
        /// The proxy that has joined.
        proxy: MemberId,
        /// The proxy's own number for this join.
        number: u32,
    },
    /// `ORDERED`: an operator has given this proxy a command.
    Ordered {
        /// The proxy that got the command.
        proxy: MemberId,
        /// Higher with each command of that proxy.
        number: u32,
        /// Who and what, for people.
        text: Cow<'a, [u8]>,
        /// The command as it was typed.
        invocation: Option<Box<Invocation>>,
    },
    /// `DRAIN`: a backend's users leave it, or no longer.
    Drain(Drain),
    /// `QUIET`, `QUIET-IF`: may the sessions of these users end now? It goes round the ring from right to right. Each
    /// proxy leaves out users who fail the test there, and its sender reads what is left.
    Quiet {
        /// Who asks.
        proxy: MemberId,
        /// The number of the asker's question.
        number: u32,
        /// What each user must pass.
        test: QuietTest,
        /// Users, [`MAX_QUIET`] at most.
        users: Vec<Hash>,
    },
    /// `NOT-ASKED`: a `QUIET` ends here, since the next proxy does not know the line. It goes back from left to left.
    NotAsked {
        /// Who has asked.
        proxy: MemberId,
        /// The number of the asker's question.
        number: u32,
        /// Who does not know the line.
        by: MemberId,
    },
    /// `MOVED`: the last move of a user, for a proxy that may have missed it.
    Moved(Moved),
    /// `ROLL`: who is in the ring?
    Roll(RollCall),
    /// `VIA`: a segment of a tunnel.
    Via(Segment<'a>),
    /// `QUERY`: an operator's question to all proxies.
    Query(Query),
    /// `ANSWER`: a part of one proxy's answer.
    Answer(AnswerPart),
    /// `ASK-FIRST`: a proxy of the ring serves deliveries or commands, so `MAY-MOVE` comes before a planned move.
    AskFirst,
    /// `GOODBYE`: the sender's process ends with its sessions. The number is the one that its next roll call would have.
    Goodbye(u32),
    /// `KEEPALIVE`: the sender is still reading what came before a `PING`.
    Keepalive,
    /// `MAY-MOVE`: is none under way for these users?
    MayMove(MayMove),
    /// `MAY-LEAVE`: has a backend closed all connections of these users?
    MayLeave(MayLeave),
    /// `EVACUATE`, `MOVE-FIRST`: a backend that is down is being flushed; one of its users waits.
    Evacuation(EvacuationLine),
    /// `PACE`: how fast may drains and rebalances move users?
    Pace(PaceQuestion),
    /// `RECORD`: a suspension, a failover or a ban is set or lifted.
    Record(RecordLine),
    /// `HOMES`: do all proxies have the same user map, and may these users begin at their tags?
    Homes(HomesRound),
    /// `HOME`: a user's home record is set or removed.
    Home(HomeLine),
    /// `HOME-SUMS`: checksums of the sender's home records, or of its map.
    HomeSums(HomeSums),
    /// `LOGIN`: a password was wrong, or an account has logged in from an address.
    Login(LoginLine),
    /// `RULES`: by which rules a proxy places users, and whether it serves.
    Rules(RulesLine),
    /// `LOCATE`: which address does DNS give a named backend at each proxy?
    Locate(LocatePoll),
    /// `PROCESS`, between VERSION and ME of a named dialler: which process of its name it is.
    Process(ProcessToken),
    /// `VOTERS`: the latest voters that the sender knows.
    Voters(Voters),
    /// `BALLOT`: an attempt to change the voters.
    Ballot(Ballot),
    /// This proxy must be forgotten.
    DirectorRemove(MemberId),
    /// A round of synchronisation.
    Sync(Sync),
    /// A user was created or refreshed. The sender may not know its time.
    User {
        /// User hash.
        hash: Hash,
        /// Backend.
        backend: BackendId,
        /// When the user was refreshed.
        time: Option<u64>,
    },
    /// `USERS`: several [`Command::User`] in the form of Homing proxies.
    Users(HandUsers<'a>),
    /// The sender has ended the sessions of this user.
    UserKilled(Hash),
    /// A command that carries its origin.
    Broadcast(Origin, Broadcast<'a>),
}

/// A `MOVED` line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moved {
    /// User hash.
    pub hash: Hash,
    /// Where the user was moved.
    pub backend: BackendId,
    /// Last writer wins: of two moves of a user the one with the higher stamp is the later one.
    pub stamp: u64,
    /// The user's logins still wait for a proxy that may have sessions elsewhere.
    pub is_held: bool,
}

/// A drain as the ring knows it. Of two lines about a backend the one with the higher number counts, and with equal
/// numbers that of the higher proxy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Drain {
    /// The backend.
    pub backend: BackendId,
    /// The proxy that does the drain.
    pub proxy: MemberId,
    /// Higher with each line about this backend.
    pub number: u32,
    /// The drain's state; 0: it was cancelled.
    pub state: u32,
    /// Users a second.
    pub rate: u32,
    /// The backend's weight before; `None`: it had none.
    pub weight: Option<u32>,
    /// When the drain began, seconds since 1970.
    pub begun: u64,
    /// Users that have left.
    pub moved: u64,
    /// Users leave when their sessions are quiet, and at this time in any case, seconds since 1970; 0: they do not wait.
    pub until: u64,
    /// The operator has set the pace, so the rate may exceed what the limit on parallel moves allows.
    pub is_paced: bool,
}

/// What follows an [`Origin`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Broadcast<'a> {
    /// Is this user's assignment still right?
    UserWeak {
        /// User hash.
        hash: Hash,
        /// The user's backend.
        backend: BackendId,
    },
    /// A backend is new or changed.
    Host(Host<'a>),
    /// A backend is gone.
    HostRemove(BackendId),
    /// Forget a backend's users.
    HostFlush(BackendId),
    /// Move a user.
    UserMove {
        /// User hash.
        hash: Hash,
        /// The user's new backend.
        backend: BackendId,
        /// As [`Moved::stamp`]. Dovecot's lines have none, and none is written to it.
        stamp: Option<u64>,
    },
    /// End the sessions of this user name.
    UserKick(Cow<'a, [u8]>),
    /// End the sessions whose passdb field has this value.
    UserKickAlt {
        /// Name of the field.
        field: Cow<'a, [u8]>,
        /// The field's value.
        value: Cow<'a, [u8]>,
    },
    /// End the sessions of this user hash, but for those on one backend.
    UserKickHash {
        /// User hash.
        hash: Hash,
        /// Backend that is spared.
        except: BackendId,
    },
    /// All proxies have ended the sessions of this user.
    UserKilledEverywhere(Hash),
    /// The issuer has lost a neighbour: the ring is open there. Its SYNCs have higher numbers when it has both again.
    RingOpen(u32),
}

/// A backend in a HOST line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Host<'a> {
    /// The backend's identity.
    pub id: BackendId,
    /// Weight, at most [`MAX_WEIGHT`].
    pub weight: u32,
    /// Tag; empty for none.
    pub tag: Cow<'a, [u8]>,
    /// Out of service.
    pub down: bool,
    /// When that last changed; 0: never.
    pub changed: u64,
    /// Host name; an empty one is none.
    pub name: Option<Cow<'a, [u8]>>,
    /// The backend's stamps; only between Homing proxies.
    pub stamps: Option<Stamps>,
}

/// Settings that must be the same at all proxies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// Digest of `director_username_hash`.
    pub username_hash: u32,
    /// `director_user_expire`, in seconds.
    pub user_expire: u32,
    /// First byte of `auth_master_user_separator`.
    pub master_user_separator: Option<u8>,
    /// Digest of the tags' `standby` settings; 0: there is none, and the field is left out.
    pub standbys: u32,
}

/// Which of two states of a backend is the later one. Seconds since 1970; 0: never.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stamps {
    /// When the backend was last ordered to be as it is.
    pub ordered: u64,
    /// When the backend's users were last forgotten.
    pub emptied: u64,
}

impl Host<'_> {
    /// Peers before [`MINOR_TAGS`] meant another thing by a tag.
    ///
    /// # Errors
    /// `TaggedHost`. Not to be asked for backends of a block that is ignored.
    pub fn check_tag(&self, peer_minor: u32) -> Result<(), RingError> {
        if !self.tag.is_empty() && peer_minor < MINOR_TAGS {
            return Err(RingError::TaggedHost { minor: peer_minor });
        }
        Ok(())
    }
}

/// A user in the handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HandUser {
    /// User hash.
    pub hash: Hash,
    /// Backend.
    pub backend: BackendId,
    /// When the user was refreshed.
    pub time: u32,
    /// The user's assignment is being confirmed.
    pub weak: bool,
}

/// What PING and PONG say of their sender; only for the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Load {
    /// The sender's clock.
    pub time: u64,
    /// Bytes that wait in its output buffer for us.
    pub waiting: u64,
}

/// A SYNC line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sync {
    /// The proxy whose round it is.
    pub proxy: MemberId,
    /// Counts its rounds; another counter than [`Origin::seq`].
    pub seq: u32,
    /// Lowest minor version met so far. 0: a line of three fields, and to be forwarded as one.
    pub minor: u32,
    /// When this copy was sent by its proxy. `None` in lines without it: take the present time,
    /// also before it is forwarded.
    pub time: Option<u32>,
    /// The proxy's hosts hash; 0: unknown.
    pub hosts_hash: u32,
}

#[cfg(test)]
mod tests;
