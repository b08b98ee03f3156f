//! Proxies and backends that are known by their DNS names, with a real name server.

mod members;
mod tier;
