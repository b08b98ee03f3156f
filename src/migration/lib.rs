//! Has a backend pull a user's mail from another one, and compares both, for `homing user migrate` (docs/migrate/dovecot-2.4.md).
//!
//! The command line decides when each step runs. A step has a thread of its own, which waits for the backends.
//!
//! | module | what it does |
//! |---|---|
//! | `steps` | what each step does |
//! | `account_name` | by which name the backends know the user |
//! | `transfer` | the two passes to one target |
//! | `first_passes` | what the first pass leaves for the last one |
//! | `mirror` | the command by which the target copies |
//! | `findings` | compares, corrects, and gives the verdict |
//! | `sieve` | whether the new backend compiles the active script |
//! | `sharing` | with whom the user shares folders |
//! | `account` | reads what the user has at a backend |
//! | `backends`, `login`, `connection` | how the backends are reached |
//! | `privacy` | whether a copy has TLS where logins need it |
//! | `auth`, `home` | where an auth service and the map place the user |
//! | `hold` | keeps the user's place at both backends |
//! | [`inventory`] | what a user has at a backend, and how a copy differs from it |
//! | [`mailbox_client`] | the dialogue by which Homing reads a mailbox |
//!
//! The last two are pure, as [`homing_mail`] is. `tests/tidy` checks that.

#![forbid(unsafe_code)]

mod account;
mod account_name;
mod auth;
mod backends;
mod connection;
mod findings;
mod first_passes;
mod hold;
mod home;
pub mod inventory;
mod login;
pub mod mailbox_client;
mod mirror;
mod privacy;
mod sharing;
mod sieve;
mod steps;
mod transfer;

use std::collections::BTreeMap;
use std::sync::Arc;

use homing_core::Mono;
use homing_mail::name::home_key;
use homing_os::sandbox::{self, Files};
use homing_os::wiping_allocator::wipe_freed_memory;
use homing_os::{clock, random};
use homing_proxy::registry::Registry;
use homing_proxy::{BackendKicks, MailProxy};
use homing_user_table::UserTable;
use homing_wire::copy::{CopyState, CopyStatus, CopyStep, StartCopy};
use homing_wire::identity::BackendId;
use parking_lot::Mutex;

use first_passes::FirstPasses;
pub use login::migration_login_warning;

/// Most steps at a time: twice the highest `--parallel`.
const MAX_RUNNING: usize = 512;
/// A result is kept for this long after its step has ended, or after it was last read.
const RESULT_LIFETIME: u64 = 60 * Mono::SECOND;
/// Users in one part of a listing.
const PART: usize = 5000;

/// Why a step has not succeeded.
#[derive(Debug, thiserror::Error)]
pub enum CopyError {
    /// This user must not migrate. The old backend is unchanged, and no foreign mail was deleted.
    #[error("{0}")]
    Refused(String),
    /// Another attempt may succeed.
    #[error("{0}")]
    Failed(String),
}

impl CopyError {
    /// Adds a sentence.
    fn with_remedy(mut self, remedy: &str) -> CopyError {
        let (CopyError::Refused(text) | CopyError::Failed(text)) = &mut self;
        *text = format!("{}. {remedy}", text.trim_end_matches('.'));
        self
    }
}

struct CopyJob {
    /// The key of the mailbox that is being copied.
    mailbox: Option<Vec<u8>>,
    /// The job's status, without the listed users.
    status: CopyStatus,
    users: Vec<String>,
    /// When the job has ended, or was last read.
    touched: Mono,
}

/// The steps that run, and those that have ended lately.
pub struct Copies {
    registry: Arc<Registry>,
    /// Knows the doveadm ports and passwords of the backends.
    backend_kicks: Arc<BackendKicks>,
    jobs: Mutex<BTreeMap<String, CopyJob>>,
    first_passes: FirstPasses,
}

impl Copies {
    /// No step runs yet. Steps stay with their process, so an upgrade hands nothing over.
    pub fn new(proxy: &MailProxy) -> Copies {
        Copies {
            registry: Arc::clone(&proxy.registry),
            backend_kicks: Arc::clone(&proxy.backend_kicks),
            jobs: Mutex::default(),
            first_passes: FirstPasses::default(),
        }
    }

    /// How many copies of a mailbox run. Each counts as a session for a suspension, so that no migration goes on beside
    /// the copy of another.
    pub fn running(&self, mailbox: &[u8]) -> usize {
        let key = home_key(mailbox);
        let jobs = self.jobs.lock();
        jobs.values()
            .filter(|job| job.mailbox.as_deref() == Some(&key))
            .count()
    }

