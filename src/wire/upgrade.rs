//! What a process says to the one that takes its place, and that one to it (docs/protocol/upgrade.md).
//!
//! Both ends are Homing, of any two versions: the hello never changes, and what follows it is only
//! read by who knows the sender's [`VERSION`]. Nothing here leaves the machine or reaches a disk.

use std::fmt;
use std::net::IpAddr;

use crate::home::HomeFailure;
use crate::identity::{BackendId, BackendService};
use crate::wiping::Secret;
use serde::{Deserialize, Serialize};

/// The format version of everything but the hello; goes up with any change of it.
pub const VERSION: u32 = 1;

/// Length of a [`Head`] in bytes.
pub const HEAD: usize = 8;

/// Largest payload of a frame in bytes. A connection has a few hundred KiB at most as a rule, one whose
/// client reads nothing while very many of its lookups are answered has more.
pub const MAX_PAYLOAD: usize = 64 << 20;

/// Most descriptors of one frame; the kernel takes 253.
pub const MAX_DESCRIPTORS: usize = 250;

const MAGIC: &[u8; 16] = b"HOMING TAKEOVER\n";

/// The byte behind the version in a hello. Each bit stands for frames that came later than [`VERSION`], and 1.4.0 is
/// the first release with all six. Further bits are ignored.
const FEATURES: u8 = 0b11_1111;
/// The bit of a process that has all [`Features`]. Release 1.4.0 lacks it.
const AFTER_1_4: u8 = 0b100_0000;

/// What a frame is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Kind {
    /// First of both sides.
    Hello = 0,
    /// Old: an [`Offer`].
    Offer,
    /// New: it is ready to take everything. Each byte names a [`SESSION_FORMAT`] that it reads.
    Willing,
    /// Old: [`Listeners`], with their descriptors.
    Listeners,
    /// Old: a piece of the user table and the backends, in the form of `core::state`.
    State,
    /// Old: a [`Relay`], with one or two descriptors.
    Relay,
    /// Old: a [`Parked`] lookup of the relay before it.
    Parked,
    /// Old: an [`End`]; nothing more comes.
    End,
    /// New: it has everything, and only waits for the word.
    Taken,
    /// Old: serve logins; I never will again.
    Go,
    /// Old: I have left the proxy ring.
    Gone,
    /// New: it will not, and why, as text.
    Refused,
    /// Old, after a [`Kind::Gone`] that has announced it: [`MailSession`]s that it still has.
    Sessions,
    /// Old: the sessions with these numbers have ended.
    Ended,
    /// New: end the sessions with these numbers.
    EndSessions,
    /// Old, before their [`Kind::Sessions`]: [`MailHome`]s of those whose auth service has said more than a name.
    Homes,
    /// A [`Permit`]. Old: before [`Kind::End`]. New: for the sessions that are left with the old one, again and again.
    Permit,
    /// Old: [sections](crate::upgrade_state). Any number come before [`Kind::End`], and between [`Kind::Go`] and
    /// [`Kind::Gone`].
    UpgradeState,
    /// Old, after [`Follows::Moves`]: a [`MovedPortion`], with two descriptors for each session.
    Moved,
    /// New: it serves the last portion of this sender.
    Adopted,
    // The numbers 20 and 21 are retired.
    /// Old: all sessions have moved that could, and systemd knows the new process.
    Settled = 22,
    /// New, after [`Follows::Moves`]: an operator has kicked the sessions with these numbers, so they get no wake-up
    /// line.
    Unwanted,
    /// Old, before their [`Kind::Sessions`]: the numbers and mailboxes of those whose mailbox does not follow from their
    /// name.
    Mailboxes,
    /// Old: a number, and a [`MailboxQuestion`].
    MailboxQuestion,
    /// New: the question's number, and a [`MailboxAnswer`].
    MailboxAnswer,
    /// New: end the sessions with these numbers when nothing is under way in them.
    EndGracefully,
    /// Old, before their [`Kind::Sessions`]: the numbers and typed login names of those whose auth service has replaced
    /// the name.
    TypedNames,
    /// Old, before the first [`Kind::Sessions`], and before the [`Kind::Ended`] of their sessions:
    /// [`UnseenClose`]s. The first frame may be empty. It promises an [`Kind::Ended`] for each session.
    GivenUp,
}

