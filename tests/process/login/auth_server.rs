//! An auth server of nginx's kind says who may log in, and where.

use std::io::{BufRead, BufReader, Write};
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::os::unix::net::UnixListener;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;
use rustls::{ServerConfig, ServerConnection, StreamOwned};

use crate::process::rig::stage::{Ground, Stage, lone, open_to_all, order};
use crate::process::tls::backend_verification::Authority;
use homing_kit::imap_backend::{Backend, OFFER, Stream};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::line::Line;
use homing_kit::standalone::{Site, wait_until};

/// Longer than it takes Homing to look after all sessions.
const ROUND: Duration = Duration::from_secs(2);

/// `{"status":"invalid_token"}`
pub const SASL_ERROR: &str = "eyJzdGF0dXMiOiJpbnZhbGlkX3Rva2VuIn0=";

/// The server. Its threads end with their connections, and with the test program.
#[derive(Clone, Default)]
pub struct Server {
    pub asked: Arc<Mutex<Vec<String>>>,
    /// The backend of the users whose names begin with `fixed`.
    place: Arc<Mutex<Option<SocketAddr>>>,
}

impl Server {
    /// A server that names this backend for the users whose names begin with `fixed`.
    pub fn naming(backend: SocketAddr) -> Server {
        Server {
            place: Arc::new(Mutex::new(Some(backend))),
            ..Server::default()
        }
    }

    fn serve(&self, stream: Box<dyn Stream + Send>) {
        let server = self.clone();
        thread::spawn(move || {
            let mut stream = BufReader::new(stream);
            let mut request = String::new();
            while !request.ends_with("\r\n\r\n") {
                // An end is that of somebody who wants no answer.
                if !matches!(stream.read_line(&mut request), Ok(1..)) {
                    return;
                }
            }
            let answer = server.answer(&request);
            server.asked.lock().push(request);
            // An error means that the other side has gone.
            let _ = stream.get_mut().write_all(answer.as_bytes());
        });
    }

    fn answer(&self, request: &str) -> String {
        let header = |name: &str| {
            let mut lines = request.lines();
            lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
        };
        let decision = match (header("Auth-User"), header("Auth-Pass")) {
            (Some("silent"), _) => return String::new(),
            (Some("last"), _) => "Auth-Status: No more\r\n".to_owned(),
            (Some(user), _) if user.to_lowercase().starts_with("alias") => {
                "Auth-Status: OK\r\nAuth-User: ann\r\nAuth-Pass: secret\r\n".to_owned()
            }
            (Some(user), _) if user.starts_with("fixed") => {
                let place = self.place.lock().expect("it is known");
                let (ip, port) = (place.ip(), place.port());
                format!("Auth-Status: OK\r\nAuth-Server: {ip}\r\nAuth-Port: {port}\r\n")
            }
            (Some(user), _) if user.starts_with("misled") => {
                "Auth-Status: OK\r\nAuth-Server: 127.0.0.1\r\nAuth-Port: 1\r\n".to_owned()
            }
            (_, Some("valid")) => "Auth-Status: OK\r\nAuth-Pass: secret\r\n".to_owned(),
            (_, Some("expired")) => format!(
                "Auth-Status: Invalid token\r\nAuth-Wait: 1\r\nAuth-Error-SASL: {SASL_ERROR}\r\n"
            ),
            (_, Some("secret")) => "Auth-Status: OK\r\n".to_owned(),
            _ => "Auth-Status: Invalid login or password\r\nAuth-Wait: 1\r\n".to_owned(),
        };
        format!("HTTP/1.0 200 OK\r\n{decision}\r\n")
    }

    pub fn on_unix(&self, site: &Site) -> String {
        let path = site.path("http-auth");
        let listener = UnixListener::bind(&path).unwrap();
        open_to_all(site);
        let open = std::os::unix::fs::PermissionsExt::from_mode(0o777);
        std::fs::set_permissions(&path, open).unwrap();
        let server = self.clone();
        thread::spawn(move || {
            let streams = listener.incoming().flatten();
            streams.for_each(|stream| server.serve(Box::new(stream)));
        });
        format!("\"unix:{}:/mail?from=homing\"", path.display())
    }

