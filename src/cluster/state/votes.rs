//! The file with a named proxy's vote, and the proof that the process which wrote it has ended
//! (docs/guides/named-proxies.md, with fencing).
//!
//! A file may be read while its writer still runs: from a copy, or from a volume that was taken from a lost node. So a
//! process takes over the vote only if the writer has said that it has ended, or if its lock is free on this kernel.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::{Receiver, Sender, bounded, unbounded};
use parking_lot::Mutex;

use crate::messages::ring;
use homing_core::ring::Input;
use homing_os::files::FileIdentity;
use homing_os::mailbox::Mailbox;
use homing_os::store::{FileKind, Store, StoredFile};
use homing_os::threads::{self, Cpus};
use homing_wire::ring::SavedVotes;
use homing_wire::upgrade_state::{VoteHolder, sections, write};
use homing_wire::wiping::Secret;

const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";
/// How long an upgrade or the end of the process waits for the disk.
const LAST_WRITE_LIMIT: Duration = Duration::from_secs(5);

/// `STATE_PATH.votes`. Every process that uses it holds a shared lock on `STATE_PATH.votes.lock`.
#[derive(Debug)]
pub struct VoteFile {
    stored: StoredFile,
    /// This process.
    holder: VoteHolder,
    _lock: File,
}

impl VoteFile {
    /// Returns the file, and what it holds. That has no token unless its process has certainly ended.
    ///
    /// # Errors
    /// The lock cannot be made.
    pub fn open(store: &Store) -> io::Result<(VoteFile, Option<SavedVotes>)> {
        let mut options = OpenOptions::new();
        options
            .read(true)
            .write(true)
            .custom_flags(libc::O_NOFOLLOW);
        let lock = store.file(FileKind::VOTES_LOCK);
        let lock = lock.open_or_create(&mut options)?;
        let is_only_user = lock.try_lock().is_ok();
        lock.lock_shared()?;
        let identity = FileIdentity::from(lock.metadata()?);
        let file = VoteFile {
            holder: VoteHolder {
                boot: std::fs::read_to_string(BOOT_ID).unwrap_or_default(),
                device: identity.device,
                inode: identity.inode,
                has_ended: false,
            },
            stored: store.file(FileKind::VOTES),
            _lock: lock,
        };
        let saved = file.read().map(|(mut votes, writer)| {
            // From now on the file must name this process, or another one could take the same vote.
            let is_ours = is_only_user
                && has_ended(&writer, &file.holder)
                && file.write(&votes, false).is_ok();
            votes.token = votes.token.filter(|_| is_ours);
            votes
        });
        Ok((file, saved))
    }

    /// Without the file this process is like one on a new disk, which is safe.
    fn read(&self) -> Option<(SavedVotes, VoteHolder)> {
        let file = &self.stored;
        let content = match std::fs::read(file.path()) {
            Ok(content) => content,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return None,
            Err(error) => {
                tracing::warn!("state: {file} is not used, it cannot be read: {error}");
                return None;
            }
        };
        let found = decode(&content);
        if found.is_none() {
            tracing::warn!("state: {file} is not used, it is damaged");
        }
        found
    }

    fn write(&self, votes: &SavedVotes, has_ended: bool) -> io::Result<()> {
        let holder = VoteHolder {
            has_ended,
            ..self.holder.clone()
        };
        let mut content = Secret::default();
        write(votes, &mut content);
        write(&holder, &mut content);
        self.stored.write(&*content)
    }

    /// A full disk must not cost the ring a vote. So this process goes on, and leaves the next one no outdated promise.
    fn write_or_remove(&self, votes: &SavedVotes, has_ended: bool) {
        if let Err(error) = self.write(votes, has_ended) {
            // Where this fails the disk is read-only, and the next process cannot claim the file either.
            let _ = self.stored.remove();
            tracing::error!(
                "state: {} cannot be written: {error}. After a restart the other proxies must give this one its \
                 vote again",
                self.stored
            );
        }
    }
}

fn decode(content: &[u8]) -> Option<(SavedVotes, VoteHolder)> {
    let mut sections = sections(content);
    sections.next()?.read().zip(sections.next()?.read())
}

/// Whether the writer of a file has ended, given that nobody else holds the lock that `reader` sees.
fn has_ended(writer: &VoteHolder, reader: &VoteHolder) -> bool {
    let is_same_kernel = !reader.boot.is_empty() && writer.boot == reader.boot;
    let shares_lock = is_same_kernel && writer.device == reader.device;
    writer.inode == reader.inode && (writer.has_ended || shares_lock)
}

enum Job {
    /// Write the latest votes, which have at least this serial.
    Save(u64),
    /// Write the votes for the last time.
    Finish { has_ended: bool, done: Sender<()> },
}

