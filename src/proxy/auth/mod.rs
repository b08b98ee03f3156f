//! Passwords: who checks them, and what a wrong one costs.
//!
//! | module | what it does |
//! |---|---|
//! | `password_check` | who checks passwords if not the backend |
//! | `checks` | asks that service |
//! | `reconnect` | how long requests wait for a restart of Dovecot's auth |
//! | `offers` | what Dovecot's auth offers clients |
//! | `penalties` | when a login has its password checked, how long a wrong one delays it, and which accounts are under attack |
//! | `doveadm_passwords` | the passwords of doveadm's clients and backends |

pub(crate) mod checks;
pub(crate) mod doveadm_passwords;
pub(crate) mod offers;
pub(crate) mod password_check;
pub(crate) mod penalties;
pub(crate) mod reconnect;
