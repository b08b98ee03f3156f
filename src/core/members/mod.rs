//! The proxies of a ring: who they are, in which order they stand, what this proxy remembers
//! of each (docs/protocol/ring.md, members).
//!
//! Values and decisions only; connections and timers are those of [`super::ring`].

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use thiserror::Error;

use super::Mono;
use homing_wire::dns_name::DnsName;
use homing_wire::ring::MemberId;

mod member;
mod names;
mod order;
mod sync;

pub use member::{Member, Rejection};
pub use order::Walk;
pub use sync::{OwnRound, OwnSync, SyncVerdict};

/// Most proxies of a ring, removed ones included. Every change travels round the whole ring, so
/// real ones have a handful; a peer that names new ones all day must not fill the memory.
pub const MAX_MEMBERS: usize = 1024;

const SECOND: u64 = Mono::SECOND;
/// How long a proxy that failed is not dialled, and one that sent garbage not accepted.
const BACK_OFF: u64 = 60 * SECOND;
/// A connection that was lost sooner counts as one that failed.
const SHORT_LIVED: u64 = 40 * SECOND;
/// How long a proxy that reaches nobody after its start keeps trying before it serves alone.
const GRACE: u64 = 20 * SECOND;

/// The sorted list of proxies, this one included.
#[derive(Clone, Debug)]
pub struct Members {
    /// The members in [`MemberId`]'s order, without duplicates.
    list: Vec<Member>,
    me: MemberId,
    /// When the process began to look for the others, or else when it first found none.
    first_alone: Option<Mono>,
    /// The seed for the jitter of new members.
    seed: u64,
    /// The names of named proxies, by the address-shaped part of the ids.
    names: BTreeMap<IpAddr, DnsName>,
}

/// The list would have more than [`MAX_MEMBERS`] proxies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("no room for another proxy: {MAX_MEMBERS} are known")]
pub struct TooManyMembers;

/// What the origin of a command says about it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Seen {
    /// A new command of a known proxy: carry it out, forward it with its origin.
    New,
    /// The command was here before.
    Duplicate,
    /// Nobody knows its issuer, or it was removed: carry it out, forward it as our own.
    NoOrigin,
}

/// Why the proxy that says ME is not taken as a neighbour.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum MeRefused {
    /// The peer says that it is this proxy.
    #[error("it announces our own address and port")]
    Ourselves,
    /// The peer's connection comes from another address.
    #[error("it announces another address than it connects from")]
    WrongSource,
    /// The peer is not in the list.
    #[error("it is not in the list of proxies")]
    Unlisted,
    /// The peer sent garbage less than a minute ago.
    #[error("it sent garbage less than a minute ago")]
    BackOff,
    /// The peer has the secret or a certificate of the CA, but for no name of the list.
    #[error(
        "the name that it proves is not in the list of proxies: `homing proxy add name:HOST` adds one"
    )]
    UnlistedName,
    /// The peer's certificate is that of another proxy.
    #[error("it announces another name than it proves")]
    OtherName,
    /// Two processes have its name, and it is not the one that its left has dialled.
    #[error("another process of its name is in the ring")]
    OtherProcess,
}

impl MeRefused {
    /// Whether the text of a QUIT says that the sender does not count us as a member. QUIT has no other field, so these
    /// four texts are part of the protocol (docs/protocol/ring.md).
    pub fn is_exclusion(text: &str) -> bool {
        let lasting = [
            MeRefused::Unlisted,
            MeRefused::UnlistedName,
            MeRefused::OtherName,
            MeRefused::OtherProcess,
        ];
        lasting.iter().any(|refusal| refusal.to_string() == text)
    }
}

/// What to do when no proxy could be dialled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unreachable {
    /// Try all of them again in a second; their failures are forgotten.
    TryAgain,
    /// This proxy is alone, and serves.
    Alone,
}

impl Members {
    /// This proxy, and those of the settings (with or without this one).
    ///
    /// # Errors
    /// [`TooManyMembers`].
    pub fn new(
        me: MemberId,
        others: impl IntoIterator<Item = MemberId>,
    ) -> Result<Members, TooManyMembers> {
        let mut members = Members {
            list: vec![Member::new(me)],
            me,
            first_alone: None,
            seed: 0,
            names: BTreeMap::new(),
        };
        for id in others {
            members.add(id)?;
        }
        Ok(members)
    }

