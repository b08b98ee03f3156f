//! Finds the records of a mailbox that were made under other rules for names.
//!
//! A record has the name that the rules made at its time. Rules cannot be applied backwards, so this index applies the
//! present ones to the name of each record, and to the names that led to it by the [`DomainHistory`]. It is empty unless
//! the rules have changed.

use std::sync::Arc;

use rpds::RedBlackTreeMapSync;

use super::UserMap;
use homing_core::Wall;
use homing_core::home_records::HomeRecords;
use homing_core::records::{Record, RecordKind, Records};
use homing_core::renamed::{FormerRecord, RenamedMailbox};
use homing_mail::name::{DomainHistory, Rules, home_key, other_spellings};

/// Names of records, by the [`home_key`] of the mailbox to which they lead now. A clone costs the same at any size.
#[derive(Clone, Default)]
struct NameIndex(RedBlackTreeMapSync<Box<[u8]>, Vec<Box<[u8]>>>);

impl NameIndex {
    fn enter(&mut self, name: &[u8], keys: Vec<Box<[u8]>>) {
        for key in keys {
            if self.get(&key).all(|known| known != name) {
                let names = self.get(&key).chain([name]).map(Box::from).collect();
                self.0.insert_mut(key, names);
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
    history: Arc<DomainHistory>,
    records: Records,
    home_records: Arc<HomeRecords>,
    /// Both keep the names of records that were lifted since.
    suspended: NameIndex,
    homes: NameIndex,
}

impl FormerNames {
    /// Reads the name of every record.
    pub fn new(
        rules: Rules,
        history: DomainHistory,
        records: &Records,
        home_records: &Arc<HomeRecords>,
    ) -> FormerNames {
        let mut names = FormerNames {
            rules: Arc::new(rules),
            history: Arc::new(history),
            ..FormerNames::default()
        };
        names.follow(records, home_records);
        names
    }

    /// The rules for names that are in force.
    pub fn rules(&self) -> &Rules {
        &self.rules
    }

    /// The domains of these rules, and of earlier ones.
    pub fn history(&self) -> &DomainHistory {
        &self.history
    }

    /// The keys of the other mailboxes that a record may be meant for. `since`: when it was made; `None` leaves ended
    /// rules out. An alias may name any spelling of a domain.
    fn new_keys(&self, name: &[u8], since: Option<Wall>) -> Vec<Box<[u8]>> {
        let mut typed = other_spellings(name);
        if let Some(since) = since {
            typed.extend(self.history.names_at(name, since.0));
        }
        let typed = typed.iter().map(Vec::as_slice).chain([name]);
        typed
            .map(|typed| self.rules.mailbox(typed))
            .filter(|mailbox| **mailbox != *name)
            .map(|mailbox| Box::<[u8]>::from(home_key(&mailbox)))
            .filter(|key| **key != *home_key(name))
            .collect()
    }

    /// The index may have been made for an earlier record of that name.
    fn leads_to(&self, key: &[u8], name: &[u8], since: Option<Wall>) -> bool {
        self.new_keys(name, since).iter().any(|new| **new == *key)
    }

    /// Goes on to a later state of the records, and reads only the names that have changed.
    pub(super) fn follow(&mut self, records: &Records, home_records: &Arc<HomeRecords>) {
        for line in records.lines_since(RecordKind::Suspension, self.records.version()) {
            if let Some(record) = records.get(RecordKind::Suspension, &line.key) {
                let keys = self.new_keys(&line.key, Some(record.since));
                self.suspended.enter(&line.key, keys);
            }
        }
        for name in home_records.changed_since(&self.home_records) {
            let since = home_records.get(name).map(|record| record.since);
            let keys = self.new_keys(name, since);
            self.homes.enter(name, keys);
        }
        self.records = records.clone();
        self.home_records = Arc::clone(home_records);
    }

    /// Whether any home record is under a former name, or was.
    pub fn has_homes(&self) -> bool {
        !self.homes.0.is_empty()
    }

    /// The former names under which the mailbox with this key has had home records, and which are no mailboxes of their
    /// own now.
    pub fn of_home<'a>(&'a self, key: &'a [u8]) -> impl Iterator<Item = &'a [u8]> {
        self.homes
            .get(key)
            .filter(|name| self.leads_to(key, name, None))
    }

    /// The suspension of a mailbox under a former name, with that name.
    pub(super) fn suspension<'r>(
        &self,
        mailbox: &[u8],
        records: &'r Records,
    ) -> Option<(&[u8], &'r Record)> {
        let key = home_key(mailbox);
        self.suspended
            .get(&key)
            .filter_map(|name| Some((name, records.get(RecordKind::Suspension, name)?)))
            .find(|(name, record)| self.leads_to(&key, name, Some(record.since)))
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
            .homes
            .get(key)
            .filter_map(|name| Some((name, records.get(name)?)))
            .filter(|(name, record)| self.leads_to(key, name, Some(record.since)))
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
