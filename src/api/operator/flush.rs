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
    pub gentle: Option<NonZeroU32>,
}

/// What came of it.
#[derive(Clone, Debug)]
pub struct Flush {
    /// The backends before.
    pub before: Vec<Host>,
    /// The backends afterwards; empty while the flush is under way.
    pub after: Vec<Host>,
    /// What the director said, and what has become of sessions.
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
    director: &mut C,
    host: Option<BackendId>,
    request: &FlushRequest,
    counts: bool,
) -> Result<Flush, C::Fault> {
    let FlushRequest {
        force,
        max_parallel,
        gentle,
    } = *request;
    let command = match force {
        true => Command::HostFlush(host),
        false => Command::HostResetUsers { host, max_parallel },
    };
    let before = director.hosts().await?;
    let whose = (counts && !force).then_some(Whose::Backend(host));
    let ended = end_sessions(director, command, gentle, whose).await?;
    let after = match ended.reply.is_under_way() {
        // This conversation waits for the flush, or its process is being upgraded.
        true => Vec::new(),
        false => director.hosts().await?,
    };
    Ok(Flush {
        before,
        after,
        ended,
    })
}

impl Flush {
    /// What it did to one backend, or to all.
    pub fn of(&self, host: Option<BackendId>) -> Flushed {
        let users = |hosts: &[Host]| {
            let meant = hosts.iter().filter(|it| host.is_none_or(|ip| ip == it.ip));
            let sum = meant.map(|it| it.users).reduce(|sum, users| sum + users);
            sum.or(host.is_none().then_some(0))
        };
        Flushed {
            address: host.map(ip_text),
            users_before: users(&self.before),
            users_after: users(&self.after),
            ended: self.ended.clone(),
        }
    }

    /// What it did to each backend that it was about. Sessions of all are counted together.
    pub fn of_each(&self, host: Option<BackendId>) -> Vec<Flushed> {
        let of = |it: &Host| Flushed {
            ended: Ended {
                unconfirmed_directors: self.ended.unconfirmed_directors.clone(),
                ..Ended::of(self.ended.reply.clone())
            },
            ..self.of(Some(it.ip))
        };
        match host {
            Some(_) => vec![self.of(host)],
            None => self.before.iter().map(of).collect(),
        }
    }
}
