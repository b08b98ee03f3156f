//! Sessions move to the new process in an upgrade. With `HOMING_FULL_SIZE` there are 5,000.

use std::io::Read as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::thread;

use homing_kit::nonce_ledger::{self, NonceLedger};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::process::rig::busy_sessions::{MESSAGE, Seen, Session, start_backend};
use crate::process::rig::stage::http;
use crate::process::tls::backend_verification::Authority;
use homing_kit::e2e::{self, backend_address};
use homing_kit::imap_backend::Backend;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::line::Line;
use homing_kit::standalone::{wait_for, wait_until};
use homing_kit::tier::{IMAP_BACKEND_PORT, IMAP_PORT, Tier};

const USERS: usize = 20;
const UPGRADES: usize = 10;
const IMAPS_PORT: u16 = 1993;

/// Two proxies, of which the first is upgraded, and two backends, of which the second has TLS. The backends count their
/// sessions, and the ledger has the nonces of the first proxy.
struct SessionTransfer {
    tier: Tier<(), Line>,
    seen: Arc<Seen>,
    ledger: NonceLedger,
}

impl SessionTransfer {
    /// `crash`: a step of the upgrade and a count. The first process that gets so far dies.
    fn start(crash: &str) -> SessionTransfer {
        let (seen, ledger) = (Arc::default(), NonceLedger::new());
        let backend = |site: &e2e::Site, number| {
            let address = (backend_address(site, number), IMAP_BACKEND_PORT);
            let tls = (number == 1).then(|| Authority::new().server("backend"));
            start_backend(address.into(), tls, &seen);
        };
        let tier = Tier::builder()
            .proxies(2)
            .backends(2, backend)
            .imap()
            .listener("imap", IMAPS_PORT, "ssl = true")
            .set("log_level", "\"info\"")
            .set("mail_unlimited_networks", "\"127.0.0.0/8\"")
            .start_with(|site, number| {
                let mut command = site.command();
                if number == 0 {
                    let file = site.path("crash");
                    std::fs::write(&file, "").unwrap();
                    command.env("HOMING_CRASH_AT", format!("{crash} {}", file.display()));
                    command.env(nonce_ledger::VARIABLE, ledger.path());
                }
                Line::begin(site, command)
            });
        SessionTransfer { tier, seen, ledger }
    }

    /// The proxy that is upgraded.
    fn line(&mut self) -> &mut Line {
        &mut self.tier.proxies[0]
    }

    /// Every second session has TLS.
    fn log_in(&self, number: usize) -> Session {
        let has_tls = number % 2 == 1;
        let port = if has_tls { IMAPS_PORT } else { IMAP_PORT };
        let user = format!("user{}", number / 2 % USERS);
        Session::log_in((self.tier.proxy_ip(0), port).into(), has_tls, &user)
    }

    fn assert_no_nonce_twice(&self) {
        let tally = self.ledger.tally();
        if std::env::var_os("HOMING_RELEASE_BUILD").is_some() {
            return assert_eq!(tally.entries, 0, "only debug builds keep a ledger");
        }
        assert!(tally.entries > 100 && tally.duplicates == 0, "{tally:?}");
    }
}

/// What a session does during the upgrades, by its number.
#[derive(Clone, Copy, PartialEq)]
enum State {
    Chatty,
    Idle,
    Compressed,
    HalfACommand,
}

fn state(number: usize) -> State {
    [
        State::Chatty,
        State::Idle,
        State::Compressed,
        State::HalfACommand,
    ][number / 2 / USERS % 4]
}

/// Reads or writes a share of the message.
fn transfer(session: &mut Session, is_fetch: bool, share: &[u8]) {
    if !is_fetch {
        return session.send(share);
    }
    let mut read = vec![0; share.len()];
    session.0.read_exact(&mut read).unwrap();
    assert!(read == share, "the message has changed");
}

