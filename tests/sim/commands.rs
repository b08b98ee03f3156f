//! What operators do, one at a time and in storms.

use std::num::NonZeroU32;

use homing_core::UserHash;
use homing_core::ring::{Answer, Graceful, Input, Request, Ticket, TierCommand};
use homing_wire::identity::BackendId;

use crate::bugs::Bug;
use crate::faults::Cure;
use crate::node::{backend_ip, tag_name};
use crate::options::{MS, SECOND};
use crate::sessions::FORCED;
use crate::trace::say;
use crate::world::{At, Event, World};

/// As long as a move may take.
const CROSSED: u64 = 32 * SECOND;
/// As long as a request may take: it waits for a synced ring twice, and the driver is a little late.
const ANSWERED: u64 = 61 * SECOND;

/// A request that was not answered yet.
#[derive(Clone, Copy, Debug)]
pub struct PendingCommand {
    pub at: At,
    pub since: u64,
    /// The proxy that the command adds to the ring.
    adds: Option<usize>,
    /// The weight that it gives to a backend.
    weighs: Option<(BackendId, u32)>,
    /// The backend that it sets down, or up.
    downs: Option<(BackendId, bool)>,
    /// Whether the command moves all users, perhaps one after the other.
    many: bool,
    /// Whether the request is a flush, of one backend or of all.
    pub is_flush: bool,
}

/// A move that was ordered while its backend's users were being forgotten ends with them where it came
/// first. Where it came last it waits in vain, as long as a move may take: until then a proxy keeps
/// the user where the move sent it, and the others where they have placed it since. The same happens
/// where two moves of one user met without their stamps.
const HUNG: u64 = CROSSED + FORCED;

impl World {
    pub fn order(&mut self) {
        if self.is_healing() {
            return;
        }
        let storm = if self.rng.percent(10) { 10 } else { 1 };
        for _ in 0..self.rng.between(1, storm) {
            let command = self.draw_command();
            let n = self.rng.index(self.options.proxies);
            self.give_command(n, command);
        }
        if self.options.bulk_commands && self.more.percent(20) {
            self.give_bulk_command();
        }
        if self.options.has_clients && self.claims.percent(30) {
            self.give_graceful_command();
        }
        self.check_requests();
        let next = self.rng.about(self.options.command_every) + MS;
        self.after(next, Event::Command);
    }

    /// Gives a proxy a command. `true`: it was carried out.
    pub fn give_command(&mut self, n: usize, command: TierCommand) -> bool {
        // It is answered when the old backend has closed the connections.
        if self.options.fencing && matches!(command, TierCommand::Move(..)) {
            self.command_given_at = self.now;
        }
        let is_paused = self.nodes[n].paused_until > self.now;
        let Some(process) = self.nodes[n].process.as_mut().filter(|_| !is_paused) else {
            return false;
        };
        let synced = process.ring.standing().synced;
        // What an operator answers for is not given to a ring that is not whole, nor may it come as a
        // surprise by having waited for that: S1 is excused from then on.
        let forces = matches!(
            command,
            TierCommand::Remove(_)
                | TierCommand::ForgetUsers(_)
                | TierCommand::Move(..)
                | TierCommand::RemoveProxy(_)
        );
        let at = self.nodes[n].at(n);
        let waits = !synced || self.asked.values().any(|asked| asked.at == at);
        if forces && waits {
            return false;
        }
        let ticket = self.next_ticket();
        let asked = PendingCommand {
            at: self.nodes[n].at(n),
            since: self.now,
            adds: match command {
                TierCommand::AddProxy(id) => self.nodes.iter().position(|node| node.id == id),
                _ => None,
            },
            weighs: match command {
                TierCommand::SetBackend {
                    backend,
                    weight: Some(weight),
                    ..
                } => Some((backend, weight)),
                _ => None,
            },
            downs: match command {
                TierCommand::Down(backend) => Some((backend, true)),
                TierCommand::Up(backend) => Some((backend, false)),
                _ => None,
            },
            // It waits behind others.
            many: command.is_kick() && self.options.late_kicks > 0,
            is_flush: false,
        };
        self.asked.insert(ticket, asked);
        say!(self, "[{n}] {ticket:?} order {command:?}");
        let request = match command.is_kick() && ticket.0.is_multiple_of(2) {
            true => Request::KickNoWait(command.clone()),
            false => Request::Command(command.clone()),
        };
        self.feed(n, Input::Request(ticket, &request));
        if let (Some(Bug::HalfMovesUser), &TierCommand::Move(user, to)) = (self.bug, &command) {
            self.move_in_half(n, user, to);
        }
        let done = synced && self.refused != Some(ticket);
        if done {
            self.note_force(&command);
        }
        done
    }

