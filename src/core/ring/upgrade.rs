//! What an upgrade keeps: a proxy's knowledge of the others, and its commands (docs/protocol/upgrade.md).
//!
//! A process that starts must presume the worst: that any proxy may hold a lease from the process before, and that
//! the missing ones are about to start. It finds out by waiting. The process that it takes over from has done that.
//!
//! The old process gives its knowledge after its last input, so it has granted no lease that the new one does not know.

use std::net::SocketAddr;
use std::time::Duration;

use super::commands::{FlushCommand, GracePeriod, GracefulCommand};
use super::driver::{CommandError, Request, RequestError, Table, TierCommand};
use super::evidence::Serving;
use super::leases::other_of_two;
use super::tier::questions::SingleMove;
use super::{Recall, Ring, stored_locators};
use crate::expiry::Horizon;
use crate::records::{RecordKind, Records};
use crate::snapshot::Snapshot;
use crate::{Mono, UserHash, Wall, bans};
use homing_wire::identity::BackendId;
use homing_wire::ring::{MemberId, RecordLine};
use homing_wire::upgrade_state::{
    FlushPace, GracefulAction, LateRecords, PartnerKnowledge, RawSection, RingKnowledge,
    SectionWriter, StoredBan, StoredHorizon, StoredLocator, Transfer, WaitingCommand,
};

/// A resumed move may wait at least this long, so that a lost question can be repeated.
const SHORTEST_WAIT: Duration = Duration::from_secs(5);

/// A copy of [`Ring::waiting_commands`], as a part of an upgrade.
#[derive(Default)]
pub struct CommandsToTransfer(pub Vec<WaitingCommand>);

impl Transfer for CommandsToTransfer {
    type Restored = Vec<WaitingCommand>;

    fn save(&self, writer: &mut SectionWriter<'_>) {
        writer.write(&self.0);
        let paces = Vec::from_iter(self.0.iter().filter_map(|command| command.pace));
        writer.write(&paces);
    }

    fn restore(restored: &mut Vec<WaitingCommand>, section: RawSection<'_>) -> bool {
        section.read_with(|commands| *restored = commands)
            || section.read_with(|paces: Vec<FlushPace>| {
                for command in restored.iter_mut() {
                    command.pace = paces
                        .iter()
                        .copied()
                        .find(|pace| pace.ticket == command.ticket);
                }
            })
    }
}

/// The records of a snapshot as a part of an upgrade. The new process may have neither a file nor a ring to ask.
pub struct RecordsToTransfer<'a> {
    /// The latest snapshot.
    pub snapshot: &'a Snapshot,
    /// Bans that have expired by then are left out.
    pub now: Wall,
}

/// The records of the old process, for [`Ring::restore_records`].
#[derive(Default)]
pub struct RestoredRecords {
    /// The bans in force.
    pub bans: Vec<StoredBan>,
    /// The addresses of named backends.
    pub locators: Vec<StoredLocator>,
    /// Other records, and their ends, that are not in the file.
    pub unsaved: Vec<RecordLine>,
    /// How far the users of the old process have expired. `None`: up to now.
    pub horizon: Option<StoredHorizon>,
}

impl Transfer for RecordsToTransfer<'_> {
    type Restored = RestoredRecords;

    fn save(&self, writer: &mut SectionWriter<'_>) {
        let records = &self.snapshot.records;
        let bans = bans::list(records, self.now).into_iter();
        writer.write(&Vec::from_iter(bans.map(|(_, ban)| ban)));
        writer.write(&stored_locators(self.snapshot));
        let kinds = [
            RecordKind::Suspension,
            RecordKind::Failover,
            RecordKind::Promotion,
            RecordKind::Removal,
            RecordKind::Serving,
            RecordKind::GivenUp,
            RecordKind::PasswordTest,
            RecordKind::TestedAccount,
            RecordKind::LostRing,
            RecordKind::Disabling,
        ];
        let unsaved = kinds.map(|kind| records.unsaved_lines(kind));
        writer.write(&Vec::from_iter(unsaved.into_iter().flatten()));
        let horizon = self.snapshot.expiry.horizon();
        if horizon != Horizon::NONE {
            writer.write(&StoredHorizon::from(horizon));
        }
    }

    fn restore(restored: &mut RestoredRecords, section: RawSection<'_>) -> bool {
        section.read_with(|bans| restored.bans = bans)
            || section.read_with(|locators| restored.locators = locators)
            || section.read_with(|lines| restored.unsaved = lines)
            || section.read_with(|horizon| restored.horizon = Some(horizon))
    }
}