#[test]
fn ten_upgrades_end_no_session_and_change_no_byte() {
    let count = std::env::var_os("HOMING_FULL_SIZE").map_or(320, |_| 5000);
    let mut rig = SessionTransfer::start("none 0");
    let mut sessions = Vec::from_iter((0..count).map(|number| rig.log_in(number)));
    for (number, session) in sessions.iter_mut().enumerate() {
        match state(number) {
            State::Chatty => {}
            State::Idle => assert_eq!(session.say("i IDLE\r\n"), "+ idling"),
            State::Compressed => assert_eq!(session.say("c COMPRESS DEFLATE\r\n"), "c OK"),
            State::HalfACommand => session.send(b"h NO"),
        }
    }
    // With and without TLS on either side, as far as the users are spread.
    let mut transfers = Vec::from_iter((0..16).map(|number| (rig.log_in(number), number % 4 < 2)));
    for (session, is_fetch) in &mut transfers {
        let append = format!("m APPEND INBOX {{{}}}\r\n", MESSAGE.len());
        let answer = session.say(if *is_fetch { "m FETCH\r\n" } else { &append });
        assert!(answer.starts_with(if *is_fetch { "* 1 FETCH" } else { "+" }));
    }
    for share in MESSAGE.chunks(MESSAGE.len().div_ceil(UPGRADES)) {
        let is_over = &AtomicBool::new(false);
        thread::scope(|scope| {
            for (session, is_fetch) in &mut transfers {
                scope.spawn(|| {
                    in_pieces(share, is_over, |piece| transfer(session, *is_fetch, piece))
                });
            }
            scope.spawn(|| chat_until(&mut sessions, is_over));
            let _over = SetOnDrop(is_over);
            rig.line().upgrade();
        });
    }
    for (session, is_fetch) in &mut transfers {
        match is_fetch {
            true => assert_eq!([session.line(), session.line()], [")", "m OK"]),
            false => assert_eq!(session.say("\r\n"), "m OK"),
        }
    }
    for (number, session) in sessions.iter_mut().enumerate() {
        match state(number) {
            State::Idle => assert_eq!(session.say("DONE\r\n"), "i OK"),
            State::HalfACommand => assert_eq!(session.say("OP\r\n"), "h OK"),
            State::Chatty | State::Compressed => assert!(session.chat()),
        }
    }
    let all = count + transfers.len();
    assert_eq!(
        [&rig.seen.logins, &rig.seen.sessions].map(|it| it.load(Relaxed)),
        [all; 2]
    );
    let moved = format!("has taken over {all} mail sessions");
    assert_eq!(rig.line().log().matches(&moved).count(), UPGRADES);
    rig.assert_no_nonce_twice();
    for user in 0..USERS {
        rig.tier.answer(1, &["kick", &format!("user{user}")]);
    }
    wait_until("the kicks have reached all", || {
        rig.seen.sessions.load(Relaxed) == 0
    });
    assert!(!sessions.iter_mut().any(Session::chat));
}

/// Ends the other threads of a scope, also in a panic.
struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

/// Spreads a share over the time of an upgrade.
fn in_pieces(share: &[u8], is_over: &AtomicBool, mut each: impl FnMut(&[u8])) {
    for piece in share.chunks(share.len() / 20) {
        each(piece);
        if !is_over.load(Relaxed) {
            thread::sleep(std::time::Duration::from_millis(50));
        }
    }
}

fn chat_until(sessions: &mut [Session], is_over: &AtomicBool) {
    while !is_over.load(Relaxed) {
        for (number, session) in sessions.iter_mut().enumerate() {
            let is_silent = matches!(state(number), State::Idle | State::HalfACommand);
            assert!(is_silent || session.chat(), "session {number} has ended");
        }
        thread::sleep(std::time::Duration::from_millis(10));
    }
}

