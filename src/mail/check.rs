//! Who checks a client's password, if not the backend: what such a service is asked, and what it answers.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use super::dialogue::backend::{BackendQuirks, StartTls};
use super::origin::Origin;
use super::sasl::Credentials;
use super::{Protocol, Refusal, Secret};
use crate::log::Cause;
use homing_wire::identity::BackendId;

/// For the log, after a login that has shown the proxy no password.
pub(crate) const NO_PASSWORD: &str = "without a name and a password for the backend: its passdb must say pass= if the client's password is not known";

/// For the log: why a submission backend gets AUTH in spite of the setting, and the remedy.
pub(crate) const AUTH_IS_KEPT: &str = "mail_backend_smtp_auth = false does not apply, since a passdb with proxy=y may \
    leave the password to the backend. If the passdb checks passwords, let it return proxy_noauth";

/// What a session wants of the service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Check these credentials. The number counts the logins that the connection has tried.
    Begin(Arc<Credentials>, u32),
    /// The client's answer to [`Verdict::Challenge`].
    Answer(Secret),
    /// Nobody waits for a verdict any more.
    Withdraw,
}

/// Where a request comes from.
#[derive(Clone, Debug)]
pub struct About {
    /// The client's protocol.
    pub protocol: Protocol,
    /// The client's connection.
    pub origin: Arc<Origin>,
}

/// What the service answers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The password is right.
    Accepted(Box<Grant>),
    /// The password is wrong, or the user may not log in.
    Refused(Box<Denial>),
    /// Pass this on to the client; it is in base64.
    Challenge(Vec<u8>),
    /// Ask again after this time.
    Later(Duration),
    /// Nobody can say now: why, for the log.
    Failed(String),
}

/// A login that may go on to a backend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    /// The user, for logs and lists.
    pub user: Vec<u8>,
    /// The name that the service has read from the client's messages, if it reports that. Otherwise empty.
    pub original_user: Vec<u8>,
    /// The name by which the user is placed.
    pub mailbox: Mailbox,
    /// What the backend is told.
    pub credentials: Arc<Credentials>,
    /// How the backend is reached.
    pub route: Route,
    /// The group of backends to which the user belongs; empty: that without a name.
    pub tag: Vec<u8>,
    /// Told to backends that trust the proxy.
    pub forward: Vec<(Vec<u8>, Vec<u8>)>,
    /// How the backend wants to be logged in to.
    pub quirks: BackendQuirks,
    /// How long the login at the backend may take; `None`: as usual.
    pub timeout: Option<Duration>,
    /// The service's last message to the client, in base64.
    pub last: Option<Vec<u8>>,
}

/// A name for placement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Mailbox {
    /// There may be other ways to type it.
    Typed(Vec<u8>),
    /// The service gives all ways to type it this one name, as it does for lookups.
    Known(Vec<u8>),
}

/// How a user's backend is reached, as far as the service says.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Route {
    /// The backend. `None`: Homing places the user.
    pub backend: Option<BackendId>,
    /// The backend's name, for its certificate.
    pub name: Option<String>,
    /// The backend's port. `None`: that of the protocol.
    pub port: Option<u16>,
    /// When TLS begins.
    pub tls: RouteTls,
    /// Any certificate is right.
    pub any_cert: bool,
    /// Deliveries go there by SMTP, not by LMTP.
    pub is_smtp: bool,
    /// Our address for the connection; `None`: as for all backends.
    pub source: Option<IpAddr>,
}

/// When TLS with a backend begins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RouteTls {
    /// TLS begins as with all backends.
    #[default]
    Usual,
    /// TLS begins after the greeting, or the login fails.
    StartTls,
    /// TLS begins with the first byte.
    Implicit,
}

impl RouteTls {
    /// Whether TLS begins after the greeting. `usual`: with all backends.
    pub fn starttls(self, usual: StartTls) -> StartTls {
        match self {
            RouteTls::Usual => usual,
            RouteTls::StartTls => StartTls::Required,
            RouteTls::Implicit => StartTls::Never,
        }
    }
}

/// A login that was refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Denial {
    /// The user, if the service has said it.
    pub user: Vec<u8>,
    /// What the client reads.
    pub refusal: Refusal,
    /// The kind of reason, for metrics.
    pub cause: Cause,
    /// The reason, for the log.
    pub words: String,
    /// When the client is answered.
    pub manner: RefusalPolicy,
    /// The service's last message to the client, in base64.
    pub last: Option<Vec<u8>>,
}

/// When a client reads of a refusal, and what follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RefusalPolicy {
    /// The refusal is sent after this time. The client may try again.
    After(Duration),
    /// The refusal comes as late as backends' refusals, and the connection ends with it.
    Final,
}
