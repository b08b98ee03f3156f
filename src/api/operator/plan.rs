//! What a change of backends would move.

use std::net::IpAddr;

use super::conversation::Conversation;
use crate::documents;
use crate::plan::{self, Change, Plan, Refused};
use homing_core::ip_text::ip_text;
use homing_wire::admin::read::Host;
use homing_wire::admin::{Command, UserRow};

/// The backends and users of a director.
#[derive(Clone, Debug)]
pub struct Lists {
    hosts: Vec<Host>,
    users: Vec<UserRow>,
}

/// Why a change cannot be planned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unplanned {
    /// The director would refuse the change of this backend.
    Refused(IpAddr, Refused),
    /// The backends are too many to compute with.
    TooMany(String),
}

/// Asks a director for its lists.
pub async fn lists<C: Conversation>(director: &mut C) -> Result<Lists, C::Fault> {
    Ok(Lists {
        hosts: director.hosts().await?,
        users: director.rows::<UserRow>(&Command::UserList(None)).await?,
    })
}

impl Lists {
    /// Plans the same change of one backend or several, and tells it as a document too. It takes some ten nanoseconds
    /// for each user.
    pub fn plan(
        &self,
        ips: &[IpAddr],
        change: &Change,
    ) -> Result<(Plan, documents::Plan), Unplanned> {
        let mut then = self.hosts.clone();
        for &ip in ips {
            then = plan::changed(&then, ip, change).map_err(|it| Unplanned::Refused(ip, it))?;
        }
        let plan = plan::plan(&self.hosts, &then, &self.users).map_err(Unplanned::TooMany)?;
        let names = ips.iter().copied().map(ip_text).collect();
        let document = documents::Plan::of(change.word(), names, change.vhosts(), &plan);
        Ok((plan, document))
    }
}
