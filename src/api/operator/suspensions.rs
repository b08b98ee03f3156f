//! A user is suspended or resumed, and all proxies confirm it.

use std::collections::BTreeSet;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Operation;
use super::conversation::Conversation;
use crate::Response;
use crate::homes::{ChangeSuspension, HomesReport, RingHomes};
use crate::http::{Arguments, Document, Problem};
use crate::requests::ApiError;
use crate::ring_report::{ANSWER_TIMEOUT, Unanswered};
use homing_wire::admin::{Command, User, Whose};
use homing_wire::record_text::operators_reason;

/// The first pause between two questions to the ring: about the time of a write to disk.
const FIRST_PAUSE: Duration = Duration::from_millis(20);
/// The longest pause between two questions to the ring. The whole ring carries 50 questions a second.
const LONGEST_PAUSE: Duration = Duration::from_millis(500);
/// The reason of a suspension without one. An empty reason stands for no suspension.
const NO_REASON: &str = "no reason given";
/// How many seconds HTTP waits for the confirmation until it responds with 202, as for a flush.
const HTTP_TIMEOUT: u32 = 10;

/// Suspends a user, and waits until the sessions have ended and all proxies have saved the suspension.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SuspendUser {
    /// The login name.
    pub user: String,
    /// The reason, for people who read the list later.
    pub why: String,
    /// About how many seconds to wait. The user stays suspended after that.
    pub timeout: u32,
}

/// Lifts a suspension, whatever proxies are missing, and waits until the others have saved that.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ResumeUser {
    /// The login name.
    pub user: String,
    /// About how many seconds to wait.
    pub timeout: u32,
}

/// The body of a request for a suspension.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SuspendRequest {
    /// The reason, for people who read the list later. At most 160 bytes.
    #[serde(default)]
    pub why: String,
}

/// A suspension was made or lifted at the proxy that was asked.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct SuspensionChanged {
    /// The mailbox.
    pub user: String,
    /// The proxies that have not confirmed. Empty: every proxy has the change on disk, and a suspended user has no
    /// session.
    pub unconfirmed: Vec<UnconfirmedChange>,
    /// What a suspension leaves open.
    #[serde(flatten)]
    pub open: LeftOpen,
}

/// The ways to a mailbox that a suspension of one name does not close. A resume has none of these fields.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct LeftOpen {
    /// The mailboxes of another name that the auth service has chosen for this login name. Their other names stay open.
    /// Absent if none is known.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub mailboxes: BTreeSet<String>,
    /// Sessions of the same user hash under other names, which go on. Absent if there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sessions_of_other_names: Option<u64>,
    /// Some of these names.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub other_names: BTreeSet<String>,
    /// Always absent: a suspension closes every login at all proxies.
    // On the admin socket it is empty, or the command line of 1.4.0 warns that the daemon is older.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub older_proxies: Option<Vec<String>>,
}

/// A proxy that has not confirmed. It gets the change when it is reachable.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct UnconfirmedChange {
    /// The proxy's ring address and port.
    #[serde(rename = "director")]
    pub proxy: String,
    /// The cause and the remedy.
    pub reason: String,
}

impl Operation for SuspendUser {
    type Reply = Result<SuspensionChanged, ApiError>;

    async fn run<C: Conversation>(&self, proxy: &mut C) -> Result<Self::Reply, C::Fault> {
        // As the ring stores it, since proxies confirm the reason.
        let why = operators_reason(&self.why);
        let why = match why.trim() {
            "" => NO_REASON,
            why => why,
        };
        suspend(proxy, &self.user, why, self.timeout).await
    }

    fn document(&self, changed: Self::Reply, _: &Arguments) -> Result<Document, Problem> {
        let mut changed = changed?;
        changed.open.older_proxies = None;
        changed.document()
    }
}

impl SuspendUser {
    pub(crate) fn read(args: &Arguments) -> Result<Self, Problem> {
        Ok(SuspendUser {
            user: args.user()?.to_owned(),
            why: args.document::<SuspendRequest>()?.why,
            timeout: HTTP_TIMEOUT,
        })
    }
}

impl Operation for ResumeUser {
    type Reply = Result<SuspensionChanged, ApiError>;

    async fn run<C: Conversation>(&self, proxy: &mut C) -> Result<Self::Reply, C::Fault> {
        let report = accepted!(change(proxy, &self.user, None, self.timeout, None).await?);
        Ok(Ok(SuspensionChanged::of(&self.user, None, &report)))
    }

    fn document(&self, changed: Self::Reply, _: &Arguments) -> Result<Document, Problem> {
        changed?.document()
    }
}

impl ResumeUser {
    pub(crate) fn read(args: &Arguments) -> Result<Self, Problem> {
        Ok(ResumeUser {
            user: args.user()?.to_owned(),
            timeout: HTTP_TIMEOUT,
        })
    }
}

