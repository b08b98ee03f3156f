//! Changes of home records, which all proxies confirm (docs/guides/home-records.md).

use std::num::NonZeroU32;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::suspensions::{ResumeUser, suspend};
use super::{Conversation, Operation};
use crate::documents::lossy;
use crate::home_records::{ChangeHomes, InitHomes, ListHomes, RecordedHome};
use crate::homes::{HomesReport, Obstacle, RingHomes};
use crate::requests::ApiError;
use homing_mail::user_map::KnownTags;
use homing_wire::record_text::{CHANGE_OF_HOME, is_migration};

/// Between two questions to the ring, which carries 50 a second.
const PAUSE: Duration = Duration::from_millis(40);

/// Bytes for the names of one question to the ring. It has 860 in all, with its tag.
pub const NAME_BYTES: usize = 700;

/// How many of [`NAME_BYTES`] a name takes.
pub fn question_bytes(name: &str) -> usize {
    serde_json::json!(name).to_string().len() + 1
}

/// Sets or removes a home record. The user is suspended meanwhile, so that no two proxies give different homes.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ChangeHome {
    /// The login name.
    pub user: String,
    /// The new home as a map spells it. `None` removes the record.
    pub tag: Option<String>,
    /// How many seconds to wait for each confirmation.
    pub timeout: NonZeroU32,
}

impl Operation for ChangeHome {
    /// The maps of all proxies before the change.
    type Reply = Result<HomesReport, ApiError>;

    async fn run<C: Conversation>(&self, proxy: &mut C) -> Result<Self::Reply, C::Fault> {
        let ChangeHome { user, tag, timeout } = self.clone();
        let backends = proxy.hosts().await?;
        let known: KnownTags = backends.iter().map(|backend| &backend.tag[..]).collect();
        let tag = tag.map(|tag| known.find(tag.as_bytes()).map(lossy));
        let found = tag.transpose().map_err(|fault| fault.to_string());
        let tag = accepted!(found.map_err(ApiError::NotFound));
        let ring = accepted!(initialise(proxy, false, timeout).await?);
        let users = [user.clone()];
        let before =
            accepted!(wait_for(proxy, &users, timeout, HomesReport::unfit_for_records).await?);
        let reason = before.user(0).find_map(|(_, home)| home.suspension.clone());
        if let Some(reason) = reason.as_ref().filter(|reason| is_migration(reason)) {
            return Ok(Err(ApiError::TryAgain(format!(
                "{user} is suspended for a {reason}: let it finish, or run `homing user resume`"
            ))));
        }
        if tag.is_none()
            && before.user(0).all(|(_, home)| home.record.is_none())
            && reason.as_deref() != Some(CHANGE_OF_HOME)
        {
            let text = format!("{user} has no home record");
            return Ok(Err(ApiError::NotFound(text)));
        }
        // An operator's suspension stays.
        let why = reason.as_deref().unwrap_or(CHANGE_OF_HOME);
        if reason.is_none() {
            accepted!(suspend(proxy, &user, why, timeout.get()).await?);
        }
        proxy.caveat(Some(format!("{user} stays suspended: repeat the command")));
        let in_use = |report: &HomesReport| report.unconfirmed(0, Some(why)).into_iter().next();
        accepted!(wait_for(proxy, &users, timeout, in_use).await?);
        let change = ChangeHomes {
            users: users.to_vec(),
            tag: tag.clone(),
            copied: false,
        };
        accepted!(proxy.typed(change).await?);
        let unsaved = |report: &HomesReport| report.unconfirmed_record(0, tag.as_deref());
        accepted!(wait_for(proxy, &users, timeout, unsaved).await?);
        proxy.caveat(None);
        if why == CHANGE_OF_HOME {
            let timeout = timeout.get();
            accepted!(ResumeUser { user, timeout }.run(proxy).await?);
        }
        Ok(Ok(ring))
    }
}

/// Declares that the site has no other home records than those of the running proxies.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct InitTierHomes {
    /// How many seconds to wait for each confirmation.
    pub timeout: NonZeroU32,
}

impl Operation for InitTierHomes {
    type Reply = Result<(), ApiError>;

    async fn run<C: Conversation>(&self, proxy: &mut C) -> Result<Self::Reply, C::Fault> {
        Ok(initialise(proxy, true, self.timeout).await?.map(drop))
    }
}

/// Removes the home records that the maps of all proxies repeat.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PruneHomes {
    /// How many seconds to wait for each answer of all proxies.
    pub timeout: NonZeroU32,
}

