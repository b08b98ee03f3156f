//! Logins and sessions at Homing itself, before real backends and auth services.

pub mod after_login;
pub mod backend_haproxy;
pub mod backend_limits;
pub mod backend_restart;
pub mod behind_dovecot;
pub mod differential;
pub mod framing;
pub mod honest_dialogues;
pub mod login_methods;
pub mod mail_auth;
pub mod mail_proxy;
pub mod nginx;
pub mod password_test;
pub mod postfix_beside_dovecot;
pub mod refusals;
pub mod slow_phones;
pub mod spellings;
pub mod support_desk;
pub mod tags;
pub mod user_names;
