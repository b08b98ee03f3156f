//! HOMES: proxies compare their user maps, and clear the way for a user whose home has changed
//! (docs/protocol/ring-extensions.md, homes).
//!
//! No proxy knows the map of another one, and none keeps its own old map. So while digests differ, each login asks
//! all proxies for its user. That is exact whichever map is the newer one, and also after a restart.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::aliases;
use super::home_sync::{self, RecordComparison};
use super::map_disputes::MapDisputes;
use crate::Mono;
use crate::homes::{
    AliasAgreement, HomeVerdict, HomesState, LocalHomes, MapAgreement, NO_MAP, Unsupported,
};
use crate::registry::EndSessions;
use crate::ring::driver::{ConnId, Event, HomesEvent, Kick, LocalProxy, Table};
use crate::ring::tier::TierState;
use crate::ring::tier::questions::HomesSubject;
use crate::ring::timers::Timer;
use crate::users::{Entry, shard_of};
use homing_wire::ring::{
    Command, HomeQuestion, HomeSums, HomesRound, MemberId, Objection, ROOM_FOR_QUESTIONS, SumsOf,
};

/// How often the maps are compared. That also finds proxies that have come or gone.
const COMPARE_INTERVAL: Duration = Duration::from_secs(1);
/// A question is repeated after this time while sessions are ending.
const BUSY_PAUSE: Duration = Duration::from_millis(100);
/// Users whose sessions at Dovecot's processes were ended for a new tag. Beyond it all are forgotten, which costs each
/// of them one more kick.
const MAX_KICKED: usize = 65_536;

/// The questions of logins that go into one line.
#[derive(Default)]
struct LoginQuestions {
    /// The driver's number for each question.
    logins: Vec<u64>,
    questions: Vec<HomeQuestion>,
    /// The bytes that they need in the line.
    size: usize,
}

/// A login that must ask again.
#[derive(Debug)]
struct PausedLogin {
    until: Mono,
    number: u64,
}

/// A kick at Dovecot's login processes for a mailbox that has a new home.
#[derive(Debug)]
struct HomeKick {
    tag: Vec<u8>,
    /// The kick may take until then.
    until: Mono,
}

/// This proxy's rounds of HOMES, and its part in those of the others.
#[derive(Debug, Default)]
pub(crate) struct HomeRounds {
    local: LocalHomes,
    /// [`LocalProxy::homes_generation`] when `local` was read.
    generation: u64,
    /// This proxy's digests at [`HomesState::joint_generation`].
    joint: LocalHomes,
    /// Counts the signs that maps or aliases may differ. Only a round that was sent after the last one shows that they agree.
    doubts: u64,
    /// The log has said that the maps differ.
    is_difference_logged: bool,
    paused: VecDeque<PausedLogin>,
    /// The kicks, by mailbox.
    kicked: BTreeMap<Vec<u8>, HomeKick>,
    records: RecordComparison,
    /// Since the start, a round has found the same records at all proxies, or there is no other.
    has_compared_records: bool,
    disputes: MapDisputes,
}

impl HomeRounds {
    pub fn next_deadline(&self) -> Option<Mono> {
        self.paused.front().map(|login| login.until)
    }

    /// The map or the settings may have changed, or logins have questions.
    pub fn look<T: Table>(&mut self, tier: &mut TierState, table: &mut T) {
        // First, so that a round never counts for a later map than the one whose digest it has.
        let generation = table.proxy().homes_generation();
        if std::mem::replace(&mut self.generation, generation) != generation
            && tier.homes().has_partner
        {
            let now = tier.now().mono;
            tier.mesh.timers_mut().set(Timer::CompareMaps, now);
        }
        let before = std::mem::replace(&mut self.local, table.proxy().local_homes());
        tier.set_has_state_path(self.local.has_state_path);
        if self.local != before && (self.local.is_used || before.is_used) {
            self.doubt_maps(MapAgreement::Unknown, tier);
            let now = tier.now().mono;
            tier.mesh.timers_mut().set(Timer::CompareMaps, now);
            self.disputes.set_own(table.proxy().map_sums());
        }
        if self.local.aliases != before.aliases {
            self.doubts += 1;
        }
        if self.local.aliases != before.aliases && aliases::are_compared(&self.local, tier) {
            let now = tier.now().mono;
            tier.mesh.timers_mut().set(Timer::CompareMaps, now);
        }
        if self.local.has_map() != before.has_map() {
            set_awaits_records(self.local.has_map(), tier);
        }
        if self.local.confirmations != before.confirmations {
            self.disputes.settle();
        }
        let mut line = LoginQuestions::default();
        for (login, question) in table.proxy().take_home_questions() {
            let Some(size) = question.size() else {
                table.proxy().home_decided(login, HomeVerdict::Disputed);
                continue;
            };
            if line.size + size > ROOM_FOR_QUESTIONS {
                self.begin_round(std::mem::take(&mut line), tier, table);
            }
            line.size += size;
            line.logins.push(login);
            line.questions.push(question);
        }
        if !line.logins.is_empty() {
            self.begin_round(line, tier, table);
        }
    }

