//! A whole file in the place of the one before, which stays as it is if anything fails.

use std::fs::OpenOptions;
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use homing_core::Wall;
use homing_core::state::{Encoder, Head, MAGIC, Places};
use homing_os::clock;
use homing_os::files::{Leftover, temporary_path};
use homing_os::store::{FileKind, Store};
use homing_user_table::UserTable;
use homing_wire::health::MarkLine;

/// Bytes gathered before a write.
const PIECE: usize = 256 * 1024;

/// Writes what the user table holds to the state file. Returns how many users that were. No lock is held but for a
/// copy of a thousandth of the users, and no more than such a copy is held in addition to them.
///
/// # Errors
/// The disk has failed, or another program's file is in the way.
pub(super) fn write(
    store: &Store,
    head: &Head,
    user_table: &UserTable,
    marks: &[MarkLine],
) -> io::Result<u64> {
    let file = store.file(FileKind::STATE);
    let temporary = temporary_path(file.path());
    ours_or_nothing(file.path())?;
    if ours_or_nothing(&temporary)? {
        // Of a process that was killed meanwhile.
        std::fs::remove_file(&temporary)?;
    }
    file.write_with(Leftover::Refuse, |new| {
        write_to(new, head, user_table, marks)
    })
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
    let real = Head {
        clocks_differ: snapshot.clocks_differ,
        partner: snapshot.partner,
        ..head.at(Wall(head.created.0.saturating_add_signed(behind)))
    };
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
