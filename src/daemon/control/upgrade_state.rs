//! What an upgrade carries over in addition to listeners, users and sessions (docs/protocol/upgrade.md).

use std::mem::take;

use super::{Control, Shared};
use crate::upgrade::give::{NewProcess, TransferError};
use homing_core::bans;
use homing_core::records::RecordKind;
use homing_core::ring::{Input, stored_locators};
use homing_mail::Secret;
use homing_os::clock;
use homing_wire::upgrade_state::{GracefulCommand, NamedMembers, WaitingCommand, write};

/// The new process, before its threads start: gives the lease, the records and the waiting commands to the ring.
pub(super) fn inherit(control: &mut Control) {
    let Some(before) = &mut control.origin.before else {
        return;
    };
    control.driver.inherit_lease(before.lease());
    let carried = &mut before.carried;
    control.driver.inherit_bans(&take(&mut carried.proxy.bans));
    control
        .driver
        .inherit_locators(&take(&mut carried.locators));
    control.driver.inherit_records(&take(&mut carried.records));
    let has_left = carried.proxy.leave.is_some() && control.mail.is_some();
    let commands = take(&mut carried.commands);
    control.driver.inherit_commands(commands, has_left);
}

impl Shared {
    /// Waiting commands begin no further move or kick, if the new process can take them. `Input::Upgrading(false)`
    /// resumes them here.
    pub(super) fn set_commands_aside(&self, next: &NewProcess) {
        match next.takes_upgrade_state() {
            true => self.ring.feed(Input::Upgrading(true)),
            false => tracing::info!(
                "upgrade: the new program is older, and forgets bans, penalties and `homing proxy drain`"
            ),
        }
    }

    /// Sends what may be large. Call it right before logins stand still: later wrong passwords are not carried over.
    pub(super) fn send_penalties(&self, next: &mut NewProcess) -> Result<(), TransferError> {
        next.send_ahead(self.mail.penalty_payloads())
    }

    /// Fetches the commands that are set aside, after operators were paused. `None`: the ring's thread is busy.
    pub(super) fn fetch_commands(&self) -> Option<()> {
        *self.waiting_commands.borrow_mut() = self.ring.waiting_commands()?;
        Some(())
    }

    /// The payload that is sent while logins stand still. It changes nothing, and needs no other thread.
    pub(super) fn upgrade_state(&self, next: &NewProcess) -> Secret {
        let mut payload = Secret::default();
        let commands = self.waiting_commands.borrow();
        match next.takes_late_upgrade_state() {
            true => write(&*commands, &mut payload),
            false => write(&Vec::from_iter(commands.iter().map(graceful)), &mut payload),
        }
        self.mail.write_upgrade_state(&mut payload);
        if let Some(members) = self.member_names.saved() {
            write(&NamedMembers(&members), &mut payload);
        }
        if let Some(votes) = self.ring.votes() {
            write(&votes, &mut payload);
        }
        let snapshot = self.lookups.user_table().snapshot();
        let bans = bans::list(&snapshot.records, clock::wall());
        write(
            &Vec::from_iter(bans.into_iter().map(|it| it.1)),
            &mut payload,
        );
        let locators = stored_locators(&snapshot);
        // An older program would log the section that it skips.
        if !locators.is_empty() {
            write(&locators, &mut payload);
        }
        // Bans and locators have their own sections.
        let kinds = [
            RecordKind::Suspension,
            RecordKind::Failover,
            RecordKind::Promotion,
        ];
        let unsaved = kinds.map(|kind| snapshot.records.unsaved_lines(kind));
        let unsaved = Vec::from_iter(unsaved.into_iter().flatten());
        if !unsaved.is_empty() {
            write(&unsaved, &mut payload);
        }
        payload
    }
}

/// The form that older programs read. To them a graceful command whose time is over is an ordinary one.
fn graceful(command: &WaitingCommand) -> GracefulCommand {
    GracefulCommand {
        action: command.action.clone(),
        until: command.until.unwrap_or(0),
    }
}
