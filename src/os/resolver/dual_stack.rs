//! A name with IPv4 and IPv6 addresses keeps those of one family while the query for them fails.
//!
//! The C library returns the other family alone then, as if that were all. Sessions would be ended for a change of
//! address that has not happened.

use std::net::IpAddr;

use super::system::{Family, LookupError};

/// The result of one lookup.
#[derive(Debug)]
pub(super) struct Addresses {
    /// The preferred one first.
    pub all: Vec<IpAddr>,
    /// The family whose addresses are those of an earlier lookup, and why.
    pub unanswered: Option<(Family, LookupError)>,
}

impl Addresses {
    /// Completes what the C library has `found` from the `known` addresses of the name. `confirm_absence` is called only
    /// if a whole family of those is gone.
    pub fn new(
        mut found: Vec<IpAddr>,
        known: &[IpAddr],
        confirm_absence: impl FnOnce(Family) -> Result<(), LookupError>,
    ) -> Addresses {
        let is_gone = |family: &Family| found.iter().all(|it| Family::of(*it) != *family);
        let gone = known.iter().copied().map(Family::of).find(is_gone);
        let unanswered = gone
            .filter(|_| !found.is_empty())
            .and_then(|family| Some((family, confirm_absence(family).err()?)));
        if let Some((family, _)) = unanswered {
            found.extend(known.iter().filter(|it| Family::of(**it) == family));
            // The preferred family stays the same.
            found.sort_by_key(|it| Family::of(*it) != Family::of(known[0]));
        }
        Addresses {
            all: found,
            unanswered,
        }
    }

    pub fn has_both_families(&self) -> bool {
        self.all.iter().any(IpAddr::is_ipv4) && self.all.iter().any(IpAddr::is_ipv6)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses(text: &str) -> Vec<IpAddr> {
        text.split_whitespace()
            .map(|it| it.parse().unwrap())
            .collect()
    }

    #[test]
    fn a_family_is_gone_only_when_dns_says_so() {
        let known = addresses("fd00::11 10.2.0.11");
        for (found, failing, expected) in [
            ("10.2.0.11", Family::IPv6, "fd00::11 10.2.0.11"),
            ("10.2.0.12", Family::IPv6, "fd00::11 10.2.0.12"),
            ("fd00::11", Family::IPv4, "fd00::11 10.2.0.11"),
            ("10.2.0.11", Family::IPv4, "10.2.0.11"),
            ("", Family::IPv6, ""),
        ] {
            let confirm = |family| match family == failing {
                true => Err(LookupError::NoAnswer),
                false => Ok(()),
            };
            let result = Addresses::new(addresses(found), &known, confirm);
            assert_eq!(result.all, addresses(expected), "{found}, {failing:?}");
        }
    }

    #[test]
    fn a_name_with_one_family_costs_no_further_query() {
        let [found, known] = ["10.2.0.12", "10.2.0.11"].map(addresses);
        let result = Addresses::new(found.clone(), &known, |_| panic!("a query"));
        assert_eq!(result.all, found);
    }
}
