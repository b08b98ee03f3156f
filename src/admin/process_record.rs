//! What has come of this process's reloads and upgrades. Control writes it, and operators read it.

use homing_api::process::{ProcessStatus, ReloadResult};
use homing_os::{clock, release};
use parking_lot::Mutex;

/// The results of reloads and upgrades.
#[derive(Debug)]
pub struct ProcessRecord(Mutex<ProcessStatus>);

impl Default for ProcessRecord {
    fn default() -> ProcessRecord {
        ProcessRecord(Mutex::new(ProcessStatus {
            pid: std::process::id(),
            version: release::VERSION.to_owned(),
            commit: release::commit().to_owned(),
            started: clock::real().0,
            ..ProcessStatus::default()
        }))
    }
}

impl ProcessRecord {
    /// The current status of the process.
    pub fn status(&self) -> ProcessStatus {
        self.0.lock().clone()
    }

    /// Call it before the configuration file is read.
    pub fn begin_reload(&self) {
        self.0.lock().reloads_begun += 1;
    }

    /// Returns how many reloads are over.
    pub fn end_reload(&self, result: ReloadResult) -> u64 {
        let mut status = self.0.lock();
        status.reloads_done += 1;
        status.last_reload = Some(result);
        status.reloads_done
    }

    /// An upgrade is given up, and this process goes on.
    pub fn fail_upgrade(&self, why: String) {
        let mut status = self.0.lock();
        status.failed_upgrades += 1;
        status.upgrade_failure = Some(why);
    }
}
