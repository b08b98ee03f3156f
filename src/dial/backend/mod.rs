//! The one way to a backend, for logins, deliveries, commands, health checks and probes.
//!
//! The greeting and the capabilities are read by the pure [dialogue](homing_mail::backend_dialogue) of the caller.
//!
//! | module | what it does |
//! |---|---|
//! | `plan` | how a backend is reached: port, PROXY header, TLS |
//! | `sources` | this host's addresses, from which backends are dialled in turn |
//! | `tls_client` | the TLS settings of a plan, with Homing's own certificate |
//! | `trust` | the CAs and pins by which each backend's certificate is judged |
//! | `dialer` | opens a connection by a plan, if the lease allows that |
//! | `upstream` | one connection: sends the header, and begins TLS |
//! | `inquiry` | runs a health check or a probe on such a connection |

mod dialer;
mod inquiry;
mod plan;
mod sources;
#[cfg(test)]
mod tests;
mod tls_client;
mod trust;
mod upstream;

pub use dialer::{CONNECT_TIMEOUT, DialError, DialOptions, Dialer, FENCED};
pub use inquiry::{InquiryResult, RunningInquiry, inquire_all};
pub use plan::{DialPlan, ProxyHeader, TlsPlan, UpstreamTls, Verification};
pub use sources::SourceAddresses;
pub use tls_client::tls_client;
pub use trust::{BackendTrust, TlsClient, files_in, system_authorities, trust_files};
pub use upstream::{Opening, Upstream, UpstreamError, UpstreamInput};