    /// A difference that is known stays in `status` until a round has shown otherwise.
    fn doubt_maps(&mut self, maps: MapAgreement, tier: &mut TierState) {
        self.doubts += 1;
        let state = tier.homes();
        if !matches!(state.maps, MapAgreement::Differ(_)) {
            tier.show_homes(HomesState { maps, ..state });
        }
        let next = tier.now().mono + COMPARE_INTERVAL;
        tier.mesh.timers_mut().start(Timer::CompareMaps, next);
    }

    /// Has logins ask again whose round was lost or whose pause is over, and compares the maps if that is due.
    pub fn advance<T: Table>(&mut self, tier: &mut TierState, table: &mut T) {
        let now = tier.now().mono;
        while let Some(lost) = tier.questions.homes.take_lost(now) {
            for login in lost.subject.logins {
                table.proxy().home_decided(login, HomeVerdict::AskAgain);
            }
        }
        let due = self.paused.partition_point(|login| login.until <= now);
        for login in self.paused.drain(..due) {
            table
                .proxy()
                .home_decided(login.number, HomeVerdict::AskAgain);
        }
        self.follow_neighbours(tier);
        self.follow_partner(tier);
        let compares_aliases = aliases::are_compared(&self.local, tier);
        let timers = tier.mesh.timers_mut();
        if compares_aliases {
            timers.start(Timer::CompareMaps, now);
        }
        if !timers.take_due(Timer::CompareMaps, now) {
            return;
        }
        let state = tier.homes();
        let seeks_partner = state.has_partner && state.joint_generation != self.generation;
        if self.local.is_used
            || state.maps != MapAgreement::Agree
            || seeks_partner
            || compares_aliases
        {
            // Logins wait for the first result.
            let is_disputed = state.aliases == AliasAgreement::Differ;
            let is_awaited =
                state.awaits_records || seeks_partner && !tier.leases().is_half() && !is_disputed;
            let interval = if tier.is_handshaked() && !is_awaited {
                COMPARE_INTERVAL
            } else {
                BUSY_PAUSE
            };
            tier.mesh
                .timers_mut()
                .set(Timer::CompareMaps, now + interval);
        }
        if tier.is_handshaked() {
            self.begin_round(LoginQuestions::default(), tier, table);
        }
    }

    /// Shows whether this proxy is one of two. What it has when it becomes one needs no confirmation.
    fn follow_partner(&mut self, tier: &mut TierState) {
        let has_partner = tier.leases().partner().is_some();
        if has_partner != tier.homes().has_partner {
            self.joint = self.local;
            let state = HomesState {
                has_partner,
                joint_generation: self.generation,
                ..tier.homes()
            };
            tier.show_homes(state);
        }
    }

    /// A proxy that rejoins may have missed home records, and one that goes may leave a dispute behind.
    fn follow_neighbours(&mut self, tier: &mut TierState) {
        let state = tier.homes();
        if self.local.has_map() && !tier.is_handshaked() && !state.awaits_records {
            set_awaits_records(true, tier);
            let now = tier.now().mono;
            tier.mesh.timers_mut().set(Timer::CompareMaps, now);
        }
        self.disputes
            .tell_neighbours(self.local.digest.unwrap_or(NO_MAP), tier);
        let open_dispute = self.disputes.open_dispute(tier);
        if open_dispute == state.open_dispute {
            return;
        }
        if let Some(dispute) = open_dispute.filter(|_| state.open_dispute.is_none()) {
            let event = HomesEvent::DisputeIsOpen(dispute.proxy);
            tier.mesh.log(Event::Homes(event));
        }
        let state = HomesState {
            open_dispute,
            ..tier.homes()
        };
        tier.show_homes(state);
    }

