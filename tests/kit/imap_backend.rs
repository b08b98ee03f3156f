//! An IMAP server that lets everybody in whose password is `secret`, and remembers what it read.
//!
//! Homing's test with a wrong password is answered at once, and is only in [`Backend::tested_users`].

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::ops::DerefMut;
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use nix::sys::socket;
use parking_lot::{Mutex, MutexGuard};
use rustls::{ConnectionCommon, ServerConfig, ServerConnection, SideData, StreamOwned};

use crate::base64::unbase64;
use crate::wrong_password;

/// What is offered before a login.
pub const OFFER: &str = "IMAP4rev1 SASL-IR ID AUTH=PLAIN";

/// After the first login with this password it hangs up.
const ONCE: &str = "\"once\"";

/// Bytes that LAST has it send before it hangs up.
pub const LAST: usize = 4 << 20;

pub trait Stream: Read + Write {
    /// Says that nothing more comes. With TLS the sending side of TCP stays open.
    fn finish(&mut self) -> std::io::Result<()>;
}

impl Stream for TcpStream {
    fn finish(&mut self) -> std::io::Result<()> {
        self.shutdown(Shutdown::Write)
    }
}

impl Stream for UnixStream {
    fn finish(&mut self) -> std::io::Result<()> {
        self.shutdown(Shutdown::Write)
    }
}

impl<C: DerefMut<Target = ConnectionCommon<S>>, S: SideData> Stream for StreamOwned<C, TcpStream> {
    fn finish(&mut self) -> std::io::Result<()> {
        self.conn.send_close_notify();
        self.flush()
    }
}

/// A mock IMAP backend. Its threads end with their connections, and with the test program.
pub struct Backend {
    listener: Arc<TcpListener>,
    said: Arc<Mutex<Vec<String>>>,
    /// For each text that was counted: how many lines were searched, and how many had it.
    counted: Mutex<BTreeMap<String, (usize, usize)>>,
    door: Arc<Door>,
    flooded: Arc<AtomicU64>,
}

/// The connections of a listener, until [`Backend::close_port`].
fn until_closed(listener: &TcpListener) -> impl Iterator<Item = TcpStream> {
    let is_closed = |error: &std::io::Error| error.kind() == std::io::ErrorKind::InvalidInput;
    let open = listener
        .incoming()
        .take_while(move |result| !result.as_ref().is_err_and(is_closed));
    open.flatten()
}

impl Backend {
    /// New connections are refused from now on. Those that exist go on.
    pub fn close_port(&self) {
        let closed = socket::shutdown(self.listener.as_raw_fd(), socket::Shutdown::Read);
        closed.expect("a listening socket");
    }

    /// The next connections get no greeting, as if a full listen queue had dropped them.
    pub fn forget_connections(&self, count: usize) {
        self.door.to_forget.store(count, Ordering::SeqCst);
    }

    /// The connections so far, also the forgotten ones.
    pub fn connections(&self) -> usize {
        self.door.connections.load(Ordering::SeqCst)
    }

    /// Whether any password is right from now on, as with Dovecot's `nopassword`.
    pub fn accept_any_password(&self, accepts: bool) {
        self.door.is_open.store(accepts, Ordering::SeqCst);
    }

    /// The user of each login by which Homing has tested the password check.
    pub fn tested_users(&self) -> Vec<String> {
        self.door.tested_users.lock().clone()
    }

    /// Logins go on, but no mailbox opens any more.
    pub fn lose_storage(&self) {
        self.door.has_lost_storage.store(true, Ordering::SeqCst);
    }

    /// `number`: it says that to anyone who logs in.
    pub fn start(address: SocketAddr, offer: &str, number: usize) -> Backend {
        Backend::serving(address, offer, number, None)
    }

    /// One that can begin TLS.
    pub fn with_tls(address: SocketAddr, tls: Arc<ServerConfig>) -> Backend {
        Backend::serving(address, &format!("{OFFER} STARTTLS"), 0, Some(tls))
    }

