//! The rig: real Dovecots of both versions, a director in front of them, real clients.
//!
//! A [`Site`] is what one test owns alone (directory, addresses, password). On it run [`Dovecot`]
//! instances and [`Director`]s; a [`Tier`] is the usual assembly: one proxy, three backends, one
//! director. A [`Client`] talks to the proxy as a mail client would. tests/interop/director/README.md tells how to
//! use them.

pub mod admin;
mod client;
pub mod config;
mod director;
pub mod dovecot;
mod postfix;
pub mod process;
pub mod published;
mod scripted_auth;
pub mod seat;
mod secrets;
mod service;
mod site;
mod smtp_sink;
mod stub_auth;
mod supervised;
mod tier;
mod users;

pub use crate::clock::{self, PATIENCE, now, wait_until};
pub use crate::for_both;
pub use crate::heartbeat::Heartbeat;
pub use client::Client;
pub use director::{Director, DirectorKind, DirectorPlacement, DirectorSpec, Sockets};
pub use dovecot::{Dovecot, HOMING, LoginMode, Version};
pub use postfix::PostfixInstance;
pub use process::{descendants, status_field, wait_gone};
pub use scripted_auth::{ScriptedAuth, Talk};
pub use site::Site;
pub use smtp_sink::Relay;
pub use stub_auth::StubAuth;
pub use supervised::Supervised;
pub use tier::{BACKENDS, Case, Tier, TierSpec, start_lone_proxy, start_script_service};
pub use tier::{backend_address, backend_ports, start_backend, start_backends};
pub use users::{Home, User, make_mail_dir};
