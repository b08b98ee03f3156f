//! TLS as the log and the auth service name it, and as the settings limit it.

/// What both sides of TLS have agreed on, in OpenSSL's words.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Suite {
    /// As `TLSv1.3`.
    pub protocol: &'static str,
    /// As `TLS_AES_256_GCM_SHA384`.
    pub cipher: &'static str,
}

/// The cipher suites and groups that must not be used, by their IANA numbers. The default excludes nothing.
///
/// A version of TLS is off if all its suites are excluded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsPolicy {
    /// Of both versions.
    pub excluded_suites: Vec<u16>,
    /// Of the key exchange.
    pub excluded_groups: Vec<u16>,
}
