//! The seam between the mail threads and the rest of the process.
//!
//! | direction | what | type |
//! |---|---|---|
//! | in | configuration | [`crate::config::Served`], one for each listener |
//! | in | commands | [`ThreadCommand`] |
//! | out | events: a session begins, a backend is silent, a password is wrong | [`ThreadLink`] |
//! | out | counters | [`Counts`] |
//!
//! Only the snapshot and the user table are read directly, by `placement`.

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use homing_user_table::homes::Wake;

use crate::auth::penalties::SharedPenalties;
use crate::mail_proxy::MailProxy;
use crate::messages::upgrade::Succession;
use crate::messages::{CommandQueue, ThreadCommand};
use crate::metrics::counts::Counts;
use crate::registry::login_turns::LoginTurns;
use crate::registry::{Registry, SessionOwner};
use crate::spool_files::ResultSender;
use crate::token::Token;

/// One thread's end of the seam.
#[derive(Clone)]
pub(crate) struct ThreadLink {
    /// The thread's place in [`Registry::attach`].
    pub thread: usize,
    pub commands: CommandQueue,
    /// The queues of all threads, once they have started.
    pub queues: Arc<OnceLock<Vec<CommandQueue>>>,
    pub proxy: Arc<MailProxy>,
    pub registry: Arc<Registry>,
    pub penalties: Arc<SharedPenalties>,
    /// How many logins wait for a backend.
    pub turns: Arc<LoginTurns>,
    pub succession: Arc<Succession>,
}

impl ThreadLink {
    /// Leaves a command for another thread.
    pub fn send_to(&self, thread: usize, command: ThreadCommand) {
        if let Some(queue) = self.queues.get().and_then(|all| all.get(thread)) {
            queue.send(command);
        }
    }

    pub fn counts(&self) -> &Counts {
        &self.proxy.counts
    }

    /// Whether this client is banned. If so, it is counted and logged, and the caller must close its connection.
    pub fn rejects_banned(&self, client: IpAddr) -> bool {
        let is_banned = self.proxy.banned.has(client);
        if is_banned {
            self.counts().reject_banned();
            self.proxy.banned.log_rejection(client);
        }
        is_banned
    }

    /// What sends [`ThreadCommand::Wake`] for this client to this thread.
    pub fn waker(&self, client: Token) -> Wake {
        let commands = Arc::clone(&self.commands);
        Arc::new(move || commands.send(ThreadCommand::Wake(client)))
    }

    /// What sends [`ThreadCommand::HomeKnown`] to this thread.
    pub fn question_waker(&self) -> Wake {
        let commands = Arc::clone(&self.commands);
        Arc::new(move || commands.send(ThreadCommand::HomeKnown))
    }

    /// What sends [`ThreadCommand::Spooled`] to this thread.
    pub fn spool_results(&self) -> ResultSender {
        let commands = Arc::clone(&self.commands);
        Box::new(move |result| commands.send(ThreadCommand::Spooled(result)))
    }

    /// This thread as the owner of a client's sessions.
    pub fn owner(&self, client: Token) -> SessionOwner {
        SessionOwner::Thread {
            thread: self.thread,
            client,
        }
    }
}
