//! Refuses an upgrade that would end all sessions.
//!
//! With io_uring, a release up to 1.2.0 aborts when a thread ends that has run for 50.9 days. In an upgrade that happens
//! before the sessions move. The fault is in the old process, so no new program can avoid it. `dist/homing-upgrade` has
//! the same rule, for it works without an admin socket.

use crate::operator::connection::client::Client;
use crate::operator::display::output::safe;
use crate::operator::failure::Failure;
use crate::operator::tier;
use homing_api::process::ShowProcess;
use homing_api::sandbox::ShowSandbox;
use homing_os::clock;
use homing_os::sandbox::Layer;

const DAY: u64 = 24 * 3600;
/// Leaves most of a day for clocks that differ.
const MAX_DAYS: u64 = 50;
const LAST_AFFECTED: [u32; 3] = [1, 2, 0];

/// Fails with the steps for a restart, if the proxy would not survive its upgrade.
pub(super) fn check(client: &mut Client) -> Result<(), Failure> {
    let process = tier::call(client, ShowProcess {})?;
    let days = clock::real().0.saturating_sub(process.started) / DAY;
    if !is_affected(&process.version, days) {
        return Ok(());
    }
    // Each process with io_uring lists the layer, also with `sandbox = false`.
    let layers = tier::call(client, ShowSandbox {})?.layers;
    if layers
        .iter()
        .all(|layer| layer.layer != Layer::IoUring.name())
    {
        return Ok(());
    }
    Err(Failure::temporary(format!(
        "the upgrade is refused, and process {} goes on: Homing {} has run for {days} days with io_uring, so an \
         upgrade would end all its sessions. Run `homing check`, `homing proxy drain --wait` and `systemctl restart \
         homing` instead. With fewer than three proxies the drain needs --force",
        process.pid,
        safe(&process.version)
    )))
}

fn is_affected(version: &str, days: u64) -> bool {
    let numbers = version.split(['.', '-', '+']).take(LAST_AFFECTED.len());
    days >= MAX_DAYS
        && numbers
            .map_while(|number| number.parse::<u32>().ok())
            .le(LAST_AFFECTED)
}

#[test]
fn releases_up_to_1_2_0_are_affected_from_their_fiftieth_day() {
    for version in ["0.1.0", "1.0.0", "1.1.1", "1.2.0", "1.2.0+site.1"] {
        assert!(
            is_affected(version, 50) && !is_affected(version, 49),
            "{version}"
        );
    }
    for version in ["1.2.1", "1.2.1-rc.1", "1.10.0", "2.0.0"] {
        assert!(!is_affected(version, 3650), "{version}");
    }
}
