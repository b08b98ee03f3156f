//! The parts whose state an upgrade transfers in addition to listeners, users and sessions. No section can fail it.

use std::fmt;

use homing_admin::admin_io::transfer::TransferredOperator;
use homing_cluster::dns::MemberNames;
use homing_cluster::ring_io::ring_thread::{RestoredRing, RingThread};
use homing_core::ring::{CommandsToTransfer, RecordsToTransfer, RestoredRecords};
use homing_os::clock;
use homing_os::process_channel::Frame;
use homing_proxy::{MailThreads, RestoredProxy};
use homing_user_table::UserTable;
use homing_user_table::outcomes::{Outcomes, RestoredOutcomes};
use homing_wire::upgrade_state::{
    RawSection, SectionWriter, Stage, Transfer, WaitingCommand, sections,
};

/// The parts in the old process.
pub(crate) struct Parts<'a> {
    pub commands: std::cell::Ref<'a, CommandsToTransfer>,
    pub mail: &'a MailThreads,
    pub member_names: &'a MemberNames,
    pub ring: &'a RingThread,
    pub user_table: &'a UserTable,
}

/// What the new process has got for each part. One value has the frames before the commit, another those after it.
#[derive(Default)]
pub(crate) struct RestoredParts {
    pub commands: Vec<WaitingCommand>,
    pub mail: RestoredProxy,
    pub outcomes: RestoredOutcomes,
    pub member_names: Option<String>,
    pub ring: RestoredRing,
    pub records: RestoredRecords,
    /// Connections to the admin listeners. Like sessions they move, with their descriptors.
    pub operators: Vec<TransferredOperator>,
    /// The last section that was skipped. Penalties come in many sections of one name.
    skipped: String,
}

impl Transfer for Parts<'_> {
    type Restored = RestoredParts;
    const STAGES: &'static [Stage] = Stage::ALL;

    fn save(&self, writer: &mut SectionWriter<'_>) {
        writer.save(&*self.commands);
        writer.save(self.mail);
        writer.save(&self.user_table.outcomes);
        writer.save(self.member_names);
        writer.save(self.ring);
        writer.save(&RecordsToTransfer {
            snapshot: &self.user_table.snapshot(),
            now: clock::real(),
        });
    }

    fn restore(restored: &mut RestoredParts, section: RawSection<'_>) -> bool {
        CommandsToTransfer::restore(&mut restored.commands, section)
            || MailThreads::restore(&mut restored.mail, section)
            || Outcomes::restore(&mut restored.outcomes, section)
            || MemberNames::restore(&mut restored.member_names, section)
            || RingThread::restore(&mut restored.ring, section)
            || RecordsToTransfer::restore(&mut restored.records, section)
    }
}

/// Shows no field, since some have keys.
impl fmt::Debug for RestoredParts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RestoredParts")
    }
}

impl RestoredParts {
    /// Takes the sections of a frame, and logs those that it skips.
    pub(super) fn read(&mut self, mut frame: Frame) {
        for section in sections(&frame.payload) {
            let name = section.name;
            if let Some(state) = section.read()
                && let Some(fd) = frame.descriptors.pop_front()
            {
                self.operators.push(TransferredOperator { fd, state });
            } else if !Parts::restore(self, section) && self.skipped != name {
                name.clone_into(&mut self.skipped);
                tracing::warn!(
                    "upgrade: this version cannot take over {name:?}, and begins without"
                );
            }
        }
    }
}
