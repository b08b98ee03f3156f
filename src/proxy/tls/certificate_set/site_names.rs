//! Tells the site's own host names from those of its customers.

use std::collections::BTreeSet;

/// Most names in the site's domains that all count as its own. With more, customers get subdomains there.
const HANDFUL: usize = 12;
/// First labels that name a service, not a customer.
const SERVICES: [&str; 9] = [
    "*",
    "imap",
    "mail",
    "managesieve",
    "pop",
    "pop3",
    "sieve",
    "smtp",
    "submission",
];
/// Labels below which countries register domains, as in `co.uk`.
const REGISTRIES: [&str; 9] = ["ac", "co", "com", "edu", "gov", "ne", "net", "or", "org"];

/// Of `all` names, those of the `default` certificate and their neighbours in the same domains.
pub(super) fn site_names<'a>(
    default: &[&'a str],
    all: impl Iterator<Item = &'a str>,
) -> BTreeSet<&'a str> {
    let domains = BTreeSet::from_iter(default.iter().map(|name| domain(name)));
    let mut names = BTreeSet::from_iter(all.filter(|name| domains.contains(domain(name))));
    if names.len() > HANDFUL {
        names.retain(|name| {
            name.split_once('.')
                .is_some_and(|(label, _)| SERVICES.contains(&label))
        });
    }
    names.extend(default);
    names
}

/// The name without its first label, unless that would leave a public suffix.
fn domain(name: &str) -> &str {
    let parent = name.split_once('.').map_or("", |(_, parent)| parent);
    match parent.split_once('.') {
        Some((label, rest)) if rest.len() > 2 || !REGISTRIES.contains(&label) => parent,
        _ => name,
    }
}
