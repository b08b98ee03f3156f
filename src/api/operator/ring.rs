//! The proxies of the ring.

use std::net::IpAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Operation;
use super::conversation::Conversation;
use super::sessions::Ended;
use crate::http::{Arguments, Document, Problem};
use crate::names::WrittenName;
use crate::requests::NameDirector;
use homing_wire::admin::{Command, Peer};
use homing_wire::identity::MemberId;
use homing_wire::name_text::host_text;
use homing_wire::named_member::NamedMember;

/// Asks for the rows of `DIRECTOR-LIST`. Only an operation gets them as values, which say who has left the tier.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ListRing {}

/// The proxies, and the connections to them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RingRows {
    /// A row for each connection, or one for a proxy without any.
    #[serde(deserialize_with = "Peer::deserialize_rows")]
    pub peers: Vec<Peer>,
}

impl Operation for ListRing {
    type Reply = RingRows;

    async fn run<C: Conversation>(&self, proxy: &mut C) -> Result<RingRows, C::Fault> {
        let peers = proxy.rows(&Command::DirectorList { tls: true }).await?;
        Ok(RingRows { peers })
    }
}

/// Adds a proxy to the ring, or removes it.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ChangeProxy {
    /// The proxy that joins or goes.
    pub proxy: ProxyAddress,
    /// The ring port. `None`: for a new proxy that of the one that is asked, and otherwise any.
    pub port: Option<u16>,
    /// Adds the proxy.
    pub is_new: bool,
    /// Removes the proxy without a majority. Only for a daemon with [`crate::features::Features::forces_removals`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_forced: bool,
}

/// How an operator names a proxy.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProxyAddress {
    /// In a ring of addresses.
    Ip(IpAddr),
    /// In a ring of named proxies.
    Name(WrittenName),
}

/// What came of a command about a proxy of the ring.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ChangedDirector")]
pub struct ChangedProxy {
    /// The proxy's address, or its name.
    pub address: String,
    /// The proxy's port, if the command named one.
    pub port: Option<u16>,
    /// No such command ends sessions.
    #[serde(flatten)]
    pub ended: Ended,
    /// Always empty: no such command takes a backend out of service.
    pub tags_without_backend: Vec<String>,
}

impl Operation for ChangeProxy {
    type Reply = ChangedProxy;

    async fn run<C: Conversation>(&self, proxy: &mut C) -> Result<Self::Reply, C::Fault> {
        // Dovecot's commands have only the id of a name, so the ring is told the name first.
        if let ProxyAddress::Name(WrittenName(name)) = &self.proxy
            && self.is_new
            && let name = name.written()
            && let Err(error) = proxy.typed(NameDirector { name }).await?
        {
            let what = format!("it does not accept the name: {error}");
            return Err(proxy.unexpected(&what));
        }
        let (ip, address) = match &self.proxy {
            ProxyAddress::Ip(ip) => (*ip, host_text(*ip)),
            ProxyAddress::Name(WrittenName(name)) => (
                MemberId::of_name(name, 0).wire_form().ip(),
                name.to_string(),
            ),
        };
        let port = self.port;
        let command = if self.is_new {
            Command::DirectorAdd { ip, port }
        } else {
            Command::DirectorRemove {
                ip,
                port,
                force: self.is_forced,
            }
        };
        Ok(ChangedProxy {
            address,
            port,
            ended: Ended::of(proxy.ask(&command).await?),
            tags_without_backend: Vec::new(),
        })
    }

    fn document(&self, changed: ChangedProxy, _: &Arguments) -> Result<Document, Problem> {
        Problem::check(&changed.ended.reply, &format!("proxy {}", changed.address))?;
        Document::new(&changed)
    }
}

impl ChangeProxy {
    pub(crate) fn read(args: &Arguments, is_new: bool) -> Result<Self, Problem> {
        let mut port = args.number("port")?;
        if port == Some(0) {
            return Err(Problem::bad("port: 1 to 65535 is needed"));
        }
        let text = args.part("address");
        let proxy = if NamedMember::is_meant_by(text) {
            let member = text.parse::<NamedMember>();
            let member = member.map_err(|cause| Problem::bad(format!("address: {cause}")))?;
            port = port.or(member.port);
            ProxyAddress::Name(WrittenName(member.name))
        } else {
            ProxyAddress::Ip(args.address()?)
        };
        Ok(ChangeProxy {
            proxy,
            port,
            is_new,
            is_forced: !is_new && args.flag("force")?,
        })
    }
}