    fn serving(
        address: SocketAddr,
        offer: &str,
        number: usize,
        tls: Option<Arc<ServerConfig>>,
    ) -> Backend {
        let listener = TcpListener::bind(address).expect("an address of the test's own network");
        let listener = Arc::new(listener);
        let arrivals = Arc::clone(&listener);
        let said = Arc::new(Mutex::new(Vec::new()));
        let (door, flooded) = (Arc::<Door>::default(), Arc::default());
        let (all, offer) = (Arc::clone(&said), offer.to_owned());
        let (entrance, sent) = (Arc::clone(&door), Arc::clone(&flooded));
        thread::spawn(move || {
            let mut forgotten = Vec::new();
            for socket in until_closed(&arrivals) {
                if entrance.forgets() {
                    forgotten.push(socket);
                    continue;
                }
                let (said, offer, tls) = (Arc::clone(&all), offer.clone(), tls.clone());
                let talk = Talk {
                    offer,
                    number,
                    said,
                    tls,
                    door: Arc::clone(&entrance),
                    flooded: Arc::clone(&sent),
                };
                // An error means that the other side has gone.
                thread::spawn(move || talk.serve(socket));
            }
        });
        Backend {
            listener,
            said,
            counted: Mutex::default(),
            door,
            flooded,
        }
    }

    /// One that begins so, and then never stops.
    pub fn babbling(address: SocketAddr, begin: &'static str) -> Backend {
        let listener = TcpListener::bind(address).expect("an address of the test's own network");
        let listener = Arc::new(listener);
        let arrivals = Arc::clone(&listener);
        thread::spawn(move || {
            for mut socket in until_closed(&arrivals) {
                thread::spawn(move || {
                    // An error means that the other side has gone.
                    let mut sent = socket.write_all(begin.as_bytes());
                    while sent.is_ok() {
                        sent = socket.write_all(&[b'x'; 4096]);
                    }
                });
            }
        });
        Backend {
            listener,
            said: Arc::default(),
            counted: Mutex::default(),
            door: Arc::default(),
            flooded: Arc::default(),
        }
    }

    /// Until this is dropped, LOGIN gets no answer.
    pub fn hold_logins(&self) -> MutexGuard<'_, ()> {
        self.door.lock.lock()
    }

    /// Until this is dropped, a test of the password check gets no answer.
    pub fn hold_tests(&self) -> MutexGuard<'_, ()> {
        self.door.tests.lock()
    }

    /// Until this is dropped, new connections get no greeting.
    pub fn hold_greetings(&self) -> MutexGuard<'_, ()> {
        self.door.greeting.lock()
    }

    /// The next `count` sessions that send STATUS never respond again.
    pub fn hang_at_status(&self, count: usize) {
        self.door.hangs.store(count, Ordering::SeqCst);
    }

    /// How many connections wait for their greeting.
    pub fn ungreeted(&self) -> usize {
        self.door.ungreeted.load(Ordering::SeqCst)
    }

    /// Each LOGIN takes so long from now on.
    pub fn delay_logins(&self, delay: Duration) {
        *self.door.delay.lock() = delay;
    }

    /// The most LOGIN commands that were ever without an answer at the same time.
    pub fn most_logins(&self) -> usize {
        self.door.most.load(Ordering::SeqCst)
    }

    /// Bytes that FLOOD has made it send.
    pub fn flooded(&self) -> u64 {
        self.flooded.load(Ordering::Relaxed)
    }

    /// Whether it has read a line with this text.
    pub fn has_read(&self, text: &str) -> bool {
        self.count_read(text) > 0
    }

    /// How many lines with this text it has read. Tests poll this while the connections wait for the same lock, so each
    /// line is searched only once.
    pub fn count_read(&self, text: &str) -> usize {
        let (mut counted, said) = (self.counted.lock(), self.said.lock());
        let (searched, found) = counted.entry(text.to_owned()).or_default();
        let new = &said[std::mem::replace(searched, said.len())..];
        *found += new.iter().filter(|line| line.contains(text)).count();
        *found
    }
}

/// Bytes of a flood that come at full speed: more than all buffers on the way hold. A proxy that discards the rest for
/// some seconds would keep a CPU busy.
const FAST_FLOOD: u64 = 32 << 20;

