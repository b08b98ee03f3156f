//! The seam between the mail threads and the rest of the process.
//!
//! | direction | what | type |
//! |---|---|---|
//! | in | configuration | [`Served`], one for each listener |
//! | in | commands | [`ThreadCommand`] |
//! | out | events: a session begins, a backend is silent or has had TLS, a password is wrong | [`ThreadLink`] |
//! | out | counters | [`Counts`] |
//!
//! Only the snapshot and the user table are read directly, by `placement`.

use std::net::IpAddr;
use std::os::fd::OwnedFd;
use std::sync::{Arc, OnceLock};

use crossbeam::channel::Sender;
use homing_core::Mono;
use homing_os::mailbox::Mailbox;
use homing_user_table::homes::Wake;
use homing_wire::upgrade::MailboxAnswer;

use crate::MailProxy;
use crate::auth::penalties::SharedPenalties;
use crate::backend::secured::Secured;
use crate::config::Served;
use crate::listen::accept_pause::AcceptPause;
use crate::metrics::counts::Counts;
use crate::registry::login_turns::LoginTurns;
use crate::registry::{Registry, SessionCommand, SessionOwner};
use crate::routed::Spooled;
use crate::token::Token;
use crate::upgrade::{Asker, Portion, Succession};
use crate::worker::shutdown::Retirement;

/// A command for one mail thread.
pub(crate) enum ThreadCommand {
    /// Accept from this listener, which has this number from now on.
    Listen(usize, OwnedFd, Served),
    /// New connections of this listener get this service.
    Serve(usize, Served),
    /// Stop accepting from a listener.
    Unlisten(usize),
    /// Stop accepting from all listeners, then drop the pause. Sessions end as given; `None`: they go on.
    Close(Arc<AcceptPause>, Option<Retirement>),
    /// Sessions go on again.
    Reopen,
    /// Stop accepting from all listeners, then drop the sender.
    Pause(Sender<()>),
    /// Act on sessions that the registry has found.
    Session(SessionCommand),
    /// End a connection before its login: another thread needs room for a client that has arrived at this time.
    MakeRoom(Mono),
    /// This connection's turn at the password check, or at its backend, may have come. Or its user's home is known.
    Wake(Token),
    /// The spool's thread has done a job.
    Spooled(Spooled),
    /// End sessions gracefully, and the thread with the last one. It answers when no session can begin any more.
    Retire(Retirement, Sender<()>),
    /// The next process is ready for this thread's next portion.
    Departed,
    /// The next process has answered a question.
    Answered(Asker, MailboxAnswer),
    /// Go on with these sessions of the last process.
    Adopt(Portion),
    /// For the last thread: the portion of this sender is adopted.
    Adopted(u32),
    /// For the last thread: the home of a user in a question may be known.
    HomeKnown,
    /// Answer, for the watchdog.
    Alive(Sender<()>),
    /// Close everything, and end.
    Leave,
}

/// Where a thread takes its commands from.
pub(crate) type CommandQueue = Arc<Mailbox<ThreadCommand>>;

/// One thread's end of the seam.
#[derive(Clone)]
pub(crate) struct ThreadLink {
    /// Its place in [`Registry::attach`].
    pub thread: usize,
    pub commands: CommandQueue,
    /// The queues of all threads, once they have started.
    pub queues: Arc<OnceLock<Vec<CommandQueue>>>,
    pub proxy: Arc<MailProxy>,
    pub registry: Arc<Registry>,
    /// Which backends have had TLS.
    pub secured: Arc<Secured>,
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

    pub fn is_banned(&self, client: IpAddr) -> bool {
        self.proxy.banned.has(client)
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

    /// This thread as the owner of a client's sessions.
    pub fn owner(&self, client: Token) -> SessionOwner {
        SessionOwner::Thread {
            thread: self.thread,
            client,
        }
    }
}
