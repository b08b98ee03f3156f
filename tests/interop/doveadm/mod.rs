//! doveadm through Homing, and the processes that users leave at real backends.

pub mod backend_kicks;
pub mod orderly_close;
pub mod proxy;
