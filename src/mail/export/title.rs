//! What the title of a column says about it.

use std::borrow::Cow;

/// Words for a column of names. Beside "domain" they say that it has more than domains.
const OF_USERS: [&str; 12] = [
    "account",
    "address",
    "email",
    "emailaddress",
    "login",
    "mailbox",
    "recipient",
    "uid",
    "user",
    "userid",
    "username",
    "users",
];
const OF_DOMAINS: [&str; 2] = ["domain", "domains"];
const OF_ALIASES: [&str; 4] = ["alias", "aliases", "from", "source"];
const OF_TARGETS: [&str; 6] = [
    "destination",
    "forward",
    "forwarding",
    "goto",
    "target",
    "to",
];
const OF_ANYTHING: [&str; 3] = ["key", "mail", "name"];

/// The title of a column, such as "User name" or "alias_domain".
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Title {
    /// Its names are domains, with or without `@`.
    holds_domains: bool,
    pub holds_aliases: bool,
    pub holds_targets: bool,
}

impl Title {
    /// `None`: the text has no word of a title, so it may be a user's name.
    pub fn of(text: &str) -> Option<Title> {
        let has = |titles: &[&str]| {
            let mut words = text.split([' ', '_', '-', '"', '/']);
            words.any(|word| titles.iter().any(|title| title.eq_ignore_ascii_case(word)))
        };
        let title = Title {
            holds_domains: has(&OF_DOMAINS) && !has(&OF_USERS),
            holds_aliases: has(&OF_ALIASES),
            holds_targets: has(&OF_TARGETS),
        };
        let is_special = title.holds_domains || title.holds_aliases || title.holds_targets;
        (is_special || has(&OF_USERS) || has(&OF_ANYTHING)).then_some(title)
    }

    pub fn holds_domains(self) -> bool {
        self.holds_domains
    }

    /// A name of this column as other lines write it: a domain gets its `@`.
    pub fn name(self, cell: &str) -> Cow<'_, str> {
        if self.holds_domains && cell != "*" && !cell.contains('@') {
            format!("@{cell}").into()
        } else {
            cell.into()
        }
    }
}
