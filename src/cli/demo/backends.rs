//! Small IMAP and LMTP servers for the demo. Any password is right. Each mailbox has one message: the last that was
//! delivered to this backend, if it is for this user, or else one that names the backend.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use arc_swap::ArcSwap;
use homing_net::threads::{self, Cpus};

const OFFER: &str = "IMAP4rev1 SASL-IR ID";
/// Longest line that is read. A mail client's have some hundred bytes.
const MAX_LINE: u64 = 8192;
/// Bytes of a message that are kept: enough to try a delivery by hand.
const MAX_MESSAGE: usize = 64 << 10;
/// Sessions of all servers at a time. The demo itself has some dozens.
const MAX_SESSIONS: usize = 1000;
/// As long as a mail client may be silent by IMAP's rules.
const SILENCE: Duration = Duration::from_secs(30 * 60);
/// Ports that are tried: one must be free at all addresses.
const TRIES: usize = 20;
/// After an accept that has failed, such as for want of descriptors.
const PAUSE: Duration = Duration::from_millis(100);
/// In the answer to `ID` the backend's address stands after it.
pub(super) const MARK: &str = "backend=";

/// Where all backends listen.
pub(super) struct BackendPorts {
    pub(super) imap: u16,
    pub(super) lmtp: u16,
}

#[derive(Default)]
struct Mail {
    recipients: Vec<String>,
    text: String,
}

struct Backend {
    ip: IpAddr,
    delivered: ArcSwap<Mail>,
}

/// Serves one connection. An error means that the other side has gone.
type Talk = fn(&mut Peer, &Backend) -> io::Result<()>;