/// Four portions, with commands all the while. Returns how many sessions go on.
fn survivors_of(crash: &str, old_dies: bool) -> usize {
    let mut rig = SessionTransfer::start(crash);
    let mut sessions = Vec::from_iter((0..240).map(|number| rig.log_in(number)));
    let is_over = &AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            while !is_over.load(Relaxed) {
                sessions.retain_mut(Session::chat);
            }
        });
        let _over = SetOnDrop(is_over);
        rig.line().signal(Signal::SIGUSR2);
        if old_dies {
            wait_until("the old process has died", || {
                !rig.line().site.path("crash").exists()
            });
            // Its last lines may not have reached the log.
            let process = http(&rig.line().site, "/api/v1/process");
            let (_, pid) = process.split_once("\"pid\":").expect(&process);
            let pid = pid.split([',', '}']).next().unwrap();
            rig.line().follow(pid.parse().unwrap());
        } else {
            let old = rig.line().follow_log(" mail session");
            rig.line().wait_end(old);
            rig.line()
                .hear("STATUS=upgrade given up: the new process has died");
        }
        rig.line().hear("READY=1");
    });
    assert!(!rig.line().site.path("crash").exists(), "nobody has died");
    sessions.retain_mut(Session::chat);
    sessions.push(rig.log_in(1));
    wait_until("no other session is open", || {
        rig.seen.sessions.load(Relaxed) == sessions.len()
    });
    rig.line().upgrade();
    assert!(sessions.iter_mut().all(Session::chat));
    rig.assert_no_nonce_twice();
    sessions.len() - 1
}

#[test]
fn if_the_new_process_dies_the_sessions_that_it_lacks_go_on() {
    for (crash, most_lost) in [("listed 1", 200), ("received 1", 200), ("adopted 1", 200)] {
        let lost = 240 - survivors_of(crash, false);
        assert!(lost <= most_lost, "{crash}: {lost}");
    }
}

/// The new process stops when it has received its first portion. A portion has the sessions of one thread.
#[test]
fn a_new_process_that_hangs_loses_one_portion_beyond_those_that_it_has_received() {
    const CORES: usize = 12;
    const SESSIONS_OF_CORE: usize = 20;
    let seen = Arc::default();
    let backend = |site: &e2e::Site, number| {
        let address = (backend_address(site, number), IMAP_BACKEND_PORT);
        start_backend(address.into(), None, &seen);
    };
    let mut tier = Tier::builder()
        .backends(2, backend)
        .imap()
        .set("cores", &CORES.to_string())
        .set("log_level", "\"info\"")
        .set("mail_unlimited_networks", "\"127.0.0.0/8\"")
        .start_with(|site, _| {
            let (mut command, file) = (site.command(), site.path("crash"));
            std::fs::write(&file, "").unwrap();
            command.env("HOMING_CRASH_AT", format!("received 1 {}", file.display()));
            command.env("HOMING_CRASH_HANGS", "1");
            Line::begin(site, command)
        });
    let log_in = |number| Session::log_in(tier.imap(0), false, &format!("user{number}"));
    let mut sessions = Vec::from_iter((0..CORES * SESSIONS_OF_CORE).map(log_in));
    let line = &mut tier.proxies[0];
    line.signal(Signal::SIGUSR2);
    let hung = wait_for("the new process hangs", || stopped_child(line.main()));
    // The old process sends what it may. It would kill the new one after 20 s.
    thread::sleep(std::time::Duration::from_millis(500));
    kill(hung, Signal::SIGKILL).unwrap();
    let old = line.follow_log(" mail session");
    line.wait_end(old);
    sessions.retain_mut(Session::chat);
    let lost = CORES * SESSIONS_OF_CORE - sessions.len();
    // The threads' shares differ by a few sessions.
    assert!((1..=2 * (SESSIONS_OF_CORE + 5)).contains(&lost), "{lost}");
}

