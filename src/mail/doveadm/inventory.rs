//! What a user has at a backend, by the answers of doveadm, and how two backends differ.
//!
//! Folders are matched by their GUIDs, which dsync keeps. Their names may have another separator at each backend.
//!
//! A mirror deletes what the source lacks, so an answer is not taken on trust. An inventory must have an INBOX, and the
//! list of messages must fit the list of folders.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{Hash, Hasher};
use std::str::FromStr;

use homing_wire::line::{fields, unescape};
use homing_wire::words::counted;
use siphasher::sip::SipHasher13;

use super::DoveadmError;
use crate::text::shown;

/// Lists the folders of all personal namespaces, as `fetch` finds them by `all`. Dovecot prints the values in an order
/// of its own.
///
/// With several patterns doveadm goes through every personal namespace, and leaves aliases out. A lone `*` would stay
/// within the namespace that has no prefix. No pattern finds a namespace with `list = no` unless it has its prefix.
/// Only the debug log of a mail command names that prefix, and over TCP neither 2.3 nor 2.4 heeds the flag `D` for it.
pub const FOLDERS: [&str; 5] = [STATUS, "--", COUNTERS, "*", INBOX];
/// Shows the INBOX alone. Unlike a pattern, that creates the INBOX of a user who has never logged in.
pub const INBOX_ALONE: [&str; 4] = [STATUS, "--", COUNTERS, INBOX];
/// Lists the folders below INBOX by either separator, also through an alias, for [`MailInventory::check_listed`].
pub const BELOW_INBOX: [[&str; 4]; 2] = [
    [STATUS, "--", COUNTERS, "INBOX.*"],
    [STATUS, "--", COUNTERS, "INBOX/*"],
];
/// Lists what clients see of each message, for [`MailInventory::differences`].
pub const MESSAGE_STATES: [&str; 4] = ["fetch", "--", "mailbox-guid uid flags pop3.uidl", "all"];
/// Lists where each message comes from, for [`MailInventory::foreign_mail`].
pub const MESSAGE_ORIGINS: [&str; 4] = [
    "fetch",
    "--",
    "mailbox-guid uid guid date.saved.unixtime",
    "all",
];
/// Lists the subscribed folders.
pub const SUBSCRIPTIONS: [&str; 2] = ["mailbox list", "-s"];
/// Lists the Sieve scripts, and which is active.
pub const SCRIPTS: [&str; 1] = ["sieve list"];

const INBOX: &str = "INBOX";
const STATUS: &str = "mailbox status";
const COUNTERS: &str = "messages uidnext uidvalidity guid";

/// Why the answers of a backend do not show all that a user has there.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InventoryError {
    /// An answer has another form.
    #[error(transparent)]
    Answer(#[from] DoveadmError),
    /// Every user has an INBOX, so the list lacks its namespace.
    #[error(
        "doveadm lists no INBOX: its namespace needs list = yes, and no pattern of --exclude may fit INBOX"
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
        "doveadm shows {shown} of {} in folder {folder}: repeat the run, and use `doveadm force-resync` if that does \
         not help",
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
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Message {
    /// A hash of its state, or of its GUID.
    hash: u64,
    /// When it was saved, in seconds since 1970. 0 among states.
    saved: u64,
}

/// One folder at one backend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Folder {
    /// As this backend spells it.
    pub name: String,
    /// Its GUID.
    pub guid: String,
    /// Its UIDVALIDITY.
    pub uid_validity: u64,
    uid_next: u64,
    count: usize,
    /// By UID.
    messages: BTreeMap<u64, Message>,
}

/// What a user has at one backend.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MailInventory {
    /// By GUID.
    folders: BTreeMap<String, Folder>,
    /// The GUIDs of the folders that the operator has left out.
    excluded: BTreeSet<String>,
    /// By [`comparable`] name.
    subscriptions: BTreeMap<String, String>,
    /// Each name, and whether the script is active.
    scripts: BTreeSet<(String, bool)>,
}

