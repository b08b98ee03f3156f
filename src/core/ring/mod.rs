//! The machine of the proxy ring (docs/protocol/ring.md and docs/protocol/ring-extensions.md).
//!
//! It belongs to one thread. [`Ring::handle`] takes one [`Input`] and changes everything that follows from it. Afterwards
//! the driver takes the [`Output`]s, and writes the bytes that wait in [`Ring::unwritten`]. Users are in a [`Table`] that
//! the driver shares with the serving cores. A proxy without others is a ring of one, and synced from the start.
//!
//! [`Ring`] owns the parts, and `dispatch` has the order in which they run. Each part keeps its state private, and is
//! handed the parts below it that it needs. No part calls one above it: it returns a value, or leaves an event.
//!
//! | module | what it is about |
//! |---|---|
//! | `driver`, `views` | what the driver and the ring say to each other; what other threads see of it |
//! | `timers` | the table of timers |
//! | `mesh` | members, connections, neighbours and tunnels |
//! | `tier` | the mesh, and all that a snapshot shows: backends, rounds of SYNC, open questions |
//! | `leases` | roll calls and fencing |
//! | `voters` | in a ring of names: which processes vote, and how that changes |
//! | `backends` | lines about backends, and saved ones |
//! | `users` | lines about users |
//! | `moves` | users who change their backend |
//! | `evidence` | connections that were given up, and proxies that were lost with theirs |
//! | `records`, `standbys` | suspensions, bans, home records and user maps; failovers of whole tags |
//! | `rules` | the settings by which each proxy places users, and whether this one may serve by its own |
//! | `locators` | the addresses of named backends |
//! | `commands`, `drains` | operators' commands that wait; backends that are emptied gradually |
//! | `queries` | operators' questions to all proxies |
//! | `dispatch` | which part handles what, and in which order |
//! | `rejoin` | this proxy has stalled, lost its lease, or is refused by a majority |
//! | `upgrade` | what an upgrade transfers |
//! | `report` | what operators are told |

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use super::backends::Backends;
use super::members::{Members, TooManyMembers};
use super::pairs::Standbys;
use super::records::RecordKind;
use super::removals::Removals;
pub use super::snapshot::RingState;
use super::snapshot::Snapshot;
use super::snapshot_builder::SnapshotBuilder;
use super::state::SavedBackend;
use super::{UserKey, Wall};
use homing_wire::dns_name::DnsName;
use homing_wire::identity::BackendId;
use homing_wire::ring::{Command, Drain as DrainLine, MemberId};
use homing_wire::upgrade_state::RingKnowledge;

mod backends;
mod commands;
mod dispatch;
mod drains;
mod driver;
mod evidence;
mod leases;
mod locators;
mod mesh;
mod moves;
mod queries;
mod records;
mod rejoin;
mod report;
mod rules;
mod standbys;
#[cfg(test)]
mod tests;
mod tier;
mod timers;
mod upgrade;
mod users;
mod views;
mod voters;

pub use backends::Recall;
pub use commands::{GracePeriod, MAX_REQUESTS, MAX_URGENT_MOVES};
pub(crate) use drains::new_drain;
pub use drains::{DrainState, Draining, MAX_DRAINS, MAX_RATE};
pub use driver::{
    Answer, Asker, BackendConnections, Change, Clientele, CommandError, ConnId, DrainPace, Event,
    FailbackError, FailoverRequest, Flush, FlushResult, GivenUpConnection, Graceful, HomesEvent,
    Input, Kick, Level, Limits, LocalProxy, LocalTask, LocatorEvent, MoveRates, Notice, Now,
    OpenConnections, Output, Permission, Promote, QueryEvent, QueryInput, Request, RequestError,
    Resolved, Staying, Table, TagEvent, Ticket, TierCommand, Tls, UserListing, VoteObstacle,
    check_drain, check_role,
};
pub use leases::{FencingStatus, LEASE, RETRANSMIT};
pub use locators::stored_locators;
pub use rules::RulesStatus;
pub use upgrade::{CommandsToTransfer, RecordsToTransfer, RestoredRecords};
pub use views::{Report, RingView, Whereabouts};

use backends::BackendLines;
use commands::{
    CommandQueue, Evacuations, Flushes, GracefulCommands, InterruptedCommands, QuietQuestions,
    Replies, TaskWaits, TierPace, audit,
};
use evidence::Evidence;
use leases::{Receipts, ReverseCalls, RollCalls};
use locators::LocatorKeeper;
use mesh::Mesh;
use moves::UserMoves;
use queries::Queries;
use records::{HomeRounds, LoginNewsRelay, RecordKeeper};
use rules::RulesKeeper;
use standbys::{Failovers, Promotions};
use tier::{TierState, settings};
use users::{Feed, UserLines};
use voters::{Ballots, Votes};

