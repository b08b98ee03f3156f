//! Real auth services of Dovecot check the passwords of mail clients at Homing itself.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpStream};

use homing_kit::base64::{base64, unbase64};
use md5::{Digest, Md5};
use sha2::Sha256;

use crate::interop::login::mail_proxy::{BY_DEFAULT, visit};
use crate::interop::login::refusals::{self, PROTOCOLS};
use crate::interop::rig::cases::{ALL_23, ALL_24};
use homing_kit::e2e::{
    BACKENDS, Case, Client, DirectorPlacement, DirectorTier, DirectorTierSpec, PATIENCE, User,
    wait_until,
};

/// Behind this the settings are those of the mail proxy.
const BY_AUTH: &str = "mail_auth = \"dovecot\"\nlogin_trusted_networks = \"127.0.0.0/8\"\n";
/// Scores of logins from one address are refused at once.
const UNLIMITED: &str = "mail_unlimited_networks = \"127.0.0.0/8\"\n";

#[test]
fn auth_says_who_may_log_in_and_where_23() {
    decides(ALL_23);
}

#[test]
fn auth_says_who_may_log_in_and_where_24() {
    decides(ALL_24);
}

/// A client, line by line.
pub struct Talk(BufReader<TcpStream>);

impl Talk {
    /// Reads the greeting.
    fn to(server: (Ipv4Addr, u16), protocol: &str) -> Talk {
        let stream = TcpStream::connect(server).expect("a server listens");
        Talk::over(stream, protocol)
    }

    /// Reads the greeting on an existing connection.
    pub fn over(stream: TcpStream, protocol: &str) -> Talk {
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        let mut talk = Talk(BufReader::new(stream));
        while !talk.line().starts_with("OK") && protocol == "sieve" {}
        talk
    }

    pub fn line(&mut self) -> String {
        let mut line = String::new();
        let length = self.0.read_line(&mut line).expect("a line in time");
        assert!(length > 0, "the server has hung up");
        line.trim_end().to_owned()
    }

    pub fn ask(&mut self, text: &str) -> String {
        write!(self.0.get_mut(), "{text}\r\n").expect("the connection is open");
        self.line()
    }

    /// The answer to a login.
    pub fn log_in(server: (Ipv4Addr, u16), protocol: &str, user: &str, password: &str) -> String {
        let mut talk = Talk::to(server, protocol);
        let plain = base64(format!("\0{user}\0{password}"));
        match protocol {
            "imap" => talk.ask(&format!("a LOGIN {user} {password}")),
            "pop3" => {
                talk.ask(&format!("USER {user}"));
                talk.ask(&format!("PASS {password}"))
            }
            "submission" => talk.ask(&format!("AUTH PLAIN {plain}")),
            _ => talk.ask(&format!("AUTHENTICATE \"PLAIN\" \"{plain}\"")),
        }
    }
}

/// Where Homing listens for mail clients.
pub fn homing(tier: &DirectorTier, protocol: &str) -> (Ipv4Addr, u16) {
    let port = match protocol {
        "imap" => 1143,
        "pop3" => 1110,
        "submission" => 1587,
        _ => 4190,
    };
    (tier.site.address(31), port)
}

fn decides(case: Case) {
    let settings: &'static str = format!("{BY_AUTH}{UNLIMITED}{BY_DEFAULT}").leak();
    let spec = DirectorTierSpec {
        director_settings: settings,
        ..DirectorTierSpec::new(
            case.homing(DirectorPlacement::SystemdLike),
            ["ann", "ben", "fixed0", "fixed1", "fixed2"]
                .map(User::proxied)
                .to_vec(),
        )
    };
    let tier = DirectorTier::start(&spec);
    write_users(&tier);
    let mut client = Client::new();
    for name in ["ann", "ben"] {
        let home = visit(&tier, &mut client, "imap.visit", 1143, name);
        assert_eq!(visit(&tier, &mut client, "pop3.visit", 1110, name), home);
        let other = tier.visit(&mut client, "imap", name);
        assert_eq!(other, home, "{name} by Dovecot's proxy");
    }
    a_backend_of_the_passdb_is_taken(&tier, &mut client);
    refusals::are_dovecots(&tier);
    a_proxy_in_front_is_heard(&tier);
    a_backend_is_reached_as_the_passdb_says(&tier);
    scram_is_passed_on(&tier);
    apop_is_passed_on(&tier);
}