/// A child of any thread of this process that a signal has stopped.
fn stopped_child(parent: u32) -> Option<Pid> {
    let tasks = std::fs::read_dir(format!("/proc/{parent}/task")).unwrap();
    let children = |task: std::fs::DirEntry| std::fs::read_to_string(task.path().join("children"));
    let lists = Vec::from_iter(tasks.flatten().flat_map(children));
    let is_stopped = |pid: &&str| {
        let status = std::fs::read_to_string(format!("/proc/{pid}/status"));
        status.is_ok_and(|status| status.contains("State:\tT"))
    };
    let mut all = lists.iter().flat_map(|list| list.split_whitespace());
    Some(Pid::from_raw(all.find(is_stopped)?.parse().unwrap()))
}

#[test]
fn if_the_old_process_dies_the_sessions_that_it_has_sent_go_on() {
    for crash in ["packed 3", "sent 2"] {
        let left = survivors_of(crash, true);
        assert!((100..240).contains(&left), "{crash}: {left}");
    }
}

/// A proxy before two backends, whose old processes finish their logins however long these take.
fn start_lone_proxy() -> Tier<Backend, Line> {
    Tier::builder()
        .imap_backends(2)
        .set("shutdown_timeout", "\"1 hour\"")
        .start_upgradable()
}

/// The threads renew their watch of the listener while the processes change.
#[test]
fn upgrades_in_a_mass_login_lose_no_connection() {
    let mut tier = Tier::builder()
        .imap_backends(2)
        .set("cores", "4")
        .set("log_level", "\"info\"")
        .set("mail_unlimited_networks", "\"127.0.0.0/8\"")
        .start_upgradable();
    let (imap, logins, is_over) = (tier.imap(0), &AtomicUsize::new(0), &AtomicBool::new(false));
    thread::scope(|scope| {
        for _ in 0..16 {
            scope.spawn(move || {
                while !is_over.load(Relaxed) {
                    let user = format!("user{}", logins.fetch_add(1, Relaxed));
                    assert_eq!(Client::log_in(imap, &user).ask("b NOOP"), "b OK done NOOP");
                }
            });
        }
        let _over = SetOnDrop(is_over);
        for _ in 0..2 {
            let before = logins.load(Relaxed);
            wait_until("each thread has had its turn to accept", || {
                logins.load(Relaxed) > before + 300
            });
            tier.proxies[0].upgrade();
        }
    });
}

fn move_to(tier: &Tier<Backend, Line>, user: &str, backend: usize) {
    tier.answer(0, &["move", user, &tier.backend(backend)]);
}

#[test]
fn logins_under_way_finish_where_the_newest_process_places_their_users() {
    let mut tier = start_lone_proxy();
    for user in ["ann", "ben", "cleo"] {
        move_to(&tier, user, 0);
    }
    let mut greeted = Client::connect(tier.imap(0)).0.start_tls("imap.example").0;
    let door = tier.backends[0].hold_logins();
    let [mut unanswered, mut moved] = ["ben", "cleo"].map(|user| {
        let client = tier.begin_login(0, user);
        wait_until("the backend has the login", || {
            tier.backends[0].has_read(user)
        });
        client
    });
    let old = [(); 2].map(|()| tier.proxies[0].succeed());
    for user in ["ann", "cleo"] {
        move_to(&tier, user, 1);
    }
    drop(door);
    assert!(unanswered.line().ends_with("Logged in at 0"));
    assert!(moved.line().ends_with("Logged in at 1"));
    assert!(
        greeted
            .ask("a LOGIN ann secret")
            .ends_with("Logged in at 1")
    );
    assert!(
        !tier.backends[0].has_read("ann"),
        "the old process has guessed"
    );
    old.into_iter()
        .for_each(|pid| tier.proxies[0].wait_end(pid));
    for client in [&mut greeted, &mut unanswered, &mut moved] {
        assert_eq!(client.ask("b NOOP"), "b OK done NOOP");
    }
    let listed = tier.answer(0, &["user", "sessions", "--local", "--json"]);
    assert_eq!(listed.matches("\"protocol\"").count(), 3);
}