/// The reply to [`PruneHomes`].
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Pruned {
    /// How many records the maps have made needless.
    pub removed: usize,
    /// How many records remain.
    pub kept: usize,
}

impl Operation for PruneHomes {
    type Reply = Result<Pruned, ApiError>;

    async fn run<C: Conversation>(&self, proxy: &mut C) -> Result<Self::Reply, C::Fault> {
        accepted!(wait_for(proxy, &[], self.timeout, HomesReport::unfit_for_records).await?);
        let all = accepted!(all_records(proxy).await?);
        let mut rest = &all[..];
        let mut removed = 0;
        while !rest.is_empty() {
            let mut bytes = 0;
            let fitting = rest.iter().take_while(|record| {
                bytes += question_bytes(&record.user);
                bytes <= NAME_BYTES
            });
            let (part, more) = rest.split_at(fitting.count().clamp(1, ChangeHomes::MAX_USERS));
            rest = more;
            let names = Vec::from_iter(part.iter().map(|record| record.user.clone()));
            let report = wait_for(proxy, &names, self.timeout, HomesReport::unfit_for_records);
            let users = repeated(part, &accepted!(report.await?));
            if !users.is_empty() {
                removed += users.len();
                let change = ChangeHomes {
                    users,
                    tag: None,
                    copied: false,
                };
                accepted!(proxy.typed(change).await?);
            }
            proxy.pause(PAUSE).await;
        }
        let kept = all.len() - removed;
        Ok(Ok(Pruned { removed, kept }))
    }
}

/// The users whose records all maps repeat. A suspended user may be about to get another home, and keeps the record.
fn repeated(records: &[RecordedHome], report: &HomesReport) -> Vec<String> {
    let is_repeated = |(index, record): &(usize, &RecordedHome)| {
        let mut homes = report.user(*index);
        report.maps_give(*index, &record.tag)
            && homes.all(|(_, home)| {
                home.suspension.is_none()
                    && home.map_error.is_none()
                    && home.record.as_ref() == Some(&record.tag)
            })
    };
    let repeated = records.iter().enumerate().filter(is_repeated);
    repeated.map(|(_, record)| record.user.clone()).collect()
}

/// Reads every part of the list of home records.
pub async fn all_records<C: Conversation>(
    proxy: &mut C,
) -> Result<Result<Vec<RecordedHome>, ApiError>, C::Fault> {
    let mut all = Vec::new();
    let mut cursor = None;
    loop {
        let part = accepted!(proxy.typed(ListHomes { cursor }).await?);
        all.extend(part.items);
        cursor = part.next;
        if cursor.is_none() {
            return Ok(Ok(all));
        }
    }
}

/// Asks all proxies about some users, until `obstacle` finds none in their answers.
pub(super) async fn wait_for<C: Conversation>(
    proxy: &mut C,
    users: &[String],
    timeout: NonZeroU32,
    obstacle: impl Fn(&HomesReport) -> Option<Obstacle>,
) -> Result<Result<HomesReport, ApiError>, C::Fault> {
    let deadline = proxy.now() + Duration::from_secs(timeout.get().into());
    loop {
        let question = RingHomes {
            users: users.to_vec(),
            ..RingHomes::default()
        };
        let why = match proxy.typed(question).await? {
            Ok(report) => match obstacle(&report) {
                None => return Ok(Ok(report)),
                Some(lasting) if lasting.is_lasting() => {
                    return Ok(Err(ApiError::Refused(lasting.to_string())));
                }
                Some(passing) => passing.to_string(),
            },
            Err(ApiError::TryAgain(why)) => why,
            Err(error) => return Ok(Err(error)),
        };
        if proxy.now() >= deadline {
            return Ok(Err(ApiError::TryAgain(why)));
        }
        proxy.pause(PAUSE).await;
    }
}

/// Has all proxies keep records from now on, and returns their answers. `force`: also if the map requires records that
/// none of them has.
pub async fn initialise<C: Conversation>(
    proxy: &mut C,
    force: bool,
    timeout: NonZeroU32,
) -> Result<Result<HomesReport, ApiError>, C::Fault> {
    let report = accepted!(wait_for(proxy, &[], timeout, HomesReport::unfit_for_records).await?);
    if report.uninitialised().is_none() {
        return Ok(Ok(report));
    }
    accepted!(proxy.typed(InitHomes { force }).await?);
    let unsaved = |report: &HomesReport| report.unfit_for_records().or(report.uninitialised());
    wait_for(proxy, &[], timeout, unsaved).await
}
