//! Reads the settings again, on SIGHUP.

use std::sync::Arc;

use super::elsewhere::elsewhere;
use super::{Reload, Shared};
use crate::signals::{ControlSource, Notice};
use crate::systemd;

impl Shared {
    /// Reads what this process is told, for later. True: one of `ends` is among it.
    pub(super) fn put_off_notices(&self, source: &mut ControlSource, ends: [Notice; 2]) -> bool {
        while let Ok(Some(notice)) = source.notice() {
            let mut all = self.put_off.borrow_mut();
            // Twice is as good as once.
            if !all.contains(&notice) {
                all.push_back(notice);
            }
        }
        self.put_off.borrow().iter().any(|it| ends.contains(it))
    }

    /// Reads the settings again, unless the process is to end meanwhile.
    pub(super) async fn reload(&self, reload: &mut Reload, source: &mut ControlSource) {
        let read = Arc::clone(&reload.read);
        let ends = [Notice::Terminate, Notice::MasterGone];
        let heed = || match self.put_off_notices(source, ends) {
            true => Err("this process was told to end".to_owned()),
            false => Ok(()),
        };
        let read = match elsewhere("reload", move || read(), heed).await {
            Ok(read) => read,
            Err(why) => return tracing::error!("the settings are not read: {why}"),
        };
        let tuning = (reload.apply)(read, &self.lookups);
        self.reloads.set(self.reloads.get() + 1);
        let count = self.reloads.get();
        // `systemctl reload` waits for it (dist/homing.service). Nothing can be done when nobody listens.
        let _ = match &tuning {
            Some(_) => systemd::notify(&format!("STATUS=reload {count}: done")),
            None => systemd::notify(&format!(
                "STATUS=reload {count}: refused, nothing was changed; the log says why"
            )),
        };
        if let Some(tuning) = tuning {
            self.names.tune(tuning.resolve_interval);
            if let Some(keep) = &self.keep {
                keep.tune(tuning.state_interval);
            }
            self.health.tune(tuning.health.clone());
            self.mail.tune(tuning.mail.clone());
            self.sessions.store(Arc::new(tuning.sessions.clone()));
            self.ring.tune(tuning);
        }
    }
}
