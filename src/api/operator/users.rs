//! Moves and kicks.

use std::collections::BTreeSet;
use std::num::NonZeroU32;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Operation;
use super::backends::subject;
use super::conversation::Conversation;
use super::places::{home, places};
use super::remote_sessions::SessionsBefore;
use super::sessions::{Ended, count, end_sessions, unconfirmed};
use super::user_summary::is_login;
use crate::Response;
use crate::documents::lossy;
use crate::http::{Arguments, Document, Problem};
use homing_core::ring::check_role;
use homing_wire::admin::{Command, MailSessionRow, Reply, TextArg, User, Whose};
use homing_wire::identity::BackendId;

/// Moves a user, and ends the user's sessions elsewhere. A backend outside the user's home is rejected.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MoveUser {
    /// The login name.
    pub user: String,
    /// The hash of the name.
    pub hash: u32,
    /// The new backend.
    pub backend: BackendId,
    /// Waits until the user's sessions are idle, this many seconds at most.
    pub graceful: Option<NonZeroU32>,
    /// Counts the sessions that end, which takes Dovecot a list of all.
    pub counts: bool,
    /// Changes nothing. The reply says whether the move would be rejected.
    pub dry_run: bool,
}

/// Where a user goes.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "MoveOrder")]
pub struct MoveBody {
    /// The address of a backend.
    pub backend: String,
    /// Graceful: wait until the user's sessions are idle, this many seconds at most.
    #[serde(rename = "gentle")]
    pub graceful: Option<NonZeroU32>,
}

/// What came of a move.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Moved {
    /// The login name.
    pub user: String,
    /// The user's hash.
    pub hash: u32,
    /// The backend's tag, empty for none.
    pub tag: String,
    /// Where the user was; null: nowhere.
    pub from: Option<String>,
    /// The user's current backend.
    pub to: String,
    /// What has become of the user's sessions elsewhere than at `to`.
    #[serde(flatten)]
    pub ended: Ended,
    /// Sessions that stay where they are, because the auth service names their backend: the address of each.
    pub fixed_at: Vec<String>,
    /// The backend `to` is down. The user's logins and deliveries go there all the same. Absent if it is up.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_down: bool,
    /// The mailboxes of another name that the auth service has chosen for this login name. They do not move.
    /// Absent if none is known.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub mailboxes: BTreeSet<String>,
}

impl Operation for MoveUser {
    type Reply = Moved;

    async fn run<C: Conversation>(&self, proxy: &mut C) -> Result<Self::Reply, C::Fault> {
        let backend = self.backend;
        let user = User::Hash(self.hash);
        let backends = proxy.hosts().await?;
        let target = backends.iter().find(|row| row.id == backend);
        let tags = Vec::from_iter(target.map(|row| row.tag.clone()));
        // The same name under another tag is another user.
        let siblings = backends
            .iter()
            .filter(|row| row.id != backend && tags.contains(&row.tag));
        let siblings = Vec::from_iter(siblings.map(|row| row.id));
        let found = places(proxy, &user, tags, false).await?.pop();
        let refusal = match (&found, home(proxy, &self.user).await?) {
            (Some((tag, row, _)), Some(home)) => home.refuses_move(tag, row.current.is_some()),
            _ => None,
        };
        let whose = self.counts.then(|| Whose::User {
            user: user.clone(),
            except: Some(backend),
        });
        let command = Command::UserMove { user, backend };
        let before = match self.counts && !self.dry_run && refusal.is_none() {
            true => {
                SessionsBefore::list(proxy, &self.user, |session| {
                    siblings.contains(&session.backend)
                })
                .await?
            }
            false => SessionsBefore::default(),
        };
        let mut ended = match refusal {
            Some(refusal) => Ended::of(Response::Text(refusal)),
            None if !self.dry_run => end_sessions(proxy, command, self.graceful, whose).await?,
            None if found.is_some() => {
                let role = target.and_then(|row| row.role);
                Ended::of(Response::of_check(check_role(backend, role)))
            }
            None => Ended::of(Response::Status(Reply::NotFound)),
        };
        if let Some(remote) = before.remote {
            remote.add_to(&mut ended, proxy).await;
        }
        let (tag, row, _) = found.unwrap_or_default();
        Ok(Moved {
            user: self.user.clone(),
            hash: self.hash,
            tag: lossy(&tag),
            from: row.current.map(|(backend, _)| backend.to_string()),
            to: backend.to_string(),
            fixed_at: match ended.reply {
                Response::OK if !self.dry_run => fixed(proxy, &self.user, backend).await,
                _ => Vec::new(),
            },
            is_down: target.is_some_and(|row| row.down),
            mailboxes: before.mailboxes,
            ended,
        })
    }

    fn document(&self, mut moved: Moved, _: &Arguments) -> Result<Document, Problem> {
        moved.ended.misplaced = None;
        let subject = match moved.ended.reply {
            Response::Status(Reply::NotFound) => subject(self.backend),
            _ => format!("the user, or {}", subject(self.backend)),
        };
        Document::of_change(&moved, &moved.ended.reply, &subject)
    }
}

