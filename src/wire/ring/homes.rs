//! `RECORD` and `HOMES` (docs/protocol/ring-extensions.md, records).

use serde::{Deserialize, Serialize};

use super::fields::{Fields, u64_of};
use super::query::{push_proxy, push_text};
use super::{MemberId, RingError, RingLevel};
use crate::line::push_field;

/// Most bytes of a record's key: the longest mail address.
pub const MAX_RECORD_KEY: usize = 320;
/// The room in a line for a record's key, with every byte escaped, and its text.
const ROOM_FOR_RECORD: usize = 940;
/// The room for the questions of one `HOMES` line, behind the longest addresses and numbers.
pub const ROOM_FOR_QUESTIONS: usize = 780;
/// What an [`AliasComparison`] takes of that room.
pub const ROOM_FOR_ALIASES: usize = 21;

/// A `RECORD` line: the state of one record. An upgrade carries it over too, so its fields are a stored format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordLine {
    /// What the record is about. A proxy ignores kinds that it does not know.
    pub kind: u32,
    /// The record's key, at most [`MAX_RECORD_KEY`] bytes.
    pub key: Vec<u8>,
    /// Last writer wins: of two lines about a key the one with the higher stamp is the later one.
    pub stamp: u64,
    /// When it was set, in seconds since 1970, and a text as [`RecordLine::text`] returns it. `None`: it is lifted.
    pub value: Option<(u64, String)>,
}

impl RecordLine {
    /// An operator's words as a text that fits a line with this key, and is harmless in lines and logs.
    pub fn text(key: &[u8], bytes: &[u8]) -> String {
        let mut text = String::from_utf8_lossy(bytes).replace(char::is_control, " ");
        text.truncate(text.floor_char_boundary(ROOM_FOR_RECORD.saturating_sub(2 * key.len())));
        text
    }

    pub(super) fn read(fields: Fields<'_>) -> Result<RecordLine, RingError> {
        let mut fields = fields.at_least(3)?;
        let (kind, key) = (fields.u32("kind")?, fields.string().into_owned());
        if key.len() > MAX_RECORD_KEY {
            return Err(fields.bad("key", b"(too long)"));
        }
        let stamp = fields.u64("stamp")?;
        let value = match fields.is_over() {
            true => None,
            false => Some((
                fields.u64("since")?,
                RecordLine::text(&key, &fields.string()),
            )),
        };
        Ok(RecordLine {
            kind,
            key,
            stamp,
            value,
        })
    }

    pub(super) fn push(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(b"RECORD");
        push_field(self.kind, out);
        push_text(&self.key, out);
        push_field(self.stamp, out);
        if let Some((since, text)) = &self.value {
            push_field(*since, out);
            push_text(text.as_bytes(), out);
        }
    }
}

/// A `HOMES` line. It passes all proxies, and each adds what it knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HomesRound {
    /// The proxy that reads the result.
    pub asker: MemberId,
    /// The number of the asker's round.
    pub number: u32,
    /// As in [`super::MayMove::turns`].
    pub turns: u32,
    /// How often the line was sent.
    pub hops: u32,
    /// Proxies end the sessions that are in the way of a question. Otherwise they only report them.
    pub ends_sessions: bool,
    /// The digest of the first proxy that places users.
    pub digest: Option<u64>,
    /// The first proxy with another digest.
    pub differs: Option<MemberId>,
    /// The first proxy without `state_path`.
    pub lacks_state: Option<MemberId>,
    /// The first Dovecot director that was met. It does not know the line.
    pub dovecot: Option<MemberId>,
    /// `None`: the asker does not compare aliases now, or the line has passed a proxy that cannot.
    pub aliases: Option<AliasComparison>,
    /// The questions, which take [`ROOM_FOR_QUESTIONS`] at most.
    pub questions: Vec<HomeQuestion>,
}

/// Whether all proxies have the asker's aliases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AliasComparison {
    /// The digest of the asker's aliases.
    pub digest: u64,
    /// A proxy has another digest.
    pub differs: bool,
}

/// The name from which the asker's rules have made the mailbox of a question.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AskedName {
    /// The name before aliases are looked up.
    pub name: Vec<u8>,
    /// The mailbox has another spelling of an international domain than the last release would give it.
    pub is_respelled: bool,
}

/// A user is about to get a session at a tag.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HomeQuestion {
    /// The full name of the mailbox.
    pub mailbox: Vec<u8>,
    /// `None`: the asker's map has no home for the user.
    pub tag: Option<Vec<u8>>,
    /// False: an auth service has named the tag, so no map can dispute it.
    pub is_from_map: bool,
    /// `None`: only the tag is in question.
    pub name: Option<AskedName>,
    /// The strongest objection so far.
    pub objection: Objection,
}

/// What a proxy has against a [`HomeQuestion`], the weakest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Objection {
    /// No objection.
    None = 0,
    /// The proxy cannot know at the moment.
    Unsure = 1,
    /// The user has sessions at another tag.
    Busy = 2,
    /// The proxy's map gives the user another home, or its aliases give the name another mailbox.
    Disputed = 3,
}

const OBJECTIONS: [Objection; 4] = [
    Objection::None,
    Objection::Unsure,
    Objection::Busy,
    Objection::Disputed,
];
/// Bits of a question's flags, above its objection.
const HAS_TAG: u32 = 4;
const FROM_MAP: u32 = 8;
const HAS_NAME: u32 = 16;
const IS_RESPELLED: u32 = 32;
/// The bits of a round's flags behind those of its three proxies.
const ENDS_SESSIONS: u32 = 8;
const HAS_ALIASES: u32 = 16;
const ALIASES_DIFFER: u32 = 32;

