//! Digests of what the values of placement rules mean. Other releases compare them, so they must never change.

use std::collections::{BTreeMap, BTreeSet};

use crate::backends::Backends;
use crate::pairs::{self, PairRole, Standbys};
use crate::records::Records;
use crate::user_hash::Template;
use homing_wire::identity::BackendId;
use homing_wire::ring::PlacementRule;

/// The setting in the rule of [`of_standbys`].
pub(crate) const STANDBY: &str = "standby";

/// Names that different templates make different hashes of.
const SAMPLES: [&[u8]; 4] = [
    b"Ann.Example@Mail.Example.COM",
    b"ann.example@mail.example.com",
    b"Ann.Example",
    b"ben+list@example.org",
];

/// `director_username_hash`, by the hashes that it makes.
pub fn of_template(template: &Template) -> u32 {
    let mut scratch = Vec::new();
    let mut crc = crc32fast::Hasher::new();
    for name in SAMPLES {
        crc.update(&template.hash(name, &mut scratch).0.to_le_bytes());
    }
    crc.finalize()
}

/// `auth_master_user_separator`.
pub fn of_separator(separator: Option<u8>) -> u32 {
    separator.map_or(0, u32::from)
}

/// `auth_default_domain`, in any letter case.
pub fn of_domain(domain: &str) -> u32 {
    crc32fast::hash(domain.to_ascii_lowercase().as_bytes())
}

/// `recipient_delimiter`, which is a set of characters.
pub fn of_delimiters(delimiters: &str) -> u32 {
    crc32fast::hash(&Vec::from_iter(BTreeSet::from_iter(delimiters.bytes())))
}

/// `auth_username_translation`. The last pair for a character wins, and names go into lower case afterwards.
pub fn of_translation(pairs: &str) -> u32 {
    let mut table = BTreeMap::new();
    for pair in pairs.as_bytes().as_chunks::<2>().0 {
        table.insert(pair[0], pair[1].to_ascii_lowercase());
    }
    table.retain(|from, to| from.to_ascii_lowercase() != *to);
    crc32fast::hash(&Vec::from_iter(table.into_iter().flat_map(<[u8; 2]>::from)))
}

/// The backends that get no users although they are up. A standby that is disabled is none of them, nor is that of a
/// tag whose failover decides.
pub(super) fn idle_backends(
    standbys: &Standbys,
    backends: &Backends,
    records: &Records,
) -> Vec<BackendId> {
    let pairs = pairs::pairs(standbys, records);
    let idle = backends.iter().filter(|backend| {
        let pair = pairs.get(backends.tag_name(backend.tag));
        !backend.down && !PairRole::serves(pair.map(|pair| pair.role(backend.id)))
    });
    idle.map(|backend| backend.id).collect()
}

/// The `standby` of all tags. Its effect is the [`idle_backends`]. Its value lists the other standbys first, since a
/// long one is cut, and the effect does not show those.
pub(crate) fn of_standbys(
    standbys: &Standbys,
    backends: &Backends,
    records: &Records,
) -> PlacementRule {
    let idle = idle_backends(standbys, backends, records);
    let mut named = Vec::from_iter(standbys.values().map(|standby| standby.backend));
    named.sort_by_key(|standby| idle.contains(standby));
    let named = Vec::from_iter(named.iter().map(BackendId::to_string));
    let mut idle = Vec::from_iter(idle.iter().map(|id| id.wire_text().to_string()));
    idle.sort();
    PlacementRule {
        effect: crc32fast::hash(idle.join(" ").as_bytes()),
        ..PlacementRule::new(STANDBY, pairs::digest(standbys), &named.join(" "))
    }
}
