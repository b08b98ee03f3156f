//! Puts a user map in force, or keeps the old one and says why.

use std::path::Path;
use std::sync::Arc;

use parking_lot::{Condvar, Mutex};

use super::file::{self, FileStamp, MapFile};
use super::refused::RefusedMap;
use super::socketmap::{FAILURES, SocketmapClient, SocketmapOptions};
use super::{RefusalCause, UserMapError, known_tags};
use homing_api::requests::UserMapStatus;
use homing_core::Mono;
use homing_core::availability::MapOutage;
use homing_core::homes::MissingRecords;
use homing_core::records::RecordKind;
use homing_mail::name::Rules;
use homing_mail::user_map::{MapChanges, MovedUser, REQUIRE_RECORDS};
use homing_os::threads::{self, Cpus};
use homing_os::{clock, sandbox};
use homing_proxy::registry::Registry;
use homing_settings::Config;
use homing_settings::user_map::{SocketmapServer, UserMapSource};
use homing_user_table::UserTable;
use homing_user_table::homes::UserMap;
use homing_wire::metrics::Exposition;
use homing_wire::words::counted;

/// For this long [`UserMapLoader::reread`] does not read a refused file again. Later the tags or the ring may differ.
const REFUSAL_HOLDS: u64 = 5 * Mono::SECOND;

/// Most changed homes that the log names at one reload.
const LOGGED_CHANGES: usize = 100;

#[derive(Clone)]
enum LoadedMap {
    /// With the stamp of the last file that had these entries.
    File(Arc<MapFile>, FileStamp),
    Socketmap(Arc<SocketmapClient>),
}

impl LoadedMap {
    fn shared(&self) -> Arc<dyn UserMap> {
        match self {
            LoadedMap::File(file, _) => file.clone(),
            LoadedMap::Socketmap(client) => client.clone(),
        }
    }
}

struct MapRefusal {
    text: String,
    /// The stamp of the file before it was read. `None`: there was none.
    stamp: Option<FileStamp>,
    holds_until: Mono,
}

#[derive(Default)]
struct LoaderState {
    in_force: Option<LoadedMap>,
    /// Why the last attempt to load the map was refused.
    refusal: Option<MapRefusal>,
    /// The digest of a map that may change any number of lines.
    confirmed: Option<u64>,
    /// Somebody has the [`LoadTurn`].
    is_busy: bool,
    /// A thread waits for the turn, to read the file again.
    is_queued: bool,
}

impl LoaderState {
    fn file(&self) -> Option<(Arc<MapFile>, FileStamp)> {
        match self.in_force.clone()? {
            LoadedMap::File(file, stamp) => Some((file, stamp)),
            LoadedMap::Socketmap(_) => None,
        }
    }
}

/// The one place where the map in force changes.
pub struct UserMapLoader {
    user_table: Arc<UserTable>,
    sessions: Arc<Registry>,
    /// Never held while a file is read.
    state: Mutex<LoaderState>,
    turn_ended: Condvar,
}

/// The right to change the map. Without it an older file could replace a newer one.
struct LoadTurn(Arc<UserMapLoader>);

impl Drop for LoadTurn {
    fn drop(&mut self) {
        self.0.state.lock().is_busy = false;
        self.0.turn_ended.notify_all();
    }
}

/// A map that has passed all checks. No other map is read until it is installed or dropped.
pub struct PreparedMap {
    map: Option<LoadedMap>,
    turn: LoadTurn,
}

impl UserMapLoader {
    /// A loader that has no map yet.
    pub fn new(user_table: Arc<UserTable>, sessions: Arc<Registry>) -> Arc<UserMapLoader> {
        Arc::new(UserMapLoader {
            user_table,
            sessions,
            state: Mutex::default(),
            turn_ended: Condvar::new(),
        })
    }

    /// Puts the first map in force. `file` is [`MapFile::of`] the configuration.
    ///
    /// # Errors
    /// The file has a tag that no backend has, or there are no threads for the socketmap.
    pub fn start(self: &Arc<Self>, file: Option<MapFile>) -> Result<(), UserMapError> {
        let config = self.user_table.config().current();
        let Some(mut file) = file else {
            return self.prepare(&config).map(PreparedMap::install);
        };
        file.bind_tags(&known_tags(&config, Some(&self.user_table.snapshot())))?;
        let (stamp, turn) = (file.stamp, self.take_turn());
        let map = Some(LoadedMap::File(Arc::new(file), stamp));
        PreparedMap { map, turn }.install();
        Ok(())
    }