/// The released name of the kind, as the log shows it.
impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Kind::UpgradeState => f.write_str("CarryOver"),
            other => write!(f, "{other:?}"),
        }
    }
}

const KINDS: [Kind; 28] = [
    Kind::Hello,
    Kind::Offer,
    Kind::Willing,
    Kind::Listeners,
    Kind::State,
    Kind::Relay,
    Kind::Parked,
    Kind::End,
    Kind::Taken,
    Kind::Go,
    Kind::Gone,
    Kind::Refused,
    Kind::Sessions,
    Kind::Ended,
    Kind::EndSessions,
    Kind::Homes,
    Kind::Permit,
    Kind::UpgradeState,
    Kind::Moved,
    Kind::Adopted,
    Kind::Settled,
    Kind::Unwanted,
    Kind::Mailboxes,
    Kind::MailboxQuestion,
    Kind::MailboxAnswer,
    Kind::EndGracefully,
    Kind::TypedNames,
    Kind::GivenUp,
];

/// The first bytes of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Head {
    /// What the frame is.
    pub kind: Kind,
    /// How many descriptors come with the frame.
    pub descriptors: usize,
    /// Bytes that follow.
    pub length: usize,
}

/// Why bytes are not what the other process should have sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// The bytes are not Homing's, or are damaged.
    #[error("the other process does not speak the takeover protocol")]
    Foreign,
    /// The other process uses another format version.
    #[error(
        "the other process uses takeover format {0}, and this program format {VERSION}: restart \
         the proxy instead"
    )]
    Version(u32),
    /// The other process lacks frames that this program needs. The operator may read this at either process.
    #[error(
        "one of the two programs is older than 1.4.0, and an upgrade spans only one release: go by way of 1.4.0, or \
         restart the proxy"
    )]
    TooOld,
    /// A frame's content is not what its kind says.
    #[error("the other process sent a damaged {0} frame")]
    Damaged(Kind),
}

impl Head {
    /// The head as bytes; `None`: it is more than a frame may have.
    pub fn encode(self) -> Option<[u8; HEAD]> {
        if self.length > MAX_PAYLOAD || self.descriptors > MAX_DESCRIPTORS {
            return None;
        }
        let [a, b, c, d] = u32::try_from(self.length).ok()?.to_le_bytes();
        let descriptors = u8::try_from(self.descriptors).ok()?;
        Some([self.kind as u8, descriptors, 0, 0, a, b, c, d])
    }

    /// Reads a head from its bytes.
    ///
    /// # Errors
    /// [`Fault::Foreign`].
    pub fn decode(bytes: [u8; HEAD]) -> Result<Head, Fault> {
        let [kind, descriptors, 0, 0, a, b, c, d] = bytes else {
            return Err(Fault::Foreign);
        };
        let kind = KINDS.into_iter().find(|known| *known as u8 == kind);
        let head = Head {
            kind: kind.ok_or(Fault::Foreign)?,
            descriptors: usize::from(descriptors),
            length: u32::from_le_bytes([a, b, c, d]) as usize,
        };
        // What is too much for one is none.
        head.encode().map(|_| head).ok_or(Fault::Foreign)
    }
}

/// The payload of a hello.
pub fn hello() -> Vec<u8> {
    let features = [FEATURES | AFTER_1_4];
    [&MAGIC[..], &VERSION.to_le_bytes(), &features].concat()
}

/// What the sender of a hello does beyond the last release.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Features {
    /// The process reads [`Kind::GivenUp`].
    pub reads_given_up: bool,
    /// The process has this program's defaults for whom it trusts. A site that another one serves may lack lines that
    /// this program needs.
    pub has_strict_defaults: bool,
}

/// Connections to a backend whose close the old process has not seen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnseenClose {
    /// The backend.
    pub backend: BackendId,
    /// The user's hash and name. `None`: any user may have had one.
    pub user: Option<(u32, Vec<u8>)>,
    /// The backend has begun the close.
    pub is_dropped: bool,
}