    /// Handles a received HOME-SUMS line.
    pub fn sums_received(&mut self, id: ConnId, sums: &HomeSums, tier: &mut TierState) {
        match (sums.subject, tier.mesh.member_at(id)) {
            (SumsOf::Records, _) => home_sync::sums_received(id, sums, tier),
            (SumsOf::Map, Some(sender)) => self.disputes.sums_received(sender, sums),
            (SumsOf::Map, None) => {}
        }
    }

    fn begin_round<T: Table>(&mut self, line: LoginQuestions, tier: &mut TierState, table: &mut T) {
        let aliases = aliases::comparison(&self.local, tier).filter(|_| line.logins.is_empty());
        let subject = HomesSubject {
            doubts: self.doubts,
            generation: self.generation,
            defers_ending: tier.leases().partner().is_some(),
            logins: line.logins,
        };
        let round = HomesRound {
            asker: tier.mesh.me(),
            number: tier.questions.homes.open(subject, tier.mesh.now().mono),
            turns: 0,
            hops: 0,
            ends_sessions: tier.homes().unsupported.is_none(),
            digest: None,
            differs: None,
            lacks_state: None,
            dovecot: None,
            aliases,
            questions: line.questions,
        };
        self.pass_on(round, tier, table);
    }

    /// Handles a received HOMES line.
    pub fn received<T: Table>(&mut self, round: &HomesRound, tier: &mut TierState, table: &mut T) {
        if tier.mesh.is_home(round.asker, round.turns) {
            self.round_is_home(round, tier, table);
        } else if tier.mesh.may_go_on(round.hops, round.turns) {
            self.pass_on(round.clone(), tier, table);
        }
    }

    /// Adds what this proxy knows, and sends the line on.
    fn pass_on<T: Table>(&mut self, mut round: HomesRound, tier: &mut TierState, table: &mut T) {
        let me = tier.mesh.me();
        if let Some(digest) = self.local.digest
            && *round.digest.get_or_insert(digest) != digest
        {
            round.differs.get_or_insert(me);
            self.doubt_maps(MapAgreement::Differ(round.asker), tier);
        }
        self.doubts += u64::from(aliases::compare(&self.local, &mut round, tier));
        if !self.local.has_state_path {
            round.lacks_state.get_or_insert(me);
        }
        // Proxies that were no neighbours of the missing one must go on asking.
        if let Some(dispute) = tier.homes().open_dispute {
            round.differs.get_or_insert(dispute.proxy);
        }
        let neighbours = tier.mesh.neighbours();
        let dovecot = neighbours.filter(|peer| !peer.is_homing()).last();
        round.dovecot = round.dovecot.or(dovecot.and_then(|peer| peer.member()));
        let defers_ending = round.asker == me && tier.leases().partner().is_some();
        let ends = round.ends_sessions && !defers_ending;
        for question in &mut round.questions {
            let objection = self.object_to(question, ends, tier, table);
            question.objection = question.objection.max(objection);
        }
        self.records.compare(&mut round, tier);
        round.hops += 1;
        match tier.mesh.next_in_round(round.asker, &mut round.turns) {
            Some(next) => tier.mesh.send(next, &Command::Homes(round)),
            None if round.asker == me => self.round_is_home(&round, tier, table),
            None => {}
        }
    }

    /// What this proxy has against a login at the question's tag. `ends`: sessions at other tags are ended.
    fn object_to<T: Table>(
        &mut self,
        question: &HomeQuestion,
        ends: bool,
        tier: &mut TierState,
        table: &mut T,
    ) -> Objection {
        if question.objection == Objection::Disputed || table.proxy().disputes_home(question) {
            return Objection::Disputed;
        }
        let Some(tag) = &question.tag else {
            return Objection::None;
        };
        let mailbox = &question.mailbox;
        let elsewhere = EndSessions::NewHome { mailbox, tag };
        let is_busy = table.proxy().count_sessions(elsewhere) > 0;
        if is_busy && ends {
            table.proxy().end_sessions(elsewhere);
        }
        let is_kicking = ends && self.end_unseen_sessions(mailbox, tag, tier, table);
        // A proxy outside of the ring keeps its sessions until its lease has expired.
        let may_be_unreachable = !tier.leases().reaches_all_that_serve(tier.now().mono)
            && (table.proxy().has_changed_mailbox(question)
                || is_at_another_tag(mailbox, tag, |_| true, tier, table));
        if is_busy || is_kicking {
            Objection::Busy
        } else if may_be_unreachable || tier.mesh.misses_right() || !tier.is_handshaked() {
            Objection::Unsure
        } else {
            Objection::None
        }
    }

