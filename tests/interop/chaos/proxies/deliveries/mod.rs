//! Real Postfixes deliver numbered mails through two proxies to real Dovecots, while the tier is maintained and breaks.
//!
//! Each event meets a delivery that a backend has stored and not yet answered. Only a kill may make it come twice.
//! The proxies reuse their connections to the backends, and each mail must still name its own client there.
//!
//! | module | what it has |
//! |---|---|
//! | `rig` | the programs, and the operator's commands |
//! | `taps` | what reaches the backends, for the judge |
//! | `mails` | the mails, their sender, and their copies on disk |

mod mails;
mod rig;
mod taps;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::thread::{self, JoinHandle, sleep};
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;

use super::client::Client;
use homing_kit::e2e::{BACKENDS, PATIENCE, now, wait_until};
use homing_kit::standalone::line::Line;
use mails::{Sender, Stored, USERS};
use rig::{MailPath, mta_address};
use taps::Attempt;

/// At least this many mails are sent. Every event happens once, however few they are.
const MAILS: &str = "HOMING_MAILS";
/// Deliveries that pass while an event lasts.
const MEANWHILE: usize = 30;
/// Senders at a time, half of them at each MTA.
const SENDERS: usize = 6;
/// The senders wait while this many recipients have not reached a backend.
const BACKLOG: usize = 60;

#[test]
fn postfix_loses_no_mail_and_only_a_kill_doubles_one() {
    let wanted = usize::try_from(crate::interop::chaos::number(MAILS, 1)).expect("a count");
    let (begun, mut path) = (now(), MailPath::start());
    // A single round has to leave the CPUs to other tests.
    let pause = Duration::from_millis(if wanted > 1 { 10 } else { 120 });
    let load = Load::start(&path, pause);
    let done = |what: &str| {
        println!(
            "{:.1?}, {} mails: {what}",
            begun.elapsed(),
            load.mails.load(SeqCst)
        )
    };
    done("started");
    let mut kills = Vec::new();
    for round in 0.. {
        let (proxy, backend) = (round % 2, round % BACKENDS.len());
        move_user(&path, proxy);
        done("moved a user");
        drain(&path, proxy, backend);
        done("drained a backend");
        upgrade(&mut path, proxy);
        done("upgraded a proxy");
        kills.push(kill_backend(&mut path, (backend + 1) % BACKENDS.len()));
        done("killed a backend");
        kills.push(kill_proxy(&mut path, 1 - proxy));
        done("killed a proxy");
        path.taps.judge.assert_nothing_late();
        if load.mails.load(SeqCst) >= wanted {
            break;
        }
    }
    let sent = load.finish();
    let recipients = |mail| {
        mails::recipients(mail)
            .into_iter()
            .map(move |it| (mail, it))
    };
    let expected: Vec<_> = (0..sent).flat_map(recipients).collect();
    // Twice, since a mail may change its directory during one look.
    wait_until("both queues are empty", PATIENCE, || {
        path.flush_queues() + path.flush_queues() == 0
    });
    let logs = path.mtas.iter().map(|mta| mta.log()).collect::<String>();
    assert_eq!(logs.lines().find(|it| it.contains("status=bounced")), None);
    let stored = mails::stored(path.tier.site.path());
    assert_reused_and_logged(&path, &stored, &kills);
    let copies = mails::copies(&stored);
    let lost: Vec<_> = (expected.iter().filter(|it| !copies.contains_key(it))).collect();
    assert!(lost.is_empty(), "lost: {lost:?}");
    assert_eq!(copies.len(), expected.len(), "mail in wrong mailboxes");
    let doubles = count_doubles(&copies, path.taps.attempts(), &kills);
    assert!(doubles >= kills.len(), "each kill has met a stored mail");
    let judge = &path.taps.judge;
    judge.assert_nothing_late();
    println!(
        "{sent} mails for {} recipients, {} kills, {doubles} doubles, {} moves, {:?} sessions and commands",
        expected.len(),
        kills.len(),
        judge.moves(),
        judge.totals(),
    );
}

/// Each backend must have got mail on reused connections, and have logged each copy under the copy's own session.
fn assert_reused_and_logged(path: &MailPath, stored: &[Stored], kills: &[Kill]) {
    let attempts = path.taps.attempts();
    for (number, backend) in path.tier.backends.iter().enumerate() {
        let mut own = Vec::from_iter(stored.iter().filter(|copy| copy.backend == number));
        let reused = own.iter().filter(|copy| copy.came_by_reuse()).count();
        println!(
            "backend {number}: {reused} of {} copies by reuse",
            own.len()
        );
        assert!(reused > 0);
        // A kill loses the lines that were on their way to the log.
        let is_here =
            |kill: &&Kill| matches!(kill.victim, Victim::Backend(victim) if victim == number);
        if let Some(kill) = kills.iter().rfind(is_here) {
            let earlier = attempts.iter().filter(|attempt| attempt.at < kill.ended);
            let earlier = BTreeSet::from_iter(earlier.map(|attempt| attempt.mail));
            own.retain(|copy| !earlier.contains(&copy.mail));
        }
        wait_until("the backend's log has each copy", PATIENCE, || {
            let log = backend.log_text();
            let logged = BTreeSet::from_iter(log.lines().filter_map(logged_delivery));
            own.iter()
                .all(|copy| logged.contains(&(copy.user.as_str(), copy.session.as_str())))
        });
    }
}

