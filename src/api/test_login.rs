//! The logins of `homing check --login`.
//!
//! They come from the proxy's own machine, and some have a wrong password. Logs, penalties and backends therefore get a
//! documentation address as their client, which fail2ban or a policy server may lock out without harm.

use std::net::{IpAddr, SocketAddr};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use homing_wire::admin::MailSessionRow;

/// Announces one connection to a mail listener, within the next 10 s. It needs no PROXY header. At an LMTP
/// listener it need not be in `allow`, and can name recipients but send no message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ExpectTestLogin {
    /// The address and port from which it will come.
    pub source: SocketAddr,
}

/// An announced connection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TestLogin {
    /// The documentation address that counts as the connection's client.
    pub client: IpAddr,
}

/// Asks for the session of a test login. An auth service may have changed its user's name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FindTestSession {
    /// The address that the announcement has returned.
    pub client: IpAddr,
}

/// What a test login has become.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TestSession {
    /// The newest session of that client; null: this proxy has none.
    pub session: Option<MailSessionRow>,
}
