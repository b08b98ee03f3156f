//! Where a user is; moves and kicks.

use std::num::NonZeroU32;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::conversation::Conversation;
use super::sessions::{Ended, count, end_sessions, unconfirmed};
use crate::Response;
use crate::documents::tags;
use crate::user_tag::{FindTag, UserTag};
use homing_core::ip_text::ip_text;
use homing_wire::admin::{
    Command, Fact, HOMES, Host, LookupRow, MailSessionRow, Reply, TextArg, User, Whose,
};
use homing_wire::identity::BackendId;

/// The tags that are asked about: one, or all that backends have.
pub fn wanted_tags(tag: Option<&str>, backends: &[Host]) -> Vec<Vec<u8>> {
    tag.map_or_else(|| tags(backends), |tag| vec![tag.as_bytes().to_vec()])
}

/// A tag, where a user is under it, and what only a Homing tells as well.
pub type Found = (Vec<u8>, LookupRow, Vec<Fact>);

/// Asks where a user is under each tag. `why`: and what a Homing tells as well; from Dovecot nothing.
pub async fn places<C: Conversation>(
    proxy: &mut C,
    user: &User,
    tags: Vec<Vec<u8>>,
    why: bool,
) -> Result<Vec<Found>, C::Fault> {
    let mut found = Vec::new();
    for tag in tags {
        let question = Command::UserLookup {
            user: user.clone(),
            tag: (&tag).into(),
            why,
        };
        match proxy.ask(&question).await? {
            Response::Lookup(row, facts) => found.push((tag, row, facts)),
            Response::Status(Reply::TryAgain) => {
                let what = "the proxy cannot hash the name (its director_username_hash)";
                return Err(proxy.unexpected(&what));
            }
            other => return Err(proxy.unexpected(&other.unexpected("response to USER-LOOKUP"))),
        }
    }
    Ok(found)
}

/// What a proxy's map and suspensions say of a user. `None`: it has neither.
pub async fn home<C: Conversation>(proxy: &mut C, user: &str) -> Result<Option<UserTag>, C::Fault> {
    let facts = proxy.facts(User::Hash(0)).await?;
    home_by(proxy, &facts, user).await
}

/// The same, if the proxy's facts of hash 0 are known.
pub(super) async fn home_by<C: Conversation>(
    proxy: &mut C,
    facts: &[Fact],
    user: &str,
) -> Result<Option<UserTag>, C::Fault> {
    if !facts.iter().any(|it| it.0 == HOMES) {
        return Ok(None);
    }
    let user = user.to_owned();
    let found = proxy.typed(FindTag { user }).await?;
    found.map(Some).map_err(|error| proxy.unexpected(&error))
}

/// As [`places`], under one `tag`, or else under those where the user may live by its `home`.
pub async fn places_at_home<C: Conversation>(
    proxy: &mut C,
    (user, home): (&User, Option<&UserTag>),
    (tag, backends): (Option<&str>, &[Host]),
    why: bool,
) -> Result<Vec<Found>, C::Fault> {
    let mut tags = wanted_tags(tag, backends);
    let Some(home) = home.filter(|it| it.has_map && tag.is_none()) else {
        return places(proxy, user, tags, why).await;
    };
    // First, and also if it has no backend.
    tags.retain(|it| !home.gives(it) && home.auth_may_override);
    tags.splice(..0, home.tag.clone().map(String::into_bytes));
    let mut found = places(proxy, user, tags, why).await?;
    found.retain(|(tag, row, _)| home.may_live_at(tag, row.current.is_some()));
    Ok(found)
}

/// Where a user goes.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "MoveOrder")]
pub struct MoveRequest {
    /// The address of a backend.
    pub backend: String,
    /// Graceful: wait until the user's sessions are idle, this many seconds at most.
    #[serde(rename = "gentle")]
    pub graceful: Option<NonZeroU32>,
}

/// What came of a move.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Moved {
    /// The login name.
    pub user: String,
    /// Its hash.
    pub hash: u32,
    /// The backend's tag, empty for none.
    pub tag: String,
    /// Where the user was; null: nowhere.
    pub from: Option<String>,
    /// Where it is now.
    pub to: String,
    /// And of its sessions elsewhere than at `to`.
    #[serde(flatten)]
    pub ended: Ended,
    /// Sessions that stay where they are, because the auth service names their backend: the address of each.
    pub fixed_at: Vec<String>,
}

