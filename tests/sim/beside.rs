//! Lookups beside the machine. In a process the lookup cores go on while the ring's thread works: they see some
//! shards changed and others not yet. Here some come between two of the machine's looks into the table.

use std::cmp::Reverse;
use std::sync::Arc;

use homing_core::snapshot::Snapshot;
use homing_core::users::{Decision, Note, SHARDS};
use homing_core::{UserKey, Wall};

use crate::node::SimTable;
use crate::sessions::User;
use crate::world::World;

/// Most lookups during one input.
const MOST: u64 = 3;

/// A lookup to come.
#[derive(Clone, Copy, Debug)]
struct Planned {
    /// Behind this many looks of the machine.
    looks: usize,
    core: usize,
    number: usize,
    user: User,
}

/// What a lookup came to.
#[derive(Debug)]
pub struct Found {
    pub key: Option<UserKey>,
    pub note: Note,
    pub decision: Decision,
    /// The user was placed again.
    pub created: bool,
    /// The snapshot with which the core decided.
    pub snapshot: Arc<Snapshot>,
}

/// The lookups of an input.
#[derive(Debug, Default)]
pub struct Beside {
    /// The next one is the last.
    planned: Vec<Planned>,
    wall: Wall,
    looks: usize,
    /// Core, user, and what was found.
    done: Vec<(usize, usize, Found)>,
}

impl SimTable {
    /// The machine has looked into the table, or published a snapshot.
    pub fn looked(&mut self) {
        self.beside.looks += 1;
        while let Some(next) = self
            .beside
            .planned
            .pop_if(|next| next.looks <= self.beside.looks)
        {
            let found = self.login(next.core, next.user, self.beside.wall);
            self.beside.done.push((next.core, next.number, found));
        }
    }
}

impl World {
    /// Draws the lookups that come during an input.
    pub fn plan_lookups(&mut self, wall: Wall) -> Beside {
        let mut planned = Vec::new();
        let is_time = self.now >= self.next_beside && !self.is_ebbing();
        if is_time && self.beside.percent(self.options.beside) {
            for _ in 0..self.beside.between(1, MOST) {
                planned.push(self.plan_lookup());
            }
            planned.sort_by_key(|next| Reverse(next.looks));
        }
        Beside {
            planned,
            wall,
            ..Beside::default()
        }
    }

    fn plan_lookup(&mut self) -> Planned {
        // Most inputs look once or twice; some go through all shards.
        let most = self.beside.pick(&[2, 2, 20, SHARDS]);
        let number = self.beside.index(self.users.len());
        Planned {
            looks: self.beside.index(most) + 1,
            core: self.beside.index(self.options.cores),
            number,
            user: self.users[number],
        }
    }

    /// The cores go on with what they have found, before anything is done that the machine wants. Returns the
    /// users: their sessions are looked at afterwards, when those that it wants to end count no more.
    pub fn end_lookups(&mut self, n: usize) -> Vec<usize> {
        let mono = self.nodes[n].clocks(self.now).mono;
        let Some(process) = self.nodes[n].process.as_mut() else {
            return Vec::new();
        };
        let done = std::mem::take(&mut process.table.beside).done;
        if !done.is_empty() {
            // As many as there are others: a slow ring has only so much room for news.
            self.next_beside = self.now + self.beside.about(self.options.login_every);
        }
        for (core, user, found) in &done {
            self.login_beside(n, (*core, *user), found, mono);
        }
        done.into_iter().map(|(_, user, _)| user).collect()
    }
}