/// The ring's state machine. See the module's page.
#[derive(Debug)]
pub struct Ring {
    tier: TierState,
    backend_lines: BackendLines,
    moves: UserMoves,
    evidence: Evidence,
    users: UserLines,
    feed: Feed,
    roll_calls: RollCalls,
    reverse_calls: ReverseCalls,
    receipts: Receipts,
    votes: Votes,
    ballots: Ballots,
    records: RecordKeeper,
    homes: HomeRounds,
    failovers: Failovers,
    promotions: Promotions,
    locators: LocatorKeeper,
    login_news: LoginNewsRelay,
    /// `None`: before [`Ring::enable_rules`], and when the next process speaks for this proxy.
    rules: Option<RulesKeeper>,
    queries: Queries,
    queue: CommandQueue,
    replies: Replies,
    graceful: GracefulCommands,
    quiet: QuietQuestions,
    task_waits: TaskWaits,
    flushes: Flushes,
    evacuations: Evacuations,
    pace: TierPace,
    interrupted: InterruptedCommands,
    /// What the process before knew of the others, until [`Input::Start`] uses it.
    restored: Option<RingKnowledge>,
    /// The [`crate::records::Records::version_of`] the removals that the list follows.
    removals_version: u64,
    /// An operator has removed this proxy here, and waits for the others to follow.
    has_removed_itself: bool,
    /// Another process takes the sessions over.
    has_successor: bool,
    /// This proxy was removed, or an authenticated majority refused it, at the end of the last input.
    is_excluded: bool,
    /// [`Input::Leave`] has come.
    is_leaving: bool,
}

impl Ring {
    /// A proxy of the settings. `me`: who we are in the list of proxies. A proxy without others may call itself
    /// anything. Nothing is done before [`Input::Start`].
    ///
    /// # Errors
    /// [`TooManyMembers`].
    pub fn new(
        builder: SnapshotBuilder,
        me: MemberId,
        others: impl IntoIterator<Item = MemberId>,
        limits: Limits,
        now: Now,
    ) -> Result<Ring, TooManyMembers> {
        let removals = Removals::of(builder.records());
        let removals_version = builder.records().version_of(RecordKind::Removal);
        let is_removed = |member: &MemberId| *member != me && removals.excludes(*member);
        let (removed, others): (Vec<_>, Vec<_>) = others.into_iter().partition(is_removed);
        let mut members = Members::new(me, others)?;
        members.set_jitter(limits.jitter);
        let has_others = members.iter().len() > 1;
        // Others remember the numbers of the process before.
        let first_number = (limits.jitter ^ now.wall.0) as u32;
        let mut mesh = Mesh::new(members, limits, first_number, now);
        mesh.follow_removals(removals);
        for member in removed {
            mesh.log(Event::Notice(Notice::StaysRemoved(member)));
            mesh.begin_notices(member, member.default_locator());
        }
        let tier = TierState::new(mesh, builder, first_number);
        Ok(Ring {
            evidence: Evidence::new(&tier),
            tier,
            backend_lines: BackendLines::new(has_others),
            moves: UserMoves::default(),
            users: UserLines::default(),
            feed: Feed::default(),
            roll_calls: RollCalls::default(),
            reverse_calls: ReverseCalls::default(),
            receipts: Receipts::default(),
            votes: Votes::default(),
            ballots: Ballots::default(),
            records: RecordKeeper::default(),
            homes: HomeRounds::default(),
            failovers: Failovers::default(),
            promotions: Promotions::default(),
            locators: LocatorKeeper::new(now.mono),
            login_news: LoginNewsRelay::default(),
            rules: None,
            queries: Queries::default(),
            queue: CommandQueue::default(),
            replies: Replies::default(),
            graceful: GracefulCommands::default(),
            quiet: QuietQuestions::default(),
            task_waits: TaskWaits::default(),
            flushes: Flushes::default(),
            evacuations: Evacuations::default(),
            pace: TierPace::default(),
            interrupted: InterruptedCommands::default(),
            restored: None,
            removals_version,
            has_removed_itself: false,
            has_successor: false,
            is_excluded: false,
            is_leaving: false,
        })
    }

    /// Switches fencing on. Before the first snapshot is used, and before any input.
    pub fn enable_fencing(&mut self) {
        self.tier.enable_fencing();
    }

