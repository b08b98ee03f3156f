//! The machine of the director ring: connections to the left and the right, handshakes, rounds of
//! synchronisation, what is told to the others and what they tell (docs/protocol/ring.md).
//!
//! It belongs to one thread. [`Ring::handle`] takes one [`Input`] and changes everything that
//! follows from it; afterwards the driver takes the [`Output`]s, and writes the bytes that wait in
//! [`Ring::unwritten`]. Users are in a [`Table`] that the driver shares with the serving cores.
//! A director without others is a ring of one: alone, handshaked and synced from the start.
//! A change of backends, or of the ring's state, publishes a new snapshot. That wakes all serving cores.
//!
//! | module | what it is about |
//! |---|---|
//! | `input`, `output` | what the driver tells the machine; what it must do |
//! | `connection`, `tally`, `connections` | one connection: buffers, stage, timers; what is counted for it; all of them |
//! | `neighbours` | the neighbours on the left and on the right, CONNECT |
//! | `probing` | a neighbour is silent |
//! | `tunnel` | a right that is reached through other directors |
//! | `gap` | a gap between others |
//! | `search` | dialling for a right, being alone |
//! | `joined` | news of directors that have joined the ring |
//! | `handshake` | what is sent and taken when two directors meet |
//! | `feed` | our users for a director that joins |
//! | `flood` | what a peer may say at most |
//! | `lines` | which line does what |
//! | `recent_lines` | lines about users that came a moment ago |
//! | `rounds` | SYNC |
//! | `clocks` | times of directors whose clocks differ |
//! | `hosts` | backends |
//! | `limits` | what it needs of the settings |
//! | `confirming` | users near their end |
//! | `asking` | users that a joining director does not know yet |
//! | `users` | USER, USER-WEAK, notes of the serving cores |
//! | `moving`, `ending` | moves and kicks, as far as the ring has to do with them; how their sessions end |
//! | `move_log` | moves that a director has missed |
//! | `roll_call`, `detour` | who is in the ring, and who still ends sessions; the way round an older director |
//! | `grants`, `old_writers` | the leases of others; how long a change waits for them |
//! | `fencing`, `held_moves`, `receipts` | what waits for roll calls: leases, moves, operators |
//! | `rejoin` | this director has stood still, or lost its lease |
//! | `inheritance` | what the process before an upgrade knew of the others |
//! | `recall` | backends and users of before a power cut |
//! | `after_outage` | whose memory counts when all were off |
//! | `reset` | backends are emptied |
//! | `drain`, `drain_lines` | backends are emptied gradually, and all directors know |
//! | `gentle`, `carried`, `planned`, `waitlist` | orders that wait for quiet sessions; those in an upgrade; moves that wait for deliveries and commands; their users |
//! | `grace` | how long those orders wait for silence |
//! | `requests` | what operators ask for, and what they must wait for |
//! | `orders`, `ordered` | what they order; how the logs of all directors name them |
//! | `query` | their questions to all directors |
//! | `records`, `homes` | suspensions, failovers and bans; the comparison of user maps |
//! | `login_news` | wrong passwords at other proxies |
//! | `failover`, `switching` | when a tag goes to its standby and back; how its sessions end |
//! | `report` | their list of directors |
//! | `settings` | those that must be the same everywhere |
//! | `table`, `publish` | what the machine needs of the user table; new snapshots for it |
//! | `announcements` | users that wait to be announced |
//! | `timers` | everything that happens because time passes |
//! | `event`, `notice` | what happened, for the log |

use std::collections::BTreeMap;
use std::sync::Arc;

use super::backends::Backends;
use super::members::{Members, TooManyMembers};
use super::moves::Moves;
pub use super::snapshot::RingState;
use super::snapshot::Snapshot;
use super::snapshot_builder::SnapshotBuilder;
use super::{BackendSlot, Mono, UserKey, Wall};
use homing_wire::ring::{Command, Hash, MAX_LINE, MemberId, Origin, Segment};

