//! Reads the settings again, on SIGHUP.

use std::sync::Arc;

use super::elsewhere::{BlockingError, elsewhere};
use super::{Occasion, Read, Reload, Shared};
use crate::signals::{ControlSource, Notice};
use crate::systemd;
use homing_api::process::ReloadResult;
use homing_cluster::messages::{health, ring};
use homing_cluster::ring_tls::Certificates;
use homing_cluster::user_map::{PreparedMap, UserMapError, reload_name_rules};
use homing_proxy::config::ProxyFiles;
use homing_settings::Config;

/// A configuration that a reload has accepted, with what was read from the files that it names.
pub struct Reloaded {
    /// Settings that need a restart still have their old values here.
    pub config: Arc<Config>,
    /// The certificates for connections between proxies; `None`: they are plain.
    pub certificates: Option<Arc<Certificates>>,
    /// The files that the mail threads use.
    pub proxy_files: ProxyFiles,
    /// The differences that the log has named.
    pub changes: Vec<String>,
    /// The settings that differ, and need an upgrade or a restart.
    pub pending: Vec<&'static str>,
    /// What will not work. The log has these lines too.
    pub warnings: Vec<String>,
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
        self.process.begin_reload();
        let result = self.try_reload(reload, source).await;
        let result = result.unwrap_or_else(|lines| ReloadResult {
            is_applied: false,
            lines,
            warnings: Vec::new(),
        });
        let is_applied = result.is_applied;
        let count = self.process.end_reload(result);
        // `systemctl reload` waits for it (dist/homing.service). Nothing can be done when nobody listens.
        let _ = match is_applied {
            true => systemd::notify(&format!("STATUS=reload {count}: done")),
            false => systemd::notify(&format!(
                "STATUS=reload {count}: refused, nothing was changed; the log says why"
            )),
        };
    }

    /// Returns the differences and the warnings, or why nothing was changed. Both are logged.
    async fn try_reload(
        &self,
        reload: &Reload,
        source: &mut ControlSource,
    ) -> Result<ReloadResult, Vec<String>> {
        let logged = |line: String| {
            tracing::error!("{line}");
            vec![line]
        };
        let read = self.read_again(reload, source).await;
        let (read, map) =
            read.map_err(|why| logged(format!("the configuration was not read: {why}")))?;
        // The loader of the map has logged its error.
        let map = map.map_err(|error| {
            [
                vec![error.to_string()],
                logged("reload: user_map is rejected, nothing was changed".to_owned()),
            ]
            .concat()
        })?;
        let current = self.lookups.user_table().config().current();
        if let Ok(loaded) = &read {
            let new = loaded.settings.clone().in_place_of(&current);
            self.check_rules(&new)
                .map_err(|error| logged(format!("reload: {error}; nothing was changed")))?;
            let suites = self.mail.check_suites(&new);
            suites.map_err(|error| logged(format!("reload: {error}; nothing was changed")))?;
        }
        let backends = read
            .iter()
            .flat_map(|loaded| loaded.settings.director_mail_servers.clone())
            .collect();
        let reloaded = (reload.apply)(read, &current, Occasion::Reload)?;
        self.process.note_reloaded_backends(backends);
        self.process.note_pending_settings(reloaded.pending.clone());
        let mut result = ReloadResult {
            is_applied: true,
            lines: reloaded.changes.clone(),
            warnings: reloaded.warnings.clone(),
        };
        self.publish(reloaded, map);
        if let Some(warning) = self.split_warning() {
            tracing::warn!("reload: {warning}");
            result.warnings.push(warning.to_owned());
        }
        self.check_programs();
        Ok(result)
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
            pending: _,
            warnings: _,
        } = reloaded;
        self.lookups.user_table().config().store(config.clone());
        self.report_certificates(certificates.as_deref());
        self.dns.borrow().reloaded();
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
        reload_name_rules(self.lookups.user_table(), &proxy_files.names);
        self.mail.reloaded(config, proxy_files);
        map.into_iter().for_each(PreparedMap::install);
        tracing::info!("reload: done, {} differences", changes.len());
    }
}
