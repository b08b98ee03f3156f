//! Spreads connections over threads that accept from the same listeners. The kernel nearly always wakes the first of
//! them. So a thread that has more connections than others passes on new ones.

use std::sync::atomic::{AtomicUsize, Ordering};

/// How many connections a thread has.
#[derive(Debug, Default)]
pub struct Load {
    /// The connections, as the thread counts them.
    connections: AtomicUsize,
    /// Connections on their way to the thread, so that a burst is not all sent to one thread.
    arriving: AtomicUsize,
}

impl Load {
    /// The thread's connections, with those that are on their way.
    pub fn get(&self) -> usize {
        self.connections.load(Ordering::Relaxed) + self.arriving.load(Ordering::Relaxed)
    }

    /// Records how many connections the thread has.
    pub fn set(&self, connections: usize) {
        self.connections.store(connections, Ordering::Relaxed);
    }

    /// Records one more connection, until the next [`Load::set`].
    pub fn add_one(&self) {
        self.connections.fetch_add(1, Ordering::Relaxed);
    }

    /// One is sent there.
    pub fn send(&self) {
        self.arriving.fetch_add(1, Ordering::Relaxed);
    }

    /// Notes that a connection has arrived, and that the thread now has `connections`.
    pub fn arrive(&self, connections: usize) {
        self.set(connections);
        self.arriving.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A thread keeps a connection that it accepted unless another one has fewer by more than this and
/// a sixteenth: short-lived connections then stay where they were accepted, and long-lived ones
/// end up spread evenly.
const UNEVEN: usize = 1;

/// Which of the threads should serve a connection that `thread`, which has `own`, has just accepted.
pub fn place<'l>(thread: usize, own: usize, loads: impl Iterator<Item = &'l Load>) -> usize {
    let others = loads.map(Load::get).enumerate();
    match others
        .filter(|(at, _)| *at != thread)
        .min_by_key(|(_, load)| *load)
    {
        Some((least, fewest)) if own > fewest + fewest / 16 + UNEVEN => least,
        _ => thread,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_that_one_thread_accepts_end_up_on_all() {
        let loads: [Load; 3] = Default::default();
        for _ in 0..3000 {
            let own = loads[0].get();
            match place(0, own, loads.iter()) {
                0 => loads[0].set(own + 1),
                other => loads[other].send(),
            }
        }
        for load in &loads {
            assert!((900..1100).contains(&load.get()), "{loads:?}");
        }
    }

    #[test]
    fn a_connection_that_is_alone_stays_where_it_is() {
        let loads: [Load; 2] = Default::default();
        assert_eq!(place(1, 1, loads.iter()), 1);
        assert_eq!(place(0, 5, loads[..1].iter()), 0);
    }
}
