//! The programs with which people read and send mail.

pub mod fetchers;
pub mod graceful;
pub mod senders;
pub mod submission;
pub mod webmail;
