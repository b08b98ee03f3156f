//! Which part follows which line (docs/protocol/ring.md, commands).

use crate::backends::HostLine;
use crate::members::Seen;
use crate::ring::Ring;
use crate::ring::backends::{Fate, joining};
use crate::ring::commands::{QuietLine, audit};
use crate::ring::driver::{ConnId, Kick, Table};
use crate::ring::mesh::PeerVersion;
use crate::ring::mesh::clocks::{host_by_our_clock, ours};
use crate::ring::mesh::flood::{IDLE_LINE, price_of_broadcast, senders_share};
use crate::ring::moves::MoveLine;
use crate::ring::records::home_sync;
use crate::ring::tier::settings;
use crate::ring::users::{LineContext, UserLines, WeakLine, peeks};
use crate::{UserHash, Wall};
use homing_wire::ring::{
    Broadcast, Command, Line, MAX_LINE, Origin, Received, RingError, RingLevel, parse,
};

impl Ring {
    /// Follows what one read gave, and then the segments that it has brought for our tunnels.
    pub(in crate::ring) fn received<T: Table>(&mut self, id: ConnId, bytes: &[u8], table: &mut T) {
        self.read_batch(id, bytes, table);
        for (carrier, segment) in self.tier.mesh.take_segments() {
            match self.tier.mesh.open_segment(carrier, &segment) {
                Some((tunnel, bytes)) => self.read_batch(tunnel, bytes, table),
                None => self.follow_mesh(table),
            }
        }
    }

    /// The lines of one read are one batch, with one SYNC behind everything that they cause.
    fn read_batch<T: Table>(&mut self, id: ConnId, bytes: &[u8], table: &mut T) {
        let Some(mut splitter) = self.tier.mesh.begin_read(id, bytes.len()) else {
            return;
        };
        self.tier.begin_batch();
        let fed = splitter.feed(bytes, MAX_LINE + 1, |line| self.read_line(id, line, table));
        let (users, mut context) = self.user_lines(id, table);
        users.follow_batch(&mut context);
        if fed.is_err() {
            self.tier.mesh.refuse(id, &RingError::TooLong);
            self.follow_mesh(table);
        }
        self.tier.end_batch();
        self.tier.mesh.end_read(id, splitter);
        self.follow_mesh(table);
    }

