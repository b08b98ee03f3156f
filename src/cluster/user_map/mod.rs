//! `user_map` at a running proxy (docs/guides/local-disks.md). Its formats are in [`homing_mail::user_map`].
//!
//! | module | what it does |
//! |---|---|
//! | `loader` | puts a map in force, or keeps the old one and says why |
//! | `file` | reads a map file |
//! | `refused` | lets a start refuse the map that a reload has refused |
//! | `renamed` | the mailboxes whose records a configuration would not find |
//! | `domains` | saves which default domains and aliases of domains have been in force |
//! | `outage_cache` | the last answers of a socketmap |
//! | `last_failure` | the last failed lookup of a socketmap |
//! | `socketmap`, `connection` | asks a socketmap server; one connection to it |

mod connection;
mod domains;
mod file;
mod last_failure;
mod loader;
mod outage_cache;
mod refused;
mod renamed;
mod socketmap;

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;

pub use domains::{UnreadDomains, reload_name_rules, start_name_rules};
pub use file::MapFile;
pub use loader::{PreparedMap, UserMapLoader};
pub use renamed::{RenamedCheckError, renamed_mailboxes};

use connection::SocketmapConnection;
use homing_core::homes::{MissingRecords, Unsupported};
use homing_core::snapshot::Snapshot;
use homing_mail::user_map::{KnownTags, MapChanges, MapFault, MovedUser};
use homing_os::memory::MemoryShortage;
use homing_settings::Config;
use homing_settings::files::SetupError;
use homing_settings::user_map::UserMapSource;
use homing_user_table::UserTable;

/// Why a map is not put in force.
#[derive(Debug, thiserror::Error)]
#[error("user_map: {map}: {cause}")]
pub struct UserMapError {
    map: String,
    #[source]
    cause: Box<RefusalCause>,
}

#[derive(Debug, thiserror::Error)]
enum RefusalCause {
    #[error("it cannot be read: {0}")]
    Unreadable(#[from] io::Error),
    #[error("it is not a regular file")]
    NoFile,
    #[error("it changes while it is read: write a new file, and rename it")]
    Changing,
    #[error("it {0}")]
    Memory(#[from] MemoryShortage),
    #[error(transparent)]
    Content(#[from] MapFault),
    #[error(transparent)]
    Aliases(#[from] SetupError),
    #[error(
        "it {changes}, as a truncated export might. If that is intended, run `homing user-map --confirm {digest:016x}`{}",
        if *needs_reload { " and reload again" } else { "" }
    )]
    Unconfirmed {
        changes: MapChanges,
        digest: u64,
        needs_reload: bool,
    },
    #[error(
        "a reload has rejected this map, for a reason that the log has. Repair it, or remove {} if it is intended",
        .0.display()
    )]
    RefusedBefore(std::path::PathBuf),
    #[error(transparent)]
    NoRecords(MissingRecords),
    #[error("{0}, which needs state_path: set it at all proxies, and restart them")]
    NoStatePath(MovedUser),
    #[error("{0}, but {1}")]
    Unsupported(MovedUser, Unsupported),
    #[error("cannot create a thread: {0}")]
    NoThread(io::Error),
    #[error(transparent)]
    Socketmap(#[from] connection::SocketmapError),
}

impl UserMapError {
    fn new(map: impl ToString, cause: impl Into<RefusalCause>) -> UserMapError {
        UserMapError {
            map: map.to_string(),
            cause: Box::new(cause.into()),
        }
    }

    /// Whether a start goes on. A socketmap server may start after the proxy.
    pub fn is_temporary(&self) -> bool {
        matches!(*self.cause, RefusalCause::Socketmap(_))
    }
}

/// The tags of the configuration, and those of the backends that the ring has now.
fn known_tags(config: &Config, snapshot: Option<&Snapshot>) -> KnownTags {
    let configured = config.backend_tags();
    let running = snapshot.into_iter().flat_map(|snapshot| {
        let backends = snapshot.backends.iter().flatten();
        let used: std::collections::BTreeSet<u16> = backends.map(|it| it.shown.tag.0).collect();
        let all = snapshot.tags.iter().map(|(name, id)| (&**name, id.0));
        let all = all.chain([(&b""[..], 0)]);
        all.filter(move |(_, id)| used.contains(id)).map(|it| it.0)
    });
    configured.map(str::as_bytes).chain(running).collect()
}

/// For `homing check`: reads the file, or asks the socketmap once. Returns a sentence about a map that is usable.
///
/// # Errors
/// The map is not usable.
pub fn check(config: &Config) -> Result<Option<String>, UserMapError> {
    if let Some(UserMapSource::Socketmap(server)) = &config.user_map {
        let reply = SocketmapConnection::new(server).ask(b"*", connection::deadline());
        reply.map_err(|cause| UserMapError::new(&server.text, cause))?;
        return Ok(Some(format!("user_map: {} responds", server.text)));
    }
    let Some(mut file) = MapFile::of(config)? else {
        return Ok(None);
    };
    file.bind_tags(&known_tags(config, None))?;
    Ok(Some(file.to_string()))
}

/// Makes the function that finds tags for the answers of a socketmap. The table owns the map, which must not own the
/// table in turn.
fn tag_finder(user_table: &Arc<UserTable>) -> socketmap::FindTag {
    let user_table = Arc::downgrade(user_table);
    // With the generation of the snapshot that has them.
    let cache = Mutex::new((None, KnownTags::default()));
    Box::new(move |word| {
        let mut cache = cache.lock();
        if let Some(table) = user_table.upgrade()
            && let snapshot = table.snapshot()
            && cache.0.replace(snapshot.generation) != Some(snapshot.generation)
        {
            cache.1 = known_tags(&table.config().load(), Some(&snapshot));
        }
        cache.1.find(word).map(Box::from)
    })
}
