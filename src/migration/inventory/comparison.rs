//! How the folders and messages of a copy differ from the original, and which mail only the copy has ever had.

use std::collections::{BTreeMap, BTreeSet};

use homing_wire::copy::DifferenceKind;
use homing_wire::words::{counted, first_few};

use super::{Folder, FolderId, INBOX, MailInventory, Message, Naming};

/// Something that clients would find changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// The word for `--accept`.
    pub kind: DifferenceKind,
    /// What differs, for the operator.
    pub text: String,
    /// The name of the folder, for the operator. `None`: the difference concerns the whole account.
    pub place: Option<String>,
    /// How many messages differ. Anything else counts as one.
    pub count: usize,
    /// The folder, if a mirror of it alone may help.
    pub folder: Option<FolderId>,
    /// The folder of the copy, in UTF-8, if it must be emptied first. dsync corrects only flags of a message.
    pub damaged: Option<String>,
    /// The copy has none of the folder's messages.
    pub lacks_whole_folder: bool,
}

impl Difference {
    /// One difference that concerns no folder.
    pub fn new(kind: DifferenceKind, text: String) -> Difference {
        Difference {
            kind,
            text,
            place: None,
            count: 1,
            folder: None,
            damaged: None,
            lacks_whole_folder: false,
        }
    }

    fn of_messages(kind: DifferenceKind, count: usize, text: String) -> Difference {
        Difference {
            count: count.max(1),
            ..Difference::new(kind, text)
        }
    }

    /// Adds the folder in which the difference was found.
    fn within(self, inventory: &MailInventory, folder: &Folder) -> Difference {
        Difference {
            text: about(inventory, folder, &self.text),
            place: Some(inventory.naming.shown(&folder.name)),
            folder: folder.id(),
            ..self
        }
    }
}

/// What shows that mail at the copy has once been the user's.
#[derive(Clone, Copy, Debug, Default)]
pub struct History<'a> {
    /// When a migration took the user away from the backend of the copy, in seconds since 1970.
    pub left: Option<u64>,
    /// The original before the mirror that has just ended.
    pub before_mirror: Option<&'a MailInventory>,
    /// The folders of the copy at a time when it had no foreign mail.
    pub checked_copy: Option<&'a MailInventory>,
    /// The two servers may give one message different sizes.
    pub sizes_may_differ: bool,
}

impl<'a> History<'a> {
    /// The history of a copy that had no foreign mail, and has just mirrored this original.
    pub fn after_mirror_of(original: &'a MailInventory) -> History<'a> {
        History {
            before_mirror: Some(original),
            sizes_may_differ: true,
            ..History::default()
        }
    }
}

/// Two inventories whose folders are paired.
#[derive(Debug)]
pub struct Comparison<'a> {
    pub(super) original: &'a MailInventory,
    pub(super) copy: &'a MailInventory,
    /// Each original with its copy.
    pub(super) pairs: Vec<(&'a Folder, &'a Folder)>,
    missing: Vec<&'a Folder>,
    surplus: Vec<&'a Folder>,
}

/// A field of a message, and its words.
struct Field {
    kind: DifferenceKind,
    words: &'static str,
    value: fn(&Message) -> u64,
}

const FIELDS: [Field; 4] = [
    Field {
        kind: DifferenceKind::Sizes,
        words: "another size",
        value: |message| message.size,
    },
    Field {
        kind: DifferenceKind::Dates,
        words: "another arrival date",
        value: |message| message.arrived.cast_unsigned(),
    },
    Field {
        kind: DifferenceKind::Flags,
        words: "other flags",
        value: |message| message.flags,
    },
    Field {
        kind: DifferenceKind::Uidls,
        words: "another UIDL",
        value: |message| message.uidl,
    },
];

