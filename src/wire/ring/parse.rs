//! Lines to commands.

use std::borrow::Cow;

use memchr::memchr;

use super::fields::{Fields, text, time_of, u64_of};
use super::{
    ALONE_FIELD, AnswerPart, Broadcast, CONSISTENT_HASHING, Command, Context, Drain, HOMING_FIELD,
    HandUser, HandUsers, HomesRound, Host, JOINING_FIELD, JoinKind, Load, MAJOR, MAX_LINE,
    MAX_WEIGHT, MINOR_USER_TIME, MayLeave, MayMove, Moved, Origin, PROTOCOL, Query, RECALLS_FIELD,
    RecordLine, RingError, Role, RollCall, STALLED_FIELD, Segment, Settings, Stage, Stamps, Sync,
    TLS_FIELD, UPGRADED_FIELD, quiet, usual,
};
use crate::audit::Invocation;
use crate::identity::BackendId;
use crate::line::{shown, split_word};

/// A line, read as far as it is safe to read it at once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Line<'a> {
    /// A whole command.
    Command(Command<'a>),
    /// The origin of one; the rest is behind [`Received::broadcast`].
    Received(Received<'a>),
}

/// A command with an origin, whose own fields were not looked at: those of a duplicate may be
/// anything.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Received<'a> {
    /// Who issued it.
    pub origin: Origin,
    kind: Kind,
    fields: Fields<'a>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    UserWeak,
    Host,
    HostRemove,
    HostFlush,
    UserMove,
    UserKick,
    UserKickAlt,
    UserKickHash,
    UserKilledEverywhere,
    RingOpen,
}

impl Kind {
    fn of(word: &[u8]) -> Option<(Kind, &'static str)> {
        Some(match word {
            b"USER-WEAK" => (Kind::UserWeak, "USER-WEAK"),
            b"HOST" => (Kind::Host, "HOST"),
            b"HOST-REMOVE" => (Kind::HostRemove, "HOST-REMOVE"),
            b"HOST-FLUSH" => (Kind::HostFlush, "HOST-FLUSH"),
            b"USER-MOVE" => (Kind::UserMove, "USER-MOVE"),
            b"USER-KICK" => (Kind::UserKick, "USER-KICK"),
            b"USER-KICK-ALT" => (Kind::UserKickAlt, "USER-KICK-ALT"),
            b"USER-KICK-HASH" => (Kind::UserKickHash, "USER-KICK-HASH"),
            b"USER-KILLED-EVERYWHERE" => (Kind::UserKilledEverywhere, "USER-KILLED-EVERYWHERE"),
            b"RING-OPEN" => (Kind::RingOpen, "RING-OPEN"),
            _ => return None,
        })
    }
}

impl<'a> Received<'a> {
    /// Whether the fields are looked at even in a duplicate: USER-WEAK and USER-KILLED-EVERYWHERE.
    pub fn is_read_when_duplicate(&self) -> bool {
        matches!(self.kind, Kind::UserWeak | Kind::UserKilledEverywhere)
    }

    /// Whether it is about one user, so that it counts also behind later commands.
    pub fn is_of_one_user(&self) -> bool {
        matches!(
            self.kind,
            Kind::UserMove | Kind::UserKick | Kind::UserKickAlt | Kind::UserKickHash
        )
    }

    /// The command's own fields.
    ///
    /// # Errors
    /// `FieldCount`, `BadField`, `ZeroHash`, `WeightTooHigh`.
    pub fn broadcast(&self) -> Result<Broadcast<'a>, RingError> {
        let fields = self.fields;
        Ok(match self.kind {
            Kind::UserWeak => {
                let mut fields = fields.exactly(2)?;
                Broadcast::UserWeak {
                    hash: fields.hash()?,
                    backend: fields.backend("host")?,
                }
            }
            Kind::Host => Broadcast::Host(host(fields)?),
            Kind::HostRemove => Broadcast::HostRemove(fields.exactly(1)?.backend("host")?),
            Kind::HostFlush => Broadcast::HostFlush(fields.exactly(1)?.backend("host")?),
            Kind::UserMove => user_move(fields)?,
            Kind::UserKick => Broadcast::UserKick(fields.exactly(1)?.string()),
            Kind::UserKickAlt => {
                let mut fields = fields.exactly(2)?;
                Broadcast::UserKickAlt {
                    field: fields.string(),
                    value: fields.string(),
                }
            }
            Kind::UserKickHash => {
                let mut fields = fields.exactly(2)?;
                Broadcast::UserKickHash {
                    hash: fields.hash()?,
                    except: fields.backend("spared host")?,
                }
            }
            Kind::UserKilledEverywhere => {
                Broadcast::UserKilledEverywhere(fields.exactly(1)?.hash()?)
            }
            Kind::RingOpen => Broadcast::RingOpen(fields.at_least(1)?.u32("round")?),
        })
    }
}

