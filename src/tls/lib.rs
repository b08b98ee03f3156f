//! TLS and X.509: streams that may be encrypted, the record layer, and the verification of certificates.
//!
//! | module | what it does |
//! |---|---|
//! | `stream` | one connection of a driver |
//! | `tls`, `tls_failure` | what TLS makes of bytes, and the words for its failures |
//! | `tls_session`, `records` | the TLS of a stream; the record layer that takes over from rustls after the handshake |
//! | [`key_exchange`], `p521`, `key_schedule` | which group and which library a TLS handshake uses; its HKDF |
//! | [`trust`], [`pin`], `verifier`, `odd_keys` | whose certificates are right |
//! | [`client_chain`], `client_identity` | whether a client's certificate is valid, and what it says |
//! | `x509` | the one reader of the fields of certificates and CRLs |
//! | [`pem`], [`chain`], [`skim`] | certificates and keys in files; a server's chain, with and without its key |
//! | [`expiry`], [`inspection`] | when a chain expires; the handshake of a check, which finds that out |

pub mod chain;
pub mod client_chain;
mod client_identity;
pub mod expiry;
pub mod inspection;
pub mod key_exchange;
mod key_schedule;
mod odd_keys;
mod p521;
pub mod pem;
pub mod pin;
mod records;
pub mod skim;
mod stream;
mod tls;
mod tls_failure;
mod tls_session;
pub mod trust;
mod verifier;
mod x509;

pub use client_identity::client_identity;
pub use records::{ImportError, Plain};
pub use stream::Stream;
pub use tls::{Tls, TlsError, TlsErrorKind};
pub use tls_failure::{TlsPeer, certificate_date, presented_names};
pub use tls_session::TlsSession;

/// Opens the files that libraries open at their first use. Call it before `sandbox::enable`, which denies that.
pub fn open_lazy_files() {
    // AWS-LC maps /dev/sysgenid where there is one. A failure shows again at the first handshake.
    let _ = aws_lc_rs::rand::fill(&mut [0]);
    #[cfg(debug_assertions)]
    records::test_builds::open_ledger();
}
