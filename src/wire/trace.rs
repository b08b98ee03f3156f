//! The lines of `homing user trace`.

use std::net::IpAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::admin::ip_json;
use crate::identity::BackendId;

/// Who has sent what a line describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum TraceSource {
    /// The client.
    Client,
    /// The backend. Before the login it is the proxy that responds.
    Server,
    /// Nobody: it is a note of the proxy, such as the result of a login.
    Proxy,
}

/// One command, response or note. Only `arguments` has text that a client or a backend has chosen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TraceStep {
    /// The step's direction.
    pub from: TraceSource,
    /// The name of the command, the status of the response, or the note.
    pub text: String,
    /// The step's size; null before the login, and where it could reveal the length of a password.
    pub bytes: Option<u64>,
    /// The response time in microseconds: from the end of the command to the end of the response.
    pub took_us: Option<u64>,
    /// The arguments of the command, or the text of the response; null: not asked for, or never shown.
    pub arguments: Option<String>,
}

impl TraceStep {
    /// A step that has only its text.
    pub fn new(from: TraceSource, text: impl Into<String>) -> TraceStep {
        TraceStep {
            from,
            text: text.into(),
            bytes: None,
            took_us: None,
            arguments: None,
        }
    }
}

/// A step, and the connection in which it has happened.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TraceLine {
    /// Microseconds since 1970, by the clock of the proxy.
    pub at_us: u64,
    /// The session's id in the logs.
    pub session: String,
    /// `imap`, `lmtp` and so on.
    pub protocol: String,
    /// The client's address.
    #[serde(serialize_with = "ip_json")]
    pub client: IpAddr,
    /// The session's backend; null: none is chosen yet.
    #[serde(serialize_with = "ip_json")]
    pub backend: Option<BackendId>,
    /// What has happened.
    #[serde(flatten)]
    pub step: TraceStep,
}
