//! Users: the map, where one is and why, moves, kicks.

use std::collections::{BinaryHeap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;

use super::call::{Answer, Call, blocking, json, json_with};
use super::proxy::AdminCalls;
use super::proxy::judge;
use super::user_names::{self, Span};
use homing_api::Response;
use homing_api::documents::Why;
use homing_api::documents::{Mapped, UserLocation};
use homing_api::http::documents as doc;
use homing_api::http::problem::{Fault, Problem};
use homing_api::operator::suspensions::{self, SuspensionChanged};
use homing_api::operator::user_summary::UserSummary;
use homing_api::operator::users::{self, KickRequest, MoveRequest};
use homing_api::operator::{Conversation, why};
use homing_api::requests::RingWhy;
use homing_core::UserHash;
use homing_core::user_hash::cut_master_user;
use homing_core::users::Entry;
use homing_mail::name::hashed;
use homing_os::clock;
use homing_user_table::UserTable;
use homing_wire::admin::{Reply, User, UserRow};
use homing_wire::identity::BackendId;

/// Names of one hash that the map tells; more than one is rare, many are an accident.
const NAMES_IN_MAP: usize = 10;
/// How long the confirmation of a suspension may take until the answer is 202, as for a flush.
const CONFIRMATION_LIMIT: Duration = Duration::from_secs(10);

/// Where a part of the user table begins: behind this tag and hash.
type Cursor = (u16, u32);

fn cursor(text: &str) -> Result<Cursor, Problem> {
    let read = || {
        let (tag, hash) = text.split_once('-')?;
        Some((tag.parse().ok()?, hash.parse().ok()?))
    };
    read().ok_or_else(|| Problem::bad("invalid cursor"))
}

pub(super) async fn suspend(call: Call) -> Answer {
    let (user, request) = (call.user()?, call.document()?);
    let proxy = &mut call.proxy().await?;
    confirmation(&suspensions::suspend(proxy, user, &request, CONFIRMATION_LIMIT).await??)
}

pub(super) async fn resume(call: Call) -> Answer {
    let proxy = &mut call.proxy().await?;
    confirmation(&suspensions::resume(proxy, call.user()?, CONFIRMATION_LIMIT).await??)
}

fn confirmation(changed: &SuspensionChanged) -> Answer {
    match changed.unconfirmed.is_empty() {
        true => json(changed),
        false => json_with(StatusCode::ACCEPTED, changed),
    }
}

pub(super) async fn list(call: Call) -> Answer {
    let limit = call.limit()?;
    let after = call.query("cursor").map(cursor).transpose()?;
    let backend = call.query("backend");
    let backend = backend.map(|it| call.known_backend(it)).transpose()?;
    let user_table = Arc::clone(&call.app.daemon.user_table);
    let mut found = blocking(move || part(&user_table, backend, after, limit)).await?;
    if call.flag("names")? {
        let wanted = found.items.iter().map(|it| it.hash).collect();
        let span = Span {
            behind: 0,
            most: NAMES_IN_MAP,
        };
        let mut names = user_names::listed(&call, wanted, span).await?;
        let named = |it: Mapped| match names.remove(&it.hash) {
            None => vec![it],
            Some(names) => {
                let with = |name| Mapped {
                    user: Some(name),
                    ..it.clone()
                };
                names.into_iter().map(with).collect()
            }
        };
        found.items = found.items.into_iter().flat_map(named).collect();
    }
    json(&found)
}

/// Where the user with a hash is, and the names with it.
pub(super) async fn hash(call: Call) -> Answer {
    let text = call.part("hash");
    let hash = text.parse();
    let hash = hash.map_err(|_| Problem::bad("a user hash is a number of 32 bits"))?;
    let limit = call.limit()?;
    let behind = call.number("cursor")?.unwrap_or(0);
    let places = places_of(&call, (text, false), UserHash(hash)).await?;
    let names = match call.said("names")?.unwrap_or(true) {
        false => None,
        true => {
            // One more than is wanted tells whether there are more.
            let most = limit + 1;
            let mut names =
                user_names::listed(&call, HashSet::from([hash]), Span { behind, most }).await?;
            Some(names.remove(&hash).unwrap_or_default())
        }
    };
    let more = names.as_ref().is_some_and(|names| names.len() > limit);
    json(&doc::Hash {
        hash,
        places,
        names: names.map(|names| names.into_iter().take(limit).collect()),
        next: more.then(|| (behind + limit).to_string()),
    })
}

/// One part of the user table, in the order of tags and hashes. All of it is looked at, some
/// nanoseconds for each user; no more than the part is kept.
fn part(
    user_table: &UserTable,
    backend: Option<BackendId>,
    after: Option<Cursor>,
    limit: usize,
) -> doc::Users {
    let snapshot = user_table.snapshot();
    let place = |entry: &Entry| (entry.key().tag.0, entry.key().hash.0);
    // The greatest is on top; one more than is wanted tells whether there are more.
    let mut least: BinaryHeap<(Cursor, u64, BackendId)> = BinaryHeap::new();
    user_table.each_shard(clock::wall(), &snapshot, |entries| {
        for entry in entries {
            let at = place(entry);
            let is_late = least.len() > limit && least.peek().is_some_and(|top| top.0 < at);
            if after.is_some_and(|after| at <= after) || is_late {
                continue;
            }
            let Some(view) = snapshot.backend(entry.backend()) else {
                continue;
            };
            if backend.is_none_or(|id| id == view.id) {
                let expires = entry.stamp().0 + snapshot.expiry.seconds();
                least.push((at, expires, view.id));
                if least.len() > limit + 1 {
                    least.pop();
                }
            }
        }
    });
    let mut found = least.into_sorted_vec();
    let more = found.len() > limit;
    found.truncate(limit);
    let last = found.last().filter(|_| more);
    let next = last.map(|((tag, hash), ..)| format!("{tag}-{hash}"));
    let row = |&((_, hash), expires, id): &(Cursor, u64, BackendId)| {
        Mapped::of(
            None,
            &UserRow {
                hash,
                expires,
                backend: id,
            },
        )
    };
    doc::Users {
        items: found.iter().map(row).collect(),
        next,
    }
}

/// The hash of a login name: that of its mailbox where mail clients are served, or else as lookups compute it.
fn hash_of(call: &Call, user: &str) -> UserHash {
    let snapshot = call.app.daemon.user_table.snapshot();
    let name = cut_master_user(user.as_bytes(), snapshot.master_user_separator);
    let rules = call.app.daemon.mail.registry.names();
    let name = hashed(rules.as_ref(), name);
    snapshot.username_hash.hash(&name, &mut Vec::new())
}

/// Where a user is, under each tag that is asked for. `name`: what it was asked for by. Only a login name has a home.
async fn places_of(
    call: &Call,
    (name, is_login): (&str, bool),
    hash: UserHash,
) -> Result<Vec<UserLocation>, Problem> {
    let mut proxy = call.proxy().await?;
    let backends = proxy.hosts().await?;
    let home = match is_login {
        true => users::home(&mut proxy, name).await?,
        false => None,
    };
    let whom = (&User::Hash(hash.0), home.as_ref());
    let found =
        users::places_at_home(&mut proxy, whom, (call.query("tag"), &backends), false).await?;
    let place = |(tag, row, _): &users::Found| UserLocation::of(name, tag, row);
    Ok(found.iter().map(place).collect())
}

pub(super) async fn places(call: Call) -> Answer {
    let user = call.user()?;
    let hash = hash_of(&call, user);
    json(&doc::UserPlaces {
        user: user.to_owned(),
        hash: hash.0,
        places: places_of(&call, (user, true), hash).await?,
    })
}

pub(super) async fn why(call: Call) -> Answer {
    let items = explain(&call, &mut call.proxy().await?).await?;
    json(&doc::Whys { items })
}

pub(super) async fn summary(call: Call) -> Answer {
    let user = call.user()?;
    let mut proxy = call.proxy().await?;
    let places = explain(&call, &mut proxy).await?;
    let request = RingWhy {
        user: Some(user.to_owned()),
        local: call.flag("local")?,
    };
    let report =
        serde_json::from_value(proxy.request(request.into()).await?).map_err(Problem::proxy)?;
    json(&UserSummary::new(
        user,
        places,
        report,
        homing_os::clock::wall(),
    ))
}

async fn explain(call: &Call, proxy: &mut AdminCalls) -> Result<Vec<Why>, Problem> {
    let user = call.user()?;
    let whom = (user, hash_of(call, user).0);
    let stay = call
        .app
        .daemon
        .user_table
        .config()
        .load()
        .director_user_expire
        .into();
    let items = why::why(proxy, whom, call.query("tag"), Some(stay)).await?;
    items.map_err(|what| Problem::new(422, Fault::State, what))
}

pub(super) async fn failures(call: Call) -> Answer {
    let whose = call.query("user").map(|user| hash_of(&call, user).0);
    let items = why::failures(&mut call.proxy().await?, whose).await?;
    json(&doc::Failures { items })
}

pub(super) async fn move_user(call: Call) -> Answer {
    let name = call.user()?;
    let request: MoveRequest = call.document()?;
    let backend = call.known_backend(&request.backend)?;
    let counts = call.counts()?;
    let mut proxy = call.proxy().await?;
    let whom = (name, hash_of(&call, name).0);
    let moved = users::move_user(&mut proxy, whom, backend, &request, counts).await?;
    let what = match moved.ended.reply {
        Response::Status(Reply::NotFound) => super::backends::name(backend),
        _ => format!("the user, or backend {}", moved.to),
    };
    json_with(judge(&moved.ended.reply, &what)?, &moved)
}

pub(super) async fn kick(call: Call) -> Answer {
    let user = call.user()?;
    let request: KickRequest = call.document()?;
    let field = request.passdb_field.as_deref();
    for (name, is_said) in [
        ("gentle", request.graceful.is_some()),
        ("count", call.said("count")? == Some(true)),
    ] {
        if is_said && field.is_some() {
            let what = format!("{name}: sessions cannot be counted by a passdb field");
            return Err(Problem::bad(what));
        }
    }
    let counts = call.counts()?;
    let mut proxy = call.proxy().await?;
    let kicked = users::kick(&mut proxy, user, &request, counts).await?;
    let what = field.map_or("the user", |_| "the users");
    json_with(judge(&kicked.ended.reply, what)?, &kicked)
}

#[cfg(test)]
mod tests {
    use super::*;
    use homing_core::{TagId, UserKey};

    #[test]
    fn the_parts_of_the_table_are_the_table() {
        let user_table = Arc::new(homing_kit::user_table::with_backends(2));
        let snapshot = user_table.snapshot();
        let now = clock::wall();
        for hash in 1..=1000u32 {
            let key = UserKey {
                tag: TagId(0),
                hash: UserHash(hash.wrapping_mul(2_654_435_761)),
            };
            let slot = snapshot.choose(key).expect("a backend");
            assert!(user_table.learn(key, slot, now, &snapshot));
        }
        let (mut seen, mut after) = (Vec::new(), None);
        loop {
            let part = part(&user_table, None, after, 64);
            assert!(part.items.len() <= 64);
            seen.extend(part.items.iter().map(|item| item.hash));
            match part.next {
                Some(next) => after = Some(cursor(&next).expect("ours")),
                None => break,
            }
        }
        assert_eq!(seen.len(), 1000);
        assert!(seen.is_sorted());
        let backend = snapshot.backends[0].as_ref().expect("a backend").id;
        let of_one = part(&user_table, Some(backend), None, 1000).items.len();
        assert!(of_one > 300 && of_one < 700, "{of_one}");
        assert!(cursor("1").is_err() && cursor("a-1").is_err());
    }
}
