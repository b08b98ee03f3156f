//! Tags with a standby: which of their backends serve (docs/guides/pairs.md).
//!
//! The settings name the standby. The record of a failover names it again, and counts more. So neither a reload nor a
//! proxy with other settings gives users back to a primary.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::records::{RecordKind, Records};
pub use homing_wire::admin::PairRole;
use homing_wire::identity::BackendId;
use homing_wire::record_text::parse_failover;

/// The `standby` settings, by tag.
pub type Standbys = BTreeMap<Box<[u8]>, Standby>;

/// The settings of one tag with a standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Standby {
    /// The standby.
    pub backend: BackendId,
    /// Only an operator's command makes the tag fail over.
    pub is_manual: bool,
    /// The time limit of the tag's `promote_command`. `None`: it has none.
    pub promote_limit: Option<Duration>,
}

impl From<BackendId> for Standby {
    fn from(backend: BackendId) -> Standby {
        Standby {
            backend,
            is_manual: false,
            promote_limit: None,
        }
    }
}

/// The tags that have a standby or have failed over.
pub type Pairs = BTreeMap<Box<[u8]>, Pair>;

/// A tag that has a standby or has failed over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pair {
    /// The tag's standby. `None`: the record names none, so no backend serves.
    standby: Option<BackendId>,
    has_failed_over: bool,
}

impl Pair {
    /// The role of one of the tag's backends.
    pub fn role(self, backend: BackendId) -> PairRole {
        PairRole::of(self.standby == Some(backend), self.has_failed_over)
    }
}

/// What the settings and the records say together.
pub fn pairs(standbys: &Standbys, records: &Records) -> Pairs {
    let pair = |standby, has_failed_over| Pair {
        standby,
        has_failed_over,
    };
    let configured = standbys.iter();
    let configured =
        configured.map(|(tag, standby)| (tag.clone(), pair(Some(standby.backend), false)));
    let failed_over = records.all(RecordKind::Failover).map(|(tag, record)| {
        let standby = parse_failover(&record.text).map(|(standby, _)| standby);
        (Box::from(tag), pair(standby, true))
    });
    let mut pairs: Pairs = configured.collect();
    pairs.extend(failed_over);
    pairs
}

/// What other proxies are told about the settings; 0: there is no standby.
pub fn digest(standbys: &Standbys) -> u32 {
    let mut crc = crc32fast::Hasher::new();
    for (tag, standby) in standbys {
        crc.update(tag);
        crc.update(format!("\t{}\n", standby.backend.wire_text()).as_bytes());
        if standby.is_manual {
            crc.update(b"manual\n");
        }
        if standby.promote_limit.is_some() {
            crc.update(b"promote\n");
        }
    }
    crc.finalize().max(u32::from(!standbys.is_empty()))
}
