//! Why a user is where it is, and why logins have failed.

use super::conversation::Conversation;
use super::users::{home_by, places, places_at_home};
use crate::attacks::{AttackRow, ListAttacks};
use crate::documents::{Whom, Why};
use crate::plan::{ListTooLarge, Rings};
use homing_wire::admin::{ATTACKS, Command, FAILED, Fact, FailureRow, LookupRow, User};

/// Explains where a user is, by name and hash: at its home, or without a map under the tags where it is known, or else
/// under all. `tag`: only there. `stay`: as in [`Why::of`].
pub async fn why<C: Conversation>(
    proxy: &mut C,
    (user, hash): (&str, u32),
    tag: Option<&str>,
    stay: Option<u64>,
) -> Result<Result<Vec<Why>, ListTooLarge>, C::Fault> {
    let backends = proxy.hosts().await?;
    let (whom, general) = (User::Hash(hash), proxy.facts(User::Hash(0)).await?);
    let home = home_by(proxy, &general, user).await?;
    let mut found = places_at_home(proxy, (&whom, home.as_ref()), (tag, &backends), true).await?;
    let has_no_tag = found.is_empty() && home.is_some();
    if has_no_tag {
        // Only for its failed logins.
        found = places(proxy, &whom, vec![Vec::new()], true).await?;
        for (_, row, facts) in &mut found {
            *row = LookupRow::default();
            facts.retain(|it| it.0 == FAILED);
        }
    }
    let mut facts = found.iter().flat_map(|(.., facts)| facts);
    // Only a Homing tells how many there are, and can be asked for them.
    let failures = match facts.any(|it| it.0 == FAILED && it.1 != "0") {
        true => failures(proxy, Some(hash)).await?,
        false => Vec::new(),
    };
    let attack = attacks_by(proxy, &general, Some(user)).await?.pop();
    let rings = match Rings::new(&backends) {
        Ok(rings) => rings,
        Err(what) => return Ok(Err(what)),
    };
    let explain = |(tag, row, facts): (Vec<u8>, _, _)| {
        let tag = &tag;
        Why {
            failures: failures.clone(),
            attack: attack.clone(),
            ..Why::of(
                Whom { user, hash, tag },
                &row,
                facts,
                &backends,
                &rings,
                stay,
            )
        }
        .with_home(home.as_ref(), has_no_tag)
    };
    let mut all: Vec<Why> = found.into_iter().map(explain).collect();
    let has_map = home.is_some_and(|it| it.has_map);
    if tag.is_none() && !has_map && all.iter().any(|why| why.current.is_some()) {
        all.retain(|why| why.current.is_some());
    }
    Ok(Ok(all))
}

/// Logins that have failed at a Homing, of the user with a hash or of all.
pub async fn failures<C: Conversation>(
    proxy: &mut C,
    hash: Option<u32>,
) -> Result<Vec<FailureRow>, C::Fault> {
    let question = Command::Failures(hash.map(User::Hash));
    proxy.rows(&question).await
}

/// The accounts under attack.
pub async fn attacks<C: Conversation>(proxy: &mut C) -> Result<Vec<AttackRow>, C::Fault> {
    let facts = proxy.facts(User::Hash(0)).await?;
    attacks_by(proxy, &facts, None).await
}

/// How many [`attacks`] there are.
pub async fn count_attacks<C: Conversation>(proxy: &mut C) -> Result<usize, C::Fault> {
    let facts = proxy.facts(User::Hash(0)).await?;
    let count = facts.iter().find(|it| it.0 == ATTACKS);
    Ok(count.and_then(|it| it.1.parse().ok()).unwrap_or(0))
}

/// Only a proxy whose facts of hash 0 show attacks is asked: older ones know no such request.
async fn attacks_by<C: Conversation>(
    proxy: &mut C,
    facts: &[Fact],
    user: Option<&str>,
) -> Result<Vec<AttackRow>, C::Fault> {
    if !facts.iter().any(|it| it.0 == ATTACKS) {
        return Ok(Vec::new());
    }
    let request = ListAttacks {
        user: user.map(str::to_owned),
        ..ListAttacks::default()
    };
    let found = proxy.typed(request).await?;
    found
        .map(|it| it.items)
        .map_err(|error| proxy.unexpected(&error))
}