/// Reads a line, without its LF and the CR before it. A NUL byte ends the line, as it does in C.
///
/// # Errors
/// See [`RingError`]; the connection is of no further use.
pub fn parse(line: &[u8], context: Context) -> Result<Line<'_>, RingError> {
    if line.len() > MAX_LINE {
        return Err(RingError::TooLong);
    }
    if context.stage == Stage::Established
        && let Some(usual) = usual::user(line).or_else(|| usual::users(line))
    {
        return Ok(Line::Command(usual));
    }
    let line = &line[..memchr(0, line).unwrap_or(line.len())];
    if line.is_empty() {
        return Err(RingError::Empty);
    }
    let (word, rest) = split_word(line);
    let word = &*text(word);
    match context.stage {
        Stage::Version => match word {
            b"VERSION" => version(Fields::new("VERSION", rest)),
            _ => Err(not_yet(word, "VERSION")),
        },
        Stage::Me => match word {
            b"ME" => me(Fields::new("ME", rest)),
            b"PROCESS" => {
                super::ProcessToken::read(&mut Fields::new("PROCESS", rest)).map(Command::Process)
            }
            b"VERSION" => Err(RingError::Again("VERSION")),
            _ => Err(not_yet(word, "ME")),
        },
        Stage::Hosts => return host_block(word, rest).map(Line::Command),
        Stage::Handshake => match handshake(word, rest, context).transpose() {
            Some(command) => command,
            None => return ordinary(word, rest),
        },
        Stage::Established => return ordinary(word, rest),
    }
    .map(Line::Command)
}

fn not_yet(word: &[u8], expected: &'static str) -> RingError {
    RingError::NotYet {
        got: shown(word),
        expected,
    }
}

fn host_block<'a>(word: &[u8], rest: Option<&'a [u8]>) -> Result<Command<'a>, RingError> {
    match word {
        b"HOST" => host(Fields::new("HOST", rest)).map(Command::HandHost),
        b"HOST-HAND-END" => {
            let flag = Fields::new("HOST-HAND-END", rest).u32("flag");
            Ok(Command::HostHandEnd(flag.is_ok_and(|flag| flag != 0)))
        }
        b"VERSION" => Err(RingError::Again("VERSION")),
        b"ME" => Err(RingError::Again("ME")),
        _ => Err(RingError::InHostBlock(shown(word))),
    }
}

/// A command that only the handshake has; `None`: it is none.
fn handshake<'a>(
    word: &[u8],
    rest: Option<&'a [u8]>,
    context: Context,
) -> Result<Option<Command<'a>>, RingError> {
    let accepted = context.role == Role::Acceptor;
    match word {
        b"VERSION" => Err(RingError::Again("VERSION")),
        b"ME" => Err(RingError::Again("ME")),
        b"OPTIONS" => options(Fields::new("OPTIONS", rest)).map(Some),
        b"DONE" => Ok(Some(Command::Done)),
        b"HOST-HAND-START" if accepted => {
            let flag = Fields::new("HOST-HAND-START", rest)
                .at_least(1)?
                .u32("flag")?;
            Ok(Some(Command::HostHandStart(flag != 0)))
        }
        b"HOST-HAND-START" => Err(RingError::WrongSide),
        b"U" if accepted => hand_user(Fields::new("U", rest)).map(Some),
        b"UU" if accepted => hand_users(Fields::new("UU", rest))
            .map(Command::HandUsers)
            .map(Some),
        b"USER" if accepted && context.peer_minor < MINOR_USER_TIME => {
            let fields = Fields::new("USER", rest);
            if fields.count() > 2 {
                hand_user(fields).map(Some)
            } else {
                Ok(None)
            }
        }
        _ => Ok(None),
    }
}

