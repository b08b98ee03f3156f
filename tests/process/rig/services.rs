//! The protocols other than IMAP: how a test speaks them, and a server for each.

use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;

use homing_kit::base64::base64;
use parking_lot::Mutex;

use crate::process::rig::stage::{http, lone, order, without_root};
use homing_kit::networks::Network;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::{Homing, Site};

/// What the tests need to know of a protocol.
#[derive(Clone, Copy)]
pub struct Spoken {
    /// The protocol's name in settings.
    pub name: &'static str,
    /// All that a backend says before it is asked.
    greeting: &'static str,
    /// How a backend answers a line.
    answer: fn(&str) -> String,
    /// A login, without the message.
    login: &'static str,
    /// What stands behind the message.
    behind: &'static str,
    /// How answers begin that are good.
    pub ok: &'static str,
    /// How a refused login is answered.
    pub refused: &'static str,
    /// A command for after the login, and how its answer begins.
    pub command: (&'static str, &'static str),
    /// A command that has no end.
    pub endless: &'static str,
    /// The command that begins TLS.
    pub starttls: &'static str,
    /// How a login begins that a backend reads.
    pub passed: &'static str,
    /// The command after which a backend closes.
    pub quit: &'static str,
}

pub const ALL: [Spoken; 3] = [POP3, MANAGESIEVE, SUBMISSION];

pub const POP3: Spoken = Spoken {
    name: "pop3",
    greeting: "+OK ready\r\n",
    answer: |line| match line {
        "CAPA" => "+OK\r\nUSER\r\nSASL PLAIN\r\n.".into(),
        "PASS full" => "-ERR [IN-USE] too many".into(),
        _ if line.starts_with("PASS ") && line != "PASS secret" => "-ERR [AUTH] wrong".into(),
        _ => format!("+OK done {line}"),
    },
    login: "AUTH PLAIN ",
    behind: "",
    ok: "+OK",
    refused: "-ERR [AUTH] Authentication failed.",
    command: ("STAT", "+OK done STAT"),
    endless: "AUTH PLAIN ",
    starttls: "STLS",
    passed: "USER",
    quit: "QUIT",
};

pub const SUBMISSION: Spoken = Spoken {
    name: "submission",
    greeting: "220 backend.example.org ready\r\n",
    answer: |line| match line.split(' ').next() {
        Some("EHLO") => {
            "250-backend.example.org\r\n250-AUTH PLAIN\r\n250-DSN\r\n250 SIZE 4000".into()
        }
        Some("AUTH") if line.contains(&*message("ann", "secret")) => "235 2.7.0 hello".into(),
        Some("AUTH") if line.contains(&*message("ann", "full")) => "554 5.7.0 too many".into(),
        Some("AUTH") => "535 5.7.8 no such user".into(),
        _ => format!("250 2.0.0 done {line}"),
    },
    login: "AUTH PLAIN ",
    behind: "",
    ok: "235 ",
    refused: "535 5.7.8 Authentication failed.",
    command: ("MAIL FROM:<ann>", "250 2.0.0 done MAIL FROM:<ann>"),
    endless: "AUTH PLAIN ",
    starttls: "STARTTLS",
    passed: "AUTH",
    quit: "QUIT",
};

/// Submission with a backend that accepts any password.
pub const OPEN_SUBMISSION: Spoken = Spoken {
    answer: |line| match line.split(' ').next() {
        Some("AUTH") => "235 2.7.0 anybody".into(),
        _ => (SUBMISSION.answer)(line),
    },
    ..SUBMISSION
};

pub const MANAGESIEVE: Spoken = Spoken {
    name: "managesieve",
    greeting: "\"IMPLEMENTATION\" \"a test\"\r\n\"SIEVE\" \"fileinto vacation\"\r\n\"SASL\" \"PLAIN\"\r\nOK\r\n",
    answer: |line| match line.split(' ').next() {
        Some("AUTHENTICATE") if line.contains(&*message("ann", "secret")) => "OK \"hello\"".into(),
        Some("AUTHENTICATE") if line.contains(&*message("ann", "full")) => {
            "NO (LIMIT/CONNECTIONS) \"too many\"".into()
        }
        Some("AUTHENTICATE") => "NO \"no such user\"".into(),
        _ => format!("OK \"done {line}\""),
    },
    login: "AUTHENTICATE \"PLAIN\" \"",
    behind: "\"",
    ok: "OK",
    refused: "NO \"Authentication failed.\"",
    command: ("LISTSCRIPTS", "OK \"done LISTSCRIPTS\""),
    endless: "AUTHENTICATE \"PLAIN\" \"",
    starttls: "STARTTLS",
    passed: "AUTH",
    quit: "LOGOUT",
};

