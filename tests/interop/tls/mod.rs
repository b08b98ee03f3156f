//! TLS with OpenSSL, GnuTLS, wolfSSL and real Dovecots.

pub mod backends;
pub mod certificate_files;
pub mod client_certificates;
pub mod client_chains;
pub mod dovecot_auth;
pub mod new_site;
pub mod policy;
pub mod records;
pub mod remote_backends;
pub mod tickets;