fn ordinary<'a>(word: &[u8], rest: Option<&'a [u8]>) -> Result<Line<'a>, RingError> {
    let command = match word {
        b"USER" => user(Fields::new("USER", rest))?,
        b"USERS" => Command::Users(hand_users(Fields::new("USERS", rest))?),
        b"PING" => Command::Ping(load(Fields::new("PING", rest))),
        b"PONG" => Command::Pong(load(Fields::new("PONG", rest))),
        b"SYNC" => Command::Sync(sync(Fields::new("SYNC", rest))?),
        b"CONNECT" => Command::Connect(Fields::new("CONNECT", rest).exactly(2)?.proxy()?),
        b"QUIT" => Command::Quit(joined(Fields::new("QUIT", rest))),
        b"DIRECTOR" => Command::Director(Fields::new("DIRECTOR", rest).at_least(2)?.proxy()?),
        b"DIRECTOR-REMOVE" => {
            let mut fields = Fields::new("DIRECTOR-REMOVE", rest).at_least(2)?;
            Command::DirectorRemove(fields.proxy()?)
        }
        b"USER-KILLED" => Command::UserKilled(Fields::new("USER-KILLED", rest).exactly(1)?.hash()?),
        _ => {
            let Some((kind, name)) = Kind::of(word) else {
                return between_homing(word, rest).map(Line::Command);
            };
            let mut fields = Fields::new(name, rest).at_least(3)?;
            let origin = fields.origin()?;
            return Ok(Line::Received(Received {
                origin,
                kind,
                fields,
            }));
        }
    };
    Ok(Line::Command(command))
}

/// Lines that only Homing proxies have.
fn between_homing<'a>(word: &[u8], rest: Option<&'a [u8]>) -> Result<Command<'a>, RingError> {
    Ok(match word {
        b"ASK" => {
            let mut fields = Fields::new("ASK", rest).exactly(2)?;
            Command::Ask {
                hash: fields.hash()?,
                tag: fields.string(),
            }
        }
        b"PEEK" => {
            let mut fields = Fields::new("PEEK", rest).at_least(2)?;
            Command::Peek {
                hash: fields.hash()?,
                tag: fields.string(),
            }
        }
        b"UNPLACED" => {
            let mut fields = Fields::new("UNPLACED", rest).at_least(2)?;
            Command::Unplaced {
                hash: fields.hash()?,
                backend: fields.backend("host")?,
            }
        }
        b"SETTINGS" => {
            let mut fields = Fields::new("SETTINGS", rest).at_least(3)?;
            Command::Settings(Settings {
                username_hash: fields.u32("username hash")?,
                user_expire: fields.u32("user expiry")?,
                master_user_separator: u8::try_from(fields.u32("separator")?.wrapping_sub(256))
                    .ok(),
                standbys: fields.u32_or("standbys", 0)?,
            })
        }
        b"HOST-GONE" => {
            let mut fields = Fields::new("HOST-GONE", rest).at_least(2)?;
            Command::BackendGone {
                backend: fields.backend("host")?,
                when: fields.optional_time()?.unwrap_or(0),
            }
        }
        b"JOINED" => {
            let mut fields = Fields::new("JOINED", rest).at_least(3)?;
            Command::Joined {
                proxy: fields.proxy()?,
                number: fields.u32("number")?,
            }
        }
        b"ORDERED" => {
            let mut fields = Fields::new("ORDERED", rest).at_least(4)?;
            Command::Ordered {
                proxy: fields.proxy()?,
                number: fields.u32("number")?,
                text: fields.string(),
                invocation: invocation(&fields.string()),
            }
        }
        b"DRAIN" => Command::Drain(drain(Fields::new("DRAIN", rest))?),
        b"QUIET" => quiet::read(Fields::new("QUIET", rest), false)?,
        b"QUIET-IF" => quiet::read(Fields::new("QUIET-IF", rest), true)?,
        b"MOVED" => Command::Moved(moved(Fields::new("MOVED", rest))?),
        b"ROLL" => Command::Roll(RollCall::read(Fields::new("ROLL", rest))?),
        b"VIA" => Command::Via(Segment::read(Fields::new("VIA", rest))?),
        b"QUERY" => Command::Query(Query::read(Fields::new("QUERY", rest))?),
        b"ANSWER" => Command::Answer(AnswerPart::read(Fields::new("ANSWER", rest))?),
        b"NAME" => Command::Name(Fields::new("NAME", rest).at_least(1)?.dns_name()?),
        b"VOTERS" => Command::Voters(super::Voters::read(Fields::new("VOTERS", rest))?),
        b"BALLOT" => Command::Ballot(super::Ballot::read(Fields::new("BALLOT", rest))?),
        b"GOODBYE" => Command::Goodbye(Fields::new("GOODBYE", rest).at_least(1)?.u32("number")?),
        b"KEEPALIVE" => Command::Keepalive,
        b"ASK-FIRST" => Command::AskFirst,
        b"MAY-LEAVE" => Command::MayLeave(MayLeave::read(Fields::new("MAY-LEAVE", rest))?),
        b"MAY-MOVE" => Command::MayMove(MayMove::read(Fields::new("MAY-MOVE", rest))?),
        b"EVACUATE" => Command::Evacuation(super::EvacuationLine::read(
            Fields::new("EVACUATE", rest),
            false,
        )?),
        b"MOVE-FIRST" => Command::Evacuation(super::EvacuationLine::read(
            Fields::new("MOVE-FIRST", rest),
            true,
        )?),
        b"PACE" => Command::Pace(super::PaceQuestion::read(Fields::new("PACE", rest))?),
        b"RECORD" => Command::Record(RecordLine::read(Fields::new("RECORD", rest))?),
        b"HOMES" => Command::Homes(HomesRound::read(Fields::new("HOMES", rest))?),
        b"HOME" => Command::Home(super::HomeLine::read(Fields::new("HOME", rest))?),
        b"HOME-SUMS" => Command::HomeSums(super::HomeSums::read(Fields::new("HOME-SUMS", rest))?),
        b"LOGIN" => Command::Login(super::LoginLine::read(Fields::new("LOGIN", rest))?),
        b"RULES" => Command::Rules(super::RulesLine::read(Fields::new("RULES", rest))?),
        b"LOCATE" => Command::Locate(super::LocatePoll::read(Fields::new("LOCATE", rest))?),
        b"NOT-ASKED" => {
            let mut fields = Fields::new("NOT-ASKED", rest).at_least(5)?;
            Command::NotAsked {
                proxy: fields.proxy()?,
                number: fields.u32("number")?,
                by: fields.proxy()?,
            }
        }
        _ => return Err(RingError::Unknown(shown(word))),
    })
}

