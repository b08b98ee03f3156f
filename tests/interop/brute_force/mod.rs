//! Brute force, as real Dovecots and fail2ban see it.

pub mod backends;
pub mod dovecot_penalty;
pub mod fail2ban;
