//! The connections of a run, and what they share with the event loop.

use mio::Poll;
use mio::event::Event;

use crate::client::Words;
use crate::error::Error;
use crate::mail::SessionLog;
use crate::plan::Plan;
use crate::stub_auth::Stub;
use crate::tally::Tally;
use crate::workload::{Login, Workload};

/// A full listen queue is tried again after this.
pub(crate) const QUEUE_RETRY: u64 = 1_000_000;
/// A connection that broke is made again after this.
pub(crate) const RECONNECT: u64 = 100_000_000;

/// What the loop and its connections share.
pub(crate) struct Shared<'a> {
    pub(crate) plan: &'a Plan,
    pub(crate) poll: Poll,
    pub(crate) stub: Option<Stub>,
    pub(crate) workload: Workload,
    pub(crate) tally: Tally,
    pub(crate) words: Words,
    /// Room for what is read.
    pub(crate) scratch: Vec<u8>,
    /// Everything allowed was in flight when an arrival was due.
    pub(crate) held: bool,
}

impl Shared<'_> {
    /// Logins that failed go back to the workload.
    pub(crate) fn put_back(&mut self, now: u64) {
        while let Some(login) = self.tally.again.pop() {
            self.workload.try_again(login, now);
        }
    }
}

/// The connections of a run: lookups or mail sessions.
pub(crate) trait Fleet {
    /// Before anything is asked: makes the connections that are kept.
    fn start(&mut self, shared: &mut Shared<'_>, now: u64) -> Result<(), Error>;
    /// Something happened on a connection.
    fn ready(&mut self, shared: &mut Shared<'_>, event: &Event) -> Result<(), Error>;
    /// Hands out the logins that are due, one to each connection in turn.
    fn arrivals(&mut self, shared: &mut Shared<'_>, now: u64) -> Result<(), Error>;
    /// Gives logins to anyone who is free: a phase begins.
    fn proceed_all(&mut self, shared: &mut Shared<'_>, now: u64) -> Result<(), Error>;
    /// Does what was put off to a time that has come.
    fn tick(&mut self, shared: &mut Shared<'_>, now: u64) -> Result<(), Error>;
    /// Whether something was put off to a time soon.
    fn due_soon(&self) -> bool;
    /// Whether connections are still to be closed in order.
    fn busy(&self) -> bool {
        false
    }
    /// Whether sessions are still to be watched after the last login.
    fn is_watching(&self) -> bool {
        false
    }
    /// What was noted about mail sessions, at the end of the run.
    fn into_session_log(self: Box<Self>, _tally: &mut Tally, _now: u64) -> Option<SessionLog> {
        None
    }
    /// Gives up the logins that were not answered yet, each with the number of its target.
    fn abandon(&mut self, each: &mut dyn FnMut(Login, usize));
    /// Nothing came from a target at all.
    fn handshake_error(&self, shared: &Shared<'_>, problem: String) -> Error;
}
