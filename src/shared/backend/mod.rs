//! The one way to a backend.

mod inquiry;
#[cfg(test)]
mod tests;
mod upstream;

pub use inquiry::{InquiryResult, InquiryRoute, RunningInquiry, UpstreamError, inquire_all};
pub use upstream::{ProxyHeader, Upstream, UpstreamInput, UpstreamTls};
