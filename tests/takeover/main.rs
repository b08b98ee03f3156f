//! A running Homing whose program is started again and takes over (docs/protocol/takeover.md): under load, with
//! everything half done that can be, in a ring, and by processes that are none or die in the midst of it.
//!
//! Needs Python 3; what needs root says so.
//!
//! | module | what it does |
//! |---|---|
//! | `line` | a Homing whose program takes over again and again. The test stands for systemd, and learns the main process |
//! | `load` | 20 rounds under four loads of `loadgen`: no login may fail, and no user may move |
//! | `ring` | three directors in turn |
//! | `half` | requests, replies and keep-alives are cut at every byte |
//! | `vain` | a script in the place of the next program dies, hangs or lies at each step: no client may notice |
//! | `listeners` | listeners come and go, also after a process has died in the midst of that |
//! | `ready` | what `READY=1` means: a login is answered at once, and a ring that hangs fails no start |
//!
//! Takeovers with real Dovecots are in `tests/e2e/supervised.rs` and `tests/ring/outages.rs`, with a real systemd in
//! `tests/packages/`.

mod half;
mod listeners;
mod load;
mod places;
mod ready;
mod ring;
mod vain;

use homing_kit::standalone::line;
use homing_kit::{networks, standalone as rig};
