//! Proxies, scripted backends and clients that several subjects share.

pub mod busy_sessions;
pub mod io_uring;
pub mod lmtp_backend;
pub mod services;
pub mod stage;
