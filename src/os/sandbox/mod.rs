//! Confines the threads that read from the network.
//!
//! Each such thread calls [`confine`] before its loop. That cannot be undone, and threads that it starts inherit it. So
//! work that needs files or programs goes to [`spawn_unconfined`] or [`run_unconfined`].
//!
//! | module | what it does |
//! |---|---|
//! | `files` | Landlock: which files a thread may open |
//! | `calls` | seccomp: which system calls it may make |
//! | `ring` | which operations its io_uring accepts |
//! | `starter` | starts threads that are not confined |
//! | `test_builds` | tries what the sandbox forbids, for tests |
//! | `trial` | finds out whether an outer filter would kill the process for a layer's system calls |
//! | `watch` | turns a refusal into a failed test |
//!
//! A layer that the kernel or a container refuses is left out, and [`layers`] says so.

#[cfg_attr(
    not(all(
        any(target_arch = "x86_64", target_arch = "aarch64"),
        target_endian = "little",
        target_pointer_width = "64"
    )),
    path = "calls_elsewhere.rs"
)]
mod calls;
mod files;
mod ring;
mod starter;
#[cfg(debug_assertions)]
pub(crate) mod test_builds;
mod trial;
#[cfg(debug_assertions)]
#[cfg_attr(
    not(all(
        any(target_arch = "x86_64", target_arch = "aarch64"),
        target_endian = "little",
        target_pointer_width = "64"
    )),
    path = "watch_elsewhere.rs"
)]
pub(crate) mod watch;

use std::io;
use std::os::fd::RawFd;
use std::path::Path;
use std::sync::OnceLock;

pub(crate) use ring::restrict as restrict_ring;
pub use starter::{run_unconfined, spawn_unconfined};

use crate::driver::may_use_io_uring;
use crate::threads::{self, Cpus};

/// The files that a confined thread may open. Descriptors that are open already stay usable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Files<'a> {
    /// The thread has no access to files.
    None,
    /// The thread may list any directory, but open no file in it.
    Listings,
    /// The thread may read below this directory.
    Read(&'a Path),
    /// The thread may make, write, read and remove plain files below this directory.
    Spool(&'a Path),
}

/// A mechanism of the kernel that confines threads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layer {
    /// No program gains privileges.
    NoNewPrivs,
    /// Limits files.
    Landlock,
    /// Limits system calls.
    Seccomp,
    /// Limits the operations of io_uring.
    IoUring,
}

impl Layer {
    const ALL: [Layer; 4] = [
        Layer::NoNewPrivs,
        Layer::Landlock,
        Layer::Seccomp,
        Layer::IoUring,
    ];

    /// The layer's name in the log, in metrics and in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Layer::NoNewPrivs => "no_new_privs",
            Layer::Landlock => "landlock",
            Layer::Seccomp => "seccomp",
            Layer::IoUring => "io_uring",
        }
    }

    /// Calls `apply`, unless that would kill the process. The first failure is kept and logged.
    fn apply(self, apply: impl FnOnce() -> Result<(), LayerError>) {
        let failure = &FAILURES[self as usize];
        let is_fatal = matches!(failure.get(), Some(LayerError::Killed));
        if !is_fatal
            && let Err(error) = apply()
            && failure.set(error).is_ok()
            && let Some(error) = failure.get()
        {
            tracing::warn!("sandbox: {} is not in force: {error}", self.name());
        }
    }
}

/// Why a layer is not in force.
#[derive(Debug, thiserror::Error)]
pub enum LayerError {
    /// The operator wants none.
    #[error("sandbox = false")]
    Off,
    /// The kernel does not offer Landlock, or the question was refused.
    #[error(
        "it needs Linux 5.13 with landlock in lsm=, and a systemd unit or container that allows the landlock_* calls"
    )]
    NoLandlock,
    /// There is no list of system calls.
    #[error("Homing has a filter only for x86_64 and aarch64")]
    Architecture,
    /// An outer filter answers the layer's system calls with SIGSYS.
    #[error(
        "the systemd unit or container forbids its system calls: add them to SystemCallFilter="
    )]
    Killed,
    /// A system call has failed.
    #[error(
        "{0}: check the kernel, and SystemCallFilter= of the systemd unit or the container's profile"
    )]
    Refused(Box<dyn std::error::Error + Send + Sync>),
}

impl LayerError {
    fn refused(error: impl std::error::Error + Send + Sync + 'static) -> LayerError {
        LayerError::Refused(Box::new(error))
    }
}

/// The first failure of each layer, in the order of [`Layer::ALL`].
static FAILURES: [OnceLock<LayerError>; 4] = [const { OnceLock::new() }; 4];

/// Makes [`confine`] take effect from now on, and finds out which layers there are.
///
/// Call it once, before any driver is made, with the final user and signal mask: unconfined threads inherit them from
/// the caller. No thread may change the user afterwards.
///
/// # Errors
/// Out of threads.
pub fn enable() -> io::Result<()> {
    Layer::Landlock.apply(|| trial::survives(&files::CALLS));
    Layer::Seccomp.apply(|| trial::survives(&[libc::SYS_seccomp]));
    #[cfg(debug_assertions)]
    watch::start();
    starter::start()?;
    // The status is right before the first serving thread runs.
    let first = threads::spawn("sandbox", Cpus::All, || apply_all(Files::None, None))?;
    first.join().map_err(|_| io::Error::other("it panicked"))
}

/// Confines the calling thread for good, if the sandbox is enabled. `ring`: the only io_uring that it may enter.
pub fn confine(files: Files<'_>, ring: Option<RawFd>) {
    if starter::is_running() {
        apply_all(files, ring);
    }
    #[cfg(debug_assertions)]
    test_builds::try_calls();
}

fn apply_all(files: Files<'_>, ring: Option<RawFd>) {
    Layer::NoNewPrivs.apply(|| nix::sys::prctl::set_no_new_privs().map_err(LayerError::refused));
    Layer::Landlock.apply(|| files::restrict(files));
    // Last: the filter forbids the calls above.
    Layer::Seccomp.apply(|| calls::restrict(files, ring));
}

/// Each layer, and why it is not in force in all confined threads. [`Layer::IoUring`] is missing in a process without
/// io_uring.
pub fn layers() -> impl Iterator<Item = (Layer, Option<&'static LayerError>)> {
    let failure = |layer| match starter::is_running() {
        true => FAILURES[layer as usize].get(),
        false => Some(&LayerError::Off),
    };
    let all = Layer::ALL.into_iter();
    all.filter(|&layer| layer != Layer::IoUring || may_use_io_uring())
        .map(move |layer| (layer, failure(layer)))
}
