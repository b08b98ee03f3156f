//! The proxy's threads: lookups, the ring, health checks, kicks, host names and the state on disk.
//!
//! | modules | what they are about |
//! |---|---|
//! | [`lookup_service`], `serving_core`, [`cores`] | serving cores: logins of Dovecot's processes |
//! | [`ring_io`], [`ring_tls`], [`ring_history`] | the ring thread, and what it did |
//! | [`health`], [`host_names`], [`named_backends`], [`messages`] | backends are checked, and their names looked up |
//! | [`member_names`] | the addresses of named proxies |
//! | [`named_servers`] | looks up the auth server, the socketmap and relays again |
//! | [`resolver_files`], `saved_file` | the domains and addresses of host names, kept for the next start |
//! | [`sessions`], [`privileges`] | sessions at Dovecot's login processes; the user that ends them |
//! | `program` | runs an operator's program: a flush script, or the fence command |
//! | [`user_map`] | the homes of users, from a file or a socketmap |
//! | [`state`] | backends and users for the next start |
//! | [`executor`], [`listener`], [`pause`] | how a thread is pinned, gets its listeners, and pauses for an upgrade |

pub mod cores;
pub mod executor;
pub mod health;
pub mod host_names;
pub mod lookup_service;
pub mod member_names;
pub mod messages;
pub mod named_backends;
pub mod named_servers;
pub mod pause;
pub mod privileges;
mod program;
pub mod resolver_files;
pub mod ring_history;
pub mod ring_io;
pub mod ring_tls;
mod saved_file;
mod serving_core;
pub mod sessions;
pub mod state;
pub mod user_map;

pub use homing_dial::listener;
