//! How long lookups took, as the serving cores have counted it (docs/protocol/admin.md, histograms).

use super::AdminIo;
use homing_api::rows;
use homing_core::ring::Ticket;
use homing_core::stats::Counted;

impl AdminIo {
    pub(super) fn histograms(&mut self, ticket: Ticket, counted: &Counted) {
        let total = self.setup.cores.count() as u64;
        self.list_for(ticket, |out| rows::write_histograms(total, counted, out));
    }
}
