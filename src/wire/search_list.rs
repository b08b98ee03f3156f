//! The resolver's search domains, and in which of them a short name is found (docs/guides/named-backends.md).
//!
//! The C library tries one domain after the other at each lookup. When a pod's name vanishes, a wildcard in a later
//! domain answers for it, and its host would get the users' passwords. So a name is searched only until it is found,
//! and is absolute from then on. A wildcard does not count as having it, since the name may be missing at first.

use crate::dns_name::DnsName;

/// The C library's default for `ndots`.
const DEFAULT_NDOTS: usize = 1;

/// A label that no site gives a host. Only a wildcard answers for it.
const PROBE: &str = "homing-wildcard-probe";

/// The system's resolver has found a name only by a wildcard of a search domain, under this full name.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "only a wildcard answers for it, as {0}: if that host is meant, write that name with a final dot"
)]
pub struct OnlyWildcard(DnsName);

/// What `/etc/resolv.conf` says about names without a final dot.
#[derive(Debug, PartialEq, Eq)]
pub struct SearchList {
    domains: Vec<String>,
    /// A name with at least this many dots is tried as it is before the domains, and any other after them.
    ndots: usize,
}

/// How a name may be looked up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scope<T> {
    /// Only by this full name.
    Full(DnsName),
    /// In any search domain: an operator has written it without a final dot, and it has not been found yet.
    Any,
    /// As an absolute name, or in a search domain where it has this record. The ring and the state have a backend's name
    /// without its dot, so a name from there may be an SRV target that has vanished.
    Confirmed(Option<T>),
}

/// The result of [`SearchList::look_up`].
#[derive(Debug, PartialEq, Eq)]
pub struct Answer<T> {
    /// Empty: the name does not exist, or has no such record.
    pub records: Vec<T>,
    /// The name that has the records, for later lookups. `None`: that is not certain.
    pub full_name: Option<DnsName>,
}

impl SearchList {
    /// Reads the text of `resolv.conf`. Without a `search` or `domain` line the domain of `host_name` applies.
    pub fn parse(text: &str, host_name: &str) -> SearchList {
        let own_domain = host_name.split_once('.').map(|(_, domain)| domain);
        let mut domains = Vec::from_iter(own_domain);
        let mut ndots = DEFAULT_NDOTS;
        for line in text.lines() {
            let mut words = line.split_ascii_whitespace();
            match words.next() {
                Some("search") => domains = words.collect(),
                Some("domain") => domains = words.take(1).collect(),
                Some("options") => {
                    let mut values =
                        words.filter_map(|word| word.strip_prefix("ndots:")?.parse().ok());
                    ndots = values.next_back().unwrap_or(ndots);
                }
                _ => {}
            }
        }
        let domains = domains.into_iter().map(str::to_owned).collect();
        SearchList { domains, ndots }
    }

    /// The absolute names that `name` may stand for, in the order in which the C library tries them.
    fn candidates(&self, name: &DnsName) -> Vec<DnsName> {
        let in_domain = |domain| format!("{name}.{domain}").parse::<DnsName>().ok();
        let mut all = Vec::from_iter(self.domains.iter().filter_map(in_domain));
        let is_first = name.as_str().matches('.').count() >= self.ndots;
        all.insert(if is_first { 0 } else { all.len() }, name.clone());
        all.iter().map(DnsName::to_absolute).collect()
    }

    /// Looks `name` up within its scope. `ask` is the system's resolver, which searches unless a name is absolute.
    ///
    /// # Errors
    /// The resolver has no answer for the name, or only that of a wildcard.
    pub fn look_up<T: PartialEq, E: From<OnlyWildcard>>(
        &self,
        name: &DnsName,
        scope: Scope<T>,
        ask: impl Fn(&DnsName) -> Result<Vec<T>, E>,
    ) -> Result<Answer<T>, E> {
        let exactly = |full_name: DnsName| -> Result<Answer<T>, E> {
            let records = ask(&full_name)?;
            let full_name = (!records.is_empty()).then_some(full_name);
            Ok(Answer { records, full_name })
        };
        match scope {
            Scope::Full(full_name) => {
                let answer = exactly(full_name.to_absolute())?;
                // A site that has changed its domain has taken the old one off the list.
                if answer.records.is_empty() && !self.candidates(name).contains(&full_name) {
                    return self.search(name, &ask);
                }
                Ok(answer)
            }
            Scope::Any => self.search(name, &ask),
            Scope::Confirmed(None) => exactly(name.to_absolute()),
            Scope::Confirmed(Some(record)) => match self.search(name, &ask) {
                Ok(answer) if answer.records.contains(&record) => Ok(answer),
                _ => exactly(name.to_absolute()),
            },
        }
    }

