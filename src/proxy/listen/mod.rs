//! The listeners, and where their clients come from.
//!
//! | module | what it does |
//! |---|---|
//! | `listeners` | which listeners the threads accept from, and what is served there |
//! | `accept_pause` | listening sockets that accept nobody for a while |
//! | `maintenance` | an operator takes the proxy out of its tier |
//! | `proxy_headers` | load balancers, until they have named their client |
//! | `origin` | where a client comes from |
//! | `test_logins` | connections that `homing check --login` has announced |

pub(crate) mod accept_pause;
pub(crate) mod listeners;
pub mod maintenance;
pub(crate) mod origin;
pub(crate) mod proxy_headers;
pub(crate) mod test_logins;
