//! Files that both the proxy and the proxy read or write.
//!
//! | module | what it does |
//! |---|---|
//! | `error` | why a file that the settings name cannot be used |
//! | `mark` | notices that a file has changed |
//! | `names` | the rules for names, with the file of aliases |
//! | `password` | a file with one password |
//! | `tls_client` | TLS towards a server, with Homing's own certificate |
//! | [`kept_file`] | writes a file for the next process |

mod error;
pub mod kept_file;
mod mark;
mod names;
mod password;
mod tls_client;

pub use error::SetupError;
pub use mark::{Mark, mark};
pub use names::names;
pub use password::read_password;
pub use tls_client::tls_client;
