//! HOMES: directors compare their user maps, and clear the way for a user whose home has changed
//! (docs/protocol/ring.md, homes).
//!
//! No director knows the map of another one, and none keeps its own old map. So while digests differ, each login asks
//! all directors for its user. That is exact whichever map is the newer one, and also after a restart.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;

use super::{Event, Kick, Level, Ring, Table};
use crate::Mono;
use crate::homes::{
    DirectorName, HomeVerdict, HomesState, LocalHomes, MapAgreement, NO_MAP, Unsupported,
};
use crate::users::{Entry, shard_of};
use homing_wire::ring::{
    Command, HOMING_HOMES, HomeQuestion, HomesRound, MemberId, Objection, ROOM_FOR_QUESTIONS,
};

/// How often the maps are compared. That also finds directors that have come or gone.
const COMPARE_INTERVAL: u64 = Mono::SECOND;
/// A round that is not home after this time is lost.
const ROUND_TIMEOUT: u64 = 2 * Mono::SECOND;
/// A question is repeated after this time while sessions are ending.
const BUSY_PAUSE: u64 = Mono::SECOND / 10;
/// Users whose sessions at Dovecot's processes were ended for a new tag. Beyond it all are forgotten, which costs each
/// of them one more kick.
const MAX_KICKED: usize = 65_536;

/// For the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HomesEvent {
    /// A user, and the text of the suspension.
    Suspended(String, String),
    /// A user's suspension is lifted.
    Resumed(String),
    /// This director has another map than ours.
    MapsDiffer(MemberId),
    /// No director has any more.
    MapsAgree,
    /// Homes cannot change.
    Unsupported(Unsupported),
}

impl HomesEvent {
    pub(super) fn level(&self) -> Level {
        match self {
            HomesEvent::MapsDiffer(_) | HomesEvent::Unsupported(_) => Level::Warning,
            _ => Level::Info,
        }
    }
}

impl fmt::Display for HomesEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let plain = |user: &str| user.replace(char::is_control, "?");
        match self {
            HomesEvent::Suspended(user, why) => {
                write!(f, "user {} is suspended: {why}", plain(user))
            }
            HomesEvent::Resumed(user) => write!(f, "user {} is resumed", plain(user)),
            HomesEvent::MapsDiffer(id) => write!(
                f,
                "{} has another user_map: users whose home differs fail temporarily until all have the same",
                DirectorName(*id)
            ),
            HomesEvent::MapsAgree => f.write_str("all directors have the same user_map"),
            HomesEvent::Unsupported(why) => {
                write!(
                    f,
                    "homes cannot change and no tag can fail over, because {why}"
                )
            }
        }
    }
}

/// A round of ours that is under way.
#[derive(Debug)]
struct OwnRound {
    number: u32,
    deadline: Mono,
    /// [`HomeRounds::doubts`] when it was sent.
    doubts: u64,
    /// The driver's numbers of its questions.
    questions: Vec<u64>,
}

#[derive(Debug, Default)]
pub(super) struct HomeRounds {
    local: LocalHomes,
    /// Counts the signs that the maps may differ. Only a round that was sent after the last one shows that they agree.
    doubts: u64,
    /// The log has said that they differ.
    is_difference_logged: bool,
    last_number: u32,
    next_comparison: Option<Mono>,
    /// The oldest first.
    under_way: VecDeque<OwnRound>,
    /// Questions that are to be asked again, and when.
    paused: VecDeque<(Mono, u64)>,
    /// By mailbox: the tag for which its sessions at Dovecot's processes were ended, and until when that may take.
    kicked: BTreeMap<Vec<u8>, (Vec<u8>, Mono)>,
}

impl HomeRounds {
    /// `first` should be random: rounds of the process before may still be under way.
    pub fn new(first: u32) -> HomeRounds {
        HomeRounds {
            last_number: first,
            ..HomeRounds::default()
        }
    }

    pub fn next_deadline(&self) -> Option<Mono> {
        let lost = self.under_way.front().map(|it| it.deadline);
        let paused = self.paused.front().map(|it| it.0);
        [self.next_comparison, lost, paused]
            .into_iter()
            .flatten()
            .min()
    }

    pub fn has_state_path(&self) -> bool {
        self.local.has_state_path
    }

    /// Whether logins wait for a round.
    pub fn is_asking(&self) -> bool {
        self.under_way.iter().any(|it| !it.questions.is_empty())
    }
}

impl Ring {
    /// The result of the last comparison, as the next snapshot shows it.
    pub(super) fn homes_state(&self) -> HomesState {
        self.director.homes()
    }

    fn set_homes_state(&mut self, state: HomesState) {
        if state != self.homes_state() {
            self.director.set_homes(state);
            self.stale = true;
        }
    }

