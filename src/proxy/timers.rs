//! The timers of a mail thread's clients and closing backends. An idle session has none, so it costs no CPU time.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Duration;

use homing_core::Mono;

use crate::token::Token;

/// The resolution of timers. A login that waits for a move or for its turn asks again this often.
pub(crate) const TICK: u64 = Mono::SECOND / 10;

/// A moment as the pure dialogues count it: the time since the start of the monotonic clock.
pub(crate) fn since(now: Mono) -> Duration {
    Duration::from_nanos(now.0)
}

/// A connection's own record of its timer, in ticks. A queue entry counts only while it equals this.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Timer(u32);

impl Timer {
    pub const OFF: Timer = Timer(u32::MAX);
}

/// Timers are never cancelled: an entry whose connection is gone, or was armed again, expires without effect.
#[derive(Debug)]
pub(crate) struct TimerQueue {
    /// Ticks count from here, and last for 13 years.
    start: Mono,
    heap: BinaryHeap<Reverse<(u32, u32)>>,
}

impl TimerQueue {
    pub fn new(start: Mono) -> TimerQueue {
        TimerQueue {
            start,
            heap: BinaryHeap::new(),
        }
    }

    /// Has the timer of `owner` expire in the first tick at or after `due`, unless it expires earlier anyway.
    pub fn arm(&mut self, timer: &mut Timer, owner: Token, due: Mono) {
        let tick = u32::try_from(due.since(self.start).div_ceil(TICK)).unwrap_or(u32::MAX);
        if tick < timer.0 {
            *timer = Timer(tick);
            self.heap.push(Reverse((tick, owner.into())));
        }
    }

    /// When the next timers may expire.
    pub fn next_tick(&self, now: Mono) -> Mono {
        self.start.after((now.since(self.start) / TICK + 1) * TICK)
    }

    /// When [`TimerQueue::pop`] has something next.
    #[inline]
    pub fn next_due(&self) -> Option<Mono> {
        let Reverse((tick, _)) = self.heap.peek()?;
        Some(self.start.after(u64::from(*tick) * TICK))
    }

    /// Whether [`TimerQueue::pop`] has something.
    #[inline]
    pub fn is_due(&self, now: Mono) -> bool {
        self.next_due().is_some_and(|due| due <= now)
    }

    /// The next expired entry: its owner, and the timer that it must still have.
    pub fn pop(&mut self, now: Mono) -> Option<(Token, Timer)> {
        let Reverse((tick, owner)) = self.is_due(now).then(|| self.heap.pop())??;
        // The room of a storm of logins is given back.
        if self.heap.is_empty() {
            self.heap.shrink_to(1024);
        }
        Some((owner.into(), Timer(tick)))
    }
}

#[test]
fn timers_expire_in_order_never_early_and_only_the_earliest_counts() {
    let at = |ticks: u64| Mono(5 + ticks * TICK);
    let mut queue = TimerQueue::new(at(0));
    let owners = [Token::Client(7), Token::RoutedClient(7)];
    let mut timers = [Timer::OFF; 2];
    queue.arm(&mut timers[0], owners[0], at(9));
    queue.arm(&mut timers[1], owners[1], at(4).after(1));
    queue.arm(&mut timers[0], owners[0], at(2));
    queue.arm(&mut timers[0], owners[0], at(3));
    let mut expired = |ticks| {
        let all = std::iter::from_fn(|| queue.pop(at(ticks)));
        let index = |entry| (0..2).find(|&at| (owners[at], timers[at]) == entry);
        all.filter_map(index).collect::<Vec<_>>()
    };
    assert_eq!(
        [1, 4, 5, 99].map(&mut expired),
        [vec![], vec![0], vec![1], vec![]]
    );
}
