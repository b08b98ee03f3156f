//! What the mail threads do with the connections that the registry wants ended, and when a kick is complete.

use std::mem;

use homing_core::registry::{EndSessions, PlaceCheck, Places};
use homing_core::ring::{GracePeriod, Input, Kick};

use crate::claims::ThreadPlaces;
use crate::node::{Process, SimTable};
use crate::options::MS;
use crate::registry::{Connection, End, UnfinishedKick};
use crate::trace::say;
use crate::world::{Event, World};

/// Longest time from one turn of the mail threads to the next.
const TURN: u64 = 400 * MS;

/// How often each rule of the registry has had an effect.
#[derive(Clone, Debug, Default)]
pub struct ClientStats {
    /// Logins and deliveries that their second look has kept from a backend.
    pub turned_back: u64,
    /// Deliveries that have met a closed gate.
    pub held_up: u64,
    pub kicked_logins: u64,
    pub graceful_ends: u64,
    /// Sessions that have ended without a kick.
    pub displaced: u64,
    pub cut_commands: u64,
    pub cut_tasks: u64,
}

impl World {
    pub fn table(&mut self, n: usize) -> &mut SimTable {
        &mut self.nodes[n].process.as_mut().expect("it runs").table
    }

    /// Gives a registry the time, and takes out the sessions that have ended by themselves.
    pub fn update_registry(&mut self, n: usize) {
        let now = self.nodes[n].clocks(self.now);
        let Some(process) = self.nodes[n].process.as_mut() else {
            return;
        };
        process.table.has_sessions =
            self.rules.is_some() && self.sessions.values().any(|session| session.at.node == n);
        let registry = &mut process.table.registry;
        registry.now = now;
        let has_ended = |session| !self.sessions.contains_key(&session);
        for number in registry.find(|connection| connection.session.is_some_and(has_ended)) {
            registry.leave(number);
        }
    }

    pub fn is_registered(&mut self, n: usize, session: u64) -> bool {
        let mut connections = self.table(n).registry.connections.values();
        connections.any(|connection| connection.session == Some(session))
    }

    /// A kick of the ring reaches the registry.
    pub fn kick_connections(&mut self, n: usize, kick: Kick, serial: u64) {
        self.update_registry(n);
        let table = self.table(n);
        let ended = EndSessions::of_kick(&kick).map(|request| table.end_connections(request));
        let (kicked, _) = ended.unwrap_or_default();
        let later = table.registry.next_number;
        table.registry.unfinished.push(UnfinishedKick {
            kick,
            serial,
            kicked,
            later,
        });
        self.finish_kicks(n);
    }

    fn finish_kicks(&mut self, n: usize) {
        let registry = &mut self.table(n).registry;
        let is_gone = |number| !registry.connections.contains_key(&number);
        let is_complete = |kick: &mut UnfinishedKick| kick.kicked.iter().copied().all(is_gone);
        for complete in Vec::from_iter(registry.unfinished.extract_if(.., is_complete)) {
            self.check_kick(n, &complete);
            self.carry_out_kick(n, &complete.kick, complete.serial);
        }
        self.wake_mail_threads(n);
    }

    /// S1 excuses the sessions of a kick. So none of them may be left when the proxy confirms it.
    fn check_kick(&mut self, n: usize, complete: &UnfinishedKick) {
        let earlier = self.table(n).registry.connections.range(..complete.later);
        for connection in Vec::from_iter(earlier.map(|(_, connection)| *connection)) {
            // An operator's kick spares deliveries, and that of a departure is for Dovecot alone.
            let is_spared = connection.is_task && matches!(complete.kick, Kick::User(_))
                || matches!(complete.kick, Kick::Departing(_));
            let session = connection.session.and_then(|id| self.sessions.get(&id));
            if !is_spared
                && session.is_some_and(|session| self.is_meant(n, &complete.kick, session))
            {
                let text = format!("[{n}] {:?} has left {connection:?}", complete.kick);
                self.fail("S1 kick", text);
            }
        }
    }

    pub fn wake_mail_threads(&mut self, n: usize) {
        let Some(process) = self.nodes[n].process.as_mut() else {
            return;
        };
        let registry = &mut process.table.registry;
        let mut connections = registry.connections.values();
        let has_work = !registry.unfinished.is_empty()
            || connections.any(|connection| connection.end.is_some());
        if has_work && !mem::replace(&mut registry.is_woken, true) {
            let late = self.claims.below(TURN);
            self.after(late, Event::MailTurn(self.nodes[n].at(n)));
        }
    }

    pub fn mail_turn(&mut self, n: usize) {
        self.update_registry(n);
        for (number, connection) in self.table(n).registry.connections.clone() {
            let is_over = match connection.end {
                None => false,
                Some(End::Now) => true,
                Some(End::Within(grace)) => self.may_end_gracefully(n, &connection, grace),
                Some(End::IfMisplaced) => self.is_displaced(n, number, &connection),
            };
            if is_over && self.has_closed(n, number, &connection) {
                self.close_connection(n, number, &connection);
            }
        }
        self.table(n).registry.is_woken = false;
        self.finish_kicks(n);
    }

    fn may_end_gracefully(
        &mut self,
        n: usize,
        connection: &Connection,
        grace: GracePeriod,
    ) -> bool {
        let registry = &mut self.table(n).registry;
        let now = registry.now.mono;
        if grace.is_nearly_over(now) {
            return grace.is_over(now) || !connection.is_busy(now);
        }
        if registry.activity(connection.hash()).is_acting {
            return false;
        }
        let mut asks = false;
        let inquiries = &mut registry.quiet.inquiries;
        let is_silent = inquiries.is_silent_elsewhere(connection.hash(), now, || asks = true);
        if asks {
            self.feed(n, Input::QuietInquiries);
        }
        is_silent
    }

    /// Checks the place of a connection. Unless its user lives there, the next turn checks it again.
    fn is_displaced(&mut self, n: usize, number: u64, connection: &Connection) -> bool {
        let Connection {
            user,
            identity,
            backend,
            ..
        } = *connection;
        let table = self.table(n);
        let now = table.registry.now.mono;
        let key = Process::key(&table.snapshot, identity.hash, identity.tag).expect("it is placed");
        let found = match table.peek(key) {
            Some(entry) => PlaceCheck::of_entry(entry, backend, &table.snapshot),
            None => PlaceCheck::of_claim(ThreadPlaces::new(self, n, user).claim(key, backend, now)),
        };
        let registry = &mut self.table(n).registry;
        if found == PlaceCheck::Here
            && let Some(settled) = registry.connections.get_mut(&number)
        {
            settled.end.take_if(|end| *end == End::IfMisplaced);
        }
        found == PlaceCheck::Elsewhere && !registry.quiet.is_marked(key.hash, now)
    }

    fn close_connection(&mut self, n: usize, number: u64, connection: &Connection) {
        say!(self, "[{n}] closes {connection:?}");
        let registry = &mut self.table(n).registry;
        registry.leave(number);
        let now = registry.now.mono;
        let stats = &mut self.stats.clients;
        stats.kicked_logins += u64::from(connection.is_login());
        stats.graceful_ends += u64::from(matches!(connection.end, Some(End::Within(_))));
        stats.displaced += u64::from(connection.end == Some(End::IfMisplaced));
        stats.cut_commands += u64::from(connection.is_busy(now));
        stats.cut_tasks += u64::from(connection.is_task);
        if let Some(session) = connection.session {
            self.sessions.remove(&session);
        }
    }
}
