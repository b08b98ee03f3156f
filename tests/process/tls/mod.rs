//! TLS with clients and backends.

pub mod acme;
pub mod backend_verification;
pub mod certificates;
pub mod expiry;
pub mod fatal_alerts;
pub mod key_exchange;
pub mod many_certificates;
pub mod routed_tls;
