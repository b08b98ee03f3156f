//! Tags with a standby: which of their backends serve (docs/homes.md, pairs with a witness).
//!
//! The settings name the standby. The record of a failover names it again, and counts more. So neither a reload nor a
//! director with other settings gives users back to a primary.

use std::collections::BTreeMap;

use crate::ip_text::{ip_text, parse_lenient};
use crate::records::{RecordKind, Records};
pub use homing_wire::admin::PairRole;
use homing_wire::identity::BackendId;

/// The `standby` settings, by tag.
pub type Standbys = BTreeMap<Box<[u8]>, BackendId>;

/// The tags that have a standby or have failed over.
pub type Pairs = BTreeMap<Box<[u8]>, Pair>;

/// One such tag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pair {
    /// `None`: the record names none, so no backend serves.
    standby: Option<BackendId>,
    has_failed_over: bool,
}

impl Pair {
    /// The role of one of the tag's backends.
    pub fn role(self, backend: BackendId) -> PairRole {
        PairRole::of(self.standby == Some(backend), self.has_failed_over)
    }
}

/// The text of a failover's record. Its first word is the standby.
pub fn failover_text(standby: BackendId) -> String {
    format!("{} took over, all others were down", ip_text(standby))
}

/// What the settings and the records say together.
pub fn pairs(standbys: &Standbys, records: &Records) -> Pairs {
    let pair = |standby, has_failed_over| Pair {
        standby,
        has_failed_over,
    };
    let configured = standbys.iter();
    let configured = configured.map(|(tag, ip)| (tag.clone(), pair(Some(*ip), false)));
    let failed_over = records.all(RecordKind::Failover).map(|(tag, record)| {
        let standby = record.text.split(' ').next().and_then(parse_lenient);
        (Box::from(tag), pair(standby.map(BackendId::new), true))
    });
    let mut pairs: Pairs = configured.collect();
    pairs.extend(failed_over);
    pairs
}

/// What other directors are told about the settings; 0: there is no standby.
pub fn digest(standbys: &Standbys) -> u32 {
    let mut crc = crc32fast::Hasher::new();
    for (tag, ip) in standbys {
        crc.update(tag);
        crc.update(format!("\t{}\n", ip_text(*ip)).as_bytes());
    }
    crc.finalize().max(u32::from(!standbys.is_empty()))
}
