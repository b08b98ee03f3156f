//! What the mail threads are told, and in [`upgrade`] what they have for the new process.

pub(crate) mod upgrade;

use std::os::fd::OwnedFd;
use std::sync::Arc;

use crossbeam::channel::Sender;
use homing_core::Mono;
use homing_os::mailbox::Mailbox;
use homing_wire::upgrade::MailboxAnswer;

use self::upgrade::{Asker, Portion};
use crate::config::Served;
use crate::registry::SessionCommand;
use crate::sockets::accept_pause::AcceptPause;
use crate::spool_files::Spooled;
use crate::token::Token;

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

/// How threads end their sessions when the process is about to end.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Retirement {
    /// When the retirement began.
    pub since: Mono,
    /// When the last sessions end.
    pub until: Mono,
    /// Another process has taken over: clients can come back at once, and it looks after their users' places.
    pub can_reconnect: bool,
}
