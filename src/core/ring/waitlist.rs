//! The users of one move, flush or drain who wait for their deliveries and commands. `planned` asks the ring for them.

use std::collections::{BTreeMap, VecDeque};

use crate::{Mono, UserKey};
use homing_wire::ring::{MAX_MAY_MOVE, MayMove, Task};

/// A user who is busy is asked for again after this long. A delivery takes about as long.
const BUSY_PAUSE: u64 = Mono::SECOND / 10;
/// A question that is not home by then was lost with a connection, and is asked again.
const ROUND_LIMIT: u64 = 2 * Mono::SECOND;
/// An answer counts for this long from its question. Proxies hold up new tasks for 5 s: the rest is for USER-MOVE.
const VALID_FOR: u64 = 3 * Mono::SECOND;
/// Most users who wait in one list. No new delivery begins for any of them.
const MAX_WAITING: usize = 2000;

#[derive(Debug)]
struct Question {
    number: u32,
    sent: Mono,
    about: Vec<UserKey>,
}

/// Each user is in one of the queues, which are in the order of their times.
#[derive(Debug, Default)]
pub(super) struct Waitlist {
    /// With the time from which the user stays. `None`: it is asked for once, and leaves the list if it is busy.
    users: BTreeMap<UserKey, Option<Mono>>,
    unasked: Vec<UserKey>,
    asked: VecDeque<Question>,
    /// With the time of the next question.
    busy: VecDeque<(Mono, UserKey)>,
    /// They may move until the time.
    free: VecDeque<(Mono, UserKey)>,
    /// Their wait ran out at the time.
    staying: VecDeque<(Mono, UserKey)>,
    /// What the latest answer has named.
    pub last_task: Option<Task>,
    /// The task of a user who stays. `None`: no answer has named one.
    pub staying_task: Option<Task>,
    /// How many have come to stay without a named task, and are not yet logged.
    pub unexplained: usize,
}

impl Waitlist {
    /// False: the user is in the list already.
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

    pub fn is_asking(&self) -> bool {
        !self.asked.is_empty()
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
    pub fn release_staying(&mut self, rest: u64, now: Mono) {
        while let Some((_, key)) = pop_due(&mut self.staying, |it| now.since(it.0) >= rest) {
            self.users.remove(&key);
        }
    }

    fn ask_again(&mut self, key: UserKey) {
        match self.until(key) {
            Some(_) => self.unasked.push(key),
            None => _ = self.users.remove(&key),
        }
    }

    /// The user's last question was lost, or a director could not know. More questions would only hold up its mail.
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

    /// When [`Waitlist::questions`] has more.
    pub fn next_deadline(&self) -> Option<Mono> {
        let lost = self.asked.front().map(|it| it.sent.after(ROUND_LIMIT));
        let again = self.busy.front().map(|it| it.0);
        lost.into_iter().chain(again).min()
    }

    /// The questions that are due: their numbers and users. `last`: the number of the question before.
    pub fn questions(&mut self, last: &mut u32, now: Mono) -> Vec<(u32, Vec<UserKey>)> {
        let is_lost = |it: &Question| now.since(it.sent) >= ROUND_LIMIT;
        while let Some(lost) = pop_due(&mut self.asked, is_lost) {
            for key in lost.about {
                match self.is_overdue(key, lost.sent) {
                    true => self.stay_unexplained(key, now),
                    false => self.ask_again(key),
                }
            }
        }
        while let Some((_, key)) = pop_due(&mut self.busy, |it| it.0 <= now) {
            self.unasked.push(key);
        }
        // An answer names one task, so the last question for a user is about that user alone.
        let unasked = std::mem::take(&mut self.unasked).into_iter();
        let (overdue, others): (Vec<_>, Vec<_>) =
            unasked.partition(|&key| self.is_overdue(key, now));
        let ask = |about: &[UserKey]| {
            *last = last.wrapping_add(1);
            self.asked.push_back(Question {
                number: *last,
                sent: now,
                about: about.to_vec(),
            });
            (*last, about.to_vec())
        };
        let all = overdue.chunks(1).chain(others.chunks(MAX_MAY_MOVE));
        all.map(ask).collect()
    }

    /// A question is home. `None`: it is not of this list. True: the user of its task stays.
    pub fn answered(&mut self, answer: &MayMove, now: Mono) -> Option<bool> {
        let at = self
            .asked
            .iter()
            .position(|it| it.number == answer.number)?;
        let Question { sent, about, .. } = self.asked.remove(at)?;
        let mut stays = false;
        for key in about {
            let hash = key.hash.0;
            let is_named = answer.task.as_ref().is_some_and(|it| it.hash.get() == hash);
            // No line can name hash 0.
            if hash == 0 || answer.users.iter().any(|it| it.get() == hash) {
                self.free.push_back((sent.after(VALID_FOR), key));
            } else if self.until(key).is_none() {
                self.users.remove(&key);
            } else if is_named && self.is_overdue(key, now) {
                self.staying.push_back((now, key));
                self.staying_task.clone_from(&answer.task);
                stays = true;
            } else if self.is_overdue(key, sent) {
                self.stay_unexplained(key, now);
            } else {
                self.busy.push_back((now.after(BUSY_PAUSE), key));
            }
        }
        self.last_task.clone_from(&answer.task);
        Some(stays)
    }
}

/// Takes the first entry if it is due. `VecDeque::pop_front_if` needs Rust 1.93.
fn pop_due<T>(queue: &mut VecDeque<T>, is_due: impl FnOnce(&T) -> bool) -> Option<T> {
    queue
        .front()
        .is_some_and(is_due)
        .then(|| queue.pop_front())?
}
