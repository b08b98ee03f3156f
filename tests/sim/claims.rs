//! Logins through Homing's own proxy, with the decisions that `src/proxy/placement/mod.rs` takes from `core` too. The proxy
//! chooses a backend and writes nothing. When that has accepted the password, the user is claimed for it, or the login
//! is repeated where the user lives.

use homing_core::users::{Decision, Home, Verdict, shard_of};
use homing_core::{DelayReason, Mono};
use homing_wire::identity::BackendId;

use crate::cores::LOOKUP_TIMEOUT;
use crate::node::Process;
use crate::options::{MS, SECOND};
use crate::trace::say;
use crate::world::{Event, World};

/// Longest that a backend takes to accept a password.
const PASSWORD: u64 = 2 * SECOND;
/// How soon placement is asked again that could not decide.
const AGAIN: u64 = 50 * MS;
/// Most backends that a reader's login is sent to.
const MOST_TRIES: u8 = 5;

/// A login whose password is right.
#[derive(Clone, Copy, Debug)]
pub struct Claim {
    user: usize,
    /// It accepts the password. `None`: none has it, since nobody knows yet where the user lives.
    backend: Option<BackendId>,
    tries: u8,
    since: Mono,
    until: u64,
}

impl World {
    /// A reader sends a password to the proxy beside a proxy.
    pub fn peek(&mut self, n: usize, user: usize) {
        self.stats.logins += 1;
        let claim = Claim {
            user,
            backend: None,
            tries: 1,
            since: self.nodes[n].clocks(self.now).mono,
            until: self.now + LOOKUP_TIMEOUT,
        };
        self.find_home(n, claim);
    }

    fn find_home(&mut self, n: usize, claim: Claim) {
        let wall = self.nodes[n].clocks(self.now).wall;
        let who = self.users[claim.user];
        let Some(process) = self.nodes[n].process.as_ref() else {
            return;
        };
        let (table, snapshot) = (&process.table, &process.table.snapshot);
        let key = Process::key(snapshot, who.hash, who.tag);
        let home = key.map_or(Home::Nowhere, |key| {
            let known = table.shards[shard_of(key.hash)].peek(key, wall, snapshot);
            Home::of(known, key, snapshot)
        });
        match home {
            Home::At(backend) => self.ask_for_password(n, backend, claim),
            Home::Wait(reason) => {
                let backend = None;
                self.ask_again(n, reason, Claim { backend, ..claim });
            }
            // The reader is told so.
            Home::Nowhere => {}
        }
    }

    fn ask_for_password(&mut self, n: usize, backend: BackendId, claim: Claim) {
        let at = self.nodes[n].at(n);
        let late = self.claims.below(PASSWORD);
        let backend = Some(backend);
        self.after(late, Event::Claim(at, Claim { backend, ..claim }));
    }

    fn ask_again(&mut self, n: usize, reason: DelayReason, claim: Claim) {
        if self.now > claim.until {
            self.stats.timed_out += 1;
            return self.timed_out(n, claim.user, reason, claim.since);
        }
        let at = self.nodes[n].at(n);
        // With fencing logins wait for half a minute, and asking so often would be most of the work.
        let again = if self.options.fencing {
            10 * AGAIN
        } else {
            AGAIN
        };
        self.after(again, Event::Claim(at, claim));
    }

    /// The backend has accepted the password, or it is time to ask again.
    pub fn claim(&mut self, n: usize, claim: Claim) {
        if self.options.fencing && !self.may_relay(n) {
            self.stats.refused += 1;
            return;
        }
        let Some(backend) = claim.backend else {
            return self.find_home(n, claim);
        };
        let user = claim.user;
        let core = self.claims.index(self.options.cores);
        let found = self.decide(n, core, user);
        self.check_placed(n, user, &found);
        if let Decision::Go(slot) = found.decision
            && found.snapshot.backend(slot).is_none()
        {
            let text = format!("[{n}] user {user} claimed for {slot:?}, which is nobody's");
            return self.fail("S6", text);
        }
        match Verdict::of(found.decision, backend, &found.snapshot) {
            Verdict::Granted => {
                self.stats.answered += 1;
                self.stats.claims += 1;
                self.open_session(n, user, backend);
                self.check_spread(user);
            }
            Verdict::Elsewhere(home) => {
                say!(self, "[{n}] user {user} lives on {home}, not {backend}");
                self.stats.repeated += 1;
                if claim.tries < MOST_TRIES {
                    let tries = claim.tries + 1;
                    self.ask_for_password(n, home, Claim { tries, ..claim });
                }
            }
            Verdict::Moving => self.find_home(n, claim),
            Verdict::Later(reason) => self.ask_again(n, reason, claim),
            Verdict::Refused => self.stats.refused += 1,
        }
    }
}

/// Claims are granted in many rings, and some come too late: else nothing would be tried here.
#[test]
fn claims_are_granted_and_repeated() {
    let all: Vec<_> = (0..24).map(|seed| crate::run(seed, None, false)).collect();
    let failed = all.iter().find_map(|it| it.violation.clone());
    assert_eq!(failed, None);
    let sum = |of: fn(&crate::Stats) -> u64| all.iter().map(|it| of(&it.stats)).sum::<u64>();
    let (granted, repeated) = (sum(|it| it.claims), sum(|it| it.repeated));
    assert!(
        granted > 1000 && repeated > 10,
        "{granted} granted, {repeated} repeated"
    );
}