    /// Reads and checks the map of a configuration, unless it is the one in force. That may take seconds.
    ///
    /// # Errors
    /// The old map stays. The log and [`UserMapLoader::status`] have the reason.
    pub fn prepare(self: &Arc<Self>, config: &Config) -> Result<PreparedMap, UserMapError> {
        let turn = self.take_turn();
        let map = match &config.user_map {
            None => None,
            Some(UserMapSource::File(path)) => {
                let load = || self.load_file(path, &file::rules(config, path)?, config);
                Some(self.attempt(FileStamp::of(path).ok(), load)?)
            }
            Some(UserMapSource::Socketmap(server)) => {
                Some(self.attempt(None, || self.connect(server, config))?)
            }
        };
        Ok(PreparedMap { map, turn })
    }

    /// Has a thread read the map file again if it has changed, and returns at once. Until that is over,
    /// [`UserMapLoader::status`] says `is_loading`. It may be polled: an unchanged file starts nothing.
    pub fn reread(self: &Arc<Self>) {
        if self.changed_file().is_none()
            || std::mem::replace(&mut self.state.lock().is_queued, true)
        {
            return;
        }
        let loader = Arc::clone(self);
        let work = move || {
            let turn = loader.take_turn();
            loader.state.lock().is_queued = false;
            let Some((old, stamp)) = loader.changed_file() else {
                return;
            };
            let config = loader.user_table.config().current();
            let load = || loader.load_file(&old.path, old.table.rules(), &config);
            if let Ok(map) = loader.attempt(stamp, load) {
                PreparedMap {
                    map: Some(map),
                    turn,
                }
                .install();
            }
        };
        if let Err(error) = sandbox::spawn_unconfined("user-map", work) {
            let _ = self.attempt(None, || {
                Err(UserMapError::new("reload", RefusalCause::NoThread(error)))
            });
            self.state.lock().is_queued = false;
        }
    }

    /// As [`UserMapLoader::reread`], also for a file that was just refused. The map with the digest `confirmed` may
    /// change any number of lines, until the next map is in force. If it is the one in force, it wins against the map of
    /// a proxy that has gone.
    pub fn reload(self: &Arc<Self>, confirmed: Option<u64>) {
        let mut state = self.state.lock();
        state.confirmed = confirmed.or(state.confirmed);
        if let Some(refusal) = &mut state.refusal {
            refusal.holds_until = Mono::default();
        }
        let in_force = state.file().map(|(file, _)| file.digest());
        drop(state);
        if confirmed.is_some() && confirmed == in_force {
            self.user_table.homes.confirm_map();
        }
        self.reread();
    }

    /// The map in force, and what has become of the last attempt.
    pub fn status(&self) -> UserMapStatus {
        let state = self.state.lock();
        let file = state.file().map(|it| it.0);
        let source = state.in_force.as_ref().map(|map| match map {
            LoadedMap::File(file, _) => file.path.display().to_string(),
            LoadedMap::Socketmap(client) => client.server().text.clone(),
        });
        UserMapStatus {
            source,
            names: file.as_ref().map(|it| it.table.names()),
            digest: file.map(|it| format!("{:016x}", it.digest())),
            is_loading: state.is_busy || state.is_queued,
            refusal: state.refusal.as_ref().map(|it| it.text.clone()),
        }
    }

    /// Why the map in force gives no homes; `None`: it does.
    pub fn outage(&self) -> Option<MapOutage> {
        let map = self.state.lock().in_force.clone()?;
        let snapshot = self.user_table.snapshot();
        if map.shared().lacks_records(&snapshot) {
            return Some(match snapshot.homes.awaits_records {
                true => MapOutage::AwaitsRecords,
                false => MapOutage::NoRecords(MissingRecords::of(&snapshot.home_records)),
            });
        }
        match map {
            LoadedMap::Socketmap(client) => client.outage(),
            LoadedMap::File(..) => None,
        }
    }

    /// Adds its metrics to a scrape.
    pub fn write_metrics(&self, out: &mut Exposition) {
        let status = self.status();
        let help = "Mailboxes, domains and * in the file of user_map that is in force.";
        out.gauge("homing_user_map_names", help, status.names.unwrap_or(0));
        let help = "1 if the last user_map was rejected, so that the old one is in force.";
        out.gauge("homing_user_map_refused", help, status.refusal.is_some());
        let help = "Users whose home is a record, which wins over user_map.";
        out.gauge(
            "homing_home_records",
            help,
            self.user_table.snapshot().home_records.count(),
        );
        FAILURES.publish();
    }