/// Adds users and a mechanism. Auth may not notice what is written within a second, but reads all when it starts again.
fn write_users(tier: &DirectorTier) {
    let mut users = refusals::accepted();
    // Nobody has told auth the password.
    let scram = format!("proxy=y port=10143 pass={}", tier.site.password);
    users.push(("scram".to_owned(), scram));
    let apop = format!("proxy=y pass={}", tier.site.password);
    users.push(("apop".to_owned(), apop));
    users.push((
        "told".to_owned(),
        "nologin=y reason=%{passdb:forward_colour}".to_owned(),
    ));
    let source = tier.site.address(31);
    users.push((
        "single".to_owned(),
        format!("proxy=y port=10143 proxy_nopipelining=y source_ip={source}"),
    ));
    for number in 0..BACKENDS.len() {
        let host = tier.backend(number);
        let fields = format!("proxy=y host={host} port=10143");
        users.push((format!("fixed{number}"), fields));
    }
    let password = &tier.site.password;
    for protocol in PROTOCOLS {
        let file = tier.site.path().join("users").join(protocol);
        let known = fs::read_to_string(&file).unwrap();
        let placed = known.lines().filter(|line| !line.starts_with("fixed"));
        let mut lines: Vec<String> = placed.map(str::to_owned).collect();
        let line = |(user, fields): &(String, String)| format!("{user}:{password}::::::{fields}");
        lines.extend(users.iter().map(line));
        fs::write(file, lines.join("\n") + "\n").unwrap();
    }
    let config = fs::read_to_string(tier.proxy.config()).unwrap();
    let more = "auth_mechanisms = plain login scram-sha-256 apop\n";
    let refusing = refusals::write_passdb(tier);
    fs::write(tier.proxy.config(), config + more + &refusing).unwrap();
    tier.proxy.reload();
}

fn a_backend_of_the_passdb_is_taken(tier: &DirectorTier, client: &mut Client) {
    let before = tier.director.users().total;
    for (number, name) in BACKENDS.iter().enumerate() {
        let user = format!("fixed{number}");
        assert_eq!(visit(tier, client, "imap.visit", 1143, &user), *name);
    }
    assert_eq!(tier.director.users().total, before, "they are not placed");
}

/// Auth knows what the proxy's passdb has said, and may go by it.
fn a_proxy_in_front_is_heard(tier: &DirectorTier) {
    let mut talk = Talk::to(homing(tier, "imap"), "imap");
    talk.ask("i ID (\"x-forward-colour\" \"blue\" \"x-originating-ip\" \"192.0.2.9\")");
    assert_eq!(talk.line(), "i OK Trusted ID completed.");
    let answer = talk.ask(&format!("a LOGIN told {}", tier.site.password));
    assert_eq!(answer, "a NO [CONTACTADMIN] blue");
}

/// Commands come one by one, from the address that the passdb names.
fn a_backend_is_reached_as_the_passdb_says(tier: &DirectorTier) {
    let mut talk = Talk::to(homing(tier, "imap"), "imap");
    let answer = talk.ask(&format!("a LOGIN single {}", tier.site.password));
    assert!(answer.starts_with("a OK"), "{answer}");
    // As the kernel writes an address: local, and then remote with its port.
    let source = u32::from_le_bytes(tier.site.address(31).octets());
    let sockets = fs::read_to_string("/proc/net/tcp").expect("a list");
    let is_ours = |line: &str| {
        let mut words = line.split_ascii_whitespace().skip(1);
        let (local, remote) = (words.next(), words.next());
        local.is_some_and(|it| it.starts_with(&format!("{source:08X}:")))
            && remote.is_some_and(|it| it.ends_with(&format!(":{:04X}", 10143)))
    };
    assert!(sockets.lines().any(is_ours), "{sockets}");
}

