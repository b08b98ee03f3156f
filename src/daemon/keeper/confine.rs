//! Gives up everything that the keeper does not need. Started as root it has to stay root, for
//! directories that belong to root and for `chown`; of root's powers it keeps four.

use std::io;

use nix::sys::signal::{SigHandler, SigSet, Signal, signal};
use nix::sys::stat::{Mode, umask};
use nix::unistd::geteuid;
use rustix::thread::{CapabilitySet, CapabilitySets, capabilities, set_capabilities};

/// Owner and mode in any directory, and ports below 1024.
const KEPT: CapabilitySet = CapabilitySet::CHOWN
    .union(CapabilitySet::DAC_OVERRIDE)
    .union(CapabilitySet::FOWNER)
    .union(CapabilitySet::NET_BIND_SERVICE);

/// Signals that a terminal or systemd sends to the whole group: the keeper ends when the main
/// process does, and not before, or the FIFO would be unheld.
const IGNORED: [Signal; 7] = [
    Signal::SIGTERM,
    Signal::SIGINT,
    Signal::SIGHUP,
    Signal::SIGQUIT,
    Signal::SIGPIPE,
    Signal::SIGUSR1,
    Signal::SIGUSR2,
];

pub(super) fn confine() -> io::Result<()> {
    for ignored in IGNORED {
        // SAFETY: ignoring a signal installs no handler that could run.
        unsafe { signal(ignored, SigHandler::SigIgn) }?;
    }
    SigSet::empty().thread_set_mask()?;
    // What it makes gets its mode explicitly.
    umask(Mode::empty());
    // SAFETY: nothing above the three standard descriptors has been opened by this process yet;
    // what is there was inherited by mistake. Kernels before 5.9 do not know the call.
    unsafe { libc::close_range(3, libc::c_uint::MAX, 0) };
    nix::sys::prctl::set_no_new_privs()?;
    // It reads private keys.
    nix::sys::prctl::set_dumpable(false)?;
    let _ = nix::sys::prctl::set_name(c"homing-keeper");
    if geteuid().is_root() {
        limit_capabilities()?;
    }
    Ok(())
}

fn limit_capabilities() -> io::Result<()> {
    // Only what is there can be kept: a container may have taken some.
    let kept = capabilities(None)?.permitted & KEPT;
    let sets = CapabilitySets {
        effective: kept,
        permitted: kept,
        inheritable: CapabilitySet::empty(),
    };
    Ok(set_capabilities(None, sets)?)
}