/// Moves a user, by name and hash, and ends its sessions elsewhere. `host`: the address of the request's backend.
/// `counts`: as in [`kick`]. A backend outside the user's home is refused.
pub async fn move_user<C: Conversation>(
    proxy: &mut C,
    (name, hash): (&str, u32),
    host: BackendId,
    request: &MoveRequest,
    counts: bool,
) -> Result<Moved, C::Fault> {
    let backends = proxy.hosts().await?;
    let user = User::Hash(hash);
    let tag = backends.iter().find(|it| it.id == host);
    let tag = tag.map(|it| it.tag.clone()).into_iter().collect();
    let found = places(proxy, &user, tag, false).await?.pop();
    let refusal = match (&found, home(proxy, name).await?) {
        (Some((tag, row, _)), Some(home)) => home.refuses_move(tag, row.current.is_some()),
        _ => None,
    };
    let (tag, from) = found.map_or_else(Default::default, |it| (it.0, it.1.current));
    let whose = counts.then(|| Whose::User {
        user: user.clone(),
        except: Some(host),
    });
    let command = Command::UserMove {
        user,
        backend: host,
    };
    let ended = match refusal {
        Some(refusal) => Ended::of(Response::Text(refusal)),
        None => end_sessions(proxy, command, request.graceful, whose).await?,
    };
    Ok(Moved {
        user: name.to_owned(),
        hash,
        tag: String::from_utf8_lossy(&tag).into_owned(),
        from: from.map(|(backend, _)| ip_text(backend)),
        to: ip_text(host),
        fixed_at: match ended.reply {
            Response::OK => fixed(proxy, name, host).await,
            _ => Vec::new(),
        },
        ended,
    })
}

/// The backend of each session that a move to `backend` leaves alone, because the auth service names it.
async fn fixed<C: Conversation>(proxy: &mut C, user: &str, backend: BackendId) -> Vec<String> {
    let question = Command::MailSessions {
        user: Some(user.as_bytes().into()),
        backend: None,
    };
    // Only a Homing has any, and the move is done, whatever comes of this question.
    let rows = match proxy.is_homing().await {
        Ok(true) => proxy.rows::<MailSessionRow>(&question).await,
        _ => return Vec::new(),
    };
    let rows = rows.unwrap_or_default().into_iter();
    let fixed = rows.filter(|row| row.is_fixed && row.backend != backend);
    let mut backends: Vec<String> = fixed.map(|row| ip_text(row.backend)).collect();
    backends.sort();
    backends
}

/// Whose sessions end.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "KickOrder")]
pub struct KickRequest {
    /// The passdb field that has the given value; without: the login name.
    pub passdb_field: Option<String>,
    /// Graceful: wait until the user's sessions are idle, this many seconds at most.
    #[serde(rename = "gentle")]
    pub graceful: Option<NonZeroU32>,
}

/// What came of a kick.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Kicked {
    /// The login name, or the value of the passdb field.
    pub user: String,
    /// And of the sessions.
    #[serde(flatten)]
    pub ended: Ended,
    /// Sessions of the same user hash under other names, which go on. Counted only if no session had this name.
    pub sessions_of_other_names: Option<u64>,
    /// Always empty: no kick takes a backend out of service.
    pub tags_without_backend: Vec<String>,
}

/// Ends a user's sessions. `counts`: says how many have ended, which takes Dovecot a list of all. Nobody tells which
/// sessions have a passdb field.
pub async fn kick<C: Conversation>(
    proxy: &mut C,
    user: &str,
    request: &KickRequest,
    counts: bool,
) -> Result<Kicked, C::Fault> {
    let (value, field) = (TextArg::from(user), request.passdb_field.as_deref());
    let whose = (counts && field.is_none()).then(|| Whose::Name(value.clone()));
    let nowait = false;
    let command = match field {
        None => Command::UserKick {
            user: value,
            nowait,
        },
        Some(field) => Command::UserKickAlt {
            field: field.into(),
            value,
            nowait,
        },
    };
    let mut ended = end_sessions(proxy, command, request.graceful, whose).await?;
    if counts && field.is_some() && ended.reply == Response::OK {
        ended.unconfirmed_proxies = unconfirmed(proxy).await?;
    }
    let same = Whose::User {
        user: User::Name(user.as_bytes().into()),
        except: None,
    };
    Ok(Kicked {
        user: user.to_owned(),
        sessions_of_other_names: match (ended.sessions_ended, ended.sessions_survived) {
            // The kick is done, whatever comes of this question.
            (Some(0), Some(0)) => {
                let others = count(proxy, &Command::Sessions(same), 1).await;
                others.unwrap_or_default()
            }
            _ => None,
        },
        ended,
        tags_without_backend: Vec::new(),
    })
}
