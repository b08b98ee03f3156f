//! Mail readers at a real Homing, whose backends are scripted. Needs nothing else; what needs root says so.

mod absence;
mod abuse;
mod after_login;
mod auth;
mod auth_server;
mod authorities;
mod balancers;
mod bans;
mod brute_force;
mod certificate_files;
mod certificates;
mod client;
mod crowded;
mod escapes;
mod gentle;
mod guessers;
mod half_close;
mod key_exchange;
mod limits;
mod mechanisms;
mod memory;
mod names;
mod noon;
mod protocols;
mod proxies;
mod rings;
mod services;
mod sessions;
mod stage;
mod standstill;
mod storms;
mod threads;
mod trust;
mod upgrade;

use homing_kit::standalone::line;
use homing_kit::{imap_backend as backend, networks, standalone as rig};
