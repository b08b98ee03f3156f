//! What the mail proxy promises for any bytes of a client. Fuzz targets and `seeded.rs` run the same checks.

mod allocations;
mod delivery;
mod header;
mod login;
mod relay;
mod requests;
mod user_map;

pub use allocations::{CountingAllocator, allocated};
pub use delivery::lmtp;
pub use header::proxy_header;
pub use login::whole_login;
pub use relay::after_login;
pub use requests::{doveadm, quota_status};
pub use user_map::user_map;

/// Stands between the pieces of an input.
pub const SEPARATOR: u8 = 255;
