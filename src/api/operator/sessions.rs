//! How many sessions a command has ended, at the login processes of the director that was asked
//! (docs/protocol/admin.md, sessions).

use std::num::NonZeroU32;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Serialize, Serializer};

use super::conversation::Conversation;
use crate::Response;
use homing_wire::admin::{Astray, CONFIRMS, Command, Reply, User, Whose};
use homing_wire::identity::BackendId;

/// Between two counts, at first; each takes Dovecot a list of all sessions, so it doubles up to the longest.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);
/// Counts without a session less, until those that are left are said to have survived.
const STEADY_COUNTS: u32 = 4;
/// Sessions that should have ended are looked for again then: the director ends what it finds elsewhere once
/// more after three seconds, and some Dovecots take that long by themselves.
const RECOUNT_DELAY: Duration = Duration::from_secs(4);
/// Counts at most.
const MAX_COUNTS: u32 = 12;

/// What came of a command that ends sessions.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Ended {
    /// `done`; `under way`: it goes on, and nothing more will be said of it; or `refused`.
    pub state: &'static str,
    /// The proxy's words; null while the command is under way.
    #[serde(serialize_with = "reply_json")]
    #[schemars(with = "Option<String>")]
    pub reply: Response,
    /// Sessions that were there before and no longer are; null where nobody can tell.
    pub sessions_ended: Option<u64>,
    /// Sessions that are still there.
    pub sessions_survived: Option<u64>,
    /// Those among them that should have ended: their users are elsewhere, and the log has the reason.
    pub sessions_astray: Option<u64>,
    /// Proxies that have not confirmed that the sessions are gone there, as address and port. Absent if nobody was
    /// asked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unconfirmed_directors: Option<Vec<String>>,
    /// [`Ended::sessions_astray`] with the reason; `None`: nobody has looked for any.
    #[serde(skip)]
    pub astray: Option<Astray>,
}

fn reply_json<S: Serializer>(reply: &Response, serializer: S) -> Result<S::Ok, S::Error> {
    (*reply != Response::UnderWay)
        .then(|| reply.text())
        .serialize(serializer)
}

impl Ended {
    /// Nothing is known of sessions.
    pub fn of(reply: Response) -> Ended {
        Ended {
            state: match reply {
                Response::OK => "done",
                Response::UnderWay => "under way",
                _ => "refused",
            },
            reply,
            sessions_ended: None,
            sessions_survived: None,
            sessions_astray: None,
            unconfirmed_directors: None,
            astray: None,
        }
    }
}

/// Sends a command, and says what has become of somebody's sessions. `gentle`: as in [`Conversation::long_command`].
/// `whose`: `None` if nobody counts them, or knows which end.
pub async fn end_sessions<C: Conversation>(
    director: &mut C,
    command: Command,
    gentle: Option<NonZeroU32>,
    whose: Option<Whose>,
) -> Result<Ended, C::Fault> {
    let is_watching = whose.is_some() && director.is_homing().await?;
    // The command is sent all the same if they cannot be counted.
    let before = match whose {
        Some(whose) if is_watching => {
            count(director, &Command::Sessions(whose), C::COUNTS_BEFORE).await?
        }
        _ => None,
    };
    let gentle = gentle.map(u32::from);
    let mut ended = Ended::of(director.long_command(command, gentle).await?);
    if !is_watching || ended.reply != Response::OK {
        return Ok(ended);
    }
    ended.unconfirmed_directors = unconfirmed(director).await?;
    if let Some(before) = before
        && let Some(left) = left_of(before, director).await?
    {
        ended.sessions_ended = Some(before - left);
        ended.sessions_survived = Some(left);
    }
    ended.astray = match ended.sessions_survived {
        Some(0) => None,
        _ => astray(director).await?,
    };
    ended.sessions_astray = match &ended.astray {
        Some(astray) => astray.count,
        None => ended.sessions_survived.filter(|survived| *survived == 0),
    };
    Ok(ended)
}

/// Waits until every director that can be reached has ended the sessions of the commands before, or for `move_timeout`.
/// Returns the others. `None`: this director cannot be asked.
pub async fn unconfirmed<C: Conversation>(
    director: &mut C,
) -> Result<Option<Vec<String>>, C::Fault> {
    let facts = director.facts(User::Hash(0)).await?;
    if !facts.iter().any(|fact| fact.0 == CONFIRMS) {
        return Ok(None);
    }
    Ok(match director.ask(&Command::Confirmations).await? {
        Response::Unconfirmed(directors) => Some(directors),
        Response::Status(Reply::Ok) => Some(Vec::new()),
        _ => None,
    })
}

/// Waits until all sessions that were counted have ended, or no more do. Returns how many are left.
async fn left_of<C: Conversation>(before: u64, director: &mut C) -> Result<Option<u64>, C::Fault> {
    let (mut left, mut steady, mut pause) = (before, 0, Duration::ZERO);
    for _ in 0..MAX_COUNTS {
        if left == 0 || steady == STEADY_COUNTS {
            break;
        }
        director.pause(pause).await;
        pause = (pause * 2).clamp(FIRST_PAUSE, LONGEST_PAUSE);
        let Some(now) = count(
            director,
            &Command::SessionsLeft { astray: false },
            MAX_COUNTS,
        )
        .await?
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

/// Sessions that go on although their users have left. `None`: the director does not know.
async fn astray<C: Conversation>(director: &mut C) -> Result<Option<Astray>, C::Fault> {
    let mut found = None;
    for pause in [Duration::ZERO, RECOUNT_DELAY] {
        director.pause(pause).await;
        found = match ask_with_retries(
            director,
            &Command::SessionsLeft { astray: true },
            MAX_COUNTS,
        )
        .await?
        {
            Response::Astray(astray) => Some(astray),
            _ => None,
        };
        let count = found.as_ref().and_then(|astray| astray.count);
        if count.is_none_or(|count| count == 0) {
            break;
        }
    }
    Ok(found)
}

/// The same for sessions at one backend.
pub async fn astray_at<C: Conversation>(
    director: &mut C,
    ip: BackendId,
) -> Result<Option<Astray>, C::Fault> {
    let whose = Whose::Backend(Some(ip));
    match count(director, &Command::Sessions(whose), MAX_COUNTS).await? {
        Some(0) => Ok(None),
        _ => astray(director).await,
    }
}

/// The answer to a question about sessions, which is asked `most` times while others count too.
async fn ask_with_retries<C: Conversation>(
    director: &mut C,
    question: &Command,
    most: u32,
) -> Result<Response, C::Fault> {
    let mut response = director.ask(question).await?;
    for _ in 1..most {
        if response != Response::Status(Reply::TryAgain) {
            break;
        }
        director.pause(LONGEST_PAUSE).await;
        response = director.ask(question).await?;
    }
    Ok(response)
}

/// How many sessions somebody has, or has left; a Homing remembers them. It is asked `most` times while others count
/// too. `None`: it cannot tell, and people are told why unless nobody wants a count.
pub async fn count<C: Conversation>(
    director: &mut C,
    question: &Command,
    most: u32,
) -> Result<Option<u64>, C::Fault> {
    match ask_with_retries(director, question, most).await? {
        Response::Count(count) => return Ok(Some(count)),
        Response::Status(Reply::TryAgain) => {
            director.remark("sessions are not counted: others are, all the time");
        }
        Response::Text(text) => director.remark(&text),
        _ => {}
    }
    Ok(None)
}
