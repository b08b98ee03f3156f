//! What targets have in common. The input is read as a script.
//!
//! Targets of the ring have a machine with its users, as a driver would hold them. Somebody at the other end of each
//! connection reads every line that it writes. Targets of the mail proxy have what surrounds a login.

mod machine;
mod mail;
#[path = "../properties/mod.rs"]
pub mod properties;
mod reader;
#[path = "../../library/tls_records/rig/mod.rs"]
pub mod records;
mod script;

pub use machine::{LIMITS, Machine, backend, proxy, user};
pub use mail::{auth, origin};
pub use reader::Reader;
pub use script::Script;