    /// Makes attempts to reach others come at other times than those of other proxies; `seed` should
    /// be random.
    pub fn set_jitter(&mut self, seed: u64) {
        self.seed = seed;
        for at in 0..self.list.len() {
            self.list[at].set_jitter(spread(seed, at));
        }
    }

    /// This proxy.
    pub fn me(&self) -> MemberId {
        self.me
    }

    /// Our place among those that are not removed, from 0.
    pub fn rank(&self) -> usize {
        let before = self.list.iter().take_while(|member| member.id != self.me);
        before.filter(|member| !member.removed).count()
    }

    /// All members, in ring order.
    pub fn iter(&self) -> std::slice::Iter<'_, Member> {
        self.list.iter()
    }

    /// What is known of a proxy.
    pub fn get(&self, id: MemberId) -> Option<&Member> {
        self.position(id).ok().map(|at| &self.list[at])
    }

    /// What is known of a proxy, for changing it. Its identity stays.
    pub fn get_mut(&mut self, id: MemberId) -> Option<&mut Member> {
        self.position(id).ok().map(|at| &mut self.list[at])
    }

    /// Adds a proxy if it is not there. `true`: it was not.
    ///
    /// # Errors
    /// [`TooManyMembers`].
    pub fn add(&mut self, id: MemberId) -> Result<bool, TooManyMembers> {
        let Err(at) = self.position(id) else {
            return Ok(false);
        };
        if self.list.len() == MAX_MEMBERS {
            return Err(TooManyMembers);
        }
        let mut member = Member::new(id);
        member.set_jitter(spread(self.seed, self.list.len()));
        self.list.insert(at, member);
        self.check_invariants();
        Ok(true)
    }

    /// Marks a proxy as removed; it is kept until [`Members::purge`]. `true`: it was not marked.
    /// Never this proxy, whom the others simply leave.
    pub fn remove(&mut self, id: MemberId) -> bool {
        if id == self.me {
            return false;
        }
        self.get_mut(id)
            .is_some_and(|member| !std::mem::replace(&mut member.removed, true))
    }

    /// Forgets removed proxies: when the ring is synced, or 30 s after the removal.
    pub fn purge(&mut self) {
        self.list.retain(|member| !member.removed);
        self.check_invariants();
    }

    /// Where a proxy is dialled. One that is not in the list has its default locator.
    pub fn locator(&self, id: MemberId) -> SocketAddr {
        self.get(id)
            .map_or(id.default_locator(), |member| member.locator)
    }

    /// Gives a proxy another locator. Returns whether it is in the list.
    pub fn relocate(&mut self, id: MemberId, locator: SocketAddr) -> bool {
        let Some(member) = self.get_mut(id) else {
            return false;
        };
        member.locator = locator;
        true
    }

    /// Whether a connection from this address may come in: a proxy of the list is there.
    /// One of several at an address may be removed. A named proxy may come from anywhere.
    pub fn admits(&self, ip: IpAddr) -> bool {
        let is_there = |member: &Member| member.locator.ip() == ip && !member.removed;
        self.are_named() || self.list.iter().any(is_there)
    }

    /// Whether the proxy that says ME on a connection from `source` may stay.
    ///
    /// # Errors
    /// Why not. Nothing of the proxy may be changed then, in particular not its counters.
    pub fn check_me(&self, id: MemberId, source: IpAddr, now: Mono) -> Result<(), MeRefused> {
        if id == self.me {
            return Err(MeRefused::Ourselves);
        }
        if !self.are_named() && self.locator(id).ip() != source {
            return Err(MeRefused::WrongSource);
        }
        let member = self.get(id).ok_or(MeRefused::Unlisted)?;
        // In a ring of addresses a removed proxy is not let in by its address.
        if self.are_named() && member.removed {
            return Err(MeRefused::Unlisted);
        }
        if member.sent_garbage_lately(now) {
            return Err(MeRefused::BackOff);
        }
        Ok(())
    }

    /// Whether every other proxy has said that it is a Homing proxy.
    pub fn are_all_homing(&self) -> bool {
        let others = self.list.iter().filter(|member| member.id != self.me);
        others
            .filter(|member| !member.removed)
            .all(|member| member.met && member.homing)
    }

    /// A proxy has said VERSION: which program it is decides how soon it is dialled again, and what
    /// those are taken for that were not met yet.
    pub fn note_program(&mut self, id: MemberId, homing: bool) {
        if let Some(member) = self.get_mut(id) {
            member.met = true;
            member.homing = homing;
        }
        let all_homing = self.list.iter().all(|member| member.homing || !member.met);
        for member in self.list.iter_mut().filter(|member| !member.met) {
            member.homing = all_homing;
        }
    }

    /// A proxy has started again, as far as one can know: its counters begin at 0. To be called
    /// when it says ME to us, when we dial it, and when a DIRECTOR line names it. Nothing happens
    /// for this proxy, whose own counter is not to be touched by others.
    pub fn restarted(&mut self, id: MemberId) {
        if id == self.me {
            return;
        }
        if let Some(member) = self.get_mut(id) {
            member.restarted();
        }
    }

    /// The effects of earlier commands are gone, so their numbers are forgotten too.
    pub fn forget_commands(&mut self) {
        let me = self.me;
        for member in self.list.iter_mut().filter(|member| member.id != me) {
            member.forget_commands();
        }
    }

    /// Our clock has missed this many seconds, so the measured clocks of all others are further ahead.
    pub fn advance_clocks(&mut self, seconds: i64) {
        for member in &mut self.list {
            member.clock_lead = member.clock_lead.map(|lead| lead.saturating_add(seconds));
        }
    }

    /// The sequence number of our next command. Others drop a number that is not above the last, so
    /// after 4 billion commands they would no longer listen; see docs/protocol/ring.md, origins.
    pub fn next_seq(&mut self) -> u32 {
        let me = self.me;
        match self.get_mut(me) {
            Some(member) => {
                member.last_seq = member.last_seq.wrapping_add(1);
                member.last_seq
            }
            None => unreachable!("this proxy is in its own list"),
        }
    }

    /// Takes note of a command's origin and says whether it was here before. Our own commands are
    /// duplicates when they come back, except after a restart: then they count as new once, and our
    /// counter goes on from them.
    pub fn take_seq(&mut self, proxy: MemberId, seq: u32) -> Seen {
        match self.get_mut(proxy) {
            None => Seen::NoOrigin,
            Some(member) if member.removed => Seen::NoOrigin,
            Some(member) if seq <= member.last_seq => Seen::Duplicate,
            Some(member) => {
                member.take_next(seq);
                Seen::New
            }
        }
    }

    /// Whether a duplicate by its number is none: a later command has overtaken it, since it came the other way round a
    /// ring of which a proxy has just gone.
    pub fn take_overtaken(&mut self, proxy: MemberId, seq: u32) -> bool {
        let is_other = proxy != self.me;
        let member = self.get_mut(proxy).filter(|it| is_other && !it.removed);
        member.is_some_and(|member| member.take_overtaken(seq))
    }

    /// The process begins to look for the others. From now on it keeps trying for a while before it
    /// serves alone; once that time is over, a ring that is lost is not waited for.
    pub fn begin_grace(&mut self, now: Mono) {
        self.first_alone = Some(now);
    }

    /// The time of [`Members::begin_grace`], or else when no proxy was found for the first time.
    pub fn grace_began(&self) -> Option<Mono> {
        self.first_alone
    }

    /// No proxy of the list could be dialled, and there are others: keep trying for a while after
    /// the start of the process, then be alone. The grace is given once.
    pub fn unreachable(&mut self, now: Mono) -> Unreachable {
        if self.list.len() == 1 {
            return Unreachable::Alone;
        }
        let since = *self.first_alone.get_or_insert(now);
        if now.since(since) > GRACE {
            return Unreachable::Alone;
        }
        for member in &mut self.list {
            member.forgive();
        }
        Unreachable::TryAgain
    }

    /// Panics where the list contradicts itself. Debug builds only.
    pub fn check_invariants(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        assert!(self.list.is_sorted_by(|a, b| a.id < b.id), "sorted, unique");
        assert!(self.list.len() <= MAX_MEMBERS);
        assert!(self.get(self.me).is_some_and(|me| !me.removed));
    }

    fn position(&self, id: MemberId) -> Result<usize, usize> {
        self.list.binary_search_by(|member| member.id.cmp(&id))
    }
}

/// Another number for every member.
fn spread(seed: u64, at: usize) -> u64 {
    let mixed = (seed ^ at as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    mixed ^ (mixed >> 29)
}

#[cfg(test)]
mod tests;
