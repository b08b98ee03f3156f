//! An inventory from the responses of IMAP.

use std::collections::{BTreeMap, BTreeSet};

use super::InventoryError::{self, Malformed};
use super::{
    Folder, INBOX, MailInventory, Message, Naming, Properties, Property, hash, hash_flags, number,
};
use crate::mailbox_client::{Reply, Value};

/// Reads the messages of the examined folder. It sets no flag.
pub const FETCH: &str = "UID FETCH 1:* (FLAGS INTERNALDATE RFC822.SIZE)";
/// The rights of RFC 4314. Servers add obsolete and private ones.
const STANDARD_RIGHTS: &str = "aeiklprstwx";

/// One namespace (RFC 2342).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Namespace {
    /// The prefix, in modified UTF-7.
    pub prefix: String,
    /// The separator of levels.
    pub separator: char,
    /// Whether the namespace is personal, rather than shared or public.
    pub is_personal: bool,
}

/// The namespaces of a user. The first one is personal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Namespaces(Vec<Namespace>);

impl Namespaces {
    /// Reads the namespaces from the responses to NAMESPACE, which a server may lack, and to `LIST "" ""`.
    ///
    /// # Errors
    /// A response has another form.
    pub fn of(namespace: &Reply, root: &Reply) -> Result<Namespaces, InventoryError> {
        let separator = |value: &Value| {
            value
                .text()
                .and_then(|text| text.chars().next())
                .unwrap_or('/')
        };
        let mut all = Vec::new();
        for response in namespace.untagged("NAMESPACE") {
            for (position, class) in response.ok_or(Malformed)?.iter().enumerate() {
                for entry in class.items() {
                    let [prefix, delimiter, ..] = entry.items() else {
                        return Err(Malformed);
                    };
                    all.push(Namespace {
                        prefix: prefix.text().ok_or(Malformed)?.into_owned(),
                        separator: separator(delimiter),
                        is_personal: position == 0,
                    });
                }
            }
        }
        if !all.iter().any(|namespace| namespace.is_personal) {
            let response = root.untagged("LIST").flatten().next().ok_or(Malformed)?;
            all.push(Namespace {
                prefix: String::new(),
                separator: separator(response.get(1).ok_or(Malformed)?),
                is_personal: true,
            });
        }
        // Dovecot lists them in the order of its configuration.
        all.sort_by_key(
            |Namespace {
                 prefix,
                 is_personal,
                 ..
             }| { (!is_personal, !prefix.is_empty(), !prefix.starts_with(INBOX)) },
        );
        Ok(Namespaces(all))
    }

    /// All namespaces, beginning with [`Namespaces::main`].
    pub fn all(&self) -> &[Namespace] {
        &self.0
    }

    /// The personal namespace in which clients create folders.
    pub fn main(&self) -> &Namespace {
        &self.0[0]
    }

    /// How folders are spelled.
    pub fn naming(&self) -> Naming {
        Naming::Imap {
            prefix: self.main().prefix.clone(),
            separator: self.main().separator,
        }
    }

    /// The namespace of a folder. A folder outside all of them is in a hidden one, and counts as personal.
    pub fn containing(&self, name: &str) -> &Namespace {
        let contains = |namespace: &&Namespace| {
            let root = namespace.prefix.strip_suffix(namespace.separator);
            name != INBOX && (name.starts_with(&namespace.prefix) || root == Some(name))
        };
        let fitting = self.0.iter().filter(contains);
        let longest =
            fitting.max_by_key(|namespace| (namespace.prefix.len(), namespace.is_personal));
        longest.unwrap_or(self.main())
    }
}

/// The selectable folders in the responses to LIST.
///
/// # Errors
/// A response has another form.
pub fn selectable(reply: &Reply) -> Result<Vec<String>, InventoryError> {
    names(reply, "LIST", &["\\Noselect", "\\NonExistent"])
}