    /// Has users move only on evidence, as [`Ring::enable_fencing`] does, at a proxy that has no ring and so needs no
    /// lease. Before any input.
    pub fn require_evidence(&mut self) {
        self.tier.require_evidence();
    }

    /// The proxy's backends are these saved ones ([`SnapshotBuilder::recall`]). `gone` had been removed, at that time or
    /// at an unknown one. `clocks_differed`: see [`Snapshot::clocks_differ`]. Before [`Input::Start`].
    pub fn recall_backends(
        &mut self,
        backends: &[SavedBackend],
        gone: Vec<(BackendId, Wall)>,
        clocks_differed: bool,
    ) {
        self.backend_lines
            .remember(backends, gone, clocks_differed, &mut self.tier);
    }

    /// The process before has placed users by these saved backends. Before [`Input::Start`].
    pub fn recall_weights(&mut self, backends: &[SavedBackend]) {
        let usable = backends.iter().filter(|it| !it.down && it.weight > 0);
        let weights = usable.map(|it| (it.id, it.weight)).collect();
        self.evidence.serving.recall_weights(weights);
    }

    /// Takes the [`Snapshot::partner`] that was saved, which must have been among the `others` of [`Ring::new`]. After
    /// [`Ring::enable_fencing`], and before [`Input::Start`].
    pub fn recall_partner(&mut self, partner: MemberId) {
        self.tier.recall_partner(partner);
    }

    /// Whether this proxy serves as one of two without the other, and so refuses changes of backends.
    pub fn is_half(&self) -> bool {
        self.tier.leases().is_half()
    }

    /// Takes drains that were saved. Before [`Input::Start`]. What the ring says of them counts more.
    pub fn recall_drains(&mut self, saved: &[DrainLine]) {
        let (drains, mesh) = self.tier.change_drains();
        drains.recall(saved, mesh);
    }

    /// Whether users that were saved are taken in.
    pub fn recall(&self) -> Recall {
        self.backend_lines.recall()
    }

    /// Takes the settings of a reload.
    pub fn set_limits(&mut self, limits: Limits) {
        self.tier.mesh.set_limits(limits);
    }

    /// Takes the `standby` settings of a reload. [`Input::Homes`] must follow.
    pub fn set_standbys(&mut self, standbys: Standbys) {
        settings::set_standbys(standbys, &mut self.tier);
    }

    /// A login process has a session of this user at a backend that does not serve. The next input ends it.
    pub fn end_stray_session(&mut self, key: UserKey) {
        self.tier.add_stray(key);
    }

    /// A proxy is at `locator` now: it is dialled there and, unless it is named, admitted only from that host. Its id,
    /// its place in the ring and its open connections stay, and no other proxy is told. Returns whether it is listed.
    ///
    /// The driver reads this proxy's own locator once, before [`Input::Start`].
    pub fn relocate_member(&mut self, member: MemberId, locator: SocketAddr) -> bool {
        self.tier.mesh.relocate(member, locator)
    }

    /// Takes the name of a proxy of the settings, or one that was saved. Before [`Input::Start`].
    pub fn learn_member_name(&mut self, name: &DnsName) {
        self.tier.mesh.learn_name(name);
    }

    /// The names of the proxies that are not removed. Empty in a ring of addresses.
    pub fn member_names(&self) -> BTreeMap<MemberId, DnsName> {
        self.tier.mesh.names()
    }

    /// A number for a connection that was accepted.
    pub fn next_conn(&mut self) -> ConnId {
        self.tier.mesh.next_connection_id()
    }

    /// Handles one input.
    pub fn handle<T: Table>(&mut self, input: Input<'_>, now: Now, table: &mut T) {
        self.tier.set_now(now);
        if let Input::Suspended(time) = input {
            self.tier.suspended(Duration::from_nanos(time));
        }
        self.check_lease(table);
        self.tier.hold_new_users_if_outdated();
        // A listener for tasks may have come with a reload.
        if !self.task_waits.is_needed() && table.proxy().serves_tasks() {
            self.task_waits.set_needed();
        }
        self.follow_input(input, table);
        self.settle(table);
    }

