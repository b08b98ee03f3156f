//! Operations: the typed requests that take several steps, such as a move with its count of sessions.
//!
//! The daemon runs them, for the command line and for HTTP. The command line runs the same code only where the daemon
//! cannot: at Dovecot's director, and from an upgrade on. Each step is a command or a request of
//! one step, with its own line in the log.
//!
//! | module | what it is about |
//! |---|---|
//! | [`conversation`] | how the steps reach their handlers |
//! | [`progress`] | what a client of the admin socket reads while its operation runs |
//! | `table` | the macro that declares operations and their routes |
//! | [`sessions`] | sessions that a command ends |
//! | `remote_sessions` | a user's sessions that end at other proxies |
//! | [`fixed_sessions`] | sessions that stay at a backend, because the auth service names it |
//! | [`backends`] | changes of one backend |
//! | `guards` | what must hold before a backend is added or removed |
//! | [`places`] | where a user is |
//! | [`users`] | moves and kicks |
//! | [`suspensions`] | a user is suspended or resumed |
//! | [`homes`] | changes of home records |
//! | [`flush`] | users leave a backend |
//! | [`drain`] | they leave it gradually |
//! | [`disable`] | a backend goes down, and its users leave |
//! | [`ring`] | proxies of the ring |
//! | [`plan`] | what a change of backends would move |
//! | [`why`] | why a user is where it is |
//! | [`user_summary`] | whether a user can log in |
//! | [`restore`] | the backends as a dump, and back |

/// Like `?` for the inner error: a rejection is a reply, not a fault of the conversation.
macro_rules! accepted {
    ($result:expr) => {
        match $result {
            Ok(reply) => reply,
            Err(error) => return Ok(Err(error)),
        }
    };
}

pub mod backends;
pub mod conversation;
pub mod disable;
pub mod drain;
pub mod fixed_sessions;
pub mod flush;
mod guards;
pub mod homes;
#[cfg(test)]
mod json_tests;
pub mod places;
pub mod plan;
pub mod progress;
mod remote_sessions;
pub mod restore;
pub mod ring;
pub mod sessions;
pub mod suspensions;
pub(crate) mod table;
#[cfg(test)]
mod tests;
pub mod user_summary;
pub mod users;
pub mod why;

pub use conversation::Conversation;
pub use sessions::Ended;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::http::{Arguments, Document, Problem};
use crate::requests::AnyOperation;

/// A typed request of several steps. Its routes stand in [`crate::requests`].
pub trait Operation: Clone + Into<AnyOperation> {
    /// The result, also of a change that the proxy has rejected.
    type Reply: Serialize + DeserializeOwned;

    /// Takes the steps. The same responses must lead to the same steps, so that [`progress::Resumed`] can go on.
    fn run<C: Conversation>(
        &self,
        proxy: &mut C,
    ) -> impl Future<Output = Result<Self::Reply, C::Fault>> + Send;

    /// The reply as HTTP shows it.
    fn document(&self, reply: Self::Reply, _: &Arguments) -> Result<Document, Problem> {
        Document::new(&reply)
    }
}
