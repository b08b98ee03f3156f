//! Which side of a pair its storage is promoted at, as the record of the tag says (docs/guides/pairs.md, DRBD and ZFS).
//!
//! Without a record the primary is promoted. A tag with a `promote_command` lets nobody in while the record does not
//! fit the side that is to serve. So no order of the two records, and no lost one, opens it too early.

use crate::records::{RecordKind, Records};
use homing_wire::record_text::Promotion;

impl Records {
    /// The state of a tag's storage.
    pub fn promotion(&self, tag: &[u8]) -> Promotion<'_> {
        let record = self.get(RecordKind::Promotion, tag);
        record.map_or(Promotion::Primary, |record| Promotion::parse(&record.text))
    }

    /// Whether the side of a tag that is to serve is promoted.
    pub fn is_promoted(&self, tag: &[u8]) -> bool {
        let wanted = match self.get(RecordKind::Failover, tag) {
            Some(_) => Promotion::Standby,
            None => Promotion::Primary,
        };
        self.promotion(tag) == wanted
    }
}
