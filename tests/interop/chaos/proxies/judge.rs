//! The judge sees only what backends see. A command is late if its backend's kernel has received it after a login of the
//! same user at another backend.
//!
//! At each login the judge asks the kernel how many bytes the user's sessions at other backends have received. Only bytes
//! behind that count are late. So it does not matter when a mock gets to read a command.

use std::collections::BTreeMap;
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::os::fd::AsRawFd;
use std::sync::{Arc, Weak};
use std::time::Instant;

use parking_lot::Mutex;
use socket2::SockRef;

use homing_kit::e2e::now;

/// Late commands that a failed test shows.
const SHOWN: usize = 10;

/// A session at a backend.
#[derive(Clone, Debug)]
pub struct Login {
    pub user: String,
    /// The backend's host.
    pub backend: usize,
    /// The proxy's end of the connection.
    pub via: SocketAddr,
    pub since: Instant,
    /// The names of the commands that have run.
    pub commands: Vec<String>,
    /// The mock drops it when the session has ended.
    stream: Weak<TcpStream>,
    /// The first later login at another backend, and how many bytes this session had received by then.
    superseded: Option<(usize, u64)>,
}

impl Login {
    pub fn is_open(&self) -> bool {
        self.stream.strong_count() > 0
    }
}

#[derive(Default)]
pub struct Judge(Mutex<Record>);

#[derive(Default)]
struct Record {
    /// Numbered by their order.
    logins: Vec<Login>,
    by_user: BTreeMap<String, Vec<usize>>,
    late: Vec<String>,
}

impl Judge {
    /// A backend has accepted a user. Returns the number of the session.
    pub fn log_in(
        &self,
        user: &str,
        backend: usize,
        via: SocketAddr,
        stream: &Arc<TcpStream>,
    ) -> usize {
        let Record {
            logins, by_user, ..
        } = &mut *self.0.lock();
        let (number, others) = (logins.len(), by_user.entry(user.to_owned()).or_default());
        for &other in others.iter() {
            let other = &mut logins[other];
            if let Some(stream) = other.stream.upgrade().filter(|_| other.backend != backend) {
                other
                    .superseded
                    .get_or_insert((number, bytes_received(&stream)));
            }
        }
        others.push(number);
        logins.push(Login {
            user: user.to_owned(),
            backend,
            via,
            since: now(),
            commands: Vec::new(),
            stream: Arc::downgrade(stream),
            superseded: None,
        });
        number
    }

    /// A session runs a command whose last byte was byte `end` of its connection.
    pub fn run(&self, session: usize, command: &str, end: u64) {
        let Record { logins, late, .. } = &mut *self.0.lock();
        logins[session].commands.push(command.to_owned());
        let old = &logins[session];
        if let Some((new, _)) = old.superseded.filter(|(_, received)| end > *received) {
            let new = &logins[new];
            late.push(format!(
                "{command} of {} reached host {} from {}, {:.1?} after a login at host {} from {} ({} commands)",
                old.user,
                old.backend,
                old.via,
                new.since.elapsed(),
                new.backend,
                new.via,
                new.commands.len(),
            ));
        }
    }

    /// Resets all sessions of a backend, as its crash would.
    pub fn reset_sessions(&self, backend: usize) {
        let logins = self.open().into_iter().filter(|it| it.backend == backend);
        for stream in logins.filter_map(|it| it.stream.upgrade()) {
            let _ = SockRef::from(&*stream).set_linger(Some(Default::default()));
            let _ = stream.shutdown(Shutdown::Both);
        }
    }

    /// The sessions that have not ended.
    pub fn open(&self) -> Vec<Login> {
        let record = self.0.lock();
        record
            .logins
            .iter()
            .filter(|it| it.is_open())
            .cloned()
            .collect()
    }

    /// All sessions that a user has had, the oldest first.
    pub fn logins(&self, user: &str) -> Vec<Login> {
        let record = self.0.lock();
        let numbers = record.by_user.get(user).into_iter().flatten();
        numbers.map(|it| record.logins[*it].clone()).collect()
    }

    /// The backends of these sessions.
    pub fn backends(&self, user: &str) -> Vec<usize> {
        self.logins(user).iter().map(|it| it.backend).collect()
    }

