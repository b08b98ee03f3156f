//! How many sessions a command has ended, at the login processes of the director that was asked
//! (docs/protocol/admin.md, sessions).

use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::conversation::Conversation;
use crate::Response;
use homing_wire::admin::{Command, Misplaced, Reply, Whose};
use homing_wire::identity::{BackendId, MemberId};

/// Between two counts, at first; each takes Dovecot a list of all sessions, so it doubles up to the longest.
pub(super) const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);
/// Counts without a session less, until those that are left are said to have survived.
pub(super) const STEADY_COUNTS: u32 = 4;
/// Sessions that should have ended are looked for again then: the proxy ends what it finds elsewhere once
/// more after three seconds, and some Dovecots take that long by themselves.
const RECOUNT_DELAY: Duration = Duration::from_secs(4);
/// Counts at most.
const MAX_COUNTS: u32 = 12;

/// What came of a command that ends sessions.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Ended {
    /// `done`; `under way`: it goes on, and nothing more will be said of it; or `refused`.
    pub state: String,
    /// The proxy's words; null while the command is under way.
    #[serde(serialize_with = "reply_json", deserialize_with = "reply_of_json")]
    #[schemars(with = "Option<String>")]
    pub reply: Response,
    /// Sessions that were there before and no longer are; null where nobody can tell.
    pub sessions_ended: Option<u64>,
    /// Sessions that are still there.
    pub sessions_survived: Option<u64>,
    /// Surviving sessions that should have ended: their users are elsewhere, and the log has the reason.
    #[serde(rename = "sessions_astray")]
    pub sessions_misplaced: Option<u64>,
    /// Proxies that have not confirmed that the sessions are gone there, as address and port. Absent if nobody was
    /// asked.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(rename = "unconfirmed_directors")]
    pub unconfirmed_proxies: Option<Vec<String>>,
    /// Proxies whose sessions are missing from the numbers. Absent if only the proxy that was asked has counted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub uncounted_proxies: Option<Vec<String>>,
    /// [`Ended::sessions_misplaced`] with the reason; `None`: nobody has looked for any. Released documents lack this
    /// field, so a view takes it out.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(skip)]
    pub misplaced: Option<Misplaced>,
}

fn reply_json<S: Serializer>(reply: &Response, serializer: S) -> Result<S::Ok, S::Error> {
    (*reply != Response::UnderWay)
        .then(|| reply.text())
        .serialize(serializer)
}

fn reply_of_json<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Response, D::Error> {
    Ok(match Option::<String>::deserialize(deserializer)? {
        Some(text) => Reply::read(text.as_bytes()).map_or(Response::Text(text), Response::Status),
        None => Response::UnderWay,
    })
}

impl Ended {
    /// Nothing is known of sessions.
    pub fn of(reply: Response) -> Ended {
        Ended {
            state: match reply {
                Response::OK => "done",
                Response::UnderWay => "under way",
                _ => "refused",
            }
            .to_owned(),
            reply,
            sessions_ended: None,
            sessions_survived: None,
            sessions_misplaced: None,
            unconfirmed_proxies: None,
            uncounted_proxies: None,
            misplaced: None,
        }
    }
}

/// Sends a command, and says what has become of somebody's sessions. `graceful`: as in [`Command::gracefully`].
/// `whose`: `None` if nobody counts them, or knows which end.
pub(super) async fn end_sessions<C: Conversation>(
    proxy: &mut C,
    command: Command,
    graceful: Option<NonZeroU32>,
    whose: Option<Whose>,
) -> Result<Ended, C::Fault> {
    let is_watching = whose.is_some() && proxy.features()?.is_homing;
    // The command is sent all the same if they cannot be counted.
    let before = match whose {
        Some(whose) if is_watching => {
            count(proxy, &Command::Sessions(whose), C::COUNTS_BEFORE).await?
        }
        _ => None,
    };
    let command = command.gracefully(graceful.map(u32::from));
    let mut ended = Ended::of(proxy.ask(&command).await?);
    if !is_watching || ended.reply != Response::OK {
        return Ok(ended);
    }
    ended.unconfirmed_proxies = unconfirmed(proxy).await?;
    count_ended(&mut ended, before, proxy).await?;
    Ok(ended)
}

/// Sends one command that ends all sessions at several backends, and says for each what has become of them.
pub(super) async fn end_sessions_at<C: Conversation>(
    proxy: &mut C,
    command: Command,
    backends: &[BackendId],
) -> Result<Vec<Ended>, C::Fault> {
    let question = |backend| Command::Sessions(Whose::Backend(Some(backend)));
    let mut counts = Vec::new();
    for &backend in backends {
        // A count that fails may take seconds, for which the users of all backends wait.
        let Some(before) = count(proxy, &question(backend), C::COUNTS_BEFORE).await? else {
            counts.clear();
            break;
        };
        counts.push(before);
    }
    let mut shared = Ended::of(proxy.ask(&command).await?);
    if shared.reply != Response::OK {
        return Ok(vec![shared; backends.len()]);
    }
    shared.unconfirmed_proxies = unconfirmed(proxy).await?;
    let mut all = vec![shared; backends.len()];
    for (index, (ended, &backend)) in all.iter_mut().zip(backends).enumerate() {
        // The proxy remembers only the sessions of the last count. No new session begins at these backends.
        let left = match counts.get(index) {
            Some(_) => count(proxy, &question(backend), MAX_COUNTS).await?,
            None => None,
        };
        count_ended(ended, left, proxy).await?;
        let numbers = counts.get(index).zip(ended.sessions_survived);
        ended.sessions_ended = numbers.map(|(before, survived)| before.saturating_sub(survived));
    }
    Ok(all)
}