/// Until when a proxy may relay.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Permit {
    /// Nanoseconds of `CLOCK_BOOTTIME`.
    pub until: u64,
    /// The permit is a lease of `director_fencing`: sessions end then. Otherwise they wait.
    pub is_lease: bool,
}

/// Whether the sender of a hello can hand over to this program, and take over from it.
///
/// # Errors
/// [`Fault::TooOld`], and those of [`check_version`].
pub fn check_hello(payload: &[u8]) -> Result<Features, Fault> {
    check_version(payload)?;
    match payload.get(MAGIC.len() + size_of_val(&VERSION)) {
        Some(features) if features & FEATURES == FEATURES => Ok(Features {
            reads_given_up: features & AFTER_1_4 != 0,
            has_strict_defaults: features & AFTER_1_4 != 0,
        }),
        _ => Err(Fault::TooOld),
    }
}

/// Whether a hello is of this version. That is enough to read the connections that its sender has left with systemd.
///
/// # Errors
/// [`Fault::Foreign`], [`Fault::Version`].
pub fn check_version(payload: &[u8]) -> Result<(), Fault> {
    let version = payload.strip_prefix(MAGIC).ok_or(Fault::Foreign)?;
    match version
        .first_chunk()
        .map(|bytes| u32::from_le_bytes(*bytes))
    {
        Some(VERSION) => Ok(()),
        Some(version) => Err(Fault::Version(version)),
        None => Err(Fault::Foreign),
    }
}

/// What the new process must know of the listeners before anything stops.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    /// Listeners that the keeper makes, in its own words and order.
    pub kept: String,
    /// What each listener speaks.
    pub kinds: Vec<String>,
    /// Places of the listeners that somebody else made.
    pub handed: Vec<String>,
}

/// Which descriptors come with this frame: the keeper's socket if there is a keeper, then listeners that
/// it made, then others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listeners {
    /// The keeper's socket comes first.
    pub keeper: bool,
    /// Listeners by their place in [`Offer::kept`].
    pub kept: Vec<u32>,
    /// Listeners by their place in [`Offer::handed`].
    pub handed: Vec<u32>,
}

/// A connection. With it come its descriptor and, if [`Relay::dialled`], that of its connection to auth.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Relay<'a> {
    /// What it speaks, and how far an authreply client has said so.
    pub role: u8,
    /// The relay has a connection to auth.
    pub dialled: bool,
    /// Bytes that the client did not take yet.
    pub to_client: &'a [u8],
    /// Bytes that auth did not take yet.
    pub to_auth: &'a [u8],
    /// What the client has asked.
    pub asked: Unfinished<'a>,
    /// Requests that are not answered, with what they said of their client.
    #[serde(borrow)]
    pub open: Vec<(u32, &'a [u8])>,
    /// What auth has answered, or an authreply client or notifier said.
    pub replies: Unfinished<'a>,
    /// Minor version of auth's protocol; 0 until it has said.
    pub auth_minor: u32,
    /// Requests that auth is yet to be told to forget.
    pub cancels: Vec<u32>,
    /// Requests that auth was told to forget, unconfirmed.
    pub cancelled: Vec<u32>,
}

/// A line of which the rest has not come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unfinished<'a> {
    /// The line's bytes so far.
    pub bytes: &'a [u8],
    /// The line is too long, and skipped up to its end.
    pub skipping: bool,
}

/// A lookup that waits. Clocks of both processes are the same.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Parked<'a> {
    /// Auth's line.
    pub line: &'a [u8],
    /// The client's local address; empty: not known or of no use.
    pub local_ip: String,
    /// The client's local port; 0: not known or of no use.
    pub local_port: u32,
    /// Dovecot's session, for the log.
    pub session: String,
    /// Since when the lookup waits, monotonic nanoseconds.
    pub since: u64,
    /// When the lookup must be answered, monotonic nanoseconds.
    pub deadline: u64,
}

/// How many relays and parked lookups there were.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct End {
    /// Connections.
    pub relays: u64,
    /// Lookups that wait.
    pub parked: u64,
}

/// What [`Kind::Gone`] says of mail clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Follows {
    /// The old process has no sessions.
    Nothing,
    /// The sessions stay with the old process, which lists them.
    Sessions,
    /// The old process lists its sessions, and transfers them.
    Moves,
}