/// The user and the transaction of a line like `lmtp(USER)<PID><SESSION:R2>: … saved mail to INBOX`.
fn logged_delivery(line: &str) -> Option<(&str, &str)> {
    let (prefix, _) = line.split_once("saved mail")?;
    let (user, rest) = prefix.split_once("lmtp(")?.1.split_once(')')?;
    let (session, _) = rest.split_once("><")?.1.split_once('>')?;
    Some((user, session.split(":R").next()?))
}

/// Returns how many copies are too many. Panics unless a kill explains each.
fn count_doubles(
    copies: &BTreeMap<(usize, String), usize>,
    attempts: Vec<Attempt>,
    kills: &[Kill],
) -> usize {
    let mut tries = BTreeMap::<_, Vec<Attempt>>::new();
    for attempt in attempts {
        let key = (attempt.mail, attempt.user.clone());
        tries.entry(key).or_default().push(attempt);
    }
    let is_explained = |pair: &&[Attempt]| kills.iter().any(|it| it.parts(&pair[0], &pair[1]));
    for (key, count) in copies {
        let explained = tries[key].windows(2).filter(is_explained).count();
        let tries = &tries[key];
        assert!(*count <= 1 + explained, "{count} copies: {tries:#?}");
    }
    copies.values().map(|count| count - 1).sum()
}

enum Victim {
    Backend(usize),
    Proxy(Ipv4Addr),
}

struct Kill {
    victim: Victim,
    begun: Instant,
    /// The test has let go of the delivery that it held.
    ended: Instant,
}

impl Kill {
    /// Whether the victim had the first attempt, and died before the next.
    fn parts(&self, first: &Attempt, next: &Attempt) -> bool {
        let was_there = match self.victim {
            Victim::Backend(backend) => first.backend == backend,
            Victim::Proxy(proxy) => first.via == proxy,
        };
        was_there && first.at < self.ended && self.begun < next.at
    }
}

#[track_caller]
fn wait_deliveries(path: &MailPath) {
    let before = path.taps.attempt_count();
    wait_until("other mail is delivered", PATIENCE, || {
        path.taps.attempt_count() >= before + MEANWHILE
    });
}

/// The command goes to the proxy that does not have the delivery.
fn move_user(path: &MailPath, proxy: usize) {
    let other = path.tier.proxy_ip(1 - proxy);
    let held = path.taps.hold(move |it| it.via == other);
    let (user, target) = (held.attempt.user.clone(), held.attempt.backend + 1);
    let target = target % BACKENDS.len();
    let moving = path.begin(proxy, &["move", &user, &path.tier.backend(target)]);
    wait_deliveries(path);
    drop(held);
    moving.finish();
    let next = path.taps.hold(move |it| it.user == user);
    assert_eq!(next.attempt.backend, target);
}

fn drain(path: &MailPath, proxy: usize, backend: usize) {
    let address = path.tier.backend(backend);
    fill(path, backend);
    let held = path.taps.hold(move |it| it.backend == backend);
    let draining = path.begin(
        proxy,
        &[
            "backend", "drain", &address, "--now", "--rate", "100", "--wait",
        ],
    );
    wait_deliveries(path);
    drop(held);
    draining.finish();
    let before = path.taps.attempt_count();
    wait_deliveries(path);
    let later = path.taps.attempts().split_off(before);
    assert!(later.iter().all(|it| it.backend != backend), "{later:#?}");
    path.begin(proxy, &["backend", "drain", &address, "--cancel"])
        .finish();
}

/// Gives a backend a third of the users: an earlier event may have emptied it.
fn fill(path: &MailPath, backend: usize) {
    let address = path.tier.backend(backend);
    let users = (backend..USERS).step_by(BACKENDS.len()).map(mails::user);
    let moves = users.map(|user| path.begin(0, &["move", &user, &address]));
    for moving in moves.collect::<Vec<_>>() {
        moving.finish();
    }
}

