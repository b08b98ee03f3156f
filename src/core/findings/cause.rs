//! The groups of findings. A reader takes a cause that it does not know for [`Cause::ProxyWarning`].

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

macro_rules! causes {
    ($($(#[$attribute:meta])* $name:ident: $word:literal, $label:literal, $about:literal;)*) => {
        /// Why users fail, or may soon fail.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
        pub enum Cause {
            $(#[doc = $about] #[serde(rename = $word)] $(#[$attribute])* $name,)*
        }

        impl Cause {
            /// All causes, by rank.
            pub const ALL: &[Cause] = &[$(Cause::$name),*];

            /// The cause in one sentence, in Markdown.
            pub fn about(self) -> &'static str {
                match self {
                    $(Cause::$name => $about,)*
                }
            }

            /// The word in JSON and in the labels of metrics.
            pub fn word(self) -> &'static str {
                match self {
                    $(Cause::$name => $word,)*
                }
            }

            /// At most three words for the row of the backend or proxy at fault.
            pub fn label(self) -> &'static str {
                match self {
                    $(Cause::$name => $label,)*
                }
            }
        }
    };
}

// Of two findings with the same answer, the one with the earlier cause leads: a cause stands before its effects.
causes! {
    ProxyFenced: "proxy_fenced", "fenced", "A proxy has no lease, or the other proxies reject it.";
    CertificateInvalid: "certificate_invalid", "bad certificate", "A certificate has expired, or peers reject it.";
    HeadersStopped: "proxy_headers_stopped", "no PROXY header", "A load balancer has stopped sending PROXY headers.";
    BackendOpen: "backend_open", "closes a backend", "A backend has accepted a wrong password, and gets no client.";
    BackendFull: "backend_full", "full", "A backend serves its sessions, but takes no new ones.";
    BackendTls: "backend_tls", "TLS fails", "TLS with a backend fails.";
    BackendUnreachable: "backend_unreachable", "unreachable", "A backend accepts no connections, or does not respond.";
    LoginsFail: "logins_fail", "logins fail", "A backend responds to logins with a temporary failure.";
    LoginsRejected: "logins_rejected", "rejects users", "A backend rejects known users, and serves nobody.";
    SessionLimit: "session_limit", "session limit", "All users of a backend have too many sessions.";
    AuthFails: "auth_fails", "auth fails", "The auth service or the user map of a proxy fails.";
    PromotePending: "promote_pending", "awaits promotion", "The `promote_command` of a tag fails, or still runs.";
    ChecksFail: "checks_fail", "checks fail", "A backend fails its health checks.";
    NoBackend: "no_backend", "no backend", "No backend of a tag accepts new users.";
    NoProxy: "no_proxy", "no proxy", "No proxy accepts clients.";
    RingStalled: "ring_stalled", "logins wait", "Logins wait for the ring, or for the moves of their users.";
    ProxyFull: "proxy_full", "full", "A proxy has reached one of its limits.";
    SpoolFails: "spool_fails", "defers mail", "A proxy cannot store messages in its spool.";
    DeliveriesDeferred: "deliveries_deferred", "defers mail", "A backend defers deliveries.";
    LoginsSlow: "logins_slow", "slow logins", "Logins succeed, but take seconds.";
    StaleVoters: "stale_voters", "stale voters", "Silent proxies that are not configured still count for the majority.";
    ProxySilent: "proxy_silent", "silent", "A proxy does not respond.";
    NoRedundancy: "no_redundancy", "no spare", "The loss of one more proxy would stop the tier.";
    CertificateExpires: "certificate_expires", "certificate expires", "A certificate expires soon.";
    BackendMissing: "backend_missing", "not in ring", "The ring lacks a configured backend.";
    BackendUnlisted: "backend_unlisted", "not configured", "The ring has a backend that no configuration lists.";
    NoFailover: "no_failover", "no failover", "A safeguard or a setting keeps a backend from its failover or return.";
    ManualOverride: "manual_override", "manual override", "Health checks do not change the state of a backend.";
    HeadersMissing: "proxy_headers_missing", "no PROXY header", "Some connections of a load balancer lack the header.";
    CertificateRejected: "certificate_rejected", "certificate rejected", "A client has rejected a proxy's certificate.";
    NotAllowed: "not_allowed", "not in allow", "The `allow` of a listener lacks a client, such as an MTA.";
    AddressDelayed: "address_delayed", "address delayed", "Many right passwords wait for the limits of one address.";
    Note: "note", "note", "A known state, such as a suspended user.";
    Transient: "transient", "note", "A recent event at the proxy that answers, such as a failed login.";
    #[serde(other)]
    ProxyWarning: "proxy_warning", "warning", "Any other fault that a proxy reports.";
}

impl Cause {
    /// Whether findings with this cause are notes of the proxy that is asked, which change no verdict.
    pub fn is_note(self) -> bool {
        matches!(self, Cause::Note | Cause::Transient)
    }
}
