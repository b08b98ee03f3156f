//! The threads that make proxies a cluster: the ring, health checks, DNS and the state on disk.
//!
//! | modules | what they are about |
//! |---|---|
//! | [`ring_io`], [`ring_tls`], [`ring_history`] | the ring thread, and what it did |
//! | [`health`], [`host_names`], [`named_backends`], [`messages`] | backends are checked, and their names looked up |
//! | [`member_names`] | the addresses of named proxies |
//! | [`named_servers`] | looks up the auth server, the socketmap and relays again |
//! | [`resolver_files`] | the domains and addresses of host names, kept for the next start |
//! | [`user_map`] | the homes of users, from a file or a socketmap |
//! | [`state`] | backends and users for the next start |

pub mod health;
pub mod host_names;
pub mod member_names;
pub mod messages;
pub mod named_backends;
pub mod named_servers;
pub mod resolver_files;
pub mod ring_history;
pub mod ring_io;
pub mod ring_tls;
pub mod state;
pub mod user_map;
