//! A user is suspended or resumed, and all proxies confirm it.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::conversation::Conversation;
use crate::homes::{ChangeSuspension, HomesReport, RingHomes};
use crate::requests::ApiError;

/// The first pause between two questions to the ring: about the time of a write to disk.
const FIRST_PAUSE: Duration = Duration::from_millis(20);
/// The longest one. The whole ring carries 50 questions a second.
const LONGEST_PAUSE: Duration = Duration::from_millis(500);
/// The reason of a suspension without one. An empty reason stands for no suspension.
const NO_REASON: &str = "no reason given";

/// The body of a request for a suspension.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SuspendRequest {
    /// The reason, for people who read the list later. At most 160 bytes.
    #[serde(default)]
    pub why: String,
}

/// A suspension was made or lifted at the proxy that was asked.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct SuspensionChanged {
    /// The mailbox.
    pub user: String,
    /// Empty: every proxy has the change on disk, and a suspended user has no session.
    pub unconfirmed: Vec<UnconfirmedChange>,
}

/// A proxy that has not confirmed. It gets the change when it is reachable.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct UnconfirmedChange {
    /// Its ring address and port.
    #[serde(rename = "director")]
    pub proxy: String,
    /// The cause and the remedy.
    pub reason: String,
}

type Changed<C> = Result<Result<SuspensionChanged, ApiError>, <C as Conversation>::Fault>;

/// Suspends a user, and waits about `limit` for the sessions and the disks.
pub async fn suspend<C: Conversation>(
    proxy: &mut C,
    user: &str,
    request: &SuspendRequest,
    limit: Duration,
) -> Changed<C> {
    match proxy.typed(RingHomes::default()).await? {
        Err(error) => return Ok(Err(error)),
        Ok(report) => {
            if let Some(obstacle) = report.unsupported() {
                return Ok(Err(ApiError::Refused(obstacle.to_string())));
            }
        }
    }
    // As the ring stores it, since proxies confirm the reason.
    let why = request.why.replace(char::is_control, " ");
    let why = match why.trim() {
        "" => NO_REASON,
        why => why,
    };
    change(proxy, user, Some(why), limit).await
}

/// Lifts a suspension, whatever proxies are missing.
pub async fn resume<C: Conversation>(proxy: &mut C, user: &str, limit: Duration) -> Changed<C> {
    change(proxy, user, None, limit).await
}

async fn change<C: Conversation>(
    proxy: &mut C,
    user: &str,
    why: Option<&str>,
    limit: Duration,
) -> Changed<C> {
    let change = ChangeSuspension {
        user: user.to_owned(),
        why: why.map(str::to_owned),
        expected: None,
    };
    if let Err(error) = proxy.typed(change).await? {
        return Ok(Err(error));
    }
    let question = RingHomes {
        users: vec![user.to_owned()],
        ..RingHomes::default()
    };
    let (mut pause, mut waited) = (FIRST_PAUSE, Duration::ZERO);
    // A proxy that is being upgraded misses one question.
    let mut was_silent = false;
    loop {
        proxy.pause(pause).await;
        waited += pause;
        pause = (pause * 2).min(LONGEST_PAUSE);
        match proxy.typed(question.clone()).await? {
            // A silent proxy has had seconds to answer, twice.
            Ok(report)
                if waited >= limit
                    || was_silent && !report.unanswered.is_empty()
                    || report.unconfirmed(0, why).is_empty() =>
            {
                return Ok(Ok(SuspensionChanged::of(user, why, &report)));
            }
            Err(error) if waited >= limit => {
                let what = format!("the change is made, but nobody has confirmed it: {error}");
                return Ok(Err(ApiError::TryAgain(what)));
            }
            Ok(report) => was_silent = !report.unanswered.is_empty(),
            Err(_) => {}
        }
    }
}

impl SuspensionChanged {
    fn of(typed: &str, why: Option<&str>, report: &HomesReport) -> SuspensionChanged {
        let user = report.user(0).next().map_or(typed, |it| &it.1.user);
        let obstacles = report.unconfirmed(0, why);
        let unconfirmed = obstacles.iter().map(|it| UnconfirmedChange {
            proxy: it.proxy().to_owned(),
            reason: it.to_string(),
        });
        SuspensionChanged {
            user: user.to_owned(),
            unconfirmed: unconfirmed.collect(),
        }
    }
}
