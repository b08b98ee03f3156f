//! Changes of one backend.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::conversation::Conversation;
use super::sessions::Ended;
use crate::Response;
use crate::documents::lossy;
use crate::in_service::{left_without, tags_in_service};
use homing_core::ip_text::ip_text;
use homing_wire::admin::{Command, DrainRow, Reply, Weight};
use homing_wire::dns_name::DnsName;
use homing_wire::identity::BackendId;

/// A backend's weight and tag.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewBackend {
    /// Its weight, 0 to 1000; without: the one that it has, or 100.
    #[serde(rename = "vhosts")]
    pub weight: Option<u32>,
    /// Its tag; without: none, or the one that it has.
    pub tag: Option<String>,
}

/// Another weight.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewWeight {
    /// 0 to 1000.
    #[serde(rename = "vhosts")]
    pub weight: u32,
}

impl NewBackend {
    /// Its command for one backend. An empty tag is none. `name`: that of a named backend.
    pub fn command(&self, backend: BackendId, name: Option<DnsName>) -> Command {
        let tag = self.tag.as_ref().filter(|tag| !tag.is_empty());
        let (tag, weight) = (tag.map(Into::into), self.weight);
        Command::HostSet(Weight {
            backend,
            name,
            tag,
            weight,
        })
    }
}

impl NewWeight {
    /// Its command for one backend.
    pub fn command(&self, backend: BackendId) -> Command {
        let (tag, weight) = (None, Some(self.weight));
        Command::HostUpdate(Weight {
            backend,
            name: None,
            tag,
            weight,
        })
    }
}

/// What came of a command about a backend.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Done {
    /// Its address.
    pub address: String,
    /// Sessions are counted only if the command ends any.
    #[serde(flatten)]
    pub ended: Ended,
    /// Tags whose last backend for new users the command took out of service; empty for backends without a tag.
    pub tags_without_backend: Vec<String>,
}

/// Sends a command about a backend, and names the tags that it leaves without one for new users.
pub async fn change<C: Conversation>(
    proxy: &mut C,
    backend: BackendId,
    command: Command,
) -> Result<Done, C::Fault> {
    let before = tags_in_service(&proxy.hosts().await?);
    let ended = Ended::of(proxy.long_command(command, None).await?);
    // The change is made, whatever comes of this question.
    let left = match proxy.hosts().await {
        Ok(after) => left_without(&before, &after),
        Err(_) => Vec::new(),
    };
    Ok(Done {
        address: ip_text(backend),
        ended,
        tags_without_backend: left.iter().map(|tag| lossy(tag)).collect(),
    })
}

/// Gives a backend new users again. A drain of it ends, which gives it its weight back.
pub async fn up<C: Conversation>(proxy: &mut C, backend: BackendId) -> Result<Done, C::Fault> {
    // Not the proxy's own doing: poolmon, which knows of no drains, says the same when a backend answers again.
    let drains = match proxy.is_homing().await? {
        true => proxy.rows::<DrainRow>(&Command::DrainList).await?,
        false => Vec::new(),
    };
    if drains.iter().any(|drain| drain.backend == backend) {
        let done = change(proxy, backend, Command::DrainCancel(backend)).await?;
        // A drain that another command has just ended is no obstacle.
        if !matches!(
            done.ended.reply,
            Response::OK | Response::Status(Reply::NotFound)
        ) {
            return Ok(done);
        }
    }
    change(proxy, backend, Command::HostUp(backend)).await
}