/// The names in the responses to LSUB. Courier adds the parents of subscribed folders, as `\Noselect`.
///
/// # Errors
/// A response has another form.
pub fn subscribed(reply: &Reply) -> Result<Vec<String>, InventoryError> {
    let certain = BTreeSet::from_iter(names(reply, "LSUB", &["\\Noselect"])?);
    let is_parent = |name: &String| {
        let start = format!("{name}.");
        certain
            .range(start.clone()..)
            .next()
            .is_some_and(|next| next.starts_with(&start))
    };
    let mut all = names(reply, "LSUB", &[])?;
    all.retain(|name| certain.contains(name) || !is_parent(name));
    Ok(all)
}

fn names(reply: &Reply, keyword: &str, unless: &[&str]) -> Result<Vec<String>, InventoryError> {
    let mut names = Vec::new();
    for response in reply.untagged(keyword) {
        let Some([attributes, _, name, ..]) = response.as_deref() else {
            return Err(Malformed);
        };
        let has = |word: &&str| {
            attributes
                .items()
                .iter()
                .any(|attribute| attribute.is(word))
        };
        match name {
            _ if unless.iter().any(has) => {}
            name if name.is(INBOX) => names.push(INBOX.to_owned()),
            name => names.push(name.astring().ok_or(Malformed)?.into_owned()),
        }
    }
    Ok(names)
}

/// Each identifier and its standard rights, from the response to GETACL.
///
/// # Errors
/// The response is missing, or has another form.
pub fn acl(reply: &Reply) -> Result<BTreeMap<String, String>, InventoryError> {
    let response = reply.untagged("ACL").flatten().next().ok_or(Malformed)?;
    let (entries, []) = response.get(1..).ok_or(Malformed)?.as_chunks() else {
        return Err(Malformed);
    };
    let entry = |[identifier, rights]: &[Value; 2]| {
        Some((identifier.astring()?.into_owned(), standard_rights(rights)?))
    };
    entries
        .iter()
        .map(|pair| entry(pair).ok_or(Malformed))
        .collect()
}

/// Whether an identifier in an ACL means the user. Cyrus leaves the default domain out.
pub fn is_owner(identifier: &str, user: &str) -> bool {
    let local_part = user.split('@').next().unwrap_or(user);
    [user, local_part, "owner"]
        .iter()
        .any(|name| identifier.eq_ignore_ascii_case(name))
}

/// UIDNEXT in the response to `STATUS NAME (UIDNEXT)`.
pub fn uid_next(reply: &Reply) -> Option<u64> {
    let response = reply.untagged("STATUS").flatten().next()?;
    response.get(1)?.items().get(1)?.text()?.parse().ok()
}

/// Whether the reply to EXAMINE may be Courier's for a folder that no client has selected. Courier tells no UIDNEXT, and
/// each message is recent until a SELECT.
pub fn seems_never_selected(reply: &Reply) -> bool {
    let count = |keyword| {
        reply
            .numbered(keyword)
            .last()
            .flatten()
            .map(|(count, _)| count)
    };
    reply.is_ok && reply.code("UIDNEXT").is_none() && count("RECENT") == count("EXISTS")
}

fn standard_rights(rights: &Value) -> Option<String> {
    let rights = rights.astring()?;
    Some(
        STANDARD_RIGHTS
            .chars()
            .filter(|right| rights.contains(*right))
            .collect(),
    )
}

impl Properties {
    /// Adds the response to GETACL, without what a server grants by itself: the owner's rights, Courier's
    /// `administrators`, Dovecot's global ACLs, and the right to post that Cyrus needs for deliveries.
    ///
    /// # Errors
    /// The response has another form.
    pub fn add_imap_acl(
        &mut self,
        folder: &str,
        owner: &str,
        reply: &Reply,
    ) -> Result<(), InventoryError> {
        for (identifier, rights) in acl(reply)? {
            let is_implied = is_owner(&identifier, owner) || identifier == "administrators";
            if !is_implied && !identifier.starts_with('#') && rights != "p" {
                let folder = folder.to_owned();
                self.insert(Property::Acl { folder, identifier }, rights);
            }
        }
        Ok(())
    }

