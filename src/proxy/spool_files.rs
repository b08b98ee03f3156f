//! The thread `mail-spool`, which makes, writes, reads and closes the files of large messages for one mail thread.
//!
//! The files have no name, so nothing is left of them after a crash. They are never synced: the client keeps its copy
//! until a backend has answered.
//!
//! The thread is confined to one directory for good. When `lmtp_spool_dir` names another, a new thread takes over.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use crossbeam::channel::{Receiver, Sender, bounded, unbounded};
use homing_mail::routed::{SpoolError, UpstreamId};
use homing_os::files::unnamed_file;
use homing_os::sandbox::{self, Files};
use homing_settings::Config;

/// Bytes of discarded messages that may wait for one thread. Only a disk that hangs reaches this limit.
const MAX_ABANDONED: usize = 16 << 20;

/// Work on the file of a message.
pub(crate) enum Job {
    /// Append these pieces. The first job makes the file, in the directory of this configuration.
    Write(Arc<Config>, Vec<Vec<u8>>),
    /// For this upstream: read from this offset this many bytes.
    Read(UpstreamId, u64, usize),
    /// The message has left this many bytes in the queue.
    Close(usize),
}

pub(crate) enum Done {
    /// The result of a write: the number of bytes.
    Written(Result<usize, SpoolError>),
    Read(UpstreamId, Result<Vec<u8>, SpoolError>),
}

/// The result of a job.
pub(crate) struct Spooled {
    pub(crate) client: usize,
    pub(crate) message: u64,
    pub(crate) done: Done,
}

/// Gives a result to the mail thread, without waiting.
pub(crate) type ResultSender = Box<dyn Fn(Spooled) + Send>;

/// The key of a client, and the number of its message.
type Owner = (usize, u64);

/// A mail thread's end. The thread starts with the first large message, and ends with this.
#[derive(Default)]
pub(crate) struct SpoolFiles {
    /// Each message bounds its own jobs.
    jobs: Option<Sender<(Owner, Job)>>,
    /// Bytes in the queue whose message is gone, and bounds them no longer.
    abandoned: Arc<AtomicUsize>,
    last_number: u64,
}

impl SpoolFiles {
    pub fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    /// Queues a job. If that starts the thread, `results` says where all results go.
    pub fn begin(
        &mut self,
        owner: Owner,
        job: Job,
        results: impl FnOnce() -> ResultSender,
    ) -> Result<(), SpoolError> {
        let failed = |why: &dyn std::fmt::Display| {
            SpoolError::File(format!("the spool has no thread: {why}"))
        };
        if matches!(job, Job::Write(..)) && self.abandoned.load(Relaxed) > MAX_ABANDONED {
            let why = "the disk of lmtp_spool_dir does not respond";
            return Err(SpoolError::File(why.to_owned()));
        }
        let jobs = match &mut self.jobs {
            Some(jobs) => jobs,
            none => {
                let (jobs, queue) = unbounded();
                let spooler = Spooler {
                    queue,
                    results: results(),
                    abandoned: Arc::clone(&self.abandoned),
                    files: HashMap::new(),
                };
                let spawned = sandbox::spawn_unconfined("mail-spool", move || spooler.work(None));
                spawned.map_err(|error| failed(&error))?;
                none.insert(jobs)
            }
        };
        jobs.send((owner, job)).map_err(|error| failed(&error))
    }

    /// `unwritten`: the message's bytes that are still in the queue.
    pub fn close(&self, message: u64, unwritten: usize) {
        if let Some(jobs) = &self.jobs {
            self.abandoned.fetch_add(unwritten, Relaxed);
            // A thread that has ended has no files.
            let _ = jobs.send(((0, message), Job::Close(unwritten)));
        }
    }
}

/// What a spool thread leaves to the next one.
struct Spooler {
    queue: Receiver<(Owner, Job)>,
    results: ResultSender,
    abandoned: Arc<AtomicUsize>,
    files: HashMap<u64, File>,
}

/// Device and inode, by which Landlock knows a directory. `None`: it is not there.
fn identity(directory: &Path) -> Option<(u64, u64)> {
    let about = directory.metadata().ok()?;
    Some((about.dev(), about.ino()))
}

impl Spooler {
    /// Confines the thread to the directory of the first job, and does jobs until one needs another directory.
    fn work(mut self, first: Option<(Owner, Job)>) {
        let mut own = None;
        for (owner, job) in first.into_iter().chain(self.queue.clone()) {
            if let Job::Write(config, _) = &job
                && !self.files.contains_key(&owner.1)
            {
                let needed = identity(&config.lmtp_spool_dir);
                if own.is_none() {
                    sandbox::confine(Files::Spool(&config.lmtp_spool_dir), None);
                }
                if *own.get_or_insert(needed) != needed {
                    match self.hand_over((owner, job)) {
                        Some(kept) => self = kept,
                        None => return,
                    }
                    continue;
                }
            }
            self.carry_out(owner, job);
        }
    }

    /// Leaves this job and all later ones to a new thread. Without one the job fails, and the spooler comes back.
    fn hand_over(mut self, (owner, job): (Owner, Job)) -> Option<Spooler> {
        let (sender, handed) = bounded(1);
        let take_over = move || {
            handed
                .recv()
                .map(|(spooler, job)| Spooler::work(spooler, job))
        };
        if sandbox::spawn_unconfined("mail-spool", take_over).is_err() {
            self.carry_out(owner, job);
            return Some(self);
        }
        // The new thread waits for it.
        let _ = sender.send((self, Some((owner, job))));
        None
    }

    fn carry_out(&mut self, (client, message): Owner, job: Job) {
        let done = match job {
            Job::Write(config, pieces) => {
                let directory = &config.lmtp_spool_dir;
                let written = append(self.files.entry(message), directory, &pieces);
                Done::Written(written.map_err(|error| {
                    SpoolError::File(format!(
                        "cannot write to lmtp_spool_dir {}: {error}",
                        directory.display()
                    ))
                }))
            }
            Job::Read(id, offset, length) => {
                let mut piece = vec![0; length];
                let file = self
                    .files
                    .get(&message)
                    .ok_or(io::ErrorKind::NotFound.into());
                let read = file.and_then(|file| file.read_exact_at(&mut piece, offset));
                let failed =
                    |error| SpoolError::File(format!("cannot read from lmtp_spool_dir: {error}"));
                Done::Read(id, read.map(|()| piece).map_err(failed))
            }
            Job::Close(unwritten) => {
                self.abandoned.fetch_sub(unwritten, Relaxed);
                self.files.remove(&message);
                return;
            }
        };
        (self.results)(Spooled {
            client,
            message,
            done,
        });
    }
}

fn append(file: Entry<'_, u64, File>, directory: &Path, pieces: &[Vec<u8>]) -> io::Result<usize> {
    let file = match file {
        Entry::Occupied(file) => file.into_mut(),
        Entry::Vacant(place) => place.insert(unnamed_file(directory)?),
    };
    pieces.iter().try_for_each(|piece| file.write_all(piece))?;
    Ok(pieces.iter().map(Vec::len).sum())
}
