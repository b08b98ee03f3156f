//! What the ring does at the end of every input, and when it wants the next one.

use crate::Mono;
use crate::ring::commands::Mover;
use crate::ring::driver::{RequestError, Table};
use crate::ring::records::home_sync;
use crate::ring::standbys::switching;
use crate::ring::{Ring, drains};
use homing_wire::ring::MAX_LINE;

impl Ring {
    /// Does everything that has become possible by an input. Each phase needs the results of those before it.
    pub(in crate::ring) fn settle<T: Table>(&mut self, table: &mut T) {
        if self.is_leaving {
            return;
        }
        self.follow_mesh(table);
        self.follow_removals(table);
        self.follow_refusals(table);
        self.follow_stalled_handshake(table);
        // A proxy that finds itself alone is synced, so commands that waited for that can run. Each pass runs at
        // least one of a bounded number.
        loop {
            self.advance_commands(table);
            self.catch_up_peers(table);
            self.mend_ring(table);
            self.follow_partner(table);
            if !self.queue.has_ready(&self.tier) {
                break;
            }
        }
        self.adapt_to_neighbours(table);
        // This input may have brought the first lease.
        self.evidence
            .advance(&mut self.records, &mut self.tier, table);
        self.enforce_records(table);
        self.review_rules(table);
        self.confirm(table);
        self.write_and_publish(table);
        self.check_invariants();
    }

    /// First, since commands change the backends and users that all later phases send and publish. Flushes and drains
    /// come before the questions, which then take along the users that those have found.
    fn advance_commands<T: Table>(&mut self, table: &mut T) {
        self.run_queued(table);
        self.interrupt_or_resume_commands(table);
        self.moves.forget_lost(&mut self.tier, table);
        self.evidence
            .advance(&mut self.records, &mut self.tier, table);
        self.advance_pace();
        self.empty_backends(table);
        self.advance_graceful(table);
        self.advance_planned(table);
        self.advance_departures(table);
        self.moves.renew(&mut self.tier, table);
        self.backend_lines.restore_saved(&mut self.tier);
    }

    /// Gives flushes and drains their turns.
    fn empty_backends<T: Table>(&mut self, table: &mut T) {
        for key in self.users.take_awaiting_move() {
            if let Some(user) = self.evacuations.request_move(key, &mut self.tier, table) {
                self.flushes.move_first(user, &mut self.tier, table);
            }
        }
        let mut mover = Mover {
            tier: &mut self.tier,
            moves: &mut self.moves,
            task_waits: &mut self.task_waits,
            quiet: &mut self.quiet,
            pace: &mut self.pace,
            evidence: &self.evidence,
            records: &mut self.records,
            table,
        };
        self.flushes.advance(
            &mut self.backend_lines,
            &mut self.replies,
            &mut self.evacuations,
            &mut mover,
        );
        let is_upgrading = self.interrupted.is_upgrading();
        self.flushes.retry_disabled(is_upgrading, mover.tier);
        self.evacuations.disconnect_clients(mover.tier, mover.table);
        self.flushes.show(mover.tier);
        mover.tier.show_drains();
        self.backend_lines.forget_emptied(mover.tier, mover.table);
        drains::turn::advance(is_upgrading, &mut mover);
    }

    /// Sends the users that peers do not know yet, and then the SYNCs that must not overtake them.
    fn catch_up_peers<T: Table>(&mut self, table: &mut T) {
        self.tier.mesh.write_news();
        self.feed.advance(&self.moves, &mut self.tier, table);
        self.tier.release_parked_syncs(table);
    }

    /// Behind all that fills buffers. A connection that is closed for a full one may leave a place for another.
    fn mend_ring<T: Table>(&mut self, table: &mut T) {
        // A handshake has all records in one piece.
        let records = self.tier.records().line_count() * (MAX_LINE + 1);
        let limit = self.tier.limits().output_buffer.saturating_add(records);
        self.tier.mesh.close_full(limit);
        self.follow_mesh(table);
        self.tier.mesh.find_neighbours();
        self.follow_mesh(table);
    }

    /// The neighbours are now those of the end of this input. Whatever waits for one, or depends on one, follows.
    fn adapt_to_neighbours<T: Table>(&mut self, table: &mut T) {
        self.tier.mesh.send_held_done();
        self.finish_rejoining(table);
        self.backend_lines.finish_resuming(&mut self.tier, table);
        self.tier.show_clocks();
        if self.tier.watch_informant(table) {
            self.moves.void_old(&mut self.tier, table);
        }
        self.tier.mesh.try_direct_way();
        self.moves.release_joiner_moves(&mut self.tier);
        self.moves.hold_at_gap(&mut self.tier, table);
    }