    /// Whether a user has sessions on two backends.
    pub fn is_anybody_split(&self) -> bool {
        let mut homes = BTreeMap::new();
        let differs = |it: Login| *homes.entry(it.user).or_insert(it.backend) != it.backend;
        self.open().into_iter().any(differs)
    }

    /// How often a user has logged in at another backend than the last time.
    pub fn moves(&self) -> usize {
        let record = self.0.lock();
        let is_move =
            |pair: &&[usize]| record.logins[pair[0]].backend != record.logins[pair[1]].backend;
        let pairs = record.by_user.values().flat_map(|it| it.windows(2));
        pairs.filter(is_move).count()
    }

    /// Sessions and commands so far.
    pub fn totals(&self) -> (usize, usize) {
        let logins = &self.0.lock().logins;
        (
            logins.len(),
            logins.iter().map(|it| it.commands.len()).sum(),
        )
    }

    /// Begins again after a partition without fencing. Returns the number of late commands until now.
    pub fn excuse(&self) -> usize {
        let mut record = self.0.lock();
        record.logins.iter_mut().for_each(|it| it.superseded = None);
        std::mem::take(&mut record.late).len()
    }

    /// A line for each late command.
    pub fn late(&self) -> Vec<String> {
        self.0.lock().late.clone()
    }

    #[track_caller]
    pub fn assert_nothing_late(&self) {
        let late = self.late();
        let shown = late[..late.len().min(SHOWN)].join("\n");
        assert!(late.is_empty(), "{} late commands:\n{shown}", late.len());
    }
}

/// All bytes that the kernel has received on a connection, read or not.
fn bytes_received(stream: &TcpStream) -> u64 {
    let mut size = size_of::<libc::tcp_info>() as libc::socklen_t;
    // SAFETY: tcp_info has only integers, and the kernel writes at most `size` bytes.
    unsafe {
        let mut info: libc::tcp_info = std::mem::zeroed();
        let (fd, value) = (stream.as_raw_fd(), (&raw mut info).cast());
        let done = libc::getsockopt(fd, libc::IPPROTO_TCP, libc::TCP_INFO, value, &raw mut size);
        assert_eq!(done, 0, "TCP_INFO");
        info.tcpi_bytes_received
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::super::backends::{Backend, Protocol, State};
    use super::super::client::Client;
    use super::*;
    use homing_kit::e2e::{PATIENCE, wait_until};

    /// A backend on loopback, and a session of ann there.
    fn session_at(host: usize, judge: &Arc<Judge>) -> (Backend, Client) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut client = Client::connect(listener.local_addr().unwrap()).unwrap();
        let backend = Backend::new(host, judge);
        backend.serve(listener, Protocol::Imap);
        client.log_in("ann").unwrap();
        (backend, client)
    }

    #[test]
    #[should_panic(expected = "1 late commands:\nAPPEND of ann reached host 1")]
    fn a_command_behind_a_login_elsewhere_is_late() {
        let judge = Arc::default();
        let (_, mut old) = session_at(1, &judge);
        old.ask("NOOP").unwrap();
        let (_, mut new) = session_at(2, &judge);
        new.ask("NOOP").unwrap();
        old.send_append(5).unwrap();
        old.answer().unwrap();
        judge.assert_nothing_late();
    }

    #[test]
    fn a_command_that_the_kernel_had_before_the_login_is_not_late() {
        let judge = Arc::default();
        let (backend, mut old) = session_at(1, &judge);
        let stream = judge.open()[0].stream.upgrade().unwrap();
        backend.set(State::Stalled);
        let before = bytes_received(&stream);
        old.send("NOOP").unwrap();
        wait_until("the kernel has it", PATIENCE, || {
            bytes_received(&stream) > before
        });
        let _new = session_at(2, &judge);
        assert!(judge.is_anybody_split());
        assert!(judge.logins("ann")[0].commands.is_empty());
        backend.set(State::Serving);
        old.answer().unwrap();
        judge.assert_nothing_late();
        old.ask("NOOP").unwrap();
        assert_eq!((judge.excuse(), judge.moves()), (1, 1));
    }
}
