//! Users with a fixed home, before real Dovecots with separate disks.

pub mod fixed_homes;
pub mod map_exports;
pub mod migration;
pub mod replicator;
pub mod standby;
