//! LMTP, as far as a health check needs it (RFC 2033).

use crate::backend_dialogue::{BackendSyntax, CapabilitySource};

pub(crate) static SYNTAX: BackendSyntax = BackendSyntax {
    name: "lmtp",
    port: 24,
    tls_port: None,
    capabilities: CapabilitySource::Hello("LHLO"),
    ..crate::submission::SYNTAX
};
