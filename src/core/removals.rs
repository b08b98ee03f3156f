//! Proxies whose removal is a record, and so outranks the settings and the lines of other proxies
//! (docs/protocol/ring-extensions.md, saved removals).
//!
//! The key of a record is the removed proxy, and its text the proxy that took the command, both in their wire forms.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use crate::records::{RecordChange, RecordKind, Records};
use homing_wire::ring::{MemberId, RecordLine};

/// The records of removals that are in force.
#[derive(Clone, Debug, Default)]
pub(crate) struct Removals {
    /// For each removed proxy, the one that has removed it.
    by_member: BTreeMap<MemberId, MemberId>,
    lines: Vec<RecordLine>,
}

impl Removals {
    pub fn of(records: &Records) -> Removals {
        let in_force = records.all(RecordKind::Removal);
        let parsed = in_force.filter_map(|(key, record)| {
            Some((member_in(key)?, member_in(record.text.as_bytes())?))
        });
        let lines = records.lines_since(RecordKind::Removal, 0);
        Removals {
            by_member: parsed.collect(),
            lines: lines.filter(|line| line.value.is_some()).collect(),
        }
    }

    /// The change by which `by` removes `member`. `None` lifts the removal.
    pub fn change(member: MemberId, by: Option<MemberId>) -> RecordChange {
        RecordChange {
            kind: RecordKind::Removal,
            key: member.wire_form().to_string().into_bytes(),
            text: by.map(|by| by.wire_form().to_string()),
        }
    }

    /// The proxy whose removal a line sets or lifts. `None`: it is another kind of record.
    pub fn subject(line: &RecordLine) -> Option<MemberId> {
        member_in(&line.key).filter(|_| line.kind == RecordKind::Removal as u32)
    }

    /// What a removed proxy is told.
    pub fn lines(&self) -> &[RecordLine] {
        &self.lines
    }

    /// The proxy that `member` has removed, and that has removed `member`.
    pub fn rival_of(&self, member: MemberId) -> Option<MemberId> {
        let by = *self.by_member.get(&member)?;
        (self.by_member.get(&by) == Some(&member)).then_some(by)
    }

    /// Who has removed `member`. Of two proxies that have removed each other the lower one stays.
    pub fn remover_of(&self, member: MemberId) -> Option<MemberId> {
        let stays = self.rival_of(member).is_some_and(|rival| member < rival);
        self.by_member.get(&member).copied().filter(|_| !stays)
    }

    /// Whether `member` must stay out of the ring.
    pub fn excludes(&self, member: MemberId) -> bool {
        self.remover_of(member).is_some()
    }

    /// All proxies that must stay out of the ring.
    pub fn excluded(&self) -> BTreeSet<MemberId> {
        let all = self.by_member.keys().copied();
        all.filter(|&member| self.excludes(member)).collect()
    }
}

fn member_in(text: &[u8]) -> Option<MemberId> {
    let address: SocketAddr = str::from_utf8(text).ok()?.parse().ok()?;
    Some(address.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Wall;

    #[test]
    fn the_first_format_of_removals_in_the_file_opens_whole() {
        let file = include_bytes!("../../tests/golden/state/records-1-removals");
        let records = Records::from_file(file).unwrap();
        assert_eq!(records.to_file(), file);
        let [first, second] = [1, 2].map(|host| MemberId::new([10, 0, 0, host].into(), 9090));
        let removals = Removals::of(&records);
        assert_eq!(removals.excluded(), [second].into());
        assert_eq!(removals.remover_of(second), Some(first));
    }

    #[test]
    fn of_two_proxies_that_have_removed_each_other_the_lower_one_stays() {
        let [low, high, third] = [1, 2, 3].map(|host| MemberId::new([10, 0, 0, host].into(), 9090));
        let mut records = Records::default();
        let mut remove = |member, by| {
            let line = records.line_of(&Removals::change(member, by), Wall(100));
            records.take(&line.unwrap());
            Removals::of(&Records::from_file(&records.to_file()).unwrap())
        };
        assert_eq!(remove(low, Some(high)).excluded(), [low].into());
        let mutual = remove(high, Some(low));
        assert_eq!(mutual.excluded(), [high].into());
        assert_eq!(mutual.rival_of(low), Some(high));
        assert_eq!(remove(third, Some(high)).excluded(), [high, third].into());
        assert_eq!(remove(high, None).excluded(), [low, third].into());
    }
}
