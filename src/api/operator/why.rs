//! Why a user is where it is, and why logins have failed.

use serde::{Deserialize, Serialize};

use super::places::{home, places, places_at_home};
use super::{Conversation, Operation};
use crate::attacks::{AttackRow, ListAttacks};
use crate::documents::{Whom, Why};
use crate::http::documents::Whys;
use crate::http::problem::Fault;
use crate::http::{Arguments, Document, Problem};
use crate::plan::{ListTooLarge, Rings};
use homing_wire::admin::{Command, FAILED, FailureRow, LookupRow, User};

/// Explains where a user is: at its home, or without a map under the tags where it is known, or else under all.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ExplainUser {
    /// The login name.
    pub user: String,
    /// The hash of the name.
    pub hash: u32,
    /// Only under this tag.
    pub tag: Option<String>,
    /// `director_user_expire` in seconds, if it is known. Dovecot's director tells only when a user expires.
    pub stay: Option<u64>,
}

impl Operation for ExplainUser {
    type Reply = Result<Vec<Why>, ListTooLarge>;

    async fn run<C: Conversation>(&self, proxy: &mut C) -> Result<Self::Reply, C::Fault> {
        let user = self.user.as_str();
        let hash = self.hash;
        let tag = self.tag.as_deref();
        let whom = User::Hash(hash);
        let backends = proxy.hosts().await?;
        let home = home(proxy, user).await?;
        let mut found = places_at_home(proxy, &whom, home.as_ref(), tag, &backends, true).await?;
        let has_no_tag = found.is_empty() && home.is_some();
        if has_no_tag {
            // Only for its failed logins.
            found = places(proxy, &whom, vec![Vec::new()], true).await?;
            for (_, row, facts) in &mut found {
                *row = LookupRow::default();
                facts.retain(|(name, _)| name == FAILED);
            }
        }
        let mut facts = found.iter().flat_map(|(.., facts)| facts);
        // Only a Homing tells how many there are, and can be asked for them.
        let failures = match facts.any(|(name, count)| name == FAILED && count != "0") {
            true => {
                let named = User::Name(user.into());
                proxy.rows(&Command::Failures(Some(named))).await?
            }
            false => Vec::new(),
        };
        // The facts count by the hash, which a whole domain may share.
        let own: u64 = failures.iter().map(|row: &FailureRow| row.count).sum();
        let facts = found.iter_mut().flat_map(|(.., facts)| facts);
        for (_, count) in facts.filter(|(name, _)| name == FAILED) {
            *count = own.to_string();
        }
        let attack = attacks(proxy, Some(user)).await?.pop();
        let rings = accepted!(Rings::new(&backends));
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
                    self.stay,
                )
            }
            .with_home(home.as_ref(), has_no_tag)
        };
        let mut all: Vec<Why> = found.into_iter().map(explain).collect();
        let has_map = home.is_some_and(|home| home.has_map);
        if tag.is_none() && !has_map && all.iter().any(|why| why.current.is_some()) {
            all.retain(|why| why.current.is_some());
        }
        Ok(Ok(all))
    }

    fn document(&self, places: Self::Reply, _: &Arguments) -> Result<Document, Problem> {
        Document::new(&Whys { items: places? })
    }
}

impl ExplainUser {
    pub(crate) fn read(args: &Arguments) -> Result<Self, Problem> {
        let user = args.user()?;
        Ok(ExplainUser {
            user: user.to_owned(),
            hash: args.hash_of(user),
            tag: args.query("tag").map(str::to_owned),
            stay: Some(args.snapshot.expiry.seconds()),
        })
    }
}

impl From<ListTooLarge> for Problem {
    fn from(error: ListTooLarge) -> Problem {
        Problem::new(422, Fault::State, error)
    }
}

/// The accounts under attack, or one of them. Only a proxy that has any is asked: older ones know no such request.
pub async fn attacks<C: Conversation>(
    proxy: &mut C,
    user: Option<&str>,
) -> Result<Vec<AttackRow>, C::Fault> {
    if proxy.features()?.attacks == 0 {
        return Ok(Vec::new());
    }
    let request = ListAttacks {
        user: user.map(str::to_owned),
        ..ListAttacks::default()
    };
    let found = proxy.typed(request).await?;
    found
        .map(|attacks| attacks.items)
        .map_err(|error| proxy.unexpected(&error))
}