mod after_outage;
mod announcements;
mod asking;
mod carried;
mod clocks;
mod confirming;
mod connection;
mod connections;
mod detour;
mod drain;
mod drain_lines;
mod ending;
mod event;
mod failover;
mod feed;
mod fencing;
mod flood;
mod gap;
mod gentle;
mod grace;
mod grants;
mod handshake;
mod held_moves;
mod homes;
mod hosts;
mod inheritance;
mod input;
mod joined;
mod limits;
mod lines;
mod login_news;
mod move_log;
mod moving;
mod neighbours;
mod notice;
mod old_writers;
mod ordered;
mod orders;
mod output;
mod planned;
mod probing;
mod publish;
mod query;
mod recall;
mod receipts;
mod recent_lines;
mod records;
mod rejoin;
mod report;
mod requests;
mod reset;
mod roll_call;
mod rounds;
mod search;
mod settings;
mod switching;
mod table;
mod tally;
#[cfg(test)]
mod tests;
mod timers;
mod tunnel;
mod users;
mod waitlist;

pub use drain::{DrainState, Draining, MAX_DRAINS, MAX_RATE};
pub use ending::{Flush, FlushResult, Kick};
pub use event::{Asker, Change, Event, Level, Setting};
pub use failover::{FailbackError, TagEvent};
pub use fencing::FencingStatus;
pub use grace::GracePeriod;
pub use homes::HomesEvent;
pub use input::Input;
pub use limits::{Limits, Tls};
pub use notice::Notice;
pub use orders::{Order, OrderError};
pub use output::Output;
pub use planned::{LocalTask, Staying};
pub use query::{QueryEvent, QueryInput};
pub use recall::Recall;
pub use rejoin::Permission;
pub use report::{Report, RingView, Whereabouts};
pub use requests::{Answer, Gently, MAX_REQUESTS, Request, RequestError, Ticket};
pub use roll_call::RETRANSMIT;
pub use table::Table;

use confirming::Confirming;
use connection::Conn;
use connections::Conns;
use drain::Drain;
use fencing::Lease;
use gentle::Gentle;
use held_moves::Hold;
use move_log::MoveLog;
use recall::Recalled;
use receipts::Receipt;
use recent_lines::RecentLines;
use requests::Requests;
use reset::Reset;
use roll_call::RollCalls;
use rounds::Round;
use timers::Timers;
use users::UserBatch;

/// One TCP connection to another director, for as long as the process lives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnId(pub u64);

/// The two clocks, read once for each input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Now {
    /// For timeouts.
    pub mono: Mono,
    /// For the time stamps of users.
    pub wall: Wall,
}

