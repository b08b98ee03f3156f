//! What the driver must do.

use std::net::SocketAddr;

use super::basics::ConnId;
use super::ending::{Flush, Kick};
use super::event::Event;
use super::query::QueryEvent;
use super::request::{Answer, Ticket};
use crate::{Mono, UserKey};
use homing_wire::identity::BackendId;
use homing_wire::ring::{MemberId, SavedVotes};

/// What the driver must do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Connect to this proxy at this locator, from our own address; [`crate::ring::Input::Connected`] or
    /// [`crate::ring::Input::DialFailed`] is the answer.
    Dial(ConnId, MemberId, SocketAddr),
    /// Begin TLS as its client: see [`homing_wire::ring::START_TLS`]. [`crate::ring::Input::Secured`] or
    /// [`crate::ring::Input::Ended`] is the answer; nothing that comes before it is for the machine.
    Secure(ConnId),
    /// Try once more to write `rest`, without waiting, and close.
    Close(ConnId, Vec<u8>),
    /// End sessions. [`crate::ring::Input::Kicked`] or [`crate::ring::Input::KickOver`] is the answer.
    Kick(Kick),
    /// A kick that is no longer needed; its answer is ignored.
    AbortKick(UserKey),
    /// Run the flush script.
    Flush(Flush),
    /// Stop waiting for the result of this user's flush script.
    AbortFlush(UserKey),
    /// Run a tag's `promote_command`. [`crate::ring::Input::Promoted`] is the answer.
    Promote(Box<Promote>),
    /// Lookups of this user that wait must be tried again. After a new snapshot all are anyway.
    Wake(UserKey),
    /// The answer to a request ([`crate::ring::Input::Request`]).
    Answer(Ticket, Answer),
    /// An event for the thread that asks and answers queries.
    Query(Box<QueryEvent>),
    /// Keep this for the next process, in place of the one before. After [`crate::ring::Ring::save_votes_on_disk`],
    /// [`crate::ring::Input::VotesSaved`] with the serial is the answer.
    SaveVotes(u64, Box<SavedVotes>),
    /// An event for the log.
    Event(Event),
}

/// One run of a tag's `promote_command`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Promote {
    /// The tag.
    pub tag: Box<[u8]>,
    /// The backend that is to serve.
    pub new: BackendId,
    /// The backend that has served.
    pub old: BackendId,
    /// When the command is killed.
    pub until: Mono,
}
