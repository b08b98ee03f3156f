//! The listeners, and their clients until a greeting.
//!
//! | module | what it does |
//! |---|---|
//! | `listeners` | which listeners the threads accept from, and what is served there |
//! | `maintenance` | an operator takes the proxy out of its tier |
//! | `proxy_headers` | load balancers, until they have named their client |
//! | `test_logins` | connections that `homing check --login` has announced |

pub(crate) mod listeners;
pub mod maintenance;
pub(crate) mod proxy_headers;
pub(crate) mod test_logins;
