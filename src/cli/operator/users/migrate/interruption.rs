//! The signals that stop a run gracefully.

use nix::sys::signal::{SigHandler, SigSet, Signal, signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};

/// SIGINT, SIGTERM and SIGHUP. A second SIGINT or SIGTERM ends the process. SIGHUP does not count for that: a lost terminal
/// brings one from the kernel and one from the shell, and systemd sends it together with SIGTERM.
pub(super) struct Interruption(Option<SignalFd>);

const ENDING: [Signal; 2] = [Signal::SIGINT, Signal::SIGTERM];

/// As under `nohup`. Call it while the signal is blocked.
fn is_hangup_ignored() -> bool {
    // SAFETY: no handler of ours is installed, and the former disposition is restored.
    unsafe {
        let former = signal(Signal::SIGHUP, SigHandler::SigDfl);
        matches!(former, Ok(SigHandler::SigIgn))
            && signal(Signal::SIGHUP, SigHandler::SigIgn).is_ok()
    }
}

impl Interruption {
    /// Without a descriptor the first signal ends the process, from which a run recovers as well.
    pub(super) fn watch() -> Interruption {
        let mut set = SigSet::from_iter(ENDING);
        if SigSet::from(Signal::SIGHUP).thread_block().is_ok() && !is_hangup_ignored() {
            set.add(Signal::SIGHUP);
        }
        let fd = SignalFd::with_flags(&set, SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC);
        Interruption(fd.and_then(|fd| set.thread_block().map(|()| fd)).ok())
    }

    pub(super) fn has_come(&mut self) -> bool {
        let Some(Ok(Some(signal))) = self.0.as_ref().map(SignalFd::read_signal) else {
            return false;
        };
        if signal.ssi_signo != Signal::SIGHUP as u32 {
            self.0 = None;
            // If that fails, only SIGKILL ends the run early.
            let _ = SigSet::from_iter(ENDING).thread_unblock();
        }
        true
    }
}
