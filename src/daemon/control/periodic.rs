//! What control does again and again while the proxy serves.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use super::{STATUS_PAUSE, Shared};
use crate::dovecot_master::StatusReporter;
use crate::tasks::{next_period, sleep};
use crate::watchdog::Watchdog;
use homing_core::ring::Input;
use homing_core::users::SHARDS;
use homing_os::clock;
use homing_proxy::capacity::KernelLimits;

/// Every shard is swept once in this time.
const SWEEP_PERIOD: Duration = Duration::from_secs(10);
/// A larger table is swept in more and shorter rounds, since the ring thread has the same CPU.
const SMALL_TABLE: u64 = 1_000_000;

const KERNEL_LIMITS_INTERVAL: Duration = Duration::from_secs(4);

/// Reads the kernel's limits for the status and the metrics.
pub(super) async fn watch_kernel_limits(shared: Rc<Shared>) {
    while !shared.stop.get() {
        shared
            .own
            .host_limits
            .note_kernel_limits(KernelLimits::read());
        next_period(KERNEL_LIMITS_INTERVAL).await;
    }
}

/// Forgets users whose time is over, a few shards at a time. It also notices the first named backend or server,
/// and what the resolver has learnt of host names.
pub(super) async fn sweep(shared: Rc<Shared>) {
    let mut swept = 0;
    let user_table = shared.lookups.user_table();
    while !shared.stop.get() {
        let rounds = if user_table.users() <= SMALL_TABLE {
            10
        } else {
            40
        };
        next_period(SWEEP_PERIOD / rounds).await;
        shared.dns.borrow_mut().poll();
        let shards = SHARDS.div_ceil(rounds as usize);
        user_table.sweep(shards, clock::wall());
        swept += shards;
        if swept >= SHARDS {
            swept -= SHARDS;
            shared.ring.feed(Input::Swept);
        }
    }
}

/// Tells Dovecot's master how many connections there are.
pub(super) async fn report_status(mut master: StatusReporter, shared: Rc<Shared>) {
    while !shared.stop.get() {
        let connections = u32::try_from(shared.lookups.cores().connections()).unwrap_or(u32::MAX);
        if let Err(error) = master.update(connections, Duration::from_nanos(clock::mono().0)) {
            tracing::error!("cannot tell Dovecot's master how many connections fit: {error}");
        }
        sleep(STATUS_PAUSE).await;
    }
}

/// Tells systemd's watchdog that the proxy lives.
pub(super) async fn watch_over(shared: Rc<Shared>) {
    let watchdog = Watchdog {
        cores: Arc::clone(shared.lookups.cores()),
        mail: shared.mail.liveness(),
        ring: shared.ring.mailbox(),
    };
    watchdog.watch(|| shared.stop.get()).await;
}
