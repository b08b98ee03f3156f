//! Tells the site's own host names from those of its customers.

use std::collections::BTreeSet;

/// Most names in the site's domains that all count as its own. With more, customers get subdomains there.
const HANDFUL: usize = 12;
/// Most subdomains of customers that are kept. They only show that there are more than a [`HANDFUL`].
const MAX_NEIGHBOURS: usize = 256;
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

/// The names of the default certificate, and their neighbours in the same domains.
#[derive(Clone, Debug, Default)]
pub(super) struct SiteNames {
    default: BTreeSet<String>,
    domains: BTreeSet<String>,
    neighbours: BTreeSet<String>,
    /// Names beyond [`MAX_NEIGHBOURS`] were left out.
    is_partial: bool,
}

impl SiteNames {
    /// Begins with the names of the default certificate.
    pub fn around<'n>(default: impl Iterator<Item = &'n str>) -> SiteNames {
        let default = BTreeSet::from_iter(default.map(str::to_owned));
        SiteNames {
            domains: default.iter().map(|name| domain(name).to_owned()).collect(),
            default,
            ..SiteNames::default()
        }
    }

    /// Takes a name of any certificate.
    pub fn add(&mut self, name: &str) {
        if !self.domains.contains(domain(name)) {
            return;
        }
        if self.neighbours.len() < MAX_NEIGHBOURS || is_of_service(name) {
            self.neighbours.insert(name.to_owned());
        } else {
            self.is_partial = true;
        }
    }

    /// Forgets a name that no certificate has any more.
    pub fn remove(&mut self, name: &str) {
        self.neighbours.remove(name);
    }

    /// Whether the names that were left out would count, since most others have gone.
    pub fn is_outdated(&self) -> bool {
        self.is_partial && self.neighbours.len() <= HANDFUL
    }

    /// Whether a certificate's name is in a domain of the site, and yet not among [`SiteNames::own`].
    pub fn is_subdomain_of_customer(&self, name: &str) -> bool {
        self.neighbours.len() > HANDFUL
            && self.domains.contains(domain(name))
            && !is_of_service(name)
            && !self.default.contains(name)
    }

    /// The names that are no customer's.
    pub fn own(&self) -> BTreeSet<&str> {
        let are_few = self.neighbours.len() <= HANDFUL;
        let neighbours = self
            .neighbours
            .iter()
            .filter(|name| are_few || is_of_service(name));
        neighbours
            .chain(&self.default)
            .map(String::as_str)
            .collect()
    }
}

fn is_of_service(name: &str) -> bool {
    name.split_once('.')
        .is_some_and(|(label, _)| SERVICES.contains(&label))
}

/// The name without its first label, unless that would leave a public suffix.
fn domain(name: &str) -> &str {
    let parent = name.split_once('.').map_or("", |(_, parent)| parent);
    match parent.split_once('.') {
        Some((label, rest)) if rest.len() > 2 || !REGISTRIES.contains(&label) => parent,
        _ => name,
    }
}