    /// Adds the responses to GETMETADATA.
    ///
    /// # Errors
    /// A response has another form.
    pub fn add_imap_metadata(&mut self, folder: &str, reply: &Reply) -> Result<(), InventoryError> {
        for response in reply.untagged("METADATA") {
            let Some([name, entries]) = response.as_deref() else {
                return Err(Malformed);
            };
            // Dovecot takes `*` and `%` in the name for wildcards.
            if !name.is(folder) {
                continue;
            }
            let (entries, []) = entries.items().as_chunks() else {
                return Err(Malformed);
            };
            for [entry, value] in entries {
                let property = Property::user_metadata(folder, &entry.text().ok_or(Malformed)?);
                if let Some((property, value)) = property.zip(value.bytes()) {
                    self.insert(property, value);
                }
            }
        }
        Ok(())
    }
}

impl Folder {
    /// Builds a folder from the responses to EXAMINE.
    ///
    /// # Errors
    /// The number of messages or UIDVALIDITY is missing.
    pub fn examined(name: String, reply: &Reply) -> Result<Folder, InventoryError> {
        let (count, _) = reply.numbered("EXISTS").last().flatten().ok_or(Malformed)?;
        Ok(Folder {
            name,
            guid: None,
            is_linked: false,
            uid_validity: reply.code("UIDVALIDITY").ok_or(Malformed)?,
            uid_next: reply.code("UIDNEXT"),
            count,
            messages: BTreeMap::new(),
        })
    }

    /// Adds the responses to [`FETCH`]. One that lacks an item announces another session's change, and is skipped.
    ///
    /// # Errors
    /// A response has another form.
    pub fn add_fetched(&mut self, reply: &Reply) -> Result<(), InventoryError> {
        for response in reply.numbered("FETCH") {
            let (_, values) = response.ok_or(Malformed)?;
            let (items, _) = values.first().ok_or(Malformed)?.items().as_chunks();
            let item = |name| {
                items
                    .iter()
                    .find_map(|[key, value]| key.is(name).then_some(value))
            };
            let text = |name| item(name)?.text();
            let (Some(uid), Some(flags), Some(date), Some(size)) = (
                text("UID"),
                item("FLAGS"),
                text("INTERNALDATE"),
                text("RFC822.SIZE"),
            ) else {
                continue;
            };
            let uid: u64 = number(&uid)?;
            let arrived = internal_date(&date).ok_or(Malformed)?;
            let flags = Vec::from_iter(flags.items().iter().filter_map(Value::astring));
            let message = Message {
                flags: hash_flags(flags.iter().map(AsRef::as_ref)),
                uidl: 0,
                size: number(&size)?,
                arrived,
                identity: hash((self.uid_validity, uid, arrived)),
                saved: u64::MAX,
            };
            self.messages.insert(uid, message);
        }
        Ok(())
    }
}

/// Seconds since 1970, from a text such as ` 7-Jul-1996 02:44:25 -0700`.
fn internal_date(text: &str) -> Option<i64> {
    let time = jiff::Timestamp::strptime("%d-%b-%Y %H:%M:%S %z", text.trim_start());
    time.ok().map(jiff::Timestamp::as_second)
}

impl MailInventory {
    /// Builds the inventory from the examined folders with their messages. A folder that an alias namespace shows again
    /// counts once.
    ///
    /// # Errors
    /// The INBOX or messages are missing.
    pub fn of_examined(
        namespaces: &Namespaces,
        mut folders: Vec<Folder>,
    ) -> Result<MailInventory, InventoryError> {
        let by_name = BTreeMap::from_iter(folders.iter().map(|folder| (&*folder.name, folder)));
        let is_alias = |folder: &&Folder| {
            let below_prefix = folder.name.split_once(namespaces.main().separator);
            let first = below_prefix.and_then(|(_, name)| by_name.get(name));
            let is_apart = folder.name.starts_with(INBOX)
                || namespaces.containing(&folder.name) != namespaces.main();
            is_apart
                && first.is_some_and(|first| {
                    first.uid_validity == folder.uid_validity && first.messages == folder.messages
                })
        };
        let aliases = folders
            .iter()
            .filter(is_alias)
            .map(|folder| folder.name.clone());
        let aliases = BTreeSet::from_iter(aliases);
        folders.retain(|folder| !aliases.contains(&folder.name));
        let inventory = MailInventory {
            naming: namespaces.naming(),
            folders,
            aliases,
            ..MailInventory::default()
        };
        inventory.inbox()?;
        inventory.check_messages()?;
        Ok(inventory)
    }
}
