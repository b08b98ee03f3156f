//! What an upgrade transfers in addition to listeners, users and sessions (docs/protocol/upgrade.md).
//!
//! The payload of [`Kind::UpgradeState`](crate::upgrade::Kind::UpgradeState) is a series of named sections. A reader skips a
//! section that it does not know or cannot read, and ignores bytes behind a section's value. So a later version may
//! append fields to a value. Any other change needs a new name.
//!
//! Monotonic times are valid in both processes, since they run on one machine.

use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU32;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::audit::AdminClient;
use crate::identity::{BackendId, BackendService};
use crate::upgrade::encode;
use crate::wiping::{Secret, append};

/// A part of the process whose state an upgrade transfers.
///
/// A part that consists of others names all its fields in [`Transfer::save`], in a pattern without `..`. So a new field
/// does not compile until it is saved, or listed with the reason why the new process does without it.
pub trait Transfer {
    /// What the part begins with in the new process. The default stands for a start, and for a missing section.
    type Restored: Default;

    /// When the part is saved.
    const STAGES: &'static [Stage] = &[Stage::Paused];

    /// Writes the part's sections in the old process. Changes nothing, since the upgrade may still fail.
    fn save(&self, writer: &mut SectionWriter<'_>);

    /// Reads a section in the new process, as soon as it arrives. False: it is another part's, or cannot be used.
    fn restore(restored: &mut Self::Restored, section: RawSection<'_>) -> bool;
}

/// A moment of an upgrade at which sections are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Logins still go on. For large state, whose later changes may be lost.
    Serving,
    /// Operators are paused, and logins are about to be. A part must not wait for another thread.
    Paused,
    /// The new process serves, and the old one has left the ring.
    Committed,
}

impl Stage {
    /// For a part that consists of others.
    pub const ALL: &'static [Stage] = &[Stage::Serving, Stage::Paused, Stage::Committed];
}

/// Collects the sections of one [`Stage`] in the payloads of frames.
pub struct SectionWriter<'a> {
    /// The moment of the upgrade.
    pub stage: Stage,
    payload: Secret,
    send: &'a mut dyn FnMut(Secret),
}

impl SectionWriter<'_> {
    /// Saves `part`, and gives each payload to `send`.
    pub fn run(part: &impl Transfer, stage: Stage, mut send: impl FnMut(Secret)) {
        let mut writer = SectionWriter {
            stage,
            payload: Secret::default(),
            send: &mut send,
        };
        writer.save(part);
        writer.end_frame();
    }

    /// Saves a part, if this is one of its stages.
    pub fn save<T: Transfer>(&mut self, part: &T) {
        if T::STAGES.contains(&self.stage) {
            part.save(self);
        }
    }

    /// Appends a section to the current frame.
    pub fn write<T: Section + Serialize>(&mut self, value: &T) {
        write(value, &mut self.payload);
    }

    /// Sends the sections so far, which may block. A large part stays within a frame's size by it.
    pub fn end_frame(&mut self) {
        if !self.payload.is_empty() {
            (self.send)(std::mem::take(&mut self.payload));
        }
    }
}

/// The value of a section.
pub trait Section {
    /// The section's name in the frame.
    const NAME: &'static str;
}

/// Appends a section to a payload.
pub fn write<T: Section + Serialize>(value: &T, payload: &mut Secret) {
    append(payload, &encode(&(T::NAME, Bytes(&encode(value)))));
}

/// Serde would write a slice byte by byte.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct Bytes<'a>(pub &'a [u8]);

impl Serialize for Bytes<'_> {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0)
    }
}

/// A section that has not been decoded.
#[derive(Clone, Copy, Deserialize)]
pub struct RawSection<'a> {
    /// [`Section::NAME`].
    pub name: &'a str,
    value: &'a [u8],
}

impl<'a> RawSection<'a> {
    /// `None`: the section has another name, or its value is damaged.
    pub fn read<T: Section + Deserialize<'a>>(&self) -> Option<T> {
        (self.name == T::NAME).then(|| postcard::from_bytes(self.value).ok())?
    }

    /// Gives the value to `keep`, if [`RawSection::read`] finds one. Returns whether it did.
    pub fn read_with<T: Section + Deserialize<'a>>(&self, keep: impl FnOnce(T)) -> bool {
        self.read().map(keep).is_some()
    }
}

