//! Sessions are ended and flush scripts are run here, away from the ring thread, which must
//! wait for nobody (docs/protocol/kicks.md).
//!
//! | module | what it does |
//! |---|---|
//! | `sessions_thread` | the thread: a connection to Dovecot's service, and what [`core::sessions`](homing_core::sessions) wants |
//! | `listing` | which sessions there are |
//! | `permissions` | whether this process may end sessions |
//! | `flush` | flush scripts, each on a thread of its own |

use std::io;
use std::sync::Arc;

use homing_core::locators::Locators;
use homing_core::ring::{Flush, FlushResult, Kick};
use homing_core::sessions::Names;
use homing_core::{UserHash, UserKey};
use homing_os::mailbox::Mailbox;
use homing_os::threads::{self, Cpus};
use homing_settings::mail::serves_only_mail;
use homing_settings::{Config, FlushUri, KickService, SharedConfig};
use homing_wire::identity::BackendId;

mod flush;
mod listing;
mod permissions;
mod sessions_thread;
#[cfg(test)]
mod tests;

pub use listing::{DovecotSession, Listed, Unlisted, User, are_left, learn, list};
pub use permissions::open_doors;

/// The service of Dovecot's that ends sessions. Clients that all come to Homing itself have none there.
fn kick_service(config: &Config) -> KickService {
    match config.kick_service {
        KickService::Auto if serves_only_mail(config) => KickService::None,
        service => service,
    }
}

/// What is run when a user has been moved.
fn flush_script(config: &Config) -> Option<FlushUri> {
    let command = config.director_flush_command.as_ref();
    // A percent sign in a program's name is no variable.
    let command = command.map(|path| path.display().to_string().replace('%', "%%"));
    let socket = config.director_flush_socket.clone();
    socket.or(command.map(FlushUri::Exec))
}

/// How the names of master users are read, if there are any.
fn master_users(settings: &Config) -> Option<Names> {
    let separator = settings.auth_master_user_separator?;
    // Anyone who places users has refused a wrong one.
    let template = settings.username_template().ok()?;
    Some(Names {
        template: Arc::new(template),
        separator,
    })
}

/// Tells a command from an earlier one about the same user.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// A kick or flush script that has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// A command to end sessions, whatever came of it.
    Kick(Ticket, Kick),
    /// A flush script.
    Flush(Ticket, UserKey, FlushResult),
    /// Sessions that should have ended go on: how many times more, and why the last time.
    NotEnded(u64, String),
}

/// Takes answers, on any thread.
pub type Answers = Arc<dyn Fn(Answer) + Send + Sync>;

/// Says where a user is. `None`: nowhere, or its hash is known under several tags.
pub type Homes = Arc<dyn Fn(UserHash) -> Option<BackendId> + Send + Sync>;

/// Says where the backends are now.
pub type CurrentLocators = Arc<dyn Fn() -> Locators + Send + Sync>;

/// Begins to end the sessions that a kick means at Homing's own proxy. `None`: there is none.
pub type OwnKicks = Box<dyn Fn(&Kick) -> Option<Box<dyn KickedSessions>> + Send>;

/// The sessions of one kick at Homing's own proxy. The kick is complete when they are gone.
pub trait KickedSessions: Send {
    /// Whether all their connections to backends are closed.
    fn are_gone(&mut self) -> bool;

    /// Ends the sessions that are left, also in the middle of a command.
    fn end_now(&self);
}

enum Message {
    Kick(Ticket, Kick),
    AbortKick(Ticket),
    Flush(Ticket, Flush),
    AbortFlush(Ticket),
    Stop,
}

/// The thread, as seen by the ring. It ends when this is dropped; nobody waits for it, and scripts that
/// run go on by themselves.
pub struct Sessions {
    mailbox: Arc<Mailbox<Message>>,
}

impl Sessions {
    /// Starts the thread. `own`: the sessions of Homing's own proxy.
    ///
    /// # Errors
    /// Out of descriptors or threads.
    pub fn start(
        config: SharedConfig,
        own: OwnKicks,
        answers: Answers,
        homes: Homes,
        locators: CurrentLocators,
    ) -> io::Result<Sessions> {
        let mailbox = Arc::new(Mailbox::new()?);
        let thread = sessions_thread::Thread::new(
            config,
            own,
            answers,
            homes,
            locators,
            Arc::clone(&mailbox),
        )?;
        threads::spawn("sessions", Cpus::All, move || thread.run())?;
        Ok(Sessions { mailbox })
    }

    /// Ends sessions; the answer has the same ticket.
    pub fn kick(&self, ticket: Ticket, kick: Kick) {
        self.mailbox.send(Message::Kick(ticket, kick));
    }

    /// Nobody waits for this answer any more. It may come all the same.
    pub fn abort_kick(&self, ticket: Ticket) {
        self.mailbox.send(Message::AbortKick(ticket));
    }

    /// Runs the flush script; the answer has the same ticket.
    pub fn flush(&self, ticket: Ticket, flush: Flush) {
        self.mailbox.send(Message::Flush(ticket, flush));
    }

    /// Ends a flush script. An answer may come all the same.
    pub fn abort_flush(&self, ticket: Ticket) {
        self.mailbox.send(Message::AbortFlush(ticket));
    }
}

impl Drop for Sessions {
    fn drop(&mut self) {
        self.mailbox.send(Message::Stop);
    }
}
