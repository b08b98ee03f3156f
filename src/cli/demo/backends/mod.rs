//! The built-in backends: small IMAP and LMTP servers that can crash on demand. They accept any password that does not
//! begin with `wrong-`.
//!
//! | module | what |
//! |---|---|
//! | `state` | a backend's connections and mailboxes |
//! | `peer` | one connection |
//! | `imap`, `lmtp` | the dialogues |

mod imap;
mod lmtp;
mod peer;
mod state;

use std::io;
use std::net::{IpAddr, Shutdown, SocketAddr, TcpListener};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;
use socket2::SockRef;

use super::check::check;
use super::error::{DemoError, cannot};
use super::port::ReservedPort;
use homing_os::threads::{self, Cpus};
use peer::Peer;
use state::State;

pub(super) use imap::MARK;

/// The pause after an accept that has failed, such as for want of descriptors.
const PAUSE: Duration = Duration::from_millis(100);

/// Serves one connection. An error means that the other side has gone.
type Dialogue = fn(&mut Peer) -> io::Result<()>;

/// All backends. They have their ports in common, and serve until the process ends.
pub(super) struct Backends {
    all: Vec<Backend>,
    imap_port: ReservedPort,
    lmtp_port: ReservedPort,
}

impl Backends {
    /// Starts a backend at each address.
    pub(super) fn start(addresses: &[IpAddr]) -> Result<Backends, DemoError> {
        let imap_port = ReservedPort::at(addresses)?;
        let lmtp_port = ReservedPort::at(addresses)?;
        let backend = |&ip: &IpAddr| Backend {
            imap: SocketAddr::new(ip, imap_port.number()),
            lmtp: SocketAddr::new(ip, lmtp_port.number()),
            state: Arc::default(),
            listeners: Mutex::default(),
        };
        let all = Vec::from_iter(addresses.iter().map(backend));
        all.iter().try_for_each(Backend::start)?;
        Ok(Backends {
            all,
            imap_port,
            lmtp_port,
        })
    }

    pub(super) fn imap_port(&self) -> u16 {
        self.imap_port.number()
    }

    pub(super) fn lmtp_port(&self) -> u16 {
        self.lmtp_port.number()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Backend> {
        self.all.iter()
    }

    /// The backend that a client has reached.
    pub(super) fn at(&self, ip: IpAddr) -> Result<&Backend, DemoError> {
        let found = self.iter().find(|backend| backend.ip() == ip);
        found.ok_or_else(|| {
            DemoError::Check(format!("a client has reached {ip}, which is no backend"))
        })
    }
}

/// One backend, and what it has seen.
pub(super) struct Backend {
    imap: SocketAddr,
    lmtp: SocketAddr,
    state: Arc<Mutex<State>>,
    listeners: Mutex<Vec<Arc<TcpListener>>>,
}

impl Backend {
    pub(super) fn ip(&self) -> IpAddr {
        self.imap.ip()
    }

    /// Begins to listen, for the first time or after a crash.
    pub(super) fn start(&self) -> Result<(), DemoError> {
        self.state.lock().start();
        self.listen(self.imap, imap::serve)?;
        self.listen(self.lmtp, lmtp::serve)
    }

    fn listen(&self, address: SocketAddr, dialogue: Dialogue) -> Result<(), DemoError> {
        let listener =
            TcpListener::bind(address).map_err(cannot(format!("listen at {address}")))?;
        let listener = Arc::new(listener);
        self.listeners.lock().push(Arc::clone(&listener));
        let state = Arc::clone(&self.state);
        let work = move || accept(&listener, &state, dialogue);
        threads::spawn("demo-backend", Cpus::All, work).map_err(cannot("start a thread"))?;
        Ok(())
    }

    /// Refuses new connections and closes all others without a word, as the death of a backend's processes does.
    pub(super) fn crash(&self) {
        for listener in self.listeners.lock().drain(..) {
            // Only a socket that does not listen fails here.
            let _ = SockRef::from(&*listener).shutdown(Shutdown::Both);
        }
        self.state.lock().crash();
    }

    /// IMAP logins since the demo has begun.
    pub(super) fn logins(&self) -> u64 {
        self.state.lock().logins()
    }

    /// Whether the last mail that was delivered or uploaded here for a user ends with `text`. A proxy adds headers above.
    pub(super) fn has_mail(&self, user: &str, text: &str) -> bool {
        let state = self.state.lock();
        state.mail_of(user).is_some_and(|mail| mail.ends_with(text))
    }

    /// Fails unless the IMAP sessions here are just those of `users`: a sorted list, with a name for each session.
    pub(super) fn check_sessions(&self, users: &[&str]) -> Result<(), DemoError> {
        let found = self.state.lock().session_users();
        check(found == users, || {
            format!(
                "backend {} has sessions of {found:?} instead of {users:?}",
                self.ip()
            )
        })
    }
}

/// Serves each connection in a thread of its own, until the listener is shut down.
fn accept(listener: &TcpListener, state: &Arc<Mutex<State>>, dialogue: Dialogue) {
    for stream in listener.incoming() {
        match stream {
            Ok(stream) => {
                if let Ok(mut peer) = Peer::admit(stream, state) {
                    // Without a thread the connection is closed.
                    let _ = threads::spawn("demo-session", Cpus::All, move || dialogue(&mut peer));
                }
            }
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => return,
            Err(_) => thread::sleep(PAUSE),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpStream;

    use super::*;
    use crate::demo::client::{ImapClient, deliver};

    const MAIL: &str = "Subject: Test\r\n\r\nHello.\r\n";

    fn backends() -> Backends {
        Backends::start(&[61, 62].map(|host| IpAddr::from([127, 0, 0, host]))).unwrap()
    }

    #[test]
    fn a_fetch_tells_the_length_of_its_mail() {
        for backend in backends().iter() {
            let mut stream = TcpStream::connect(backend.imap).unwrap();
            let commands = b"a LOGIN b c\r\na3 uid fetch 1 BODY[]\r\nz LOGOUT\r\n";
            stream.write_all(commands).unwrap();
            let mut text = String::new();
            stream.read_to_string(&mut text).unwrap();
            let (head, rest) = text.split_once("}\r\n").unwrap();
            let (_, length) = head.split_once('{').unwrap();
            let (mail, end) = rest.split_at(length.parse().unwrap());
            assert!(mail.ends_with(&format!("This mail is on {}.\r\n", backend.ip())));
            let rest = ")\r\na3 OK Done.\r\n* BYE Logging out.\r\nz OK Done.\r\n";
            assert_eq!(end, rest);
        }
    }

    #[test]
    fn only_the_backend_that_has_stored_a_mail_shows_it() {
        let backends = backends();
        deliver(backends.all[0].lmtp, "ann", MAIL).unwrap();
        let shows = |backend: &Backend| {
            let mut client = ImapClient::log_in(backend.imap, "ann").unwrap();
            client.fetch().unwrap().contains(MAIL)
        };
        assert_eq!(Vec::from_iter(backends.iter().map(shows)), [true, false]);
    }
}
