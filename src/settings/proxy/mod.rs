//! The settings that only the mail proxy needs.
//!
//! | module | what |
//! |---|---|
//! | `backend_tls` | which backends need TLS and a trusted certificate |
//! | `greeting` | the text that greets clients |
//! | `mail` | whether this process serves mail clients, and what that needs |
//! | `mail_auth` | who checks their passwords |
//! | `tls_policy` | versions of TLS, and lists of cipher suites and groups |

pub mod backend_tls;
pub(crate) mod greeting;
pub mod mail;
pub mod mail_auth;
pub(crate) mod tls_policy;
