//! One fault after the other, with an operator's commands during each.

use std::env;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, sleep};
use std::time::Duration;

use rustls::{ClientConfig, ClientConnection, RootCertStore};

use super::client::Client;
use super::crowd::{Crowd, USERS, user};
use super::rig::{BACKENDS, PROXIES, Rig, Spec, imap, imaps, next_backend, others};
use crate::interop::chaos::faults::{Dice, ONLY};
use crate::interop::chaos::network::address;
use crate::interop::chaos::{SECONDS, SEED, number};
use homing_kit::e2e::{PATIENCE, now, wait_until};

/// How soon all users are on one backend again when a partition has healed.
const REUNITED: Duration = Duration::from_secs(25);
/// TLS handshakes that a storm has under way.
const STORM: usize = 300;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    BlackHole,
    Upgrade,
    Storm,
    Kill,
    OneLink,
    Pause,
    /// A proxy is cut off from the other proxies.
    CutOff,
    /// From the other proxies and the backends, so that its kernel retransmits afterwards.
    Isolated,
}

/// The first round has them in this order, without the last one.
const FAULTS: [Fault; 8] = [
    Fault::BlackHole,
    Fault::Upgrade,
    Fault::Storm,
    Fault::Kill,
    Fault::OneLink,
    Fault::Pause,
    Fault::CutOff,
    Fault::Isolated,
];

struct Chaos<'a> {
    rig: &'a Rig,
    crowd: Crowd,
    dice: Dice,
    /// The backend that was flushed last, and is down.
    flushed: usize,
}

#[test]
fn with_fencing_no_command_reaches_an_old_backend() {
    run(Spec::FENCED);
}

#[test]
fn without_fencing_only_a_partition_lets_a_command_reach_an_old_backend() {
    run(Spec::RING);
}

fn run(spec: Spec) {
    let (seconds, seed) = (number(SECONDS, 60), number(SEED, 1));
    let name = if spec.is_fenced {
        "fencing"
    } else {
        "no fencing"
    };
    println!("{name}: {SECONDS}={seconds} {SEED}={seed}");
    let only = env::var(ONLY).ok().map(|only| {
        let fault = FAULTS.into_iter().find(|it| format!("{it:?}") == only);
        fault.unwrap_or_else(|| panic!("{ONLY} is one of {FAULTS:?}"))
    });
    let rig = Rig::start(spec);
    let mut chaos = Chaos {
        rig: &rig,
        crowd: Crowd::start(&PROXIES, seed),
        dice: Dice::new(seed),
        flushed: BACKENDS[0],
    };
    let (begun, first_round) = (now(), FAULTS.len() - 1);
    for step in (0..).take_while(|step| *step < first_round || begun.elapsed().as_secs() < seconds)
    {
        let drawn = chaos.dice.below(FAULTS.len());
        let fault = only.unwrap_or(FAULTS[if step < first_round { step } else { drawn }]);
        let victim = chaos.dice.below(PROXIES.len());
        println!(
            "{name}: {:.0?}: {fault:?} at proxy {victim}",
            begun.elapsed()
        );
        let moves = rig.judge.moves();
        chaos.endure(fault, victim, step >= first_round);
        let excused = chaos.recover(fault);
        println!(
            "{name}: {} moves, {excused} late commands",
            rig.judge.moves() - moves
        );
    }
    let (sessions, commands) = rig.judge.totals();
    println!("{name}: {sessions} sessions, {commands} commands");
    assert!(
        rig.judge.moves() >= USERS,
        "only {} moves",
        rig.judge.moves()
    );
}