/// What each LOGIN passes before its answer.
#[derive(Default)]
struct Door {
    lock: Mutex<()>,
    /// The lock that each connection passes before its greeting.
    greeting: Mutex<()>,
    tests: Mutex<()>,
    ungreeted: AtomicUsize,
    delay: Mutex<Duration>,
    inside: AtomicUsize,
    most: AtomicUsize,
    /// The sessions that are still to hang at STATUS.
    hangs: AtomicUsize,
    has_lost_storage: AtomicBool,
    /// Any password is right.
    is_open: AtomicBool,
    tested_users: Mutex<Vec<String>>,
    connections: AtomicUsize,
    to_forget: AtomicUsize,
}

impl Door {
    /// Counts a new connection, and returns whether it is one of [`Backend::forget_connections`].
    fn forgets(&self) -> bool {
        self.connections.fetch_add(1, Ordering::SeqCst);
        let one_less = |left: usize| left.checked_sub(1);
        (self.to_forget)
            .try_update(Ordering::SeqCst, Ordering::SeqCst, one_less)
            .is_ok()
    }

    fn takes_hang(&self) -> bool {
        self.hangs
            .try_update(Ordering::SeqCst, Ordering::SeqCst, |left| {
                left.checked_sub(1)
            })
            .is_ok()
    }

    fn pass(&self) {
        let inside = self.inside.fetch_add(1, Ordering::SeqCst) + 1;
        self.most.fetch_max(inside, Ordering::SeqCst);
        drop(self.lock.lock());
        let delay = *self.delay.lock();
        thread::sleep(delay);
        self.inside.fetch_sub(1, Ordering::SeqCst);
    }
}

/// The name in LOGIN, or in AUTHENTICATE PLAIN with its message.
fn user_of_login(line: &str) -> String {
    match line.split_once(" AUTHENTICATE PLAIN ") {
        Some((_, message)) => {
            let message = String::from_utf8(unbase64(message)).expect("UTF-8");
            message.split('\0').nth(1).expect("a name").to_owned()
        }
        None => line.split('"').nth(1).unwrap_or_default().to_owned(),
    }
}

struct Talk {
    offer: String,
    number: usize,
    said: Arc<Mutex<Vec<String>>>,
    tls: Option<Arc<ServerConfig>>,
    door: Arc<Door>,
    flooded: Arc<AtomicU64>,
}

impl Talk {
    fn serve(&self, socket: TcpStream) -> std::io::Result<()> {
        socket.set_nodelay(true)?;
        let plain: Box<dyn Stream> = Box::new(socket.try_clone()?);
        let mut stream = BufReader::new(plain);
        self.door.ungreeted.fetch_add(1, Ordering::SeqCst);
        drop(self.door.greeting.lock());
        self.door.ungreeted.fetch_sub(1, Ordering::SeqCst);
        let greeting = format!("* OK [CAPABILITY {}] ready\r\n", self.offer);
        stream.get_mut().write_all(greeting.as_bytes())?;
        loop {
            let mut line = String::new();
            if stream.read_line(&mut line)? == 0 {
                return Ok(());
            }
            let line = line.trim_end();
            if let Some(rejection) = wrong_password::imap_rejection(line) {
                let answer = if self.is_open() {
                    self.answer(line)
                } else {
                    rejection
                };
                self.door.tested_users.lock().push(user_of_login(line));
                drop(self.door.tests.lock());
                stream.get_mut().write_all(answer.as_bytes())?;
                continue;
            }
            self.said.lock().push(line.to_owned());
            if let Some((tag, _)) = line.split_once(" AUTHENTICATE SCRAM-") {
                self.prove(&mut stream, tag)?;
                continue;
            }
            if line.contains(" LOGIN ") {
                self.door.pass();
            }
            if line.contains(" STATUS ") && self.door.takes_hang() {
                return std::io::copy(&mut stream, &mut std::io::sink()).map(drop);
            }
            let answer = self.answer(line);
            stream.get_mut().write_all(answer.as_bytes())?;
            if line.ends_with(ONCE) && self.count(ONCE) == 1 {
                return Ok(());
            }
            let mut words = line.split(' ').skip(1);
            match (words.next(), &self.tls) {
                (Some("LOGOUT"), _) => return Ok(()),
                (Some("STARTTLS"), Some(tls)) => {
                    let tls = ServerConnection::new(Arc::clone(tls)).expect("a configuration");
                    let secure = StreamOwned::new(tls, socket.try_clone()?);
                    stream = BufReader::new(Box::new(secure));
                }
                (Some("LAST"), _) => {
                    stream.get_mut().write_all(&vec![b'x'; LAST])?;
                    stream.get_mut().finish()?;
                    return std::io::copy(&mut stream, &mut std::io::sink()).map(drop);
                }
                // Slowly, so that bytes wait at the proxy.
                (Some("COUNT"), _) => {
                    let (mut buffer, mut count) = (vec![0; 64 << 10], 0);
                    while let more @ 1.. = stream.read(&mut buffer)? {
                        count += more;
                        thread::sleep(Duration::from_millis(1));
                    }
                    return write!(stream.get_mut(), "* {count} bytes\r\n");
                }
                (Some("FLOOD"), _) => loop {
                    stream.get_mut().write_all(&[b'x'; 4096])?;
                    if self.flooded.fetch_add(4096, Ordering::Relaxed) > FAST_FLOOD {
                        std::thread::sleep(Duration::from_millis(1));
                    }
                },
                _ => {}
            }
        }
    }

