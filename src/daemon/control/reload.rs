//! Reads the settings again, on SIGHUP.

use std::sync::Arc;

use super::elsewhere::elsewhere;
use super::{Reload, Shared};
use crate::signals::{ControlSource, Notice};
use crate::systemd;
use homing_director::director_tls::Certificates;
use homing_director::messages::{health, ring};
use homing_proxy::config::ProxyFiles;
use homing_settings::Config;

/// A configuration that a reload has accepted, with what was read from the files that it names.
pub struct Reloaded {
    /// Settings that need a restart still have their old values here.
    pub config: Arc<Config>,
    /// For connections between directors; `None`: they are plain.
    pub certificates: Option<Arc<Certificates>>,
    /// For the mail proxy.
    pub proxy_files: ProxyFiles,
    /// How many differences the log has named.
    pub changes: usize,
}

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
        let is_cancelled = || self.put_off_notices(source, ends);
        let read = match elsewhere("reload", move || read(), is_cancelled).await {
            Ok(read) => read,
            Err(why) => return tracing::error!("the configuration was not read: {why}"),
        };
        let config = self.lookups.user_table().config();
        let reloaded = (reload.apply)(read, &config.current());
        let is_done = reloaded.map(|it| self.publish(it));
        self.reloads.set(self.reloads.get() + 1);
        let count = self.reloads.get();
        // `systemctl reload` waits for it (dist/homing.service). Nothing can be done when nobody listens.
        let _ = match is_done {
            Some(()) => systemd::notify(&format!("STATUS=reload {count}: done")),
            None => systemd::notify(&format!(
                "STATUS=reload {count}: refused, nothing was changed; the log says why"
            )),
        };
    }

    /// Puts a configuration in force. Threads read it when they need it. Only those are told that have a timer to plan
    /// or that keep something made from it.
    fn publish(&self, reloaded: Reloaded) {
        let Reloaded {
            config,
            certificates,
            proxy_files,
            changes,
        } = reloaded;
        self.lookups.user_table().config().store(config.clone());
        self.names.reloaded();
        if let Some(keep) = &self.keep {
            keep.reloaded();
        }
        self.handle.send(health::Message::Reloaded(
            config.clone(),
            certificates.clone(),
        ));
        self.ring
            .mailbox()
            .send(ring::Message::Reloaded(config.clone(), certificates));
        self.mail.reloaded(config, proxy_files);
        // A `log_level` that names `homing::cli` means this line too.
        tracing::info!(target: "homing_daemon::start::direct", "reload: done, {changes} differences");
    }
}
