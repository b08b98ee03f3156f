//! Mail clients in an upgrade (docs/protocol/upgrade.md).
//!
//! The new process first learns all sessions, and knows them as its own: it shows them, looks after their users, and has
//! them ended when a user moves. Then the sessions themselves follow, in portions. Logins that are under way finish in
//! the old process, which asks the new one where their users live.
//!
//! | module | what it does |
//! |---|---|
//! | `old_process` | lists its sessions, sends portions and questions |
//! | `new_process` | knows the sessions, answers, and gives portions to its mail threads |
//! | `answers` | where the user of a login in the old process lives |
//! | `homes` | where the backend of a session comes from |

mod answers;
mod homes;
mod new_process;
mod old_process;

use std::os::fd::OwnedFd;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use homing_mail::Secret;
use homing_os::mailbox::Mailbox;
use homing_os::sandbox;
use homing_wire::upgrade::MailboxQuestion;

use crate::config::Service;
use crate::registry::{LiveSession, SessionGuard};
pub(crate) use new_process::PredecessorSessions;
pub use old_process::SessionTransfer;

/// Sessions in a portion. They stand still together, and each has two of a frame's 250 descriptors.
pub(crate) const PORTION: usize = 100;
/// How often each side looks at its timers.
const PAUSE: Duration = Duration::from_millis(50);
/// How long the other process may take for a frame, or for a portion. Then it counts as dead.
const LIMIT: Duration = Duration::from_secs(20);

/// A session between two processes. Nothing reads or writes its sockets, and dropping it closes them.
pub(crate) struct Parcel {
    /// It stays in the registry on its way, so that kicks find it.
    pub entered: SessionGuard,
    /// All that its connection knows, with its TLS keys.
    pub state: Secret,
    /// Those of the client and of the backend.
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
    /// Sessions of this thread. It waits for [`crate::worker::link::ThreadCommand::Departed`] before it sends more.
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

/// In test builds the process dies here for the n-th time, if `HOMING_CRASH_AT` is `STEP N FILE` and this process is the
/// one that removes the file. No other thread passes the step meanwhile.
pub(crate) fn crash_point(step: &str) {
    static PASSED: parking_lot::Mutex<usize> = parking_lot::Mutex::new(0);
    if cfg!(debug_assertions)
        && let Ok(wanted) = std::env::var("HOMING_CRASH_AT")
        && let [name, count, file] = Vec::from_iter(wanted.splitn(3, ' '))[..]
        && name == step
    {
        let mut passed = PASSED.lock();
        *passed += 1;
        let file = file.to_owned();
        let remove = move || std::fs::remove_file(file).is_ok();
        if count.parse() == Ok(*passed) && sandbox::run_unconfined(remove).unwrap_or(false) {
            let _ = nix::sys::signal::raise(nix::sys::signal::SIGKILL);
        }
    }
}
