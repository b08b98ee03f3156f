//! The last deliveries, for `homing user show`.

use std::collections::VecDeque;

use homing_core::UserHash;
use homing_wire::traffic::DeliveryRow;

/// Deliveries that each mail thread remembers, of some 300 bytes each. The log has all of them.
const CAPACITY: usize = 4096;
/// Bytes that are kept of a name, and of the backend's response.
const MAX_TEXT: usize = 200;

/// Each with the hash of its recipient's name. The oldest comes first.
#[derive(Debug, Default)]
pub(super) struct RecentDeliveries(VecDeque<(UserHash, DeliveryRow)>);

impl RecentDeliveries {
    pub fn add(&mut self, name: UserHash, mut row: DeliveryRow) {
        for text in [&mut row.user, &mut row.detail] {
            text.truncate(text.floor_char_boundary(MAX_TEXT));
            text.shrink_to_fit();
        }
        if self.0.len() == CAPACITY {
            self.0.pop_front();
        }
        self.0.push_back((name, row));
    }

    /// The deliveries with this hash, or all. The newest comes first.
    pub fn of(&self, name: Option<UserHash>) -> impl Iterator<Item = &DeliveryRow> {
        let meant = self
            .0
            .iter()
            .rev()
            .filter(move |(hash, _)| name.is_none_or(|name| name == *hash));
        meant.map(|(_, row)| row)
    }
}
