//! Reads a map file, and tells whether it has changed since.

use std::borrow::Cow;
use std::fmt;
use std::fs::{self, File};
use std::io::{BufRead, Seek};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::refused::RefusedMap;
use super::{RefusalCause, UserMapError, known_tags};
use homing_mail::export::BareNames;
use homing_mail::name::Rules;
use homing_mail::user_map::{KnownTags, MapParser, MapTable};
use homing_os::memory::MemoryCaps;
use homing_os::random;
use homing_os::threads::{self, Cpus};
use homing_settings::Config;
use homing_settings::user_map::UserMapSource;
use homing_user_table::homes::{MapResult, UserMap};
use homing_wire::home::MapLine;
use homing_wire::text::TextReader;
use homing_wire::words::counted;

/// Bytes that are parsed between two checks of the memory. A default domain can make short lines 60 times as long.
const UNCHECKED: usize = 4096;
/// How often a file is read that changes meanwhile. The commands of a migration may each append a line.
const MAX_READS: usize = 10;
/// Two changes within one tick of the kernel's clock leave the same time. A tick has 10 ms at most.
const TICK: Duration = Duration::from_millis(20);
/// The wait for the next modification time on a file system that has whole seconds.
const COARSE_TICK: Duration = Duration::from_millis(1020);

/// What any change of a file changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FileStamp {
    inode: (u64, u64),
    size: u64,
    changed: (i64, i64),
}

impl FileStamp {
    pub(super) fn of(path: &Path) -> Result<FileStamp, RefusalCause> {
        let about = fs::metadata(path)?;
        let stamp = FileStamp {
            inode: (about.dev(), about.ino()),
            size: about.size(),
            changed: (about.ctime(), about.ctime_nsec()),
        };
        // Opening a FIFO would wait for ever.
        about.is_file().then_some(stamp).ok_or(RefusalCause::NoFile)
    }
}

/// A map file that was read.
pub struct MapFile {
    pub(super) path: PathBuf,
    pub(super) stamp: FileStamp,
    pub(super) table: MapTable,
}

impl MapFile {
    /// Reads the file that a configuration names, if it names one. That takes seconds for millions of users.
    ///
    /// # Errors
    /// It cannot be read, a line is wrong, or a reload has refused it. Whether its tags exist is not checked yet.
    pub fn of(config: &Config) -> Result<Option<MapFile>, UserMapError> {
        let Some(UserMapSource::File(path)) = &config.user_map else {
            return Ok(None);
        };
        let file = MapFile::read(path, &rules(config, path)?, &known_tags(config, None))?;
        match RefusedMap::of(config).filter(|refused| refused.has(file.digest())) {
            Some(refused) => {
                let cause = RefusalCause::RefusedBefore(refused.into_path());
                Err(UserMapError::new(path.display(), cause))
            }
            None => Ok(Some(file)),
        }
    }

    pub(super) fn read(
        path: &Path,
        rules: &Rules,
        known: &KnownTags,
    ) -> Result<MapFile, UserMapError> {
        let refusal = |cause| UserMapError::new(path.display(), cause);
        for _ in 0..MAX_READS {
            let stamp = FileStamp::of(path).map_err(refusal)?;
            // From then on each write changes the stamp.
            std::thread::sleep(if stamp.changed.1 == 0 {
                COARSE_TICK
            } else {
                TICK
            });
            let file = File::open(path).map_err(|it| refusal(it.into()))?;
            let table = parse(
                &file,
                MapParser::new(rules.clone(), known.clone(), random::seed()),
            );
            // A file that was replaced by a rename meanwhile was read whole all the same.
            let about = file.metadata().map_err(|it| refusal(it.into()))?;
            let is_replaced = about.nlink() == 0 && (about.dev(), about.ino()) == stamp.inode;
            if is_replaced || FileStamp::of(path).is_ok_and(|it| it == stamp) {
                let (path, table) = (path.to_owned(), table.map_err(refusal)?);
                return Ok(MapFile { path, stamp, table });
            }
        }
        Err(refusal(RefusalCause::Changing))
    }

    pub(super) fn bind_tags(&mut self, known: &KnownTags) -> Result<(), UserMapError> {
        let bound = self.table.bind_tags(known);
        bound.map_err(|fault| UserMapError::new(self.path.display(), fault))
    }
}

/// The name rules of logins, for the map at `path`.
pub(super) fn rules(config: &Config, path: &Path) -> Result<Rules, UserMapError> {
    homing_settings::files::names(config).map_err(|cause| UserMapError::new(path.display(), cause))
}

/// Stops before the table outgrows a cap on memory. The error then estimates the need of the whole file.
fn parse(mut file: &File, mut parser: MapParser) -> Result<MapTable, RefusalCause> {
    let room = MemoryCaps::own().room();
    let mut input = TextReader::new(file)?;
    while let piece @ [_, ..] = input.fill_buf()? {
        let (piece, rest) = piece.split_at(piece.len().min(UNCHECKED));
        parser.push(piece)?;
        let taken = parser.memory() as u64;
        if let Some(room) = room
            && !room.fits(taken)
        {
            let parsed = file.stream_position()?.saturating_sub(rest.len() as u64);
            let needed = taken.saturating_mul(file.metadata()?.len()) / parsed.max(1);
            return Err(room.shortage(needed).into());
        }
        let length = piece.len();
        input.consume(length);
    }
    Ok(parser.finish()?)
}

impl fmt::Display for MapFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (names, digest) = (counted(self.table.names(), "name"), self.table.digest());
        write!(
            f,
            "user_map: {}: {names}, digest {digest:016x}",
            self.path.display()
        )
    }
}

impl UserMap for MapFile {
    fn digest(&self) -> u64 {
        self.table.digest()
    }

    fn look_up(&self, mailbox: &[u8]) -> Option<MapResult> {
        Some(Ok(self.table.tag_of(mailbox).map(Box::from)))
    }

    fn line(&self, mailbox: &[u8]) -> Option<MapLine> {
        Some(self.table.home_of(mailbox)?.0)
    }

    fn key<'a>(&self, mailbox: &'a [u8]) -> Cow<'a, [u8]> {
        self.table.key(mailbox).into()
    }

    fn requires_records(&self) -> bool {
        self.table.requires_records()
    }

    fn bare_names(&self) -> Option<&BareNames> {
        Some(self.table.bare_names())
    }

    fn sums(&self) -> &[u64] {
        self.table.sums()
    }

    fn groups_of(&self, mailbox: &[u8]) -> Vec<usize> {
        self.table.groups_of(mailbox)
    }
}

impl Drop for MapFile {
    /// A serving thread may hold the last reference, and would wipe and unmap hundreds of megabytes.
    fn drop(&mut self) {
        let table = std::mem::take(&mut self.table);
        // Without a thread it is freed here.
        let _ = threads::spawn("user-map", Cpus::All, move || drop(table));
    }
}