/// The sections of a payload, as far as it is intact.
pub fn sections(mut payload: &[u8]) -> impl Iterator<Item = RawSection<'_>> {
    std::iter::from_fn(move || {
        let (section, rest) = postcard::take_from_bytes(payload).ok()?;
        payload = rest;
        Some(section)
    })
}

macro_rules! names {
    ($($value:ty: $name:literal,)*) => {
        $(impl Section for $value {
            const NAME: &'static str = $name;
        })*
    };
}

names! {
    Vec<StoredBan>: "bans",
    Vec<StoredLocator>: "locators",
    Vec<crate::ring::RecordLine>: "records",
    PenaltyShardWithPasswords<'_>: "penalties",
    Vec<Attack>: "attacks",
    Leave: "leave",
    Vec<WaitingCommand>: "waiting commands",
    Vec<FlushPace>: "paced flushes",
    RingKnowledge: "ring",
    PartnerKnowledge: "partner",
    LateRecords: "given up",
    StoredHorizon: "horizon",
    Vec<crate::ring::RulesLine>: "placement rules",
    Vec<StoredEvent>: "events",
    crate::ring::SavedVotes: "votes",
    VoteHolder: "vote holder",
    OperatorConnection: "operator",
    Vec<TicketSecret<'_>>: "ticket secrets",
    OwnCertificate<'_>: "self-signed certificate",
    Capabilities: "capabilities",
    NamedMembers<'_>: "named members",
    Vec<crate::outcomes::StoredOnset>: "fault onsets",
    crate::outcomes::StoredProven: "proven names",
    crate::outcomes::StoredClients: "known clients",
    Vec<crate::outcomes::StoredRejectedUser>: "rejected users",
    Vec<crate::outcomes::StoredLastLogin>: "last logins",
    Vec<crate::outcomes::StoredRegulars>: "regular users",
}

/// An entry of `homing events`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredEvent {
    /// The event's latest number. The dashboard asks for higher ones.
    pub number: u64,
    /// The number that the event had at first.
    pub first: u64,
    /// When the event happened first, in seconds since 1970.
    pub at: u64,
    /// When the event happened last.
    pub until: u64,
    /// How often the event happened.
    pub count: u64,
    /// `info`, `warning` or `error`.
    pub level: String,
    /// The kind of event.
    pub cause: String,
    /// The event, in words.
    pub text: String,
}

/// A ban. Its times are seconds since 1970, so it is also valid after a reboot and on another machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredBan {
    /// The first address of the network.
    pub address: IpAddr,
    /// The length of its prefix.
    pub prefix: u8,
    /// When the ban began.
    pub since: u64,
    /// When the ban expires.
    pub expires: u64,
    /// The operator's reason.
    pub why: String,
    /// The operator.
    pub by: String,
}

/// The address of a named backend: its record, and how far the old process has followed that.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredLocator {
    /// The backend.
    pub backend: BackendId,
    /// The stamp of its record.
    pub stamp: u64,
    /// When the backend last got an address, in seconds since 1970.
    pub since: u64,
    /// `None`: the backend has lost its address.
    pub address: Option<IpAddr>,
    /// The addresses that it had before, the latest first.
    pub former: Vec<IpAddr>,
    /// Whether logins go there.
    pub state: StoredLocatorState,
}

/// How far a process has followed a [`StoredLocator`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StoredLocatorState {
    /// Logins go there.
    Confirmed,
    /// Neither DNS nor the ring has said yet that the address still holds.
    Unchecked,
    /// Sessions at the former address are being ended.
    Changing,
}

/// The wrong passwords and the known users of a part of all addresses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PenaltyShard<'a> {
    /// The key of all hashes, and of the choice of a shard.
    pub key: [u64; 2],
    /// The shard's number.
    pub shard: u32,
    /// How many shards there are.
    pub shards: u32,
    /// Wrong passwords by address.
    pub failures: Generations<Vec<(IpAddr, Vec<Failure>)>>,
    /// Hashes of users with their address: eight bytes each, little-endian.
    #[serde(borrow)]
    pub known: Generations<Bytes<'a>>,
}

/// A [`PenaltyShard`] with the hashes of its wrong passwords. Each is a section.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PenaltyShardWithPasswords<'a> {
    /// The addresses and the known users.
    #[serde(borrow)]
    pub shard: PenaltyShard<'a>,
    /// Hashes of wrong passwords that have come once, in the form of [`PenaltyShard::known`].
    #[serde(borrow)]
    pub refused: Generations<Bytes<'a>>,
    /// Hashes of wrong passwords that have come more than once, in the same form.
    #[serde(borrow)]
    pub repeated: Generations<Bytes<'a>>,
}

