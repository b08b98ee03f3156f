//! What a user has beside folders and messages: subscriptions, Sieve scripts, ACLs, METADATA and POP3 UIDLs.
//!
//! dsync merges most of these even in a mirror, and the newer side wins. So Homing corrects the copy itself.

use std::collections::{BTreeMap, BTreeSet};

use homing_mail::shown;
use homing_wire::copy::DifferenceKind;
use homing_wire::words::first_few;

use super::{Comparison, Difference, INBOX, MailInventory, Naming};

/// If all UIDLs of a larger INBOX have changed, the cause is a setting, and another copy would not help.
const MAX_ARRIVALS: usize = 100;

/// The name of one value. A script sorts before its activation, and so is stored first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Property {
    /// A subscribed name, which need not be a folder's. The value is empty.
    Subscription(String),
    /// A Sieve script. The value is its text.
    Script(String),
    /// The value is the name of the active Sieve script.
    ActiveScript,
    /// An active script that is a plain file, such as `~/.dovecot.sieve`. No command shows its text, so the value is empty.
    ScriptFile,
    /// An entry of an ACL. The value has the rights, sorted.
    Acl {
        /// The folder of the ACL.
        folder: String,
        /// Who has the rights.
        identifier: String,
    },
    /// A METADATA entry.
    Metadata {
        /// Empty for an entry of the server.
        folder: String,
        /// The name of the entry, in lower case.
        entry: String,
    },
    /// The value has the UIDLs of POP3, sorted, with a line feed behind each.
    Uidls,
}

impl Property {
    /// The word for `--accept`.
    pub fn kind(&self) -> DifferenceKind {
        match self {
            Property::Subscription(_) => DifferenceKind::Subscriptions,
            Property::Script(_) | Property::ActiveScript | Property::ScriptFile => {
                DifferenceKind::Sieve
            }
            Property::Acl { .. } => DifferenceKind::Acl,
            Property::Metadata { .. } => DifferenceKind::Metadata,
            Property::Uidls => DifferenceKind::Uidls,
        }
    }

    /// A METADATA entry that a user has set. `None`: the server maintains it, or takes it from its configuration.
    pub fn user_metadata(folder: &str, entry: &str) -> Option<Property> {
        const OWN: [&str; 3] = ["vendor/cmu/", "vendor/vendor.dovecot/", "specialuse"];
        let entry = entry.to_ascii_lowercase();
        let (scope, name) = entry.strip_prefix('/')?.split_once('/')?;
        let is_configured =
            folder.is_empty() && scope == "shared" && matches!(name, "admin" | "comment" | "motd");
        let is_own = is_configured || OWN.iter().any(|start| name.starts_with(start));
        let folder = folder.to_owned();
        (!is_own).then_some(Property::Metadata { folder, entry })
    }

    fn folder(&self) -> Option<&str> {
        match self {
            Property::Subscription(folder)
            | Property::Acl { folder, .. }
            | Property::Metadata { folder, .. } => {
                Some(folder.as_str()).filter(|name| !name.is_empty())
            }
            Property::Uidls => Some(INBOX),
            Property::Script(_) | Property::ActiveScript | Property::ScriptFile => None,
        }
    }

    fn describe(&self, naming: &Naming) -> String {
        let text = |name: &str| shown(name.as_bytes());
        match self {
            Property::Subscription(name) => format!("subscription {}", naming.shown(name)),
            Property::Script(name) => format!("Sieve script {}", text(name)),
            Property::ActiveScript => "the activation of a Sieve script".to_owned(),
            Property::Acl { folder, identifier } => {
                format!(
                    "folder {}, ACL for {}",
                    naming.shown(folder),
                    text(identifier)
                )
            }
            Property::Metadata { folder, entry } if folder.is_empty() => {
                format!("METADATA {}", text(entry))
            }
            Property::Metadata { folder, entry } => {
                format!("folder {}, METADATA {}", naming.shown(folder), text(entry))
            }
            Property::ScriptFile => "the plain file of the active Sieve script".to_owned(),
            Property::Uidls => "the list of POP3 UIDLs".to_owned(),
        }
    }
}

/// The properties of a user at one backend.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Properties {
    pub(super) values: BTreeMap<Property, Vec<u8>>,
    seen: BTreeSet<DifferenceKind>,
}

