//! Mail clients in an upgrade (docs/protocol/upgrade.md).
//!
//! The new process first learns all sessions, and knows them as its own: it shows them, looks after their users, and has
//! them ended when a user moves. Then the sessions themselves follow, in portions. Logins that are under way finish in
//! the old process, which asks the new one where their users live.
//!
//! | module | what it does |
//! |---|---|
//! | `old_process` | lists its sessions, sends portions and questions |
//! | `new_process` | knows the sessions, answers, and gives portions to its mail threads |
//! | `answers` | where the user of a login in the old process lives |
//! | `given_up` | connections whose close the old process has not seen |
//! | `homes` | where the backend of a session comes from |

mod answers;
mod given_up;
mod homes;
mod new_process;
mod old_process;

use std::time::Duration;

use homing_os::sandbox;
use nix::sys::signal::{Signal, raise};

pub(crate) use new_process::PredecessorSessions;
pub use old_process::SessionTransfer;

/// Sessions in a portion. They stand still together, and each has two of a frame's 250 descriptors.
pub(crate) const PORTION: usize = 100;
/// How often each side looks at its timers.
const PAUSE: Duration = Duration::from_millis(50);
/// How long the other process may take for a frame, or for a portion. Then it counts as dead.
const LIMIT: Duration = Duration::from_secs(20);

/// In test builds the process dies here for the n-th time, if `HOMING_CRASH_AT` is `STEP N FILE` and this process is the
/// one that removes the file. No other thread passes the step meanwhile. With `HOMING_CRASH_HANGS` it stops instead.
pub(crate) fn crash_point(step: &str) {
    static PASSED: parking_lot::Mutex<usize> = parking_lot::Mutex::new(0);
    if cfg!(debug_assertions)
        && let Ok(wanted) = std::env::var("HOMING_CRASH_AT")
        && let [name, count, file] = Vec::from_iter(wanted.splitn(3, ' '))[..]
        && name == step
    {
        let mut passed = PASSED.lock();
        *passed += 1;
        let file = file.to_owned();
        let remove = move || std::fs::remove_file(file).is_ok();
        if count.parse() == Ok(*passed) && sandbox::run_unconfined(remove).unwrap_or(false) {
            let hangs = std::env::var_os("HOMING_CRASH_HANGS").is_some();
            let _ = raise(if hangs {
                Signal::SIGSTOP
            } else {
                Signal::SIGKILL
            });
        }
    }
}