/// The machine. See the module's page.
#[derive(Debug)]
pub struct Ring {
    director: SnapshotBuilder,
    members: Members,
    limits: Limits,
    conns: Conns,
    left: Option<ConnId>,
    right: Option<ConnId>,
    /// The director that last accepted a connection of ours and closed it without a word.
    turned_away: Option<MemberId>,
    /// This director serves alone, and looks for the others again.
    searching: bool,
    /// The others must be told, unless another one is there at once.
    lost_neighbour: bool,
    /// `alone` and `tell` are only set when a snapshot is made.
    standing: RingState,
    snapshot: Arc<Snapshot>,
    /// The snapshot no longer shows what is.
    stale: bool,
    round: Round,
    timers: Timers,
    moves: Moves,
    move_log: MoveLog,
    /// Some backend is down or has no weight.
    has_idle_backend: bool,
    /// Moves that wait for a roll call.
    held: BTreeMap<UserKey, Hold>,
    /// Moves that began while a director was joining us, and whether their USER-KILLED waits for it.
    joiner_moves: BTreeMap<Hash, bool>,
    rolls: RollCalls,
    /// `None`: fencing is off.
    lease: Option<Lease>,
    receipts: Vec<Receipt>,
    /// This director was in a ring, and joins it again.
    is_rejoining: bool,
    /// Segments of our tunnels that this input has brought, and their carriers.
    segments: Vec<(ConnId, Segment<'static>)>,
    /// Bulk resets under way.
    resets: Vec<Reset>,
    /// Backends that are being drained, or are drained.
    drains: Vec<Drain>,
    gentle: Gentle,
    planned: planned::Planned,
    requests: Requests,
    queries: query::Queries,
    homes: homes::HomeRounds,
    suspensions: records::Suspensions,
    login_numbers: login_news::LoginNumbers,
    failovers: failover::Failovers,
    switches: switching::Switches,
    recent_lines: RecentLines,
    /// The room of lines that are followed together.
    ahead: UserBatch,
    confirming: Confirming,
    /// Slots of removed backends, and how many sweeps are to come before they are free.
    retired: Vec<(BackendSlot, u8)>,
    /// Directors by the number that user entries remember, which begins with 1.
    numbers: Vec<MemberId>,
    /// Counts what we tell others of as our joining the ring.
    joins: u32,
    /// Some connection is being sent our users.
    feeding: bool,
    /// Backends have gone, and perhaps users that were moving with them.
    hosts_gone: bool,
    recall: Recall,
    /// Backends have been emptied since the users were saved that are remembered.
    emptied: bool,
    started: Wall,
    /// When it was found that this director has missed a flush.
    missed_flush: Option<Mono>,
    /// Until when users of before may be left here that nobody has compared with what others remember.
    begun_alone: Option<Mono>,
    /// Backends that were saved, which the ring must learn when it is whole.
    recalled: Option<Recalled>,
    leaving: bool,
    /// What the lines of this input cost their sender, in points.
    spent: u64,
    outputs: Vec<Output>,
    last_conn: u64,
    now: Now,
}

impl Ring {
    /// A director of the settings. `me`: who we are in the list of directors; a director without
    /// others may call itself anything. Nothing is done before [`Input::Start`].
    ///
    /// # Errors
    /// [`TooManyMembers`].
    pub fn new(
        mut director: SnapshotBuilder,
        me: MemberId,
        others: impl IntoIterator<Item = MemberId>,
        limits: Limits,
        now: Now,
    ) -> Result<Ring, TooManyMembers> {
        let mut members = Members::new(me, others)?;
        members.set_jitter(limits.jitter);
        let is_ring = members.iter().len() > 1;
        let standing = RingState::at_start(is_ring, now.wall);
        let snapshot = Arc::new(director.snapshot(standing));
        let first = (limits.jitter ^ now.wall.0) as u32; // Others remember the last process's numbers.
        Ok(Ring {
            director,
            members,
            limits,
            conns: Conns::default(),
            left: None,
            right: None,
            turned_away: None,
            searching: false,
            lost_neighbour: false,
            standing,
            snapshot,
            stale: false,
            round: Round::new(now),
            timers: Timers::default(),
            moves: Moves::new(),
            move_log: MoveLog::default(),
            has_idle_backend: false,
            held: BTreeMap::new(),
            joiner_moves: BTreeMap::new(),
            rolls: RollCalls::new(first),
            lease: None,
            receipts: Vec::new(),
            is_rejoining: false,
            segments: Vec::new(),
            resets: Vec::new(),
            drains: Vec::new(),
            gentle: Gentle::new(first),
            planned: planned::Planned::new(first),
            requests: Requests::default(),
            queries: query::Queries::default(),
            homes: homes::HomeRounds::new(first),
            suspensions: records::Suspensions::default(),
            login_numbers: login_news::LoginNumbers::default(),
            failovers: failover::Failovers::default(),
            switches: switching::Switches::default(),
            recent_lines: RecentLines::default(),
            ahead: UserBatch::default(),
            confirming: Confirming::default(),
            retired: Vec::new(),
            numbers: Vec::new(),
            joins: first,
            feeding: false,
            hosts_gone: false,
            recall: if is_ring { Recall::NotYet } else { Recall::Now },
            emptied: false,
            started: Wall(0),
            missed_flush: None,
            begun_alone: None,
            recalled: None,
            leaving: false,
            spent: 0,
            outputs: Vec::new(),
            last_conn: 0,
            now,
        })
    }

