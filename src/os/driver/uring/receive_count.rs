//! Tells how old a waiting receive is. The older it is, the longer the kernel searches for it to cancel it.

use super::Slot;

/// Counts the receives that were begun. 4,096 of them share a stamp, since a slot has room for 16 bits. A receive that
/// waits while the stamps wrap around only takes longer to cancel.
#[derive(Default)]
pub(super) struct ReceiveCount(pub u32);

impl ReceiveCount {
    /// Counts one, and returns its stamp.
    pub fn stamp(&mut self) -> u16 {
        self.0 = self.0.wrapping_add(1);
        self.newest()
    }

    /// How many stamps were given out after that of this socket's receive.
    pub fn age(&self, slot: &Slot) -> u16 {
        self.newest().wrapping_sub(slot.receive_stamp)
    }

    fn newest(&self) -> u16 {
        (self.0 >> 12) as u16
    }
}