    fn take_turn(self: &Arc<Self>) -> LoadTurn {
        let mut state = self.state.lock();
        self.turn_ended.wait_while(&mut state, |it| it.is_busy);
        state.is_busy = true;
        LoadTurn(Arc::clone(self))
    }

    /// The file map in force and the stamp that its path has now, if the last attempt does not answer for that.
    fn changed_file(&self) -> Option<(Arc<MapFile>, Option<FileStamp>)> {
        let (file, loaded) = self.state.lock().file()?;
        let stamp = FileStamp::of(&file.path).ok();
        let is_known = match &self.state.lock().refusal {
            Some(refusal) => refusal.stamp == stamp && clock::mono() < refusal.holds_until,
            None => stamp == Some(loaded),
        };
        (!is_known).then_some((file, stamp))
    }

    /// Logs and keeps the reason if `load` fails.
    fn attempt(
        &self,
        stamp: Option<FileStamp>,
        load: impl FnOnce() -> Result<LoadedMap, UserMapError>,
    ) -> Result<LoadedMap, UserMapError> {
        load().inspect_err(|error| {
            tracing::error!("{error}");
            let (text, holds_until) = (error.to_string(), clock::mono().after(REFUSAL_HOLDS));
            self.state.lock().refusal = Some(MapRefusal {
                text,
                stamp,
                holds_until,
            });
        })
    }

    fn connect(
        &self,
        server: &SocketmapServer,
        config: &Config,
    ) -> Result<LoadedMap, UserMapError> {
        let options = SocketmapOptions {
            cache_lifetime: config.user_map_outage_cache,
            requires_records: config.user_map_requires_records,
        };
        if let Some(LoadedMap::Socketmap(client)) = &self.state.lock().in_force
            && client.server() == server
            && client.options() == options
        {
            return Ok(LoadedMap::Socketmap(Arc::clone(client)));
        }
        self.judge_records(options.requires_records)
            .map_err(|cause| UserMapError::new(&server.text, cause))?;
        let client =
            SocketmapClient::start(server.clone(), options, super::tag_finder(&self.user_table));
        let client =
            client.map_err(|it| UserMapError::new(&server.text, RefusalCause::NoThread(it)))?;
        Ok(LoadedMap::Socketmap(Arc::new(client)))
    }

    /// Refuses a map that would stop all logins that the one in force serves, since it requires records that are missing.
    fn judge_records(&self, requires_records: bool) -> Result<(), RefusalCause> {
        let records = &self.user_table.snapshot().home_records;
        let in_force = self.user_table.homes.map();
        let is_new_demand = requires_records && in_force.is_some_and(|map| !map.requires_records());
        match is_new_demand && !records.is_initialised() {
            true => Err(RefusalCause::NoRecords(MissingRecords::of(records))),
            false => Ok(()),
        }
    }

    fn load_file(
        &self,
        path: &Path,
        rules: &Rules,
        config: &Config,
    ) -> Result<LoadedMap, UserMapError> {
        let old = self.state.lock().file();
        let same = old
            .as_ref()
            .filter(|(old, _)| old.path == path && old.table.rules() == rules);
        if let Some((old, stamp)) = same
            && FileStamp::of(path).is_ok_and(|it| it == *stamp)
        {
            return Ok(LoadedMap::File(Arc::clone(old), *stamp));
        }
        let known = known_tags(config, Some(&self.user_table.snapshot()));
        let mut new = MapFile::read(path, rules, &known)?;
        new.bind_tags(&known)?;
        let stamp = new.stamp;
        if let Some((old, _)) = same.filter(|(old, _)| old.digest() == new.digest()) {
            return Ok(LoadedMap::File(Arc::clone(old), stamp));
        }
        self.judge_records(new.requires_records())
            .map_err(|cause| UserMapError::new(path.display(), cause))?;
        if let Some((old, _)) = &old {
            let judged = self.judge_size(old, &new, same.is_none());
            let judged = judged.and_then(|()| self.judge_support(old, &new, config));
            match (&judged, RefusedMap::of(config)) {
                (Ok(()), Some(refused)) => refused.forget(new.digest()),
                (Err(_), Some(refused)) => refused.note(new.digest()),
                (_, None) => {}
            }
            judged.map_err(|cause| UserMapError::new(path.display(), cause))?;
        }
        Ok(LoadedMap::File(Arc::new(new), stamp))
    }