impl Properties {
    /// Adds a value. Empty METADATA counts as none, since doveadm shows both alike.
    pub fn insert(&mut self, property: Property, value: impl Into<Vec<u8>>) {
        let value = value.into();
        if !value.is_empty() || property.kind() != DifferenceKind::Metadata {
            self.values.insert(property, value);
        }
    }

    /// Adds a subscription, unless it is a folder's second name, or fits a pattern of `exclude`.
    pub fn subscribe(&mut self, name: String, inventory: &MailInventory, exclude: &[String]) {
        if !inventory.aliases.contains(&name) && !inventory.naming.is_excluded(&name, exclude) {
            self.insert(Property::Subscription(name), []);
        }
    }

    /// Adds the lines of POP3's response to UIDL. Clients remember the UIDLs, and not their numbers.
    pub fn add_uidls(&mut self, lines: &[Vec<u8>]) {
        let behind_number = |line: &Vec<u8>| {
            let start = memchr::memchr(b' ', line).unwrap_or(0);
            [line[start..].trim_ascii(), b"\n"].concat()
        };
        let mut uidls = Vec::from_iter(lines.iter().map(behind_number));
        uidls.sort_unstable();
        self.insert(Property::Uidls, uidls.concat());
    }

    /// The UIDLs that the source had both `before` and `after` a mirror, and in whose place this copy has others.
    /// Mail that has arrived or was deleted meanwhile does not count.
    pub fn altered_uidls(&self, before: &Properties, after: &Properties) -> Option<Difference> {
        let [found, before, after] = [self, before, after]
            .map(|side| side.values.get(&Property::Uidls).map(|list| uidl_set(list)));
        let (found, before, after) = (found?, before?, after?);
        let lasting = &before & &after;
        let lost = &lasting - &found;
        let has_others = !found.is_subset(&(&before | &after));
        (has_others && !lost.is_empty()).then(|| changed_uidls(&lost, lost.len(), lasting.len()))
    }

    /// The name and the text of the active Sieve script.
    pub fn active_script(&self) -> Option<(&[u8], &[u8])> {
        let name = self.values.get(&Property::ActiveScript)?;
        let text = self.values.get(&Property::Script(
            String::from_utf8_lossy(name).into_owned(),
        ))?;
        Some((name, text))
    }

    /// Whether the backend has a value for it.
    pub fn contains(&self, property: &Property) -> bool {
        self.values.contains_key(property)
    }

    /// Notes that all values of a kind were added.
    pub fn complete(&mut self, kind: DifferenceKind) {
        self.seen.insert(kind);
    }

    /// The kinds that the backend has shown.
    pub fn seen(&self) -> &BTreeSet<DifferenceKind> {
        &self.seen
    }
}

/// A property in which the copy differs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Correction {
    /// The property, with the folder's name at the copy.
    pub property: Property,
    /// The value of the original. `None`: only the copy has it.
    pub wanted: Option<Vec<u8>>,
    /// The difference that remains without this correction.
    pub difference: Difference,
}

