//! Penalties for wrong passwords, accounts under attack, and bans.

pub mod attacks;
pub mod bans;
pub mod penalties;
pub mod shared_address;