impl HomeQuestion {
    /// The most bytes that it takes in a line. `None`: no line can carry it.
    pub fn size(&self) -> Option<usize> {
        let name = self.name.iter().flat_map(|asked| &asked.name);
        let bytes = || (self.mailbox.iter().chain(self.tag.iter().flatten())).chain(name.clone());
        let size = 5
            + usize::from(self.name.is_some())
            + bytes().map(|it| 1 + usize::from(*it < b' ')).sum::<usize>();
        (size <= ROOM_FOR_QUESTIONS && bytes().all(|it| *it != 0)).then_some(size)
    }

    fn read(fields: &mut Fields<'_>) -> Result<HomeQuestion, RingError> {
        let flags = fields.u32("flags")?;
        let (mailbox, tag) = (fields.string(), fields.string());
        Ok(HomeQuestion {
            mailbox: mailbox.into_owned(),
            tag: (flags & HAS_TAG != 0).then(|| tag.into_owned()),
            is_from_map: flags & FROM_MAP != 0,
            name: (flags & HAS_NAME != 0).then(|| AskedName {
                name: fields.string().into_owned(),
                is_respelled: flags & IS_RESPELLED != 0,
            }),
            objection: OBJECTIONS[flags as usize % OBJECTIONS.len()],
        })
    }

    /// A peer that cannot compare names has another mailbox for a respelled one. So the sender objects for it.
    fn push(&self, compares_names: bool, out: &mut Vec<u8>) {
        let is_respelled = self.name.as_ref().is_some_and(|asked| asked.is_respelled);
        let objection = if is_respelled && !compares_names {
            Objection::Disputed
        } else {
            self.objection
        };
        let name = self.name.as_ref().filter(|_| compares_names);
        let flags = objection as u32
            | (u32::from(self.tag.is_some()) * HAS_TAG)
            | (u32::from(self.is_from_map) * FROM_MAP)
            | (u32::from(name.is_some()) * HAS_NAME)
            | (u32::from(is_respelled && compares_names) * IS_RESPELLED);
        push_field(flags, out);
        push_text(&self.mailbox, out);
        push_text(self.tag.as_deref().unwrap_or_default(), out);
        if let Some(asked) = name {
            push_text(&asked.name, out);
        }
    }
}

impl HomesRound {
    pub(super) fn read(fields: Fields<'_>) -> Result<HomesRound, RingError> {
        let mut fields = fields.at_least(7)?;
        let (asker, number) = (fields.proxy()?, fields.u32("number")?);
        let (turns, hops) = (fields.u32("turns")?, fields.u32("hops")?);
        let digest = match &*fields.string() {
            b"" => None,
            text => Some(u64_of(text).ok_or_else(|| fields.bad("digest", text))?),
        };
        let flags = fields.u32("flags")?;
        let mut named = |bit: u32| (flags & bit != 0).then(|| fields.proxy()).transpose();
        let (differs, lacks_state, dovecot) = (named(1)?, named(2)?, named(4)?);
        let (mut questions, mut room) = (Vec::new(), ROOM_FOR_QUESTIONS);
        let mut aliases = None;
        if flags & HAS_ALIASES != 0 {
            room -= ROOM_FOR_ALIASES;
            aliases = Some(AliasComparison {
                digest: fields.u64("aliases")?,
                differs: flags & ALIASES_DIFFER != 0,
            });
        }
        while !fields.is_over() {
            let question = HomeQuestion::read(&mut fields)?;
            let left = question.size().and_then(|it| room.checked_sub(it));
            room = left.ok_or_else(|| fields.bad("question", b"(too long)"))?;
            questions.push(question);
        }
        Ok(HomesRound {
            asker,
            number,
            turns,
            hops,
            ends_sessions: flags & ENDS_SESSIONS != 0,
            digest,
            differs,
            lacks_state,
            dovecot,
            aliases,
            questions,
        })
    }

    /// `level`: that of the peer.
    pub(super) fn push(&self, level: RingLevel, out: &mut Vec<u8>) {
        let compares_names = level >= RingLevel::V21;
        let aliases = self.aliases.filter(|_| compares_names);
        out.extend_from_slice(b"HOMES");
        push_proxy(self.asker, out);
        for number in [self.number, self.turns, self.hops] {
            push_field(number, out);
        }
        match self.digest {
            Some(digest) => push_field(digest, out),
            None => out.push(b'\t'),
        }
        let named = [self.differs, self.lacks_state, self.dovecot];
        let bits = named.iter().zip([1, 2, 4]).filter(|it| it.0.is_some());
        let flags = bits.map(|it| it.1).sum::<u32>()
            | (u32::from(self.ends_sessions) * ENDS_SESSIONS)
            | (u32::from(aliases.is_some()) * HAS_ALIASES)
            | (u32::from(aliases.is_some_and(|aliases| aliases.differs)) * ALIASES_DIFFER);
        push_field(flags, out);
        for proxy in named.into_iter().flatten() {
            push_proxy(proxy, out);
        }
        if let Some(aliases) = aliases {
            push_field(aliases.digest, out);
        }
        for question in &self.questions {
            question.push(compares_names, out);
        }
    }
}
