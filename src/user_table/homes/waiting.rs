//! Searches that wait for the next snapshot: for the end of a migration's suspension, or for the home records.

use parking_lot::Mutex;

use super::Wake;

/// Most wakes that are kept. Those of clients that have left stay until the next snapshot.
const MAX_WAITING: usize = 262_144;

#[derive(Default)]
struct Wakes {
    all: Vec<Wake>,
    /// Counts the calls of [`SnapshotWaiters::wake_all`].
    epoch: u64,
}

/// See the module's page.
#[derive(Default)]
pub(super) struct SnapshotWaiters(Mutex<Wakes>);

impl SnapshotWaiters {
    /// Keeps `wake` for the next snapshot, unless `kept_in` shows that it is kept already. False: there is no room.
    pub fn add(&self, wake: &Wake, kept_in: &mut Option<u64>) -> bool {
        let mut wakes = self.0.lock();
        if *kept_in == Some(wakes.epoch) {
            return true;
        }
        if wakes.all.len() >= MAX_WAITING {
            return false;
        }
        wakes.all.push(wake.clone());
        *kept_in = Some(wakes.epoch);
        true
    }

    pub fn wake_all(&self) {
        let mut wakes = self.0.lock();
        wakes.epoch += 1;
        let all = std::mem::take(&mut wakes.all);
        drop(wakes);
        all.iter().for_each(|wake| wake());
    }
}
