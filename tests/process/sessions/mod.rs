//! How sessions end: by their peers, by commands, and in maintenance.

pub mod doveadm;
pub mod evidence;
mod graceful;
pub mod half_close;
pub mod kicks;
#[cfg(feature = "interop")]
mod long;
pub mod orderly_close;
pub mod user_actions;
