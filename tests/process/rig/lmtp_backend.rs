//! A scripted LMTP backend, tiers with such backends, and an MTA's side of the dialogue.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use crate::process::rig::stage::http;
use homing_kit::e2e::backend_address;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::{SOON, Site, wait_until};
use homing_kit::tier::{Builder, LMTP_BACKEND_PORT, LMTP_PORT, Proxy, Tier};

/// What goes wrong at a backend.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Fault {
    #[default]
    None,
    /// The backend takes the message, and answers only when the fault is gone.
    HangsAfterData,
    ClosesAfterData,
    /// Each recipient is over quota.
    Refuses,
    /// Each recipient gets this response to the message.
    Responds(&'static str),
    /// The backend offers STARTTLS, and cannot begin it.
    RejectsTls,
    /// After a connection's first message, lines that begin with `command` get `response`. `None`: it is closed.
    WhenReused {
        command: &'static str,
        response: Option<&'static str>,
    },
}

#[derive(Default)]
struct Shared {
    fault: Mutex<Fault>,
    /// Recipient and message.
    saved: Mutex<Vec<(String, Vec<u8>)>>,
    commands: Mutex<Vec<String>>,
    /// A connection was reset while it hung.
    was_reset: AtomicBool,
    has_quit_after_mail: AtomicBool,
}

/// A mock LMTP backend that refuses recipients that begin with `unknown`.
pub struct LmtpBackend {
    pub address: SocketAddr,
    shared: Arc<Shared>,
}

impl LmtpBackend {
    /// `offer`: its extensions, each behind `250-` and with its line end.
    fn start(address: SocketAddr, offer: &'static str) -> LmtpBackend {
        let listener = TcpListener::bind(address).expect("a free address");
        let shared = Arc::new(Shared::default());
        let all = Arc::clone(&shared);
        std::thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                let shared = Arc::clone(&all);
                std::thread::spawn(move || serve(&socket, offer, &shared));
            }
        });
        LmtpBackend { address, shared }
    }

    pub fn set(&self, fault: Fault) {
        *self.shared.fault.lock() = fault;
    }

    /// The messages that it has taken for a recipient.
    pub fn saved(&self, recipient: &str) -> Vec<Vec<u8>> {
        let saved = self.shared.saved.lock();
        let own = saved.iter().filter(|(to, _)| to == recipient);
        own.map(|(_, message)| message.clone()).collect()
    }

    pub fn has_read(&self, text: &str) -> bool {
        self.shared
            .commands
            .lock()
            .iter()
            .any(|it| it.contains(text))
    }

    /// Whether a connection that has carried a message got QUIT.
    pub fn has_quit_after_mail(&self) -> bool {
        self.shared.has_quit_after_mail.load(Ordering::Relaxed)
    }

    pub fn was_reset(&self) -> bool {
        self.shared.was_reset.load(Ordering::Relaxed)
    }
}