    /// The part that follows lines about users, and what it needs for those of one connection.
    fn user_lines<'a, T>(
        &'a mut self,
        id: ConnId,
        table: &'a mut T,
    ) -> (&'a mut UserLines, LineContext<'a, T>) {
        let context = LineContext {
            id,
            moves: &mut self.moves,
            tier: &mut self.tier,
            table,
        };
        (&mut self.users, context)
    }

    fn read_line<T: Table>(&mut self, id: ConnId, line: &[u8], table: &mut T) {
        // It may have been closed by a line before this one, be told to leave, or be about to begin TLS.
        let Some(peer) = self.tier.mesh.connection(id).filter(|peer| peer.is_heard()) else {
            return;
        };
        let line = parse(line, peer.context());
        let is_for_notice = |line: &Line<'_>| {
            matches!(
                line,
                Line::Command(Command::Version { .. } | Command::Me { .. } | Command::Record(_))
            )
        };
        if peer.is_notice() && !line.as_ref().is_ok_and(is_for_notice) {
            return;
        }
        let (users, mut context) = self.user_lines(id, table);
        if let Ok(Line::Command(command)) = &line
            && users.read(command, &mut context)
        {
            return;
        }
        users.follow_batch(&mut context);
        let followed = line.and_then(|line| match line {
            Line::Command(command) => {
                self.tier.mesh.line_read(id, &command);
                self.follow_line(id, command, table);
                Ok(())
            }
            Line::Received(received) => self.flooded_line_received(id, &received, table),
        });
        if let Err(error) = followed {
            self.tier.mesh.refuse(id, &error);
        }
        self.follow_mesh(table);
    }

    /// A line without an origin.
    fn follow_line<T: Table>(&mut self, id: ConnId, command: Command<'_>, table: &mut T) {
        let tier = &mut self.tier;
        match command {
            Command::Version {
                minor,
                homing,
                tls,
                joining,
                recalls,
                alone,
            } => {
                // Two that have served alone have sessions of their own, as complete rings have.
                let is_joining = joining.is_some()
                    || (recalls && !tier.mesh.standing().recalls(tier.now().mono));
                let version = PeerVersion {
                    minor,
                    level: RingLevel::announced(homing),
                    is_joining,
                    began_alone: recalls || alone,
                    join_kind: joining,
                };
                self.version_received(id, version, tls);
            }
            Command::Me { id: who, time } => self.me_received(id, who, time, table),
            Command::Process(token) => tier.mesh.token_received(id, token),
            Command::Options => tier.mesh.table_received(id),
            Command::Keepalive => {}
            Command::Settings(theirs) => settings::received(id, &theirs, tier),
            Command::Rules(line) => {
                if let Some(rules) = &mut self.rules {
                    rules.received(id, line, tier);
                }
            }
            Command::HostHandStart(is_complete) => self.backends_begin(id, is_complete, table),
            Command::HandHost(host) => {
                let host = host_by_our_clock(&host, tier.mesh.correction(id));
                self.backend_lines.handed(id, &host, tier);
            }
            Command::HostHandEnd(_) => self.backends_end(id, table),
            Command::BackendGone { backend, when } => {
                let when = Wall(ours(when, tier.mesh.correction(id).cautious));
                self.backend_lines.gone_received(id, backend, when, tier);
            }
            Command::HandUser(user) => {
                let (users, mut context) = self.user_lines(id, table);
                users.hand_user_received(&user, &mut context);
            }
            Command::Done => self.done_received(id, table),

            Command::Ping(_) => tier.mesh.ping_received(id),
            Command::Pong(load) => tier.mesh.pong_received(id, load),
            Command::Connect(to) => tier.mesh.connect_requested(id, to),
            Command::Quit(text) => tier.mesh.quit_received(id, &text),
            Command::Via(segment) => tier.mesh.segment_received(id, &segment),
            Command::Director(named) => tier.mesh.director_received(id, named),
            Command::Name(name) => tier.mesh.learn_name(&name),
            Command::Joined { proxy, number } => tier.mesh.joined_received(id, proxy, number),
            Command::DirectorRemove(named) => self.removal_received(id, named, table),
            Command::Sync(sync) => {
                if tier.sync_received(sync, table) {
                    self.become_synced(table);
                }
            }
            Command::Goodbye(next_call) => self.goodbye_received(id, next_call),
            Command::Roll(call) if !tier.leases().passes_on(&call, &tier.mesh) => {}
            Command::Roll(call) if call.flags.is_reverse => {
                let grants = self.roll_calls.grants_mut();
                self.reverse_calls
                    .received(id, call, grants, &self.votes, tier)
            }
            Command::Roll(call) => {
                if tier.mesh.left() == Some(id) && self.votes.is_holder(&call) {
                    tier.call_received(&call, table);
                }
                if let Some(call) = self.roll_calls.received(id, &call, &mut tier.mesh) {
                    self.roll_call_is_home(call, table);
                }
            }
            Command::Ballot(ballot) => self.ballot_received(id, ballot, table),
            Command::Voters(voters) => {
                self.voters_decided(voters, self.tier.mesh.member_at(id), table)
            }

            Command::Ask { hash, tag } => self.users.ask_received(hash, &tag, tier, table),
            Command::Peek { hash, tag } => peeks::answer(id, hash, &tag, tier, table),
            Command::Unplaced { hash, backend } => {
                peeks::unplaced_received(id, hash, backend, tier, table)
            }
            Command::Moved(moved) => self.moves.moved_received(id, moved, tier, table),
            Command::UserKilled(hash) => self.moves.killed_received(hash, tier, table),
            Command::Drain(drain) => tier.drain_received(id, &drain),
            Command::Quiet {
                proxy,
                number,
                test,
                users,
            } => {
                let line = QuietLine {
                    asker: proxy,
                    number,
                    test,
                    users,
                };
                let answer = self.quiet.received(id, line, tier, table);
                self.follow_quiet_answer(answer, table);
            }
            Command::NotAsked { proxy, number, by } => {
                let answer = self.quiet.not_asked(proxy, number, by, tier, table);
                self.follow_quiet_answer(answer, table);
            }
            Command::Evacuation(line) => {
                if let Some(user) = self.evacuations.received(line, tier) {
                    self.flushes.move_first(user, tier, table);
                }
            }
            Command::Pace(question) => self.pace_received(question),
            Command::AskFirst => self.task_waits.ask_first_received(id, &mut tier.mesh),
            Command::MayLeave(question) => self.may_leave_received(id, question, table),
            Command::MayMove(question) => self.task_waits.received(&question, tier, table),

            Command::Ordered {
                proxy,
                number,
                text,
                invocation,
            } => audit::received(id, proxy, number, &text, invocation, &mut tier.mesh),
            Command::Query(query) => self.queries.query_received(id, &query, &mut tier.mesh),
            Command::Answer(part) => self.queries.answer_received(id, &part, &mut tier.mesh),
            Command::Record(line) => self.record_received(id, &line, table),
            Command::Homes(round) => self.homes.received(&round, tier, table),
            Command::Home(line) => home_sync::take(&line, tier.mesh.member_at(id), tier, table),
            Command::HomeSums(sums) => self.homes.sums_received(id, &sums, tier),
            Command::Locate(poll) => self.locators.poll_received(poll, tier),
            Command::Login(line) => self.login_news.received(id, &line, &mut tier.mesh, table),

            Command::User { .. } | Command::Users(_) | Command::HandUsers(_) => {
                unreachable!("they are followed in batches")
            }
            Command::Broadcast(..) => unreachable!("the parser reads its origin first"),
        }
    }

    /// A line that is flooded through the ring with its origin. A second copy is dropped unread.
    fn flooded_line_received<T: Table>(
        &mut self,
        id: ConnId,
        received: &Received<'_>,
        table: &mut T,
    ) -> Result<(), RingError> {
        let Origin { proxy, seq } = received.origin;
        let members = self.tier.mesh.members_mut();
        let mut seen = members.take_seq(proxy, seq);
        if seen == Seen::Duplicate
            && received.is_of_one_user()
            && members.take_overtaken(proxy, seq)
        {
            seen = Seen::New;
        }
        if seen == Seen::Duplicate
            && joining::take_awaited(id, received.origin, &mut self.tier.mesh)
        {
            seen = Seen::New;
        }
        if seen == Seen::Duplicate && !received.is_read_when_duplicate() {
            self.tier.mesh.charge(IDLE_LINE);
            return Ok(());
        }
        let broadcast = received.broadcast()?;
        let price = match &broadcast {
            Broadcast::Host(host) if self.tier.backends().has_no_news(&HostLine::from(host)) => {
                IDLE_LINE
            }
            _ => price_of_broadcast(&broadcast),
        };
        let is_issuer = self.tier.mesh.member_at(id) == Some(proxy);
        self.tier.mesh.charge(senders_share(price, seen, is_issuer));
        self.follow_flooded_line(id, broadcast, received.origin, seen, table);
        Ok(())
    }

    fn follow_flooded_line<T: Table>(
        &mut self,
        id: ConnId,
        broadcast: Broadcast<'_>,
        origin: Origin,
        seen: Seen,
        table: &mut T,
    ) {
        let tier = &mut self.tier;
        let sender = tier.mesh.member_at(id);
        let known_origin = (seen != Seen::NoOrigin).then_some(origin);
        let kick = match &broadcast {
            &Broadcast::UserWeak { hash, backend } => {
                let weak = WeakLine {
                    hash,
                    backend,
                    origin,
                    seen,
                };
                let (users, mut context) = self.user_lines(id, table);
                return users.weak_received(weak, &mut context);
            }
            Broadcast::Host(host) => {
                let host = host_by_our_clock(host, tier.mesh.correction(id));
                return self
                    .backend_lines
                    .host_received(id, &host, known_origin, tier);
            }
            &Broadcast::HostRemove(backend) => {
                return self
                    .backend_lines
                    .removal_received(id, backend, known_origin, tier);
            }
            &Broadcast::HostFlush(backend) => {
                self.backend_lines
                    .drop_backend(backend, Fate::Emptied, known_origin, sender, tier);
                return;
            }
            &Broadcast::UserMove {
                hash,
                backend,
                stamp,
            } => {
                let line = MoveLine {
                    user: UserHash(hash.get()),
                    to: backend,
                    stamp,
                    origin: known_origin,
                };
                return self.moves.move_received(id, line, tier, table);
            }
            Broadcast::UserKilledEverywhere(_) if seen == Seen::Duplicate => return,
            &Broadcast::UserKilledEverywhere(hash) => {
                return self
                    .moves
                    .killed_everywhere_received(id, known_origin, hash, tier, table);
            }
            &Broadcast::RingOpen(round) => {
                return tier.gap_announced(id, known_origin, round);
            }
            Broadcast::UserKick(name) => Kick::User(name.to_vec()),
            Broadcast::UserKickAlt { field, value } => Kick::Alt(field.to_vec(), value.to_vec()),
            Broadcast::UserKickHash { hash, except } => Kick::Hash(UserHash(hash.get()), *except),
        };
        tier.mesh.forward(broadcast, known_origin, sender);
        tier.begin_kick(kick);
    }
}
