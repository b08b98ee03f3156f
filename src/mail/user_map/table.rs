//! The entries of a map file in memory. An entry takes its name and nine bytes.

use std::borrow::Cow;

use homing_wire::home::{GROUPS, MapLine};
use siphasher::sip::SipHasher13;

use super::{EVERYBODY, KnownTags, LineFault, MapFault, REQUIRE_RECORDS, domain, written};
use crate::export::BareNames;
use crate::growth::{grown_size, reserve_sparingly};
use crate::name::{Rules, home_key};
use crate::text::shown;

/// The bytes before the name of an entry: its length, and the number of its tag.
const HEAD: usize = 3;

/// A map file. Names are compared in full.
#[derive(Debug, Default)]
pub struct MapTable {
    /// One entry behind the other, in the order of the file.
    entries: Vec<u8>,
    /// Open addressing: the offset of an entry plus one, or 0. A third stays free, so that a search ends soon.
    slots: Vec<u32>,
    pub(super) tags: Vec<MapTag>,
    /// The last line, and the number of its tag, if it has no line end.
    pub(super) unended: Option<(u32, u16)>,
    rules: Rules,
    seed: u64,
    names: usize,
    /// The digest of each group of entries.
    sums: Vec<u64>,
    digest: u64,
    pub(super) requires_records: bool,
    pub(super) bare_names: BareNames,
}

#[derive(Debug)]
pub(super) struct MapTag {
    /// The tag's name: in lower case, until [`MapTable::bind_tags`].
    name: Box<[u8]>,
    hash: u64,
    first_line: u32,
}

impl MapTag {
    pub(super) fn new(name: &[u8], first_line: u32) -> MapTag {
        MapTag {
            name: name.into(),
            hash: hash(name),
            first_line,
        }
    }
}

/// A mailbox, `@DOMAIN` or `*`, as the table has it. Like an alias it matches in any letter case, also outside ASCII.
pub(super) fn key(rules: &Rules, name: &[u8]) -> Vec<u8> {
    if name == EVERYBODY {
        return name.to_vec();
    }
    let mailbox = rules.mailbox(name);
    match home_key(&mailbox) {
        Cow::Borrowed(_) => mailbox.into_bytes(),
        Cow::Owned(key) => key,
    }
}

/// The group in which maps compare the line of this key. Domains and `*` stand for many users, so they share no group
/// with mailboxes. Proxies of all versions must agree on it.
fn group_of(key: &[u8], hash: u64) -> usize {
    const DOMAIN_GROUPS: usize = 128;
    const MAILBOX_GROUPS: usize = GROUPS - 1 - DOMAIN_GROUPS;
    match key {
        EVERYBODY => GROUPS - 1,
        [b'@', ..] => MAILBOX_GROUPS + (hash % DOMAIN_GROUPS as u64) as usize,
        _ => (hash % MAILBOX_GROUPS as u64) as usize,
    }
}

/// Proxies of all versions compare digests: neither this nor [`mix`] may change.
fn hash(text: &[u8]) -> u64 {
    SipHasher13::new().hash(text)
}

/// A bijection after which a sum depends on which name has which tag.
fn mix(value: u64) -> u64 {
    const ODD: u64 = 0x9e37_79b9_7f4a_7c15;
    let value = (value ^ value >> 32).wrapping_mul(ODD);
    (value ^ value >> 29).wrapping_mul(ODD)
}

fn slots_for(entries: usize) -> usize {
    entries + entries / 2 + 1
}

impl MapTable {
    pub(super) fn new(rules: Rules, seed: u64) -> MapTable {
        MapTable {
            rules,
            seed,
            ..MapTable::default()
        }
    }

    /// The home of a user: by its own line, else by that of its domain, else by `*`.
    ///
    /// `mailbox` need not be in its one form: Dovecot's auth has rules of its own.
    pub fn tag_of(&self, mailbox: &[u8]) -> Option<&[u8]> {
        Some(self.home_of(mailbox)?.1)
    }

    /// The home of a user, with the kind of the line that gives it.
    pub fn home_of(&self, mailbox: &[u8]) -> Option<(MapLine, &[u8])> {
        let line = |kind, name: &[u8]| Some((kind, self.find(name)?));
        line(MapLine::Mailbox, mailbox).or_else(|| {
            let key = key(&self.rules, mailbox);
            let own = if key == mailbox {
                None
            } else {
                line(MapLine::Mailbox, &key)
            };
            own.or_else(|| line(MapLine::Domain, domain(&key)?))
                .or_else(|| line(MapLine::Everybody, EVERYBODY))
        })
    }

    /// The tag in the line of this very key, which other rules may have made.
    pub(super) fn line_of(&self, name: &[u8]) -> Option<&[u8]> {
        self.find(name)
            .or_else(|| self.find(&key(&self.rules, name)))
    }

    /// How many different mailboxes, domains and `*` it has.
    pub fn names(&self) -> usize {
        self.names
    }

    /// A digest that is the same for all files with the same entries, whatever their form and order, on any machine.
    /// Never 0 or 1.
    pub fn digest(&self) -> u64 {
        let of_requirement = match self.requires_records {
            true => hash(REQUIRE_RECORDS.as_bytes()),
            false => 0,
        };
        self.digest.wrapping_add(of_requirement).max(2)
    }

    /// Whether the map has the line [`REQUIRE_RECORDS`].
    pub fn requires_records(&self) -> bool {
        self.requires_records
    }

    /// The key under which this map, and the home records, have a mailbox.
    pub fn key(&self, mailbox: &[u8]) -> Vec<u8> {
        key(&self.rules, mailbox)
    }

