//! Replies of one line.

use serde::{Deserialize, Serialize};

use super::field::{FieldCodec, Plain, number, text};
use crate::identity::BackendId;
use crate::line::{escape_into, fields};

/// The outcome of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reply {
    /// Done, or begun.
    Ok,
    /// No such backend or proxy.
    NotFound,
    /// The user is being moved, too many kicks are under way, or the name cannot be hashed.
    TryAgain,
    /// The ring was not synced in 30 s. Says nothing of whether the change was made: not, if the
    /// command still waited to run.
    SyncTimedOut,
    /// The weight is above [`super::MAX_WEIGHT`].
    #[serde(rename = "too_many_vhosts")]
    WeightTooHigh,
    /// The backend has another tag.
    TagCannotChange,
    /// The backend has changed since the ring was synced.
    BeingUpdated,
}

impl Reply {
    /// The reply of one line; `None`: words that no proxy should say.
    pub fn read(line: &[u8]) -> Option<Reply> {
        [
            Reply::Ok,
            Reply::NotFound,
            Reply::TryAgain,
            Reply::SyncTimedOut,
            Reply::WeightTooHigh,
            Reply::TagCannotChange,
            Reply::BeingUpdated,
        ]
        .into_iter()
        .find(|reply| reply.text().as_bytes() == line)
    }

    /// The reply's text, without LF.
    pub fn text(self) -> &'static str {
        match self {
            Reply::Ok => "OK",
            Reply::NotFound => "NOTFOUND",
            Reply::TryAgain => "TRYAGAIN",
            Reply::SyncTimedOut => "Ring sync timed out",
            Reply::WeightTooHigh => "vhost count too large",
            Reply::TagCannotChange => "host tag can't be changed",
            Reply::BeingUpdated => "host is already being updated - try again later",
        }
    }

    /// Appends the line.
    pub fn write(self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.text().as_bytes());
        out.push(b'\n');
    }
}

/// The answer to USER-LOOKUP.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LookupRow {
    /// Where the user is, and when it will be forgotten; `None`: it is unknown.
    pub current: Option<(BackendId, u64)>,
    /// Where the hash ring would send the user.
    pub hashed: Option<BackendId>,
    /// Where the hash ring of the settings would.
    pub initial: Option<BackendId>,
}

/// What only Homing says about a user: a name, and a value.
pub type Fact = (String, String);

impl LookupRow {
    /// Appends the row, with facts in fields of their own, each `name=value`.
    pub fn write(&self, facts: &[Fact], out: &mut Vec<u8>) {
        let text =
            |backend: Option<BackendId>| backend.map(BackendId::wire_text).unwrap_or_default();
        let (current, expires) = self.current.unzip();
        let (current, hashed, initial) = (text(current), text(self.hashed), text(self.initial));
        let expires = expires.unwrap_or(0);
        out.extend(format!("{current}\t{expires}\t{hashed}\t{initial}").bytes());
        for (name, value) in facts {
            out.push(b'\t');
            escape_into(format!("{name}={value}").as_bytes(), out);
        }
        out.push(b'\n');
    }

    /// Reads the row and its facts; Dovecot sends none. `None`: the line is something else, such as [`Reply::TryAgain`].
    pub fn read(line: &[u8]) -> Option<(LookupRow, Vec<Fact>)> {
        let mut fields = fields(line);
        let current: Option<BackendId> = Plain.read(fields.next()?)?;
        let row = LookupRow {
            current: current.zip(Some(number(fields.next()?)?)),
            hashed: Plain.read(fields.next()?)?,
            initial: Plain.read(fields.next()?)?,
        };
        let fact = |field: &[u8]| {
            let text = text(field);
            let (name, value) = text.split_once('=')?;
            Some((name.to_owned(), value.to_owned()))
        };
        Some((row, fields.filter_map(fact).collect()))
    }
}

/// Sessions that should have ended and have not.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Misplaced {
    /// The number of misplaced sessions; `None`: nobody can list them, and nobody can end any.
    pub count: Option<u64>,
    /// Why, as far as it is known; else empty.
    pub why: String,
}

/// Appends a line of `OK` and these fields. Counts of sessions and confirmations have this form.
pub fn write_ok(fields: &[String], out: &mut Vec<u8>) {
    out.extend_from_slice(b"OK");
    for field in fields {
        out.push(b'\t');
        escape_into(field.as_bytes(), out);
    }
    out.push(b'\n');
}

/// The fields that [`write_ok`] has written; `None`: the line is another one.
pub fn read_ok(line: &[u8]) -> Option<Vec<String>> {
    let mut fields = fields(line);
    (fields.next()? == b"OK").then(|| fields.map(text).collect())
}
