//! What goes wrong, and what operators command meanwhile.

use std::collections::BTreeSet;
use std::env;
use std::fmt;
use std::net::Ipv4Addr;
use std::thread::{self, sleep};
use std::time::Duration;

use crate::interop::chaos::clients::USERS;
use homing::wire::admin::Reply;

use nix::sys::signal::Signal;

use crate::interop::chaos::login::hash;
use crate::interop::chaos::network::PROXIES;
use crate::interop::chaos::tier::{BACKENDS, Backends, Proxies, ask, backend, backends};
use homing_kit::e2e::{PATIENCE, wait_until};

/// Numbers as if drawn by chance, the same for the same seed.
pub struct Dice(u64);

impl Dice {
    pub fn new(seed: u64) -> Dice {
        Dice(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1)
    }

    /// A random number from 0 to below `limit`.
    pub fn below(&mut self, limit: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 % limit as u64) as usize
    }

    pub fn seconds(&mut self, from: u64, to: u64) -> Duration {
        let millis = (to - from) * 1000;
        Duration::from_millis(from * 1000 + self.below(millis as usize) as u64)
    }
}

/// Has only one of these go wrong.
pub const ONLY: &str = "HOMING_CHAOS_ONLY";

const KINDS: [&str; 12] = [
    "dead backend",
    "orders",
    "killed",
    "slow",
    "moves",
    "other clock",
    "narrow",
    "kicks",
    "stopped",
    "half cut",
    "cut off",
    "unplugged",
];

pub struct Deeds {
    dice: Dice,
    /// Nothing but this goes wrong.
    only: Option<usize>,
    done: [u32; KINDS.len()],
    backends: Backends,
    /// Backends that were taken down or up at some time.
    touched: BTreeSet<Ipv4Addr>,
    /// The faults of this round that are still to come.
    round: Vec<usize>,
}

/// How a proxy is cut off.
#[derive(Clone, Copy)]
enum Cut {
    /// Packets are lost, and nobody says so.
    Silent,
    /// Only the packets that the proxy sends are lost, without an error.
    OneWay,
    /// The kernel says at once that there is no way.
    Cable,
}

impl fmt::Display for Deeds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (kind, count) in KINDS.iter().zip(self.done) {
            write!(f, "{kind} {count}, ")?;
        }
        f.write_str("all kept")
    }
}

impl Deeds {
    pub fn new(seed: u64) -> Deeds {
        Deeds {
            dice: Dice::new(seed),
            only: env::var(ONLY).ok().map(|only| {
                let kind = KINDS.iter().position(|kind| *kind == only);
                kind.unwrap_or_else(|| panic!("{ONLY} is one of {KINDS:?}"))
            }),
            done: Default::default(),
            backends: backends(),
            touched: BTreeSet::new(),
            round: Vec::new(),
        }
    }

    pub fn has_done_all(&self) -> bool {
        self.only.is_some() || self.done.iter().all(|count| *count > 0)
    }

    /// What the proxies must have in the end.
    pub fn backends(&self) -> &Backends {
        &self.backends
    }

    /// One thing goes wrong, and is mended.
    pub fn next(&mut self, tier: &mut Proxies) {
        if self.round.is_empty() {
            self.round = (0..KINDS.len()).rev().collect();
            // The first round is in the order of the list, which begins with what parts nobody.
            if self.has_done_all() {
                for at in (1..KINDS.len()).rev() {
                    self.round.swap(at, self.dice.below(at + 1));
                }
            }
        }
        let kind = self
            .only
            .unwrap_or_else(|| self.round.pop().expect("a round"));
        let victim = self.dice.below(PROXIES);
        println!("{} (director {victim})", KINDS[kind]);
        match KINDS[kind] {
            "dead backend" => self.die(tier, victim),
            "orders" => self.orders(tier, 6),
            "killed" => self.kill(tier, victim, 0),
            "other clock" => {
                let offset = if self.dice.below(2) == 0 { 40 } else { -40 };
                self.kill(tier, victim, offset);
            }
            "slow" => {
                let delay = Duration::from_millis(50 + self.dice.below(250) as u64);
                tier.network.change(victim, |way| way.delay = delay);
                self.orders(tier, 2);
                sleep(self.dice.seconds(2, 4));
                tier.network
                    .change(victim, |way| way.delay = Duration::ZERO);
            }
            "narrow" => {
                tier.network.change(victim, |way| way.rate = 60_000);
                self.orders(tier, 2);
                sleep(self.dice.seconds(2, 4));
                tier.network.change(victim, |way| way.rate = 0);
            }
            "moves" => self.moves(tier, victim),
            "kicks" => self.kick(tier, victim),
            "stopped" => {
                let time = self.dice.seconds(3, 10);
                tier.sessions.part(time);
                tier.signal(victim, Signal::SIGSTOP);
                sleep(time);
                tier.signal(victim, Signal::SIGCONT);
                tier.wait_synced(victim);
            }
            "cut off" => self.cut(tier, victim, Cut::Silent),
            "half cut" => self.cut(tier, victim, Cut::OneWay),
            "unplugged" => self.cut(tier, victim, Cut::Cable),
            other => panic!("{other}"),
        }
        tier.are_running();
        self.done[kind] += 1;
        sleep(self.dice.seconds(1, 2));
    }

