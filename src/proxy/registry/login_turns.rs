//! Logins of one user that wait for a backend. Only a few do so at a time, the others wait for their turn. So a login ends
//! that comes back here from the user's backend, also where no proxy may say how many have passed it on.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use crossbeam::utils::CachePadded;
use homing_core::{Mono, UserHash};
use homing_mail::penalty::network;
use parking_lot::{Mutex, MutexGuard};

use super::mailbox_id::{MailboxId, NameKey};

/// This many logins of one user from one network may wait for a backend. Mail clients open fewer at once. Those count
/// too whose clients have gone: a circle would go on by them.
const MOST: usize = 20;
/// This many logins of one user from a network without limits may wait for a backend.
const MOST_OF_MANY: usize = 10 * MOST;
/// If no backend answers any of them for so long, the log says so.
const PATIENCE: u64 = 5 * Mono::SECOND;

/// Whose logins count together, and from where they come.
type Source = (MailboxId, IpAddr);

#[derive(Debug, Default)]
struct Pending {
    /// How many wait for a backend.
    begun: usize,
    /// The others, in their order.
    waiting: BTreeSet<u64>,
    last: u64,
    /// How many were answered since the first of these.
    answered: u64,
    /// The count of answers, and since when it has stood still while other logins wait.
    silent: Option<(u64, Mono)>,
    /// The backend's silence has been logged.
    is_reported: bool,
}

impl Pending {
    /// Whether nobody has been answered for long. It is said once.
    fn is_stuck(&mut self, now: Mono) -> bool {
        let (answered, since) = *self.silent.get_or_insert((self.answered, now));
        if answered != self.answered {
            self.silent = Some((self.answered, now));
            self.is_reported = false;
            return false;
        }
        let is_stuck = now.since(since) >= PATIENCE;
        is_stuck && !std::mem::replace(&mut self.is_reported, true)
    }
}

/// Locks, so that threads seldom wait for each other.
const SHARDS: usize = 32;

/// The logins of all threads, sharded by user.
#[derive(Debug, Default)]
pub(crate) struct LoginTurns([CachePadded<Mutex<BTreeMap<Source, Pending>>>; SHARDS]);

/// One login's turn, from when it first asks until this is dropped.
#[derive(Debug, Default)]
pub(crate) struct Turn(Option<Place>);

/// A login that is counted.
#[derive(Debug)]
struct Place {
    turns: Arc<LoginTurns>,
    source: Source,
    /// The login's number in the queue. `None`: it may ask a backend.
    waits: Option<u64>,
}

/// Whether a login may go on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// The login goes to its backend.
    Begins,
    /// The login waits, and asks again soon.
    Waits,
    /// The login waits, and asks again soon. This many wait for a backend, and none has been answered for long. It is
    /// said once.
    Stuck(usize),
}

impl Turn {
    /// Asks whether it is this login's turn. `is_unlimited`: it comes from a network without limits.
    pub fn ask(
        &mut self,
        turns: &Arc<LoginTurns>,
        (user, client, is_unlimited): (MailboxId, IpAddr, bool),
        now: Mono,
    ) -> Progress {
        let most = if is_unlimited { MOST_OF_MANY } else { MOST };
        let place = self
            .0
            .get_or_insert_with(|| turns.queue((user, network(client))));
        let Some(number) = place.waits else {
            return Progress::Begins;
        };
        let mut all = turns.shard(place.source);
        let pending = all.entry(place.source).or_default();
        let free = most.saturating_sub(pending.begun);
        if pending.waiting.iter().take(free).any(|it| *it == number) {
            pending.waiting.remove(&number);
            pending.begun += 1;
            place.waits = None;
            return Progress::Begins;
        }
        match pending.is_stuck(now) {
            true => Progress::Stuck(pending.begun),
            false => Progress::Waits,
        }
    }

    /// Whether the login waits behind other logins of its user from its network.
    pub fn is_waiting(&self) -> bool {
        self.0.as_ref().is_some_and(|place| place.waits.is_some())
    }

    /// Ends the turn: the login needs no backend any more.
    pub fn end(&mut self) {
        self.0 = None;
    }
}

impl LoginTurns {
    /// Whether a login of this user hash is in progress, from any network.
    pub fn has_login(&self, user: UserHash) -> bool {
        let key = NameKey(0);
        let first = (MailboxId { user, key }, IpAddr::V4(Ipv4Addr::UNSPECIFIED));
        let all = self.shard(first);
        let next = all.range(first..).next();
        next.is_some_and(|(source, _)| source.0.user == user)
    }

