//! Close first, and move afterwards: the moves of this proxy that are not announced yet
//! (docs/protocol/ring-extensions.md, evidence).
//!
//! | stage | MAY-LEAVE | ends when |
//! |---|---|---|
//! | looking | changes nothing | no proxy has an overdue connection, and no record keeps the user |
//! | closing | holds up logins, and ends sessions | the backend has closed all connections |
//!
//! Where a record keeps the user and the backend has a doveadm port, a kick and a `who` without her replace the record.
//! Her sessions are closed for that only if a first `who` shows that it can work.
//! Otherwise the user stays, and nobody has to undo anything.

use std::collections::{BTreeMap, BTreeSet};
use std::task::Poll;
use std::time::Duration;

use crate::evidence::{Doubt, GivenUp, HeldUsers, MoveRules, Obstacle, UserProcesses};
use crate::ring::commands::longest_wait;
use crate::ring::driver::{BackendConnections, UserListing};
use crate::ring::evidence::{Evidence, Serving};
use crate::ring::leases::FENCED_AFTER;
use crate::ring::tier::TierState;
use crate::ring::tier::questions::{MayLeaveSubject, SingleMove};
use crate::{Mono, UserKey};
use homing_wire::identity::BackendId;
use homing_wire::ring::{Closure, Hash, MAX_MAY_LEAVE, MayLeave};

/// An answer counts for this long from its question. Proxies hold up logins for 5 s: the rest is for USER-MOVE.
pub(crate) const VALID_FOR: Duration = Duration::from_secs(3);
/// The pause between two questions is half the time in the stage so far, within these limits. A sound backend closes
/// within milliseconds.
const SHORTEST_PAUSE: Duration = Duration::from_millis(5);
const LONGEST_PAUSE: Duration = Duration::from_millis(200);
/// How long the first stage may last. A proxy that has just died counts as lost by then.
pub(crate) const LONGEST_LOOK: Duration = FENCED_AFTER.saturating_add(Duration::from_secs(3));
/// How long a user's processes may take to end after the first kick. A working one needs milliseconds.
const KICK_TIME: Duration = Duration::from_secs(5);
/// A drain leaves a user who has stayed alone for this long. Each attempt holds up her deliveries for 5 s.
const REST: Duration = Duration::from_secs(15);
/// The users who have stayed at a backend are forgotten when no command has asked for one for this long.
const REMEMBERED_FOR: Duration = Duration::from_secs(20);

#[derive(Debug)]
struct Departure {
    from: BackendId,
    /// The operator's command, unless the hash ring chooses the new backend.
    single: Option<SingleMove>,
    rules: MoveRules,
    is_closing: bool,
    /// When the stage began. Earlier questions say nothing of it.
    since: Mono,
    deadline: Mono,
    /// When the first kick was ordered.
    kicked: Option<Mono>,
    /// Since when no proxy has had a connection. Only a later `who` counts.
    closed_since: Option<Mono>,
}

/// What an answer says of one user.
enum Finding {
    Free,
    Overdue(Obstacle),
    /// Connections are being closed, or some proxy has not answered.
    Open,
}

/// How a departure has ended.
#[derive(Debug)]
pub(crate) enum Verdict {
    /// The move may be announced now. True: a `who` has shown that.
    Leaves(bool),
    Stays(Obstacle),
}

/// A departure that has ended.
#[derive(Debug)]
pub(crate) struct Decided {
    pub key: UserKey,
    pub from: BackendId,
    pub single: Option<SingleMove>,
    pub verdict: Verdict,
}

/// The users who have stayed at one backend.
#[derive(Debug)]
struct Stayed {
    /// Each with the end of her rest.
    users: BTreeMap<UserKey, Mono>,
    obstacle: Obstacle,
    last_asked: Mono,
    /// Whether an unfinished `backend disable` refused logins at this backend in the last [`Departures::end_rests`].
    were_refused: bool,
}

/// See the module's page.
#[derive(Debug, Default)]
pub(crate) struct Departures {
    under_way: BTreeMap<UserKey, Departure>,
    /// When each user is asked for again. She is missing while a question is open.
    due: BTreeSet<(Mono, UserKey)>,
    /// The operators' moves among `under_way`.
    singles: BTreeSet<SingleMove>,
    decided: Vec<Decided>,
    /// The users whose logins all proxies may let in again.
    released: Vec<(BackendId, UserKey)>,
    stayed: BTreeMap<BackendId, Stayed>,
    /// The backends whose last answer had [`MayLeave::is_watched`].
    watched: BTreeSet<BackendId>,
}

impl Departures {
    /// How many are under way.
    pub fn count(&self) -> usize {
        self.under_way.len()
    }

