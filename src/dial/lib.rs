//! Opens every connection to a backend, for the mail proxy and for health checks.
//!
//! | module | what it does |
//! |---|---|
//! | [`backend`] | opens every connection to a backend |

pub mod backend;
