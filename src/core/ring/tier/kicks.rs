//! Kicks that belong to no move. They are counted, because operators' kicks and roll calls wait for them.

use crate::ring::driver::{Kick, Output};
use crate::ring::mesh::Mesh;

/// The kicks that the driver is carrying out, no matter who wanted them.
#[derive(Debug, Default)]
pub(crate) struct Kicks {
    under_way: usize,
}

impl Kicks {
    pub fn under_way(&self) -> usize {
        self.under_way
    }

    pub(super) fn begin(&mut self, kick: Kick, mesh: &mut Mesh) {
        self.under_way += 1;
        mesh.emit(Output::Kick(kick));
    }

    /// The driver is done with one.
    pub fn end_one(&mut self) {
        self.under_way = self.under_way.saturating_sub(1);
    }
}
