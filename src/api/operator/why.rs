//! Why a user is where it is, and why logins have failed.

use super::conversation::Conversation;
use super::users::{places, wanted_tags};
use crate::documents::{Whom, Why};
use crate::plan::{ListTooLarge, Rings};
use homing_wire::admin::{Command, FAILED, FailureRow, User};

/// Explains where a user is, by name and hash: under the tags where it is known, or else under all. `tag`: only there.
/// `stay`: as in [`Why::of`].
pub async fn why<C: Conversation>(
    director: &mut C,
    (user, hash): (&str, u32),
    tag: Option<&str>,
    stay: Option<u64>,
) -> Result<Result<Vec<Why>, ListTooLarge>, C::Fault> {
    let hosts = director.hosts().await?;
    let found = places(director, &User::Hash(hash), wanted_tags(tag, &hosts), true).await?;
    let mut facts = found.iter().flat_map(|(.., facts)| facts);
    // Only a Homing tells how many there are, and can be asked for them.
    let failures = match facts.any(|it| it.0 == FAILED && it.1 != "0") {
        true => failures(director, Some(hash)).await?,
        false => Vec::new(),
    };
    let rings = match Rings::new(&hosts) {
        Ok(rings) => rings,
        Err(what) => return Ok(Err(what)),
    };
    let explain = |(tag, row, facts): (Vec<u8>, _, _)| {
        let tag = &tag;
        Why {
            failures: failures.clone(),
            ..Why::of(Whom { user, hash, tag }, &row, facts, &hosts, &rings, stay)
        }
    };
    let mut all: Vec<Why> = found.into_iter().map(explain).collect();
    if tag.is_none() && all.iter().any(|why| why.current.is_some()) {
        all.retain(|why| why.current.is_some());
    }
    Ok(Ok(all))
}

/// Logins that have failed at a Homing, of the user with a hash or of all.
pub async fn failures<C: Conversation>(
    director: &mut C,
    hash: Option<u32>,
) -> Result<Vec<FailureRow>, C::Fault> {
    let question = Command::Failures(hash.map(User::Hash));
    director.rows(&question).await
}
