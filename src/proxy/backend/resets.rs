//! Why a connection to a backend is reset, and how often that has happened.

use std::fmt;
use std::os::fd::BorrowedFd;
use std::sync::atomic::{AtomicU64, Ordering};

use homing_os::tcp;
use homing_wire::metrics::{Exposition, Kind};

/// The resets of this process, in the order of [`ResetReason::ALL`]. They are too rare to be counted for each thread.
static RESETS: [AtomicU64; ResetReason::ALL.len()] = [const { AtomicU64::new(0) }; _];

/// Why a connection cannot be closed in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ResetReason {
    /// The backend is unreachable, or has not taken the last bytes or closed in time.
    Timeout,
    /// The lease of `director_fencing` has expired.
    Lease,
    /// Commands were still on their way when the user could log in at another backend.
    Moved,
    /// The fence command has stopped the backend since the connection was made.
    BackendFenced,
}

impl ResetReason {
    const ALL: [ResetReason; 4] = [
        ResetReason::Timeout,
        ResetReason::Lease,
        ResetReason::Moved,
        ResetReason::BackendFenced,
    ];

    /// The value of the label `reason`.
    fn label(self) -> &'static str {
        match self {
            ResetReason::Timeout => "timeout",
            ResetReason::Lease => "lease",
            ResetReason::Moved => "moved",
            ResetReason::BackendFenced => "backend_fenced",
        }
    }
}

impl fmt::Display for ResetReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ResetReason::Timeout => {
                "the backend has not closed it in time, and its process may still have the mailbox open; check the \
                 backend and its storage"
            }
            ResetReason::Lease => "this proxy is fenced",
            ResetReason::BackendFenced => "the fence command has stopped the backend",
            ResetReason::Moved => {
                "commands were still on their way, and the user may be at another backend already"
            }
        })
    }
}

/// Resets a connection at once, and counts that. The kernel drops all that it would still send.
pub(crate) fn reset(socket: BorrowedFd<'_>, reason: ResetReason) {
    tcp::abort(socket);
    RESETS[reason as usize].fetch_add(1, Ordering::Relaxed);
}

pub(crate) fn write_reset_metrics(out: &mut Exposition) {
    let help = "Connections to backends that were reset instead of closed in order.";
    out.family("homing_mail_backend_resets", Kind::Counter, help);
    let count = |reason: ResetReason| RESETS[reason as usize].load(Ordering::Relaxed);
    let samples = ResetReason::ALL.map(|reason| (reason.label(), count(reason)));
    out.samples("reason", samples);
}
