//! nginx's mail module and Homing ask one auth server, and send clients to the same backends: the server cannot tell them
//! apart, nor can a client.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;

use homing_kit::authority::Pem;
use homing_kit::base64::base64;
use parking_lot::Mutex;
use rcgen::{CertifiedKey, generate_simple_self_signed};
use serde_json::json;

use crate::interop::rig::cases::ALL_23;
use crate::interop::rig::mail_only as lone;
use homing_kit::e2e::process::Proc;
use homing_kit::e2e::{
    Client, DirectorTierSpec, PATIENCE, Relay, Site, User, backend_address, backend_ports,
    start_backends, wait_until,
};

/// Headers that one of them has alone, and why.
const ALLOWED: [(&str, &str); 2] = [
    (
        "Client-Port",
        "Mailu adds it to nginx's, and its server needs it",
    ),
    (
        "Auth-SMTP-Helo",
        "nginx has it for clients without a password, which Homing never lets in",
    ),
];
/// A name that has a header in it. nginx passes it on escaped. Homing refuses it at once, as no backend could be told it.
const INJECTION: &str = "ann\r\nAuth-User: ben";

/// Users with a mailbox.
const USERS: [&str; 4] = ["ann", "ben smith", "50%off%20", "änn"];

/// A protocol as an auth server calls it.
#[derive(Clone, Copy)]
struct Protocol {
    name: &'static str,
    port: u16,
    /// A login by name and password, without SASL if there is such a one.
    login: fn(&str, &str) -> Vec<String>,
    /// How a login by PLAIN begins.
    plain: &'static str,
    /// What a user asks then; the answer has the name or the address of the backend.
    ask: &'static str,
}

const PROTOCOLS: [Protocol; 3] = [
    Protocol {
        name: "imap",
        port: 1143,
        login: |user, password| vec![format!("a LOGIN \"{user}\" \"{password}\"")],
        plain: "a AUTHENTICATE PLAIN",
        ask: "b ID NIL",
    },
    Protocol {
        name: "pop3",
        port: 1110,
        login: |user, password| vec![format!("USER {user}"), format!("PASS {password}")],
        plain: "AUTH PLAIN",
        ask: "TOP 1 0",
    },
    Protocol {
        name: "smtp",
        port: 1587,
        login: |user, password| vec!["AUTH LOGIN".to_owned(), base64(user), base64(password)],
        plain: "AUTH PLAIN",
        ask: "EHLO client.example.org",
    },
];

/// The headers of a request, in order.
type Headers = Vec<(String, String)>;

/// The auth server. Its threads end with their connections, and with the test program.
struct Server {
    password: String,
    backend: IpAddr,
    /// Who has asked, by the path of its request, and what.
    asked: Mutex<Vec<(String, Headers)>>,
}

impl Server {
    fn listen(self: &Arc<Server>, address: IpAddr) -> SocketAddr {
        let listener = TcpListener::bind((address, 0)).expect("a port");
        let here = listener.local_addr().expect("its address");
        let server = Arc::clone(self);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let server = Arc::clone(&server);
                thread::spawn(move || server.serve(&stream));
            }
        });
        here
    }

    fn serve(&self, mut stream: &TcpStream) {
        let mut lines = BufReader::new(stream).lines().map_while(Result::ok);
        let Some(first) = lines.next() else {
            return;
        };
        let headers = lines.take_while(|line| !line.is_empty());
        let headers = headers.map(|line| {
            let (name, value) = line.split_once(": ").expect("a header");
            (name.to_owned(), value.to_owned())
        });
        let headers: Headers = headers.collect();
        let answer = self.answer(&headers);
        self.asked.lock().push((first, headers));
        // An error means that the other side has gone.
        let _ = write!(stream, "HTTP/1.0 200 OK\r\n{answer}\r\n");
    }

    fn answer(&self, headers: &Headers) -> String {
        let header = |wanted: &str| {
            let mut all = headers.iter();
            all.find_map(|(name, value)| (name == wanted).then_some(value.as_str()))
        };
        match (header("Auth-User"), header("Auth-Pass")) {
            (Some(user), _) if user == "stranger" || user.contains("%0D") => {
                "Auth-Status: No such user\r\n".to_owned()
            }
            (Some("busy"), _) => "Auth-Status: Try again later\r\nAuth-Error-Code: 454 4.7.0\r\n\
                 Auth-Wait: 1\r\n"
                .to_owned(),
            (_, Some(password)) if password == self.password => {
                let port = backend_port(header("Auth-Protocol"));
                format!(
                    "Auth-Status: OK\r\nAuth-Server: {}\r\nAuth-Port: {port}\r\n",
                    self.backend
                )
            }
            _ => "Auth-Status: Invalid login or password\r\nAuth-Wait: 1\r\n".to_owned(),
        }
    }
}