    /// Takes the system's answer, and finds out which candidate has given it. The C library does not say so.
    fn search<T: PartialEq, E: From<OnlyWildcard>>(
        &self,
        name: &DnsName,
        ask: &impl Fn(&DnsName) -> Result<Vec<T>, E>,
    ) -> Result<Answer<T>, E> {
        let unkept = |records| Answer {
            records,
            full_name: None,
        };
        let of_system = ask(name)?;
        if of_system.is_empty() {
            return Ok(unkept(of_system));
        }
        let mut failure = None;
        let mut wildcard = None;
        for candidate in self.candidates(name) {
            let records = match ask(&candidate) {
                Ok(records) if records.is_empty() => continue,
                Ok(records) => records,
                Err(error) => {
                    failure.get_or_insert(error);
                    continue;
                }
            };
            if wildcard.is_none() && !overlap(&records, &of_system) {
                // The system has another source, such as NIS, or the records have just changed.
                return Ok(unkept(of_system));
            }
            if candidate != *name && is_wildcard(&candidate, &records, ask)? {
                wildcard.get_or_insert(candidate);
                continue;
            }
            // The domain that has failed may be the right one.
            let full_name = failure.is_none().then_some(candidate);
            return Ok(Answer { records, full_name });
        }
        match (wildcard, failure) {
            (Some(candidate), _) => Err(OnlyWildcard(candidate).into()),
            (None, Some(error)) => Err(error),
            (None, None) => Ok(unkept(of_system)),
        }
    }
}

fn overlap<T: PartialEq>(one: &[T], other: &[T]) -> bool {
    one.iter().any(|record| other.contains(record))
}

/// Whether a made-up name beside `full_name` has one of its records too.
fn is_wildcard<T: PartialEq, E>(
    full_name: &DnsName,
    records: &[T],
    ask: &impl Fn(&DnsName) -> Result<Vec<T>, E>,
) -> Result<bool, E> {
    let (_, parent) = full_name.as_str().split_once('.').unwrap_or_default();
    match format!("{PROBE}.{parent}.").parse() {
        Ok(probe) => Ok(overlap(&ask(&probe)?, records)),
        // Too long to be asked, so there is no proof of a record.
        Err(_) => Ok(true),
    }
}

/// Whether the text of `/etc/hosts` lists the name. The C library finds it there only without a final dot.
pub fn is_in_hosts(text: &str, name: &DnsName) -> bool {
    let entries = text.lines().filter_map(|line| line.split('#').next());
    let mut names = entries.flat_map(|entry| entry.split_ascii_whitespace().skip(1));
    names.any(|listed| listed.eq_ignore_ascii_case(name.as_str()))
}