    /// Runs until a proxy has announced a user's move, and no other one has read that.
    pub fn await_announcement(&mut self, n: usize, user: usize, to: BackendId) {
        let end = self.now + 40 * SECOND;
        while self.known_at(n, user).is_none_or(|known| known.0 != to) {
            assert!(self.now < end, "[{n}] does not move user {user}");
            self.run_until(self.now + self.options.latency.0 / 2);
        }
    }

    pub fn next_ticket(&mut self) -> Ticket {
        self.next_ticket += 1;
        Ticket(self.next_ticket - 1)
    }

    /// A graceful kick of a user, or a graceful flush.
    fn give_graceful_command(&mut self) {
        let n = self.claims.index(self.options.proxies);
        let hash = self.claims.pick(&self.users).hash;
        let request = match self.claims.percent(50) {
            true => Request::Command(TierCommand::KickUser(format!("user{hash}").into_bytes())),
            false => Request::ResetUsers {
                backend: None,
                max: None,
            },
        };
        let graceful = Graceful {
            rate: None,
            request: Box::new(request),
            user: UserHash(hash),
            seconds: self.claims.pick(&[2, 8, 30]),
        };
        self.ask(n, &Request::Graceful(graceful));
    }

    /// A drain, the end of one, or a bulk reset of one backend or of all.
    fn give_bulk_command(&mut self) {
        let n = self.more.index(self.options.proxies);
        let tag = self.more.index(self.options.tags);
        let backend = backend_ip(self.more.index(self.options.backends) + 100 * tag);
        let rate = NonZeroU32::new(self.more.pick(&[1, 5, 100])).unwrap_or(NonZeroU32::MIN);
        let request = match self.more.below(4) {
            0 | 1 => Request::Command(TierCommand::Drain(backend, rate.into())),
            2 => Request::Command(TierCommand::CancelDrain(backend)),
            _ => Request::ResetUsers {
                backend: self.more.percent(50).then_some(backend),
                max: self.more.percent(50).then_some(1),
            },
        };
        if let Request::Command(command) = request {
            self.give_command(n, command);
            return;
        }
        self.ask(n, &request);
    }

    /// Whatever it is that an operator asks for, whether or not the ring is synced.
    pub fn ask(&mut self, n: usize, request: &Request) {
        if self.nodes[n].paused_until > self.now || self.nodes[n].process.is_none() {
            return;
        }
        let ticket = self.next_ticket();
        self.ask_with(n, ticket, request);
    }

    /// Asks a proxy that runs. The ticket tells whether health asks, or an operator.
    pub fn ask_with(&mut self, n: usize, ticket: Ticket, request: &Request) {
        if let Request::Command(TierCommand::Drain(backend, _)) = request {
            self.farm.drains.insert(*backend);
        }
        let asked = PendingCommand {
            at: self.nodes[n].at(n),
            since: self.now,
            adds: None,
            weighs: None,
            downs: None,
            many: true,
            is_flush: is_flush(request),
        };
        self.asked.insert(ticket, asked);
        say!(self, "[{n}] {ticket:?} {request:?}");
        self.feed(n, Input::Request(ticket, request));
    }