fn serve(mut socket: &TcpStream, offer: &str, shared: &Shared) -> io::Result<()> {
    let (mut reader, mut recipients) = (BufReader::new(socket), Vec::new());
    socket.set_nodelay(true)?;
    socket.write_all(b"220 backend ready\r\n")?;
    skip_proxy_header(&mut reader)?;
    let mut has_had_mail = false;
    loop {
        let mut line = String::new();
        reader.read_line(&mut line)?;
        shared.commands.lock().push(line.clone());
        let words: Vec<&str> = line.split([' ', '<', '>', '\r']).collect();
        let fault = *shared.fault.lock();
        if let Fault::WhenReused { command, response } = fault
            && has_had_mail
            && !line.is_empty()
            && line.starts_with(command)
        {
            socket.write_all(response.ok_or(io::ErrorKind::Other)?.as_bytes())?;
            continue;
        }
        has_had_mail |= matches!(words[0], "BDAT" | "DATA");
        shared
            .has_quit_after_mail
            .fetch_or(has_had_mail && words[0] == "QUIT", Ordering::Relaxed);
        let answer = match words[0] {
            "LHLO" if fault == Fault::RejectsTls => {
                format!("250-backend\r\n{offer}250-STARTTLS\r\n250 PIPELINING\r\n")
            }
            "STARTTLS" => "454 4.7.0 TLS not available\r\n".to_owned(),
            "LHLO" => format!("250-backend\r\n{offer}250 PIPELINING\r\n"),
            "XCLIENT" => "220 backend ready\r\n".to_owned(),
            "MAIL" => "250 2.1.0 OK\r\n".to_owned(),
            "RCPT" if words[2].starts_with("unknown") => "550 5.1.1 No such user\r\n".to_owned(),
            "RCPT" => {
                recipients.push(words[2].to_owned());
                "250 2.1.5 OK\r\n".to_owned()
            }
            "BDAT" => {
                let mut message = vec![0; words[1].parse().expect("a size")];
                reader.read_exact(&mut message)?;
                save(socket, &std::mem::take(&mut recipients), &message, shared)?
            }
            "DATA" => {
                socket.write_all(b"354 OK\r\n")?;
                save(
                    socket,
                    &std::mem::take(&mut recipients),
                    &read_data(&mut reader)?,
                    shared,
                )?
            }
            _ => return socket.write_all(b"221 Bye\r\n"),
        };
        socket.write_all(answer.as_bytes())?;
    }
}

/// Skips a PROXY header of version 2, if one comes.
fn skip_proxy_header(reader: &mut impl BufRead) -> io::Result<()> {
    if reader.fill_buf()?.starts_with(b"\r") {
        let mut start = [0; 16];
        reader.read_exact(&mut start)?;
        let length = u16::from_be_bytes([start[14], start[15]]);
        reader.read_exact(&mut vec![0; length.into()])?;
    }
    Ok(())
}

fn read_data(reader: &mut impl BufRead) -> io::Result<Vec<u8>> {
    let mut message = Vec::new();
    loop {
        let mut line = Vec::new();
        match reader.read_until(b'\n', &mut line)? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            _ if line.trim_ascii_end() == b"." => return Ok(message),
            _ => message.extend(line.strip_prefix(b".").unwrap_or(&line)),
        }
    }
}

/// The answers to a message. An error ends the connection.
fn save(
    socket: &TcpStream,
    recipients: &[String],
    message: &[u8],
    shared: &Shared,
) -> io::Result<String> {
    let fault = || *shared.fault.lock();
    if let Fault::Responds(line) = fault() {
        return Ok(format!("{line}\r\n").repeat(recipients.len()));
    }
    if fault() == Fault::Refuses {
        return Ok("552 5.2.2 Over quota\r\n".repeat(recipients.len()));
    }
    let copies = recipients.iter().map(|to| (to.clone(), message.to_vec()));
    shared.saved.lock().extend(copies);
    for _ in 0..SOON.as_millis() / 10 {
        match (fault(), socket.take_error()?) {
            (_, Some(error)) => {
                shared.was_reset.store(true, Ordering::Relaxed);
                return Err(error);
            }
            (Fault::HangsAfterData, None) => std::thread::sleep(Duration::from_millis(10)),
            (Fault::None | Fault::RejectsTls | Fault::WhenReused { .. }, None) => {
                return Ok("250 2.0.0 Saved\r\n".repeat(recipients.len()));
            }
            _ => break,
        }
    }
    Err(io::ErrorKind::Other.into())
}

/// Backends with an even number have CHUNKING and XCLIENT.
fn lmtp_backends(count: usize) -> Builder<LmtpBackend> {
    let offers = [
        "250-CHUNKING\r\n250-XCLIENT ADDR PORT HELO TTL\r\n",
        "250-SMTPUTF8\r\n",
    ];
    Tier::builder().backends(count, |site, number| {
        let address = (backend_address(site, number), LMTP_BACKEND_PORT);
        LmtpBackend::start(address.into(), offers[number % 2])
    })
}