    /// Listens on TCP. Returns the port on loopback.
    pub fn on_tcp(&self, tls: Option<Arc<ServerConfig>>) -> u16 {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let server = self.clone();
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                match &tls {
                    None => server.serve(Box::new(stream)),
                    Some(tls) => {
                        let tls = ServerConnection::new(Arc::clone(tls)).unwrap();
                        server.serve(Box::new(StreamOwned::new(tls, stream)));
                    }
                }
            }
        });
        port
    }
}

fn log_in(stage: &Stage, user: &str, password: &str) -> (Client, String) {
    let (mut reader, _) = Client::connect(stage.imap);
    let answer = reader.ask(&format!("a LOGIN {user} {password}"));
    (reader, answer)
}

#[test]
fn the_server_decides_and_homing_places() {
    let server = Server::default();
    let stage = Stage::start(|site| {
        let url = server.on_unix(&site);
        let headers = site.path("headers");
        std::fs::write(&headers, "X-Auth-Key: sesame\n").unwrap();
        lone(site)
            .set("mail_auth", &url)
            .set("mail_auth_header_file", &format!("{headers:?}"))
    });
    let (mut reader, refused) = log_in(&stage, "ann", "wrong");
    assert_eq!(refused, "a NO Invalid login or password");
    assert!(
        !stage.backends.iter().any(|it| it.has_read("wrong")),
        "no backend has seen it"
    );
    assert_eq!(stage.homing.users(), 0);
    let accepted = reader.ask("b LOGIN ann secret");
    assert!(accepted.starts_with("b OK"), "{accepted}");
    assert_eq!(stage.homing.users(), 1);
    let asked = server.asked.lock().clone();
    assert!(asked[1].starts_with("GET /mail?from=homing HTTP/1.0\r\nHost: localhost\r\n"));
    assert!(
        asked[1].contains("\r\nAuth-Login-Attempt: 2\r\n"),
        "{asked:?}"
    );
    assert!(asked[1].contains("\r\nX-Auth-Key: sesame\r\n"), "{asked:?}");
    let (_alias, other) = log_in(&stage, "alias", "anything");
    assert_eq!(other[1..], accepted[1..], "another name of the same user");
    assert!(
        !stage.homing.log().contains("secret"),
        "nor is a password in the log"
    );
}

#[test]
fn a_refusal_without_a_time_ends_the_connection() {
    let server = Server::default();
    let mut stage = Stage::start(|site| {
        let url = server.on_unix(&site);
        lone(site).set("mail_auth", &url)
    });
    let (mut reader, refused) = log_in(&stage, "last", "x");
    assert_eq!(refused, "a NO No more");
    assert_eq!(reader.line(), "");
    let (_, failed) = log_in(&stage, "silent", "x");
    assert!(
        failed.starts_with("a NO [UNAVAILABLE] Temporary authentication failure. ["),
        "{failed}"
    );
    stage
        .homing
        .wait_said("/http-auth:/mail?...: connection closed");

    // The query may be a key.
    let url = format!(
        "'unix:{}:/mail?from=elsewhere'",
        stage.homing.site.path("http-auth").display()
    );
    stage
        .homing
        .reload_with(|site| site.change("mail_auth", &url));
    stage
        .homing
        .wait_said("mail_auth: the URL has another query");
    let (_, shown) = order(&stage.homing.site, &["config", "show"]);
    assert!(shown.contains(":/mail?..."), "{shown}");
    assert!(!(shown + &stage.homing.log()).contains("from="));
}