/// Notes what has become of the sessions that the proxy remembers. `before`: their number.
async fn count_ended<C: Conversation>(
    ended: &mut Ended,
    before: Option<u64>,
    proxy: &mut C,
) -> Result<(), C::Fault> {
    if let Some(before) = before
        && let Some(left) = left_of(before, proxy).await?
    {
        ended.sessions_ended = Some(before - left);
        ended.sessions_survived = Some(left);
    }
    ended.misplaced = match ended.sessions_survived {
        Some(0) => None,
        _ => misplaced(proxy).await?,
    };
    ended.sessions_misplaced = match &ended.misplaced {
        Some(misplaced) => misplaced.count,
        None => ended.sessions_survived.filter(|survived| *survived == 0),
    };
    Ok(())
}

/// Waits until every proxy that can be reached has ended the sessions of the commands before, or for `move_timeout`.
/// Returns the others. `None`: this proxy cannot be asked.
pub async fn unconfirmed<C: Conversation>(proxy: &mut C) -> Result<Option<Vec<String>>, C::Fault> {
    if !proxy.features()?.is_homing {
        return Ok(None);
    }
    Ok(match proxy.ask(&Command::Confirmations).await? {
        Response::Unconfirmed(proxies) => Some(proxies.into_iter().map(confirming_proxy).collect()),
        Response::Status(Reply::Ok) => Some(Vec::new()),
        _ => None,
    })
}

/// Waits until all sessions that were counted have ended, or no more do. Returns how many are left.
async fn left_of<C: Conversation>(before: u64, proxy: &mut C) -> Result<Option<u64>, C::Fault> {
    let (mut left, mut steady, mut pause) = (before, 0, Duration::ZERO);
    for _ in 0..MAX_COUNTS {
        if left == 0 || steady == STEADY_COUNTS {
            break;
        }
        proxy.pause(pause).await;
        pause = (pause * 2).clamp(FIRST_PAUSE, LONGEST_PAUSE);
        let Some(now) = count(proxy, &Command::SessionsLeft { astray: false }, MAX_COUNTS).await?
        else {
            return Ok(None);
        };
        steady = match now < left {
            true => 0,
            false => steady + 1,
        };
        // A client that is back at once may look like one that never went.
        left = left.min(now);
    }
    Ok(Some(left))
}

/// Sessions that go on although their users have left. `None`: the proxy does not know.
async fn misplaced<C: Conversation>(proxy: &mut C) -> Result<Option<Misplaced>, C::Fault> {
    let mut found = None;
    for pause in [Duration::ZERO, RECOUNT_DELAY] {
        proxy.pause(pause).await;
        found = match ask_with_retries(proxy, &Command::SessionsLeft { astray: true }, MAX_COUNTS)
            .await?
        {
            Response::Misplaced(misplaced) => Some(misplaced),
            _ => None,
        };
        let count = found.as_ref().and_then(|misplaced| misplaced.count);
        if count.is_none_or(|count| count == 0) {
            break;
        }
    }
    Ok(found)
}

/// Counts the sessions at one backend that go on although their users have left.
pub async fn misplaced_at<C: Conversation>(
    proxy: &mut C,
    backend: BackendId,
) -> Result<Option<Misplaced>, C::Fault> {
    let whose = Whose::Backend(Some(backend));
    match count(proxy, &Command::Sessions(whose), MAX_COUNTS).await? {
        Some(0) => Ok(None),
        _ => misplaced(proxy).await,
    }
}

/// The answer to a question about sessions, which is asked `most` times while others count too.
async fn ask_with_retries<C: Conversation>(
    proxy: &mut C,
    question: &Command,
    most: u32,
) -> Result<Response, C::Fault> {
    let mut response = proxy.ask(question).await?;
    for _ in 1..most {
        if response != Response::Status(Reply::TryAgain) {
            break;
        }
        proxy.pause(LONGEST_PAUSE).await;
        response = proxy.ask(question).await?;
    }
    Ok(response)
}

/// How many sessions somebody has, or has left; a Homing remembers them. It is asked `most` times while others count
/// too. `None`: it cannot tell, and people are told why unless nobody wants a count.
pub(super) async fn count<C: Conversation>(
    proxy: &mut C,
    question: &Command,
    most: u32,
) -> Result<Option<u64>, C::Fault> {
    match ask_with_retries(proxy, question, most).await? {
        Response::Count(count) => return Ok(Some(count)),
        Response::Status(Reply::TryAgain) => {
            proxy.remark("sessions are not counted: others are, all the time");
        }
        Response::Text(text) => proxy.remark(&text),
        _ => {}
    }
    Ok(None)
}

/// Shows a proxy of the reply to `HOMING-CONFIRMED`, which has ids for names.
fn confirming_proxy(field: String) -> String {
    match field.parse::<SocketAddr>() {
        Ok(address) => MemberId::new(address.ip(), address.port()).to_string(),
        Err(_) => field,
    }
}