/// One proxy that serves only LMTP, with the spool in its directory.
pub fn lmtp_tier(backends: usize) -> Builder<LmtpBackend> {
    lmtp_backends(backends)
        .lmtp()
        .set_path("lmtp_spool_dir", "")
}

/// Proxies with IMAP listeners, of which only the first serves LMTP too.
pub fn lmtp_ring(proxies: usize, backends: usize) -> Builder<LmtpBackend> {
    lmtp_backends(backends)
        .proxies(proxies)
        .imap()
        .set("lmtp_backend_port", &LMTP_BACKEND_PORT.to_string())
        .configure(|site, proxy| match proxy.number {
            0 => site.listen("lmtp", proxy.at(LMTP_PORT), "allow = \"127.0.0.1\""),
            _ => site,
        })
}

/// A client of the first proxy, behind its LHLO.
pub fn connect<B>(tier: &Tier<B, impl Proxy>) -> Client {
    let (mut client, greeting) = Client::connect(tier.lmtp(0));
    assert!(greeting.starts_with("220 "), "{greeting}");
    hello(&mut client);
    client
}

/// The backend that was asked for a recipient.
pub fn home<'t>(tier: &'t Tier<LmtpBackend, impl Proxy>, recipient: &str) -> &'t LmtpBackend {
    let command = format!("RCPT TO:<{recipient}>");
    let mut backends = tier.backends.iter();
    backends.find(|it| it.has_read(&command)).expect(recipient)
}

/// Has a delivery wait for the answer of its backend, which has the message.
pub fn hang(tier: &Tier<LmtpBackend, impl Proxy>, recipient: &str) -> Client {
    let mut client = connect(tier);
    assert_eq!(envelope(&mut client, &[recipient]), ["250"]);
    let home = home(tier, recipient);
    let before = home.saved(recipient).len();
    home.set(Fault::HangsAfterData);
    send(&mut client, b"hello\r\n");
    wait_until("the backend has the message", || {
        home.saved(recipient).len() > before
    });
    client
}

/// The extensions that the proxy offers.
pub fn hello(client: &mut Client) -> Vec<String> {
    let mut lines = vec![client.say("LHLO mta.example")];
    while lines.last().is_some_and(|it| it.starts_with("250-")) {
        lines.push(client.line());
    }
    lines.iter().skip(1).map(|it| it[4..].to_owned()).collect()
}

/// The codes of this many answers.
pub fn codes(client: &mut Client, count: usize) -> Vec<String> {
    (0..count)
        .map(|_| client.line().chars().take(3).collect())
        .collect()
}

/// Sends MAIL and all RCPT at once. Returns the code of each RCPT.
pub fn envelope(client: &mut Client, recipients: &[impl AsRef<str>]) -> Vec<String> {
    let lines = recipients
        .iter()
        .map(|it| format!("\r\nRCPT TO:<{}>", it.as_ref()));
    let answer = client.say(&format!(
        "MAIL FROM:<sender@example.org>{}",
        String::from_iter(lines)
    ));
    assert!(answer.starts_with("250 "), "{answer}");
    codes(client, recipients.len())
}

/// Sends a message that has its dots stuffed.
pub fn send(client: &mut Client, message: &[u8]) {
    assert_eq!(client.say("DATA"), "354 OK");
    client.send_raw(&[message, b".\r\n"].concat());
}

/// The answer to a message for one recipient.
pub fn deliver(client: &mut Client, recipient: &str, message: &[u8]) -> String {
    assert_eq!(envelope(client, &[recipient]), ["250"]);
    send(client, message);
    client.line()
}

/// Waits until a sample has this value.
#[track_caller]
pub fn wait_metric(site: &Site, sample: &str, value: u64) {
    wait_until(&format!("{sample} is {value}"), || {
        let text = http(site, "/metrics");
        let found = text
            .lines()
            .find_map(|it| it.strip_prefix(sample)?.trim().parse::<f64>().ok());
        found.is_some_and(|it| it as u64 == value)
    });
}
