//! A tier of Homing's own proxies, judged from the backends' side.
//!
//! | module | what it does |
//! |---|---|
//! | `judge` | records logins and commands, and finds commands that reached a user's old backend |
//! | `backends` | mock IMAP and POP3 servers that report to the judge |
//! | `rig` | the hosts, the proxies on them, and the operator's commands |
//! | `client`, `crowd` | one session that a test drives; many that work and reconnect by themselves |
//! | `random_faults` | tests: seeded faults, with commands during each |
//! | `pauses`, `partitions`, `moves`, `starts`, `dead_connections`, `fencing`, `status` | tests: one fault each |
//! | `two_proxies` | tests: one of two loses its power, or the link to the other |
//! | `control` | test: the judge finds a user on two backends if a guard is switched off |
//! | `sick_proxy` | tests: a crash loop and a rollback of one proxy, for `make chaos` |
//! | `deliveries` | test: real Postfixes and Dovecots under moves, drains, upgrades and kills |
//! | `seven_minutes` | tests: the kernel's limits in real time, for `make chaos` |

mod backends;
mod client;
mod control;
mod crowd;
mod dead_connections;
mod deliveries;
mod fencing;
mod judge;
mod moves;
mod partitions;
mod pauses;
mod random_faults;
mod rig;
mod seven_minutes;
mod sick_proxy;
mod starts;
mod status;
mod two_proxies;