/// As [`SuspendUser`], with a reason that is stored as it is.
pub(super) async fn suspend<C: Conversation>(
    proxy: &mut C,
    user: &str,
    why: &str,
    timeout: u32,
) -> Result<Result<SuspensionChanged, ApiError>, C::Fault> {
    // Only now can the user's sessions show their mailboxes.
    let before = accepted!(proxy.typed(question(user)).await?);
    if let Some(obstacle) = before.unsupported() {
        return Ok(Err(ApiError::Refused(obstacle.to_string())));
    }
    let absent = Some(before.unanswered.clone());
    let after = accepted!(change(proxy, user, Some(why), timeout, absent).await?);
    let mut changed = SuspensionChanged::of(user, Some(why), &after);
    changed.open = LeftOpen::of(&before, &after);
    let has_own_hash = after.user(0).any(|(_, home)| home.same_hash.is_some());
    if has_own_hash && changed.unconfirmed.is_empty() {
        let listed = count_with_dovecot(proxy, &changed.user).await;
        changed.open.sessions_of_other_names = changed.open.sessions_of_other_names.max(listed);
    }
    Ok(Ok(changed))
}

fn question(user: &str) -> RingHomes {
    RingHomes {
        users: vec![user.to_owned()],
        ..RingHomes::default()
    }
}

/// Counts the sessions of a user hash at a proxy that serves Dovecot's login processes, as a kick does. No answer to a
/// query of the ring has those. `None`: there are none, or nobody can tell.
async fn count_with_dovecot<C: Conversation>(proxy: &mut C, user: &str) -> Option<u64> {
    if proxy.features().ok()?.is_mail_only {
        return None;
    }
    let whose = Whose::User {
        user: User::Name(user.as_bytes().into()),
        except: None,
    };
    // The user is suspended, whatever comes of this question.
    match proxy.ask(&Command::Sessions(whose)).await {
        Ok(Response::Count(count @ 1..)) => Some(count),
        _ => None,
    }
}

/// Makes the change, and waits for all proxies. Returns their last report. `absent`: the proxies that have missed an
/// earlier question, if any was asked.
///
/// Only a proxy that has missed every question ends the wait early. Each upgrade closes ring connections, so a running
/// proxy can miss several in a row.
async fn change<C: Conversation>(
    proxy: &mut C,
    user: &str,
    why: Option<&str>,
    timeout: u32,
    mut absent: Option<Vec<Unanswered>>,
) -> Result<Result<HomesReport, ApiError>, C::Fault> {
    let change = ChangeSuspension {
        user: user.to_owned(),
        why: why.map(str::to_owned),
        expected: None,
    };
    accepted!(proxy.typed(change).await?);
    let limit = Duration::from_secs(timeout.into());
    let mut pause = FIRST_PAUSE;
    let mut waited = Duration::ZERO;
    let mut is_repeated = false;
    loop {
        proxy.pause(pause).await;
        waited += pause;
        pause = (pause * 2).min(LONGEST_PAUSE);
        match proxy.typed(question(user)).await? {
            Ok(report) => {
                let absent = absent.get_or_insert_with(|| report.unanswered.clone());
                absent.retain(|proxy| report.unanswered.contains(proxy));
                if waited >= limit
                    || is_repeated && !absent.is_empty()
                    || report.unconfirmed(0, why).is_empty()
                {
                    return Ok(Ok(report));
                }
                if report.silent().next().is_some() {
                    // The question has taken this long at most.
                    waited += Duration::from_nanos(ANSWER_TIMEOUT);
                }
                is_repeated = true;
            }
            Err(error) if waited >= limit => {
                let what = format!("the change is made, but nobody has confirmed it: {error}");
                return Ok(Err(ApiError::TryAgain(what)));
            }
            Err(_) => {}
        }
    }
}

impl SuspensionChanged {
    fn document(&self) -> Result<Document, Problem> {
        Ok(Document {
            is_under_way: !self.unconfirmed.is_empty(),
            ..Document::new(self)?
        })
    }

    fn of(typed: &str, why: Option<&str>, report: &HomesReport) -> SuspensionChanged {
        let user = report.user(0).next().map_or(typed, |(_, home)| &home.user);
        let obstacles = report.unconfirmed(0, why);
        let unconfirmed = obstacles.iter().map(|obstacle| UnconfirmedChange {
            proxy: obstacle.proxy().to_owned(),
            reason: obstacle.to_string(),
        });
        SuspensionChanged {
            user: user.to_owned(),
            unconfirmed: unconfirmed.collect(),
            open: LeftOpen::default(),
        }
    }
}

impl LeftOpen {
    /// Reads the reports from before and after a suspension.
    fn of(before: &HomesReport, after: &HomesReport) -> LeftOpen {
        let homes = before.user(0).chain(after.user(0));
        let same_hash = || {
            after
                .user(0)
                .filter_map(|(_, home)| home.same_hash.as_ref())
        };
        let sessions = same_hash()
            .map(|same| same.sessions)
            .fold(0, u64::saturating_add);
        LeftOpen {
            mailboxes: homes.flat_map(|(_, home)| home.mailboxes.clone()).collect(),
            sessions_of_other_names: (sessions > 0).then_some(sessions),
            other_names: same_hash().flat_map(|same| same.names.clone()).collect(),
            older_proxies: Some(Vec::new()),
        }
    }
}