fn upgrade(path: &mut MailPath, proxy: usize) {
    let via = path.tier.proxy_ip(proxy);
    let held = path.taps.hold(move |it| it.via == via);
    let old = path.tier.proxies[proxy].succeed();
    // The new process delivers while the old one waits.
    drop(path.taps.hold(move |it| it.via == via));
    wait_deliveries(path);
    drop(held);
    path.tier.proxies[proxy].wait_end(old);
    path.wait_ring();
}

fn kill_backend(path: &mut MailPath, backend: usize) -> Kill {
    fill(path, backend);
    let held = path.taps.hold(move |it| it.backend == backend);
    let (user, begun) = (held.attempt.user.clone(), now());
    path.tier.backends[backend].kill();
    path.taps.judge.reset_sessions(backend);
    drop(held);
    let ended = now();
    path.wait_backend(backend, "D");
    drop(path.taps.hold(move |it| it.user == user));
    path.restart_backend(backend);
    path.wait_backend(backend, "U");
    Kill {
        victim: Victim::Backend(backend),
        begun,
        ended,
    }
}

fn kill_proxy(path: &mut MailPath, proxy: usize) -> Kill {
    let via = path.tier.proxy_ip(proxy);
    let held = path.taps.hold(move |it| it.via == via);
    let (mail, begun) = (held.attempt.mail, now());
    path.tier.proxies[proxy].signal(Signal::SIGKILL);
    wait_until("the proxy is dead", PATIENCE, || {
        !path.tier.proxies[proxy].is_running()
    });
    wait_until("Postfix fails over", PATIENCE, || {
        let attempts = path.taps.attempts();
        attempts.iter().any(|it| it.mail == mail && it.at > begun)
    });
    drop(held);
    let ended = now();
    wait_deliveries(path);
    path.tier.proxies[proxy] = Line::start(path.tier.settings(proxy));
    path.wait_ring();
    Kill {
        victim: Victim::Proxy(via),
        begun,
        ended,
    }
}

/// Senders at both MTAs, and an IMAP client for each user. They end when this is dropped.
struct Load {
    /// The mails that were begun.
    mails: Arc<AtomicUsize>,
    is_over: Arc<AtomicBool>,
    senders: Vec<JoinHandle<()>>,
}

impl Load {
    /// Returns when each user has had an IMAP session. A sender rests for `pause` after each mail.
    fn start(path: &MailPath, pause: Duration) -> Load {
        let (mails, is_over) = (Arc::<AtomicUsize>::default(), Arc::<AtomicBool>::default());
        for number in 0..USERS {
            let proxy = SocketAddr::from((path.tier.proxy_ip(number / 3 % 2), 143));
            let login = format!("LOGIN {} {}", mails::user(number), path.tier.site.password);
            let is_over = Arc::clone(&is_over);
            thread::spawn(move || {
                while !is_over.load(SeqCst) {
                    // The events end sessions in many ways.
                    let _ = read_mail(proxy, &login, 4 + number % 5);
                    sleep(Duration::from_millis(100));
                }
            });
        }
        wait_until("the judge sees all IMAP clients", PATIENCE, || {
            let has_run = |user: String| {
                let logins = path.taps.judge.logins(&user);
                logins.iter().any(|it| !it.commands.is_empty())
            };
            (0..USERS).map(mails::user).all(has_run)
        });
        let recipients = Arc::<AtomicUsize>::default();
        let start_sender = |number: usize| {
            let mut sender = Sender::connect(mta_address(&path.tier.site, number % 2));
            let (mails, is_over) = (Arc::clone(&mails), Arc::clone(&is_over));
            let (taps, recipients) = (Arc::clone(&path.taps), Arc::clone(&recipients));
            thread::spawn(move || {
                while !is_over.load(SeqCst) {
                    if recipients.load(SeqCst) < taps.attempt_count() + BACKLOG {
                        let mail = mails.fetch_add(1, SeqCst);
                        recipients.fetch_add(mails::recipients(mail).len(), SeqCst);
                        sender.send(mail);
                    }
                    sleep(pause);
                }
            })
        };
        Load {
            senders: (0..SENDERS).map(start_sender).collect(),
            mails,
            is_over,
        }
    }

    /// Returns the number of mails.
    fn finish(mut self) -> usize {
        self.is_over.store(true, SeqCst);
        for sender in self.senders.drain(..) {
            sender.join().expect("the MTAs have taken all mail");
        }
        self.mails.load(SeqCst)
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.is_over.store(true, SeqCst);
    }
}

/// One session. It is never quiet, so the old process of an upgrade waits for its end.
fn read_mail(proxy: SocketAddr, login: &str, commands: usize) -> io::Result<()> {
    let mut client = Client::connect(proxy)?;
    client.line()?;
    client.ask(login)?;
    client.ask("EXAMINE INBOX")?;
    for _ in 0..commands {
        client.ask("NOOP")?;
        sleep(Duration::from_millis(500));
    }
    Ok(())
}
