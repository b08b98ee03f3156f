//! What has come of this process's reloads and upgrades. Control writes it, and operators read it.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use homing_api::process::{ProcessStatus, ReloadResult};
use homing_core::Mono;
use homing_os::{clock, release};
use homing_settings::ConfiguredBackend;
use parking_lot::Mutex;

/// The results of reloads and upgrades.
#[derive(Debug)]
pub struct ProcessRecord {
    started: Mono,
    status: Mutex<ProcessStatus>,
    reloaded_backends: ArcSwapOption<Vec<ConfiguredBackend>>,
    pending_settings: Mutex<Vec<&'static str>>,
    program_faults: Mutex<Vec<String>>,
}

impl ProcessRecord {
    /// The record of this process, which has just started from `config_file`.
    pub fn new(config_file: &Path) -> ProcessRecord {
        let absolute = std::path::absolute(config_file).ok();
        let status = ProcessStatus {
            pid: std::process::id(),
            version: release::VERSION.to_owned(),
            commit: release::commit().to_owned(),
            config_file: absolute.and_then(|path| path.to_str().map(str::to_owned)),
            started: clock::real().0,
            ..ProcessStatus::default()
        };
        ProcessRecord {
            started: clock::mono(),
            status: Mutex::new(status),
            reloaded_backends: ArcSwapOption::empty(),
            pending_settings: Mutex::default(),
            program_faults: Mutex::default(),
        }
    }

    /// For how long the process has run.
    pub fn uptime(&self) -> Duration {
        clock::mono().duration_since(self.started)
    }

    /// The current status of the process.
    pub fn status(&self) -> ProcessStatus {
        self.status.lock().clone()
    }

    /// Call it before the configuration file is read.
    pub fn begin_reload(&self) {
        self.status.lock().reloads_begun += 1;
    }

    /// Returns how many reloads are over.
    pub fn end_reload(&self, result: ReloadResult) -> u64 {
        let mut status = self.status.lock();
        status.reloads_done += 1;
        status.last_reload = Some(result);
        status.reloads_done
    }

    /// Keeps the `backends` of a file that a reload has accepted. The configuration in force keeps those of the start.
    pub fn note_reloaded_backends(&self, backends: Vec<ConfiguredBackend>) {
        self.reloaded_backends.store(Some(Arc::new(backends)));
    }

    /// The `backends` of the file at the last reload. `None`: there has been none.
    pub fn reloaded_backends(&self) -> Option<Arc<Vec<ConfiguredBackend>>> {
        self.reloaded_backends.load_full()
    }

    /// Keeps the names of the settings that a reload has accepted, and that only a new process can apply.
    pub fn note_pending_settings(&self, settings: Vec<&'static str>) {
        *self.pending_settings.lock() = settings;
    }

    /// The settings from the last [`ProcessRecord::note_pending_settings`].
    pub fn pending_settings(&self) -> Vec<&'static str> {
        self.pending_settings.lock().clone()
    }

    /// Keeps a sentence for each configured program that this process cannot run.
    pub fn note_program_faults(&self, faults: Vec<String>) {
        *self.program_faults.lock() = faults;
    }

    /// The sentences from the last [`ProcessRecord::note_program_faults`].
    pub fn program_faults(&self) -> Vec<String> {
        self.program_faults.lock().clone()
    }

    /// An upgrade is given up, and this process goes on.
    pub fn fail_upgrade(&self, why: String) {
        let mut status = self.status.lock();
        status.failed_upgrades += 1;
        status.upgrade_failure = Some(why);
    }
}