fn address(proxy: MemberId) -> SocketAddr {
    proxy.wire_form()
}

fn proxy_at(address: SocketAddr) -> MemberId {
    MemberId::new(address.ip(), address.port())
}

impl Ring {
    /// Returns what the new process is to know. [`super::Input::Leave`] must be the next input.
    ///
    /// Commands that are carried out and not yet confirmed are answered: the next process must not repeat them.
    pub fn save_for_upgrade(&mut self) -> RingKnowledge {
        // Without `..`, so that a new part must take its place here.
        let Ring {
            tier,
            roll_calls,
            task_waits,
            replies,
            queue,
            ballots,
            failovers,
            rules,
            moves,
            has_successor,
            // Saved before the commit, by `CommandsToTransfer` and `RecordsToTransfer`.
            interrupted: _,
            graceful: _,
            flushes: _,
            records: _,
            evidence: _,
            locators: _,
            // Their proxies repeat them each second.
            evacuations: _,
            pace: _,
            // The driver has them from `Output::SaveVotes`, and passes them on.
            votes: _,
            // The new process begins these afresh when it joins the ring.
            backend_lines: _,
            users: _,
            feed: _,
            receipts: _,
            homes: _,
            promotions: _,
            login_news: _,
            queries: _,
            quiet: _,
            restored: _,
            reverse_calls: _,
            is_excluded: _,
            is_leaving: _,
            has_removed_itself: _,
            removals_version: _,
        } = self;
        *has_successor = true;
        let partner = tier.save_partner(moves.held() > 0);
        // The next process has got `Ring::rules_lines`. The others must not hear that this proxy stops.
        *rules = None;
        let given_up = LateRecords(tier.records().unsaved_lines(RecordKind::GivenUp).collect());
        let mesh = &mut tier.mesh;
        replies.fail_all(queue.take_pending(), RequestError::TimedOut, mesh);
        replies.fail_all(ballots.give_up(), CommandError::VotersUndecided, mesh);
        failovers.give_up(mesh);
        let proxies = || mesh.members().iter().map(|member| member.id);
        let is_passed_over =
            |proxy: &MemberId| *proxy != mesh.me() && mesh.is_better_than_right(*proxy);
        RingKnowledge {
            me: address(mesh.me()),
            proxies: proxies().map(address).collect(),
            unreachable: proxies().filter(is_passed_over).map(address).collect(),
            searches_since: mesh.members().grace_began().map(|since| since.0),
            is_alone: mesh.right().is_none() && mesh.is_settled_alone(),
            compares_until: mesh.standing().begun_alone_until().map(|until| until.0),
            grants: roll_calls.grants_mut().save_for_upgrade(),
            unfenced: tier.leases().unfenced().map(address).collect(),
            leftovers_until: tier.leases().leftovers_until().0,
            has_tasks: task_waits.is_needed(),
            partner,
            given_up,
        }
    }

    /// Takes what [`Ring::save_for_upgrade`] has returned in the process before. It counts from [`super::Input::Start`] on.
    pub fn restore_knowledge(&mut self, knowledge: RingKnowledge) {
        self.restored = Some(knowledge);
    }

    /// The process before this one has handed over its sessions, and its lease with them. Before any input.
    pub fn restore_lease(&mut self, until: Mono) {
        self.tier.restore_lease(until);
        self.evidence.serving.set_announced(true);
    }

