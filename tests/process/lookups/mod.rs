//! Homing as the director that Dovecot's login processes ask, with scripted peers.

pub mod auth_trouble;
pub mod garbage;
pub mod limits;
pub mod lmtp;
pub mod parked;
pub mod secrets;
pub mod silent_clients;
pub mod spread;
pub mod status;
pub mod stickiness;
