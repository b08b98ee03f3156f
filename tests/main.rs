//! All tests of the program from outside, sorted by what they need (docs/testing.md).
//!
//! They are one program, so that tests which wait run beside tests which compute.

mod compat;
#[cfg(feature = "interop")]
mod interop;
mod library;
mod process;