    fn follow_input<T: Table>(&mut self, input: Input<'_>, table: &mut T) {
        let tier = &mut self.tier;
        match input {
            Input::Start => {
                self.users.set_started(tier.now().wall);
                self.homes.look(tier, table);
                tier.close_pairs();
                self.votes.start();
                self.begin_with_knowledge(table);
            }
            Input::Accepted { conn, source } => tier.mesh.accepted(conn, source),
            Input::Connected(id) => tier.mesh.connected(id),
            Input::DialFailed(id) => tier.mesh.dial_failed(id),
            Input::Secured(id) => tier.mesh.secured(id),
            Input::Proven(id, members) => tier.mesh.proven(id, members),
            Input::TlsFailed { conn, refuses_us } => tier.mesh.tls_failed(conn, refuses_us),
            Input::Located(member, locator) => tier.mesh.located(member, locator),
            Input::NamesIncomplete => tier.mesh.prolong_grace(),
            Input::MemberName(name) => tier.mesh.learn_name(name),
            Input::Ended(id) => tier.mesh.ended(id),
            Input::Written(id, unsent) => tier.mesh.written(id, unsent),
            Input::Received(id, bytes) => self.received(id, bytes, table),
            Input::Tick => self.tick(table),
            Input::Notes(keys) => self.users.notes(keys, tier, table),
            Input::NotesLost(shard) => self.users.notes_lost(shard, tier, table),
            Input::Swept => {
                self.moves.expire_log(tier);
                self.backend_lines.swept(tier);
            }
            Input::Kicked(key) => self.moves.kicked(key, tier, table),
            Input::KickOver => tier.end_kick(),
            Input::Flushed(key, _) => self.moves.flushed(key, tier),
            Input::Promoted(tag, result) => {
                self.promotions.ended(tag, result, &mut self.records, tier)
            }
            Input::Request(ticket, request) => self.requested(ticket, request, table),
            Input::Requests(all) => {
                tier.begin_batch();
                for (ticket, request) in all {
                    self.requested(*ticket, request, table);
                }
                self.tier.end_batch();
            }
            Input::Audit(entry) => audit::announce(entry, &mut tier.mesh),
            Input::Query(input) => self.queries.handle(input, &mut tier.mesh),
            Input::Homes => self.homes.look(tier, table),
            Input::LoginNews => self
                .login_news
                .send(table.proxy().take_login_news(), &mut tier.mesh),
            Input::QuietInquiries => self.quiet.note_inquiries(),
            // The end of each input takes them.
            Input::GivenUp => {}
            Input::SessionsRemain => self.evidence.serving.note_remaining_sessions(),
            Input::RecordsSaved(version) => tier.change_records().set_saved(version),
            Input::HomesSaved(version) => tier.change_home_records().set_saved(version),
            Input::VotesSaved(serial) => self.votes.note_saved(serial),
            Input::HasLeft(has_left) => {
                self.roll_calls.set_has_left(has_left);
                self.evidence.serving.set_has_left(has_left);
                self.request_rules_review();
            }
            Input::Rules => self.request_rules_review(),
            Input::Stalled(time) => self.stalled(Duration::from_nanos(time), table),
            // It has counted before the lease was checked.
            Input::Suspended(_) => {}
            Input::Upgrading(is_upgrading) => {
                self.interrupted
                    .set_upgrading(is_upgrading, tier.now().mono);
            }
            Input::Hurry => self.hurry(),
            Input::Leave => {
                self.is_leaving = true;
                if let Some(rules) = &mut self.rules {
                    rules.stop(tier);
                }
                if self.has_successor {
                    self.evidence.hand_over();
                } else {
                    self.evidence.stop(&mut self.records, tier, table);
                }
                // Without fencing this proxy may start alone, so the other one must not count on its absence.
                if tier.has_fencing() && !self.has_successor {
                    let next_call = tier.barrier_start().first_roll_call as u32;
                    tier.mesh.broadcast(&Command::Goodbye(next_call), None);
                }
                tier.mesh.leave();
            }
        }
    }

    /// What the driver must do, in this order.
    pub fn take_outputs(&mut self) -> Vec<Output> {
        self.tier.mesh.take_outputs()
    }

    /// Bytes to be written, by connection. The driver drains what it takes over.
    pub fn unwritten(&mut self) -> impl Iterator<Item = (ConnId, &mut Vec<u8>)> {
        self.tier.mesh.unwritten()
    }

    /// The snapshot that was published last.
    pub fn snapshot(&self) -> &Arc<Snapshot> {
        self.tier.snapshot()
    }

    /// What the next snapshot says of the ring.
    pub fn standing(&self) -> RingState {
        self.tier.ring_state()
    }

    /// The proxies.
    pub fn members(&self) -> &Members {
        self.tier.mesh.members()
    }

    /// The backends.
    pub fn backends(&self) -> &Backends {
        self.tier.backends()
    }
}
