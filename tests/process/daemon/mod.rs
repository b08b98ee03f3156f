//! The process itself: its start, configuration, state, log, threads and sandbox.

pub mod check;
pub mod clocks;
mod closed_by_default;
mod default_state;
pub mod environment;
pub mod log_format;
pub mod sandbox;
pub mod settings;
pub mod state;
pub mod table_keys;
pub mod threads;
pub mod uptime;