    /// Takes the records of the old process, and publishes them. Call it before any input. Returns all records.
    pub fn restore_records<T: Table>(
        &mut self,
        restored: &RestoredRecords,
        table: &mut T,
    ) -> &Records {
        let RestoredRecords {
            bans,
            locators,
            unsaved,
            horizon,
        } = restored;
        if let Some(horizon) = *horizon {
            self.tier.restore_horizon(horizon.into(), table);
        }
        for line in bans.iter().filter_map(bans::restored_line) {
            self.records.take(&line, None, &mut self.tier);
        }
        self.locators
            .restore(locators, &mut self.records, &mut self.tier, table);
        for line in unsaved {
            self.records.take(line, None, &mut self.tier);
        }
        self.follow_removals(table);
        if !unsaved.is_empty() {
            self.tier.refresh(table);
        }
        self.tier.records()
    }

    /// The commands that are set aside for the next process.
    pub fn waiting_commands(&self) -> &[WaitingCommand] {
        self.interrupted.all()
    }

    /// Takes the commands of the process before, and whether its mail threads had left the tier. Before any input. The
    /// commands wait for [`super::Input::Upgrading`].
    pub fn restore_commands(&mut self, commands: Vec<WaitingCommand>, has_left: bool) {
        self.interrupted.restore(commands);
        self.tier.follow_predecessor();
        self.roll_calls.set_has_left(has_left);
        self.evidence.serving.set_has_left(has_left);
        // Neighbours may connect, and send roll calls, before the old process has said which leases it has granted.
        self.roll_calls.presume_leases(&self.tier.mesh);
    }

    /// The end of [`super::Input::Start`]. Without restored knowledge this proxy begins as after a crash.
    pub(super) fn begin_with_knowledge<T: Table>(&mut self, table: &T) {
        let now = self.tier.now().mono;
        self.tier.mesh.members_mut().begin_grace(now);
        let Some(knowledge) = self.restored.take() else {
            return self.roll_calls.presume_leases(&self.tier.mesh);
        };
        for line in &knowledge.given_up.0 {
            self.records.take(line, None, &mut self.tier);
        }
        if knowledge.has_tasks {
            self.task_waits.set_needed();
        }
        if proxy_at(knowledge.me) != self.tier.mesh.me() {
            Serving::forget(proxy_at(knowledge.me), &mut self.records, &mut self.tier);
        }
        let unfenced = knowledge.unfenced.iter().copied().map(proxy_at);
        self.tier
            .restore_writers(Mono(knowledge.leftovers_until), unfenced);
        self.restore_partner(&knowledge, table);
        if self.is_same_ring(&knowledge) {
            self.roll_calls.grants_mut().drop_presumed();
            self.restore_search(&knowledge, table);
        } else {
            self.roll_calls.presume_leases(&self.tier.mesh);
        }
        self.roll_calls.grants_mut().restore(&knowledge.grants);
    }

    /// Takes over the right to serve without the other proxy of two, and the promise to wait for that one.
    fn restore_partner<T: Table>(&mut self, knowledge: &RingKnowledge, table: &T) {
        if !self.tier.has_fencing() || knowledge.me != address(self.tier.mesh.me()) {
            return;
        }
        let mut partner = knowledge.partner.clone().unwrap_or_default();
        // The settings may lack a proxy that a command has added.
        if let Some(running) = partner.running {
            self.tier.mesh.learn_of(proxy_at(running));
            self.follow_mesh(table);
        }
        let other = other_of_two(&self.tier.mesh).map(address);
        if knowledge.proxies.len() == 1 && partner.running.is_none() {
            partner.stopped = other;
        } else if knowledge.partner.is_none() && knowledge.proxies.len() == 2 {
            // No promise was made, so a half is no worse than the process before.
            partner = PartnerKnowledge {
                running: other.filter(|other| knowledge.proxies.contains(other)),
                may_be_half: true,
                is_half: knowledge.is_alone,
                confirmed_hosts: Some(self.backends().hosts_hash()),
                ..partner
            };
        }
        if self.recall() == Recall::Never {
            partner.may_be_half = false;
            partner.stopped = None;
        }
        self.tier.restore_partner(&partner);
    }

