//! Small IMAP servers for the demo. Any password is right, and each has one message, which says at which
//! backend it is.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

const OFFER: &str = "IMAP4rev1 SASL-IR ID";
/// Longest line that is read. A mail reader's have some hundred bytes.
const MAX_LINE: u64 = 8192;
/// Sessions of all servers at a time. The demo itself has some dozens.
const MAX_SESSIONS: usize = 1000;
/// As long as a mail reader may be silent by IMAP's rules.
const SILENCE: Duration = Duration::from_secs(30 * 60);
/// Ports that are tried: one must be free at all addresses.
const TRIES: usize = 20;
/// After an accept that has failed, such as for want of descriptors.
const PAUSE: Duration = Duration::from_millis(100);
use homing_net::threads::{self, Cpus};

/// Serves at these addresses, on one port, until the process ends. Returns the port.
///
/// # Errors
/// An address is not this machine's, or no port is free.
pub(super) fn serve(addresses: &[IpAddr]) -> io::Result<u16> {
    let mut bound = bind(addresses);
    for _ in 1..TRIES {
        match &bound {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => bound = bind(addresses),
            _ => break,
        }
    }
    let (port, listeners) = bound?;
    let sessions = Arc::new(AtomicUsize::new(0));
    for listener in listeners {
        let sessions = Arc::clone(&sessions);
        threads::spawn("demo-backend", Cpus::All, move || {
            accept(&listener, &sessions)
        })?;
    }
    Ok(port)
}

fn bind(addresses: &[IpAddr]) -> io::Result<(u16, Vec<TcpListener>)> {
    let (mut port, mut listeners) = (0, Vec::with_capacity(addresses.len()));
    for &ip in addresses {
        let listener = TcpListener::bind(SocketAddr::new(ip, port))?;
        port = listener.local_addr()?.port();
        listeners.push(listener);
    }
    Ok((port, listeners))
}

fn accept(listener: &TcpListener, sessions: &Arc<AtomicUsize>) {
    for stream in listener.incoming() {
        let Ok(stream) = stream else {
            thread::sleep(PAUSE);
            continue;
        };
        if sessions.fetch_add(1, Ordering::Relaxed) < MAX_SESSIONS {
            let sessions = Arc::clone(sessions);
            let session = move || {
                // An error means that the other side has gone.
                let _ = talk(stream);
                sessions.fetch_sub(1, Ordering::Relaxed);
            };
            if threads::spawn("demo-session", Cpus::All, session).is_ok() {
                continue;
            }
        }
        sessions.fetch_sub(1, Ordering::Relaxed);
    }
}

fn talk(stream: TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(SILENCE))?;
    let backend = stream.local_addr()?.ip();
    let mut out = stream.try_clone()?;
    let mut input = BufReader::new(stream);
    let mut text = format!("* OK [CAPABILITY {OFFER}] Demo backend {backend} ready.\r\n");
    loop {
        out.write_all(text.as_bytes())?;
        let mut line = Vec::new();
        let count = (&mut input).take(MAX_LINE).read_until(b'\n', &mut line)?;
        if count == 0 || line.last() != Some(&b'\n') {
            return Ok(());
        }
        match answer(String::from_utf8_lossy(&line).trim_end(), backend) {
            Said::More(answer) => text = answer,
            Said::Last(answer) => return out.write_all(answer.as_bytes()),
        }
    }
}

/// What is said to a line.
#[derive(Debug, PartialEq, Eq)]
enum Said {
    More(String),
    Last(String),
}

fn answer(line: &str, backend: IpAddr) -> Said {
    let mut words = line.split(' ');
    let tag = words.next().unwrap_or_default();
    let name = words.next().unwrap_or_default().to_ascii_uppercase();
    // `UID FETCH` and `FETCH` differ in what is not looked at here.
    let name = match name.as_str() {
        "UID" => words.next().unwrap_or_default().to_ascii_uppercase(),
        _ => name,
    };
    let before = match name.as_str() {
        "LOGOUT" => return Said::Last(format!("* BYE Logging out.\r\n{tag} OK Done.\r\n")),
        "CAPABILITY" => format!("* CAPABILITY {OFFER}\r\n"),
        "ID" => format!("* ID (\"name\" \"Homing demo\" \"remark\" \"{MARK}{backend}\")\r\n"),
        "LIST" => "* LIST () \"/\" INBOX\r\n".to_owned(),
        "SELECT" | "EXAMINE" => {
            "* 1 EXISTS\r\n* FLAGS ()\r\n* OK [UIDVALIDITY 1] Valid.\r\n".to_owned()
        }
        "SEARCH" => "* SEARCH 1\r\n".to_owned(),
        "FETCH" => {
            let message = format!("Subject: Hello\r\n\r\nThis message is at {backend}.\r\n");
            let length = message.len();
            format!("* 1 FETCH (UID 1 BODY[] {{{length}}}\r\n{message})\r\n")
        }
        "LOGIN" | "AUTHENTICATE" | "NOOP" | "CLOSE" => String::new(),
        _ => return Said::More(format!("{tag} BAD The demo does not know {name:?}.\r\n")),
    };
    Said::More(format!("{before}{tag} OK Done.\r\n"))
}

/// In the answer to `ID` the backend's address stands after it.
pub(super) const MARK: &str = "backend=";

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    #[test]
    fn a_message_has_the_length_that_is_told() {
        let Said::More(text) = answer("a3 uid fetch 1 BODY[]", Ipv4Addr::LOCALHOST.into()) else {
            panic!("the session goes on");
        };
        let (head, rest) = text.split_once("}\r\n").unwrap();
        let (_, length) = head.split_once('{').unwrap();
        let (message, end) = rest.split_at(length.parse().unwrap());
        assert!(message.ends_with("This message is at 127.0.0.1.\r\n"));
        assert_eq!(end, ")\r\na3 OK Done.\r\n");
    }

    #[test]
    fn servers_share_a_port() {
        let addresses = [61, 62, 63].map(|last| IpAddr::from([127, 0, 0, last]));
        let port = serve(&addresses).unwrap();
        for ip in addresses {
            let mut stream = TcpStream::connect((ip, port)).unwrap();
            stream.write_all(b"a LOGIN b c\r\nz LOGOUT\r\n").unwrap();
            let mut text = String::new();
            stream.read_to_string(&mut text).unwrap();
            assert!(text.contains(&format!("backend {ip} ready")), "{text}");
            assert!(text.ends_with("a OK Done.\r\n* BYE Logging out.\r\nz OK Done.\r\n"));
        }
    }
}