    pub fn contains(&self, key: UserKey) -> bool {
        self.under_way.contains_key(&key)
    }

    pub fn next_deadline(&self) -> Option<Mono> {
        self.due.first().map(|&(at, _)| at)
    }

    /// Begins a departure. An operator's move of one user replaces any other, which goes on otherwise. The rules are
    /// those of the latest command.
    pub fn begin(
        &mut self,
        key: UserKey,
        from: BackendId,
        single: Option<SingleMove>,
        rules: MoveRules,
        tier: &TierState,
    ) {
        self.singles.extend(single);
        if let Some(known) = self.under_way.get_mut(&key) {
            known.rules = rules;
            if let Some(overtaken) = single.and_then(|single| known.single.replace(single)) {
                self.singles.remove(&overtaken);
            }
            return;
        }
        let now = tier.now().mono;
        let departure = Departure {
            from,
            single,
            rules,
            is_closing: false,
            since: now,
            deadline: now + LONGEST_LOOK,
            kicked: None,
            closed_since: None,
        };
        self.under_way.insert(key, departure);
        self.due.insert((now, key));
    }

    /// Whether the departure of an operator's move is under way.
    pub fn has_single(&self, single: SingleMove) -> bool {
        self.singles.contains(&single)
    }

    /// Ends all departures without a verdict. Returns their users.
    pub fn cancel_all(&mut self) -> Vec<UserKey> {
        self.due.clear();
        self.singles.clear();
        let all = std::mem::take(&mut self.under_way);
        let closing = all.iter().filter(|(_, departure)| departure.is_closing);
        self.released
            .extend(closing.map(|(&key, departure)| (departure.from, key)));
        all.into_keys().collect()
    }

    /// Lets a user log in again who may leave, and does not.
    pub fn release(&mut self, key: UserKey, from: BackendId) {
        self.released.push((from, key));
    }

    pub fn take_decided(&mut self) -> Vec<Decided> {
        std::mem::take(&mut self.decided)
    }

    /// Why a user has stayed at a backend in the last attempt, if she has.
    pub fn obstacle_of(&self, key: UserKey, backend: BackendId) -> Option<&Obstacle> {
        let stayed = self.stayed.get(&backend)?;
        stayed.users.contains_key(&key).then_some(&stayed.obstacle)
    }

    /// Whether a record keeps a user, so that no question is needed. She then counts as one who has stayed.
    pub fn is_kept(
        &mut self,
        key: UserKey,
        backend: BackendId,
        evidence: &Evidence,
        tier: &TierState,
        proxy: &impl BackendConnections,
    ) -> bool {
        let now = tier.now().mono;
        let patience = longest_wait(tier.limits());
        match evidence.obstacle(key.hash, backend, now) {
            Some((obstacle, since))
                if !proxy.can_kick_at(backend) && !may_pass(&obstacle, since + patience, now) =>
            {
                self.note_stay(key, backend, obstacle, now, now);
                true
            }
            _ => false,
        }
    }

    /// Whether a user has stayed so lately that another attempt would only disturb her.
    pub fn is_resting(&mut self, key: UserKey, backend: BackendId, now: Mono) -> bool {
        let Some(stayed) = self.stayed.get_mut(&backend) else {
            return false;
        };
        stayed.last_asked = now;
        stayed.users.get(&key).is_some_and(|&until| now < until)
    }

    /// Forgets the users who have stayed at a backend, if its records of given-up connections are lifted, or its
    /// `backend disable` is over.
    pub fn end_rests(&mut self, given_up: &GivenUp, tier: &TierState) {
        self.stayed.retain(|&backend, stayed| {
            let is_lifted = matches!(
                stayed.obstacle,
                Obstacle::GivenUp { .. } | Obstacle::Survivors(_)
            ) && !given_up.has_any_at(backend);
            let known = tier.backends().find(backend);
            let is_refused = known.is_some_and(|it| it.is_being_disabled(tier.records()));
            let is_over = std::mem::replace(&mut stayed.were_refused, is_refused) && !is_refused;
            !is_lifted && !is_over && tier.now().mono < stayed.last_asked + REMEMBERED_FOR
        });
    }

    /// The users who have stayed lately, by backend.
    pub fn held_users(&self, now: Mono) -> impl Iterator<Item = HeldUsers> {
        let all = self.stayed.iter();
        let recent = all.filter(move |(_, stayed)| {
            !stayed.users.is_empty() && now < stayed.last_asked + REMEMBERED_FOR
        });
        recent.map(|(&backend, stayed)| HeldUsers {
            backend,
            count: stayed.users.len(),
            obstacle: stayed.obstacle.clone(),
        })
    }

