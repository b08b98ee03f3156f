//! What a user has at a backend, and how a copy differs from it (docs/migrate/verification.md).
//!
//! An inventory comes from doveadm, or from the protocols of clients. A mirror deletes what the source lacks, so no
//! answer is taken on trust: there must be an INBOX, and the list of messages must fit the list of folders.
//!
//! | module | what it is about |
//! |---|---|
//! | [`doveadm`] | an inventory from the answers of doveadm |
//! | [`imap`] | an inventory from the responses of IMAP |
//! | `names` | folder names under different prefixes and separators |
//! | `comparison` | how folders and messages differ, and which mail only the copy has ever had |
//! | `properties` | subscriptions, Sieve scripts, ACLs, METADATA and UIDLs |
//! | `sharing` | with whom a user shares folders |

mod comparison;
pub mod doveadm;
pub mod imap;
mod names;
mod properties;
mod sharing;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{Hash, Hasher};

use homing_wire::words::counted;
use siphasher::sip::SipHasher13;

pub use comparison::{Comparison, Difference, History};
pub use names::Naming;
pub use properties::{Correction, Properties, Property};
pub use sharing::Sharer;

/// The folder that every user has.
pub const INBOX: &str = "INBOX";

/// Why the answers of a backend do not show all that a user has there.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InventoryError {
    /// An answer has another form than its protocol defines.
    #[error("its response is malformed")]
    Malformed,
    /// Every user has an INBOX, so the list lacks its namespace.
    #[error(
        "it lists no INBOX: the user needs one, its namespace needs list = yes, and no pattern of --exclude may fit INBOX"
    )]
    NoInbox,
    /// This folder exists, but is not among those of the personal namespaces.
    #[error("doveadm leaves folder {0} out of its list: its namespace needs list = yes")]
    Unlisted(String),
    /// Messages belong to this GUID, and no folder has it.
    #[error(
        "doveadm shows messages of a folder that it does not list (GUID {0}): repeat the run, and check the \
         namespaces with alias_for if that does not help"
    )]
    UnknownFolder(String),
    /// Fewer messages of a folder are shown than it has.
    #[error(
        "it shows {shown} of {} in folder {folder}: repeat the run, and repair the folder if that does not help, as by \
         `doveadm force-resync`",
        counted(*count, "message")
    )]
    Incomplete {
        /// The name of the folder.
        folder: String,
        /// How many messages the list of messages has.
        shown: usize,
        /// How many the list of folders says.
        count: usize,
    },
    /// This folder and another one have one GUID, and different messages under one UID.
    #[error(
        "folder {0} has the GUID of another one: give it its own by `doveadm mailbox update -g`"
    )]
    SharedGuid(String),
    /// This folder shows the messages of other folders, which a mirror would double or delete.
    #[error("folder {0} is virtual: leave its namespace out by --exclude")]
    Virtual(String),
}

/// What is known of a message. A field that was not read is 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Message {
    /// A hash of its flags and keywords.
    flags: u64,
    /// A hash of the UIDL that is stored with it. 0: the server derives one.
    uidl: u64,
    /// The size with CRLF line ends.
    size: u64,
    /// The INTERNALDATE, in seconds since 1970.
    arrived: i64,
    /// A hash that only this message and its copies have.
    identity: u64,
    /// When this backend has saved it, in seconds since 1970.
    saved: u64,
}

/// One selectable folder at one backend.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Folder {
    /// The name for commands at this backend.
    pub name: String,
    /// The GUID, which only doveadm shows.
    pub guid: Option<String>,
    /// The UIDVALIDITY.
    pub uid_validity: u64,
    /// The UIDNEXT, if the server shows it.
    pub uid_next: Option<u64>,
    /// Another directory has the same GUID and messages, as a symbolic link does. Only the name tells them apart.
    pub is_linked: bool,
    count: usize,
    /// The messages, by UID.
    messages: BTreeMap<u64, Message>,
}

/// What identifies a folder for dsync.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FolderId {
    /// The name, which leads to its namespace.
    pub name: String,
    /// The GUID.
    pub guid: String,
}

