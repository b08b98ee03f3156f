//! The ring thread renews the permit of the mail threads, and notices when it has stood still itself.

use std::sync::Arc;

use homing_core::Mono;
use homing_core::ring::{Input, Permission, RETRANSMIT};
use homing_os::clock;
use homing_user_table::UserTable;
use homing_user_table::permit::{FENCED_SEND_LIMIT, Lapse};

const _: () = assert!(FENCED_SEND_LIMIT.as_nanos() <= RETRANSMIT.as_nanos());

/// The two clocks are read one after the other. A smaller change of their difference is no suspend.
const SUSPEND: i64 = 50_000_000;

/// For how long after a start logins wait for the first lease. With a majority it comes within a second or two.
const FIRST_LEASE_WAIT: u64 = 5 * Mono::SECOND;

/// The ring thread's side of [`UserTable::permit`].
pub(super) struct PermitKeeper {
    user_table: Arc<UserTable>,
    /// When the present turn began, by [`clock::boot`].
    began: u64,
    /// How far that clock is ahead of the monotonic one; never more than it really is.
    ahead: i64,
    /// The time between two turns that counts as a stall. `None`: no delay does.
    stall: Option<u64>,
    /// Until when logins wait for the first lease, by [`clock::boot`]. 0: there has been one.
    awaits_lease_until: u64,
}

/// Reads [`clock::boot`], and how far it is ahead of the monotonic clock at least.
fn read_clocks() -> (u64, i64) {
    let boot = clock::boot();
    (boot, boot.cast_signed() - clock::mono().0.cast_signed())
}

/// A moment of [`clock::boot`] by the monotonic clock, or a little earlier.
pub fn mono_of(boot: u64) -> Mono {
    let mono = clock::mono();
    Mono((mono.0 + boot).saturating_sub(clock::boot()))
}

impl PermitKeeper {
    /// Sets the permit for the first time.
    pub fn new(user_table: Arc<UserTable>, permission: Permission) -> PermitKeeper {
        let (began, ahead) = read_clocks();
        let mut keeper = PermitKeeper {
            user_table,
            began,
            ahead,
            stall: None,
            awaits_lease_until: began + FIRST_LEASE_WAIT,
        };
        keeper.end_turn(permission);
        keeper
    }

    /// What the machine must be told before anything else in this turn.
    pub fn begin_turn(&mut self) -> [Option<Input<'static>>; 2] {
        let (boot, ahead) = read_clocks();
        let passed = boot.saturating_sub(std::mem::replace(&mut self.began, boot));
        let suspended = Some(ahead - self.ahead).filter(|&time| time >= SUSPEND);
        self.ahead += suspended.unwrap_or(0);
        let is_stall = self.stall.is_some_and(|stall| passed >= stall);
        [
            suspended.map(|time| Input::Suspended(time.cast_unsigned())),
            is_stall.then_some(Input::Stalled(passed)),
        ]
    }

    /// Renews the permit, counted from the beginning of the turn.
    pub fn end_turn(&mut self, permission: Permission) {
        // The stall was within this turn. The next one tells the machine.
        let took = clock::boot().saturating_sub(self.began);
        if self.stall.is_some_and(|stall| took >= stall) {
            return;
        }
        let (until, lapse, stall) = match permission {
            Permission::Always => (u64::MAX, Lapse::Pause, None),
            Permission::Watched { stall, is_paused } => {
                let until = if is_paused { 0 } else { self.began + stall };
                (until, Lapse::Pause, Some(stall))
            }
            Permission::Leased(None) if self.began < self.awaits_lease_until => {
                return self.user_table.permit.await_lease();
            }
            Permission::Leased(until) => {
                let until = until.map_or(0, |until| until.0.saturating_add_signed(self.ahead));
                (until, Lapse::Fence, None)
            }
            Permission::Excluded => {
                self.stall = None;
                return self.user_table.permit.exclude();
            }
        };
        self.stall = stall;
        self.awaits_lease_until = 0;
        self.user_table.permit.set(until, lapse);
    }
}
