//! A new process takes over from a running one.

pub mod first_lease;
pub mod in_ring;
pub mod lookups;
pub mod script;
pub mod sessions;
#[cfg(feature = "interop")]
pub mod too_old;
pub mod unmovable_sessions;
pub mod upgrade_state;