#[test]
fn a_backend_that_the_server_names_is_taken_and_the_user_is_not_placed() {
    let server = Server::default();
    let place = Arc::clone(&server.place);
    let port = server.on_tcp(None);
    let backend = |at: usize, address: SocketAddr| {
        if at == 1 {
            let other = SocketAddr::new(address.ip(), 20143);
            *place.lock() = Some(other);
            Backend::start(other, OFFER, 99);
        }
        Backend::start(address, OFFER, at)
    };
    let stage = Stage::with_backends(2, backend, |site| {
        lone(site).set("mail_auth", &format!("\"http://127.0.0.1:{port}\""))
    });
    let (mut reader, answer) = log_in(&stage, "fixed", "secret");
    assert!(answer.ends_with(" at 99"), "{answer}");
    assert_eq!(stage.homing.users(), 0);
    let site = &stage.homing.site;
    let (_, sessions) = order(site, &["user", "sessions", "--local", "fixed"]);
    let host: IpAddr = place.lock().unwrap().ip();
    assert!(sessions.contains(&host.to_string()), "{sessions}");
    // Its round would have ended a session whose user is elsewhere.
    thread::sleep(ROUND);
    assert_eq!(reader.ask("b NOOP"), "b OK done NOOP");
    // The move counts for logins that the server leaves to the proxy.
    let homes = stage.network.address(11).to_string();
    let (status, said) = order(site, &["move", "Fixed", &homes]);
    let stays =
        format!("Fixed: 1 session stays on {host}: its backend comes from the auth service");
    assert!(status == 0 && said.contains(&stays), "{said}");
    assert_eq!(reader.ask("c NOOP"), "c OK done NOOP");
    let (status, said) = order(site, &["move", "nobody", &homes]);
    assert!(status == 0 && !said.contains("auth service"), "{said}");
    let (status, said) = order(site, &["kick", "fixed"]);
    assert_eq!(status, 0, "{said}");
    assert_eq!(reader.line(), "");
}

#[test]
fn a_server_with_tls_needs_a_certificate_that_is_right() {
    let (right, wrong) = (Authority::new(), Authority::new());
    for (authority, expected) in [(&right, "a OK"), (&wrong, "a NO [UNAVAILABLE]")] {
        let server = Server::default();
        let port = server.on_tcp(Some(authority.server("127.0.0.1")));
        let backends = Mutex::new(Vec::new());
        let backend = |at: usize, address: SocketAddr| {
            backends.lock().push(address.ip().to_string());
            Backend::start(address, OFFER, at)
        };
        let stage = Stage::with_backends(1, backend, |site| {
            let file = site.path("ca.pem");
            std::fs::write(&file, right.pem()).unwrap();
            open_to_all(&site);
            let backends = backends.lock().clone();
            site.set("ssl_client_ca_file", &format!("{file:?}"))
                // No exception for backends applies to the server.
                .set("mail_backends_without_tls", &format!("{backends:?}"))
                .set("ssl_client_require_valid_cert", "false")
                .set("mail_auth", &format!("\"https://127.0.0.1:{port}/\""))
        });
        let (_, answer) = log_in(&stage, "ann", "secret");
        assert!(answer.starts_with(expected), "{answer}");
        assert_eq!(server.asked.lock().len(), usize::from(expected == "a OK"));
    }
}

#[test]
fn a_user_who_is_not_placed_stays_so_after_an_upgrade() {
    let server = Server::default();
    let port = server.on_tcp(None);
    let mut ground = Ground::new(2, |at, address| Backend::start(address, OFFER, at));
    let place = SocketAddr::from((ground.network.address(20), 10143));
    Backend::start(place, OFFER, 99);
    *server.place.lock() = Some(place);
    let site = std::mem::replace(&mut ground.site, Site::new());
    let site = lone(site)
        .set("log_level", "\"info\"")
        .set("mail_auth", &format!("\"http://127.0.0.1:{port}\""));
    open_to_all(&site);
    let mut line = Line::start(site);
    let (mut reader, _) = Client::connect(ground.imap);
    let answer = reader.ask("a LOGIN fixed secret");
    assert!(answer.ends_with(" at 99"), "{answer}");
    reader.send_raw(b"b NO");
    line.succeed();
    wait_until("the new process knows the session", || {
        order(&line.site, &["user", "sessions", "--local"])
            .1
            .contains("fixed")
    });
    // Its round would end a session whose user lives elsewhere.
    thread::sleep(ROUND);
    assert_eq!(reader.say("OP"), "b OK done NOOP");
}
