//! Three proxies with TLS on their ring, before a Dovecot 2.3 and a Dovecot 2.4.

use std::fs::{self, Permissions};
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::Path;
use std::process::Command;

use homing_kit::standalone::homing::serving_user;
use homing_kit::tier::{Builder, Tier};

use crate::interop::http::browser::Browser;
use crate::interop::http::page::open_at;
use crate::interop::http::stage::{ADMIN, READ};
use homing_kit::e2e::{Dovecot, HOMING, PATIENCE, Version, wait_until};

const HTTP_PORT: u16 = 8080;
/// The operator asks at this proxy. Users are at the other two.
pub const ASKED: usize = 0;

/// Writes a file that only the proxy's user can read. Returns its path as a value of TOML.
fn install(path: &Path, text: &str) -> String {
    fs::write(path, text).expect("a file");
    fs::set_permissions(path, Permissions::from_mode(0o600)).expect("chmod");
    chown(path, Some(serving_user()), None).expect("the tests run as root");
    format!("{path:?}")
}

/// Gives each proxy the listener and the tokens that [`dashboard`] needs.
pub fn with_dashboard(builder: Builder<Dovecot>) -> Builder<Dovecot> {
    builder
        .listener("http", HTTP_PORT, "allow = [\"127.0.0.0/8\"]")
        .configure(|site, _| {
            let tokens = format!("scraper read {READ}\nann admin {ADMIN}\n");
            let tokens = install(&site.path("tokens"), &tokens);
            site.set("http_tokens", &tokens)
        })
}

pub fn start() -> Tier<Dovecot> {
    let builder = Tier::builder()
        .proxies(3)
        .dovecots(&[Version::V23, Version::V24]);
    let ring = builder.site().path().join("ring");
    let made = Command::new(HOMING)
        .args(["proxy", "certificates"])
        .arg(&ring)
        .args((1..=3).map(|host| builder.site().address(host).to_string()))
        .output()
        .expect("the program");
    assert!(made.status.success(), "{made:?}");
    let tier = with_dashboard(builder)
        .imap()
        .lmtp()
        .set_path("state_path", "state")
        .configure(move |mut site, proxy| {
            for (key, name) in [
                ("director_ring_tls_cert", format!("{}.pem", proxy.ip)),
                ("director_ring_tls_key", format!("{}.key", proxy.ip)),
                ("director_ring_tls_ca", "ca.pem".to_owned()),
            ] {
                let text = fs::read_to_string(ring.join(&name)).expect("a file of the ring");
                site.change(key, &install(&site.path(&name), &text));
            }
            site
        })
        .start();
    wait_until("all proxies serve", PATIENCE, || {
        let (_, table, _) = tier.run(ASKED, &["proxy", "list"]);
        table.matches(" serving ").count() == 3
    });
    tier
}

pub fn place(tier: &Tier<Dovecot>, user: &str, backend: usize) {
    tier.answer(
        ASKED,
        &["user", "move", user, &tier.backend(backend), "--now"],
    );
}

/// The dashboard of [`ASKED`], with a token that may only read.
pub fn dashboard(tier: &Tier<Dovecot>) -> Browser {
    open_at((tier.proxy_ip(ASKED), HTTP_PORT).into(), READ)
}

#[track_caller]
pub fn log_in(tier: &Tier<Dovecot>, proxy: usize, user: &str) -> Connection {
    let mut client = Connection::open(tier.imap(proxy));
    let response = client.imap(&format!("LOGIN {user} {}", tier.site.password));
    assert!(response.starts_with("OK"), "{response}");
    client
}

/// Delivers a message with this body by LMTP.
#[track_caller]
pub fn deliver(tier: &Tier<Dovecot>, proxy: usize, recipient: &str, body: &str) {
    let mut client = Connection::open(tier.lmtp(proxy));
    let message = format!("Subject: hello\r\n\r\n{body}\r\n.");
    let recipient = format!("RCPT TO:<{recipient}>");
    client.line_that_begins("220 ");
    for (line, code) in [
        ("LHLO mx", "250 "),
        ("MAIL FROM:<>", "250 "),
        (&recipient, "250 "),
        ("DATA", "354 "),
        (&message, "250 "),
    ] {
        client.send(line);
        client.line_that_begins(code);
    }
}

pub struct Connection(BufReader<TcpStream>);

impl Connection {
    pub fn open(server: SocketAddr) -> Connection {
        let socket = TcpStream::connect(server).expect("the proxy");
        socket.set_read_timeout(Some(PATIENCE)).expect("a limit");
        Connection(BufReader::new(socket))
    }

    pub fn send(&mut self, line: &str) {
        self.0
            .get_mut()
            .write_all(format!("{line}\r\n").as_bytes())
            .expect("room");
    }

    /// The rest of the next line with this start.
    #[track_caller]
    pub fn line_that_begins(&mut self, start: &str) -> String {
        let mut lines = (&mut self.0).lines().map_while(Result::ok);
        let rest = lines.find_map(|line| Some(line.strip_prefix(start)?.to_owned()));
        rest.unwrap_or_else(|| panic!("no line begins with {start:?}"))
    }

    /// The tagged response to a command, without the tag.
    #[track_caller]
    pub fn imap(&mut self, command: &str) -> String {
        self.send(&format!("a {command}"));
        self.line_that_begins("a ")
    }
}