    /// Asks for a proof, and for leave to end. `wrong` is no proof, and after `gone` it hangs up.
    fn prove(&self, stream: &mut BufReader<Box<dyn Stream>>, tag: &str) -> std::io::Result<()> {
        let number = self.number;
        let mut answer = "+ YXNrZWQ=".to_owned();
        while answer.starts_with('+') {
            write!(stream.get_mut(), "{answer}\r\n")?;
            let mut line = String::new();
            stream.read_line(&mut line)?;
            let line = line.trim_end();
            self.said.lock().push(line.to_owned());
            answer = match line {
                "d3Jvbmc=" => format!("{tag} NO [AUTHENTICATIONFAILED] No such user"),
                "Z29uZQ==" => return Err(std::io::ErrorKind::ConnectionAborted.into()),
                "" => format!("{tag} OK [CAPABILITY IMAP4rev1 IDLE] Logged in at {number}"),
                _ => "+ bGFzdA==".to_owned(),
            };
        }
        write!(stream.get_mut(), "{answer}\r\n")
    }

    fn is_open(&self) -> bool {
        self.door.is_open.load(Ordering::SeqCst)
    }

    fn count(&self, end: &str) -> usize {
        let said = self.said.lock();
        said.iter().filter(|line| line.ends_with(end)).count()
    }

    fn answer(&self, line: &str) -> String {
        let (offer, number) = (&self.offer, self.number);
        let mut words = line.split(' ');
        let tag = words.next().unwrap_or_default();
        let name = words.next().unwrap_or_default().to_ascii_uppercase();
        let answer = match name.as_str() {
            "CAPABILITY" => format!("* CAPABILITY {offer}\r\n{tag} OK done"),
            "LOGIN" if line.ends_with("\"full\"") => format!("{tag} NO [LIMIT] Too many sessions"),
            "LOGIN" if line.ends_with("\"stuck\"") => {
                format!("{tag} NO [UNAVAILABLE] Too many (mail_max_userip_connections=10)")
            }
            "LOGIN"
                if !self.is_open() && !line.ends_with("\"secret\"") && !line.ends_with(ONCE) =>
            {
                format!("{tag} NO [AUTHENTICATIONFAILED] No such user")
            }
            "LOGIN" | "AUTHENTICATE" => {
                format!("{tag} OK [CAPABILITY IMAP4rev1 IDLE] Logged in at {number}")
            }
            "SELECT" | "EXAMINE" if self.door.has_lost_storage.load(Ordering::SeqCst) => {
                format!("{tag} NO [UNAVAILABLE] Internal error")
            }
            "ID" => format!("* ID (\"name\" \"Dovecot\")\r\n{tag} OK ID completed."),
            "IDLE" => "+ idling".to_owned(),
            "SEARCH" => "* OK Searched 50% of the mailbox".to_owned(),
            "LOGOUT" => format!("* BYE see you\r\n{tag} OK done"),
            _ => format!("{tag} OK done {name}"),
        };
        answer + "\r\n"
    }
}