fn backend_port(protocol: Option<&str>) -> u16 {
    let ports = backend_ports(&DirectorTierSpec::new(ALL_23, Vec::new()));
    match protocol {
        Some("imap") => ports.imap,
        Some("pop3") => ports.pop3,
        _ => ports.submission,
    }
}

fn start_nginx(site: &Site, address: IpAddr, server: SocketAddr) -> Proc {
    let CertifiedKey { cert, signing_key } =
        generate_simple_self_signed(["nginx.example.org".to_owned()]).expect("a certificate");
    let path = |name: &str| site.path().join(name).display().to_string();
    fs::write(path("nginx.pem"), signing_key.pem() + &cert.pem()).expect("a file");
    let servers = PROTOCOLS.map(|Protocol { name, port, .. }| {
        format!(
            "  server {{ listen {address}:{port}; protocol {name}; {name}_auth plain login; }}\n"
        )
    });
    let settings = format!(
        "load_module /usr/lib/nginx/modules/ngx_mail_module.so;
daemon off;
worker_processes 1;
pid {pid};
events {{}}
mail {{
  server_name nginx.example.org;
  auth_http {server}/nginx;
  auth_http_header X-Auth-Key sesame;
  proxy_pass_error_message on;
  proxy_smtp_auth on;
  xclient off;
  ssl_certificate {pem};
  ssl_certificate_key {pem};
  # As Homing has it.
  ssl_protocols TLSv1.2 TLSv1.3;
  starttls on;
{}}}
",
        servers
            .concat()
            .replace("pop3_auth plain login", "pop3_auth plain"),
        pid = path("nginx.pid"),
        pem = path("nginx.pem"),
    );
    fs::write(path("nginx.conf"), settings).expect("its settings");
    let (settings, log) = (path("nginx.conf"), path("nginx.log"));
    let words = [
        "--pid",
        "--fork",
        "--kill-child",
        "nginx",
        "-c",
        &settings,
        "-e",
        &log,
    ];
    let mut nginx = Proc::start("unshare", &words, &site.path().join("nginx.out.log"));
    wait_until("nginx listens", PATIENCE, || {
        assert!(nginx.is_running(), "nginx has ended at once");
        TcpStream::connect((address, PROTOCOLS[0].port)).is_ok()
    });
    nginx
}

/// A client, line by line.
struct Talk(BufReader<TcpStream>);

impl Talk {
    /// Reads the greeting.
    fn to(address: IpAddr, protocol: Protocol) -> Talk {
        let stream = TcpStream::connect((address, protocol.port)).expect("it listens");
        stream.set_read_timeout(Some(PATIENCE)).expect("a time");
        let mut talk = Talk(BufReader::new(stream));
        talk.line();
        if protocol.name == "smtp" {
            talk.ask("EHLO client.example.org", |line| line.starts_with("250 "));
        }
        talk
    }

    /// The next line. Empty: the connection has ended.
    fn line(&mut self) -> String {
        let mut line = String::new();
        self.0.read_line(&mut line).expect("a line in time");
        line.trim_end().to_owned()
    }

    /// Sends a line, and reads until a line will do.
    fn ask(&mut self, text: &str, will_do: impl Fn(&str) -> bool) -> String {
        write!(self.0.get_mut(), "{text}\r\n").expect("the connection is open");
        loop {
            let line = self.line();
            if line.is_empty() || will_do(&line) {
                return line;
            }
        }
    }

    /// The answer to the last of these lines.
    fn say(&mut self, lines: &[String]) -> String {
        let answers = lines.iter().map(|line| self.ask(line, |_| true));
        answers.last().expect("some lines")
    }
}