    /// The state of a step, with the listed users from `first` on. `None`: there is no such step.
    pub fn status(&self, id: &str, first: usize) -> Option<CopyStatus> {
        let mut jobs = self.jobs.lock();
        let job = jobs.get_mut(id)?;
        job.touched = clock::mono();
        let end = first.saturating_add(PART).min(job.users.len());
        Some(CopyStatus {
            users: job.users.get(first..end).unwrap_or_default().to_vec(),
            next: (end < job.users.len()).then(|| end.to_string()),
            ..job.status.clone()
        })
    }

    fn add(&self, mailbox: Option<Vec<u8>>) -> Result<String, CopyError> {
        let now = clock::mono();
        let is_running = |job: &CopyJob| job.status.state == CopyState::Running;
        let mut jobs = self.jobs.lock();
        jobs.retain(|_, job| is_running(job) || now.since(job.touched) < RESULT_LIFETIME);
        if jobs.values().filter(|job| is_running(job)).count() >= MAX_RUNNING {
            let text = format!("{MAX_RUNNING} copies are in progress at this proxy");
            return Err(CopyError::Failed(text));
        }
        if mailbox.is_some() && jobs.values().any(|job| job.mailbox == mailbox) {
            let text = "another copy of this user is in progress";
            return Err(CopyError::Failed(text.to_owned()));
        }
        let id = format!("{:016x}", random::seed());
        let job = CopyJob {
            mailbox,
            status: CopyStatus::default(),
            users: Vec::new(),
            touched: now,
        };
        jobs.insert(id.clone(), job);
        Ok(id)
    }

    fn end(&self, id: &str, result: Result<CopyStatus, CopyError>) {
        let ended = |state, detail| CopyStatus {
            state,
            detail,
            ..CopyStatus::default()
        };
        let mut status = match result {
            Ok(status) => CopyStatus {
                state: CopyState::Done,
                ..status
            },
            Err(CopyError::Refused(why)) => ended(CopyState::Refused, why),
            Err(CopyError::Failed(why)) => ended(CopyState::Failed, why),
        };
        let job = CopyJob {
            mailbox: None,
            users: std::mem::take(&mut status.users),
            status,
            touched: clock::mono(),
        };
        self.jobs.lock().insert(id.to_owned(), job);
    }

    /// Begins a step of a migration, and returns its id. `mailbox` is Homing's name for `request.user`.
    ///
    /// # Errors
    /// Too many steps run, or one for this user does.
    pub fn start_copy(
        self: &Arc<Self>,
        user_table: &Arc<UserTable>,
        mailbox: String,
        request: StartCopy,
    ) -> Result<String, CopyError> {
        let copies = matches!(
            request.step,
            CopyStep::Trial | CopyStep::First | CopyStep::Last
        );
        let key = copies.then(|| home_key(mailbox.as_bytes()).into_owned());
        self.start_job(user_table, key, move |tier| {
            steps::run(tier, &mailbox, &request)
        })
    }

    /// Begins to list the users of a backend, and returns the id of that.
    ///
    /// # Errors
    /// Too many steps run.
    pub fn start_listing(
        self: &Arc<Self>,
        user_table: &Arc<UserTable>,
        backend: BackendId,
    ) -> Result<String, CopyError> {
        self.start_job(user_table, None, move |tier| {
            steps::list_users(tier, backend)
        })
    }

    fn start_job(
        self: &Arc<Self>,
        user_table: &Arc<UserTable>,
        mailbox: Option<Vec<u8>>,
        work: impl FnOnce(&Tier) -> Result<CopyStatus, CopyError> + Send + 'static,
    ) -> Result<String, CopyError> {
        let id = self.add(mailbox)?;
        let tier = Tier {
            copies: Arc::clone(self),
            user_table: Arc::clone(user_table),
            job: id.clone(),
        };
        let spawned = sandbox::spawn_unconfined("copy", move || {
            wipe_freed_memory();
            sandbox::confine(Files::None, None);
            let result = work(&tier);
            tier.copies.end(&tier.job, result);
        });
        if let Err(error) = spawned {
            let failure = CopyError::Failed(format!("cannot start a thread: {error}"));
            self.end(&id, Err(failure));
        }
        Ok(id)
    }
}

/// What a step works with.
struct Tier {
    copies: Arc<Copies>,
    user_table: Arc<UserTable>,
    /// The id of the step.
    job: String,
}

impl Tier {
    /// Changes the status that is shown while the step runs.
    fn show_progress(&self, change: impl FnOnce(&mut CopyStatus)) {
        if let Some(job) = self.copies.jobs.lock().get_mut(&self.job) {
            change(&mut job.status);
        }
    }
}