/// The old process has left the ring, so only a kick from the newest one tells it of the move.
#[test]
fn a_login_of_an_old_process_sends_nothing_to_the_backend_that_its_user_has_left() {
    let mut tier = start_lone_proxy();
    let users = ["early", "late", "stays"];
    for user in users {
        move_to(&tier, user, 0);
    }
    let mut clients = users.map(|_| Client::connect(tier.imap(0)).0);
    let left = &tier.backends[0];
    let door = left.hold_greetings();
    let mut begin_login = |at: usize| {
        let before = left.ungreeted();
        clients[at].send_raw(format!("a LOGIN {} secret\r\n", users[at]).as_bytes());
        wait_until("the login waits for the greeting", || {
            left.ungreeted() > before
        });
    };
    begin_login(0);
    let old = [(); 2].map(|()| tier.proxies[0].succeed());
    begin_login(1);
    begin_login(2);
    let _at_new_backend = ["early", "late"].map(|user| {
        move_to(&tier, user, 1);
        let (client, answer) = tier.try_login(0, user);
        assert!(answer.ends_with("Logged in at 1"), "{answer}");
        client
    });
    let listed = tier.answer(0, &["user", "sessions", "--local", "--json"]);
    assert!(!listed.contains("stays"), "no session yet: {listed}");
    drop(door);
    for (client, at) in clients.iter_mut().zip([1, 1, 0]) {
        let answer = client.line();
        assert!(answer.ends_with(&format!("Logged in at {at}")), "{answer}");
    }
    assert_eq!(
        users.map(|user| left.count_read(&format!("LOGIN \"{user}\""))),
        [0, 0, 1]
    );
    old.into_iter()
        .for_each(|pid| tier.proxies[0].wait_end(pid));
}

/// Only a plain backend's close can be trusted to be its own.
#[test]
fn a_moved_client_gets_no_close_notify_if_its_backend_has_sent_none() {
    let mut rig = SessionTransfer::start("none 0");
    let sessions = [0, 1].map(|at| {
        let backend = rig.tier.backend(at);
        rig.tier
            .answer(0, &["move", &format!("user{at}"), &backend]);
        rig.log_in(2 * at + 1)
    });
    rig.line().upgrade();
    let ends = sessions.map(|mut session| {
        session.send(b"x DIE\r\n");
        session.0.read(&mut [0]).map_err(|error| error.kind())
    });
    assert_eq!(ends, [Ok(0), Err(std::io::ErrorKind::UnexpectedEof)]);
}

#[cfg(feature = "interop")]
mod interop {
    use std::fs::Permissions;
    use std::net::TcpStream;
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn if_the_new_process_dies_the_next_one_has_the_changed_listeners() {
        let mut rig = SessionTransfer::start("listed 1");
        let mut sessions = Vec::from_iter((0..240).map(|number| rig.log_in(number)));
        let (site, own) = (&rig.tier.proxies[0].site, rig.tier.proxy_ip(0));
        // The keeper trusts no directory that all can write to. The process that dies must remove a file there.
        std::fs::set_permissions(site.path(""), Permissions::from_mode(0o1777)).unwrap();
        let user = homing_kit::standalone::homing::serving_user();
        std::os::unix::fs::chown(site.path("crash"), Some(user), None).unwrap();
        std::fs::write(site.config(), site.text().replace(":1143", ":143")).unwrap();
        rig.line().signal(Signal::SIGUSR2);
        let old = rig.line().follow_log(" mail session");
        rig.line().wait_end(old);
        assert!(!rig.line().site.path("crash").exists(), "nobody has died");
        Session::log_in((own, 143).into(), false, "user1");
        rig.log_in(1);
        assert!(TcpStream::connect((own, 1143)).is_err());
        // Every second one came through the listener that is gone.
        let plain = sessions.iter_mut().step_by(2).map(Session::chat);
        assert!(plain.filter(|goes_on| *goes_on).count() > 0);
    }
}
