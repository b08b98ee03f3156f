//! Homing as a real process that is treated badly: by clients, by auth, by settings and by the
//! machine. Needs no Dovecot; what needs root says so.

mod auth_trouble;
mod check;
mod demo;
mod environment;
mod garbage;
mod limits;
mod lmtp;
mod load;
mod log_format;
#[path = "../networks/mod.rs"]
#[allow(dead_code, reason = "these tests need one address")]
mod networks;
mod parked;
mod rig;
mod secrets;
mod settings;
mod spread;
mod state;
mod stickiness;
mod watchdog;
