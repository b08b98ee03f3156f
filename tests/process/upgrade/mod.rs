//! A new process takes over from a running one.

pub mod carry_over;
pub mod in_ring;
pub mod lookups;
pub mod sessions;
pub mod unmovable_sessions;