impl Folder {
    /// The folder's identity for dsync. `None`: it was read by IMAP, or is linked.
    pub fn id(&self) -> Option<FolderId> {
        Some(FolderId {
            name: self.name.clone(),
            guid: self.own_guid()?.to_owned(),
        })
    }

    /// The GUID, if it identifies this folder.
    fn own_guid(&self) -> Option<&str> {
        self.guid.as_deref().filter(|_| !self.is_linked)
    }

    /// A GUID for the copy of a linked folder. It is the same in each pass.
    pub fn guid_by_name(&self) -> String {
        format!("{:016x}{:016x}", hash(&self.name), hash(self.uid_validity))
    }

    /// The UIDs of each group of messages with one GUID. The messages need their origins.
    pub fn duplicate_guids(&self) -> Vec<Vec<u64>> {
        let mut groups: BTreeMap<u64, Vec<u64>> = BTreeMap::new();
        for (uid, message) in &self.messages {
            groups.entry(message.identity).or_default().push(*uid);
        }
        groups.into_values().filter(|uids| uids.len() > 1).collect()
    }

    /// Whether the folder has no message now.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }
}

/// The personal folders of a user at one backend.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MailInventory {
    naming: Naming,
    folders: Vec<Folder>,
    /// The GUIDs of the folders that the operator has left out.
    excluded: BTreeSet<String>,
    /// Second names of folders, by an alias namespace.
    aliases: BTreeSet<String>,
    /// For a folder's name, the further names under which doveadm shows its GUID and counters.
    twins: BTreeMap<String, BTreeSet<String>>,
}

impl MailInventory {
    /// An outline that has only this folder.
    pub fn of_folder(folder: Folder) -> MailInventory {
        MailInventory {
            folders: vec![folder],
            ..MailInventory::default()
        }
    }

    /// How this backend spells folders.
    pub fn naming(&self) -> &Naming {
        &self.naming
    }

    /// The folders, in no particular order.
    pub fn folders(&self) -> &[Folder] {
        &self.folders
    }

    /// The INBOX.
    ///
    /// # Errors
    /// The list lacks it, and so cannot be true.
    pub fn inbox(&self) -> Result<&Folder, InventoryError> {
        let inbox = self.folders.iter().find(|folder| folder.name == INBOX);
        inbox.ok_or(InventoryError::NoInbox)
    }

    /// The messages of all folders.
    pub fn message_count(&self) -> u64 {
        let counts = self.folders.iter().map(|folder| folder.count as u64);
        counts.fold(0, u64::saturating_add)
    }

    /// Changes with each message that is saved. Folders that never had one do not count.
    pub fn state(&self) -> String {
        let states = (self.folders.iter())
            .filter(|folder| folder.uid_next != Some(1))
            .map(|folder| (&folder.guid, folder.uid_validity, folder.uid_next));
        format!("{:016x}", hash(BTreeSet::from_iter(states)))
    }

    /// A folder may have more messages than were counted, since mail may arrive between two answers.
    fn check_messages(&self) -> Result<(), InventoryError> {
        for folder in &self.folders {
            if folder.messages.len() < folder.count {
                return Err(InventoryError::Incomplete {
                    folder: self.naming.shown(&folder.name),
                    shown: folder.messages.len(),
                    count: folder.count,
                });
            }
        }
        Ok(())
    }
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = SipHasher13::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// `\Recent` belongs to a session, and Dovecot adds its keywords for attachments whenever it parses a message.
fn hash_flags<'a>(flags: impl Iterator<Item = &'a str>) -> u64 {
    const IGNORED: [&str; 3] = ["\\recent", "$hasattachment", "$hasnoattachment"];
    let flags = flags.map(str::to_lowercase);
    hash(BTreeSet::from_iter(
        flags.filter(|flag| !IGNORED.contains(&&**flag)),
    ))
}

fn number<T: std::str::FromStr>(text: &str) -> Result<T, InventoryError> {
    text.parse().map_err(|_| InventoryError::Malformed)
}
