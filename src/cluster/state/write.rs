//! A whole file in the place of the one before, which stays as it is if anything fails.

use std::fs::{File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use homing_core::Wall;
use homing_core::state::{Encoder, Head, MAGIC, Places};
use homing_os::clock;
use homing_user_table::UserTable;
use homing_wire::health::MarkLine;

/// Bytes gathered before a write.
const PIECE: usize = 256 * 1024;

/// Writes what the user table holds to `path`. Returns how many users that were. No lock is held but for a
/// copy of a thousandth of the users, and no more than such a copy is held in addition to them.
///
/// # Errors
/// `path` is then what it was.
pub(super) fn write(
    path: &Path,
    head: &Head,
    user_table: &UserTable,
    marks: &[MarkLine],
) -> io::Result<u64> {
    let beside = beside(path);
    ours_or_nothing(path)?;
    if ours_or_nothing(&beside)? {
        // Of a process that was killed meanwhile.
        std::fs::remove_file(&beside)?;
    }
    let mut file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .custom_flags(libc::O_NOFOLLOW)
        .open(&beside)?;
    let written = write_to(&mut file, head, user_table, marks);
    let done = written.and_then(|users| {
        file.sync_all()?;
        std::fs::rename(&beside, path)?;
        sync_directory(path)?;
        Ok(users)
    });
    if done.is_err() {
        // It has its new name already if the directory alone could not be written.
        let _ = std::fs::remove_file(&beside);
    }
    done
}

fn beside(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".new");
    name.into()
}

/// Whether there is a file, which may be replaced then.
///
/// # Errors
/// It is something else than a state that Homing has written, or begun to.
fn ours_or_nothing(path: &Path) -> io::Result<bool> {
    // Anyone who opens a FIFO would wait for a writer.
    let flags = libc::O_NOFOLLOW | libc::O_NONBLOCK;
    let opened = OpenOptions::new().read(true).custom_flags(flags).open(path);
    let is_ours = match opened {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => return Err(error),
        Err(_) => false,
        Ok(file) => {
            let is_file = file.metadata()?.is_file();
            let mut begin = Vec::new();
            if is_file {
                file.take(MAGIC.len() as u64).read_to_end(&mut begin)?;
            }
            is_file && MAGIC.starts_with(&begin)
        }
    };
    if is_ours {
        return Ok(true);
    }
    let path = path.display();
    Err(io::Error::other(format!(
        "{path} is in the way, and Homing has not written it: move it, or set another state_path"
    )))
}

/// Without it a power cut could undo the rename.
fn sync_directory(path: &Path) -> io::Result<()> {
    let parent = path
        .parent()
        .filter(|parent| !parent.as_os_str().is_empty());
    File::open(parent.unwrap_or(Path::new(".")))?.sync_all()
}

/// Writes what the user table holds, and nothing more. Returns how many users that were.
///
/// # Errors
/// Those of `file`.
pub fn write_to(
    file: &mut impl Write,
    head: &Head,
    user_table: &UserTable,
    marks: &[MarkLine],
) -> io::Result<u64> {
    let snapshot = user_table.snapshot();
    // The reader of the file has the system's clock.
    let behind = clock::behind();
    let mut out = Vec::new();
    let real = head.at(Wall(head.created.0.saturating_add_signed(behind)));
    let mut encoder = Encoder::begin(&real, &mut out);
    let (backends, places) = Places::of(&snapshot, marks);
    encoder.backends(&backends, &mut out);
    encoder.gone(&snapshot.gone, &mut out);
    encoder.flushing(&snapshot.flushing, &mut out);
    encoder.drains(&snapshot.drains, &mut out);
    let mut placed = Vec::new();
    let mut failed = None;
    user_table.each_shard(head.created, &snapshot, |entries| {
        if failed.is_some() {
            return;
        }
        placed.clear();
        // Backends may have gone since, and their slots been given to others.
        let now = user_table.snapshot();
        let place = |entry| places.place(entry, &now, behind);
        placed.extend(entries.iter().filter_map(place));
        encoder.users(&mut placed, &mut out);
        if out.len() >= PIECE {
            failed = file.write_all(&out).err();
            out.clear();
        }
    });
    if let Some(error) = failed {
        return Err(error);
    }
    let users = encoder.user_count();
    encoder.end(&mut out);
    file.write_all(&out)?;
    Ok(users)
}
