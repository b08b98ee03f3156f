//! Proxies and backends that are known by their DNS names, with a real name server.

mod backend_rig;
mod backends;
mod failed_queries;
mod late_network;
mod locators;
mod members;
mod name_server;
mod output;
mod pods;
mod ring_secret;
mod search_domains;
mod splits;
