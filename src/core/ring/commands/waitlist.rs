//! The users of one move, flush or drain who wait for their deliveries and commands.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::{Mono, UserKey};
use homing_wire::ring::{MAX_MAY_MOVE, MayMove, Task};

/// A user who is busy is asked for again after this long. A delivery takes about as long.
const BUSY_PAUSE: Duration = Duration::from_millis(100);
/// An answer counts for this long from its question. Proxies hold up new tasks for 5 s: the rest is for USER-MOVE.
const VALID_FOR: Duration = Duration::from_secs(3);
/// Most users who wait in one list. No new delivery begins for any of them.
const MAX_WAITING: usize = 2000;

/// Users whose move waits for the end of a delivery or command. Each is either being asked for, or in exactly one of the
/// queues, which are sorted by time.
#[derive(Debug, Default)]
pub(super) struct Waitlist {
    /// Each user, with the time from which the user stays. `None`: it is asked for once, and leaves the list if it is
    /// busy.
    users: BTreeMap<UserKey, Option<Mono>>,
    unasked: Vec<UserKey>,
    /// Busy users, with the time of the next question.
    busy: VecDeque<(Mono, UserKey)>,
    /// Free users, with the time until which they may move.
    free: VecDeque<(Mono, UserKey)>,
    /// With the time at which their wait ran out.
    staying: VecDeque<(Mono, UserKey)>,
    /// What the latest answer has named.
    pub last_task: Option<Task>,
    /// The task of a user who stays. `None`: no answer has named one.
    pub staying_task: Option<Task>,
    /// How many have come to stay without a named task, and are not yet logged.
    unexplained: usize,
}

impl Waitlist {
    /// Returns false if the user is in the list already.
    pub fn add(&mut self, key: UserKey, until: Option<Mono>) -> bool {
        let is_new = !self.users.contains_key(&key);
        let known = self.users.entry(key).or_default();
        *known = known.or(until);
        self.unasked.extend(is_new.then_some(key));
        is_new
    }

    /// All users, those who stay included.
    pub fn into_users(self) -> impl Iterator<Item = UserKey> {
        self.users.into_keys()
    }

    /// How many users stay.
    pub fn staying(&self) -> usize {
        self.staying.len()
    }

    /// How many users may still move.
    pub fn waiting(&self) -> usize {
        self.users.len() - self.staying.len()
    }

    /// Whether enough users are asked for ahead of their turn. `most`: the limit of parallel moves.
    pub fn is_full(&self, most: usize) -> bool {
        self.waiting() - self.busy.len() >= most || self.waiting() >= MAX_WAITING
    }

    pub fn has_free(&self) -> bool {
        !self.free.is_empty()
    }

    /// A user who may move now, and must. Up to `most` of those whose answers have expired are asked for again.
    pub fn take_free(&mut self, most: usize, now: Mono) -> Option<UserKey> {
        while let Some(&(valid_until, key)) = self.free.back() {
            let asking = self.waiting() - self.busy.len() - self.free.len();
            if now >= valid_until && asking >= most {
                break;
            }
            self.free.pop_back();
            if now < valid_until {
                self.users.remove(&key);
                return Some(key);
            }
            self.ask_again(key);
        }
        None
    }

    /// Users who have stayed for `rest` may be added again.
    pub fn release_staying(&mut self, rest: Duration, now: Mono) {
        while let Some(key) = pop_due(&mut self.staying, |since| now.duration_since(since) >= rest)
        {
            self.users.remove(&key);
        }
    }

    /// How many users have come to stay without a named task since the last call.
    pub fn take_unexplained(&mut self) -> usize {
        std::mem::take(&mut self.unexplained)
    }

    fn ask_again(&mut self, key: UserKey) {
        match self.until(key) {
            Some(_) => self.unasked.push(key),
            None => _ = self.users.remove(&key),
        }
    }

    /// The user's last question was lost, or a proxy could not know. More questions would only hold up its mail.
    fn stay_unexplained(&mut self, key: UserKey, now: Mono) {
        self.staying.push_back((now, key));
        self.unexplained += 1;
    }

    fn until(&self, key: UserKey) -> Option<Mono> {
        self.users.get(&key).copied().flatten()
    }

    fn is_overdue(&self, key: UserKey, now: Mono) -> bool {
        self.until(key).is_some_and(|until| until <= now)
    }

    /// When [`Waitlist::next_questions`] has more.
    pub fn next_deadline(&self) -> Option<Mono> {
        self.busy.front().map(|&(at, _)| at)
    }

    /// The question about these users, of the time `sent`, was lost.
    pub fn question_lost(&mut self, users: Vec<UserKey>, sent: Mono, now: Mono) {
        for key in users {
            match self.is_overdue(key, sent) {
                true => self.stay_unexplained(key, now),
                false => self.ask_again(key),
            }
        }
    }

    /// The users of each question that is due.
    pub fn next_questions(&mut self, now: Mono) -> Vec<Vec<UserKey>> {
        while let Some(key) = pop_due(&mut self.busy, |at| at <= now) {
            self.unasked.push(key);
        }
        // An answer names one task, so the last question for a user is about that user alone.
        let unasked = std::mem::take(&mut self.unasked).into_iter();
        let (overdue, others): (Vec<_>, Vec<_>) =
            unasked.partition(|&key| self.is_overdue(key, now));
        let all = overdue.chunks(1).chain(others.chunks(MAX_MAY_MOVE));
        all.map(<[UserKey]>::to_vec).collect()
    }

    /// The question about these users, of the time `sent`, is home. Returns whether the user of its task stays.
    pub fn answered(
        &mut self,
        users: Vec<UserKey>,
        sent: Mono,
        answer: &MayMove,
        now: Mono,
    ) -> bool {
        let mut stays = false;
        for key in users {
            let hash = key.hash.0;
            let is_named = answer
                .task
                .as_ref()
                .is_some_and(|task| task.hash.get() == hash);
            // No line can name hash 0.
            if hash == 0 || answer.users.iter().any(|free| free.get() == hash) {
                self.free.push_back((sent + VALID_FOR, key));
            } else if self.until(key).is_none() {
                self.users.remove(&key);
            } else if is_named && self.is_overdue(key, now) {
                self.staying.push_back((now, key));
                self.staying_task.clone_from(&answer.task);
                stays = true;
            } else if self.is_overdue(key, sent) {
                self.stay_unexplained(key, now);
            } else {
                self.busy.push_back((now + BUSY_PAUSE, key));
            }
        }
        self.last_task.clone_from(&answer.task);
        stays
    }
}

/// Takes the first user of a queue if its time is due.
fn pop_due(
    queue: &mut VecDeque<(Mono, UserKey)>,
    is_due: impl FnOnce(Mono) -> bool,
) -> Option<UserKey> {
    let &(time, key) = queue.front()?;
    is_due(time).then(|| queue.pop_front())?;
    Some(key)
}