/// Keeps the latest votes of the ring thread, for the disk and for an upgrade. In a ring of addresses it gets none.
#[derive(Debug, Default)]
pub struct VoteKeeper {
    latest: Arc<Mutex<Option<SavedVotes>>>,
    /// The channel to the thread that writes the file. `None`: there is no file.
    writer: Option<Sender<Job>>,
}

impl VoteKeeper {
    /// Starts a thread that writes `file`, and tells `ring` of each write.
    ///
    /// # Errors
    /// Out of threads.
    pub fn start(
        votes: Option<SavedVotes>,
        file: Option<VoteFile>,
        ring: Arc<Mailbox<ring::Message>>,
    ) -> io::Result<VoteKeeper> {
        let latest = Arc::new(Mutex::new(votes));
        let Some(file) = file else {
            let writer = None;
            return Ok(VoteKeeper { latest, writer });
        };
        let (writer, jobs) = unbounded();
        let shared = Arc::clone(&latest);
        threads::spawn("votes", Cpus::All, move || {
            serve(&file, &shared, &jobs, &ring);
        })?;
        let writer = Some(writer);
        Ok(VoteKeeper { latest, writer })
    }

    /// Carries out [`homing_core::ring::Output::SaveVotes`]. It does not wait.
    pub fn save(&self, serial: u64, votes: SavedVotes) {
        *self.latest.lock() = Some(votes);
        if let Some(writer) = &self.writer {
            // The thread ends only after the ring thread.
            let _ = writer.send(Job::Save(serial));
        }
    }

    /// What the process after an upgrade takes over.
    pub fn latest(&self) -> Option<SavedVotes> {
        self.latest.lock().clone()
    }

    /// The ring thread has ended. `has_ended`: no process has taken over, so the next one that starts may have the vote.
    pub fn finish(&self, has_ended: bool) {
        let (done, wait) = bounded(1);
        let job = Job::Finish { has_ended, done };
        if let Some(Ok(())) = self.writer.as_ref().map(|writer| writer.send(job)) {
            // Without the last write the next process waits for a lease that nobody holds, and no more.
            let _ = wait.recv_timeout(LAST_WRITE_LIMIT);
        }
    }
}

fn serve(
    file: &VoteFile,
    latest: &Mutex<Option<SavedVotes>>,
    jobs: &Receiver<Job>,
    ring: &Mailbox<ring::Message>,
) {
    let write = |has_ended| {
        let votes = latest.lock().clone();
        if let Some(votes) = votes {
            file.write_or_remove(&votes, has_ended);
        }
    };
    for job in jobs {
        match job {
            // The next job writes the same.
            Job::Save(_) if !jobs.is_empty() => {}
            Job::Save(serial) => {
                write(false);
                ring.send(ring::Message::Input(Input::VotesSaved(serial)));
            }
            Job::Finish { has_ended, done } => {
                write(has_ended);
                // The other side may have given up.
                let _ = done.send(());
                // The lock is held until the process ends.
                return jobs.iter().for_each(drop);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use homing_kit::child;

    use super::*;

    const GOLDEN: &[u8] = include_bytes!("../../../tests/golden/state/state.votes");

    #[test]
    fn a_file_of_this_format_opens_whole() {
        let (votes, holder) = decode(GOLDEN).unwrap();
        let voters = votes.voters.as_ref().unwrap();
        assert!(voters.is_valid() && voters.seats.len() == 3 && holder.has_ended);
        let is_own = |seat: &homing_wire::ring::Seat| {
            seat.member == votes.member && seat.holder == votes.token
        };
        assert!(voters.seats.iter().any(is_own));
        let mut written = Secret::default();
        write(&votes, &mut written);
        write(&holder, &mut written);
        assert_eq!(&*written, GOLDEN);
    }

    #[test]
    fn the_vote_passes_only_from_a_process_that_has_certainly_ended() {
        // A program that another test starts inherits the file's lock for a moment.
        if !child::is_inside() {
            return child::pass_alone();
        }
        let (votes, _) = decode(GOLDEN).unwrap();
        let directory = tempfile::tempdir().unwrap();
        let state = Store::at(directory.path().join("state"));
        let token_in = |state: &Store| VoteFile::open(state).unwrap().1.unwrap().token;

        let (mut first, nothing) = VoteFile::open(&state).unwrap();
        assert_eq!(nothing, None);
        first.write(&votes, false).unwrap();
        assert_eq!(token_in(&state), None, "it runs");
        let copy = Store::at(directory.path().join("copy"));
        std::fs::copy(first.stored.path(), copy.file(FileKind::VOTES).path()).unwrap();
        assert_eq!(token_in(&copy), None, "a copy");
        drop(first);
        assert_eq!(token_in(&state), votes.token, "it has crashed here");

        for has_ended in [false, true] {
            first = VoteFile::open(&state).unwrap().0;
            first.holder.boot = "another node".to_owned();
            first.write(&votes, has_ended).unwrap();
            drop(first);
            assert_eq!(token_in(&state).is_some(), has_ended);
        }
    }
}