    /// Each request is answered once.
    pub fn replied(&mut self, n: usize, ticket: Ticket, answer: &Answer) {
        say!(self, "[{n}] {ticket:?}: {answer:?}");
        if ticket == Ticket::UNAWAITED {
            return;
        }
        let at = self.nodes[n].at(n);
        let asked = self.asked.remove(&ticket);
        match asked {
            Some(asked) if asked.at == at => {}
            other => {
                let text = format!("[{n}] {ticket:?} of {other:?} is answered {answer:?}");
                self.fail("S4 requests", text);
            }
        }
        if asked.is_some_and(|asked| asked.is_flush)
            && let Some(process) = self.nodes[n].process.as_mut()
        {
            // The turns that the flush was allowed do not count against what follows.
            process.ticks = 0;
        }
        let weighs = asked.and_then(|asked| asked.weighs);
        let downs = asked.and_then(|asked| asked.downs);
        self.last_answer = Some(answer.clone());
        if let Some((_, watched)) = self.watched.as_mut().filter(|it| it.0 == ticket) {
            *watched = Some(answer.clone());
        }
        match answer {
            Answer::Unconfirmed(_) | Answer::MoveRates(_) => {}
            Answer::Done => {
                self.stats.orders += 1;
                self.weights.extend(weighs);
                self.downs.extend(downs);
            }
            Answer::Failed(_) => {
                if let Some((backend, _)) = weighs {
                    self.weights.remove(&backend);
                }
                if let Some((backend, _)) = downs {
                    self.downs.remove(&backend);
                }
                self.refused = Some(ticket);
                if let Some(added) = asked.and_then(|asked| asked.adds) {
                    self.after(SECOND, Event::Cure(Cure::AddAt(n, added)));
                }
            }
        }
    }

    /// Nobody waits for ever.
    pub fn check_requests(&mut self) {
        let nodes = &self.nodes;
        self.asked.retain(|_, asked| {
            let node = &nodes[asked.at.node];
            node.boot == asked.at.boot && node.process.is_some()
        });
        let late = self.asked.iter().find(|(_, asked)| {
            let resumed = nodes[asked.at.node].paused_until;
            let most = if asked.many {
                // Behind others that wait for a synced ring.
                self.users.len() as u64 * CROSSED + 10 * ANSWERED
            } else {
                ANSWERED
            };
            self.now > asked.since.max(resumed) + most
        });
        if let Some((ticket, asked)) = late {
            let text = format!("{ticket:?} is not answered: {asked:?}");
            self.fail("L2 requests", text);
        }
    }

    /// Removing or flushing a backend forgets users whose sessions live on; so does, for one user, a
    /// move to a backend that is removed before the move has reached all.
    fn note_force(&mut self, command: &TierCommand) {
        let lately = |when: &u64| self.now < when + FORCED;
        match command {
            TierCommand::Remove(backend) | TierCommand::ForgetUsers(backend) => {
                let lost = self
                    .moved
                    .iter()
                    .filter(|(_, (to, when))| to == backend && lately(when));
                let lost: Vec<u32> = lost.map(|(hash, _)| *hash).collect();
                self.forced.insert(*backend, self.now);
                for hash in lost {
                    self.excuse(hash, HUNG);
                }
            }
            TierCommand::Move(hash, backend) => {
                let crossed = self.has_unstamped_moves()
                    && self
                        .moved
                        .get(&hash.0)
                        .is_some_and(|(to, when)| to != backend && self.now < when + CROSSED);
                if crossed || self.forced.get(backend).is_some_and(lately) {
                    self.excuse(hash.0, HUNG);
                }
                self.moved.insert(hash.0, (*backend, self.now));
            }
            _ => {}
        }
    }

    /// Whether Dovecot passes moves on without their stamps. No rule then says which of two that cross wins.
    fn has_unstamped_moves(&self) -> bool {
        self.options.old.is_some()
    }

    /// A USER-MOVE is written. If it is behind a later one, the two have crossed, as a command and a drain may.
    pub fn note_move_line(&mut self, line: &[u8]) {
        let Some((hash, to, stamp)) = stamped_move(line).filter(|_| self.has_unstamped_moves())
        else {
            return;
        };
        let latest = self.latest_moves.entry(hash).or_insert((stamp, to));
        let has_crossed = stamp <= latest.0 && to != latest.1;
        *latest = (stamp, to).max(*latest);
        if has_crossed {
            self.excuse(hash, HUNG);
        }
    }

    fn excuse(&mut self, hash: u32, time: u64) {
        let until = self.forced_users.entry(hash).or_default();
        *until = (*until).max(self.now + time);
    }

