//! Reads the settings again, on SIGHUP.

use std::sync::Arc;

use super::elsewhere::{BlockingError, elsewhere};
use super::{Read, Reload, Shared};
use crate::signals::{ControlSource, Notice};
use crate::systemd;
use homing_director::director_tls::Certificates;
use homing_director::messages::{health, ring};
use homing_director::user_map::{PreparedMap, UserMapError};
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
        let (read, map) = match self.read_again(reload, source).await {
            Ok(read) => read,
            Err(why) => return tracing::error!("the configuration was not read: {why}"),
        };
        let config = self.lookups.user_table().config();
        let current = config.current();
        let suites = read.as_ref().map_or(Ok(()), |it| {
            let new = it.settings.clone().in_place_of(&current);
            self.mail.check_suites(&new)
        });
        let is_done = match (map, suites) {
            (Ok(map), Ok(())) => (reload.apply)(read, &current).map(|it| self.publish(it, map)),
            (Err(_), _) => {
                tracing::error!("reload: user_map is refused, nothing was changed");
                None
            }
            (_, Err(error)) => {
                tracing::error!("reload: {error}; nothing was changed");
                None
            }
        };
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

    /// Reads the configuration and its user map on another thread. An invalid configuration has no map.
    pub(super) async fn read_again(
        &self,
        reload: &Reload,
        source: &mut ControlSource,
    ) -> Result<(Read, Result<Option<PreparedMap>, UserMapError>), BlockingError> {
        let (read, user_map) = (Arc::clone(&reload.read), Arc::clone(&self.user_map));
        let current = self.lookups.user_table().config().current();
        let work = move || {
            let read = read();
            let new = read
                .as_ref()
                .ok()
                .map(|it| it.settings.clone().in_place_of(&current));
            (read, new.map(|it| user_map.prepare(&it)).transpose())
        };
        let ends = [Notice::Terminate, Notice::MasterGone];
        elsewhere("reload", work, || self.put_off_notices(source, ends)).await
    }

    /// Puts a configuration in force. Threads read it when they need it. Only those are told that have a timer to plan
    /// or that keep something made from it.
    pub(super) fn publish(&self, reloaded: Reloaded, map: Option<PreparedMap>) {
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
        map.into_iter().for_each(PreparedMap::install);
        // A `log_level` that names `homing::cli` means this line too.
        tracing::info!(target: "homing_daemon::start::direct", "reload: done, {changes} differences");
    }
}
