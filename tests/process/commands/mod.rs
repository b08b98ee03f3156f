//! What an operator asks of a running proxy.

pub mod admin_socket;
pub mod broken_config;
pub mod changes;
pub mod closed_backends;
pub mod closed_users;
pub mod effects;
pub mod escapes;
pub mod events;
pub mod feedback;
pub mod grouped;
pub mod guards;
pub mod patch_night;
pub mod racks;
pub mod read_tokens;
pub mod reload_warnings;
pub mod restore;
pub mod status;
pub mod trace;
pub mod user_names;
