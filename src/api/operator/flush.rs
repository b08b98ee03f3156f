//! Users leave a backend, or all, for where they belong.

use std::num::NonZeroU32;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::conversation::Conversation;
use super::sessions::{Ended, end_sessions};
use homing_core::ip_text::ip_text;
use homing_wire::admin::{Command, Host, Whose};
use homing_wire::identity::BackendId;

/// How users leave a backend.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "FlushOrder")]
pub struct FlushRequest {
    /// Forget the users at once instead of moving them. Their sessions stay, so that the same users may
    /// get sessions on two backends.
    #[serde(default)]
    pub force: bool,
    /// Maximum number of concurrent moves; without: `director_max_parallel_moves`.
    pub max_parallel: Option<NonZeroU32>,
    /// Graceful: wait until each user's sessions are idle, this many seconds at most.
    #[serde(rename = "gentle")]
    pub graceful: Option<NonZeroU32>,
}

/// What came of it.
#[derive(Clone, Debug)]
pub struct Flush {
    /// The backends before.
    pub before: Vec<Host>,
    /// The backends afterwards; empty while the flush is under way.
    pub after: Vec<Host>,
    /// What the proxy said, and what has become of sessions.
    pub ended: Ended,
}

/// The same for one backend or for all.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Flushed {
    /// The backend; null: all.
    pub address: Option<String>,
    /// Users there before.
    #[schemars(with = "u64")]
    pub users_before: Option<u64>,
    /// Afterwards, those included that have logged in meanwhile.
    #[schemars(with = "u64")]
    pub users_after: Option<u64>,
    /// Sessions that survive are of users who belong there, but for those astray.
    #[serde(flatten)]
    pub ended: Ended,
}

/// Flushes one backend or all. `counts`: as in [`super::users::kick`].
pub async fn flush<C: Conversation>(
    proxy: &mut C,
    backend: Option<BackendId>,
    request: &FlushRequest,
    counts: bool,
) -> Result<Flush, C::Fault> {
    let FlushRequest {
        force,
        max_parallel,
        graceful,
    } = *request;
    let command = match force {
        true => Command::HostFlush(backend),
        false => Command::HostResetUsers {
            backend,
            max_parallel,
        },
    };
    let before = proxy.hosts().await?;
    let whose = (counts && !force).then_some(Whose::Backend(backend));
    let ended = end_sessions(proxy, command, graceful, whose).await?;
    let after = match ended.reply.is_under_way() {
        // This conversation waits for the flush, or its process is being upgraded.
        true => Vec::new(),
        false => proxy.hosts().await?,
    };
    Ok(Flush {
        before,
        after,
        ended,
    })
}

impl Flush {
    /// What it did to one backend, or to all.
    pub fn of(&self, row: Option<BackendId>) -> Flushed {
        let users = |backends: &[Host]| {
            let meant = backends
                .iter()
                .filter(|it| row.is_none_or(|backend| backend == it.id));
            let sum = meant.map(|it| it.users).reduce(|sum, users| sum + users);
            sum.or(row.is_none().then_some(0))
        };
        Flushed {
            address: row.map(ip_text),
            users_before: users(&self.before),
            users_after: users(&self.after),
            ended: self.ended.clone(),
        }
    }

    /// What it did to each backend that it was about. Sessions of all are counted together.
    pub fn of_each(&self, backend: Option<BackendId>) -> Vec<Flushed> {
        let of = |it: &Host| Flushed {
            ended: Ended {
                unconfirmed_proxies: self.ended.unconfirmed_proxies.clone(),
                ..Ended::of(self.ended.reply.clone())
            },
            ..self.of(Some(it.id))
        };
        match backend {
            Some(_) => vec![self.of(backend)],
            None => self.before.iter().map(of).collect(),
        }
    }
}
