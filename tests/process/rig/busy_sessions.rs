//! Many sessions in all states, and a backend that checks every byte of theirs.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, LazyLock};
use std::thread;

use homing_kit::tls_client::trusting;
use homing_kit::wrong_password;
use rustls::{ClientConfig, ClientConnection, ServerConfig, ServerConnection, StreamOwned};

use homing_kit::imap_backend::{OFFER, Stream};
use homing_kit::standalone::SOON;

/// The message of FETCH and APPEND. Its text looks like responses and literals, and a shifted piece differs.
pub static MESSAGE: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let line = |number| format!("m OK {number:0900} {{5}}\r\n").into_bytes();
    (0..11_500).flat_map(line).collect()
});

type Connection = BufReader<Box<dyn Stream + Send>>;

fn read_line(connection: &mut Connection) -> io::Result<String> {
    let mut line = String::new();
    match connection.read_line(&mut line)? {
        0 => Err(io::ErrorKind::UnexpectedEof.into()),
        _ => Ok(line.trim_end().to_owned()),
    }
}

/// What the backends have seen.
#[derive(Default)]
pub struct Seen {
    pub logins: AtomicUsize,
    /// Logins whose connections are still open.
    pub sessions: AtomicUsize,
}

/// Starts an IMAP server with IDLE, FETCH, APPEND, a COMPRESS that changes no byte, and DIE, which closes.
pub fn start_backend(address: SocketAddr, tls: Option<Arc<ServerConfig>>, seen: &Arc<Seen>) {
    let (listener, seen) = (TcpListener::bind(address).unwrap(), Arc::clone(seen));
    thread::spawn(move || {
        for socket in listener.incoming().flatten() {
            let (tls, seen) = (tls.clone(), Arc::clone(&seen));
            thread::spawn(move || {
                // An error means that the other side has gone.
                if let Ok(connection) = greet(socket, tls) {
                    seen.logins.fetch_add(1, Relaxed);
                    seen.sessions.fetch_add(1, Relaxed);
                    let _ = serve(connection);
                    seen.sessions.fetch_sub(1, Relaxed);
                }
            });
        }
    });
}

/// Up to a login.
fn greet(mut socket: TcpStream, tls: Option<Arc<ServerConfig>>) -> io::Result<Connection> {
    socket.set_nodelay(true)?;
    let starttls = tls.as_ref().map_or("", |_| " STARTTLS");
    socket.write_all(format!("* OK [CAPABILITY {OFFER}{starttls}] ready\r\n").as_bytes())?;
    let mut spare = Some(socket.try_clone()?);
    let mut connection: Connection = BufReader::new(Box::new(socket));
    loop {
        let line = read_line(&mut connection)?;
        if let Some(rejection) = wrong_password::imap_rejection(&line) {
            connection.get_mut().write_all(rejection.as_bytes())?;
            continue;
        }
        let mut words = line.split(' ');
        let (tag, name) = (words.next().unwrap(), words.next().unwrap_or_default());
        let list = match name {
            "CAPABILITY" => format!("* CAPABILITY {OFFER}\r\n"),
            _ => String::new(),
        };
        let answer = format!("{list}{tag} OK [CAPABILITY {OFFER}] done\r\n");
        connection.get_mut().write_all(answer.as_bytes())?;
        match (name, &tls) {
            ("LOGIN" | "AUTHENTICATE", _) => return Ok(connection),
            ("STARTTLS", Some(tls)) => {
                let tls = ServerConnection::new(Arc::clone(tls)).unwrap();
                connection = BufReader::new(Box::new(StreamOwned::new(tls, spare.take().unwrap())));
            }
            _ => {}
        }
    }
}

fn serve(mut connection: Connection) -> io::Result<()> {
    let mut is_compressed = false;
    loop {
        let line = read_line(&mut connection)?;
        let (tag, command) = line.split_once(' ').unwrap_or_default();
        let mut status = "OK";
        match command {
            _ if is_compressed => {}
            "DIE" => return Ok(()),
            "COMPRESS DEFLATE" => is_compressed = true,
            "IDLE" => {
                connection.get_mut().write_all(b"+ idling\r\n")?;
                status = if read_line(&mut connection)? == "DONE" {
                    "OK"
                } else {
                    "BAD"
                };
            }
            "FETCH" => {
                let head = format!("* 1 FETCH (BODY[] {{{}}}\r\n", MESSAGE.len());
                for part in [head.as_bytes(), &MESSAGE, b")\r\n"] {
                    connection.get_mut().write_all(part)?;
                }
            }
            _ if command.starts_with("APPEND") => {
                connection.get_mut().write_all(b"+ go on\r\n")?;
                let mut message = vec![0; MESSAGE.len()];
                connection.read_exact(&mut message)?;
                let is_right = message == *MESSAGE && read_line(&mut connection)?.is_empty();
                status = if is_right { "OK" } else { "BAD" };
            }
            _ => {}
        }
        connection
            .get_mut()
            .write_all(format!("{tag} {status}\r\n").as_bytes())?;
    }
}

/// A client that is logged in. It has one descriptor, since there may be thousands.
pub struct Session(pub Connection, usize);

impl Session {
    /// `has_tls`: from the first byte.
    pub fn log_in(to: SocketAddr, has_tls: bool, user: &str) -> Session {
        static CONFIG: LazyLock<Arc<ClientConfig>> = LazyLock::new(|| Arc::new(trusting()));
        let socket = TcpStream::connect(to).unwrap();
        socket.set_read_timeout(Some(SOON)).unwrap();
        socket.set_nodelay(true).unwrap();
        let stream: Box<dyn Stream + Send> = match has_tls {
            true => {
                let tls = ClientConnection::new(Arc::clone(&CONFIG), to.ip().into());
                Box::new(StreamOwned::new(tls.unwrap(), socket))
            }
            false => Box::new(socket),
        };
        let mut session = Session(BufReader::new(stream), 0);
        assert!(session.line().starts_with("* OK"));
        let answer = session.say(&format!("a LOGIN {user} secret\r\n"));
        assert!(answer.starts_with("a OK"), "{answer}");
        session
    }

    pub fn send(&mut self, bytes: &[u8]) {
        self.0.get_mut().write_all(bytes).unwrap();
    }

    pub fn line(&mut self) -> String {
        read_line(&mut self.0).unwrap()
    }

    pub fn say(&mut self, text: &str) -> String {
        self.send(text.as_bytes());
        self.line()
    }

    /// One more command. False: the session is closed. A wrong answer, or none, fails the test.
    pub fn chat(&mut self) -> bool {
        self.1 += 1;
        let sent = self
            .0
            .get_mut()
            .write_all(format!("t{} NOOP\r\n", self.1).as_bytes());
        let answer = sent.and_then(|()| read_line(&mut self.0));
        let is_wrong = |error: &io::Error| {
            matches!(
                error.kind(),
                io::ErrorKind::WouldBlock | io::ErrorKind::InvalidData
            )
        };
        assert!(!answer.as_ref().is_err_and(is_wrong), "{answer:?}");
        answer.is_ok_and(|it| {
            assert_eq!(it, format!("t{} OK", self.1));
            true
        })
    }
}
