//! TLS as the log and the auth service name it.

/// What both sides of TLS have agreed on, in OpenSSL's words.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Suite {
    /// As `TLSv1.3`.
    pub protocol: &'static str,
    /// As `TLS_AES_256_GCM_SHA384`.
    pub cipher: &'static str,
}
