//! With whom a user shares folders. If only one of them migrates, the other goes on writing to the old copy.

use std::collections::BTreeSet;

use homing_mail::shown;

use super::{Naming, Properties, Property};

/// Most levels of a folder's name that an owner's name may span, as `ann.lee@mail.example.co.uk` does with dots.
const MAX_OWNER_LEVELS: usize = 8;

/// Somebody who may open a folder of the user, or whose folder the user sees.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Sharer {
    /// The names that the account may have, the most likely first.
    pub candidates: Vec<String>,
    /// Who it is if no candidate is an account. `None`: nobody, as with an ACL for a deleted user.
    pub otherwise: Option<String>,
}

impl Sharer {
    /// The owner of a folder in a shared or public namespace. `below_prefix`: the rest of its `name`, in UTF-8.
    pub fn of_folder(name: &str, below_prefix: &str, separator: char, user: &str) -> Sharer {
        let levels = if separator == '.' {
            MAX_OWNER_LEVELS
        } else {
            1
        };
        let ends = below_prefix.match_indices(separator).map(|(end, _)| end);
        let names = ends.chain([below_prefix.len()]).take(levels);
        // Cyrus writes a dot in a name as a caret.
        let names = names.flat_map(|end| with_domain(&below_prefix[..end].replace('^', "."), user));
        let mut candidates = Vec::from_iter(names);
        let domain = domain_of(user);
        candidates.sort_by_key(|name| (domain_of(name) != domain, !below_prefix.starts_with(name)));
        Sharer {
            candidates,
            otherwise: Some(format!("all users of folder {}", shown(name.as_bytes()))),
        }
    }
}

impl Properties {
    /// The users and groups that may read or write a folder. The right to post, for deliveries, does not count.
    pub fn guests(&self, naming: &Naming, user: &str) -> BTreeSet<Sharer> {
        let guest = |(property, rights): (&Property, &Vec<u8>)| {
            let Property::Acl { identifier, .. } = property else {
                return None;
            };
            let rights = String::from_utf8_lossy(rights);
            let has_access = match naming {
                Naming::Doveadm => {
                    (rights.split(' ')).any(|right| matches!(right, "read" | "insert"))
                }
                Naming::Imap { .. } => rights.contains(['r', 'i']),
            };
            if !has_access || identifier == "owner" || identifier.starts_with('-') {
                return None;
            }
            let is_group = ["group=", "group:", "group-override=", "$", "!$"]
                .iter()
                .any(|start| identifier.starts_with(start));
            if is_group || matches!(&**identifier, "anyone" | "anonymous" | "authenticated") {
                return Some(Sharer {
                    candidates: Vec::new(),
                    otherwise: Some(format!("'{}' in an ACL", shown(identifier.as_bytes()))),
                });
            }
            Some(Sharer {
                candidates: with_domain(
                    identifier.strip_prefix("user=").unwrap_or(identifier),
                    user,
                ),
                otherwise: None,
            })
        };
        self.values.iter().filter_map(guest).collect()
    }
}

fn domain_of(name: &str) -> Option<&str> {
    name.rsplit_once('@').map(|(_, domain)| domain)
}

/// A name without a domain may mean a neighbour in the user's domain.
fn with_domain(name: &str, user: &str) -> Vec<String> {
    let domain = domain_of(user).filter(|_| !name.contains('@'));
    let neighbour = domain.map(|domain| format!("{name}@{domain}"));
    neighbour.into_iter().chain([name.to_owned()]).collect()
}