impl<'a> Comparison<'a> {
    /// Pairs the folders, by the strongest evidence first. dsync keeps GUIDs and whole names, and imapc keeps UIDVALIDITY
    /// and the names below the prefix.
    pub fn new(original: &'a MailInventory, copy: &'a MailInventory) -> Comparison<'a> {
        let mut all = Comparison {
            original,
            copy,
            pairs: Vec::new(),
            missing: original.folders.iter().collect(),
            surplus: copy.folders.iter().collect(),
        };
        let ways = [Naming::relative_levels, Naming::levels];
        all.pair_by(|_, folder| (folder.name == INBOX).then_some(()));
        all.pair_by(|_, folder| folder.own_guid().map(str::to_owned));
        for levels in ways {
            all.pair_by(|naming, folder| Some((levels(naming, &folder.name), folder.uid_validity)));
        }
        for levels in ways {
            all.pair_by(|naming, folder| Some(levels(naming, &folder.name)));
        }
        // A folder that was renamed.
        all.pair_by(|_, folder| {
            (folder.guid.is_none() && !folder.is_empty()).then_some(folder.uid_validity)
        });
        all
    }

    fn pair_by<K: Ord>(&mut self, key: impl Fn(&Naming, &Folder) -> Option<K>) {
        let mut copies: BTreeMap<Option<K>, Vec<&Folder>> = BTreeMap::new();
        for folder in self.surplus.drain(..) {
            let same = copies.entry(key(&self.copy.naming, folder)).or_default();
            same.push(folder);
        }
        self.missing.retain(|original| {
            let key = key(&self.original.naming, original);
            let copy = key.and_then(|key| copies.get_mut(&Some(key))?.pop());
            self.pairs.extend(copy.map(|copy| (*original, copy)));
            copy.is_none()
        });
        self.surplus.extend(copies.into_values().flatten());
    }

    /// The inventory of the copy.
    pub fn copy(&self) -> &'a MailInventory {
        self.copy
    }

    /// The folder that was copied from the original with this name.
    pub fn mirror_of(&self, name: &str) -> Option<&'a Folder> {
        let (original, copy) = self
            .pairs
            .iter()
            .find(|(original, _)| original.name == name)?;
        copy.mirrors(original).then_some(*copy)
    }

    /// The originals without a copy.
    pub fn missing(&self) -> &[&'a Folder] {
        &self.missing
    }

    /// The folders that only the copy has.
    pub fn surplus(&self) -> &[&'a Folder] {
        &self.surplus
    }

    /// The originals whose copy is missing, or has other counters. The inventories need no messages.
    pub fn outdated(&self) -> impl Iterator<Item = &'a Folder> {
        let others = (self.pairs.iter()).filter(|(original, copy)| {
            !copy.mirrors(original)
                || copy.count != original.count
                || copy.uid_next != original.uid_next
        });
        let others = others.map(|(original, _)| *original);
        others.chain(self.missing.iter().copied())
    }

    /// Whether both have an INBOX, and one was copied from the other.
    fn is_same_account(&self) -> bool {
        let inboxes = self.original.inbox().ok().zip(self.copy.inbox().ok());
        inboxes.is_some_and(|(original, copy)| copy.mirrors(original))
    }

    /// Names each folder of the copy with messages that the original never had. Both need their origins.
    ///
    /// A message counts as deleted at the source if its UID is used up there. One in a folder that the source lacks
    /// counts so only by the `history`.
    pub fn foreign_mail(&self, history: History<'_>) -> Vec<String> {
        let left = history.left.filter(|_| self.is_same_account());
        let identity = |message: &Message| {
            let size = (!history.sizes_may_differ).then_some(message.size);
            (message.identity, size)
        };
        let sources = history.before_mirror.into_iter().chain([self.original]);
        let messages = sources
            .flat_map(|source| &source.folders)
            .flat_map(|folder| folder.messages.values());
        let known = BTreeSet::from_iter(messages.map(identity));
        let of_folder = |(original, copy): (Option<&Folder>, &Folder)| {
            let original = original.filter(|original| copy.mirrors(original));
            let mut checked = history
                .checked_copy
                .iter()
                .flat_map(|checked| &checked.folders);
            let checked_below = checked
                .find(|earlier| earlier.mirrors(copy))
                .and_then(|earlier| earlier.uid_next);
            let is_foreign = |(uid, message): &(&u64, &Message)| match original {
                _ if known.contains(&identity(message)) || Some(**uid) < checked_below => false,
                Some(original) => !original.has_expunged(**uid),
                None => left.is_none_or(|left| message.saved > left),
            };
            let count = copy.messages.iter().filter(is_foreign).count();
            (count > 0).then(|| about(self.copy, copy, &counted(count, "message")))
        };
        let paired = (self.pairs.iter()).map(|(original, copy)| (Some(*original), *copy));
        let alone = self.surplus.iter().map(|copy| (None, *copy));
        paired.chain(alone).filter_map(of_folder).collect()
    }

    /// All that clients would find changed in folders and messages. Both inventories need their states.
    ///
    /// Folders that only the copy has, and that never had mail, do not count: a backend may create them by itself.
    /// An original without an INBOX equals nothing.
    pub fn differences(&self) -> Vec<Difference> {
        use DifferenceKind::{Folders, Messages};
        let mut all = Vec::new();
        if self.original.inbox().is_err() {
            let text = "folder INBOX: the source does not list it";
            all.push(Difference::new(Messages, text.to_owned()));
        }
        let unpaired = |inventory, folder: &Folder, what: &str| {
            let kind = if folder.is_empty() { Folders } else { Messages };
            Difference::of_messages(kind, folder.count, what.to_owned()).within(inventory, folder)
        };
        for folder in &self.missing {
            all.push(Difference {
                lacks_whole_folder: !folder.is_empty(),
                ..unpaired(self.original, folder, "it is missing")
            });
        }
        for folder in self.surplus.iter().filter(|folder| !folder.is_unused()) {
            all.push(unpaired(self.copy, folder, "only the copy has it"));
        }
        for (original, copy) in &self.pairs {
            let mut found = copy.differences(original);
            if !self.are_same_name(&original.name, &copy.name) {
                let name = self.copy.naming.shown(&copy.name);
                found.push(Difference::new(Folders, format!("its name is {name}")));
            }
            all.extend(
                found
                    .into_iter()
                    .map(|found| self.of_pair(original, copy, found)),
            );
        }
        all
    }

    /// The sizes, dates and stored UIDLs that differ in messages which both sides have. No client can change these, so
    /// the user may work meanwhile. Both inventories need their states.
    pub fn altered_messages(&self) -> Vec<Difference> {
        let mut all = Vec::new();
        for (original, copy) in self
            .pairs
            .iter()
            .filter(|(original, copy)| copy.mirrors(original))
        {
            let fields = FIELDS.iter().filter(|field| is_immutable(field.kind));
            let found = fields.filter_map(|field| copy.changed_by_uid(original, field));
            all.extend(found.map(|found| self.of_pair(original, copy, found)));
        }
        all
    }

    fn of_pair(&self, original: &Folder, copy: &Folder, found: Difference) -> Difference {
        Difference {
            damaged: is_immutable(found.kind).then(|| self.copy.naming.decoded(&copy.name)),
            ..found.within(self.original, original)
        }
    }

    fn are_same_name(&self, original: &str, copy: &str) -> bool {
        [Naming::relative_levels, Naming::levels]
            .iter()
            .any(|levels| {
                levels(&self.original.naming, original) == levels(&self.copy.naming, copy)
            })
    }
}

