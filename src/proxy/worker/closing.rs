//! A thread's part in closing the connections to backends: the wait for the last of them.

use std::time::Duration;

use homing_os::clock::{self, nanos};
use homing_user_table::permit::Lapse;

use super::Worker;
use crate::timers::TICK;
use crate::token::Token;

/// How long a thread that ends waits for its backends to close. A container is killed ten seconds after SIGTERM, of
/// which the sessions have had five, and the state is still to be saved.
const LAST_CLOSE_TIMEOUT: Duration = Duration::from_secs(3);

impl Worker {
    /// Waits until the backends have closed the connections of the last sessions. Nothing else is served any more.
    pub(super) fn await_last_backends(&mut self) {
        let deadline = clock::mono().after(nanos(LAST_CLOSE_TIMEOUT));
        self.thread
            .closing
            .end_by(deadline, &mut self.thread.timers);
        while !self.thread.closing.is_empty() {
            let lapse = self.thread.placement.permit().lapse();
            let (closing, mut context) = self.thread.closing_context(clock::mono());
            match lapse {
                Some(Lapse::Fence) => closing.fence(&mut context),
                Some(Lapse::Pause) => closing.after_stall(&mut context),
                None => {}
            }
            closing.end_by(deadline, context.timers);
            // After a failure of the kernel the deadline ends the loop.
            let _ = context.io.wait(Duration::from_nanos(TICK));
            context.now = clock::mono();
            while let Some(event) = context.io.next() {
                if let Some(Token::ClosingBackend(key)) = event.owner().map(Token::from) {
                    closing.happened(key, event, &mut context);
                }
            }
            while let Some((owner, timer)) = context.timers.pop(context.now) {
                if let Token::ClosingBackend(key) = owner {
                    closing.expire(key, timer, &mut context);
                }
            }
            // A command that stayed in the queue would end each wait at once.
            drop(self.thread.link.commands.take());
        }
    }
}