/// The message of PLAIN.
fn message(user: &str, password: &str) -> String {
    base64(format!("\0{user}\0{password}"))
}

impl Spoken {
    /// A login in one line.
    pub fn login(&self, user: &str, password: &str) -> String {
        format!("{}{}{}", self.login, message(user, password), self.behind)
    }

    /// Connects, and reads the greeting.
    pub fn connect(&self, to: SocketAddr) -> (Client, Vec<String>) {
        let (mut reader, line) = Client::connect(to);
        let mut greeting = vec![line];
        while greeting.last().is_some_and(|line| line.starts_with('"')) {
            greeting.push(reader.line());
        }
        (reader, greeting)
    }
}

/// A server, which remembers what it has read. Its threads end with their connections, and with the test program.
pub struct Service(Arc<Mutex<Vec<String>>>);

impl Service {
    pub fn start(spoken: Spoken, address: SocketAddr) -> Service {
        let listener = TcpListener::bind(address).expect("an address of the test's own network");
        let said = Arc::new(Mutex::new(Vec::new()));
        let all = Arc::clone(&said);
        thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                let said = Arc::clone(&all);
                // An error means that the other side has gone.
                thread::spawn(move || serve(spoken, socket, &said));
            }
        });
        Service(said)
    }

    /// Whether it has read a line with this text.
    pub fn has_read(&self, text: &str) -> bool {
        self.0.lock().iter().any(|line| line.contains(text))
    }
}

fn serve(spoken: Spoken, mut socket: TcpStream, said: &Mutex<Vec<String>>) -> std::io::Result<()> {
    socket.write_all(spoken.greeting.as_bytes())?;
    for line in BufReader::new(socket.try_clone()?).lines() {
        let line = line?;
        let answer = (spoken.answer)(&line);
        let is_last = line == spoken.quit;
        said.lock().push(line);
        write!(socket, "{answer}\r\n")?;
        if is_last {
            break;
        }
    }
    Ok(())
}

/// A Homing that serves a protocol, and its backends.
pub struct Served {
    pub homing: Homing,
    pub services: Vec<Service>,
    pub front: SocketAddr,
    /// The network's addresses are the test's as long as this lives.
    _network: Network,
}

impl Served {
    /// Starts a proxy with two backends.
    pub fn start(spoken: Spoken) -> Served {
        Served::with(spoken, |[one, two], port| {
            let name = spoken.name;
            let settings = [
                (
                    "director_mail_servers".to_owned(),
                    format!("\"{one} {two}\""),
                ),
                (format!("{name}_backend_port"), port.to_string()),
            ];
            (settings.to_vec(), String::new())
        })
    }

    /// With two backends that belong to the listener alone; a third one is down.
    pub fn with_own_backends(spoken: Spoken) -> Served {
        Served::with(spoken, |[one, two], port| {
            let nobody = port + 1;
            let own = format!("backends = \"{one}:{port} {two}:{port} {two}:{nobody}\"\n");
            (Vec::new(), own)
        })
    }

    /// `settings`: what the addresses and the port of backends make of the settings, and of the listener.
    fn with(
        spoken: Spoken,
        settings: impl FnOnce([Ipv4Addr; 2], u16) -> (Vec<(String, String)>, String),
    ) -> Served {
        let network = Network::claim();
        let [front, one, two] = [1, 11, 12].map(|host| network.address(host));
        let port = 10_000;
        let services = [one, two].map(|ip| Service::start(spoken, (ip, port).into()));
        let (name, front) = (spoken.name, SocketAddr::from((front, port)));
        let (settings, more) = settings([one, two], port);
        let site = without_root(lone(Site::new())).append(&format!(
            "[[listener]]\ntype = \"{name}\"\naddress = \"{front}\"\n{more}"
        ));
        let set = |site: Site, (key, value): (String, String)| site.set(&key, &value);
        Served {
            homing: settings.into_iter().fold(site, set).start(),
            services: services.into(),
            front,
            _network: network,
        }
    }

    pub fn has_read(&self, text: &str) -> bool {
        self.services.iter().any(|it| it.has_read(text))
    }

    /// What `homing user sessions --local --json` says.
    pub fn sessions(&self) -> serde_json::Value {
        let (status, said) = order(
            &self.homing.site,
            &["user", "sessions", "--local", "--json"],
        );
        assert_eq!(status, 0, "{said}");
        serde_json::from_str(&said).expect("JSON")
    }

    pub fn metrics(&self) -> String {
        http(&self.homing.site, "/metrics")
    }
}
