//! Which side of a pair its storage is promoted at, as the record of the tag says (docs/rules/pairs.md, DRBD and ZFS).
//!
//! Without a record the primary is promoted. A tag with a `promote_command` lets nobody in while the record does not
//! fit the side that is to serve. So no order of the two records, and no lost one, opens it too early.

use crate::records::{RecordKind, Records};
use homing_wire::ring::MemberId;

const PROMOTED: &str = "the standby is promoted";
const RUNNING: &str = "running at ";
const FAILED: &str = "failed: ";

/// The state of a tag's storage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Promotion<'a> {
    /// The command has succeeded for the primary, or has never run.
    Primary,
    /// The promote command has succeeded for the standby.
    Standby,
    /// This proxy runs the promote command, or is about to.
    Running(&'a str),
    /// The promote command has failed with this message. Neither side is known to be promoted.
    Failed(&'a str),
}

impl<'a> Promotion<'a> {
    /// What the records say of a tag.
    pub fn of(tag: &[u8], records: &'a Records) -> Promotion<'a> {
        let Some(record) = records.get(RecordKind::Promotion, tag) else {
            return Promotion::Primary;
        };
        match (&*record.text, record.text.strip_prefix(RUNNING)) {
            (PROMOTED, _) => Promotion::Standby,
            (_, Some(proxy)) => Promotion::Running(proxy),
            (text, None) => Promotion::Failed(text.strip_prefix(FAILED).unwrap_or(text)),
        }
    }

    /// Whether the side that is to serve is promoted.
    pub fn is_complete(tag: &[u8], records: &Records) -> bool {
        let wanted = match records.get(RecordKind::Failover, tag) {
            Some(_) => Promotion::Standby,
            None => Promotion::Primary,
        };
        Promotion::of(tag, records) == wanted
    }

    /// The text of its record. `None`: there is no record.
    pub fn text(self) -> Option<String> {
        match self {
            Promotion::Primary => None,
            Promotion::Standby => Some(PROMOTED.to_owned()),
            Promotion::Running(proxy) => Some(format!("{RUNNING}{proxy}")),
            Promotion::Failed(why) => Some(format!("{FAILED}{why}")),
        }
    }
}

/// A proxy in [`Promotion::Running`].
pub fn proxy_text(proxy: MemberId) -> String {
    proxy.released_form().to_string()
}
