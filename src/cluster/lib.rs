//! The threads that make proxies a cluster: the ring, health checks, DNS and the state on disk.
//!
//! | modules | what they are about |
//! |---|---|
//! | [`ring_io`], [`ring_tls`], [`ring_history`] | the ring thread, and what it did |
//! | [`health`] | checks backends, and votes on them |
//! | [`messages`] | what other threads send to the ring thread and the health thread |
//! | `candidates` | which configured backends may join the ring by themselves |
//! | [`dns`] | looks up the names of backends, proxies and other servers |
//! | [`user_map`] | the homes of users, from a file or a socketmap |
//! | [`state`] | backends and users for the next start |

mod candidates;
pub mod dns;
pub mod health;
pub mod messages;
pub mod ring_history;
pub mod ring_io;
pub mod ring_tls;
pub mod state;
pub mod user_map;