impl Chaos<'_> {
    /// A fault lasts until the moved users work on their new backends. If `may_vary`, it may also end at any moment
    /// before that, and commands may go to the victim.
    fn endure(&mut self, fault: Fault, victim: usize, may_vary: bool) {
        let (rig, healthy) = (self.rig, others(victim));
        let (up, old) = (self.flushed, next_backend(self.flushed));
        self.flushed = old;
        let takes_commands = may_vary && !matches!(fault, Fault::Kill | Fault::Pause);
        let at = match takes_commands {
            true => self.dice.below(PROXIES.len()),
            false => healthy[self.dice.below(healthy.len())],
        };
        let commands = [
            format!("up {}", address(up)),
            format!("down {}", address(old)),
            format!("move {} {}", user(self.dice.below(USERS)), address(up)),
            format!("flush {}", address(old)),
            format!("kick {}", user(self.dice.below(USERS))),
        ];
        // With fencing a proxy that does not answer is awaited for half a minute. Other tests wait for that.
        let is_long = rig.spec.is_fenced && matches!(fault, Fault::Kill | Fault::Pause);
        let is_short = if may_vary {
            self.dice.below(2) == 0
        } else {
            is_long
        };
        let (delay, time) = (self.dice.seconds(0, 2), self.dice.seconds(1, 12));
        let crowd = &self.crowd;
        thread::scope(|scope| {
            let meanwhile = || {
                let operator = scope.spawn(|| {
                    sleep(delay);
                    for command in &commands {
                        let said = rig.try_overruling(at, command);
                        if !said.is_ok {
                            println!("{command} at proxy {at}: {}", said.stderr.trim_end());
                        }
                    }
                });
                if is_short {
                    return sleep(time);
                }
                // At a fenced proxy a flush waits for the end of the fault.
                let end = now() + PATIENCE;
                while !operator.is_finished() && now() < end {
                    sleep(Duration::from_millis(20));
                }
                crowd.wait_served(&healthy);
            };
            inflict(rig, fault, (victim, old), meanwhile);
        });
    }

    /// Waits until the tier is whole and serves everybody. Returns the number of late commands that a partition excuses.
    fn recover(&mut self, fault: Fault) -> usize {
        let rig = self.rig;
        let (healed, mut excused) = (now(), 0);
        if !rig.spec.is_fenced && matches!(fault, Fault::CutOff | Fault::Isolated) {
            rig.within("the end of a partition", REUNITED, || {
                rig.wait_synced(&PROXIES);
                wait_until("each user has one backend", PATIENCE, || {
                    !rig.judge.is_anybody_split()
                });
            });
            excused = rig.judge.excuse();
            println!(
                "each user has one backend {:.1?} after the healing",
                healed.elapsed()
            );
        }
        rig.judge.assert_nothing_late();
        rig.wait_synced(&PROXIES);
        // A command may have failed. The next fault needs two backends that are up.
        let up = format!("up {}", address(next_backend(next_backend(self.flushed))));
        wait_until(&up, PATIENCE, || rig.try_command(0, &up).is_ok);
        self.crowd.wait_served(&PROXIES);
        rig.assert_running();
        for proxy in PROXIES {
            let log = rig.log(proxy);
            let found = log.lines().find(|it| it.contains("Found by the sweep"));
            assert_eq!(found, None, "proxy {proxy}: a move came without a kick");
        }
        rig.judge.assert_nothing_late();
        excused
    }
}

/// Begins a fault, does something, and ends the fault.
fn inflict(rig: &Rig, fault: Fault, (victim, backend): (usize, usize), meanwhile: impl FnOnce()) {
    let proxies = others(victim);
    let cut_from = match fault {
        Fault::BlackHole => vec![backend],
        Fault::OneLink => vec![proxies[backend % 2]],
        Fault::CutOff => proxies,
        Fault::Isolated => [&proxies[..], &BACKENDS].concat(),
        Fault::Upgrade => return rig.upgrade(victim, meanwhile),
        Fault::Storm => return storm(victim, meanwhile),
        Fault::Kill => {
            rig.kill(victim);
            meanwhile();
            rig.run(victim);
            return;
        }
        Fault::Pause => {
            rig.pause(victim);
            meanwhile();
            return rig.resume(victim);
        }
    };
    rig.cut(victim, &cut_from);
    meanwhile();
    rig.heal();
}

/// Keeps a proxy busy with TLS handshakes, and with short sessions of the users that are being moved.
fn storm(proxy: usize, meanwhile: impl FnOnce()) {
    let is_over = Arc::new(AtomicBool::new(false));
    let repeat = |work: Box<dyn Fn(usize) + Send>| {
        let is_over = Arc::clone(&is_over);
        thread::spawn(move || {
            (0..)
                .take_while(|_| !is_over.load(Ordering::SeqCst))
                .for_each(work)
        })
    };
    let hello = client_hello();
    let handshakes = repeat(Box::new(move |_| {
        let begin = |_| {
            let mut stream = TcpStream::connect_timeout(&imaps(proxy), PATIENCE).ok()?;
            stream.set_read_timeout(Some(PATIENCE)).ok()?;
            stream.write_all(&hello).ok().map(|()| stream)
        };
        let streams: Vec<TcpStream> = (0..STORM).filter_map(begin).collect();
        let answered = streams
            .iter()
            .filter(|it| (&**it).read(&mut [0]).is_ok_and(|n| n == 1));
        assert!(answered.count() > 0, "the storm does not reach the proxy");
    }));
    let logins = repeat(Box::new(move |round| {
        let _ = Client::connect(imap(proxy)).and_then(|mut client| {
            client.log_in(&user(round % USERS))?;
            client.ask("NOOP")
        });
    }));
    meanwhile();
    is_over.store(true, Ordering::SeqCst);
    for thread in [handshakes, logins] {
        thread.join().expect("a storm");
    }
}

fn client_hello() -> Vec<u8> {
    let config = ClientConfig::builder_with_provider(homing::tls::key_exchange::all_groups());
    let config = config.with_safe_default_protocol_versions().expect("TLS");
    let config = config.with_root_certificates(RootCertStore::empty());
    let name = "localhost".try_into().expect("a name");
    let connection = ClientConnection::new(Arc::new(config.with_no_client_auth()), name);
    let mut hello = Vec::new();
    connection
        .expect("TLS")
        .write_tls(&mut hello)
        .expect("a hello");
    hello
}