/// Two generations of a table. The older one is forgotten as a whole, which bounds age and size.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Generations<T> {
    /// The generation that gets new entries.
    pub young: T,
    /// The generation before the young one.
    pub old: T,
    /// Additions to the young one.
    pub added: usize,
    /// When the young one grows old, on the monotonic clock.
    pub next: Duration,
}

impl<T> Generations<T> {
    /// The same table, with both generations in another form.
    pub fn map<'a, U>(&'a self, convert: impl Fn(&'a T) -> U) -> Generations<U> {
        Generations {
            young: convert(&self.young),
            old: convert(&self.old),
            added: self.added,
            next: self.next,
        }
    }
}

/// A wrong password.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// A hash of the name and the network.
    pub user: Option<u64>,
    /// A hash of the name and the password.
    pub password: Option<u32>,
    /// The end of its delay, on the monotonic clock. `None`: the user has logged in since.
    pub until: Option<Duration>,
}

/// An account under a brute force attack. Its times are on the monotonic clock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attack {
    /// The account's name.
    pub account: Vec<u8>,
    /// When the attack was noticed.
    pub since: Duration,
    /// Different wrong passwords at all proxies, with those by which it was noticed.
    pub guesses: u64,
    /// When the last wrong password came.
    pub last: Duration,
    /// The address that the last wrong password came from.
    pub client: IpAddr,
    /// The next login from a new address may be checked then.
    pub next_turn: Duration,
}

/// The proxy is out of its tier.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leave {
    /// When the last sessions end, in monotonic nanoseconds. `None`: sessions go on.
    pub until: Option<u64>,
}

/// What a [`WaitingCommand`] does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GracefulAction {
    /// The user of this hash moves to this backend.
    Move(u32, BackendId),
    /// The user of this hash and login name is kicked.
    Kick(u32, Vec<u8>),
    /// The backends that are still to be flushed, with at most this many moves at a time.
    Flush(Vec<BackendId>, usize),
}

/// A move, kick or flush that is not done: it waits for quiet sessions, for deliveries, or for the upgrade itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaitingCommand {
    /// The number under which its operator waits for the result. It is the same in both processes.
    pub ticket: u64,
    /// What the command does.
    pub action: GracefulAction,
    /// When a graceful command is carried out in any case, in monotonic nanoseconds. `None`: it is not graceful.
    pub until: Option<u64>,
    /// For a move that is not graceful: how much longer it may wait for the user's deliveries.
    pub wait_left: Duration,
    /// For a flush whose operator has set its pace. It travels in a section of its own.
    #[serde(skip)]
    pub pace: Option<FlushPace>,
}

/// The pace of a [`GracefulAction::Flush`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FlushPace {
    /// The [`WaitingCommand::ticket`].
    pub ticket: u64,
    /// Users a second.
    pub rate: NonZeroU32,
    /// The operator has also chosen how many users move at a time.
    pub has_own_limit: bool,
}

/// What a proxy knew of the others when it left the ring. Times are monotonic nanoseconds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RingKnowledge {
    /// The proxy's own ring address.
    pub me: SocketAddr,
    /// All proxies of its list.
    pub proxies: Vec<SocketAddr>,
    /// The proxies that it could not reach, and has passed over for its right.
    pub unreachable: Vec<SocketAddr>,
    /// When the proxy began to look for the others.
    pub searches_since: Option<u64>,
    /// The proxy had given all others up, and served alone.
    pub is_alone: bool,
    /// Until when a proxy that began alone with a state file compares it with the files of proxies that join.
    pub compares_until: Option<u64>,
    /// Every lease that the proxy may have granted lately.
    pub grants: GrantedLeases,
    /// The proxies that it last saw serving without a lease.
    pub unfenced: Vec<SocketAddr>,
    /// Until then the kernel may still send what was written under an earlier lease.
    pub leftovers_until: u64,
    /// A proxy of the ring serves deliveries or commands, so planned moves must ask first.
    pub has_tasks: bool,
    /// This goes in a section of its own. `None`: fencing was off.
    #[serde(skip)]
    pub partner: Option<PartnerKnowledge>,
    /// This goes in a section of its own.
    #[serde(skip)]
    pub given_up: LateRecords,
}