    fn shard(&self, (mailbox, _): Source) -> MutexGuard<'_, BTreeMap<Source, Pending>> {
        self.0[mailbox.user.0 as usize % SHARDS].lock()
    }

    fn queue(self: &Arc<Self>, source: Source) -> Place {
        let mut all = self.shard(source);
        let pending = all.entry(source).or_default();
        pending.last += 1;
        pending.waiting.insert(pending.last);
        Place {
            turns: Arc::clone(self),
            source,
            waits: Some(pending.last),
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut all = self.turns.shard(self.source);
        let Some(pending) = all.get_mut(&self.source) else {
            return;
        };
        match self.waits {
            Some(number) => drop(pending.waiting.remove(&number)),
            None => {
                pending.begun -= 1;
                pending.answered += 1;
            }
        }
        if pending.begun == 0 && pending.waiting.is_empty() {
            all.remove(&self.source);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ANN: MailboxId = MailboxId {
        user: UserHash(7),
        key: NameKey(1),
    };

    fn ask(turn: &mut Turn, turns: &Arc<LoginTurns>, client: &str, now: u64) -> Progress {
        turn.ask(turns, (ANN, client.parse().unwrap(), false), Mono(now))
    }

    /// As many logins as may wait.
    fn crowd(turns: &Arc<LoginTurns>) -> Vec<Turn> {
        let begin = |_| {
            let mut turn = Turn::default();
            assert_eq!(ask(&mut turn, turns, "2001:db8::1", 0), Progress::Begins);
            turn
        };
        (0..MOST).map(begin).collect()
    }

    #[test]
    fn the_next_login_waits_until_another_is_answered() {
        let turns = Arc::default();
        let mut crowd = crowd(&turns);
        let (mut next, mut other) = (Turn::default(), Turn::default());
        assert_eq!(ask(&mut next, &turns, "2001:db8::2", 0), Progress::Waits);
        assert_eq!(ask(&mut other, &turns, "192.0.2.1", 0), Progress::Begins);
        let busy = ask(&mut crowd[0], &turns, "2001:db8::1", 0);
        assert_eq!(busy, Progress::Begins, "it has its turn already");
        crowd.pop();
        assert_eq!(ask(&mut next, &turns, "2001:db8::2", 1), Progress::Begins);
        let colleague = MailboxId {
            key: NameKey(2),
            ..ANN
        };
        let from = (colleague, "2001:db8::3".parse().unwrap(), false);
        assert_eq!(Turn::default().ask(&turns, from, Mono(1)), Progress::Begins);
        let mut webmail = Turn::default();
        let from = (ANN, "2001:db8::3".parse().unwrap(), true);
        assert_eq!(webmail.ask(&turns, from, Mono(1)), Progress::Begins);
        drop((crowd, next, other, webmail));
        assert!(turns.0.iter().all(|it| it.lock().is_empty()));
    }

    /// Logins that come later are no faster, and one that goes leaves no gap.
    #[test]
    fn logins_have_their_turns_in_their_order() {
        let turns = Arc::default();
        let mut crowd = crowd(&turns);
        let mut queue: Vec<Turn> = (0..4).map(|_| Turn::default()).collect();
        for turn in &mut queue {
            assert_eq!(ask(turn, &turns, "2001:db8::2", 0), Progress::Waits);
        }
        drop(queue.remove(1));
        crowd.truncate(MOST - 2);
        let mut late = Turn::default();
        assert_eq!(ask(&mut late, &turns, "2001:db8::3", 1), Progress::Waits);
        let asked = |turn: &mut Turn| ask(turn, &turns, "2001:db8::2", 1);
        let asked = [2, 1, 0].map(|n| asked(&mut queue[n]));
        let begun = [Progress::Waits, Progress::Begins, Progress::Begins];
        assert_eq!(asked, begun, "the last is asked first");
        queue[0].end();
        assert_eq!(ask(&mut late, &turns, "2001:db8::3", 2), Progress::Waits);
        assert_eq!(
            ask(&mut queue[2], &turns, "2001:db8::2", 2),
            Progress::Begins
        );
        drop((crowd, queue, late));
        assert!(turns.0.iter().all(|it| it.lock().is_empty()));
    }

    #[test]
    fn the_log_says_once_that_nobody_answers() {
        let turns = Arc::default();
        let mut crowd = crowd(&turns);
        let mut queue: Vec<Turn> = (0..3).map(|_| Turn::default()).collect();
        let mut ask_at = |now| {
            let asked = queue
                .iter_mut()
                .map(|it| ask(it, &turns, "2001:db8::2", now));
            let asked: Vec<Progress> = asked.collect();
            let stuck = asked
                .iter()
                .filter(|it| matches!(it, Progress::Stuck(MOST)));
            stuck.count()
        };
        assert_eq!(ask_at(0), 0);
        assert_eq!(ask_at(PATIENCE - 1), 0);
        // One is answered, and the first of the queue begins.
        crowd.pop();
        assert_eq!(ask_at(PATIENCE), 0);
        assert_eq!(ask_at(2 * PATIENCE - 1), 0);
        assert_eq!(ask_at(2 * PATIENCE), 1);
        assert_eq!(ask_at(3 * PATIENCE), 0);
    }
}