    /// Ends the sessions that user maps, suspensions, failovers and new locators forbid. A roll call must come behind that.
    fn enforce_records<T: Table>(&mut self, table: &mut T) {
        self.homes.advance(&mut self.tier, table);
        self.records.end_suspended_sessions(&mut self.tier, table);
        self.records.forget_expired_bans(&mut self.tier);
        // Until then the backends may be those of an outdated state file.
        if !self.backend_lines.has_saved() {
            self.failovers.fail_over(&mut self.records, &mut self.tier);
        }
        switching::advance(&mut self.moves, &mut self.tier, table);
        self.promotions.advance(&mut self.records, &mut self.tier);
        self.failovers.answer(&mut self.tier);
        let is_list_current = !self.backend_lines.has_saved() && !self.interrupted.is_upgrading();
        self.locators.advance(
            is_list_current,
            &mut self.records,
            &self.moves,
            &mut self.tier,
            table,
        );
    }

    /// Whether roll calls must go on for a command. The only proxy of its list sends none otherwise.
    fn commands_await_roll_call(&self) -> bool {
        self.receipts.is_awaited() || self.flushes.is_closing()
    }

    /// Behind all other lines of the ring, since a roll call confirms what was sent before it.
    fn confirm<T: Table>(&mut self, table: &mut T) {
        self.advance_ballots(table);
        self.receipts.answer(&self.moves, &mut self.tier, table);
        self.tier.announce_gap();
        self.roll_calls
            .release_parked(&self.moves, &self.votes, &mut self.tier, table);
        self.roll_calls.call(
            self.commands_await_roll_call(),
            &self.moves,
            &self.votes,
            &mut self.tier,
            table,
        );
        self.reverse_calls.call(&self.votes, &mut self.tier);
    }

    /// Last, so that nothing is kept back. Answers to queries yield to all other lines, and tunnels carry them all.
    fn write_and_publish<T: Table>(&mut self, table: &mut T) {
        self.tier.mesh.write_news();
        self.queries.write_answers(&mut self.tier.mesh);
        home_sync::write_transfers(&mut self.tier);
        self.tier.mesh.write_tunnels();
        self.tier.refresh(table);
    }

    /// Handles the timeouts that are events. Those that only end a wait are seen by [`Ring::settle`].
    pub(in crate::ring) fn tick<T: Table>(&mut self, table: &mut T) {
        self.tier.mesh.tick();
        self.follow_mesh(table);
        self.tier.tick_rounds();
        if let Some(call) = self.roll_calls.take_returned() {
            self.roll_call_is_home(call, table);
        }
        self.users.tick(&mut self.tier, table);
        self.moves.tick(&mut self.tier, table);
        self.evacuations.tick(&mut self.tier);
        let overdue = self.queue.take_overdue(self.tier.now().mono);
        self.replies
            .fail_all(overdue, RequestError::TimedOut, &mut self.tier.mesh);
    }

    /// When [`crate::ring::Input::Tick`] is due. `None`: nothing will happen by itself.
    pub fn next_deadline(&self) -> Option<Mono> {
        // Every part is named, so a new one does not compile until it has its row. A part without a queue of its own sets
        // timers in the mesh's table, and needs none.
        let Ring {
            tier,
            users,
            moves,
            roll_calls,
            reverse_calls,
            receipts: _,
            records,
            homes,
            failovers,
            queue,
            graceful,
            task_waits,
            backend_lines: _,
            evidence: _,
            promotions: _,
            locators: _,
            feed: _,
            votes: _,
            ballots: _,
            queries: _,
            login_news: _,
            rules: _,
            replies: _,
            quiet: _,
            flushes: _,
            evacuations: _,
            pace: _,
            interrupted: _,
            restored: _,
            is_excluded: _,
            is_leaving: _,
            has_successor: _,
            has_removed_itself: _,
            removals_version: _,
        } = self;
        let deadlines = [
            tier.next_deadline(),
            users.next_deadline(),
            moves.next_deadline(),
            roll_calls.next_deadline(self.commands_await_roll_call(), moves, tier),
            reverse_calls.next_deadline(tier),
            records.next_deadline(),
            homes.next_deadline(),
            failovers.next_deadline(),
            queue.next_deadline(),
            graceful.next_deadline(),
            task_waits.next_deadline(),
        ];
        deadlines.into_iter().flatten().min()
    }

    /// Whether logins may be waiting for what other proxies say, here or at one that joins. Lines should go on without
    /// delay then.
    pub fn is_awaited(&self) -> bool {
        let tier = &self.tier;
        let is_joining = !tier.is_handshaked() || self.feed.is_active();
        let is_moving = self.moves.count() > 0
            || !tier.questions.may_leave.is_empty()
            || !tier.questions.may_move.is_empty();
        let asks_for_homes = tier
            .questions
            .homes
            .subjects()
            .any(|subject| !subject.logins.is_empty());
        is_joining
            || !tier.is_synced()
            || self.users.awaits_confirmation(tier.now().mono)
            || is_moving
            || asks_for_homes
            || tier.homes().awaits_records
            || tier.awaits_roll_call()
    }

    /// Panics where the machine contradicts itself. Debug builds only.
    pub fn check_invariants(&self) {
        if cfg!(debug_assertions) {
            self.tier.check_invariants();
            self.queue.check_invariants(&self.tier);
        }
    }
}