/// The records of given-up connections that are not in the file. Some may be later than the section `records`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LateRecords(pub Vec<crate::ring::RecordLine>);

/// What a fenced proxy knew of the other one of two.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartnerKnowledge {
    /// The proxy that may be serving as a half.
    pub running: Option<SocketAddr>,
    /// The proxy that has said GOODBYE, or has not started yet.
    pub stopped: Option<SocketAddr>,
    /// This proxy may go on alone.
    pub may_be_half: bool,
    /// This proxy has been going on alone.
    pub is_half: bool,
    /// How far users may expire. `None`: no contact has limited that yet.
    pub horizon: Option<StoredHorizon>,
    /// The hosts hash that both proxies have. `None`: a change is not confirmed.
    pub confirmed_hosts: Option<u32>,
}

/// The times at which expiry stands still at one of two proxies, in seconds of the wall clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredHorizon {
    /// No user expires later.
    pub expiry: u64,
    /// No user comes near its expiry later.
    pub doubt: u64,
}

/// The process that has written a file of [`SavedVotes`](crate::ring::SavedVotes). By it the next one finds out whether
/// the writer has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VoteHolder {
    /// The kernel's `boot_id`. Empty: it is not known.
    pub boot: String,
    /// The device of the file that the process keeps locked.
    pub device: u64,
    /// The inode of that file. A copy of the directory has another one.
    pub inode: u64,
    /// The process has left the ring for good.
    pub has_ended: bool,
}

/// The leases whose holders may still write to a backend. Times are monotonic nanoseconds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GrantedLeases {
    /// One for each proxy.
    pub leases: Vec<GrantedLease>,
    /// Until then leases may last that the proxy has granted before a restart, and does not know.
    pub incomplete_until: u64,
}

/// A roll call has passed, so its caller may hold a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GrantedLease {
    /// The caller's fingerprint.
    pub proxy: u32,
    /// When the caller's last roll call passed.
    pub at: u64,
    /// When the last roll call passed whose caller was ending sessions.
    pub ending_at: Option<u64>,
    /// No roll call has passed. The lease is presumed after a restart.
    pub is_presumed: bool,
}

/// A connection to an admin listener. Its descriptor comes with the frame.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperatorConnection {
    /// The client's address, over TCP.
    pub ip: Option<IpAddr>,
    /// Who the client is, for the log.
    pub peer: AdminClient,
    /// `unread` does not begin with a greeting.
    pub is_greeted: bool,
    /// The client waits for the result of the [`WaitingCommand`] with this ticket.
    pub awaits: Option<u64>,
    /// Always false, and not read. The format has no names, so the field keeps its place.
    pub replies_in_json: bool,
    /// What the client has sent, from the first command on that is neither answered nor awaited.
    pub unread: Vec<u8>,
    /// What the client has not been sent yet.
    pub unsent: Vec<u8>,
    /// The sessions that it has counted before a command.
    pub counted: Option<CountedSessions>,
}

/// Sessions that an operator has counted, to learn later which of them have ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CountedSessions {
    /// Whose sessions were counted.
    pub owner: SessionOwner,
    /// The key of a fixed session. A program that computes another one cannot compare the keys.
    pub sample_key: u64,
    /// The key of each session, and how many have it.
    pub keys: Vec<(u64, u64)>,
}

/// See [`CountedSessions`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SessionOwner {
    /// The users of this hash, but not their sessions at this backend.
    User(u32, Option<BackendId>),
    /// This login name.
    Name(Vec<u8>),
    /// The users at this backend, or at any.
    Backend(Option<BackendId>),
}

/// A random secret for TLS session tickets.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TicketSecret<'a> {
    /// The hour since 1970 whose tickets it protects.
    pub period: u64,
    /// The secret.
    pub secret: &'a [u8],
}

/// The self-signed certificate and its key, in PEM.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnCertificate<'a>(pub &'a str);

/// The named proxies of the ring, in the stored form of [`crate::named_member::SavedMember`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedMembers<'a>(pub &'a str);

/// What clients are offered before their login.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Capabilities {
    /// The capabilities of each group of backends that has answered.
    pub groups: Vec<GroupCapabilities>,
    /// The mechanisms of Dovecot's auth.
    pub auth: Vec<StoredMechanism>,
    /// Whether LMTP offers SMTPUTF8. `None`: there is no LMTP listener.
    pub smtputf8: Option<bool>,
}