    /// Names the homes that a reload has changed, since an outdated export looks like any other.
    fn log_changes(&self, old: &MapFile, new: &MapFile) {
        let snapshot = self.user_table.snapshot();
        let has_no_record = |name: &[u8]| snapshot.home_records.get(name).is_none();
        let mut moved = MovedUser::all(&old.table, &new.table, has_no_record);
        for user in moved.by_ref().take(LOGGED_CHANGES) {
            tracing::warn!("user_map: {user}");
        }
        if let more @ 1.. = moved.count() {
            tracing::warn!("user_map: it changes {}", counted(more, "more home"));
        }
        if old.requires_records() && !new.requires_records() && snapshot.home_records.count() > 0 {
            tracing::warn!(
                "user_map: the line '{REQUIRE_RECORDS}' is gone. The records still apply, but their loss would not be noticed"
            );
        }
    }

    /// Whether all proxies support the changes of homes from `old` to `new`.
    fn judge_support(
        &self,
        old: &MapFile,
        new: &MapFile,
        config: &Config,
    ) -> Result<(), RefusalCause> {
        let snapshot = self.user_table.snapshot();
        let unsupported = snapshot.homes.unsupported;
        if (config.state_path.is_none() || unsupported.is_some())
            && let Some(user) = MovedUser::between(&old.table, &new.table)
        {
            return Err(match unsupported {
                Some(why) if config.state_path.is_some() => RefusalCause::Unsupported(user, why),
                _ => RefusalCause::NoStatePath(user),
            });
        }
        Ok(())
    }

    /// Whether the change is small, or confirmed. `needs_reload`: `new` belongs to a configuration that is not in force.
    fn judge_size(
        &self,
        old: &MapFile,
        new: &MapFile,
        needs_reload: bool,
    ) -> Result<(), RefusalCause> {
        let (snapshot, digest) = (self.user_table.snapshot(), new.digest());
        if self.state.lock().confirmed == Some(digest) {
            return Ok(());
        }
        // A migration changes as many users at a time as the operator likes, and a record wins over any line.
        let is_intended = |name: &[u8]| {
            snapshot.records.get(RecordKind::Suspension, name).is_some()
                || snapshot.home_records.get(name).is_some()
        };
        let changes = MapChanges::between(&old.table, &new.table, is_intended);
        match changes.need_confirmation() {
            true => Err(RefusalCause::Unconfirmed {
                changes,
                digest,
                needs_reload,
            }),
            false => Ok(()),
        }
    }
}

impl PreparedMap {
    /// Whether it is another map than the one in force.
    pub fn is_new(&self) -> bool {
        let address = |map: &LoadedMap| Arc::as_ptr(&map.shared()).cast::<()>();
        let state = self.turn.0.state.lock();
        state.in_force.as_ref().map(address) != self.map.as_ref().map(address)
    }

    /// Puts the map in force, and returns at once.
    pub fn install(self) {
        let is_same = !self.is_new();
        let PreparedMap { map, turn } = self;
        let loader = Arc::clone(&turn.0);
        let mut state = loader.state.lock();
        state.refusal = None;
        let old = std::mem::replace(&mut state.in_force, map.clone());
        state.confirmed.take_if(|_| !is_same);
        drop(state);
        if is_same {
            return;
        }
        loader
            .user_table
            .homes
            .set_map(map.as_ref().map(LoadedMap::shared));
        match &map {
            Some(LoadedMap::File(file, _)) => tracing::info!("{file}"),
            Some(LoadedMap::Socketmap(client)) => {
                tracing::info!("user_map: {}", client.server().text)
            }
            None => tracing::warn!("user_map is not set any more: users have no fixed home"),
        }
        let end_sessions = move || {
            // The next map waits for this.
            let turn = turn;
            if let (Some(LoadedMap::File(old, _)), Some(LoadedMap::File(new, _))) = (&old, &map) {
                turn.0.log_changes(old, new);
            }
            let [old, new] = [old, map].map(|it| it.as_ref().map(LoadedMap::shared));
            turn.0.sessions.map_changed(old.as_deref(), new.as_deref());
        };
        if let Err(error) = threads::spawn("user-map", Cpus::All, end_sessions) {
            tracing::error!(
                "user_map: sessions at an old home end only at their user's next login: {error}"
            );
        }
    }
}