    /// Whether the old process was in the same ring. False: the new settings name this proxy differently, or list one
    /// that the old process has never looked for.
    fn is_same_ring(&self, knowledge: &RingKnowledge) -> bool {
        let mut proxies = self.members().iter().map(|member| address(member.id));
        knowledge.me == address(self.tier.mesh.me())
            && proxies.all(|proxy| knowledge.proxies.contains(&proxy))
    }

    /// Goes on with the search for the others where the old process has left it.
    fn restore_search<T: Table>(&mut self, knowledge: &RingKnowledge, table: &T) {
        let mesh = &mut self.tier.mesh;
        if let Some(since) = knowledge.searches_since {
            mesh.members_mut().begin_grace(Mono(since));
        }
        for &unreachable in &knowledge.unreachable {
            mesh.note_unreached(proxy_at(unreachable));
        }
        // The ring's listener is served before the start, so a proxy may have come back already.
        let has_met_nobody =
            !mesh.has_connection(|peer| peer.is_connected()) && !mesh.standing().is_handshaked();
        if knowledge.is_alone && has_met_nobody && mesh.may_serve_alone() {
            mesh.go_alone();
            self.follow_mesh(table);
            let compares_until = knowledge
                .compares_until
                .filter(|_| !self.tier.has_fencing());
            let standing = self.tier.mesh.standing_mut();
            standing.set_begun_alone_until(compares_until.map(Mono));
        }
    }

    /// Sets commands aside during an upgrade, and resumes them after it.
    pub(super) fn interrupt_or_resume_commands<T: Table>(&mut self, table: &mut T) {
        if self.interrupted.is_upgrading() {
            self.interrupted
                .set_aside(self.flushes.take_for_upgrade(&mut self.tier.mesh));
            self.interrupted
                .set_aside(self.task_waits.take_for_upgrade(&mut self.tier));
            self.interrupted.set_aside(self.graceful.take_for_upgrade());
        }
        while let Some(command) = self.interrupted.take_next(&mut self.tier, table) {
            self.resume(command);
        }
    }

    /// Has an interrupted command wait again for what it waited for.
    pub(super) fn resume(&mut self, command: WaitingCommand) {
        let now = self.tier.now().mono;
        let ticket = self.replies.note_unattended(&command);
        let until = command.until.map(Mono);
        let (user, tier_command) = match command.action {
            GracefulAction::Flush(backends, max_moves) => {
                let listed = self.tier.backends();
                let is_down = |id: &BackendId| listed.find(*id).is_some_and(|known| known.down);
                let tier_command = FlushCommand {
                    ticket,
                    // The old process does not say that, but a flush of all has backends that are up.
                    is_named: backends.iter().all(is_down),
                    backends,
                    max_moves,
                    // Of other flushes the old process does not say who has chosen the limit.
                    has_own_limit: command.pace.is_none_or(|pace| pace.has_own_limit),
                    until,
                    rate: command.pace.map(|pace| pace.rate),
                };
                let begun = self.flushes.begin(
                    tier_command,
                    self.interrupted.flushes(),
                    &mut self.tier.mesh,
                );
                return self.answer_if_failed(ticket, begun);
            }
            GracefulAction::Move(user, to) if until.is_none() => {
                let user = UserHash(user);
                let until = now + command.wait_left.max(SHORTEST_WAIT);
                return self
                    .task_waits
                    .add_single_move(SingleMove { ticket, user, to }, Some(until));
            }
            GracefulAction::Move(user, to) => (user, TierCommand::Move(UserHash(user), to)),
            GracefulAction::Kick(user, name) => (user, TierCommand::KickUser(name)),
        };
        let waiting = GracefulCommand {
            ticket,
            request: Request::Command(tier_command),
            user: UserHash(user),
            grace: GracePeriod::new(now, until.unwrap_or(now)),
        };
        self.graceful.add(waiting, now);
    }
}
