//! Deliveries through the proxy.

pub mod delivery;
pub mod health;
pub mod planned_moves;
pub mod reuse;
pub mod slow;
pub mod volume;
