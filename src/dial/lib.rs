//! What the mail proxy and the proxy share, so that neither depends on the other.
//!
//! | module | what it does |
//! |---|---|
//! | [`backend`] | opens every connection to a backend |
//! | [`files`] | files that both read or write |
//! | [`listener`] | how a thread gets its listeners |
//! | [`local_proxy`] | what the proxy asks of the mail proxy in its process |

pub mod backend;
pub mod files;
pub mod listener;
pub mod local_proxy;
