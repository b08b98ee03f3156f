//! Finds the records of a mailbox that were made under other rules for names.
//!
//! A record has the name that the rules made at its time. Rules cannot be applied backwards, so this index applies the
//! present ones to the name of each record. It is empty unless they have changed.

use std::sync::Arc;

use rpds::RedBlackTreeMapSync;

use super::UserMap;
use homing_core::home_records::HomeRecords;
use homing_core::records::{Record, RecordKind, Records};
use homing_core::renamed::{FormerRecord, RenamedMailbox};
use homing_mail::name::{Rules, home_key, other_spellings};

/// Names of records, by the [`home_key`] of the mailbox to which they lead now. A clone costs the same at any size.
#[derive(Clone, Default)]
struct NameIndex(RedBlackTreeMapSync<Box<[u8]>, Vec<Box<[u8]>>>);

impl NameIndex {
    /// Enters the name of a record, if the rules make another mailbox of it. An alias may name any spelling of a domain.
    fn enter(&mut self, name: &[u8], rules: &Rules) {
        let others = other_spellings(name);
        for spelling in others.iter().map(Vec::as_slice).chain([name]) {
            let mailbox = rules.mailbox(spelling);
            if mailbox == spelling {
                continue;
            }
            let key = home_key(&mailbox);
            if key != home_key(name) && self.get(&key).all(|known| known != name) {
                let names = self.get(&key).chain([name]).map(Box::from).collect();
                self.0.insert_mut(key.into(), names);
            }
        }
    }

    fn get(&self, key: &[u8]) -> impl Iterator<Item = &[u8]> + use<'_> {
        self.0.get(key).into_iter().flatten().map(|name| &**name)
    }
}

/// The records of one moment, and their former names under one set of rules.
#[derive(Clone, Default)]
pub struct FormerNames {
    rules: Arc<Rules>,
    records: Records,
    home_records: Arc<HomeRecords>,
    /// Both keep the names of records that were lifted since.
    suspended: NameIndex,
    homes: NameIndex,
}

impl FormerNames {
    /// Reads the name of every record.
    pub fn new(rules: Rules, records: &Records, home_records: &Arc<HomeRecords>) -> FormerNames {
        let mut names = FormerNames {
            rules: Arc::new(rules),
            ..FormerNames::default()
        };
        names.follow(records, home_records);
        names
    }

    pub(super) fn rules(&self) -> &Rules {
        &self.rules
    }

    /// Goes on to a later state of the records, and reads only the names that have changed.
    pub(super) fn follow(&mut self, records: &Records, home_records: &Arc<HomeRecords>) {
        for line in records.lines_since(RecordKind::Suspension, self.records.version()) {
            if line.value.is_some() {
                self.suspended.enter(&line.key, &self.rules);
            }
        }
        for name in home_records.changed_since(&self.home_records) {
            self.homes.enter(name, &self.rules);
        }
        self.records = records.clone();
        self.home_records = Arc::clone(home_records);
    }

    /// Whether any home record is under a former name, or was.
    pub fn has_homes(&self) -> bool {
        !self.homes.0.is_empty()
    }

    /// The former names under which the mailbox with this key has had home records.
    pub fn of_home(&self, key: &[u8]) -> impl Iterator<Item = &[u8]> + use<'_> {
        self.homes.get(key)
    }

    /// The suspension of a mailbox under a former name, with that name.
    pub(super) fn suspension<'r>(
        &self,
        mailbox: &[u8],
        records: &'r Records,
    ) -> Option<(&[u8], &'r Record)> {
        let mut names = self.suspended.get(&home_key(mailbox));
        names.find_map(|name| Some((name, records.get(RecordKind::Suspension, name)?)))
    }

    /// The mailbox, if it is suspended under a former name.
    pub fn suspended(&self, mailbox: &[u8]) -> Option<RenamedMailbox> {
        let (former_name, _) = self.suspension(mailbox, &self.records)?;
        Some(renamed(mailbox, former_name, FormerRecord::Suspension))
    }

    /// All mailboxes that are suspended under a former name.
    pub fn all_suspended(&self) -> impl Iterator<Item = RenamedMailbox> {
        self.suspended
            .0
            .keys()
            .filter_map(|key| self.suspended(key))
    }

    /// The mailbox with this key, if it would not get the home that a former name has in `records`. A later change
    /// under the new name is the operator's decision. `map`: `None` for a socketmap, whose answer may change any time.
    pub(super) fn displaced(
        &self,
        key: &[u8],
        map: Option<&dyn UserMap>,
        records: &HomeRecords,
    ) -> Option<RenamedMailbox> {
        let (former_name, record) = self
            .of_home(key)
            .filter_map(|name| Some((name, records.get(name)?)))
            .max_by_key(|(name, _)| records.stamp(name))?;
        if records.stamp(key) > records.stamp(former_name) {
            return None;
        }
        let home = match records.get(key) {
            Some(own) => Some(own.tag.into()),
            None => map.and_then(|map| map.look_up(key)?.ok()?),
        };
        (home.as_deref() != Some(record.tag)).then(|| {
            let tag = if record.tag.is_empty() {
                b"-"
            } else {
                record.tag
            };
            renamed(key, former_name, FormerRecord::Home(text(tag)))
        })
    }

    /// All mailboxes that would not get the home of a former name. `map`: `None` for a socketmap.
    pub fn all_displaced<'a>(
        &'a self,
        map: Option<&'a dyn UserMap>,
    ) -> impl Iterator<Item = RenamedMailbox> {
        let keys = self.homes.0.keys();
        keys.filter_map(move |key| self.displaced(key, map, &self.home_records))
    }
}

fn renamed(name: &[u8], former_name: &[u8], record: FormerRecord) -> RenamedMailbox {
    RenamedMailbox {
        name: text(name),
        former_name: text(former_name),
        record,
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).replace(char::is_control, "?")
}
