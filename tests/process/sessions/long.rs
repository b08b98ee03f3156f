//! Maintenance under load: a thousand clients are at work while each backend is drained and each proxy of a ring
//! leaves, gracefully.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use homing_kit::base64::{base64, unbase64};
use homing_kit::wrong_password;
use parking_lot::Mutex;

use crate::process::rig::stage::{give, list, order};
use homing_kit::e2e::{Site, backend_address};
use homing_kit::imap_backend::OFFER;
use homing_kit::standalone::{Homing, SOON, clock, wait_until};
use homing_kit::tier::Tier;

/// Two of each user. Every fifth one fetches or sends mail now and then; the others, a thousand, stay.
const READERS: usize = 1250;
/// The number of backends, and of proxies.
const EACH: usize = 3;
const IMAP_PORT: u16 = 10_143;
const POP3_PORT: u16 = 10_110;
const SUBMISSION_PORT: u16 = 10_587;
/// People work, and then they don't: all sessions of a user at the same time. A graceful command waits for that.
const DAY: Duration = Duration::from_secs(10);
const WORK: Duration = Duration::from_secs(3);
/// A session may end when nothing was said for so long.
const QUIET: Duration = Duration::from_secs(2);
/// What the proxy itself sends to a backend.
const LOGIN_COMMANDS: [&str; 7] = ["I ID", "L LOGIN", "CAPA", "USER", "PASS", "EHLO", "AUTH"];
/// The stack size: with this many threads none needs much.
const STACK: usize = 256 * 1024;

/// What backends and clients know together.
#[derive(Default)]
struct Ledger {
    /// Where users have sessions, and how many.
    homes: Mutex<BTreeMap<String, (usize, usize)>>,
    /// Commands that a backend has read.
    begun: Mutex<BTreeSet<String>>,
    logins: AtomicUsize,
    /// How often [`Self::turn`] has been called for each proxy.
    ports: [AtomicUsize; EACH],
    faults: Mutex<Vec<String>>,
    is_over: AtomicBool,
}

impl Ledger {
    fn fault(&self, what: String) {
        self.faults.lock().push(what);
    }

    fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }

    /// The next turn of a proxy's ports: from 0, open, to 1, closing, to 2, closed, and to open again.
    fn turn(&self, proxy: usize) {
        self.ports[proxy].fetch_add(1, Ordering::Relaxed);
    }

    /// Notes a connection that has failed in this way. That may be while the turn changes, and in those `allowed`.
    /// `before`: the turn when it began.
    fn failed(&self, proxy: usize, before: usize, allowed: &[usize], how: &str) {
        let now = self.ports[proxy].load(Ordering::Relaxed);
        if before == now && !allowed.contains(&(now % 3)) && !self.is_over() {
            self.fault(format!("proxy {proxy} {how} in turn {}", now % 3));
        }
    }

    fn enter(self: &Arc<Self>, user: &str, backend: usize) -> Guest {
        let mut homes = self.homes.lock();
        let home = homes.entry(user.to_owned()).or_insert((backend, 0));
        if home.1 > 0 && home.0 != backend {
            self.fault(format!(
                "{user} is on two backends: {} and {backend}",
                home.0
            ));
        }
        *home = (backend, home.1 + 1);
        Guest(Arc::clone(self), user.to_owned())
    }

    fn sessions_at(&self, backend: usize) -> usize {
        let homes = self.homes.lock();
        let there = homes.values().filter(|home| home.0 == backend);
        there.map(|home| home.1).sum()
    }
}

/// A session at a backend.
struct Guest(Arc<Ledger>, String);

impl Drop for Guest {
    fn drop(&mut self) {
        if let Some(home) = self.0.homes.lock().get_mut(&self.1) {
            home.1 -= 1;
        }
    }
}

fn begin(work: impl FnOnce() + Send + 'static) -> JoinHandle<()> {
    let thread = thread::Builder::new().stack_size(STACK);
    thread.spawn(work).expect("a thread")
}

/// A connection to a backend.
struct Visit<'a> {
    /// The backend's number.
    number: usize,
    ledger: &'a Arc<Ledger>,
    input: BufReader<&'a TcpStream>,
    out: &'a TcpStream,
    /// The command that is under way.
    doing: String,
}

