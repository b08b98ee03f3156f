//! Which domains have stood for which others, and when. The present rules alone do not show that `ann` has meant
//! `ann@example.org` until the default domain was replaced.
//!
//! The text has the line [`HEADER`], and then a line for each [`DomainLink`]: its beginning, its end or `-`, the typed
//! domain and the mailbox's domain, separated by tabs. Times are seconds since 1970.

use std::collections::BTreeSet;
use std::fmt;

use super::{Rules, home_key};

const HEADER: &str = "HOMING-DOMAINS 1";

/// A default domain or the alias of a domain, for the time in which it was in force.
#[derive(Clone, Debug, PartialEq, Eq)]
struct DomainLink {
    /// With its `@`. Empty for names without a domain.
    typed: String,
    /// With its `@`, as a [`home_key`].
    target: String,
    began: u64,
    ended: Option<u64>,
}

impl DomainLink {
    fn parse(line: &str) -> Option<DomainLink> {
        let [began, ended, typed, target] = Vec::from_iter(line.split('\t')).try_into().ok()?;
        Some(DomainLink {
            typed: typed.to_owned(),
            target: target.to_owned(),
            began: began.parse().ok()?,
            ended: (ended != "-").then(|| ended.parse()).transpose().ok()?,
        })
    }
}

/// The default domains and the aliases of domains that one proxy has had.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DomainHistory {
    /// Sorted by target.
    links: Vec<DomainLink>,
}

impl DomainHistory {
    /// The history of a proxy that has always had these rules.
    pub fn new(rules: &Rules) -> DomainHistory {
        DomainHistory::default().continued(rules, 0)
    }

    /// Reverses `Display`. `None`: the text is damaged.
    pub fn parse(text: &str) -> Option<DomainHistory> {
        let mut lines = text.lines();
        lines.next().filter(|first| *first == HEADER)?;
        let links = lines.map(DomainLink::parse).collect::<Option<_>>()?;
        Some(DomainHistory::sorted(links))
    }

    fn sorted(mut links: Vec<DomainLink>) -> DomainHistory {
        links.sort_by(|one, other| one.target.cmp(&other.target));
        DomainHistory { links }
    }

    /// The history when `rules` are in force from `now` on.
    #[must_use]
    pub fn continued(&self, rules: &Rules, now: u64) -> DomainHistory {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let no_domain = (!rules.default_domain.is_empty()).then_some(&b""[..]);
        let typed = rules.aliases.domains().chain(no_domain);
        let mut new = BTreeSet::from_iter(
            typed.map(|typed| (text(typed), text(&home_key(&rules.mailbox(typed))))),
        );
        let mut links = self.links.clone();
        for link in links.iter_mut().filter(|link| link.ended.is_none()) {
            if !new.remove(&(link.typed.clone(), link.target.clone())) {
                link.ended = Some(now);
            }
        }
        links.extend(new.into_iter().map(|(typed, target)| DomainLink {
            typed,
            target,
            began: now,
            ended: None,
        }));
        DomainHistory::sorted(links)
    }

    /// The names that led to `mailbox` at the time `at`, by rules that have ended since.
    pub fn names_at(&self, mailbox: &[u8], at: u64) -> Vec<Vec<u8>> {
        let key = home_key(mailbox);
        let (user, domain) = key.split_at(memchr::memrchr(b'@', &key).unwrap_or(key.len()));
        let first = self
            .links
            .partition_point(|link| link.target.as_bytes() < domain);
        self.links[first..]
            .iter()
            .take_while(|link| link.target.as_bytes() == domain)
            .filter(|link| link.began <= at && link.ended.is_some_and(|ended| at <= ended))
            .map(|link| [user, link.typed.as_bytes()].concat())
            .collect()
    }
}

impl fmt::Display for DomainHistory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{HEADER}")?;
        for link in &self.links {
            let ended = link
                .ended
                .map_or_else(|| "-".to_owned(), |ended| ended.to_string());
            writeln!(
                f,
                "{}\t{ended}\t{}\t{}",
                link.began, link.typed, link.target
            )?;
        }
        Ok(())
    }
}