/// Whether the C library asks a name server for hosts, by the text of `nsswitch.conf`. Without a `hosts` line it does.
pub fn asks_dns(nsswitch: &str) -> bool {
    let mut entries = nsswitch
        .lines()
        .filter_map(|line| line.split('#').next()?.split_once(':'));
    let hosts = entries.rfind(|(database, _)| database.trim() == "hosts");
    hosts.is_none_or(|(_, sources)| {
        let mut words = sources.split(|it: char| it.is_whitespace() || it == '[');
        words.any(|source| matches!(source, "dns" | "resolve"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const POD: &str = "search mail.svc hoster.example\noptions timeout:1 ndots:5\n";
    const BACKEND: u8 = 11;
    const WILDCARD: u8 = 99;

    fn name(text: &str) -> DnsName {
        text.parse().unwrap()
    }

    #[derive(Debug, PartialEq)]
    enum Failure {
        Server,
        Wildcard,
    }

    impl From<OnlyWildcard> for Failure {
        fn from(_: OnlyWildcard) -> Failure {
            Failure::Wildcard
        }
    }

    /// The records of a name, and `None` for a failing name server.
    type Zone<'a> = &'a [(&'a str, Option<u8>)];

    /// Looks a name up as in a pod, whose last search domain has a wildcard. Returns the records and the full name.
    fn try_look_up(
        text: &str,
        scope: Scope<u8>,
        zone: Zone<'_>,
    ) -> Result<(Vec<u8>, String), Failure> {
        let list = SearchList::parse(POD, "");
        let exactly = |asked: &DnsName| match zone.iter().find(|entry| entry.0 == asked.as_str()) {
            Some((_, record)) => record.map(|record| vec![record]).ok_or(Failure::Server),
            None if asked.as_str().ends_with(".hoster.example") => Ok(vec![WILDCARD]),
            None => Ok(Vec::new()),
        };
        let resolver = |asked: &DnsName| match asked.is_absolute() {
            true => exactly(asked),
            false => {
                let candidates = list.candidates(asked);
                let mut answers = candidates.iter().flat_map(exactly);
                Ok(answers
                    .find(|records| !records.is_empty())
                    .unwrap_or_default())
            }
        };
        let answer = list.look_up(&name(text), scope, resolver)?;
        let full_name = answer.full_name.map(String::from).unwrap_or_default();
        Ok((answer.records, full_name))
    }

    fn look_up(text: &str, scope: Scope<u8>, zone: Zone<'_>) -> (Vec<u8>, String) {
        try_look_up(text, scope, zone).unwrap()
    }

    #[test]
    fn candidates_have_the_order_of_the_c_library() {
        let candidates = |text, host_name, short| {
            let all = SearchList::parse(text, host_name).candidates(&name(short));
            Vec::from_iter(all.iter().map(DnsName::written)).join(" ")
        };
        assert_eq!(
            candidates(POD, "", "a.b"),
            "a.b.mail.svc. a.b.hoster.example. a.b."
        );
        assert_eq!(
            candidates("search x\ndomain y z\n", "", "a.b"),
            "a.b. a.b.y."
        );
        assert_eq!(candidates("# search x\n", "host.site", "a"), "a.site. a.");
        assert_eq!(candidates("search . x.\n", "host.site", "a"), "a.x. a.");
    }

    #[test]
    fn a_short_name_keeps_the_domain_in_which_it_was_found() {
        let found = look_up("imap", Scope::Any, &[("imap.mail.svc", Some(BACKEND))]);
        assert_eq!(found, (vec![BACKEND], "imap.mail.svc".into()));
        assert_eq!(look_up("imap", Scope::Full(name(&found.1)), &[]).0, [0; 0]);
    }

    #[test]
    fn an_absolute_name_is_never_searched() {
        let scope = Scope::Full(name("imap.mail.svc"));
        assert_eq!(look_up("imap.mail.svc", scope, &[]).0, [0; 0]);
    }

    #[test]
    fn a_domain_that_has_left_the_list_is_kept_while_it_has_the_name() {
        let zone = [("imap.old", Some(1)), ("imap.mail.svc", Some(BACKEND))];
        let scope = || Scope::Full(name("imap.old"));
        assert_eq!(look_up("imap", scope(), &zone).0, [1]);
        assert_eq!(look_up("imap", scope(), &zone[1..]).1, "imap.mail.svc");
    }

    #[test]
    fn a_wildcard_never_has_a_name() {
        for zone in [&[][..], &[("imap.mail.svc", None)]] {
            assert_eq!(
                try_look_up("imap", Scope::Any, zone),
                Err(Failure::Wildcard)
            );
        }
        for (short, full) in [("imap", "imap.hoster.example"), ("imap.site", "imap.site")] {
            let found = look_up(short, Scope::Any, &[(full, Some(BACKEND))]);
            assert_eq!(found, (vec![BACKEND], full.into()));
        }
    }

    #[test]
    fn a_domain_behind_a_failing_one_is_used_and_not_kept() {
        let zone = [
            ("imap.mail.svc", None),
            ("imap.hoster.example", Some(BACKEND)),
        ];
        assert_eq!(
            look_up("imap", Scope::Any, &zone),
            (vec![BACKEND], String::new())
        );
    }

    #[test]
    fn a_name_from_the_ring_is_searched_only_for_the_address_that_the_ring_has() {
        let zone = [("imap.mail.svc", Some(BACKEND))];
        let found = (vec![BACKEND], "imap.mail.svc".to_owned());
        assert_eq!(
            look_up("imap", Scope::Confirmed(Some(BACKEND)), &zone),
            found
        );
        for locator in [None, Some(1), Some(BACKEND), Some(WILDCARD)] {
            let scope = || Scope::Confirmed(locator);
            assert_eq!(look_up("imap.mail.svc", scope(), &zone), found);
            assert_eq!(look_up("imap.mail.svc", scope(), &[]).0, [0; 0]);
        }
    }

    #[test]
    fn only_a_hosts_line_without_dns_keeps_the_name_server_out() {
        for text in [
            "",
            "passwd: files\n",
            "hosts:\tfiles dns myhostname\n",
            "hosts: resolve[!UNAVAIL=return] files",
        ] {
            assert!(asks_dns(text), "{text}");
        }
        for text in [
            "hosts: files # dns\n",
            "# hosts: dns\nhosts: files mdns4\nnetworks: dns\n",
        ] {
            assert!(!asks_dns(text), "{text}");
        }
    }

    #[test]
    fn the_hosts_file_lists_names_and_aliases() {
        let text = "10.2.0.11\tIMAP-1.example.org imap-1 # imap-2\n";
        let is_listed = |host| is_in_hosts(text, &name(host));
        assert!(is_listed("imap-1.example.org.") && is_listed("imap-1"));
        assert!(!is_listed("imap-2") && !is_listed("imap"));
    }
}
