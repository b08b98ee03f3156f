//! The generator against scripted directors, a plain relay, the stub auth server and fake mail
//! servers.

mod command;
mod cut_short;
/// Without the feature there is no --picture.
#[cfg(feature = "pictures")]
mod deliveries;
/// Without the feature there is no --picture.
#[cfg(feature = "pictures")]
mod files;
mod held;
mod mail;
mod mailserver;
mod mock_backends;
mod mocks;
mod open_loop;
mod real_auth;
/// Without the feature there is no --picture.
#[cfg(feature = "pictures")]
mod recovery;
/// Without the feature there is less.
#[cfg(feature = "pictures")]
mod released;
mod results;
mod ring;
mod scripted;
/// Without the feature there is no plot.
#[cfg(feature = "pictures")]
mod several;
mod standstill;
#[cfg(feature = "pictures")]
mod store;
mod threads;
mod with_stub;
mod wrong_replies;

#[cfg(feature = "pictures")]
use homing_kit::released::{documents, record, usage};
