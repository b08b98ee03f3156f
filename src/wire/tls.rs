//! TLS as the log and the auth service name it, and as the settings limit it.

/// What both sides of TLS have agreed on, in OpenSSL's words.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Suite {
    /// The protocol version, such as `TLSv1.3`.
    pub protocol: &'static str,
    /// The cipher suite, such as `TLS_AES_256_GCM_SHA384`.
    pub cipher: &'static str,
}

/// The cipher suites and groups that must not be used, by their IANA numbers. The default excludes nothing.
///
/// A version of TLS is off if all its suites are excluded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsPolicy {
    /// The excluded cipher suites of both TLS versions.
    pub excluded_suites: Vec<u16>,
    /// The excluded key exchange groups.
    pub excluded_groups: Vec<u16>,
}

/// What is known of the certificate of a client's connection.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ClientCertificate {
    /// The listener asks for none.
    #[default]
    NotAsked,
    /// The client has shown none, and may log in nevertheless.
    Absent,
    /// The client has shown none yet, and must not log in.
    Owed,
    /// The client has shown a valid certificate.
    Verified(Box<ClientIdentity>),
}

/// What a client's certificate says. No field has a control character.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientIdentity {
    /// The subject as RFC 4514 writes it, in ASCII.
    pub subject: String,
    /// The issuer as RFC 4514 writes it, in ASCII.
    pub issuer: String,
    /// Hexadecimal, in upper case.
    pub serial: String,
    /// SHA-1 of the certificate: hexadecimal, in lower case.
    pub fingerprint: String,
    /// The subject's field that names the user, if it has one.
    pub user: Option<String>,
}
