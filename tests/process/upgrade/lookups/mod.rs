//! A running Homing whose program is started again and takes over (docs/protocol/upgrade.md): under load, with
//! everything half done that can be, in a ring, and by processes that are none or die in the midst of it.
//!
//! | module | what it does |
//! |---|---|
//! | `load` | upgrades under four loads of `loadgen`: no login may fail, and no user may move |
//! | `ring` | three directors in turn |
//! | `half_done` | requests, replies and keep-alives are cut at every byte |
//! | `failed` | a script in the place of the next program dies, hangs or lies at each step: no client may notice |
//! | `places` | where sockets are, and who the processes are |
//! | `ready` | what `READY=1` means: a login is answered at once, and a ring that hangs fails no start |
//!
//! Takeovers with real Dovecots are in `tests/interop/director/supervised.rs` and `tests/interop/ring/outages.rs`, with a real systemd in
//! `tests/lab/packages/`.

pub mod failed;
mod half_done;
mod load;
mod places;
mod ready;
mod ring;
