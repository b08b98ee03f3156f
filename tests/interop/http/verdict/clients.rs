//! Users who log in and get mail again and again, and count their own failures.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use socket2::{Domain, Socket, Type};

use homing_kit::tier::LMTP_PORT;

pub const IMAPS_PORT: u16 = 1993;
/// One user for each pair of a proxy and a backend.
pub const USERS: usize = 9;
const PAUSE: Duration = Duration::from_secs(3);
const GIVES_UP_AFTER: Duration = Duration::from_secs(12);

pub type Session = BufReader<StreamOwned<ClientConnection, TcpStream>>;

pub fn user_name(number: usize) -> String {
    format!("user{number}@example.org")
}

/// A mail client, and the MTA that has mail for it.
#[derive(Clone)]
pub struct MailClient {
    /// As behind a load balancer, the first proxy that accepts the connection serves it.
    pub proxies: [Ipv4Addr; 3],
    pub source: Ipv4Addr,
    pub tls: Arc<ClientConfig>,
    pub password: String,
}

impl MailClient {
    pub fn log_in(&self, user: &str) -> io::Result<Session> {
        let socket = self.connect(IMAPS_PORT)?;
        let name = ServerName::from(socket.peer_addr()?.ip());
        let tls = ClientConnection::new(Arc::clone(&self.tls), name).map_err(io::Error::other)?;
        let mut session = BufReader::new(StreamOwned::new(tls, socket));
        let login = format!("a LOGIN {user} {}\r\n", self.password);
        exchange(&mut session, &login, "a OK")?;
        Ok(session)
    }

    fn deliver(&self, user: &str) -> io::Result<()> {
        let mut connection = BufReader::new(self.connect(LMTP_PORT)?);
        for (command, code) in [
            ("", "220"),
            ("LHLO mx\r\n", "250"),
            ("MAIL FROM:<>\r\n", "250"),
            (&format!("RCPT TO:<{user}>\r\n"), "250"),
            ("DATA\r\n", "354"),
            ("Subject: hello\r\n\r\nHello.\r\n.\r\n", "250"),
        ] {
            exchange(&mut connection, command, code)?;
        }
        Ok(())
    }

    fn connect(&self, port: u16) -> io::Result<TcpStream> {
        for proxy in self.proxies {
            let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
            socket.bind(&SocketAddr::from((self.source, 0)).into())?;
            socket.set_read_timeout(Some(GIVES_UP_AFTER))?;
            if socket
                .connect(&SocketAddr::from((proxy, port)).into())
                .is_ok()
            {
                return Ok(socket.into());
            }
        }
        Err(io::ErrorKind::ConnectionRefused.into())
    }
}

/// Sends a command of IMAP or LMTP. The last line of its response is an error unless it begins with `success`.
fn exchange(
    connection: &mut BufReader<impl Read + Write>,
    command: &str,
    success: &str,
) -> io::Result<()> {
    connection.get_mut().write_all(command.as_bytes())?;
    for line in connection.lines() {
        let line = line?;
        if line.starts_with("* ") || line.get(3..4) == Some("-") {
            continue;
        }
        return match line.starts_with(success) {
            true => Ok(()),
            false => Err(io::Error::other(line)),
        };
    }
    Err(io::ErrorKind::UnexpectedEof.into())
}

/// The last outcome of each user. The users stop when this is dropped.
pub struct Clients(Arc<Mutex<Vec<io::Result<()>>>>);

impl Clients {
    /// Users 0 to 2 prefer the first proxy, 3 to 5 the second, and 6 to 8 the third.
    pub fn start(client: &MailClient) -> Clients {
        let untried = (0..USERS).map(|_| Err(io::Error::other("not tried yet")));
        let outcomes = Arc::new(Mutex::new(Vec::from_iter(untried)));
        for number in 0..USERS {
            let outcomes = Arc::downgrade(&outcomes);
            let user = user_name(number);
            let mut client = client.clone();
            client.proxies.rotate_left(number / 3);
            thread::spawn(move || {
                while outcomes.strong_count() > 0 {
                    let login = client.log_in(&user).map(drop);
                    let delivery = client.deliver(&user);
                    if let Some(outcomes) = outcomes.upgrade() {
                        outcomes.lock()[number] = login.and(delivery);
                    }
                    thread::sleep(PAUSE);
                }
            });
        }
        Clients(outcomes)
    }

    /// Checks that exactly these users have failed their last login or delivery.
    pub fn check(&self, failing: &[usize]) -> Result<(), String> {
        let outcomes = self.0.lock();
        let failed = Vec::from_iter((0..USERS).filter(|number| outcomes[*number].is_err()));
        match failed == failing {
            true => Ok(()),
            false => Err(format!("the clients have seen {outcomes:?}")),
        }
    }
}
