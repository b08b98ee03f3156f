//! Reads secrets again when a symbolic link to one has been switched, as Kubernetes and certbot do.
//!
//! A file that is edited in place still waits for a reload, since it may be half written. The configuration file is not
//! read here for the same reason.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use super::{Apply, Occasion, Shared};
use crate::tasks::next_period;
use homing_settings::{Config, Loaded};

/// How often the links are followed.
const PAUSE: Duration = Duration::from_secs(2);

/// Where the path of each secret led at one moment.
#[derive(Default)]
pub struct SecretTargets(BTreeMap<PathBuf, PathBuf>);

impl SecretTargets {
    /// Follows the links now. Call it before the files are read, or a switch in between is missed.
    pub fn of(config: &Config) -> SecretTargets {
        let mut targets = SecretTargets::default();
        targets.update(config);
        targets
    }

    /// Follows the links again, and returns a file that leads elsewhere than before. One that is missing for a moment
    /// keeps its last target.
    fn update(&mut self, config: &Config) -> Option<PathBuf> {
        let files = config.secret_files_of_reload();
        self.0.retain(|file, _| files.contains(file));
        let mut switched = None;
        for file in files {
            let Ok(target) = file.canonicalize() else {
                continue;
            };
            let before = self.0.insert(file.clone(), target.clone());
            if before.is_some_and(|before| before != target) {
                switched = Some(file);
            }
        }
        switched
    }
}

/// Until the end: applies the configuration in force again whenever one of its secrets has been renewed.
pub(super) async fn watch(shared: Rc<Shared>, mut targets: SecretTargets, apply: Apply) {
    while !shared.stop.get() {
        let current = shared.lookups.user_table().config().current();
        if let Some(file) = targets.update(&current) {
            tracing::info!(
                "{} has been renewed: reading the files of the configuration in force again",
                file.display()
            );
            let same = Loaded {
                settings: Config::clone(&current),
                warnings: Vec::new(),
            };
            if let Ok(reloaded) = apply(Ok(same), &current, Occasion::Renewal) {
                shared.publish(reloaded, None);
            }
        }
        next_period(PAUSE).await;
    }
}