    /// Settings that a reload has changed.
    pub fn set_limits(&mut self, limits: Limits) {
        self.limits = limits;
    }

    /// A number for a connection that was accepted.
    pub fn next_conn(&mut self) -> ConnId {
        self.last_conn += 1;
        ConnId(self.last_conn)
    }

    /// Something has happened.
    pub fn handle<T: Table>(&mut self, input: Input<'_>, now: Now, table: &mut T) {
        self.now = now;
        self.recent_lines.at(now.wall);
        if let Input::Suspended(time) = input {
            self.suspended(time);
        }
        self.check_lease(table);
        self.look_for_tasks(table);
        match input {
            Input::Start => {
                self.started = now.wall;
                self.look_at_homes(table);
                self.close_pairs();
                self.begin_with_knowledge();
            }
            Input::Accepted { conn, source } => self.accepted(conn, source),
            Input::Connected(conn) => self.connected(conn),
            Input::DialFailed(conn) => self.dial_failed(conn),
            Input::Received(conn, bytes) => {
                self.received(conn, bytes, table);
                self.read_segments(table);
            }
            Input::Secured(conn) => self.secured(conn),
            Input::Ended(conn) => self.ended(conn),
            Input::Written(conn, unsent) => self.written(conn, unsent),
            Input::Tick => self.tick(table),
            Input::Notes(keys) => self.notes(keys, table),
            Input::NotesLost(shard) => self.notes_lost(shard, table),
            Input::Swept => self.swept(),
            Input::Kicked(key) => self.kicked(key, table),
            Input::KickOver => self.kick_over(),
            Input::Flushed(key, result) => self.flushed(key, result, table),
            Input::Request(ticket, request) => self.requested(ticket, request, table),
            Input::Requests(all) => {
                self.round.frozen = true;
                for (ticket, request) in all {
                    self.requested(*ticket, request, table);
                }
                self.thaw();
            }
            Input::Ordered(text) => self.tell_ordered(text),
            Input::Query(input) => self.query_input(input),
            Input::Homes => self.look_at_homes(table),
            Input::LoginNews => self.tell_login_news(table.take_login_news()),
            Input::QuietInquiries => self.gentle.has_inquiries = true,
            Input::RecordsSaved(version) => self.records_saved(version),
            Input::HasLeft(has_left) => self.set_has_left(has_left),
            Input::Stalled(time) => self.stalled(time, table),
            Input::Suspended(_) => {}
            Input::Upgrading(is_upgrading) => self.set_upgrading(is_upgrading),
            Input::Hurry => self.hurry(),
            Input::Leave => self.leave(),
        }
        self.settle(table);
    }

    /// What the driver must do, in this order.
    pub fn take_outputs(&mut self) -> Vec<Output> {
        std::mem::take(&mut self.outputs)
    }

    /// Bytes to be written, by connection. The driver drains what it takes over.
    pub fn unwritten(&mut self) -> impl Iterator<Item = (ConnId, &mut Vec<u8>)> {
        let conns = self.conns.map.iter_mut();
        conns.filter_map(|(&id, conn)| (!conn.out.is_empty()).then_some((id, &mut conn.out)))
    }

    /// The snapshot last published.
    pub fn snapshot(&self) -> &Arc<Snapshot> {
        &self.snapshot
    }

    /// How the ring is.
    pub fn standing(&self) -> RingState {
        let synced = self.standing.synced && self.may_place_users();
        RingState {
            alone: self.right.is_none(),
            tell: self.conns.map.values().any(|conn| conn.connected),
            // Its own users may be outdated until the handshake has named them.
            asks: !self.is_rejoining && self.informant().is_some(),
            synced,
            sync_since: self.sync_since(synced),
            ..self.standing
        }
    }

    /// The directors.
    pub fn members(&self) -> &Members {
        &self.members
    }

    /// The backends.
    pub fn backends(&self) -> &Backends {
        self.director.backends()
    }