    /// Ends the user's sessions at Dovecot's login processes, once for each new tag, if some may be at another tag. These
    /// processes end all sessions of a name or none. Returns whether that is under way.
    fn end_unseen_sessions<T: Table>(
        &mut self,
        mailbox: &[u8],
        tag: &[u8],
        tier: &mut TierState,
        table: &mut T,
    ) -> bool {
        let now = tier.now().mono;
        if let Some(kick) = self.kicked.get(mailbox).filter(|kick| kick.tag == tag) {
            return now < kick.until && tier.is_kicking();
        }
        self.kicked.remove(mailbox);
        if !is_at_another_tag(mailbox, tag, Entry::has_unseen_sessions, tier, table) {
            return false;
        }
        if self.kicked.len() >= MAX_KICKED {
            self.kicked.clear();
        }
        let kick = HomeKick {
            tag: tag.to_vec(),
            until: now + tier.limits().move_limit,
        };
        self.kicked.insert(mailbox.to_vec(), kick);
        tier.begin_kick(Kick::AtDovecot(mailbox.to_vec()));
        true
    }

    fn round_is_home<T: Table>(&mut self, round: &HomesRound, tier: &mut TierState, table: &mut T) {
        let Some(own) = tier.questions.homes.close(round.number) else {
            return;
        };
        let old = round.dovecot.map(Unsupported::Dovecot);
        let unsupported = old.or(round.lacks_state.map(Unsupported::NoStatePath));
        if tier.is_handshaked() {
            self.take_comparison(round.differs, unsupported, own.subject.doubts, tier);
            if own.subject.logins.is_empty() {
                aliases::conclude(&self.local, round, own.subject.doubts == self.doubts, tier);
            }
            let has_passed_all =
                round.turns == 0 && round.hops as usize >= tier.mesh.listed().count();
            if own.subject.logins.is_empty() && self.records.conclude(round, tier) {
                self.has_compared_records |= has_passed_all || tier.mesh.listed().count() <= 1;
                self.begin_to_serve_records(tier);
            }
            if has_passed_all && tier.homes().maps == MapAgreement::Agree {
                self.forget_disputes(tier);
            }
        }
        let is_joint = has_passed_partner(round, tier);
        if is_joint {
            self.confirm_generation(own.subject.generation, round, tier);
        }
        for (at, number) in own.subject.logins.into_iter().enumerate() {
            let objection = round.questions.get(at).map(|question| {
                if own.subject.defers_ending {
                    self.object_at_home(question, round, is_joint, tier, table)
                } else {
                    question.objection
                }
            });
            let verdict = match (objection, unsupported) {
                (Some(Objection::None), _) => HomeVerdict::Clear,
                (Some(Objection::Disputed), _) => HomeVerdict::Disputed,
                (Some(Objection::Busy), Some(why)) => HomeVerdict::Unsupported(why),
                _ => {
                    let until = tier.now().mono + BUSY_PAUSE;
                    self.paused.push_back(PausedLogin { until, number });
                    continue;
                }
            };
            table.proxy().home_decided(number, verdict);
        }
    }

    /// The other of two has seen this proxy's map. If its own differs, the dispute must be known that its loss leaves.
    /// No such dispute is kept for aliases, so new ones count only when it has them too.
    fn confirm_generation(&mut self, generation: u64, round: &HomesRound, tier: &mut TierState) {
        let Some(partner) = tier.leases().partner() else {
            return;
        };
        let is_known = round.differs.is_none()
            || self.disputes.has_sums_of(partner)
            || self.local.digest == self.joint.digest;
        let has_its_aliases = self.local.has_common_aliases(&tier.homes())
            || self.local.aliases == self.joint.aliases;
        if is_known && has_its_aliases && generation == self.generation {
            self.joint = self.local;
            let state = HomesState {
                joint_generation: generation,
                ..tier.homes()
            };
            tier.show_homes(state);
        }
    }