    /// The map or the settings may have changed, or logins have questions.
    pub(super) fn look_at_homes<T: Table>(&mut self, table: &mut T) {
        let local = table.local_homes();
        let before = std::mem::replace(&mut self.homes.local, local);
        if local != before && (local.is_used || before.is_used) {
            self.doubt_maps(MapAgreement::Unknown);
            self.homes.next_comparison = Some(self.now.mono);
        }
        let (mut numbers, mut questions, mut room) = (Vec::new(), Vec::new(), ROOM_FOR_QUESTIONS);
        for (number, question) in table.take_home_questions() {
            let Some(size) = question.size() else {
                table.home_decided(number, HomeVerdict::Disputed);
                continue;
            };
            if size > room {
                let full = (std::mem::take(&mut numbers), std::mem::take(&mut questions));
                self.begin_homes_round(full, table);
                room = ROOM_FOR_QUESTIONS;
            }
            room -= size;
            numbers.push(number);
            questions.push(question);
        }
        if !numbers.is_empty() {
            self.begin_homes_round((numbers, questions), table);
        }
    }

    /// A difference that is known stays in `status` until a round has shown otherwise.
    fn doubt_maps(&mut self, maps: MapAgreement) {
        let state = self.homes_state();
        self.homes.doubts += 1;
        self.set_homes_state(HomesState {
            maps: match state.maps {
                MapAgreement::Differ(_) => state.maps,
                _ => maps,
            },
            ..state
        });
        let next = self.now.mono.after(COMPARE_INTERVAL);
        self.homes.next_comparison.get_or_insert(next);
    }

    /// The end of every input.
    pub(super) fn go_on_with_homes<T: Table>(&mut self, table: &mut T) {
        let (now, homes) = (self.now.mono, &mut self.homes);
        let lost = homes.under_way.partition_point(|it| it.deadline <= now);
        let lost = homes.under_way.drain(..lost).flat_map(|it| it.questions);
        let due = homes.paused.partition_point(|it| it.0 <= now);
        for number in lost.chain(homes.paused.drain(..due).map(|it| it.1)) {
            table.home_decided(number, HomeVerdict::AskAgain);
        }
        if homes.next_comparison.is_some_and(|at| at <= now) {
            let is_needed =
                homes.local.is_used || self.director.homes().maps != MapAgreement::Agree;
            // Logins wait for the first result.
            let interval = match self.standing.handshaked {
                true => COMPARE_INTERVAL,
                false => BUSY_PAUSE,
            };
            homes.next_comparison = is_needed.then(|| now.after(interval));
            if self.standing.handshaked {
                self.begin_homes_round(Default::default(), table);
            }
        }
    }

    fn begin_homes_round<T: Table>(
        &mut self,
        (numbers, questions): (Vec<u64>, Vec<HomeQuestion>),
        table: &mut T,
    ) {
        let homes = &mut self.homes;
        homes.last_number = homes.last_number.wrapping_add(1);
        let number = homes.last_number;
        homes.under_way.push_back(OwnRound {
            number,
            deadline: self.now.mono.after(ROUND_TIMEOUT),
            doubts: homes.doubts,
            questions: numbers,
        });
        let state = self.homes_state();
        let round = HomesRound {
            asker: self.members.me(),
            number,
            turns: 0,
            hops: 0,
            ends_sessions: state.unsupported.is_none(),
            digest: None,
            differs: None,
            lacks_state: None,
            is_old: None,
            questions,
        };
        self.pass_homes_round(round, table);
    }

    /// HOMES.
    pub(super) fn homes_received<T: Table>(&mut self, round: &HomesRound, table: &mut T) {
        // So the round of a director that has gone does not go on for ever.
        let is_stray = round.hops as usize > 3 * self.members.iter().len();
        if round.asker == self.members.me() && round.turns != 1 {
            self.homes_round_is_home(round, table);
        } else if !is_stray && round.turns <= 2 {
            self.pass_homes_round(round.clone(), table);
        }
    }

    /// Adds what this director knows, and sends the line on as MAY-MOVE is sent.
    fn pass_homes_round<T: Table>(&mut self, mut round: HomesRound, table: &mut T) {
        let (me, local) = (self.members.me(), self.homes.local);
        if let Some(digest) = local.digest
            && *round.digest.get_or_insert(digest) != digest
        {
            round.differs.get_or_insert(me);
            self.doubt_maps(MapAgreement::Differ(round.asker));
        }
        if !local.has_state_path {
            round.lacks_state.get_or_insert(me);
        }
        let neighbours = [self.right, self.left].into_iter().flatten();
        let mut neighbours = neighbours.filter_map(|id| self.conns.get(id));
        let old = neighbours.find(|it| it.homing < HOMING_HOMES);
        round.is_old = round.is_old.or(old.and_then(|it| it.director));
        for question in &mut round.questions {
            let objection = self.object_to(question, round.ends_sessions, table);
            question.objection = question.objection.max(objection);
        }
        round.hops += 1;
        match self.next_in_round(round.asker, &mut round.turns, HOMING_HOMES) {
            Some(next) => self.send(next, &Command::Homes(round)),
            None if round.asker == me => self.homes_round_is_home(&round, table),
            None => {}
        }
    }

