//! What surrounds a command or a question of an operator, for the command line and for HTTP: where the user is, how many
//! sessions end, how many users leave.
//!
//! | module | what it is about |
//! |---|---|
//! | [`conversation`] | what is asked of the connection to a proxy |
//! | [`sessions`] | sessions that a command ends |
//! | [`backends`] | changes of one backend |
//! | [`users`] | moves and kicks |
//! | [`suspensions`] | a user is suspended or resumed |
//! | [`flush`] | users leave a backend |
//! | [`drain`] | they leave it gradually |
//! | [`ring`] | proxies of the ring |
//! | [`plan`] | what a change of backends would move |
//! | [`why`] | why a user is where it is |
//! | [`user_summary`] | whether a user can log in |
//! | [`restore`] | the backends as a dump, and back |

pub mod backends;
pub mod conversation;
pub mod drain;
pub mod flush;
pub mod plan;
pub mod restore;
pub mod ring;
pub mod sessions;
pub mod suspensions;
#[cfg(test)]
mod tests;
pub mod user_summary;
pub mod users;
pub mod why;

pub use conversation::Conversation;
pub use sessions::Ended;
