//! What an operator asks of a running proxy.

pub mod admin_socket;
pub mod escapes;
pub mod grouped;
pub mod read_tokens;
pub mod status;
pub mod trace;