/// The last field of ORDERED. The line is valid without it.
fn invocation(field: &[u8]) -> Option<Box<Invocation>> {
    Invocation::try_from(String::from_utf8_lossy(field).into_owned())
        .ok()
        .map(Box::new)
}

/// Only a number is a stamp. Any other third field is one too many.
fn user_move(fields: Fields<'_>) -> Result<Broadcast<'_>, RingError> {
    let mut rest = fields;
    let stamp = std::iter::from_fn(|| rest.optional()).nth(2);
    let stamp = stamp.and_then(|field| u64_of(&field));
    let mut fields = fields.exactly(2 + usize::from(stamp.is_some()))?;
    Ok(Broadcast::UserMove {
        hash: fields.hash()?,
        backend: fields.backend("host")?,
        stamp,
    })
}

fn moved(fields: Fields<'_>) -> Result<Moved, RingError> {
    let mut fields = fields.at_least(4)?;
    Ok(Moved {
        hash: fields.hash()?,
        backend: fields.backend("host")?,
        stamp: fields.u64("stamp")?,
        is_held: fields.u32("held")? != 0,
    })
}

fn drain(fields: Fields<'_>) -> Result<Drain, RingError> {
    let mut fields = fields.at_least(9)?;
    Ok(Drain {
        proxy: fields.proxy()?,
        number: fields.u32("number")?,
        backend: fields.backend("host")?,
        state: fields.u32("state")?,
        rate: fields.u32("rate")?,
        weight: fields.u32("vhost count")?.checked_sub(1),
        begun: fields.optional_time()?.unwrap_or(0),
        moved: fields.optional_time()?.unwrap_or(0),
        until: fields.optional_time()?.unwrap_or(0),
        is_paced: fields.u32_or("paced", 0)? != 0,
    })
}

fn version(fields: Fields<'_>) -> Result<Command<'_>, RingError> {
    let mut fields = fields.at_least(3)?;
    let name = fields.string();
    if *name != *PROTOCOL {
        return Err(RingError::WrongProtocol(shown(&name)));
    }
    let major = fields.u32("major version")?;
    let minor = fields.u32("minor version")?;
    if major != MAJOR {
        return Err(RingError::WrongMajor { major, minor });
    }
    let mut homing = 0;
    let mut tls = false;
    let mut is_joining = false;
    let mut kind = JoinKind::Ordinary;
    let mut recalls = false;
    let mut alone = false;
    while let Some(field) = fields.optional() {
        // Whatever else somebody adds is none of our business.
        let level = field
            .strip_prefix(HOMING_FIELD)
            .and_then(crate::line::number);
        homing = level.unwrap_or(homing);
        tls |= *field == *TLS_FIELD;
        is_joining |= *field == *JOINING_FIELD;
        if *field == *UPGRADED_FIELD {
            kind = JoinKind::Upgraded;
        } else if *field == *STALLED_FIELD {
            kind = JoinKind::Stalled;
        }
        recalls |= *field == *RECALLS_FIELD;
        alone |= *field == *ALONE_FIELD;
    }
    Ok(Command::Version {
        minor,
        homing,
        tls,
        joining: is_joining.then_some(kind),
        recalls,
        alone,
    })
}

fn me(fields: Fields<'_>) -> Result<Command<'_>, RingError> {
    let mut fields = fields.at_least(2)?;
    Ok(Command::Me {
        id: fields.proxy()?,
        time: fields.optional_time()?,
    })
}

fn options(mut fields: Fields<'_>) -> Result<Command<'_>, RingError> {
    while let Some(option) = fields.optional() {
        if *option == *CONSISTENT_HASHING {
            return Ok(Command::Options);
        }
    }
    Err(RingError::NoConsistentHashing)
}

fn host(fields: Fields<'_>) -> Result<Host<'_>, RingError> {
    let mut fields = fields.at_least(2)?;
    let ip = fields.ip("host")?;
    let weight = fields.u32("weight")?;
    if weight > MAX_WEIGHT {
        return Err(RingError::WeightTooHigh(weight));
    }
    let tag = fields.string();
    let (down, changed) = match fields.optional() {
        Some(state) => state_of(&state).ok_or_else(|| fields.bad("state", &state))?,
        None => (false, 0),
    };
    let name = fields.optional().filter(|name| !name.is_empty());
    // Whatever another program may say there is none of our business.
    let stamps = match (fields.optional(), fields.optional()) {
        (Some(ordered), Some(emptied)) => time_of(&ordered)
            .zip(time_of(&emptied))
            .map(|(ordered, emptied)| Stamps { ordered, emptied }),
        _ => None,
    };
    Ok(Host {
        id: BackendId::new(ip),
        weight,
        tag,
        down,
        changed,
        name,
        stamps,
    })
}

/// `U` or `D` and a time.
fn state_of(state: &[u8]) -> Option<(bool, u64)> {
    let (letter, time) = state.split_first()?;
    let down = match letter {
        b'U' => false,
        b'D' => true,
        _ => return None,
    };
    Some((down, time_of(time)?))
}

fn hand_user(fields: Fields<'_>) -> Result<Command<'_>, RingError> {
    let mut fields = fields.at_least(3)?;
    Ok(Command::HandUser(HandUser {
        hash: fields.hash()?,
        backend: fields.backend("host")?,
        time: fields.u32("time")?,
        weak: *fields.string() == *b"w",
    }))
}

fn hand_users(fields: Fields<'_>) -> Result<HandUsers<'_>, RingError> {
    let mut fields = fields.exactly(3)?;
    let host = fields.ip("host")?;
    let since = fields.u32("time")?;
    let packed = fields.string();
    match HandUsers::read(BackendId::new(host), since, packed.clone()) {
        Some(users) => Ok(users),
        None => Err(fields.bad("users", &packed)),
    }
}

fn user(fields: Fields<'_>) -> Result<Command<'_>, RingError> {
    let mut fields = fields.at_least(2)?;
    Ok(Command::User {
        hash: fields.hash()?,
        backend: fields.backend("host")?,
        time: fields.optional_time()?,
    })
}

fn sync(fields: Fields<'_>) -> Result<Sync, RingError> {
    let mut fields = fields.at_least(3)?;
    let proxy = fields.proxy()?;
    let seq = fields.u32("sequence number")?;
    let minor = fields.u32_or("minor version", 0)?;
    let time = match fields.count() {
        0 => None,
        _ => Some(fields.u32("time")?),
    };
    Ok(Sync {
        proxy,
        seq,
        minor,
        time,
        hosts_hash: fields.u32_or("hosts hash", 0)?,
    })
}

/// Two numbers, or nothing.
fn load(mut fields: Fields<'_>) -> Option<Load> {
    let (time, waiting) = (fields.optional()?, fields.optional()?);
    Some(Load {
        time: time_of(&time)?,
        waiting: u64_of(&waiting)?,
    })
}

/// All fields with spaces between them.
fn joined(mut fields: Fields<'_>) -> Cow<'_, [u8]> {
    let mut all = fields.string();
    while let Some(field) = fields.optional() {
        let all = all.to_mut();
        all.push(b' ');
        all.extend_from_slice(&field);
    }
    all
}
