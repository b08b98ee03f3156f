//! Columns of the test matrix, proxies and clients that several subjects share.

#[macro_use]
pub mod cases;
pub mod customer_names;
pub mod mail_only;
pub mod mixed_backends;
pub mod plain_client;