    fn draw_command(&mut self) -> TierCommand {
        let tag = self.rng.index(self.options.tags);
        // One more than there are at the beginning.
        let number = self.rng.index(self.options.backends + 1);
        let backend = backend_ip(number + 100 * tag);
        let user = self.rng.index(self.users.len());
        let hash = self.users[user].hash;
        match self
            .rng
            .below(if self.options.forced_commands { 13 } else { 11 })
        {
            0..=2 => TierCommand::SetBackend {
                backend,
                tag: Some(tag_name(tag).as_bytes().to_vec()),
                weight: Some(self.rng.pick(&[0, 1, 10, 30])),
            },
            3 | 4 => TierCommand::Up(backend),
            5 => TierCommand::Down(backend),
            6..=8 => TierCommand::Move(UserHash(hash), backend),
            9 => TierCommand::KickUser(format!("user{hash}").into_bytes()),
            10 => TierCommand::KickHash(UserHash(hash), backend),
            11 => TierCommand::Remove(backend),
            _ => TierCommand::ForgetUsers(backend),
        }
    }

    /// Commands in a ring that is whole again: they must be taken, and reach all.
    pub fn prepare_orders(&mut self) {
        self.command_given_at = self.now;
        self.weights.clear();
        self.downs.clear();
        for tag in 0..self.options.tags {
            for number in 0..=self.options.backends {
                let backend = backend_ip(number + 100 * tag);
                let set = |weight| TierCommand::SetBackend {
                    backend,
                    tag: Some(tag_name(tag).as_bytes().to_vec()),
                    weight: Some(weight),
                };
                let weight = self.rng.pick(&[10, 20]);
                // Of changes that cross the lower weight wins; these do not.
                self.to_command.push_back(set(weight));
                if number == 0 {
                    self.to_command.extend([set(weight + 3), set(weight + 6)]);
                }
                // One that the settings of a proxy that starts again have as up.
                let is_down = number > 0 && number + 1 == self.options.backends;
                self.to_command
                    .push_back(match is_down && self.beside.percent(50) {
                        true => TierCommand::Down(backend),
                        false => TierCommand::Up(backend),
                    });
            }
        }
    }

    /// The next of them, if the ring is synced by now and nobody waits for an answer; and at once all
    /// further weights of its backend.
    pub fn give_next_command(&mut self) {
        let weighed = |command: Option<&TierCommand>| match command {
            Some(TierCommand::SetBackend { backend, .. }) => Some(*backend),
            _ => None,
        };
        let n = self.rng.index(self.options.proxies);
        let process = self.nodes[n].process.as_ref();
        let synced = process.is_some_and(|process| process.ring.standing().synced);
        if let Some(command) = self.to_command.front().filter(|_| synced).cloned()
            && self.asked.is_empty()
            && self.give_command(n, command)
        {
            self.command_given_at = self.now;
            let given = weighed(self.to_command.pop_front().as_ref());
            while given.is_some() && weighed(self.to_command.front()) == given {
                let next = self.to_command.pop_front();
                next.map(|next| self.give_command(n, next));
            }
        }
    }

    pub fn move_somebody(&mut self) {
        let user = self.users[self.rng.index(self.users.len())];
        let number = self.rng.index(self.options.backends);
        let n = self.rng.index(self.options.proxies);
        let to: BackendId = backend_ip(number + 100 * user.tag);
        self.give_command(n, TierCommand::Move(UserHash(user.hash), to));
    }

    /// The first backend of a tag is emptied where others can take its users.
    pub fn drain_something(&mut self) {
        if !self.options.bulk_commands || self.options.backends < 2 {
            return;
        }
        let n = self.more.index(self.options.proxies);
        let tag = self.more.index(self.options.tags);
        let backend = backend_ip(100 * tag);
        let rate = NonZeroU32::new(self.more.pick(&[5, 100])).unwrap_or(NonZeroU32::MIN);
        self.drained = Some(backend);
        // It takes the weight away.
        self.weights.remove(&backend);
        self.give_command(n, TierCommand::Drain(backend, rate.into()));
    }
}

fn is_flush(request: &Request) -> bool {
    match request {
        Request::Graceful(graceful) => is_flush(&graceful.request),
        request => matches!(request, Request::ResetUsers { .. }),
    }
}

/// The user, the backend and the stamp of a USER-MOVE. `None`: it has no stamp.
fn stamped_move(line: &[u8]) -> Option<(u32, BackendId, u64)> {
    let mut fields = str::from_utf8(line).ok()?.split('\t').skip(4);
    let hash = fields.next()?.parse().ok()?;
    let to = BackendId::new(fields.next()?.parse().ok()?);
    Some((hash, to, fields.next()?.parse().ok()?))
}
