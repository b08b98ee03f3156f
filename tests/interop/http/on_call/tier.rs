//! Three proxies with TLS on their ring, before a Dovecot 2.3 and a Dovecot 2.4.

use std::fs::{self, Permissions};
use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::Path;
use std::process::Command;

use homing_kit::e2e::config::{Ports, login_mode, render};
use homing_kit::standalone::{self, Homing};
use nix::unistd::User;
use serde_json::Value;

use crate::interop::http::browser::Browser;
use crate::interop::http::page::open_at;
use crate::interop::http::stage::{ADMIN, READ};
use homing_kit::e2e::{
    Dovecot, HOMING, LoginMode, PATIENCE, Site, Version, make_mail_dir, wait_until,
};

const PORTS: Ports = Ports::at(10_000);
const BACKENDS: [(u8, Version); 2] = [(11, Version::V23), (12, Version::V24)];
/// The operator asks at this proxy. Users are at the other two.
pub const ASKED: usize = 0;

pub struct Tier {
    // Fields are dropped from first to last, the site when all processes are gone.
    pub proxies: Vec<Homing>,
    pub backends: Vec<Dovecot>,
    pub site: Site,
}

fn start_backend(site: &Site, host: u8, version: Version) -> Dovecot {
    let template = match version {
        Version::V23 => include_str!("../../../kit/e2e/conf/backend-2.3.conf"),
        Version::V24 => include_str!("../../../kit/e2e/conf/backend-2.4.conf"),
    };
    let mail = site.path().join(format!("mail-{host}"));
    make_mail_dir(&mail);
    Dovecot::start(site, &format!("dovecot-{host}"), version, |dovecot| {
        let mut values = dovecot.values();
        values.extend(PORTS.values());
        values.extend([
            ("ADDRESS", site.address(host).to_string()),
            ("MAIL", mail.display().to_string()),
            ("TRUSTED", "127.0.0.0/8".to_owned()),
            ("HAPROXY", "no".to_owned()),
            ("PASSWORD", site.password.clone()),
            ("DOVEADM_PASSWORD", site.password.clone()),
            ("RELAY_HOST", "127.0.0.1".to_owned()),
            ("RELAY_PORT", "1".to_owned()),
            ("LOGIN_MODE", login_mode(version, LoginMode::ManyPerProcess)),
        ]);
        render(template, &values)
    })
}

/// Writes a file that only the proxy's user can read. Returns its path as a value of TOML.
fn install(path: &Path, text: &str) -> String {
    fs::write(path, text).expect("a file");
    fs::set_permissions(path, Permissions::from_mode(0o600)).expect("chmod");
    let nobody = User::from_name("nobody")
        .expect("users")
        .expect("the user nobody");
    chown(path, Some(nobody.uid.as_raw()), None).expect("the tests run as root");
    format!("{path:?}")
}

fn start_proxy(site: &Site, host: u8) -> Homing {
    let own = standalone::Site::new().alone();
    fs::set_permissions(own.path(""), Permissions::from_mode(0o777)).expect("chmod");
    let me = site.address(host);
    let copy = |name: &str| {
        let text =
            fs::read_to_string(site.path().join("ring").join(name)).expect("a file of the ring");
        install(&own.path(name), &text)
    };
    let [cert, key, ca] = [
        format!("{me}.pem"),
        format!("{me}.key"),
        "ca.pem".to_owned(),
    ]
    .map(|name| copy(&name));
    let tokens = install(
        &own.path("tokens"),
        &format!("scraper read {READ}\nann admin {ADMIN}\n"),
    );
    let (admin, state) = (own.path("admin"), own.path("state"));
    let [one, two, three, first, last] = [1, 2, 3, 11, 12].map(|host| site.address(host));
    own.set("cores", "2")
        .set("user", "\"nobody\"")
        .set(
            "director_servers",
            &format!("\"{one}:19190 {two}:19190 {three}:19190\""),
        )
        .set("director_mail_servers", &format!("\"{first}-{last}\""))
        .set("director_ring_tls_cert", &cert)
        .set("director_ring_tls_key", &key)
        .set("director_ring_tls_ca", &ca)
        .set("http_tokens", &tokens)
        .set("state_path", &format!("{state:?}"))
        .set("imap_backend_port", &PORTS.imap.to_string())
        .set("lmtp_backend_port", &PORTS.lmtp.to_string())
        .append(&format!(
            "[[listener]]\ntype = \"admin\"\npath = {admin:?}\n\
             [[listener]]\ntype = \"ring\"\naddress = \"{me}:19190\"\n\
             [[listener]]\ntype = \"http\"\naddress = \"{me}:8080\"\nallow = [\"127.0.0.0/8\"]\n\
             [[listener]]\ntype = \"imap\"\naddress = \"{me}:1143\"\n\
             [[listener]]\ntype = \"lmtp\"\naddress = \"{me}:1024\"\nallow = [\"127.0.0.0/8\"]\n"
        ))
        .start()
}

