//! Passwords: who checks them, and what a wrong one costs.
//!
//! | module | what it does |
//! |---|---|
//! | `password_check` | who checks passwords if not the backend |
//! | `reconnect` | how long requests wait for a restart of Dovecot's auth |
//! | `penalties` | when a login has its password checked, how long a wrong one delays it, and which accounts are under attack |

pub(crate) mod password_check;
pub(crate) mod penalties;
pub(crate) mod reconnect;