/// What clients of a proxy go through, each with its name.
fn outcomes(address: IpAddr, protocol: Protocol, password: &str) -> Vec<(String, String)> {
    let mut all = Vec::new();
    let mut note = |what: &str, answer: &str| {
        // Whom a login has been accepted for is what the next question shows.
        let words = ["a OK", "+OK", "235 "];
        let accepted = words.into_iter().find(|word| answer.starts_with(word));
        // Homing marks a temporary failure as such, and nginx does not.
        let answer = &answer
            .replace("[UNAVAILABLE] ", "")
            .replace("[SYS/TEMP] ", "");
        all.push((what.to_owned(), accepted.unwrap_or(answer).to_owned()));
    };
    let is_backend = |line: &str| line.contains("backend");
    let plain = |user: &str, password: &str| {
        let message = base64(format!("\0{user}\0{password}"));
        vec![protocol.plain.to_owned(), message]
    };
    for user in USERS {
        let mut talk = Talk::to(address, protocol);
        note(user, &talk.say(&(protocol.login)(user, password)));
        note("its backend", &talk.ask(protocol.ask, is_backend));
        let mut talk = Talk::to(address, protocol);
        note("by PLAIN", &talk.say(&plain(user, password)));
    }
    let mut talk = Talk::to(address, protocol);
    for user in ["busy", "ann"] {
        note(user, &talk.say(&(protocol.login)(user, "wrong")));
    }
    note(
        "the right password then",
        &talk.say(&(protocol.login)("ann", password)),
    );
    note("its backend", &talk.ask(protocol.ask, is_backend));
    let mut talk = Talk::to(address, protocol);
    note(
        "a stranger",
        &talk.say(&(protocol.login)("stranger", password)),
    );
    note("the end", &talk.line());
    let mut talk = Talk::to(address, protocol);
    let answer = talk.say(&plain(INJECTION, password));
    let refusals = ["a NO ", "-ERR ", "535 "];
    let is_refused = refusals.iter().any(|word| answer.starts_with(word));
    assert!(is_refused, "{}: {answer}", protocol.name);
    all
}

/// What a proxy has asked for clients of a protocol, in the order of their logins.
fn asked(server: &Server, proxy: &str, protocol: Protocol) -> Vec<Headers> {
    let own = ("Auth-Protocol".to_owned(), protocol.name.to_owned());
    let all = server.asked.lock();
    let its = all.iter().filter(|(first, headers)| {
        first.starts_with(&format!("GET /{proxy} ")) && headers.contains(&own)
    });
    its.map(|(_, headers)| headers.clone()).collect()
}

fn is_allowed((name, _): &(String, String)) -> bool {
    ALLOWED.iter().any(|(allowed, _)| allowed == name)
}

#[test]
fn nginx_and_homing_are_alike_for_an_auth_server() {
    let site = Site::new();
    let relay = Relay::start(site.address(9));
    let spec = DirectorTierSpec::new(ALL_23, USERS.map(User::proxied).to_vec());
    let _backends = start_backends(&site, &spec, relay.address);
    let server = Arc::new(Server {
        password: site.password.clone(),
        backend: backend_address(&site, 1).into(),
        asked: Mutex::default(),
    });
    let place = server.listen(site.address(8).into());
    let [nginx, homing] = [51, 31].map(|host| IpAddr::from(site.address(host)));
    let _nginx = start_nginx(&site, nginx, place);
    let headers = site.path().join("headers");
    fs::write(&headers, "X-Auth-Key: sesame\n").expect("a file");
    let listeners = PROTOCOLS.map(|Protocol { name, port, .. }| {
        let kind = name.replace("smtp", "submission");
        format!("[[listener]]\ntype = \"{kind}\"\naddress = \"{homing}:{port}\"\n")
    });
    let settings = format!(
        "director_mail_servers = \"{}\"\nimap_backend_port = {}\npop3_backend_port = {}\nsubmission_backend_port = {}\n\
         mail_unlimited_networks = \"127.0.0.0/8\"\nmail_auth = \"http://{place}/homing\"\nmail_auth_header_file = {headers:?}\n{}",
        backend_address(&site, 0),
        backend_port(Some("imap")),
        backend_port(Some("pop3")),
        backend_port(None),
        listeners.concat()
    );
    let _homing = lone::start(&site, &settings);
    let password = site.password.as_str();
    thread::scope(|scope| {
        for protocol in PROTOCOLS {
            let clients = [nginx, homing]
                .map(|address| scope.spawn(move || outcomes(address, protocol, password)));
            scope.spawn(move || {
                let [of_nginx, of_homing] = clients.map(|it| it.join().expect("its clients"));
                assert_eq!(of_nginx, of_homing, "{}", protocol.name);
            });
        }
    });
    for host in [nginx, homing] {
        let order = json!({
            "do": "imap.open", "session": "tls", "starttls": true, "host": host, "port": PROTOCOLS[0].port,
            "user": "ann", "password": password,
        });
        assert_eq!(Client::new().ask(&order)["ok"], true);
    }
    let mut seen = Vec::new();
    for protocol in PROTOCOLS {
        let [mut by_nginx, mut by_homing] =
            ["nginx", "homing"].map(|it| asked(&server, it, protocol));
        by_nginx.retain(|headers| !headers[2].1.contains("%0D"));
        for headers in by_nginx.iter_mut().chain(&mut by_homing) {
            seen.extend(headers.extract_if(.., |header| is_allowed(header)));
        }
        assert_eq!(by_nginx, by_homing, "{}", protocol.name);
    }
    for (name, why) in ALLOWED {
        let is_seen = seen.iter().any(|(seen, _)| seen == name);
        assert!(is_seen, "neither has {name} ({why})");
    }
}