impl MoveUser {
    pub(crate) fn read(args: &Arguments) -> Result<Self, Problem> {
        let user = args.user()?;
        let body: MoveBody = args.document()?;
        Ok(MoveUser {
            user: user.to_owned(),
            hash: args.hash_of(user),
            backend: args.known_backend(&body.backend)?,
            graceful: body.graceful,
            counts: args.counts()?,
            dry_run: false,
        })
    }
}

/// The backend of each session that a move to `backend` leaves alone, because the auth service names it.
async fn fixed<C: Conversation>(proxy: &mut C, user: &str, backend: BackendId) -> Vec<String> {
    let question = Command::MailSessions {
        user: Some(user.as_bytes().into()),
        backend: None,
    };
    // Only a Homing has any, and the move is done, whatever comes of this question.
    let rows = match proxy.features() {
        Ok(features) if features.is_homing => proxy.rows::<MailSessionRow>(&question).await,
        _ => return Vec::new(),
    };
    let rows = rows.unwrap_or_default().into_iter();
    let fixed = rows.filter(|row| row.is_fixed && row.backend != backend);
    let mut backends: Vec<String> = fixed.map(|row| row.backend.to_string()).collect();
    backends.sort();
    backends
}

/// Ends a user's sessions at all proxies.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KickUser {
    /// The login name, or the value of `passdb_field`.
    pub user: String,
    /// The passdb field that has this value. Such sessions cannot be counted, nor waited for.
    pub passdb_field: Option<String>,
    /// Waits until the user's sessions are idle, this many seconds at most.
    pub graceful: Option<NonZeroU32>,
    /// Counts the sessions that end, which takes Dovecot a list of all.
    pub counts: bool,
}

/// Whose sessions end.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "KickOrder")]
pub struct KickBody {
    /// The passdb field that has the given value; without: the login name.
    pub passdb_field: Option<String>,
    /// Graceful: wait until the user's sessions are idle, this many seconds at most.
    #[serde(rename = "gentle")]
    pub graceful: Option<NonZeroU32>,
}

/// What came of a kick.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Kicked {
    /// The login name, or the value of the passdb field.
    pub user: String,
    /// What has become of the user's sessions.
    #[serde(flatten)]
    pub ended: Ended,
    /// Sessions of the same user hash under other names, which go on. Counted only if no session had this name.
    pub sessions_of_other_names: Option<u64>,
    /// The mailboxes of another name that the auth service has chosen for this login name. Their other names go on.
    /// Absent if none is known.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub mailboxes: BTreeSet<String>,
    /// Some other names of the same user hash whose sessions go on, at any proxy. Absent if there are none.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub other_names: BTreeSet<String>,
    /// Always empty: no kick takes a backend out of service.
    pub tags_without_backend: Vec<String>,
}

impl Operation for KickUser {
    type Reply = Kicked;

    async fn run<C: Conversation>(&self, proxy: &mut C) -> Result<Self::Reply, C::Fault> {
        let value = TextArg::from(&self.user);
        let field = self.passdb_field.as_deref();
        let whose = (self.counts && field.is_none()).then(|| Whose::Name(value.clone()));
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
        let before = match whose {
            Some(_) => {
                SessionsBefore::list(proxy, &self.user, |session| is_login(&session.protocol))
                    .await?
            }
            None => SessionsBefore::default(),
        };
        let mut ended = end_sessions(proxy, command, self.graceful, whose).await?;
        if let Some(remote) = before.remote {
            remote.add_to(&mut ended, proxy).await;
        }
        if self.counts && field.is_some() && ended.reply == Response::OK {
            ended.unconfirmed_proxies = unconfirmed(proxy).await?;
        }
        let same = Whose::User {
            user: User::Name(self.user.as_bytes().into()),
            except: None,
        };
        Ok(Kicked {
            user: self.user.clone(),
            sessions_of_other_names: match (ended.sessions_ended, ended.sessions_survived) {
                // The kick is done, whatever comes of this question.
                (Some(0), Some(0)) => {
                    let others = count(proxy, &Command::Sessions(same), 1).await;
                    others.unwrap_or_default()
                }
                _ => None,
            },
            ended,
            mailboxes: before.mailboxes,
            other_names: before.other_names,
            tags_without_backend: Vec::new(),
        })
    }

    fn document(&self, mut kicked: Kicked, _: &Arguments) -> Result<Document, Problem> {
        kicked.ended.misplaced = None;
        let subject = match self.passdb_field {
            Some(_) => "the users",
            None => "the user",
        };
        Document::of_change(&kicked, &kicked.ended.reply, subject)
    }
}

impl KickUser {
    pub(crate) fn read(args: &Arguments) -> Result<Self, Problem> {
        let user = args.user()?;
        let body: KickBody = args.document()?;
        for (name, is_given) in [
            ("gentle", body.graceful.is_some()),
            ("count", args.said("count")? == Some(true)),
        ] {
            if is_given && body.passdb_field.is_some() {
                let what = format!("{name}: sessions cannot be counted by a passdb field");
                return Err(Problem::bad(what));
            }
        }
        Ok(KickUser {
            user: user.to_owned(),
            passdb_field: body.passdb_field,
            graceful: body.graceful,
            counts: args.counts()?,
        })
    }
}
