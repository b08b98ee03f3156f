//! An inventory from the answers of doveadm.

use std::collections::{BTreeMap, BTreeSet};

use homing_mail::shown;
use homing_wire::line::{fields, unescape};

use super::{
    Folder, INBOX, InventoryError, MailInventory, Message, Properties, Property, hash, hash_flags,
    number,
};

/// Shows the folders whose names or patterns follow. Dovecot prints the values in an order of its own.
pub const STATUS: [&str; 3] = ["mailbox status", "--", "messages uidnext uidvalidity guid"];
/// The folders of all personal namespaces, as `fetch` finds them by `all`.
///
/// With several patterns doveadm goes through every personal namespace, and leaves aliases out. A lone `*` would stay
/// within the namespace that has no prefix. No pattern finds a namespace with `list = no` unless it has its prefix,
/// which only IMAP's NAMESPACE tells.
pub const PERSONAL_FOLDERS: [&str; 2] = ["*", INBOX];
/// Each lists the folders below INBOX, also through an alias, for [`MailInventory::check_listed`].
pub const BELOW_INBOX: [&str; 2] = ["INBOX.*", "INBOX/*"];
/// Dovecot keeps the METADATA of the server among that of the INBOX, under this name.
const SERVER_METADATA: &str = "vendor/vendor.dovecot/pvt/server/";

/// What is read of each message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detail {
    /// Where the message comes from, to find foreign mail.
    Origins,
    /// What clients see of it, to find differences.
    States,
}

impl Detail {
    /// The fields for `fetch`.
    pub fn fields(self) -> &'static str {
        match self {
            Detail::Origins => "mailbox mailbox-guid uid guid date.saved.unixtime",
            Detail::States => {
                "mailbox mailbox-guid uid flags pop3.uidl size.virtual date.received.unixtime"
            }
        }
    }
}

/// The rows of an answer with this many columns.
pub fn rows<const COLUMNS: usize>(
    values: &[u8],
) -> impl Iterator<Item = Result<[String; COLUMNS], InventoryError>> {
    // Each value is followed by a TAB, so the last field is none.
    let mut all = fields(values).peekable();
    let mut next = move || {
        let value = all.next()?;
        all.peek()?;
        Some(String::from_utf8_lossy(&unescape(value)).into_owned())
    };
    std::iter::from_fn(move || {
        let row = Vec::from_iter(std::iter::from_fn(&mut next).take(COLUMNS));
        (!row.is_empty()).then(|| row.try_into().map_err(|_| InventoryError::Malformed))
    })
}

/// The values of an answer with one column.
pub fn column(values: &[u8]) -> impl Iterator<Item = String> {
    rows(values).flatten().map(|[value]| value)
}

/// The bytes of an answer with one value.
pub fn single_value(values: &[u8]) -> Vec<u8> {
    unescape(values.strip_suffix(b"\t").unwrap_or(values)).into_owned()
}

/// The property that `mailbox metadata list -p` means by a key. `None`: it is the server's own.
pub fn metadata_property(folder: &str, key: &str) -> Option<Property> {
    match key.split_once(SERVER_METADATA) {
        Some((scope, name)) if folder == INBOX => {
            // Sieve scripts are stored among them.
            Property::user_metadata("", &format!("{scope}{name}"))
                .filter(|_| !name.starts_with("sieve/"))
        }
        _ => Property::user_metadata(folder, key),
    }
}

impl Properties {
    /// Adds the answer to `acl get`. Global ACLs belong to the server's configuration.
    ///
    /// # Errors
    /// The answer has another form.
    pub fn add_doveadm_acl(&mut self, folder: &str, values: &[u8]) -> Result<(), InventoryError> {
        for row in rows(values) {
            let [identifier, global, rights] = row?;
            let mut rights = Vec::from_iter(rights.split_whitespace());
            rights.sort_unstable();
            if global.is_empty() {
                let folder = folder.to_owned();
                self.insert(Property::Acl { folder, identifier }, rights.join(" "));
            }
        }
        Ok(())
    }
}

impl MailInventory {
    /// Builds the inventory from answers to [`STATUS`], without the folders that fit a pattern of `exclude`.
    ///
    /// # Errors
    /// The answer has another form.
    pub fn of_status(values: &[u8], exclude: &[String]) -> Result<MailInventory, InventoryError> {
        let mut inventory = MailInventory::default();
        let mut by_guid: BTreeMap<String, Folder> = BTreeMap::new();
        for row in rows(values) {
            let [name, count, uid_next, uid_validity, guid] = row?;
            if inventory.naming.is_excluded(&name, exclude) {
                inventory.excluded.insert(guid);
                continue;
            }
            let folder = Folder {
                name,
                guid: Some(guid.clone()),
                uid_validity: number(&uid_validity)?,
                uid_next: Some(number(&uid_next)?),
                is_linked: false,
                count: number(&count)?,
                messages: BTreeMap::new(),
            };
            // The prefix of a namespace, such as `Mail`, may be listed as a second name of the INBOX.
            let Some(first) = by_guid.get(&guid).filter(|_| folder.name != INBOX) else {
                by_guid.insert(guid, folder);
                continue;
            };
            let counters = |folder: &Folder| (folder.uid_validity, folder.uid_next, folder.count);
            if first.name != INBOX
                && first.name != folder.name
                && counters(first) == counters(&folder)
            {
                inventory
                    .twins
                    .entry(first.name.clone())
                    .or_default()
                    .insert(folder.name);
            }
        }
        inventory.folders.extend(by_guid.into_values());
        Ok(inventory)
    }