    /// The questions that are due, also for those that were lost.
    pub fn questions(&mut self, tier: &mut TierState) -> Vec<MayLeave> {
        let now = tier.now().mono;
        while let Some(lost) = tier.questions.may_leave.take_lost(now) {
            self.due
                .extend(lost.subject.users.into_iter().map(|key| (now, key)));
        }
        let mut groups = BTreeMap::<_, BTreeSet<UserKey>>::new();
        for (backend, key) in std::mem::take(&mut self.released) {
            groups.entry((backend, false)).or_default().insert(key);
        }
        while let Some(&(_, key)) = self.due.first().filter(|&&(at, _)| at <= now) {
            self.due.pop_first();
            match self.under_way.get(&key) {
                Some(late) if late.deadline <= now => {
                    self.decide(key, Verdict::Stays(Obstacle::Unanswered), now);
                }
                Some(departure) => {
                    let stage = (departure.from, departure.is_closing);
                    groups.entry(stage).or_default().insert(key);
                }
                None => {}
            }
        }
        let mut questions = Vec::new();
        for ((backend, closes), users) in groups {
            for users in Vec::from_iter(users).chunks(MAX_MAY_LEAVE) {
                questions.push(MayLeave {
                    is_watched: closes && self.watched.contains(&backend),
                    ..question(backend, closes, users, tier)
                });
            }
        }
        questions
    }

    /// A question of ours is home. `may_move`: this proxy may announce a move now.
    pub fn answered(
        &mut self,
        answer: &MayLeave,
        may_move: bool,
        evidence: &Evidence,
        tier: &mut TierState,
        proxy: &mut impl BackendConnections,
    ) {
        let Some(question) = tier.questions.may_leave.close(answer.number) else {
            return;
        };
        match answer.is_watched {
            true => self.watched.insert(answer.backend),
            false => self.watched.remove(&answer.backend),
        };
        let now = tier.now().mono;
        let is_valid = may_move && now < question.sent + VALID_FOR;
        let is_complete = is_valid && answer.signatures == Serving::all_signatures(tier);
        let patience = longest_wait(tier.limits());
        for key in question.subject.users {
            let is_meant = |departure: &&mut Departure| {
                (departure.from, departure.is_closing) == (answer.backend, answer.closes)
                    && departure.since <= question.sent
            };
            let Some(departure) = self.under_way.get_mut(&key).filter(is_meant) else {
                continue;
            };
            let verdict = if answer.is_unsupported {
                is_valid.then_some(Verdict::Leaves(false))
            } else {
                let finding = Finding::of(key, answer, is_complete);
                departure.judge(key, finding, patience, evidence, proxy, now)
            };
            match verdict {
                Some(verdict) => self.decide(key, verdict, now),
                None if departure.is_closing != answer.closes => _ = self.due.insert((now, key)),
                None => {
                    let pause = now.duration_since(departure.since) / 2;
                    let pause = pause.clamp(SHORTEST_PAUSE, LONGEST_PAUSE);
                    self.due.insert((now + pause, key));
                }
            }
        }
    }

    fn note_stay(
        &mut self,
        key: UserKey,
        backend: BackendId,
        obstacle: Obstacle,
        rest_until: Mono,
        now: Mono,
    ) {
        let stayed = self.stayed.entry(backend).or_insert_with(|| Stayed {
            users: BTreeMap::new(),
            obstacle: obstacle.clone(),
            last_asked: now,
            were_refused: false,
        });
        let is_vague =
            obstacle == Obstacle::Overdue(None) && matches!(stayed.obstacle, Obstacle::Overdue(_));
        if !is_vague {
            stayed.obstacle = obstacle;
        }
        stayed.last_asked = now;
        stayed.users.insert(key, rest_until);
    }

    fn decide(&mut self, key: UserKey, verdict: Verdict, now: Mono) {
        let Some(departure) = self.under_way.remove(&key) else {
            return;
        };
        let from = departure.from;
        if let Some(single) = departure.single {
            self.singles.remove(&single);
        }
        if let Verdict::Stays(obstacle) = &verdict {
            self.released
                .extend(departure.is_closing.then_some((from, key)));
            self.note_stay(key, from, obstacle.clone(), now + REST, now);
        } else if let Some(stayed) = self.stayed.get_mut(&from) {
            stayed.users.remove(&key);
        }
        self.decided.push(Decided {
            key,
            from,
            single: departure.single,
            verdict,
        });
    }
}