/// The client and auth prove to each other that they know the password (RFC 5802, RFC 7677).
fn scram_is_passed_on(tier: &DirectorTier) {
    let password = tier.site.password.as_bytes();
    wait_until("a login by SCRAM-SHA-256", PATIENCE, || {
        let mut talk = Talk::to(homing(tier, "imap"), "imap");
        let first = talk.ask("a AUTHENTICATE SCRAM-SHA-256");
        if first.starts_with("a NO") {
            return false;
        }
        assert_eq!(first, "+");
        let ours = "n=scram,r=fyko";
        let server = challenge(&talk.ask(&base64(format!("n,,{ours}"))));
        let part = |name: &str| {
            let mut parts = server.split(',');
            let found = parts.find_map(|part| part.strip_prefix(name));
            found
                .unwrap_or_else(|| panic!("no {name} in {server}"))
                .to_owned()
        };
        let salted = salted(
            password,
            &unbase64(&part("s=")),
            part("i=").parse().unwrap(),
        );
        let client_key = hmac(&salted, b"Client Key");
        let without_proof = format!("c=biws,r={}", part("r="));
        let all = format!("{ours},{server},{without_proof}");
        let signature = hmac(&Sha256::digest(client_key), all.as_bytes());
        let proof: Vec<u8> = (client_key.iter().zip(signature))
            .map(|(a, b)| a ^ b)
            .collect();
        let proof = base64(proof);
        let last = challenge(&talk.ask(&base64(format!("{without_proof},p={proof}"))));
        let server_key = hmac(&salted, b"Server Key");
        let expected = base64(hmac(&server_key, all.as_bytes()));
        assert_eq!(last, format!("v={expected}"));
        let answer = talk.ask("");
        assert!(answer.starts_with("a OK"), "{answer}");
        true
    });
}

/// The client proves that it knows the password by MD5 of the greeting's timestamp and the password (RFC 1939).
fn apop_is_passed_on(tier: &DirectorTier) {
    let log_in = |password: &str| {
        let stream = TcpStream::connect(homing(tier, "pop3")).expect("Homing listens");
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        let mut talk = Talk(BufReader::new(stream));
        let greeting = talk.line();
        let timestamp = greeting.find('<').map(|at| greeting[at..].to_owned())?;
        let digest = Md5::digest(timestamp + password);
        let digits: String = digest.iter().map(|byte| format!("{byte:02x}")).collect();
        Some(talk.ask(&format!("APOP apop {digits}")))
    };
    wait_until("a greeting with a timestamp", PATIENCE, || {
        let answer = log_in(&tier.site.password);
        answer.is_some_and(|answer| {
            assert!(answer.starts_with("+OK"), "{answer}");
            true
        })
    });
    let wrong = log_in("wrong").expect("a timestamp");
    assert_eq!(wrong, "-ERR [AUTH] Authentication failed.");
}

fn challenge(line: &str) -> String {
    let text = line.strip_prefix("+ ").unwrap_or_else(|| panic!("{line}"));
    String::from_utf8(unbase64(text)).unwrap()
}

fn hmac(key: &[u8], text: &[u8]) -> [u8; 32] {
    let pad = |with: u8| {
        let mut block = [with; 64];
        block.iter_mut().zip(key).for_each(|(to, from)| *to ^= from);
        block
    };
    let inner = Sha256::new().chain_update(pad(0x36)).chain_update(text);
    let outer = Sha256::new().chain_update(pad(0x5c));
    outer.chain_update(inner.finalize()).finalize().into()
}

fn salted(password: &[u8], salt: &[u8], rounds: u32) -> [u8; 32] {
    let mut last = hmac(password, &[salt, &1u32.to_be_bytes()].concat());
    let mut all = last;
    for _ in 1..rounds {
        last = hmac(password, &last);
        all.iter_mut().zip(last).for_each(|(to, from)| *to ^= from);
    }
    all
}
