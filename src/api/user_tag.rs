//! Which tag `user_map` gives a user, and what follows from that for an operator's commands.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use homing_wire::words::shell_arguments;

/// Asks this proxy's `user_map` for a user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FindTag {
    /// The login name, however it is typed.
    pub user: String,
}

/// Where a user's tag comes from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TagSource {
    /// Nothing names a tag.
    #[default]
    None,
    /// The user is known under a tag that no map gives.
    AuthService,
    /// The line of the mailbox in the map file.
    MapMailbox,
    /// The line of the user's domain.
    MapDomain,
    /// The line `*`.
    MapDefault,
    /// The socketmap.
    Socketmap,
    /// A home record.
    Record,
    /// The tag is only one that was asked about.
    Asked,
}

impl TagSource {
    /// The source, in words. `has_map`: the proxy has a `user_map`.
    pub fn text(self, has_map: bool) -> &'static str {
        match self {
            TagSource::None => "none",
            TagSource::AuthService if has_map => {
                "not user_map: the auth service, an earlier home, or another name with this hash"
            }
            TagSource::AuthService => "the auth service",
            TagSource::MapMailbox => "user_map, the line of the mailbox",
            TagSource::MapDomain => "user_map, the line of the domain",
            TagSource::MapDefault => "user_map, the line *",
            TagSource::Socketmap => "user_map, the socketmap",
            TagSource::Record => "a home record, which wins over user_map",
            TagSource::Asked => "only this question; user_map does not give it",
        }
    }
}

/// What this proxy's `user_map` and suspensions say of a user.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UserTag {
    /// The name of the mailbox.
    pub user: String,
    /// The user's hash.
    pub hash: u32,
    /// Whether there is a `user_map`.
    pub has_map: bool,
    /// The tag that it gives, empty for the backends without a tag; null: it gives none.
    pub tag: Option<String>,
    /// Which part of the map gives the tag.
    pub tag_from: TagSource,
    /// Why the socketmap has not responded.
    pub map_error: Option<String>,
    /// Dovecot's auth is in use, whose `director_tag` wins over the map.
    pub auth_may_override: bool,
    /// An auth server checks the passwords. It may name the user's backend, and cannot be asked without a login.
    #[serde(default)]
    pub has_auth_server: bool,
    /// The name has no domain, and is refused until the settings say what that means. Absent if not.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_domain: bool,
    /// Since when the user is suspended; null: it is not.
    pub suspended_since: Option<u64>,
    /// The reason of the suspension, and who has given it.
    pub suspension: Option<String>,
}

impl UserTag {
    /// Whether the map gives this tag.
    pub fn gives(&self, tag: &[u8]) -> bool {
        self.tag.as_deref().map(str::as_bytes) == Some(tag)
    }

    /// Whether sessions of the user may be under this tag. `is_known`: the user table has its hash there.
    pub fn may_live_at(&self, tag: &[u8], is_known: bool) -> bool {
        !self.has_map || self.gives(tag) || is_known && self.auth_may_override
    }

    /// Why the map gives no tag. `None`: it gives one, or there is no map.
    pub fn problem(&self) -> Option<String> {
        let user = &self.user;
        match (&self.tag, &self.map_error) {
            (_, Some(error)) => Some(format!("the home of {user} is unknown: {error}")),
            (None, None) if self.has_map => Some(format!("user_map has no home for {user}")),
            _ => None,
        }
    }

    /// Why the user may not be moved to a backend of this tag. `is_known`: as in [`UserTag::may_live_at`].
    pub fn refuses_move(&self, tag: &[u8], is_known: bool) -> Option<String> {
        if self.may_live_at(tag, is_known) {
            return None;
        }
        let name = |tag: &str| if tag.is_empty() { "-" } else { tag }.to_owned();
        let (user, other) = (&self.user, name(&String::from_utf8_lossy(tag)));
        let home = name(self.tag.as_deref().unwrap_or_default());
        self.problem().or(Some(format!(
            "the home of {user} is the tag {home}, and this backend has the tag {other}. A move copies no mail: use \
             `homing user migrate {}`",
            shell_arguments(&[user, &other])
        )))
    }
}

#[test]
fn only_an_auth_service_puts_a_user_under_another_tag() {
    let mut ann = UserTag {
        user: "ann".to_owned(),
        has_map: true,
        tag: Some("old".to_owned()),
        ..UserTag::default()
    };
    assert_eq!(ann.refuses_move(b"old", false), None);
    let refusal = ann.refuses_move(b"", true).unwrap();
    assert!(refusal.contains("`homing user migrate ann -`"), "{refusal}");
    ann.auth_may_override = true;
    assert_eq!(ann.refuses_move(b"new", true), None);
    ann.tag = None;
    assert_eq!(ann.refuses_move(b"new", false), ann.problem());
    assert!(ann.problem().is_some());
    ann.has_map = false;
    assert_eq!(ann.refuses_move(b"new", false), None);
}

#[test]
fn the_remedy_for_a_refused_move_is_quoted_for_a_shell() {
    for (user, tag, arguments) in [
        ("ann@x", "", "ann@x -"),
        ("o'neil;id", "new", r"'o'\''neil;id' new"),
        ("--all", "new", "-- --all new"),
    ] {
        let home = UserTag {
            user: user.to_owned(),
            tag: Some("old".to_owned()),
            has_map: true,
            ..UserTag::default()
        };
        let refusal = home.refuses_move(tag.as_bytes(), false).unwrap();
        let command = format!("`homing user migrate {arguments}`");
        assert!(refusal.ends_with(&command), "{refusal}");
    }
}
