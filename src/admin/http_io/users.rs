//! Users: the user table, the names behind a hash, failed logins.

use std::collections::{BinaryHeap, HashSet};
use std::sync::Arc;

use super::call::{Answer, Call, blocking, json};
use super::user_names::{self, Span};
use homing_api::documents::Mapped;
use homing_api::http::{Problem, documents as doc};
use homing_api::operator::places::LocateUser;
use homing_api::operator::{Conversation, Operation};
use homing_core::users::Entry;
use homing_os::clock;
use homing_user_table::UserTable;
use homing_wire::admin::{Command, User, UserRow};
use homing_wire::identity::BackendId;

/// Names of one hash that the map tells; more than one is rare, many are an accident.
const NAMES_IN_MAP: usize = 10;

/// Where a part of the user table begins: behind this tag and hash.
type Cursor = (u16, u32);

fn cursor(text: &str) -> Result<Cursor, Problem> {
    let read = || {
        let (tag, hash) = text.split_once('-')?;
        Some((tag.parse().ok()?, hash.parse().ok()?))
    };
    read().ok_or_else(|| Problem::bad("invalid cursor"))
}

pub(super) async fn list(call: Call) -> Answer {
    let limit = call.args.limit()?;
    let after = call.args.query("cursor").map(cursor).transpose()?;
    let backend = call.args.backend_filter()?;
    let user_table = Arc::clone(&call.app.daemon.user_table);
    let mut found = blocking(move || part(&user_table, backend, after, limit)).await?;
    if call.args.flag("names")? {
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
    let text = call.args.part("hash");
    let hash = text.parse();
    let hash = hash.map_err(|_| Problem::bad("a user hash is a number of 32 bits"))?;
    let limit = call.args.limit()?;
    let behind = call.args.number("cursor")?.unwrap_or(0);
    let locate = LocateUser {
        user: User::Hash(hash),
        name: None,
        tag: call.args.query("tag").map(str::to_owned),
    };
    let places = locate.run(&mut call.proxy().await?).await?.rows(text);
    let names = match call.args.said("names")?.unwrap_or(true) {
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

pub(super) async fn failures(call: Call) -> Answer {
    let user = call.args.query("user");
    let question = Command::Failures(user.map(|name| User::Name(name.into())));
    let items = call.proxy().await?.rows(&question).await?;
    json(&doc::Failures { items })
}

#[cfg(test)]
mod tests {
    use super::*;
    use homing_core::{TagId, UserHash, UserKey};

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
