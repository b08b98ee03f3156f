//! The rig: real Dovecots of both versions, a director in front of them, real clients.
//!
//! A [`Site`] is what one test owns alone (directory, addresses, password). On it run [`Dovecot`]
//! instances and [`Director`]s. A [`DirectorTier`] has a Dovecot as its proxy, three backends and
//! one director. A [`Client`] talks to the proxy as a mail client would. tests/interop/director/README.md tells how to
//! use them.

pub mod admin;
mod backend;
mod client;
pub mod config;
mod director;
mod director_tier;
pub mod dovecot;
mod postfix;
pub mod process;
pub mod published;
mod scripted_auth;
pub mod seat;
mod secrets;
pub mod service;
mod site;
mod smtp_sink;
mod stub_auth;
mod supervised;
mod users;

pub use crate::clock::{self, PATIENCE, now, wait_until};
pub use crate::for_both;
pub use crate::heartbeat::Heartbeat;
pub use backend::{start_dovecot, without_userdb_and_doveadm};
pub use client::Client;
pub use director::{Director, DirectorKind, DirectorPlacement, DirectorSpec, Sockets};
pub use director_tier::{
    BACKENDS, Case, DirectorTier, DirectorTierSpec, start_lone_proxy, start_script_service,
};
pub use director_tier::{backend_address, backend_ports, start_backend, start_backends};
pub use dovecot::{Dovecot, HOMING, LoginMode, Version};
pub use postfix::PostfixInstance;
pub use process::{descendants, status_field, wait_gone};
pub use scripted_auth::{ScriptedAuth, Talk};
pub use site::Site;
pub use smtp_sink::Relay;
pub use stub_auth::StubAuth;
pub use supervised::Supervised;
pub use users::{Home, User, make_mail_dir};