    /// The end of every input.
    fn settle<T: Table>(&mut self, table: &mut T) {
        if self.leaving {
            return;
        }
        loop {
            self.run_requests(table);
            self.carry_commands(table);
            if std::mem::take(&mut self.hosts_gone) {
                self.forget_moves(table);
            }
            if !self.resets.is_empty() {
                self.go_on_resetting(table);
            }
            self.show_flushes();
            self.show_drains();
            self.forget_emptied(table);
            self.go_on_draining(table);
            self.go_on_gently(table);
            self.go_on_planning(table);
            self.renew_moving(table);
            self.insist();
            self.tell_news();
            if self.feeding {
                self.feed(table);
            }
            self.release_syncs(table);
            self.cut_full();
            // A close may leave a place for somebody who waits, and that may close another.
            self.find_neighbours();
            // A director that has just found out that it is alone is synced.
            if !self.has_request_to_run() {
                break;
            }
        }
        self.finish_rejoining(table);
        self.watch_informant(table);
        self.try_direct_way();
        self.release_joiner_moves();
        self.hold_moves_at_gap(table);
        self.go_on_with_homes(table);
        self.end_suspended_sessions(table);
        self.forget_expired_bans();
        self.go_on_switching(table);
        self.answer_receipts(table);
        self.tell_open();
        self.call_roll(table);
        self.tell_news();
        self.write_answers();
        self.write_tunnels();
        self.refresh(table);
        self.check_invariants();
    }

    fn written(&mut self, id: ConnId, unsent: usize) {
        let now = self.now;
        if let Some(conn) = self.conns.get_mut(id) {
            conn.written(unsent, now);
        }
    }

    /// A neighbour that does not read what it is told would be told old news one day.
    fn cut_full(&mut self) {
        // A handshake has all records in one piece.
        let records = self.director.records().line_count() * (MAX_LINE + 1);
        let limit = self.limits.output_buffer.saturating_add(records);
        for id in self.conns.ids(|conn| conn.waiting() > limit) {
            self.close(id, "Output buffer is full", Level::Error);
        }
    }

    fn send(&mut self, id: ConnId, command: &Command<'_>) {
        let ring = self.standing.min_version;
        self.conns.send(id, command, ring);
    }

    fn broadcast(&mut self, command: &Command<'_>, except: Option<MemberId>) {
        let ring = self.standing.min_version;
        self.conns.broadcast(command, except, ring);
    }

    fn tell_news(&mut self) {
        let ring = self.standing.min_version;
        self.conns.tell_news(ring);
    }

    /// The origin of our next command.
    fn own_origin(&mut self) -> Origin {
        Origin {
            director: self.members.me(),
            seq: self.members.next_seq(),
        }
    }

    /// The origin of a line, or ours if its issuer is unknown.
    fn or_own(&mut self, origin: Option<Origin>) -> Origin {
        match origin {
            Some(origin) => origin,
            None => self.own_origin(),
        }
    }

    fn say(&mut self, event: Event) {
        self.outputs.push(Output::Event(event));
    }

    /// Panics where the machine contradicts itself. Debug builds only.
    pub fn check_invariants(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        self.members.check_invariants();
        for (id, accepted) in [(self.left, true), (self.right, false)] {
            if let Some(id) = id {
                let conn = self.conns.get(id);
                assert!(
                    conn.is_some_and(|conn| conn.is_dialler() != accepted
                        && conn.established.is_some()
                        && conn.director.is_some()),
                    "a neighbour is a connection whose handshake is complete"
                );
            }
        }
        assert!(
            self.conns.map.len() <= self.members.iter().len() * 4 + 128,
            "S7"
        );
        assert!(!self.round.frozen && !self.stale);
        assert!(self.conns.announcements.is_empty(), "nothing is kept back");
        let further = self.round.has_further();
        self.requests
            .check_invariants(self.standing.synced, further);
        assert!(self.drains.len() <= MAX_DRAINS, "S7");
    }
}