impl Visit<'_> {
    /// The next command. `false`: the connection has ended, with nothing under way.
    fn next(&mut self) -> io::Result<bool> {
        self.doing.clear();
        match self.input.read_line(&mut self.doing) {
            Ok(0) => Ok(false),
            Ok(_) if self.doing.ends_with('\n') => Ok(true),
            Err(_) if self.doing.is_empty() => Ok(false),
            _ => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }
}

/// What a backend says. An error: the proxy has gone in the middle of a command.
type Serve = fn(&mut Visit<'_>) -> io::Result<()>;

fn serve_all(address: SocketAddr, number: usize, serve: Serve, ledger: Arc<Ledger>) {
    let listener = TcpListener::bind(address).expect("an address of the test's own network");
    begin(move || {
        for socket in listener.incoming().flatten() {
            let ledger = Arc::clone(&ledger);
            begin(move || {
                let mut visit = Visit {
                    number,
                    ledger: &ledger,
                    input: BufReader::new(&socket),
                    out: &socket,
                    doing: String::new(),
                };
                let served = socket.set_nodelay(true).and_then(|()| serve(&mut visit));
                // A login whose user is moved leaves this backend at any step, and is repeated at the new one. Its client
                // reports it if that fails.
                let is_login = LOGIN_COMMANDS.iter().any(|it| visit.doing.starts_with(it));
                if let Err(error) = served
                    && !visit.doing.is_empty()
                    && !is_login
                    && !ledger.is_over()
                {
                    let doing = &visit.doing;
                    ledger.fault(format!("a backend was cut off in {doing:?}: {error}"));
                }
            });
        }
    });
}

/// A POP3 server. Its sessions are short: clients say if one of them ends before its QUIT.
fn serve_pop3(visit: &mut Visit<'_>) -> io::Result<()> {
    let mut out = visit.out;
    write!(out, "+OK ready\r\n")?;
    let (mut user, mut guest) = (String::new(), None);
    while visit.next()? {
        let command = visit.doing.trim_end();
        let (word, argument) = command.split_once(' ').unwrap_or((command, ""));
        match word {
            "CAPA" => write!(out, "+OK\r\nUSER\r\n.\r\n")?,
            "USER" => {
                argument.clone_into(&mut user);
                write!(out, "+OK\r\n")?;
            }
            "PASS" if wrong_password::is_in(command) => write!(out, "-ERR [AUTH] wrong\r\n")?,
            "PASS" => {
                guest = Some(visit.ledger.enter(&user, visit.number));
                write!(out, "+OK\r\n")?;
            }
            "RETR" => {
                // A lone +OK would look like a whole answer, if a busy machine makes this pause long.
                write!(out, "+OK\r\nSubject: noon\r\n")?;
                thread::sleep(Duration::from_millis(100));
                write!(out, ".\r\n")?;
            }
            _ => {
                // Checks of health do not wait for the answer.
                let _ = write!(out, "+OK\r\n");
                return Ok(());
            }
        }
    }
    // A login whose user was being moved is repeated elsewhere. Any other loss its client reports.
    drop(guest);
    Ok(())
}

/// A server that takes mail.
fn serve_submission(visit: &mut Visit<'_>) -> io::Result<()> {
    let mut out = visit.out;
    write!(out, "220 ready\r\n")?;
    let mut guest = None;
    while visit.next()? {
        let command = visit.doing.trim_end();
        match command.split(' ').next().unwrap_or("") {
            "EHLO" => write!(out, "250-backend\r\n250 AUTH PLAIN\r\n")?,
            "AUTH" if wrong_password::is_in(command) => write!(out, "535 5.7.8 wrong\r\n")?,
            "AUTH" => {
                let message = command.rsplit(' ').next().unwrap_or("");
                let message = unbase64(message);
                let user = message.split(|&byte| byte == 0).nth(1).unwrap_or_default();
                let user = String::from_utf8_lossy(user);
                guest = Some(visit.ledger.enter(&user, visit.number));
                write!(out, "235 hello\r\n")?;
            }
            "MAIL" => write!(out, "250 go on\r\n")?,
            "DATA" => {
                write!(out, "354 go on\r\n")?;
                while visit.next()? && visit.doing != ".\r\n" {}
                thread::sleep(Duration::from_millis(100));
                write!(out, "250 taken\r\n")?;
            }
            _ => {
                // Checks of health do not wait for the answer.
                let _ = write!(out, "221 bye\r\n");
                return Ok(());
            }
        }
    }
    // As with POP3.
    drop(guest);
    Ok(())
}

/// An IMAP server that takes its time.
fn serve_imap(visit: &mut Visit<'_>) -> io::Result<()> {
    let mut out = visit.out;
    write!(out, "* OK [CAPABILITY {OFFER}] ready\r\n")?;
    let mut guest = None;
    while visit.next()? {
        if let Some(rejection) = wrong_password::imap_rejection(&visit.doing) {
            out.write_all(rejection.as_bytes())?;
            continue;
        }
        let mut words = visit.doing.trim_end().split(' ');
        let (tag, word) = (words.next().unwrap_or(""), words.next().unwrap_or(""));
        let argument = words.next().unwrap_or("").trim_matches('"');
        if guest.is_some() {
            visit.ledger.begun.lock().insert(tag.to_owned());
        }
        match word {
            "LOGIN" => guest = Some(visit.ledger.enter(argument, visit.number)),
            "FETCH" => {
                for part in 1..=5 {
                    write!(out, "* {part} FETCH (FLAGS ())\r\n")?;
                    thread::sleep(Duration::from_millis(20));
                }
            }
            "APPEND" => {
                write!(out, "+ go on\r\n")?;
                let mut message = vec![0; argument.parse().unwrap_or(0)];
                visit.input.read_exact(&mut message)?;
            }
            _ => {}
        }
        let said = write!(out, "{tag} OK done\r\n");
        if word == "LOGOUT" {
            // Checks of health do not wait for the answer.
            return Ok(());
        }
        said?;
    }
    Ok(())
}

/// One who reads mail until the end of the day, through whichever proxy takes it.
struct Worker {
    number: usize,
    proxies: Vec<IpAddr>,
    ledger: Arc<Ledger>,
    commands: usize,
}

type Session = BufReader<TcpStream>;
/// Commands, each with the beginning of the line that ends its answer.
type Dialogue = Vec<(String, &'static str)>;

fn fetching(user: &str) -> Dialogue {
    [
        (&*format!("USER {user}"), "+OK"),
        ("PASS secret", "+OK"),
        ("RETR 1", "."),
        ("QUIT", "+OK"),
    ]
    .map(|(command, end)| (command.to_owned(), end))
    .to_vec()
}

fn sending(user: &str) -> Dialogue {
    let message = base64(format!("\0{user}\0secret"));
    [
        ("EHLO reader", "250 "),
        (&format!("AUTH PLAIN {message}"), "235"),
        ("MAIL FROM:<reader>", "250"),
        ("DATA", "354"),
        ("Subject: noon\r\n\r\nHello.\r\n.", "250"),
        ("QUIT", "221"),
    ]
    .map(|(command, end)| (command.to_owned(), end))
    .to_vec()
}

impl Worker {
    fn is_at_work(&self) -> bool {
        static DAWN: LazyLock<Instant> = LazyLock::new(clock::now);
        // Users do not all stop at once.
        let offset = DAY * u32::try_from(self.number / 2 % 12).expect("small") / 12;
        (DAWN.elapsed() + offset).as_millis() % DAY.as_millis() < WORK.as_millis()
    }

    /// Fetches or sends a message now and then.
    fn visit(mut self) {
        let user = format!("user{}", self.number / 2);
        let (port, ready, dialogue) = match self.number % 10 {
            0 => (1110, "+OK", fetching(&user)),
            _ => (1587, "220", sending(&user)),
        };
        while !self.ledger.is_over() {
            if self.is_at_work()
                && let Some(mut session) = self.connect(port, ready)
            {
                match talk(&mut session, &dialogue) {
                    true => _ = self.ledger.logins.fetch_add(1, Ordering::Relaxed),
                    false => self
                        .ledger
                        .fault(format!("reader {} was not served", self.number)),
                }
            }
            thread::sleep(Duration::from_millis(1000 + self.number as u64 % 7 * 100));
        }
    }

    /// Connects to the next proxy, which greets. `None`: it has left, and a load balancer would choose another one.
    fn connect(&mut self, port: u16, ready: &str) -> Option<Session> {
        self.commands += 1;
        let proxy = (self.number + self.commands) % EACH;
        let before = self.ledger.ports[proxy].load(Ordering::Relaxed);
        let Ok(socket) = TcpStream::connect((self.proxies[proxy], port)) else {
            self.ledger
                .failed(proxy, before, &[1, 2], "takes no connection");
            return None;
        };
        socket.set_read_timeout(Some(SOON)).expect("a limit");
        let mut session = BufReader::new(socket);
        let greeting = read(&mut session).unwrap_or_default();
        if greeting.starts_with(ready) {
            return Some(session);
        }
        let how = format!("greets with {greeting:?}");
        self.ledger.failed(proxy, before, &[1], &how);
        None
    }

    fn work(mut self) {
        while !self.ledger.is_over() {
            let Some(mut session) = self.log_in() else {
                thread::sleep(Duration::from_millis(100));
                continue;
            };
            let mut is_there = true;
            while is_there && !self.ledger.is_over() {
                is_there = match self.is_at_work() {
                    true => self.command(&mut session),
                    false => is_open(&session),
                };
                thread::sleep(Duration::from_millis(500 + self.number as u64 % 7 * 100));
            }
        }
    }

    fn log_in(&mut self) -> Option<Session> {
        let mut session = self.connect(1143, "* OK")?;
        let login = format!("l LOGIN user{} secret\r\n", self.number / 2);
        // An error is seen when the answer does not come.
        let _ = session.get_mut().write_all(login.as_bytes());
        let answer = read(&mut session).unwrap_or_default();
        if !answer.starts_with("l OK") {
            self.ledger.fault(format!("a login failed: {answer:?}"));
            return None;
        }
        self.ledger.logins.fetch_add(1, Ordering::Relaxed);
        Some(session)
    }

    /// `false`: the session has ended.
    fn command(&mut self, session: &mut Session) -> bool {
        self.commands += 1;
        let tag = format!("c{}x{}", self.number, self.commands);
        let answer = match self.commands % 3 {
            0 => ask(session, &tag, "NOOP", ""),
            1 => ask(session, &tag, "FETCH 1:5", ""),
            _ => ask(
                session,
                &tag,
                "APPEND 41",
                "the first half and then\r\nthe second one\r\n",
            ),
        };
        // A command that was on its way when the session ended never began.
        if answer.is_none() && !self.ledger.is_over() && self.ledger.begun.lock().contains(&tag) {
            self.ledger.fault(format!("{tag} was cut off"));
        }
        answer.is_some()
    }
}

/// `false`: the session has ended too early. One whose client is silent for two seconds may end: on a busy machine a
/// thread may wait that long for its turn.
fn talk(session: &mut Session, dialogue: &Dialogue) -> bool {
    let mut last = clock::now();
    for (command, end) in dialogue {
        let previous = std::mem::replace(&mut last, clock::now());
        // An error is seen when the answer does not come.
        let _ = write!(session.get_mut(), "{command}\r\n");
        // Measured behind the write: the thread may have waited just before it.
        let pause = previous.elapsed();
        let mut line = read(session);
        while line.as_ref().is_some_and(|line| !line.starts_with(end)) {
            line = read(session);
        }
        if line.is_none() {
            return pause >= QUIET;
        }
    }
    true
}

fn read(session: &mut Session) -> Option<String> {
    let mut line = String::new();
    session.read_line(&mut line).ok()?;
    line.ends_with('\n').then_some(line)
}

/// The answer with this tag. The message goes out in two halves.
fn ask(session: &mut Session, tag: &str, command: &str, message: &str) -> Option<String> {
    write!(session.get_mut(), "{tag} {command}\r\n").ok()?;
    loop {
        let line = read(session)?;
        if line.starts_with('+') {
            let (first, second) = message.split_at(message.len() / 2);
            session.get_mut().write_all(first.as_bytes()).ok()?;
            thread::sleep(Duration::from_millis(200));
            session.get_mut().write_all(second.as_bytes()).ok()?;
        } else if line.starts_with(tag) {
            return Some(line);
        }
    }
}

fn is_open(session: &Session) -> bool {
    let socket = session.get_ref();
    socket.set_nonblocking(true).expect("a socket");
    let seen = socket.peek(&mut [0]);
    socket.set_nonblocking(false).expect("a socket");
    seen.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
}

/// Three backends, and a ring of three proxies before them.
fn open_tier(ledger: &Arc<Ledger>) -> Tier<()> {
    let start_backend = |site: &Site, at| {
        for (port, serve) in [
            (IMAP_PORT, serve_imap as Serve),
            (POP3_PORT, serve_pop3),
            (SUBMISSION_PORT, serve_submission),
        ] {
            let address = (backend_address(site, at), port);
            serve_all(address.into(), at, serve, Arc::clone(ledger));
        }
    };
    Tier::builder()
        .proxies(EACH)
        .backends(EACH, start_backend)
        .imap()
        .listener("pop3", 1110, "")
        .listener("submission", 1587, "")
        .set("pop3_backend_port", &POP3_PORT.to_string())
        .set("submission_backend_port", &SUBMISSION_PORT.to_string())
        .start()
}

/// Empties a backend, and another proxy than the one that is asked.
fn maintain(tier: &Tier<()>, ledger: &Ledger, at: usize) {
    let proxies = &tier.proxies;
    let (host, next) = (tier.backend(at), (at + 1) % EACH);
    let leaving = &proxies[next];
    assert!(ledger.sessions_at(at) > 0);
    // Longer than anything is under way: nobody is cut off.
    let (graceful, limit) = ("2 min", Duration::from_secs(130));
    let drain = [
        "backend", "drain", &host, "--within", graceful, "--rate", "1000",
    ];
    give(&proxies[at], &drain);
    ledger.turn(next);
    give(leaving, &["leave", "--gentle", "30 s"]);
    ledger.turn(next);
    clock::wait_within(limit, "the backend is empty", || {
        let backends = list(&proxies[at], &["backend", "list", "--local"]);
        let backend = backends.iter().find(|row| row["address"] == host)?;
        (backend["drain"]["state"] == "done").then_some(())
    });
    assert_eq!(ledger.sessions_at(at), 0);
    wait_until("the proxy is empty", || {
        list(leaving, &["user", "sessions", "--local"]).is_empty()
    });
    give(leaving, &["proxy", "resume"]);
    ledger.turn(next);
    give(&proxies[at], &["up", &host]);
}

/// Standard output is as without a ring.
fn only_local_counts_say_so(proxy: &Homing) {
    for (words, is_local) in [
        (&["kick", "nobody"][..], false),
        (&["user", "sessions", "--local"], true),
    ] {
        let (status, said) = order(&proxy.site, words);
        assert_eq!(status, 0, "{said}");
        let place = proxy.site.path("admin");
        let whose = format!("at {} alone: the ring has 3 proxies", place.display());
        assert_eq!(said.contains(&whose), is_local, "{words:?}: {said}");
    }
}

#[test]
fn nobody_notices_maintenance_under_load() {
    let ledger = Arc::new(Ledger::default());
    let tier = open_tier(&ledger);
    only_local_counts_say_so(&tier.proxies[0]);
    let address = |at| IpAddr::from(tier.proxy_ip(at));
    let begin_work = |number| {
        let worker = Worker {
            number,
            proxies: (0..EACH).map(address).collect(),
            ledger: Arc::clone(&ledger),
            commands: 0,
        };
        begin(move || match number % 5 {
            0 => worker.visit(),
            _ => worker.work(),
        })
    };
    let (short, long): (Vec<_>, Vec<_>) = (0..READERS).partition(|number| number % 5 == 0);
    let mut workers: Vec<_> = long.into_iter().map(&begin_work).collect();
    wait_until("all who stay are logged in", || {
        let sessions = (0..EACH).map(|at| ledger.sessions_at(at));
        sessions.sum::<usize>() == workers.len()
    });
    workers.extend(short.into_iter().map(&begin_work));
    (0..EACH).for_each(|at| maintain(&tier, &ledger, at));
    ledger.is_over.store(true, Ordering::Relaxed);
    for worker in workers {
        worker.join().expect("a reader");
    }
    let faults = ledger.faults.lock();
    let some = &faults[..faults.len().min(20)];
    assert!(faults.is_empty(), "{}: {some:#?}", faults.len());
    // Each backend and each proxy has lost all of its clients once.
    assert!(ledger.logins.load(Ordering::Relaxed) > 2 * READERS);
}