    /// Weights, and backends down and up, at any proxy.
    fn orders(&mut self, tier: &Proxies, count: usize) {
        for _ in 0..count {
            let ip = backend(1 + self.dice.below(usize::from(BACKENDS)) as u8);
            let at = self.dice.below(PROXIES);
            let (weight, down) = self.backends[&ip];
            let few_down = self.backends.values().filter(|it| it.1).count() < 8;
            let (line, now) = match self.dice.below(3) {
                0 if down => (format!("HOST-UP\t{ip}"), (weight, false)),
                0 if few_down => (format!("HOST-DOWN\t{ip}"), (weight, true)),
                _ => {
                    let weight = 50 + self.dice.below(100) as u32;
                    (format!("HOST-UPDATE\t{ip}\t{weight}"), (weight, down))
                }
            };
            self.keep_ordering(tier, at, &line);
            if now.1 != down {
                self.touched.insert(ip);
            }
            self.backends.insert(ip, now);
        }
    }

    /// A backend dies: all proxies take it out of service, its users leave, and it comes back.
    fn die(&mut self, tier: &Proxies, at: usize) {
        let up = self.backends.iter().filter(|(_, it)| !it.1);
        let up: Vec<Ipv4Addr> = up.map(|(ip, _)| *ip).collect();
        let ip = up[self.dice.below(up.len())];
        // Whatever an operator has set stays: he gives it back.
        self.keep_ordering(tier, at, &format!("HOMING-HEALTH-RELEASE\t{ip}"));
        let wait = |what: &str, is_down: bool| {
            wait_until(&format!("{ip} {what}"), 2 * PATIENCE, || {
                (0..PROXIES).all(|at| tier.backends(at).get(&ip).is_some_and(|it| it.1 == is_down))
            });
        };
        tier.servers.die(ip.octets()[3], true);
        wait("is out of service", true);
        wait_until(&format!("{ip} has no sessions"), 2 * PATIENCE, || {
            tier.sessions.places().values().all(|place| *place != ip)
        });
        tier.servers.die(ip.octets()[3], false);
        wait("is in service again", false);
        self.touched.insert(ip);
    }

    /// Repeats a command until it is accepted.
    fn keep_ordering(&self, tier: &Proxies, at: usize, line: &str) {
        wait_until(&format!("{line} is taken"), 2 * PATIENCE, || {
            tier.order(at, line) == "OK"
        });
    }

    /// Killed, and started again.
    fn kill(&mut self, tier: &mut Proxies, victim: usize, offset: i64) {
        tier.kill(victim);
        sleep(self.dice.seconds(1, 5));
        tier.run(victim, offset);
        tier.wait_synced(victim);
    }

    /// Some users go elsewhere, and everybody knows it. While proxies may have parted users are put together first.
    fn moves(&mut self, tier: &Proxies, at: usize) {
        wait_until("the ring is whole", PATIENCE, || tier.sessions.is_whole());
        let up: Vec<_> = self.backends.iter().filter(|(_, it)| !it.1).collect();
        for _ in 0..5 {
            let user = format!("user{}", self.dice.below(USERS));
            let ip = *up[self.dice.below(up.len())].0;
            let line = format!("USER-MOVE\t{}\t{ip}", hash(&user));
            wait_until(&format!("{line} is taken"), PATIENCE, || {
                tier.order(at, &line) == "OK"
            });
            for at in 0..PROXIES {
                wait_until(
                    &format!("director {at} has {user} at {ip}"),
                    PATIENCE,
                    || tier.users(at).get(&hash(&user)) == Some(&ip),
                );
            }
            wait_until(
                &format!("{user} has left other backends than {ip}"),
                PATIENCE,
                || tier.sessions.of(&user).iter().all(|it| it.backend == ip),
            );
        }
    }

    /// Sessions end at all proxies' login processes.
    fn kick(&mut self, tier: &Proxies, at: usize) {
        for _ in 0..5 {
            let user = format!("user{}", self.dice.below(USERS));
            let before = tier.sessions.of(&user);
            let line = format!("USER-KICK\t{user}");
            self.keep_ordering(tier, at, &line);
            wait_until(&format!("{user} was kicked"), PATIENCE, || {
                let after = tier.sessions.of(&user);
                before
                    .iter()
                    .all(|old| after.iter().all(|new| new.number != old.number))
            });
        }
    }

    /// Cuts a proxy off from all others. Meanwhile it takes a backend down, of which the others know nothing: the
    /// same new users go to different backends on both sides, as soon as it serves alone.
    fn cut(&mut self, tier: &Proxies, victim: usize, cut: Cut) {
        let time = self.dice.seconds(7, 14);
        tier.sessions.part(time);
        let set = |is_cut: bool| match cut {
            Cut::Cable => tier.network.link(victim, !is_cut),
            Cut::Silent => tier.network.change(victim, |way| way.is_cut = is_cut),
            Cut::OneWay => (0..PROXIES).for_each(|other| {
                tier.network
                    .change_one(victim, other, |way| way.is_cut = is_cut);
            }),
        };
        set(true);
        // The last change of a backend's state counts, by the clock of the proxy that has made it.
        let mut untouched = (1..=BACKENDS).map(backend);
        let down = untouched.find(|ip| !self.touched.contains(ip));
        let order = down.map(|ip| {
            let socket = tier.admin(victim);
            let line = format!("HOST-DOWN\t{ip}");
            self.touched.insert(ip);
            self.backends.entry(ip).and_modify(|it| it.1 = true);
            let order = line.clone();
            let asking = thread::spawn(move || ask(&socket, &order).expect("an answer"));
            (line, asking)
        });
        sleep(time);
        set(false);
        (0..PROXIES).for_each(|at| tier.wait_synced(at));
        let Some((line, order)) = order else {
            return;
        };
        let said = order.join().expect("an order");
        let is_done = said == "OK" || said == Reply::SyncTimedOut.text();
        assert!(is_done, "{line} at director {victim}: {said}");
        // What one side has changed the other may undo when they meet: operators are told to look, and to repeat it.
        self.keep_ordering(tier, victim, &line);
    }
}
