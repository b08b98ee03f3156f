//! Rigs, mock servers and clients that the tests of all crates share. A rig that one suite needs stays in that suite.
//!
//! | module | what it has |
//! |---|---|
//! | [`tier`] | proxies before backends, from a builder: where a new test of whole processes starts |
//! | [`e2e`] | real Dovecots, a director between them, and real mail clients |
//! | [`standalone`] | a Homing process without Dovecot: its settings, log, signals and takeovers |
//! | [`manual`] | the recipes of the manual, as its pages have them |
//! | [`situations`] | what can happen to a tier, each with its verdict |
//! | [`imap_backend`] | a scripted IMAP server |
//! | [`wrong_password`] | how any mock backend rejects the password by which Homing tests it |
//! | [`socketmap`] | a socketmap server, for `user_map` |
//! | [`http_client`] | single HTTP requests, byte by byte |
//! | [`authority`] | a certificate authority |
//! | [`tls_client`] | TLS as a client, with and without verification |
//! | [`nonce_ledger`] | finds a TLS nonce that has sealed twice |
//! | [`name_server`] | a real DNS server |
//! | [`networks`] | loopback addresses that no other test has |
//! | [`dead_socket`] | sockets that refuse every connection |
//! | [`clock`], [`heartbeat`] | bounded waits, and whether the machine stood still |
//! | [`shifted_clocks`] | ages a running proxy, or steps its date |
//! | [`child`] | a test that runs itself again, as a child process |
//! | [`released`] | the records of releases, and the facts that are compared with them |
//! | [`user_table`] | user tables for unit tests |
//! | [`drivers`] | the I/O drivers that this machine allows |
//! | [`seccomp`] | forbids system calls to a process |
//! | [`base64`] | base64 that does not come from the code under test |

#![allow(
    missing_docs,
    clippy::new_without_default,
    reason = "only tests use this crate, and its constructors start processes or claim resources"
)]

pub mod authority;
pub mod base64;
pub mod child;
pub mod clock;
pub mod dead_socket;
pub mod drivers;
pub mod e2e;
pub mod heartbeat;
pub mod http_client;
pub mod imap_backend;
pub mod manual;
pub mod name_server;
pub mod networks;
pub mod nonce_ledger;
pub mod released;
pub mod seccomp;
pub mod shifted_clocks;
pub mod situations;
pub mod socketmap;
pub mod standalone;
pub mod tier;
pub mod tls_client;
pub mod user_table;
pub mod wrong_password;

/// The program under test. Cargo builds it for the suites below `tests/`, but not for unit tests.
pub const HOMING: &str = env!("HOMING_PROGRAM");