impl Comparison<'_> {
    /// What makes the properties of the copy equal those of the original, in the order in which it can be applied.
    ///
    /// A kind that the original has not shown is left alone. So are the properties of folders without a counterpart.
    pub fn corrections(&self, original: &Properties, copy: &Properties) -> Vec<Correction> {
        let wanted = self.translated(original, copy);
        let own_folders = BTreeSet::from_iter(self.surplus().iter().map(|folder| &folder.name));
        let counts = |property: &Property| match property {
            Property::Subscription(folder)
            | Property::Acl { folder, .. }
            | Property::Metadata { folder, .. }
                if own_folders.contains(folder) =>
            {
                false
            }
            _ => original.seen.contains(&property.kind()),
        };
        let changed = (wanted.iter())
            .filter(|(property, value)| copy.values.get(property) != Some(value))
            .map(|(property, _)| property);
        // In reverse, since an active script cannot be deleted.
        let surplus = (copy.values.keys().rev())
            .filter(|property| !wanted.contains_key(property) && counts(property));
        let correction = |property: &Property| {
            let wanted = wanted.get(property).map(|value| value.to_vec());
            let found = copy.values.get(property).map(Vec::as_slice);
            Correction {
                difference: self.property_difference(property, wanted.as_deref(), found),
                property: property.clone(),
                wanted,
            }
        };
        changed.chain(surplus).map(correction).collect()
    }

    /// Whether a Sieve script names a folder that the copy spells otherwise.
    pub fn has_script_with_old_name(&self, original: &Properties) -> bool {
        let respelled = self
            .pairs
            .iter()
            .filter(|(original, copy)| original.name != copy.name);
        let mut names = respelled
            .map(|(folder, _)| format!("\"{}\"", self.original.naming.decoded(&folder.name)));
        let scripts = Vec::from_iter(
            original
                .values
                .iter()
                .filter(|(property, _)| matches!(property, Property::Script(_))),
        );
        names.any(|name| {
            scripts
                .iter()
                .any(|(_, text)| memchr::memmem::find(text, name.as_bytes()).is_some())
        })
    }

    /// The values of the original, under the folder names of the copy.
    fn translated<'p>(
        &self,
        original: &'p Properties,
        copy: &Properties,
    ) -> BTreeMap<Property, &'p Vec<u8>> {
        let from = &self.original.naming;
        let to = &self.copy.naming;
        let names = self
            .pairs
            .iter()
            .map(|(original, copy)| (&*original.name, &*copy.name));
        let names = BTreeMap::from_iter(names.chain([("", "")]));
        let folder = |name: &str| names.get(name).map(|name| (*name).to_owned());
        let mut subscribed = BTreeMap::new();
        for property in copy.values.keys() {
            if let Property::Subscription(name) = property {
                subscribed.entry(to.relative_levels(name)).or_insert(name);
                subscribed.insert(to.levels(name), name);
            }
        }
        let without_folder = |name: &str| {
            let same = subscribed.get(&from.levels(name));
            let same = same.or_else(|| subscribed.get(&from.relative_levels(name)));
            same.map_or_else(|| from.translate(name, to), |same| (*same).clone())
        };
        let translate = |(property, value): (&Property, &'p Vec<u8>)| {
            let mut property = property.clone();
            match &mut property {
                Property::Subscription(name) => {
                    *name = folder(name).unwrap_or_else(|| without_folder(name));
                }
                Property::Acl { folder: name, .. } | Property::Metadata { folder: name, .. } => {
                    *name = folder(name)?;
                }
                Property::Script(_)
                | Property::ActiveScript
                | Property::ScriptFile
                | Property::Uidls => {}
            }
            Some((property, value))
        };
        original.values.iter().filter_map(translate).collect()
    }

    fn property_difference(
        &self,
        property: &Property,
        wanted: Option<&[u8]>,
        found: Option<&[u8]>,
    ) -> Difference {
        let what = match (wanted, found) {
            (Some(wanted), Some(found)) if *property == Property::Uidls => {
                return uidl_difference(wanted, found);
            }
            (Some(_), Some(_)) => "it differs",
            (Some(_), None) if *property == Property::ScriptFile => {
                "it is missing, since dsync keeps the newer script: `touch` it at the old backend"
            }
            (Some(_), None) => "it is missing",
            (None, _) => "only the copy has it",
        };
        let text = format!("{}: {what}", property.describe(&self.copy.naming));
        Difference {
            place: property.folder().map(|name| self.copy.naming.shown(name)),
            ..Difference::new(property.kind(), text)
        }
    }
}

fn uidl_set(list: &[u8]) -> BTreeSet<&[u8]> {
    list.split_inclusive(|byte| *byte == b'\n').collect()
}

fn uidl_difference(wanted: &[u8], found: &[u8]) -> Difference {
    let [wanted, found] = [wanted, found].map(uidl_set);
    let all = wanted.len().max(found.len());
    let changed = all - wanted.intersection(&found).count();
    changed_uidls(&(&wanted - &found), changed, all)
}

/// `lost`: the UIDLs that only the original has.
fn changed_uidls(lost: &BTreeSet<&[u8]>, changed: usize, all: usize) -> Difference {
    let cause = if changed == all {
        ", as by another pop3_uidl_format".to_owned()
    } else if lost.is_empty() {
        String::new()
    } else {
        let names = Vec::from_iter(lost.iter().map(|uidl| shown(uidl.trim_ascii())));
        format!(" ({})", first_few(&names, ", "))
    };
    let text = format!("{changed} of {all} POP3 UIDLs have changed{cause}");
    Difference {
        // A message that arrives during the first pass may be copied without its UIDL.
        damaged: (changed < all || all <= MAX_ARRIVALS).then(|| INBOX.to_owned()),
        place: Some(INBOX.to_owned()),
        count: changed,
        ..Difference::new(DifferenceKind::Uidls, text)
    }
}
