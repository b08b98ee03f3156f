//! Hostile, silent and numerous clients, and the limits of the host.

pub mod capacity;
pub mod hostile_peers;
pub mod large_files;
pub mod login_storms;
pub mod parser_volume;
pub mod silent_clients;
pub mod user_sessions;
