//! Opens every connection to a backend, for the mail proxy and for health checks.
//!
//! | module | what it does |
//! |---|---|
//! | [`backend`] | opens every connection to a backend |
//! | [`local_proxy`] | what the proxy asks of the mail proxy in its process |

pub mod backend;
pub mod local_proxy;
