//! The pauses of commands that run until the operator ends them.

use std::io;
use std::ops::ControlFlow;
use std::os::fd::AsFd;
use std::time::Duration;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{SigSet, SigmaskHow, Signal};
use nix::sys::signalfd::SignalFd;
use nix::unistd::getpgrp;
use rustix::termios::{
    LocalModes, OptionalActions, SpecialCodeIndex, tcgetattr, tcgetpgrp, tcsetattr,
};

use homing_os::clock;

/// The signals that would leave the terminal without its echo.
const SIGNALS: [Signal; 5] = [
    Signal::SIGHUP,
    Signal::SIGINT,
    Signal::SIGQUIT,
    Signal::SIGTERM,
    Signal::SIGTSTP,
];

/// Waits for `time`. Breaks if nobody reads standard output any more, as behind `| head`.
pub(crate) fn pause(time: Duration) -> ControlFlow<()> {
    let stdout = io::stdout();
    match poll(
        &mut [PollFd::new(stdout.as_fd(), PollFlags::empty())],
        timeout(time),
    ) {
        Ok(1..) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    }
}

/// As [`pause`], and also breaks when the operator types `q`.
pub(crate) fn pause_unless_quit(time: Duration) -> ControlFlow<()> {
    // The kernel stops a job in the background that touches the terminal.
    // A process group that began outside the PID namespace has the id 0, which only nix's `getpgrp` accepts.
    let foreground = tcgetpgrp(io::stdin());
    if foreground.is_ok_and(|group| group.as_raw_nonzero().get() != getpgrp().as_raw()) {
        return pause(time);
    }
    read_keys(time).unwrap_or_else(|_| pause(time))
}

/// Switches line editing off for the time of the wait. A signal takes effect when the terminal is restored.
fn read_keys(time: Duration) -> io::Result<ControlFlow<()>> {
    let usual = tcgetattr(io::stdin())?;
    let mut by_key = usual.clone();
    by_key.local_modes -= LocalModes::ICANON | LocalModes::ECHO;
    by_key.special_codes[SpecialCodeIndex::VMIN] = 1;
    let signals = SigSet::from_iter(SIGNALS);
    let pending = SignalFd::new(&signals)?;

    let mask = signals.thread_swap_mask(SigmaskHow::SIG_BLOCK)?;
    let set = |modes| tcsetattr(io::stdin(), OptionalActions::Now, modes).map_err(io::Error::from);
    let flow = set(&by_key).and_then(|()| await_quit(time, &pending));
    let restored = set(&usual);
    mask.thread_set_mask()?;
    restored.and(flow)
}

fn await_quit(time: Duration, signals: &SignalFd) -> io::Result<ControlFlow<()>> {
    let stdin = io::stdin();
    let end = clock::mono().after(clock::nanos(time));
    while clock::mono() < end {
        let mut sources =
            [stdin.as_fd(), signals.as_fd()].map(|fd| PollFd::new(fd, PollFlags::POLLIN));
        poll(
            &mut sources,
            timeout(Duration::from_nanos(end.since(clock::mono()))),
        )?;
        if sources[0].any() != Some(true) {
            break;
        }
        let mut key = [0];
        if nix::unistd::read(&stdin, &mut key)? == 0 || key.eq_ignore_ascii_case(b"q") {
            return Ok(ControlFlow::Break(()));
        }
    }
    Ok(ControlFlow::Continue(()))
}

fn timeout(time: Duration) -> PollTimeout {
    PollTimeout::try_from(time).unwrap_or(PollTimeout::MAX)
}