impl Tier {
    pub fn start() -> Tier {
        let site = Site::new();
        let backends = BACKENDS
            .map(|(host, version)| start_backend(&site, host, version))
            .into();
        let mut certificates = Command::new(HOMING);
        certificates
            .args(["proxy", "certificates"])
            .arg(site.path().join("ring"));
        let made = certificates
            .args((1..=3).map(|host| site.address(host).to_string()))
            .output()
            .expect("the program");
        assert!(made.status.success(), "{made:?}");
        let proxies = (1..=3).map(|host| start_proxy(&site, host)).collect();
        let tier = Tier {
            proxies,
            backends,
            site,
        };
        wait_until("all proxies serve", PATIENCE, || {
            tier.ask(&["proxy", "list"]).1.matches(" serving ").count() == 3
        });
        tier
    }

    pub fn proxy(&self, number: usize) -> Ipv4Addr {
        self.site
            .address(1 + u8::try_from(number).expect("one of three"))
    }

    pub fn backend(&self, number: usize) -> String {
        self.site.address(BACKENDS[number].0).to_string()
    }

    pub fn command(&self, proxy: usize, words: &[&str]) -> Command {
        let mut command = Command::new(HOMING);
        command
            .args(words)
            .arg("-a")
            .arg(self.proxies[proxy].site.path("admin"));
        command
    }

    /// The exit status of a command at [`ASKED`], and its output followed by its errors.
    pub fn ask(&self, words: &[&str]) -> (i32, String) {
        let output = self.command(ASKED, words).output().expect("the program");
        let text = String::from_utf8([output.stdout, output.stderr].concat()).expect("text");
        (output.status.code().expect("an exit status"), text)
    }

    /// The output of a command that succeeds.
    #[track_caller]
    pub fn answer(&self, words: &[&str]) -> String {
        let (status, text) = self.ask(words);
        assert_eq!(status, 0, "{words:?}: {text}");
        text
    }

    #[track_caller]
    pub fn json(&self, words: &[&str]) -> Value {
        serde_json::from_str(&self.answer(&[words, &["--json"]].concat())).expect("JSON")
    }

    pub fn place(&self, user: &str, backend: usize) {
        self.answer(&["user", "move", user, &self.backend(backend), "--now"]);
    }

    /// The dashboard of [`ASKED`], with a token that may only read.
    pub fn dashboard(&self) -> Browser {
        open_at((self.proxy(ASKED), 8080).into(), READ)
    }

    pub fn connect(&self, proxy: usize, port: u16) -> Connection {
        let socket = TcpStream::connect((self.proxy(proxy), port)).expect("the proxy");
        socket.set_read_timeout(Some(PATIENCE)).expect("a limit");
        Connection(BufReader::new(socket))
    }

    #[track_caller]
    pub fn log_in(&self, proxy: usize, user: &str) -> Connection {
        let mut client = self.connect(proxy, 1143);
        let response = client.imap(&format!("LOGIN {user} {}", self.site.password));
        assert!(response.starts_with("OK"), "{response}");
        client
    }

    /// Delivers a message with this body by LMTP.
    #[track_caller]
    pub fn deliver(&self, proxy: usize, recipient: &str, body: &str) {
        let mut client = self.connect(proxy, 1024);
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
}

pub struct Connection(BufReader<TcpStream>);

impl Connection {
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