/// What all backends of a group have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupCapabilities {
    /// The protocol, as the settings name it.
    pub protocol: String,
    /// The backends of one listener. Empty: those of the proxy.
    pub backends: Vec<BackendService>,
    /// The SASL mechanisms in addition to PLAIN and LOGIN.
    pub mechanisms: Vec<StoredMechanism>,
    /// Each is a name, and its value behind a space.
    pub features: Vec<String>,
}

/// A SASL mechanism.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredMechanism {
    /// The mechanism's name, as in the protocols.
    pub name: String,
    /// The mechanism's messages go to Dovecot's auth unread.
    pub is_passed: bool,
    /// The mechanism reveals a password or a token.
    pub is_plain: bool,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::upgrade::{Head, Kind};

    const GOLDEN: &[u8] = include_bytes!("../../tests/golden/takeover/carry-over.frame");
    const GOLDEN_LATE: &[u8] = include_bytes!("../../tests/golden/takeover/late-carry-over.frame");

    /// The golden frame has this value, and it is still written as it stands there.
    fn assert_golden<T: Section + Serialize + Deserialize<'static> + PartialEq>(value: &T) {
        assert_in_frame(GOLDEN, value);
    }

    fn assert_in_frame<T>(frame: &'static [u8], value: &T)
    where
        T: Section + Serialize + Deserialize<'static> + PartialEq,
    {
        let (head, payload) = frame.split_first_chunk().unwrap();
        let head = Head::decode(*head).unwrap();
        assert_eq!(
            (head.kind, head.length),
            (Kind::UpgradeState, payload.len())
        );
        let read: Option<T> = sections(payload).find_map(|it| it.read());
        assert!(read.as_ref() == Some(value), "{}", T::NAME);
        let mut written = Secret::default();
        write(value, &mut written);
        let mut windows = payload.windows(written.len());
        assert!(windows.any(|it| *it == **written), "{}", T::NAME);
    }

    #[test]
    fn the_form_of_bans_and_penalties_stays() {
        assert_golden(&vec![StoredBan {
            address: [192, 0, 2, 0].into(),
            prefix: 24,
            since: 1_800_000_000,
            expires: 1_800_003_600,
            why: "guesses".into(),
            by: "uid 0".into(),
        }]);
        let failure = Failure {
            user: Some(4),
            password: Some(5),
            until: Some(Duration::from_secs(6)),
        };
        let shard = PenaltyShard {
            key: [1, 2],
            shard: 3,
            shards: 32,
            failures: Generations {
                young: vec![([192, 0, 2, 7].into(), vec![failure])],
                old: Vec::new(),
                added: 1,
                next: Duration::from_secs(600),
            },
            known: Generations {
                young: Bytes(&[4, 0, 0, 0, 0, 0, 0, 0]),
                old: Bytes(&[]),
                added: 1,
                next: Duration::from_hours(24),
            },
        };
        let hashes = |young| Generations {
            young: Bytes(young),
            old: Bytes(&[]),
            added: 1,
            next: Duration::from_secs(9),
        };
        assert_golden(&PenaltyShardWithPasswords {
            shard,
            refused: hashes(b"refused."),
            repeated: hashes(b"repeated"),
        });
    }

    #[test]
    fn the_form_of_the_other_sections_stays() {
        assert_golden(&Leave { until: Some(7000) });
        let actions = [
            GracefulAction::Move(8, [10, 0, 0, 2].into()),
            GracefulAction::Kick(8, "ann".into()),
            GracefulAction::Flush(vec![[10, 0, 0, 1].into()], 100),
        ];
        let graceful = |action| WaitingCommand {
            ticket: 7,
            action,
            until: Some(9000),
            wait_left: Duration::ZERO,
            pace: None,
        };
        assert_golden(&actions.map(graceful).to_vec());
        assert_golden(&vec![TicketSecret {
            period: 500_000,
            secret: b"secret",
        }]);
        assert_golden(&OwnCertificate("PEM"));
        let mechanisms = vec![StoredMechanism {
            name: "XOAUTH2".into(),
            is_passed: false,
            is_plain: true,
        }];
        assert_golden(&Capabilities {
            auth: mechanisms.clone(),
            groups: vec![GroupCapabilities {
                protocol: "imap".into(),
                backends: vec![([10, 0, 0, 3], 143).into()],
                mechanisms,
                features: vec!["IDLE".into()],
            }],
            smtputf8: Some(true),
        });
    }

    #[test]
    fn the_form_of_commands_operators_and_the_ring_stays() {
        let ip = |last| IpAddr::from([10, 0, 0, last]);
        let proxy = |last| SocketAddr::new(ip(last), 9090);
        let command = WaitingCommand {
            ticket: 7,
            action: GracefulAction::Move(8, BackendId::new(ip(2))),
            until: None,
            wait_left: Duration::from_secs(25),
            pace: None,
        };
        assert_in_frame(GOLDEN_LATE, &vec![command]);
        let knowledge = RingKnowledge {
            partner: None,
            given_up: LateRecords::default(),
            me: proxy(1),
            proxies: vec![proxy(1), proxy(2)],
            unreachable: vec![proxy(2)],
            searches_since: Some(1000),
            is_alone: true,
            compares_until: Some(2000),
            grants: GrantedLeases {
                leases: vec![GrantedLease {
                    proxy: 5,
                    at: 3000,
                    ending_at: Some(100),
                    is_presumed: false,
                }],
                incomplete_until: 50,
            },
            unfenced: vec![proxy(2)],
            leftovers_until: 4000,
            has_tasks: true,
        };
        assert_in_frame(GOLDEN_LATE, &knowledge);
        let operator = OperatorConnection {
            ip: Some(ip(9)),
            peer: AdminClient::decode("peer"),
            is_greeted: true,
            awaits: Some(7),
            replies_in_json: false,
            unread: "HOST-".into(),
            unsent: "OK\n".into(),
            counted: Some(CountedSessions {
                owner: SessionOwner::Backend(Some(BackendId::new(ip(2)))),
                sample_key: 6,
                keys: vec![(3, 4)],
            }),
        };
        assert_in_frame(GOLDEN_LATE, &operator);
    }

    #[test]
    fn the_form_of_locators_stays() {
        let golden = include_bytes!("../../tests/golden/takeover/locators.section");
        let locators = vec![StoredLocator {
            backend: BackendId::of_name(&"imap-0.example.org".parse().unwrap()),
            stamp: 7,
            since: 1_798_000_000,
            address: Some([10, 1, 0, 7].into()),
            former: vec![[10, 1, 0, 3].into()],
            state: StoredLocatorState::Changing,
        }];
        let mut written = Secret::default();
        write(&locators, &mut written);
        assert_eq!(**written, *golden);
        assert_eq!(sections(golden).next().unwrap().read(), Some(locators));
    }

    #[test]
    fn the_form_of_events_stays() {
        let golden = include_bytes!("../../tests/golden/takeover/events.section");
        let events = vec![StoredEvent {
            number: 5,
            first: 4,
            at: 7,
            until: 9,
            count: 2,
            level: "info".to_owned(),
            cause: "order".to_owned(),
            text: "root: reload".to_owned(),
        }];
        let mut written = Secret::default();
        write(&events, &mut written);
        assert_eq!(**written, *golden);
        assert_eq!(sections(golden).next().unwrap().read(), Some(events));
    }

    #[test]
    fn the_form_of_paced_flushes_stays() {
        let golden = include_bytes!("../../tests/golden/takeover/paced-flushes.section");
        let paces = vec![FlushPace {
            ticket: 7,
            rate: NonZeroU32::new(20).unwrap(),
            has_own_limit: true,
        }];
        let mut written = Secret::default();
        write(&paces, &mut written);
        assert_eq!(**written, *golden);
        assert_eq!(sections(golden).next().unwrap().read(), Some(paces));
    }

    #[test]
    fn the_form_of_records_stays() {
        let golden = include_bytes!("../../tests/golden/takeover/records.section");
        let record = |key: &str, stamp, value| crate::ring::RecordLine {
            kind: 0,
            key: key.into(),
            stamp,
            value,
        };
        let records = vec![
            record("ann", 7, Some((9, "why".to_owned()))),
            record("ben", 8, None),
        ];
        let mut written = Secret::default();
        write(&records, &mut written);
        assert_eq!(**written, *golden);
        assert_eq!(sections(golden).next().unwrap().read(), Some(records));
    }

    #[test]
    fn unknown_and_damaged_sections_and_new_fields_are_skipped() {
        let payload =
            b"\x04news\x02\x01\x09\x05leave\x01\x07\x05leave\x04\x01\x09\xff\xff\x05leave\x09\x01";
        let read: Vec<Option<Leave>> = sections(payload).map(|it| it.read()).collect();
        assert_eq!(read, [None, None, Some(Leave { until: Some(9) })]);
    }
}
