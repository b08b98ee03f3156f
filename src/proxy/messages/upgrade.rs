//! The sessions and questions that mail threads send to the new process of an upgrade, or get from the old one.

use std::os::fd::OwnedFd;
use std::sync::{Arc, OnceLock};

use homing_mail::Secret;
use homing_os::mailbox::Mailbox;
use homing_wire::upgrade::MailboxQuestion;

use crate::config::Service;
use crate::registry::{LiveSession, SessionGuard};

/// A session between two processes. Nothing reads or writes its sockets, and dropping it closes them.
pub(crate) struct Parcel {
    /// The session stays in the registry on its way, so that kicks find it.
    pub entered: SessionGuard,
    /// All that its connection knows, with its TLS keys.
    pub state: Secret,
    /// The sockets of the client and of the backend.
    pub sockets: [OwnedFd; 2],
}

/// A portion for a mail thread of the new process.
pub(crate) struct Portion {
    pub sessions: Vec<(Parcel, Arc<Service>)>,
    /// The thread of the old process that waits for their adoption.
    pub sender: u32,
}

/// Who gets the answer to a question: a thread, a key there, and a number that no other question of this key has.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Asker {
    pub thread: usize,
    pub key: u64,
    pub serial: u64,
}

/// What threads of the old process have for the new one.
pub(crate) enum Outgoing {
    /// Sessions of this thread. It waits for [`crate::messages::ThreadCommand::Departed`] before it sends more.
    Portion(usize, Vec<Parcel>),
    /// Where a user lives. With a session: whether that may begin.
    Question(Asker, MailboxQuestion, Option<Arc<LiveSession>>),
    /// A thread has sent all sessions that it had at the upgrade.
    Emptied,
}

/// The way to a process that takes sessions and answers questions.
pub(crate) type Successor = Mailbox<Outgoing>;

/// Whether this is the old process of an upgrade. Set once, at the commit.
#[derive(Default)]
pub(crate) struct Succession(OnceLock<Option<Successor>>);

impl Succession {
    /// Returns whether there is a [`Succession::successor`] now.
    pub fn commit(&self, takes_sessions: bool) -> bool {
        let successor = || takes_sessions.then(Mailbox::new)?.ok();
        self.0.get_or_init(successor).is_some()
    }

    /// Whether the new process looks after users, so that the user table of this one goes out of date.
    pub fn is_committed(&self) -> bool {
        self.0.get().is_some()
    }

    /// `None` before the commit, and if the new process takes no sessions.
    #[inline]
    pub fn successor(&self) -> Option<&Successor> {
        self.0.get()?.as_ref()
    }
}
