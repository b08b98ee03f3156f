//! What the logins, sessions and routed clients of one mail thread share.
//!
//! | module | what it does |
//! |---|---|
//! | `context` | what a connection needs of its thread |
//! | `client_end` | what a login and its session have of the client |
//! | `auth_checks` | questions to the service that checks passwords |
//! | `closing` | connections whose session has ended, until the backend closes them too |
//! | `balance` | how threads give each other connections |

pub(crate) mod auth_checks;
pub(crate) mod balance;
pub(crate) mod client_end;
pub(crate) mod closing;
pub(crate) mod context;
