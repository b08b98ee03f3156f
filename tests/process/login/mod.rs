//! From a client's first byte to its session at a backend.

pub mod after_login;
pub mod auth_server;
pub mod backend_queue;
pub mod backend_trust;
pub mod backend_wait;
pub mod domainless_names;
pub mod dovecot_auth;
pub mod greeting;
pub mod late_greetings;
pub mod load_balancers;
pub mod mechanisms;
pub mod nginx_stacks;
pub mod password_test;
pub mod protocols;
pub mod proxy_in_front;
pub mod shared_hashes;
pub mod tags;
pub mod user_names;
pub mod verdict;