impl Follows {
    /// As the payload.
    pub fn payload(self) -> &'static [u8] {
        match self {
            Follows::Nothing => b"",
            Follows::Sessions => b"sessions",
            Follows::Moves => b"moves",
        }
    }

    /// The other way round.
    pub fn of(payload: &[u8]) -> Follows {
        let mut known = [Follows::Sessions, Follows::Moves].into_iter();
        known
            .find(|it| it.payload() == payload)
            .unwrap_or(Follows::Nothing)
    }
}

/// The form of a session in a [`MovedPortion`]. Sessions stay with an old process whose form the new one does not read.
pub const SESSION_FORMAT: u8 = 1;

/// Sessions that the old process has given up for good.
#[derive(Debug, Serialize, Deserialize)]
pub struct MovedPortion<'a> {
    /// For [`Kind::Adopted`].
    pub sender: u32,
    /// [`MailSession::number`] of each, and its state.
    #[serde(borrow)]
    pub sessions: Vec<(u64, &'a [u8])>,
}

/// What a login in the old process asks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlaceQuestion {
    /// The tag of the user's backends.
    pub tag: Vec<u8>,
    /// The hash of the session's mailbox.
    pub hash: u32,
    /// `None`: where does the user live? Else: may the session with this number begin?
    pub session: Option<u64>,
}

/// A [`PlaceQuestion`] with what the map and the suspensions need.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MailboxQuestion {
    /// The question about the user's backend, with the tag that the auth service has named.
    pub place: PlaceQuestion,
    /// The full name.
    pub mailbox: Vec<u8>,
    /// The auth service has named the backend. [`PlaceAnswer::Granted`] then says that the user is not suspended.
    pub is_fixed: bool,
}

/// The answer to a [`MailboxQuestion`]: the user's tag, and the place there.
pub type MailboxAnswer = Result<(Vec<u8>, PlaceAnswer), HomeFailure>;

/// The answer to a [`PlaceQuestion`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PlaceAnswer {
    /// The user lives there. A session at another backend may not begin.
    At(BackendId),
    /// The user is entered, and the session begins.
    Granted,
    /// The user is being moved, or the ring is not synced.
    Moving,
    /// Nothing is decided yet: the backend waits.
    Later,
    /// The user has no place.
    Refused,
}

/// A session of a mail client that the old process still has. Clocks of both processes are the same.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MailSession {
    /// What the old process calls the session.
    pub number: u64,
    /// The protocol as in settings; what stands behind it is the proxy's.
    pub protocol: String,
    /// The hash of the session's mailbox.
    pub hash: u32,
    /// Whose mailbox it is, as it was typed.
    pub user: Vec<u8>,
    /// Whether settings make the mailbox's name of that.
    pub follows_rules: bool,
    /// The client's address.
    pub client: IpAddr,
    /// Where the session's backend is.
    pub backend: BackendService,
    /// Whether the client speaks TLS.
    pub tls: bool,
    /// The session's name in the logs.
    pub id: String,
    /// Since when the session lives, monotonic nanoseconds.
    pub since: u64,
    /// When bytes last went either way, as above.
    pub active: u64,
    /// Bytes sent to the backend, and to the client.
    pub bytes: (u64, u64),
}

/// What an auth service has said of the user of a [`MailSession`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MailHome {
    /// [`MailSession::number`].
    pub number: u64,
    /// The tag of the user's backends. `None`: the user is not placed. The service has named the backend, or the
    /// listener has its own. In the second case a row with an empty tag stands before this one.
    pub tag: Option<Vec<u8>>,
}

/// A payload. Grown by hand: lines of auth are in it, and no unwiped piece may be left behind.
pub fn encode<T: Serialize>(payload: &T) -> Secret {
    let mut room = 4096;
    loop {
        let mut bytes = Secret::new(vec![0; room]);
        match postcard::to_slice(payload, &mut bytes).map(|used| used.len()) {
            Ok(used) => {
                bytes.truncate(used);
                return bytes;
            }
            Err(_) if room <= 2 * MAX_PAYLOAD => room *= 4,
            // Larger than any frame: the head will say so.
            Err(_) => return bytes,
        }
    }
}

