//! Sessions of Homing's own mail proxy, as they are told.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use homing_core::ip_text::ip_text;
use homing_wire::admin::{BanRow, MailSessionRow, Network};

/// A session of a mail reader at Homing itself.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct MailSession {
    /// The proxy that was asked; missing over HTTP, where it is the one that answers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proxy: Option<String>,
    /// The login name, as it was typed.
    pub user: String,
    /// As in settings.
    pub protocol: String,
    /// The mail reader's address.
    pub client: String,
    /// The backend's address.
    pub backend: String,
    /// When it began, seconds since 1970.
    pub since: u64,
    /// Seconds since the last byte.
    pub idle_seconds: u64,
    /// Bytes sent to the backend.
    pub bytes_to_backend: u64,
    /// Bytes sent to the mail reader.
    pub bytes_to_client: u64,
    /// Whether the mail reader uses TLS.
    pub tls: bool,
    /// Its name in the logs.
    pub session: String,
}

impl MailSession {
    /// From a row of HOMING-MAIL-SESSIONS.
    pub fn of(row: MailSessionRow, proxy: Option<&str>) -> MailSession {
        MailSession {
            proxy: proxy.map(str::to_owned),
            user: row.user,
            protocol: row.protocol,
            client: ip_text(row.client),
            backend: ip_text(row.backend),
            since: row.since,
            idle_seconds: row.idle,
            bytes_to_backend: row.to_backend,
            bytes_to_client: row.to_client,
            tls: row.tls,
            session: row.session,
        }
    }
}

/// Clients that Homing's own proxy turns away.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Ban {
    /// Their network.
    #[schemars(with = "String")]
    pub network: Network,
    /// Since when, seconds since 1970.
    pub since: u64,
    /// For how many seconds more.
    pub seconds_left: u64,
    /// Why, in the words of who ordered it.
    pub why: String,
    /// Who ordered it.
    pub by: String,
}

impl Ban {
    /// From a row of HOMING-BAN-LIST.
    pub fn of(row: BanRow) -> Ban {
        Ban {
            network: Network(row.network),
            since: row.since,
            seconds_left: row.left,
            why: row.why,
            by: row.by,
        }
    }

    pub(crate) fn into_row(self) -> BanRow {
        BanRow {
            network: self.network.0,
            since: self.since,
            left: self.seconds_left,
            why: self.why,
            by: self.by,
        }
    }
}