    /// The objection to a login at one of two proxies, whose round has come home. Without the other proxy no session is
    /// ended, and no user changes tags.
    fn object_at_home<T: Table>(
        &mut self,
        question: &HomeQuestion,
        round: &HomesRound,
        is_joint: bool,
        tier: &mut TierState,
        table: &mut T,
    ) -> Objection {
        let own = self.object_to(question, round.ends_sessions && is_joint, tier, table);
        let changes_tags = !is_joint
            && (question.tag.as_ref()).is_some_and(|tag| {
                is_at_another_tag(&question.mailbox, tag, |_| true, tier, table)
            });
        match own.max(question.objection) {
            Objection::None if changes_tags => Objection::Unsure,
            objection => objection,
        }
    }

    /// All proxies that a round has passed have this one's records.
    fn begin_to_serve_records(&self, tier: &mut TierState) {
        let has_records = self.local.has_map() && tier.home_records().digest() != 0;
        let before = tier.homes();
        let state = HomesState {
            awaits_records: false,
            has_uncompared_records: has_records && !self.has_compared_records,
            ..before
        };
        if state.has_uncompared_records && !before.has_uncompared_records {
            tier.mesh
                .log(Event::Homes(HomesEvent::RecordsAreUncompared));
        }
        tier.show_homes(state);
    }

    /// All proxies have the same map. The next difference is reported again.
    fn forget_disputes(&mut self, tier: &mut TierState) {
        self.disputes.settle();
        for id in tier
            .mesh
            .connection_ids(|peer| peer.exchange().map_digest.is_some())
        {
            if let Some(exchange) = tier.mesh.exchange_mut(id) {
                exchange.map_digest = None;
            }
        }
    }

    /// Takes the result of a round. `doubts`: their count when it was sent.
    fn take_comparison(
        &mut self,
        differs: Option<MemberId>,
        unsupported: Option<Unsupported>,
        doubts: u64,
        tier: &mut TierState,
    ) {
        let before = tier.homes();
        let mut state = HomesState {
            unsupported: unsupported.filter(|_| self.local.is_used),
            ..before
        };
        if differs.is_some() || doubts == self.doubts {
            state.maps = differs.map_or(MapAgreement::Agree, MapAgreement::Differ);
            state.digest = self.local.digest.unwrap_or(NO_MAP);
            if self.is_difference_logged != differs.is_some() {
                self.is_difference_logged = differs.is_some();
                let event = differs.map_or(HomesEvent::MapsAgree, HomesEvent::MapsDiffer);
                tier.mesh.log(Event::Homes(event));
            }
        }
        if let Some(why) = state.unsupported.filter(|_| before.unsupported.is_none()) {
            tier.mesh.log(Event::Homes(HomesEvent::Unsupported(why)));
        }
        tier.show_homes(state);
    }
}

/// Whether a round has passed the other of two proxies. True also without one, and beside Dovecot's director, which
/// takes no part in rounds.
fn has_passed_partner(round: &HomesRound, tier: &TierState) -> bool {
    tier.leases().partner().is_none() || round.hops > 1 || round.dovecot.is_some()
}

fn set_awaits_records(awaits_records: bool, tier: &mut TierState) {
    let state = HomesState {
        awaits_records,
        ..tier.homes()
    };
    tier.show_homes(state);
}

/// Whether the user table has the hash of this mailbox under another tag, with an entry that `counts`.
fn is_at_another_tag<T: Table>(
    mailbox: &[u8],
    tag: &[u8],
    counts: fn(&Entry) -> bool,
    tier: &TierState,
    table: &mut T,
) -> bool {
    let snapshot = tier.snapshot();
    let hash = snapshot.username_hash.hash(mailbox, &mut Vec::new());
    let mut others = snapshot
        .keys_of(hash)
        .filter(|key| Some(key.tag) != snapshot.tag(tag));
    table.with(shard_of(hash), |shard| {
        others.any(|key| {
            shard
                .peek(key, tier.now().wall, snapshot)
                .is_some_and(counts)
        })
    })
}
