//! Whole processes of Homing before built-in backends. They need neither root nor a mail program.
//!
//! A test that needs root or a tool, and shares a file's helpers, stands in that file's module `interop`.

pub mod brute_force;
pub mod commands;
pub mod daemon;
pub mod demo;
pub mod homes;
pub mod limits;
pub mod lmtp;
pub mod login;
pub mod lookups;
pub mod rig;
pub mod ring;
pub mod sessions;
pub mod tls;
pub mod upgrade;
