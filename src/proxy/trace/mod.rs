//! `homing user trace`: the dialogues of one user, for an operator.
//!
//! A trace lasts while somebody reads it. Mail threads append to its bounded buffer and never wait for the reader.
//! Without a trace a connection costs one comparison at its start, and one for each piece of data.
//!
//! | module | what it does |
//! |---|---|
//! | `traces` | the traces in progress, and their lines |
//! | `session` | traces a session |
//! | `login` | traces a connection whose user is not known yet |

mod login;
mod session;
mod traces;

pub(crate) use login::LoginTrace;
pub(crate) use session::SessionTrace;
pub(crate) use traces::TracedConnection;
pub use traces::{MAX_DURATION, TooManyTraces, TraceBatch, TraceCommand, Traces};

use homing_os::clock;

use crate::registry::{Registry, SessionCommand, SessionOwner};
use crate::token::Token;

/// Running sessions of one user that a trace joins.
const MAX_SESSIONS: usize = 1000;

impl Traces {
    /// Begins a trace or renews it, and takes its lines. The user's running sessions are told each time, so that those
    /// which an upgrade has brought are traced too.
    ///
    /// # Errors
    /// It is a new one, and there is no room for it.
    pub fn follow(
        &self,
        command: &TraceCommand,
        registry: &Registry,
    ) -> Result<TraceBatch, TooManyTraces> {
        let mailbox = registry
            .sessions
            .naming()
            .rules
            .mailbox(command.user.as_bytes());
        let batch = self.read(command, mailbox.into_bytes(), clock::mono())?;
        for live in registry
            .sessions
            .of_name(command.user.as_bytes())
            .iter()
            .take(MAX_SESSIONS)
        {
            if let SessionOwner::Thread {
                thread,
                client: Token::Client(key),
            } = live.owner()
            {
                registry.command(thread, SessionCommand::Trace(key));
            }
        }
        Ok(batch)
    }
}