/// [`MESSAGE_STATES`] or [`MESSAGE_ORIGINS`] for the INBOX alone. Where a listed alias has the prefix `INBOX.`, Dovecot
/// 2.3 opens the INBOX only by its name, and `all` misses it.
pub fn in_inbox([command, dashes, fields, _]: [&str; 4]) -> [&str; 5] {
    [command, dashes, fields, "mailbox", INBOX]
}

/// The rows of an answer with this many columns.
fn rows<const COLUMNS: usize>(
    values: &[u8],
) -> impl Iterator<Item = Result<[String; COLUMNS], DoveadmError>> {
    // Each value is followed by a TAB, so the last field is none.
    let mut all = fields(values).peekable();
    let mut next = move || {
        let value = all.next()?;
        all.peek()?;
        Some(String::from_utf8_lossy(&unescape(value)).into_owned())
    };
    std::iter::from_fn(move || {
        let row = Vec::from_iter(std::iter::from_fn(&mut next).take(COLUMNS));
        (!row.is_empty()).then(|| row.try_into().map_err(|_| DoveadmError::Garbled))
    })
}

fn number<T: FromStr>(text: &str) -> Result<T, DoveadmError> {
    text.parse().map_err(|_| DoveadmError::Garbled)
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = SipHasher13::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// A folder's name with either of the usual separators.
fn comparable(name: &str) -> String {
    name.replace('/', ".")
}

/// Whether a name fits a pattern in which `*` stands for any characters.
fn fits(name: &str, pattern: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('*') else {
        return name == pattern;
    };
    let (middle, end) = rest.rsplit_once('*').unwrap_or(("", rest));
    let mut inner = name
        .strip_prefix(start)
        .and_then(|inner| inner.strip_suffix(end));
    for part in middle.split('*') {
        inner = inner.and_then(|inner| Some(inner.split_once(part)?.1));
    }
    inner.is_some()
}

fn is_excluded(name: &str, exclude: &[String]) -> bool {
    exclude.iter().any(|pattern| fits(name, pattern))
}

fn about(name: &str, what: &str) -> String {
    format!("folder {}: {what}", shown(name.as_bytes()))
}

impl MailInventory {
    /// From the answer to [`FOLDERS`], without the folders that fit a pattern of `exclude`.
    ///
    /// # Errors
    /// The answer has another form.
    pub fn of_folders(values: &[u8], exclude: &[String]) -> Result<MailInventory, DoveadmError> {
        let mut inventory = MailInventory::default();
        for row in rows(values) {
            let [name, count, uid_next, uid_validity, guid] = row?;
            if is_excluded(&name, exclude) {
                inventory.excluded.insert(guid);
                continue;
            }
            // The prefix of a namespace, such as `Mail`, may be listed as a second name of the INBOX.
            if name != INBOX && inventory.folders.contains_key(&guid) {
                continue;
            }
            let folder = Folder {
                name,
                guid: guid.clone(),
                uid_validity: number(&uid_validity)?,
                uid_next: number(&uid_next)?,
                count: number(&count)?,
                messages: BTreeMap::new(),
            };
            inventory.folders.insert(guid, folder);
        }
        Ok(inventory)
    }

    /// Checks that the list of folders can be true.
    ///
    /// # Errors
    /// The INBOX is missing.
    pub fn check_inbox(&self) -> Result<(), InventoryError> {
        self.inbox().map(drop).ok_or(InventoryError::NoInbox)
    }

    /// Checks the list of folders against an answer to [`BELOW_INBOX`].
    ///
    /// A listed alias with the prefix `INBOX.` puts the INBOX into the list, even if its own namespace is unlisted. dsync
    /// mirrors that namespace all the same.
    ///
    /// # Errors
    /// The answer has another form, or a folder that the inventory lacks.
    pub fn check_listed(&self, values: &[u8]) -> Result<(), InventoryError> {
        for row in rows(values) {
            let [name, _, _, _, guid] = row?;
            if !self.folders.contains_key(&guid) && !self.excluded.contains(&guid) {
                return Err(InventoryError::Unlisted(shown(name.as_bytes())));
            }
        }
        Ok(())
    }

    /// Adds the answer to [`MESSAGE_STATES`]. `\Recent` belongs to a session, and does not count.
    ///
    /// # Errors
    /// The answer has another form, or does not fit the folders.
    pub fn add_states(&mut self, values: &[u8]) -> Result<(), InventoryError> {
        for row in rows(values) {
            let [folder, uid, flags, uidl] = row?;
            let flags = flags.to_lowercase();
            let flags = flags.split_whitespace().filter(|flag| *flag != "\\recent");
            let hash = hash((BTreeSet::from_iter(flags), uidl));
            self.add_message(&folder, number(&uid)?, Message { hash, saved: 0 })?;
        }
        self.check_messages()
    }

    /// Adds the answer to [`MESSAGE_ORIGINS`].
    ///
    /// # Errors
    /// The answer has another form, or does not fit the folders.
    pub fn add_origins(&mut self, values: &[u8]) -> Result<(), InventoryError> {
        for row in rows(values) {
            let [folder, uid, guid, saved] = row?;
            let message = Message {
                hash: hash(guid),
                saved: number(&saved)?,
            };
            self.add_message(&folder, number(&uid)?, message)?;
        }
        self.check_messages()
    }

    /// Adds the answer to [`SUBSCRIPTIONS`], without the names that fit a pattern of `exclude`.
    pub fn add_subscriptions(&mut self, values: &[u8], exclude: &[String]) {
        for [name] in rows(values).flatten() {
            if !is_excluded(&name, exclude) {
                self.subscriptions.insert(comparable(&name), name);
            }
        }
    }

    /// Adds the answer to [`SCRIPTS`].
    ///
    /// # Errors
    /// The answer has another form.
    pub fn add_scripts(&mut self, values: &[u8]) -> Result<(), DoveadmError> {
        for row in rows(values) {
            let [name, active] = row?;
            self.scripts.insert((name, !active.is_empty()));
        }
        Ok(())
    }

    fn add_message(
        &mut self,
        guid: &str,
        uid: u64,
        message: Message,
    ) -> Result<(), InventoryError> {
        let Some(folder) = self.folders.get_mut(guid) else {
            return match self.excluded.contains(guid) {
                true => Ok(()),
                false => Err(InventoryError::UnknownFolder(shown(guid.as_bytes()))),
            };
        };
        match folder.messages.insert(uid, message) {
            Some(other) if other.hash != message.hash => {
                Err(InventoryError::SharedGuid(shown(folder.name.as_bytes())))
            }
            _ => Ok(()),
        }
    }

    /// A folder may have more messages than were counted, since mail may arrive between two answers.
    fn check_messages(&self) -> Result<(), InventoryError> {
        for folder in self.folders.values() {
            if folder.messages.len() < folder.count {
                return Err(InventoryError::Incomplete {
                    folder: shown(folder.name.as_bytes()),
                    shown: folder.messages.len(),
                    count: folder.count,
                });
            }
        }
        Ok(())
    }

    /// The messages of all folders.
    pub fn message_count(&self) -> u64 {
        self.folders
            .values()
            .map(|folder| folder.count as u64)
            .fold(0, u64::saturating_add)
    }

    /// Changes with each message that is saved, and with each folder that is created.
    pub fn state(&self) -> String {
        let folders = self.folders.values();
        let states = Vec::from_iter(folders.map(|folder| (&folder.guid, folder.uid_next)));
        format!("{:016x}", hash(states))
    }

    /// The source's INBOX, if this backend has another one that never had a message. dsync cannot replace an INBOX, so
    /// this one must be given the source's GUID.
    pub fn inbox_to_adopt<'s>(&self, source: &'s MailInventory) -> Option<&'s Folder> {
        let (own, theirs) = (self.inbox()?, source.inbox()?);
        (own.guid != theirs.guid && own.uid_next == 1).then_some(theirs)
    }

    fn inbox(&self) -> Option<&Folder> {
        self.folders.values().find(|folder| folder.name == INBOX)
    }

    /// Whether both have an INBOX, and one was copied from the other.
    pub fn is_same_account(&self, source: &MailInventory) -> bool {
        let inboxes = self.inbox().zip(source.inbox());
        inboxes.is_some_and(|(own, theirs)| own.guid == theirs.guid)
    }

    /// Names the folders that a mirror has not brought to this backend, although the source had them `before` and
    /// `after` it. dsync copies only one namespace, and doveadm does not tell to which a folder belongs.
    pub fn left_behind(&self, before: &MailInventory, after: &MailInventory) -> Vec<String> {
        let is_left = |folder: &&Folder| {
            before.folders.contains_key(&folder.guid) && !self.folders.contains_key(&folder.guid)
        };
        let name = |folder: &Folder| about(&folder.name, &counted(folder.count, "message"));
        after.folders.values().filter(is_left).map(name).collect()
    }

    /// Names each folder with messages that `source` never had. Both need their origins.
    ///
    /// A message counts as deleted at the source if its UID is used up there. One in a folder that the source lacks
    /// counts so only if the user has left this backend at the time `left`, and it was saved before.
    pub fn foreign_mail(&self, source: &MailInventory, left: Option<u64>) -> Vec<String> {
        let left = left.filter(|_| self.is_same_account(source));
        let messages = source
            .folders
            .values()
            .flat_map(|folder| folder.messages.values());
        let known = BTreeSet::from_iter(messages.map(|message| message.hash));
        let of_folder = |folder: &Folder| {
            let original = source.folders.get(&folder.guid);
            let original = original.filter(|original| original.uid_validity == folder.uid_validity);
            let is_foreign = |(uid, message): &(&u64, &Message)| match original {
                _ if known.contains(&message.hash) => false,
                Some(original) => **uid >= original.uid_next || original.messages.contains_key(uid),
                None => left.is_none_or(|left| message.saved > left),
            };
            let count = folder.messages.iter().filter(is_foreign).count();
            (count > 0).then(|| about(&folder.name, &counted(count, "message")))
        };
        self.folders.values().filter_map(of_folder).collect()
    }

    /// Names all that clients would find changed at this backend, which is a copy of `source`. Both need their states.
    ///
    /// Empty folders and subscriptions that only the copy has do not count: a backend may create them by itself.
    /// A source without an INBOX equals nothing.
    pub fn differences(&self, source: &MailInventory) -> Vec<String> {
        let mut all = Vec::new();
        if source.inbox().is_none() {
            all.push(about(INBOX, "the source does not list it"));
        }
        for (guid, original) in &source.folders {
            let difference = match self.folders.get(guid) {
                Some(copy) => copy.difference(original),
                None => Some("it is missing".to_owned()),
            };
            all.extend(difference.map(|what| about(&original.name, &what)));
        }
        for (guid, copy) in &self.folders {
            if copy.count > 0 && !source.folders.contains_key(guid) {
                all.push(about(&copy.name, "only the copy has it"));
            }
        }
        for (key, name) in &source.subscriptions {
            if !self.subscriptions.contains_key(key) {
                all.push(about(name, "it is not subscribed"));
            }
        }
        for (name, _) in source.scripts.difference(&self.scripts) {
            let name = shown(name.as_bytes());
            all.push(format!(
                "Sieve script {name}: it is missing, or its activation differs"
            ));
        }
        all
    }
}