/// Whether this is fixed when a message is saved.
fn is_immutable(kind: DifferenceKind) -> bool {
    matches!(
        kind,
        DifferenceKind::Sizes | DifferenceKind::Dates | DifferenceKind::Uidls
    )
}

fn about(inventory: &MailInventory, folder: &Folder, what: &str) -> String {
    format!("folder {}: {what}", inventory.naming.shown(&folder.name))
}

impl Folder {
    /// Whether this folder is a copy of `original`. The GUID counts where the original has one of its own.
    pub fn mirrors(&self, original: &Folder) -> bool {
        (original.own_guid().is_none() || self.guid == original.guid)
            && self.uid_validity == original.uid_validity
    }

    /// Whether the folder has never had a message.
    pub fn is_unused(&self) -> bool {
        self.is_empty() && self.uid_next.is_none_or(|next| next == 1)
    }

    /// Whether the folder has expunged this UID. Without a UIDNEXT only a higher UID shows that.
    fn has_expunged(&self, uid: u64) -> bool {
        let highest = self.messages.keys().next_back().copied();
        uid < self.uid_next.or(highest).unwrap_or(0) && !self.messages.contains_key(&uid)
    }

    /// The differences from `original`, at most one of each kind.
    fn differences(&self, original: &Folder) -> Vec<Difference> {
        let mut all = Vec::new();
        let renumbering = self.renumbering(original);
        let is_renumbered = renumbering.is_some();
        let is = self.messages.len();
        let was = original.messages.len();
        all.extend(
            renumbering.map(|what| Difference::of_messages(DifferenceKind::Uids, was, what)),
        );
        if is != was {
            let what = format!("the number of messages is {is}, not {was}");
            all.push(Difference {
                lacks_whole_folder: is == 0,
                ..Difference::of_messages(DifferenceKind::Messages, is.abs_diff(was), what)
            });
        }
        for field in &FIELDS {
            if !is_renumbered {
                all.extend(self.changed_by_uid(original, field));
            } else if is == was {
                all.extend(self.changed_by_value(original, field));
            }
        }
        all
    }

