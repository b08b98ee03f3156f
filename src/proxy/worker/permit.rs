//! What a mail thread does when the proxy may not relay: after a pause of its own, and without a lease.

use homing_core::Mono;
use homing_os::clock;
use homing_os::io::wait;
use homing_user_table::permit::Lapse;
use nix::poll::PollFlags;

use super::Worker;
use super::connection::Connection;
use crate::relay::Relay;

/// How often a paused thread looks at the permit, in milliseconds.
const PAUSED_POLL: u8 = 5;
/// A thread that has not run for this long has stood still. Its longest wait is a second.
const STALL: u64 = 3 * Mono::SECOND / 2;

impl Worker {
    /// Call it before anything that may write to a backend. It returns when all sessions that are left may do so. No
    /// connection begins meanwhile, so an event that was taken before still means the same one, or none.
    #[inline]
    pub(super) fn heed_permit(&mut self) {
        if self.is_fenced || self.thread.placement.permit().lapse().is_some() {
            self.heed_lapse();
        }
    }

    #[cold]
    fn heed_lapse(&mut self) {
        let mut lapse = self.thread.placement.permit().lapse();
        if lapse == Some(Lapse::Pause) {
            // The driver is not asked: io_uring would send what it was given before the pause.
            while lapse == Some(Lapse::Pause) && !self.state.is_stopped() {
                let _ = wait(&*self.thread.link.commands, PollFlags::POLLIN, PAUSED_POLL);
                self.kick_all();
                lapse = self.thread.placement.permit().lapse();
            }
            self.end_misplaced();
        }
        let is_fenced = lapse.is_some();
        if !std::mem::replace(&mut self.is_fenced, is_fenced) && is_fenced {
            self.with_each(clock::mono(), Connection::fence);
            self.routed.fence(&mut self.thread, clock::mono());
            let (closing, mut context) = self.thread.closing_context(clock::mono());
            closing.fence(&mut context);
        }
    }

    /// As [`Worker::heed_permit`]. It also sees a stall of this thread that the ring thread has already caught up with.
    #[inline]
    pub(super) fn heed_stall(&mut self) {
        self.heed_permit();
        let now = clock::boot();
        if now - std::mem::replace(&mut self.last_run, now) > STALL {
            self.end_misplaced();
            self.last_run = clock::boot();
        }
    }

    fn kick_all(&mut self) {
        self.read_commands();
        while self.kick_next(Relay::kick_after_stall, clock::mono()) {}
    }

    /// Carries out the kicks that wait, and ends each connection to a backend whose user lives elsewhere by now.
    #[cold]
    fn end_misplaced(&mut self) {
        self.kick_all();
        self.routed
            .check_places(None, &mut self.thread, clock::mono());
        if self.thread.placement.is_local() {
            self.with_each(clock::mono(), Connection::check_after_stall);
        }
        let (closing, mut context) = self.thread.closing_context(clock::mono());
        closing.after_stall(&mut context);
    }
}
