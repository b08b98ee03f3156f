//! Mail readers at a real Homing, whose backends are scripted. Needs nothing else; what needs root says so.

mod absence;
mod abuse;
mod after_login;
mod auth;
mod auth_server;
mod authorities;
mod backend;
mod balancers;
mod bans;
mod brute_force;
mod certificates;
mod crowded;
mod escapes;
mod gentle;
mod guessers;
mod half_close;
mod key_exchange;
mod limits;
#[path = "../takeover/line.rs"]
#[allow(dead_code, reason = "not every program of tests needs all of it")]
mod line;
mod mechanisms;
mod memory;
mod names;
#[path = "../networks/mod.rs"]
mod networks;
mod noon;
mod protocols;
mod proxies;
mod reader;
#[path = "../abuse/rig/mod.rs"]
#[allow(
    dead_code,
    unused_imports,
    reason = "not every program of tests needs all of it"
)]
mod rig;
mod rings;
mod services;
mod sessions;
mod stage;
mod standstill;
mod storms;
mod threads;
mod trust;
mod upgrade;