    /// Why a client's cache of the original would not fit this copy. A folder that never had mail has no cache.
    fn renumbering(&self, original: &Folder) -> Option<String> {
        let is = self.uid_validity;
        let was = original.uid_validity;
        if is != was && !original.is_unused() {
            return Some(format!("UIDVALIDITY is {is}, not {was}"));
        }
        if self.messages.len() != original.messages.len() {
            return None;
        }
        if let Some(uid) = (original.messages.keys()).find(|uid| !self.messages.contains_key(uid)) {
            return Some(format!("UID {uid} is missing"));
        }
        let (is, was) = self.uid_next.zip(original.uid_next)?;
        (is < was).then(|| format!("UIDNEXT is {is}, not {was}"))
    }

    /// Names the messages that both folders have, and in which this field differs.
    fn changed_by_uid(&self, original: &Folder, field: &Field) -> Option<Difference> {
        let is_changed = |(uid, message): &(&u64, &Message)| {
            // Only POP3 shows a UIDL that the source derives.
            let is_unknown = field.kind == DifferenceKind::Uidls && message.uidl == 0;
            let copy = self.messages.get(uid).filter(|_| !is_unknown);
            copy.is_some_and(|copy| (field.value)(copy) != (field.value)(message))
        };
        let uids = Vec::from_iter(
            original
                .messages
                .iter()
                .filter(is_changed)
                .map(|(uid, _)| uid),
        );
        let text = match uids[..] {
            [] => return None,
            [uid] => format!("UID {uid} has {}", field.words),
            _ => format!("UIDs {} have {}", first_few(&uids, ", "), field.words),
        };
        Some(Difference::of_messages(field.kind, uids.len(), text))
    }

    /// Counts the messages of `original` whose value has no counterpart here, under whatever UID.
    fn changed_by_value(&self, original: &Folder, field: &Field) -> Option<Difference> {
        let mut unmatched: BTreeMap<u64, usize> = BTreeMap::new();
        for value in original.messages.values().map(field.value) {
            *unmatched.entry(value).or_default() += 1;
        }
        for value in self.messages.values().map(field.value) {
            unmatched
                .entry(value)
                .and_modify(|count| *count = count.saturating_sub(1));
        }
        let count: usize = unmatched.values().sum();
        let text = match count {
            0 => return None,
            1 => format!("a message has {}", field.words),
            _ => format!("{count} messages have {}", field.words),
        };
        Some(Difference::of_messages(field.kind, count, text))
    }
}
