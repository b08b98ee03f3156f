//! Today's program beside that of a release, which `tests/lab/released.sh` builds: in one ring with a director of
//! Dovecot 2.3, as its successor in the same process's place, and with the state that it leaves.
//!
//! Not part of `cargo test --workspace`: `make test-released`. Needs root and what `tests/setup.sh` installs.

mod going_back;
mod keeper;
mod member;
mod printed_steps;
mod ring;
mod rolling;
mod successor;
mod too_old_peer;
mod too_old_process;
mod verdict;

use homing_kit::standalone::line;
use homing_kit::{e2e, standalone as rig};

/// The released program.
fn released() -> String {
    let place = std::env::var("HOMING_RELEASED")
        .expect("HOMING_RELEASED, as tests/lab/released.sh sets it");
    assert_ne!(place, e2e::dovecot::HOMING, "that is today's program");
    place
}

/// A program that is older than the released one, and so too old for today's.
fn too_old() -> String {
    std::env::var("HOMING_TOO_OLD").expect("HOMING_TOO_OLD, as tests/lab/released.sh sets it")
}