impl Folder {
    fn difference(&self, original: &Folder) -> Option<String> {
        let numbers = [
            ("UIDVALIDITY", self.uid_validity, original.uid_validity),
            (
                "the number of messages",
                self.count as u64,
                original.count as u64,
            ),
            ("UIDNEXT", self.uid_next, original.uid_next),
        ];
        if let Some((what, is, was)) = numbers.into_iter().find(|(_, is, was)| is != was) {
            return Some(format!("{what} is {is}, not {was}"));
        }
        if comparable(&self.name) != comparable(&original.name) {
            return Some(format!("its name is {}", shown(self.name.as_bytes())));
        }
        let mut messages = original.messages.iter();
        let (uid, _) = messages.find(|(uid, message)| self.messages.get(uid) != Some(message))?;
        Some(format!(
            "UID {uid} is missing, or has other flags or another UIDL"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Values are separated by `|`.
    fn values(text: &str) -> Vec<u8> {
        text.replace('|', "\t").into_bytes()
    }

    fn with_origins(folders: &str, messages: &str) -> MailInventory {
        let mut inventory = MailInventory::of_folders(&values(folders), &[]).unwrap();
        inventory.add_origins(&values(messages)).unwrap();
        inventory
    }

    #[test]
    fn mail_that_the_source_has_deleted_is_not_foreign_and_all_other_mail_is() {
        let source = with_origins("INBOX|1|4|7|i|", "i|2|b|10|");
        let foreign =
            |folders, messages, left| with_origins(folders, messages).foreign_mail(&source, left);
        assert_eq!(
            foreign("INBOX|2|3|7|i|", "i|1|a|10|i|2|b|10|", None),
            [""; 0]
        );
        let one = ["folder INBOX: 1 message"];
        assert_eq!(foreign("INBOX|1|5|7|i|", "i|4|x|10|", None), one);
        assert_eq!(foreign("INBOX|1|3|7|i|", "i|2|x|10|", None), one);
        assert_eq!(
            foreign("INBOX|1|2|8|other|", "other|1|x|10|", Some(20)),
            one
        );
        let with_folder = |left| foreign("INBOX|0|2|7|i|Old|1|2|9|o|", "o|1|x|10|", left);
        assert_eq!(with_folder(Some(20)), [""; 0]);
        for left in [None, Some(5)] {
            assert_eq!(with_folder(left), ["folder Old: 1 message"]);
        }
    }

    #[test]
    fn each_difference_is_named_by_its_folder() {
        let inventory = |[folders, states, subscriptions, scripts]: [&str; 4]| {
            let exclude = ["shared/*".to_owned()];
            let folders = values(&format!("INBOX|0|1|7|i|{folders}"));
            let mut inventory = MailInventory::of_folders(&folders, &exclude).unwrap();
            inventory.add_states(&values(states)).unwrap();
            inventory.add_subscriptions(&values(subscriptions), &exclude);
            inventory.add_scripts(&values(scripts)).unwrap();
            inventory
        };
        let source = inventory([
            "a.b|1|2|7|g|shared/x|5|6|7|s|",
            "g|1|\\Seen \\Recent zz|u|s|1|||",
            "a.b|shared/x|",
            "main|ACTIVE|",
        ]);
        let same = [
            "a/b|1|2|7|g|Junk|0|1|9|j|",
            "g|1|zz \\Seen|u|",
            "a/b|Junk|",
            "main|ACTIVE|",
        ];
        assert_eq!(inventory(same).differences(&source), [""; 0]);
        for (part, text, expected) in [
            (0, "a/b|1|2|8|g|", "folder a.b: UIDVALIDITY is 8, not 7"),
            (
                1,
                "g|1|zz|u|",
                "folder a.b: UID 1 is missing, or has other flags or another UIDL",
            ),
            (
                1,
                "g|1|zz \\Seen||",
                "folder a.b: UID 1 is missing, or has other flags or another UIDL",
            ),
            (2, "", "folder a.b: it is not subscribed"),
            (
                3,
                "main||",
                "Sieve script main: it is missing, or its activation differs",
            ),
        ] {
            let mut copy = same;
            copy[part] = text;
            assert_eq!(inventory(copy).differences(&source), [expected]);
        }
        let without_folder = inventory(["", "", same[2], same[3]]);
        assert_eq!(
            without_folder.differences(&source),
            ["folder a.b: it is missing"]
        );
        let with_junk = inventory([
            "a/b|1|2|7|g|Junk|1|2|9|j|",
            "g|1|zz \\Seen|u|j|1|||",
            same[2],
            same[3],
        ]);
        assert_eq!(
            with_junk.differences(&source),
            ["folder Junk: only the copy has it"]
        );
    }

    fn folders(text: &str) -> MailInventory {
        MailInventory::of_folders(&values(text), &["Virtual/*".to_owned()]).unwrap()
    }

    #[test]
    fn a_list_without_inbox_cannot_be_true_and_equals_nothing() {
        for text in ["", "INBOX.Sent|0|1|7|s|"] {
            let inventory = folders(text);
            assert_eq!(inventory.check_inbox(), Err(InventoryError::NoInbox));
            assert!(!inventory.is_same_account(&inventory));
            assert_eq!(
                inventory.differences(&inventory),
                ["folder INBOX: the source does not list it"]
            );
        }
        let excluded = MailInventory::of_folders(&values("INBOX|1|2|7|i|"), &["IN*".to_owned()]);
        assert_eq!(
            excluded.unwrap().check_inbox(),
            Err(InventoryError::NoInbox)
        );
    }

    #[test]
    fn a_second_name_of_the_inbox_counts_once() {
        for text in ["Mail|1|2|7|i|INBOX|1|2|7|i|", "INBOX|1|2|7|i|Mail|1|2|7|i|"] {
            let inventory = with_origins(text, "i|1|a|10|i|1|a|10|");
            assert_eq!(
                (inventory.check_inbox(), inventory.message_count()),
                (Ok(()), 1)
            );
        }
    }

    #[test]
    fn messages_must_fit_the_folders() {
        let incomplete = |shown| InventoryError::Incomplete {
            folder: "INBOX".to_owned(),
            shown,
            count: 2,
        };
        for (messages, expected) in [
            ("i|1|a|10|i|2|b|10|", Ok(())),
            ("i|1|a|10|i|2|b|10|i|3|c|10|v|1|a|10|", Ok(())),
            ("", Err(incomplete(0))),
            ("i|1|a|10|", Err(incomplete(1))),
            (
                "i|1|a|10|i|2|b|10|x|1|c|10|",
                Err(InventoryError::UnknownFolder("x".to_owned())),
            ),
            (
                "i|1|a|10|i|2|b|10|i|2|c|10|",
                Err(InventoryError::SharedGuid("INBOX".to_owned())),
            ),
        ] {
            let listed = || folders("INBOX|2|3|7|i|Virtual/All|2|3|7|v|");
            assert_eq!(
                listed().add_origins(&values(messages)),
                expected,
                "{messages}"
            );
            assert_eq!(
                listed().add_states(&values(messages)),
                expected,
                "{messages}"
            );
        }
    }

    #[test]
    fn a_folder_that_only_an_alias_shows_is_unlisted() {
        let inventory = folders("INBOX|0|1|7|i|Sent|0|1|7|s|Virtual/All|0|1|7|v|");
        let check = |text| inventory.check_listed(&values(text));
        assert_eq!(check("INBOX.Sent|0|1|7|s|INBOX.All|0|1|7|v|"), Ok(()));
        assert_eq!(
            check("INBOX.Work|1|2|7|w|"),
            Err(InventoryError::Unlisted("INBOX.Work".to_owned()))
        );
    }

    #[test]
    fn only_a_folder_that_the_source_had_all_the_time_is_left_behind() {
        let before =
            folders("INBOX|0|1|7|i|Archive/2020|2|3|7|a|Deleted|1|2|7|d|Virtual/All|2|3|7|v|");
        let after =
            folders("INBOX|0|1|7|i|Archive/2020|2|3|7|a|Created|1|2|7|c|Virtual/All|2|3|7|v|");
        let left_behind = |copy| folders(copy).left_behind(&before, &after);
        assert_eq!(
            left_behind("INBOX|0|1|7|i|"),
            ["folder Archive/2020: 2 messages"]
        );
        assert_eq!(left_behind("INBOX|0|1|7|i|Archive/2020|2|3|7|a|"), [""; 0]);
    }

    #[test]
    fn an_answer_that_is_cut_is_rejected() {
        let cut = MailInventory::of_folders(&values("INBOX|1|4|"), &[]);
        assert_eq!(cut, Err(DoveadmError::Garbled));
    }

    #[test]
    fn a_star_stands_for_any_characters() {
        let fitting = ["abc", "*", "a*", "*c", "a*b*c", "a**c"];
        assert!(fitting.iter().all(|pattern| fits("abc", pattern)));
        assert!(
            !["ab", "b*", "a*x*c", "abc*c"]
                .iter()
                .any(|pattern| fits("abc", pattern))
        );
    }
}