/// Serves at these addresses until the process ends.
///
/// # Errors
/// An address is not this machine's, or no port is free.
pub(super) fn serve(addresses: &[IpAddr]) -> io::Result<BackendPorts> {
    let backend = |&ip| {
        let delivered = ArcSwap::default();
        Arc::new(Backend { ip, delivered })
    };
    let backends: Vec<_> = addresses.iter().map(backend).collect();
    let sessions = Arc::new(AtomicUsize::new(0));
    let listen = |talk: Talk| -> io::Result<u16> {
        let mut bound = bind(addresses);
        for _ in 1..TRIES {
            match &bound {
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => bound = bind(addresses),
                _ => break,
            }
        }
        let (port, listeners) = bound?;
        for (listener, backend) in listeners.into_iter().zip(backends.iter().cloned()) {
            let sessions = Arc::clone(&sessions);
            threads::spawn("demo-backend", Cpus::All, move || {
                accept(&listener, &sessions, &backend, talk)
            })?;
        }
        Ok(port)
    };
    Ok(BackendPorts {
        imap: listen(imap)?,
        lmtp: listen(lmtp)?,
    })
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

fn accept(listener: &TcpListener, sessions: &Arc<AtomicUsize>, backend: &Arc<Backend>, talk: Talk) {
    for stream in listener.incoming() {
        let Ok(stream) = stream else {
            thread::sleep(PAUSE);
            continue;
        };
        if sessions.fetch_add(1, Ordering::Relaxed) < MAX_SESSIONS {
            let (sessions, backend) = (Arc::clone(sessions), Arc::clone(backend));
            let session = move || {
                let _ = Peer::new(stream).and_then(|mut peer| talk(&mut peer, &backend));
                sessions.fetch_sub(1, Ordering::Relaxed);
            };
            if threads::spawn("demo-session", Cpus::All, session).is_ok() {
                continue;
            }
        }
        sessions.fetch_sub(1, Ordering::Relaxed);
    }
}

struct Peer(BufReader<TcpStream>);

impl Peer {
    fn new(stream: TcpStream) -> io::Result<Peer> {
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(SILENCE))?;
        Ok(Peer(BufReader::new(stream)))
    }

    fn say(&mut self, text: &str) -> io::Result<()> {
        self.0.get_ref().write_all(text.as_bytes())
    }

    /// The next line, with its end.
    fn line(&mut self) -> io::Result<String> {
        let mut line = Vec::new();
        (&mut self.0).take(MAX_LINE).read_until(b'\n', &mut line)?;
        match line.last() {
            Some(b'\n') => Ok(String::from_utf8_lossy(&line).into_owned()),
            _ => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }
}

fn lmtp(peer: &mut Peer, backend: &Backend) -> io::Result<()> {
    peer.say(&format!("220 Demo backend {} ready.\r\n", backend.ip))?;
    let mut mail = Mail::default();
    loop {
        let line = peer.line()?;
        match line.get(..4).unwrap_or_default() {
            "QUIT" => return peer.say("221 2.0.0 Bye\r\n"),
            "MAIL" => mail = Mail::default(),
            "RCPT" => (mail.recipients).extend(line.split(['<', '>']).nth(1).map(str::to_owned)),
            "DATA" => {
                peer.say("354 OK\r\n")?;
                let mut line = peer.line()?;
                while line != ".\r\n" {
                    if mail.text.len() < MAX_MESSAGE {
                        mail.text += line.strip_prefix('.').unwrap_or(&line);
                    }
                    line = peer.line()?;
                }
                let saved = format!("250 2.0.0 Saved at {}\r\n", backend.ip);
                let answers = saved.repeat(mail.recipients.len());
                backend.delivered.store(Arc::new(std::mem::take(&mut mail)));
                peer.say(&answers)?;
                continue;
            }
            _ => {}
        }
        peer.say("250 OK\r\n")?;
    }
}

fn imap(peer: &mut Peer, backend: &Backend) -> io::Result<()> {
    let ip = backend.ip;
    peer.say(&format!(
        "* OK [CAPABILITY {OFFER}] Demo backend {ip} ready.\r\n"
    ))?;
    let mut user = String::new();
    loop {
        let line = peer.line()?;
        let mut words = line.split_whitespace();
        let tag = words.next().unwrap_or_default();
        // `UID FETCH` and `FETCH` differ in what is not looked at here.
        let name = words.find(|word| !word.eq_ignore_ascii_case("UID"));
        let before = match name.unwrap_or_default().to_ascii_uppercase().as_str() {
            "LOGOUT" => return peer.say(&format!("* BYE Logging out.\r\n{tag} OK Done.\r\n")),
            "CAPABILITY" => format!("* CAPABILITY {OFFER}\r\n"),
            "ID" => format!("* ID (\"name\" \"Homing demo\" \"remark\" \"{MARK}{ip}\")\r\n"),
            "LIST" => "* LIST () \"/\" INBOX\r\n".to_owned(),
            "SELECT" | "EXAMINE" => {
                "* 1 EXISTS\r\n* FLAGS ()\r\n* OK [UIDVALIDITY 1] Valid.\r\n".to_owned()
            }
            "SEARCH" => "* SEARCH 1\r\n".to_owned(),
            "FETCH" => {
                let mail = backend.delivered.load();
                let message = match mail.recipients.contains(&user) {
                    true => mail.text.clone(),
                    false => format!("Subject: Hello\r\n\r\nThis message is at {ip}.\r\n"),
                };
                let length = message.len();
                format!("* 1 FETCH (UID 1 BODY[] {{{length}}}\r\n{message})\r\n")
            }
            "LOGIN" => {
                user = words.next().unwrap_or_default().replace('"', "");
                String::new()
            }
            "AUTHENTICATE" | "NOOP" | "CLOSE" => String::new(),
            name => {
                peer.say(&format!("{tag} BAD The demo does not know {name:?}.\r\n"))?;
                continue;
            }
        };
        peer.say(&format!("{before}{tag} OK Done.\r\n"))?;
    }
}

#[cfg(test)]
mod tests {
    use super::super::delivery::{deliver, is_in_inbox};
    use super::*;

    #[test]
    fn servers_share_a_port_and_tell_the_length_of_a_message() {
        let addresses = [61, 62, 63].map(|last| IpAddr::from([127, 0, 0, last]));
        let ports = serve(&addresses).unwrap();
        for ip in addresses {
            let mut stream = TcpStream::connect((ip, ports.imap)).unwrap();
            let commands = b"a LOGIN b c\r\na3 uid fetch 1 BODY[]\r\nz LOGOUT\r\n";
            stream.write_all(commands).unwrap();
            let mut text = String::new();
            stream.read_to_string(&mut text).unwrap();
            let (head, rest) = text.split_once("}\r\n").unwrap();
            let (_, length) = head.split_once('{').unwrap();
            let (message, end) = rest.split_at(length.parse().unwrap());
            assert!(message.ends_with(&format!("This message is at {ip}.\r\n")));
            let rest = ")\r\na3 OK Done.\r\n* BYE Logging out.\r\nz OK Done.\r\n";
            assert_eq!(end, rest);
        }
    }

    #[test]
    fn only_the_backend_that_has_stored_a_message_shows_it() {
        let addresses = [64, 65].map(|last| IpAddr::from([127, 0, 0, last]));
        let ports = serve(&addresses).unwrap();
        deliver((addresses[0], ports.lmtp).into()).unwrap();
        let shown = addresses.map(|ip| is_in_inbox((ip, ports.imap).into()).unwrap());
        assert_eq!(shown, [true, false]);
    }
}
