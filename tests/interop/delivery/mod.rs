//! Postfix delivers through Homing to real backends.

pub mod lmtp;
pub mod postfix;
pub mod quota_status;
pub mod reuse;
pub mod slow_deliveries;
