//! What the new process gets in addition to listeners, users and sessions. Nothing in it can fail an upgrade.

use std::fmt;
use std::time::Duration;

use homing_admin::admin_io::transfer::HandedOperator;
use homing_os::process_channel::Frame;
use homing_proxy::upgrade_state::InheritedProxy;
use homing_wire::ring::{RecordLine, SavedVotes};
use homing_wire::upgrade_state::{
    GracefulCommand, NamedMembers, RingKnowledge, StoredLocator, WaitingCommand, sections,
};

/// Commands of an older process have no tickets. Theirs are above those of operators, and below those of host names.
const FIRST_UNATTENDED_TICKET: u64 = 1 << 62;

/// The content of the frames of the kind `UpgradeState` that come before the commit.
#[derive(Default)]
pub struct CarriedOver {
    /// Bans, penalties, `leave`, ticket secrets, the self-signed certificate and capabilities.
    pub proxy: InheritedProxy,
    /// Moves, kicks and flushes that are not done.
    pub commands: Vec<WaitingCommand>,
    /// The addresses of named backends.
    pub locators: Vec<StoredLocator>,
    /// Suspensions, and their ends, that are not in the file.
    pub records: Vec<RecordLine>,
    /// The named proxies, in their stored form. `None` in a ring of addresses.
    pub members: Option<String>,
    /// A named proxy's votes so far.
    pub votes: Option<SavedVotes>,
    /// The last section that was skipped. Penalties come in many sections of one name.
    skipped: String,
}

/// The content of those that come after the commit, when the old process has left the ring.
#[derive(Default)]
pub struct CarriedLate {
    /// `None`: the old process is of an older version, or has not said it.
    pub ring: Option<RingKnowledge>,
    /// A named proxy's final votes.
    pub votes: Option<SavedVotes>,
    /// The connections to its admin listeners.
    pub operators: Vec<HandedOperator>,
}

impl fmt::Debug for CarriedOver {
    /// It has keys.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CarriedOver")
    }
}

impl CarriedOver {
    /// Takes the sections of a frame, and logs those that it skips.
    pub(super) fn read(&mut self, payload: &[u8]) {
        for section in sections(payload) {
            if let Some(commands) = section.read() {
                self.commands = commands;
            } else if let Some(votes) = section.read() {
                self.votes = Some(votes);
            } else if let Some(commands) = section.read::<Vec<GracefulCommand>>() {
                let tickets = FIRST_UNATTENDED_TICKET..;
                self.commands = std::iter::zip(tickets, commands)
                    .map(|(ticket, command)| unattended(ticket, command))
                    .collect();
            } else if let Some(locators) = section.read() {
                self.locators = locators;
            } else if let Some(records) = section.read() {
                self.records = records;
            } else if let Some(NamedMembers(text)) = section.read() {
                self.members = Some(text.to_owned());
            } else if !self.proxy.read(section) && self.skipped != section.name {
                section.name.clone_into(&mut self.skipped);
                log_skipped(section.name);
            }
        }
    }
}

impl CarriedLate {
    /// Takes the sections of a frame, and logs those that it skips.
    pub(super) fn read(&mut self, mut frame: Frame) {
        for section in sections(&frame.payload) {
            if let Some(knowledge) = section.read() {
                self.ring = Some(knowledge);
            } else if let Some(votes) = section.read() {
                self.votes = Some(votes);
            } else if let Some(state) = section.read()
                && let Some(fd) = frame.descriptors.pop_front()
            {
                self.operators.push(HandedOperator { fd, state });
            } else {
                log_skipped(section.name);
            }
        }
    }
}

fn unattended(ticket: u64, command: GracefulCommand) -> WaitingCommand {
    WaitingCommand {
        ticket,
        action: command.action,
        until: Some(command.until),
        wait_left: Duration::ZERO,
    }
}

fn log_skipped(section: &str) {
    tracing::warn!("upgrade: this version cannot take over {section:?}, and begins without");
}