    /// Makes a folder of each second name that has a `directory` of its own, as a symbolic link does. One by an alias
    /// namespace has the same, and still counts once. Call it after [`MailInventory::add_fetched`], which has then shown
    /// that all names have the same messages.
    ///
    /// # Errors
    /// The first error that `directory` returns.
    pub fn with_links<E>(
        mut self,
        mut directory: impl FnMut(&str) -> Result<Vec<u8>, E>,
    ) -> Result<MailInventory, E> {
        for folder in std::mem::take(&mut self.folders) {
            let Some(twins) = self.twins.remove(&folder.name) else {
                self.folders.push(folder);
                continue;
            };
            let mut names = BTreeMap::from([(directory(&folder.name)?, folder.name.clone())]);
            for name in twins {
                names.entry(directory(&name)?).or_insert(name);
            }
            let is_linked = names.len() > 1;
            self.folders.extend(names.into_values().map(|name| Folder {
                name,
                is_linked,
                ..folder.clone()
            }));
        }
        Ok(self)
    }

    /// The first folder in an answer to [`STATUS`] that is neither personal nor excluded.
    ///
    /// # Errors
    /// The answer has another form.
    pub fn first_unknown(&self, values: &[u8]) -> Result<Option<String>, InventoryError> {
        for row in rows(values) {
            let [name, _, _, _, guid] = row?;
            if self.position(&guid).is_none() && !self.excluded.contains(&guid) {
                return Ok(Some(name));
            }
        }
        Ok(None)
    }

    /// Checks the list of folders against the status of [`BELOW_INBOX`].
    ///
    /// A listed alias with the prefix `INBOX.` puts the INBOX into the list, even if its own namespace is unlisted. dsync
    /// mirrors that namespace all the same.
    ///
    /// # Errors
    /// The answer has another form, or a folder that the inventory lacks.
    pub fn check_listed(&self, values: &[u8]) -> Result<(), InventoryError> {
        match self.first_unknown(values)? {
            Some(name) => Err(InventoryError::Unlisted(shown(name.as_bytes()))),
            None => Ok(()),
        }
    }

    /// Adds answers to `fetch`.
    ///
    /// # Errors
    /// The answers have another form, or do not fit the folders.
    pub fn add_fetched(&mut self, detail: Detail, values: &[u8]) -> Result<(), InventoryError> {
        let names = BTreeSet::from_iter(self.folders.iter().map(|folder| folder.name.clone()));
        let mut add = |name: String, guid: String, uid: String, message| {
            self.add_message(names.get(&name), &guid, number(&uid)?, message)
        };
        match detail {
            Detail::Origins => rows(values).try_for_each(|row| {
                let [name, folder, uid, guid, saved] = row?;
                let message = Message {
                    identity: hash(guid),
                    saved: number(&saved)?,
                    ..Message::default()
                };
                add(name, folder, uid, message)
            }),
            Detail::States => rows(values).try_for_each(|row| {
                let [name, folder, uid, flags, uidl, size, arrived] = row?;
                let message = Message {
                    flags: hash_flags(flags.split_whitespace()),
                    uidl: if uidl.is_empty() { 0 } else { hash(uidl) },
                    size: number(&size)?,
                    arrived: number(&arrived)?,
                    ..Message::default()
                };
                add(name, folder, uid, message)
            }),
        }?;
        self.check_messages()
    }

    /// [`MailInventory::of_status`] sorts the folders by GUID.
    fn position(&self, guid: &str) -> Option<usize> {
        let found =
            (self.folders).binary_search_by_key(&Some(guid), |folder| folder.guid.as_deref());
        found.ok()
    }

    /// `stored_in`: the listed folder that holds the message.
    fn add_message(
        &mut self,
        stored_in: Option<&String>,
        guid: &str,
        uid: u64,
        message: Message,
    ) -> Result<(), InventoryError> {
        let Some(position) = self.position(guid) else {
            return match self.excluded.contains(guid) {
                true => Ok(()),
                false => Err(InventoryError::UnknownFolder(shown(guid.as_bytes()))),
            };
        };
        let folder = &mut self.folders[position];
        if stored_in.is_some_and(|name| *name != folder.name) {
            return Err(InventoryError::Virtual(shown(folder.name.as_bytes())));
        }
        match folder.messages.insert(uid, message) {
            Some(other) if other != message => {
                Err(InventoryError::SharedGuid(shown(folder.name.as_bytes())))
            }
            _ => Ok(()),
        }
    }
}