/// A payload of this kind.
///
/// # Errors
/// [`Fault::Damaged`]: also when there is something behind it.
pub fn decode<'a, T: Deserialize<'a>>(kind: Kind, bytes: &'a [u8]) -> Result<T, Fault> {
    match postcard::take_from_bytes(bytes) {
        Ok((payload, [])) => Ok(payload),
        _ => Err(Fault::Damaged(kind)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heads_come_back_and_nothing_else_is_one() {
        for kind in KINDS {
            let head = Head {
                kind,
                descriptors: 2,
                length: 70_000,
            };
            assert_eq!(Head::decode(head.encode().unwrap()), Ok(head));
        }
        let too = |descriptors, length| Head {
            kind: Kind::Relay,
            descriptors,
            length,
        };
        assert_eq!(too(MAX_DESCRIPTORS + 1, 0).encode(), None);
        assert_eq!(too(0, MAX_PAYLOAD + 1).encode(), None);
        let [a, b, c, d] = (MAX_PAYLOAD as u32 + 1).to_le_bytes();
        for bad in [
            [20, 0, 0, 0, 0, 0, 0, 0],
            [30, 0, 0, 0, 0, 0, 0, 0],
            [5, 0, 1, 0, 0, 0, 0, 0],
            [5, 251, 0, 0, 0, 0, 0, 0],
            [5, 0, 0, 0, a, b, c, d],
        ] {
            assert_eq!(Head::decode(bad), Err(Fault::Foreign));
        }
    }

    #[test]
    fn another_version_is_named() {
        assert!(check_hello(&hello()).unwrap().reads_given_up);
        let mut newer = hello();
        newer[16] = 9;
        // Later versions may say more.
        newer.extend(b"and more");
        assert_eq!(check_hello(&newer), Err(Fault::Version(9)));
        assert!(Fault::Version(9).to_string().contains("format 9"));
        assert_eq!(check_hello(b"GET / HTTP/1.0"), Err(Fault::Foreign));
        assert_eq!(check_hello(&hello()[..18]), Err(Fault::Foreign));
    }

    #[test]
    fn the_numbers_of_the_kinds_stay() {
        let numbers = KINDS.map(|kind| kind as u8);
        assert!(numbers.into_iter().eq((0..20).chain(22..30)));
    }

    #[test]
    fn a_hello_needs_the_features_of_1_4_0() {
        let with = |features: &[u8]| [b"HOMING TAKEOVER\n\x01\0\0\0", features].concat();
        assert_eq!(hello(), with(&[0x7f]));
        assert!(check_hello(&with(&[0xff])).is_ok_and(|features| features.has_strict_defaults));
        assert_eq!(check_hello(&with(&[FEATURES])), Ok(Features::default()));
        let lacking = (0..6).map(|bit| with(&[!(1 << bit)]));
        for old in lacking.chain([with(&[])]) {
            assert_eq!(check_hello(&old), Err(Fault::TooOld), "{old:?}");
            assert_eq!(check_version(&old), Ok(()));
        }
    }

    #[test]
    fn a_relay_comes_back_and_is_not_read_from_less() {
        let long = vec![7; 100_000];
        let relay = Relay {
            role: 3,
            dialled: true,
            to_client: &long,
            to_auth: b"AUTH\t1",
            asked: Unfinished {
                bytes: b"AUTH\t2\tPLA",
                skipping: false,
            },
            open: vec![(1, b"session=x"), (2, b"")],
            replies: Unfinished {
                bytes: b"",
                skipping: true,
            },
            auth_minor: 4,
            cancels: vec![1],
            cancelled: vec![2, 3],
        };
        let bytes = encode(&relay);
        assert_eq!(decode(Kind::Relay, &bytes), Ok(relay));
        for cut in [0, 1, 50_000, bytes.len() - 1] {
            let cut = decode::<Relay<'_>>(Kind::Relay, &bytes[..cut]);
            assert_eq!(cut, Err(Fault::Damaged(Kind::Relay)));
        }
        let more = [&bytes[..], b"x"].concat();
        assert!(decode::<Relay<'_>>(Kind::Relay, &more).is_err());
    }
}
