//! Where a user is and would go.

use serde::{Deserialize, Serialize};

use super::{Conversation, Operation};
use crate::Response;
use crate::documents::{UserLocation, tags};
use crate::http::documents::UserPlaces;
use crate::http::{Arguments, Document, Problem};
use crate::user_tag::{FindTag, UserTag};
use homing_wire::admin::{Command, Fact, Host, LookupRow, Reply, User};

/// Finds a user under one tag, at its home, or without a map under all tags.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LocateUser {
    /// Whom the user table is asked for.
    pub user: User,
    /// The login name, for the user's home. A name with another hash than `user` is ignored.
    pub name: Option<String>,
    /// Only under this tag.
    pub tag: Option<String>,
}

/// The reply to [`LocateUser`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Located {
    /// What `user_map` and the suspensions say. `None`: the proxy has neither, or only the hash is known.
    pub home: Option<UserTag>,
    /// The user under each tag.
    pub places: Vec<Found>,
}

impl Operation for LocateUser {
    type Reply = Located;

    async fn run<C: Conversation>(&self, proxy: &mut C) -> Result<Self::Reply, C::Fault> {
        let backends = proxy.hosts().await?;
        let home = match &self.name {
            Some(name) => home(proxy, name).await?,
            None => None,
        };
        let home = home.filter(|home| !matches!(self.user, User::Hash(hash) if hash != home.hash));
        let user = home
            .as_ref()
            .map_or(self.user.clone(), |home| User::Hash(home.hash));
        let tag = self.tag.as_deref();
        let places = places_at_home(proxy, &user, home.as_ref(), tag, &backends, false).await?;
        Ok(Located { home, places })
    }

    fn document(&self, located: Located, args: &Arguments) -> Result<Document, Problem> {
        let user = args.user()?;
        Document::new(&UserPlaces {
            user: user.to_owned(),
            hash: args.hash_of(user),
            places: located.rows(user),
        })
    }
}

impl LocateUser {
    pub(crate) fn read(args: &Arguments) -> Result<Self, Problem> {
        let name = args.user()?;
        Ok(LocateUser {
            user: User::Hash(args.hash_of(name)),
            name: Some(name.to_owned()),
            tag: args.query("tag").map(str::to_owned),
        })
    }
}

impl Located {
    /// The places as documents. `typed`: the operator's word for the user.
    pub fn rows(&self, typed: &str) -> Vec<UserLocation> {
        let row = |(tag, row, _): &Found| UserLocation::of(typed, tag, row);
        self.places.iter().map(row).collect()
    }
}

/// A tag, where a user is under it, and what only a Homing tells as well.
pub type Found = (Vec<u8>, LookupRow, Vec<Fact>);

/// Asks where a user is under each tag. `why`: and what a Homing tells as well; from Dovecot nothing.
pub(super) async fn places<C: Conversation>(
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
pub(super) async fn home<C: Conversation>(
    proxy: &mut C,
    user: &str,
) -> Result<Option<UserTag>, C::Fault> {
    let features = proxy.features()?;
    let (has_homes, may_lack_domain) = (
        features.has_homes,
        features.is_mail_only && !user.contains('@'),
    );
    if !has_homes && !may_lack_domain {
        return Ok(None);
    }
    let user = user.to_owned();
    let found = proxy.typed(FindTag { user }).await?;
    let found = found.map_err(|error| proxy.unexpected(&error))?;
    Ok((has_homes || found.lacks_domain).then_some(found))
}

/// As [`places`], under one `tag`, or else under those where the user may live by its `home`.
pub(super) async fn places_at_home<C: Conversation>(
    proxy: &mut C,
    user: &User,
    home: Option<&UserTag>,
    tag: Option<&str>,
    backends: &[Host],
    why: bool,
) -> Result<Vec<Found>, C::Fault> {
    let mut tags = tag.map_or_else(|| tags(backends), |tag| vec![tag.into()]);
    let Some(home) = home.filter(|home| home.has_map && tag.is_none()) else {
        return places(proxy, user, tags, why).await;
    };
    // First, and also if it has no backend.
    tags.retain(|tag| !home.gives(tag) && home.auth_may_override);
    tags.splice(..0, home.tag.clone().map(String::into_bytes));
    let mut found = places(proxy, user, tags, why).await?;
    found.retain(|(tag, row, _)| home.may_live_at(tag, row.current.is_some()));
    Ok(found)
}