    fn object_to<T: Table>(
        &mut self,
        question: &HomeQuestion,
        ends: bool,
        table: &mut T,
    ) -> Objection {
        if question.objection == Objection::Disputed || table.disputes_home(question) {
            return Objection::Disputed;
        }
        let Some(tag) = &question.tag else {
            return Objection::None;
        };
        let is_busy = table.sessions_of(&question.mailbox, Some(tag), ends) > 0;
        let is_kicking = ends && self.end_unseen_sessions(&question.mailbox, tag, table);
        // A director outside of the ring keeps its sessions until its lease has expired.
        let may_be_unreachable = !self.reaches_all_that_serve()
            && self.is_at_another_tag(&question.mailbox, tag, table, |_| true);
        if is_busy || is_kicking {
            Objection::Busy
        } else if may_be_unreachable || self.misses_right() || !self.standing.handshaked {
            Objection::Unsure
        } else {
            Objection::None
        }
    }

    /// Whether the user table has the hash of this mailbox under another tag, with an entry that `counts`.
    fn is_at_another_tag<T: Table>(
        &self,
        mailbox: &[u8],
        tag: &[u8],
        table: &mut T,
        counts: fn(&Entry) -> bool,
    ) -> bool {
        let (snapshot, wall) = (&*self.snapshot, self.now.wall);
        let hash = snapshot.username_hash.hash(mailbox, &mut Vec::new());
        let mut others = snapshot
            .keys_of(hash)
            .filter(|it| Some(it.tag) != snapshot.tag(tag));
        table.with(shard_of(hash), |shard| {
            others.any(|key| shard.peek(key, wall, snapshot).is_some_and(counts))
        })
    }

    /// Ends the user's sessions at Dovecot's login processes, once for each new tag, if some may be at another tag. These
    /// processes end all sessions of a name or none. True: that is under way.
    fn end_unseen_sessions<T: Table>(&mut self, mailbox: &[u8], tag: &[u8], table: &mut T) -> bool {
        let now = self.now;
        if let Some((_, until)) = self.homes.kicked.get(mailbox).filter(|it| it.0 == tag) {
            return now.mono < *until && self.requests.is_kicking();
        }
        self.homes.kicked.remove(mailbox);
        let has_unseen = self.is_at_another_tag(mailbox, tag, table, Entry::has_unseen_sessions);
        if has_unseen {
            if self.homes.kicked.len() >= MAX_KICKED {
                self.homes.kicked.clear();
            }
            let until = now.mono.after(self.limits.move_limit);
            self.homes
                .kicked
                .insert(mailbox.to_vec(), (tag.to_vec(), until));
            self.begin_kick(Kick::AtDovecot(mailbox.to_vec()));
        }
        has_unseen
    }

    fn homes_round_is_home<T: Table>(&mut self, round: &HomesRound, table: &mut T) {
        let under_way = &mut self.homes.under_way;
        let at = under_way.iter().position(|it| it.number == round.number);
        let Some(own) = at.and_then(|at| under_way.remove(at)) else {
            return;
        };
        let old = round.is_old.map(Unsupported::OldDirector);
        let unsupported = old.or(round.lacks_state.map(Unsupported::NoStatePath));
        if self.standing.handshaked {
            self.take_comparison(round.differs, unsupported, own.doubts);
        }
        for (at, number) in own.questions.into_iter().enumerate() {
            let objection = round.questions.get(at).map(|it| it.objection);
            let verdict = match (objection, unsupported) {
                (Some(Objection::None), _) => HomeVerdict::Clear,
                (Some(Objection::Disputed), _) => HomeVerdict::Disputed,
                (Some(Objection::Busy), Some(why)) => HomeVerdict::Unsupported(why),
                _ => {
                    let again = self.now.mono.after(BUSY_PAUSE);
                    self.homes.paused.push_back((again, number));
                    continue;
                }
            };
            table.home_decided(number, verdict);
        }
    }

    fn take_comparison(
        &mut self,
        differs: Option<MemberId>,
        unsupported: Option<Unsupported>,
        doubts: u64,
    ) {
        let before = self.homes_state();
        let mut state = HomesState {
            unsupported: unsupported.filter(|_| self.homes.local.is_used),
            ..before
        };
        if differs.is_some() || doubts == self.homes.doubts {
            state.maps = differs.map_or(MapAgreement::Agree, MapAgreement::Differ);
            state.digest = self.homes.local.digest.unwrap_or(NO_MAP);
            let was_logged =
                std::mem::replace(&mut self.homes.is_difference_logged, differs.is_some());
            if was_logged != differs.is_some() {
                let event = differs.map_or(HomesEvent::MapsAgree, HomesEvent::MapsDiffer);
                self.say(Event::Homes(event));
            }
        }
        if let Some(why) = state.unsupported.filter(|_| before.unsupported.is_none()) {
            self.say(Event::Homes(HomesEvent::Unsupported(why)));
        }
        self.set_homes_state(state);
    }
}