/// Opens a question, and returns its line.
pub(crate) fn question(
    backend: BackendId,
    closes: bool,
    users: &[UserKey],
    tier: &mut TierState,
) -> MayLeave {
    let now = tier.now().mono;
    let subject = MayLeaveSubject {
        users: users.to_vec(),
    };
    let hashes = users.iter().filter_map(|key| Hash::new(key.hash.0));
    MayLeave {
        asker: tier.mesh.me(),
        number: tier.questions.may_leave.open(subject, now),
        hops: 0,
        backend,
        closes,
        is_watched: false,
        is_unsupported: false,
        signatures: 0,
        users: hashes.map(|hash| (hash, Closure::Free)).collect(),
        example: None,
    }
}

/// Whether an obstacle is worth another question before `until`: a proxy that has stopped may only be restarting.
fn may_pass(obstacle: &Obstacle, until: Mono, now: Mono) -> bool {
    matches!(obstacle, Obstacle::GivenUp { doubt, .. } if !doubt.expires())
        && now + LONGEST_PAUSE < until
}

impl Finding {
    fn of(key: UserKey, answer: &MayLeave, is_complete: bool) -> Finding {
        let is_hers = |hash: Hash| hash.get() == key.hash.0;
        match answer.users.iter().find(|(hash, _)| is_hers(*hash)) {
            Some((_, Closure::Overdue)) => {
                let example = answer.example.clone();
                Finding::Overdue(Obstacle::Overdue(example.filter(|it| is_hers(it.hash))))
            }
            Some((_, Closure::Free | Closure::Watched)) if is_complete => Finding::Free,
            _ => Finding::Open,
        }
    }
}

impl Departure {
    /// Follows an answer. `None`: the user is asked for again. `patience`: how long a stopped proxy may take to return.
    fn judge(
        &mut self,
        key: UserKey,
        finding: Finding,
        patience: Duration,
        evidence: &Evidence,
        proxy: &mut impl BackendConnections,
        now: Mono,
    ) -> Option<Verdict> {
        let can_kick = proxy.can_kick_at(self.from);
        let closed_since = self.closed_since.take();
        let recorded = || match self.rules {
            MoveRules::Homing => evidence.obstacle(key.hash, self.from, now),
            MoveRules::Director => None,
        };
        let obstacle = match finding {
            Finding::Open => return None,
            Finding::Overdue(obstacle) if self.is_closing && can_kick => obstacle,
            Finding::Overdue(obstacle) => return Some(Verdict::Stays(obstacle)),
            Finding::Free => match recorded() {
                Some((obstacle, since)) if !can_kick => {
                    let until = self.deadline.min(since + patience);
                    return (!may_pass(&obstacle, until, now)).then_some(Verdict::Stays(obstacle));
                }
                kept if !self.is_closing => {
                    if let Some((obstacle, _)) = kept {
                        let Poll::Ready(listing) = proxy.look_at(key.hash, self.from) else {
                            return None;
                        };
                        if let Some(obstacle) = obstacle_to_kick(obstacle, listing) {
                            return Some(Verdict::Stays(obstacle));
                        }
                    }
                    self.is_closing = true;
                    self.since = now;
                    self.deadline = now + patience;
                    return None;
                }
                None => return Some(Verdict::Leaves(false)),
                Some((obstacle, _)) => {
                    self.closed_since = closed_since.or(Some(now));
                    obstacle
                }
            },
        };
        let listing = proxy.kick_at(key.hash, self.from);
        let shows_absence = |it: &UserListing| {
            it.processes.is_none() && self.closed_since.is_some_and(|since| since <= it.asked)
        };
        if listing.as_ref().is_some_and(shows_absence) {
            return Some(Verdict::Leaves(true));
        }
        let first_kick = *self.kicked.get_or_insert(now);
        (first_kick + KICK_TIME <= now).then(|| {
            // The first `who` precedes the kick, and is the last one if the backend falls silent.
            let late = listing.filter(|it| first_kick + KICK_TIME / 2 <= it.asked);
            let survivors = late.and_then(|it| it.processes);
            Verdict::Stays(survivors.map_or(obstacle, Obstacle::Survivors))
        })
    }
}

/// Why a user whom a record keeps is not disconnected for a kick: `who` has failed, or lists her new session beside
/// processes that have survived the last kick.
fn obstacle_to_kick(recorded: Obstacle, listing: Option<UserListing>) -> Option<Obstacle> {
    let Some(listing) = listing else {
        return Some(recorded);
    };
    let Obstacle::GivenUp {
        doubt: Doubt::Kicked,
        whose,
        ..
    } = recorded
    else {
        return None;
    };
    let survivors = UserProcesses::of_text(&whose)?.beside_new_session(&listing.processes?);
    survivors.map(Obstacle::Survivors)
}
