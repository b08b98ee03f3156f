//! The operator's interfaces: the admin socket and HTTP. [`homing_api`] has their requests and documents.
//!
//! | modules | what they are about |
//! |---|---|
//! | [`admin_io`] | the thread of the admin listeners |
//! | [`http_io`] | the thread of the HTTP listeners |
//! | `lazy_thread` | how either thread starts with its first listener |
//! | [`peer`] | the client of either, for the log |
//! | `daemon_handles` | the parts of the daemon that both look at |
//! | `process_record` | the results of reloads and upgrades |
//! | `verdict_cache` | the latest verdict of the tier |
//! | [`auth_users`] | the users that Dovecot's auth lists |

pub mod admin_io;
pub mod auth_users;
mod daemon_handles;
pub mod http_io;
mod lazy_thread;
pub mod peer;
mod process_record;
mod verdict_cache;

pub use daemon_handles::DaemonHandles;
pub use process_record::ProcessRecord;
pub use verdict_cache::VerdictCache;