    /// The digest of each of the [`GROUPS`].
    pub fn sums(&self) -> &[u64] {
        &self.sums
    }

    /// The groups in which another map must have the same lines to give a mailbox the same home.
    pub fn groups_of(&self, mailbox: &[u8]) -> Vec<usize> {
        let key = self.key(mailbox);
        let mut groups = Vec::new();
        for name in [Some(&key[..]), domain(&key), Some(EVERYBODY)]
            .into_iter()
            .flatten()
        {
            groups.push(group_of(name, hash(name)));
            if self.find(name).is_some() {
                break;
            }
        }
        groups
    }

    /// The names that may be domains without their `@`.
    pub fn bare_names(&self) -> &BareNames {
        &self.bare_names
    }

    /// The rules by which the map's names were read.
    pub fn rules(&self) -> &Rules {
        &self.rules
    }

    /// Spells each tag as the backends have it. This is a step of its own, since an upgrade reads the file before it
    /// knows the backends.
    ///
    /// # Errors
    /// The first line with a tag that no backend has, or a last line that may be cut off.
    pub fn bind_tags(&mut self, known: &KnownTags) -> Result<(), MapFault> {
        for tag in &mut self.tags {
            let found = known.find(written(&tag.name));
            tag.name = found
                .map_err(|it| MapFault::Line(tag.first_line, it.into()))?
                .into();
        }
        let Some((line, number)) = self.unended else {
            return Ok(());
        };
        let last = written(self.tag(number));
        let is_longer =
            |it: &&[u8]| it.len() > last.len() && it[..last.len()].eq_ignore_ascii_case(last);
        match known.iter().find(is_longer) {
            Some(longer) => Err(MapFault::Line(
                line,
                LineFault::MayBeCut(shown(last), shown(longer)),
            )),
            None => Ok(()),
        }
    }

    /// Each key once, with its tag, in no order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let used = self.slots.iter().filter(|&&slot| slot > 0);
        let entries = used.map(|&slot| self.entry(slot as usize - 1));
        entries.map(|(name, tag)| (name, self.tag(tag)))
    }

    pub(super) fn append(&mut self, name: &[u8], tag: u16) -> Result<(), LineFault> {
        let length = u8::try_from(name.len()).map_err(|_| LineFault::TooLong)?;
        if self.entries.len() >= u32::MAX as usize {
            return Err(LineFault::TooManyNames);
        }
        let [low, high] = tag.to_le_bytes();
        reserve_sparingly(&mut self.entries, HEAD + name.len());
        self.entries.extend_from_slice(&[length, low, high]);
        self.entries.extend_from_slice(name);
        Ok(())
    }

    /// The bytes of the entries after their next growth, and of the slots for `count` of them.
    pub(super) fn memory(&self, count: usize) -> usize {
        grown_size(&self.entries) + slots_for(count) * size_of::<u32>()
    }

    /// Makes the slots, once and in their final size. `lines` has the line of each entry.
    pub(super) fn index(&mut self, lines: &[u32]) -> Result<(), MapFault> {
        self.entries.shrink_to_fit();
        self.slots = vec![0; slots_for(lines.len())];
        self.sums = vec![0; GROUPS];
        let mut offset = 0;
        for &line in lines {
            let (name, tag) = self.entry(offset);
            let (next, hash) = (offset + HEAD + name.len(), hash(name));
            let (slot, group) = (self.slot(name, hash), group_of(name, hash));
            match (self.slots[slot] as usize).checked_sub(1) {
                Some(earlier) if self.entry(earlier).1 == tag => {}
                Some(earlier) => {
                    return Err(MapFault::Line(line, self.conflict(earlier, tag, lines)));
                }
                None => {
                    self.slots[slot] = offset as u32 + 1;
                    self.names += 1;
                    let entry = mix(hash ^ self.tags[usize::from(tag)].hash.rotate_left(1));
                    self.digest = self.digest.wrapping_add(entry);
                    self.sums[group] = self.sums[group].wrapping_add(entry);
                }
            }
            offset = next;
        }
        Ok(())
    }

    fn conflict(&self, earlier: usize, tag: u16, lines: &[u32]) -> LineFault {
        let next = |&at: &usize| Some(at + HEAD + self.entry(at).0.len());
        let before = std::iter::successors(Some(0), next).take_while(|&at| at < earlier);
        let (name, earlier_tag) = self.entry(earlier);
        LineFault::Conflict {
            name: shown(name),
            tag: shown(self.tag(tag)),
            earlier: lines[before.count()],
            earlier_tag: shown(self.tag(earlier_tag)),
        }
    }

    fn find(&self, name: &[u8]) -> Option<&[u8]> {
        let slot = *self.slots.get(self.slot(name, hash(name)))?;
        Some(self.tag(self.entry((slot as usize).checked_sub(1)?).1))
    }

    /// The slot that has this name, or the free one where it belongs.
    fn slot(&self, name: &[u8], hash: u64) -> usize {
        let count = self.slots.len();
        let mut at = ((u128::from(mix(hash ^ self.seed)) * count as u128) >> 64) as usize;
        while let Some(&slot @ 1..) = self.slots.get(at) {
            if self.entry(slot as usize - 1).0 == name {
                break;
            }
            at = if at + 1 == count { 0 } else { at + 1 };
        }
        at
    }

    fn entry(&self, offset: usize) -> (&[u8], u16) {
        let entry = &self.entries[offset..];
        let name = &entry[HEAD..HEAD + usize::from(entry[0])];
        (name, u16::from_le_bytes([entry[1], entry[2]]))
    }

    fn tag(&self, number: u16) -> &[u8] {
        &self.tags[usize::from(number)].name
    }
}
