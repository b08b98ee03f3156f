//! Works the tickets of docs/operate/support-desk.md with its commands, before a real Dovecot.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use crate::process::brute_force::bans::is_turned_away;
use crate::process::limits::silent_clients::connect_from;
use homing_kit::clock;
use homing_kit::e2e::{Dovecot, LoginMode, PATIENCE, Site, Version, start_dovecot, wait_until};
use homing_kit::manual::{block, dovecot_block};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::homing::{PROGRAM, run};
use homing_kit::tier::Tier;
use homing_wire::outcomes::QUIET;

const ANN: &str = "ann@example.org";
const HOME: Ipv4Addr = Ipv4Addr::new(127, 0, 8, 1);
const OFFICE: Ipv4Addr = Ipv4Addr::new(127, 0, 9, 7);
const POP3_PORT: u16 = 10_110;
const PASSDB: &str = "passwd";
const CROWD: [&str; 6] = ["user1", "user2", "user3", "user4", "user5", "user6"];

/// Two proxies before one Dovecot, which allows two sessions and logs as the page says.
struct Desk(Tier<Dovecot>);

fn write_passdb(site: &Site, anns_password: &str) {
    let accounts = format!(
        "{ANN}:{{PLAIN}}{anns_password}::::::\nben@example.org:{{PLAIN}}right::::::\n\
         cleo@example.org:{{PLAIN}}right::::::nologin reason=Unpaid\n"
    );
    let crowd = CROWD.map(|user| format!("{user}@example.org:{{PLAIN}}right::::::\n"));
    fs::write(site.path().join(PASSDB), accounts + &crowd.concat()).unwrap();
}

impl Desk {
    fn open(version: Version) -> Desk {
        let log_format = dovecot_block("docs/operate/support-desk.md", version, "rport");
        let no_penalty = block("docs/guides/backends.md", "conf", "anvil-auth-penalty");
        let start = |site: &Site, number| {
            write_passdb(site, "right");
            let path = site.path().join(PASSDB).display().to_string();
            let domain = match version {
                Version::V23 => "auth_default_realm = example.org",
                Version::V24 => "auth_default_domain = example.org",
            };
            let passdb = match version {
                Version::V23 => format!("passdb {{\n driver = passwd-file\n args = {path}\n}}"),
                Version::V24 => format!("passdb passwd-file {{\n passwd_file_path = {path}\n}}"),
            };
            start_dovecot(
                site,
                number,
                version,
                LoginMode::ManyPerProcess,
                |template| {
                    let (before, rest) = template.split_once("\npassdb").unwrap();
                    let (_, userdb) = rest.split_once("\nuserdb").unwrap();
                    let before = before.replace("connections = 1000", "connections = 2");
                    format!("{before}\n{log_format}{no_penalty}{domain}\n{passdb}\nuserdb{userdb}")
                },
            )
        };
        let tier = Tier::builder().proxies(2).backends(1, start).imap();
        let tier = tier
            .listener("pop3", POP3_PORT, "")
            .set("pop3_backend_port", &POP3_PORT.to_string());
        Desk(tier.set("auth_default_domain", "\"example.org\"").start())
    }

    /// Returns the client, its address, and whether its login has succeeded.
    fn log_in(&self, proxy: usize, from: Ipv4Addr, login: &str) -> (Client, SocketAddr, bool) {
        let socket = connect_from(from, self.0.imap(proxy));
        let address = socket.local_addr().unwrap();
        let (mut client, _) = Client::over(socket);
        let is_ok = client.ask(&format!("a LOGIN {login}")).starts_with("a OK");
        (client, address, is_ok)
    }

    /// Runs a block of the page. Its `journalctl` prints the logs of both proxies, or that of the backend.
    fn run(&self, script: &str) -> String {
        let tier = &self.0;
        let logs = tier.proxies.iter().map(|proxy| proxy.log());
        fs::write(tier.path("homing.unit"), String::from_iter(logs)).unwrap();
        fs::write(tier.path("dovecot.unit"), tier.backends[0].log_text()).unwrap();
        let script = script
            .replace("192.0.2.7", &OFFICE.to_string())
            .replace("192.0.2.0/24", "127.0.9.0/24");
        let journal = format!("journalctl() {{ cat {}$2.unit; }}", tier.path("").display());
        let programs = Path::new(PROGRAM).parent().unwrap().display();
        let mut command = Command::new("sh");
        command
            .args(["-ec", &format!("{journal}\n{script}")])
            .env("PATH", format!("{programs}:/usr/bin:/bin"))
            .env("HOMING_ADMIN_SOCKET", tier.proxies[0].site.path("admin"));
        let (status, said, errors) = run(command);
        assert_eq!(status, 0, "{script}{said}{errors}");
        said
    }

    /// The answer of `user show`, in one line.
    fn show(&self, user: &str) -> String {
        let script = block("docs/operate/support-desk.md", "bash", "user show");
        let said = self.run(&script.replace(ANN, user));
        let answer = said.split("\n\n").next().unwrap();
        Vec::from_iter(answer.split_whitespace()).join(" ")
    }

    #[track_caller]
    fn expect(&self, user: &str, text: &str) {
        let answer = self.show(user);
        assert!(answer.contains(text), "{answer}");
    }
}

fn failed_logins_have_their_real_reason(version: Version) {
    let desk = Desk::open(version);
    desk.expect(ANN, "older failures are only in the log");
    assert!(!desk.log_in(0, HOME, "ann wrong").2);
    desk.expect(ANN, "mostly a wrong name or password");
    // Times are whole seconds.
    sleep(Duration::from_secs(1));
    let (mut client, address, is_ok) = desk.log_in(1, HOME, "ANN right");
    assert!(is_ok);
    client.ask("b LOGOUT");
    drop(client);
    wait_until("the session has ended", PATIENCE, || {
        desk.show(ANN).contains("has no session")
    });
    desk.expect(ANN, "The last login succeeded");
    assert!(!desk.show(ANN).contains("A login failed"));
    let lines = desk.run(&block("docs/operate/support-desk.md", "bash", "-u dovecot"));
    let is_login = |line: &str| {
        line.contains(&format!("rip={HOME},"))
            && line.ends_with(&format!("rport={}", address.port()))
    };
    assert!(lines.lines().any(is_login), "{address}: {lines}");

    let mut sessions = Vec::new();
    // Dovecot counts a session a moment after its login.
    wait_until("the limit is reached", PATIENCE, || {
        let (client, _, is_ok) = desk.log_in(1, OFFICE, "ben right");
        sessions.push(client);
        !is_ok
    });
    assert!(!desk.log_in(1, OFFICE, "cleo right").2);
    desk.expect("cleo", "the login is denied");
    let failures = desk.0.json(0, &["user", "failures"]);
    let rows = failures["failures"].as_array().unwrap();
    let of = |user: &str| rows.iter().find(|row| row["user"] == user).expect(user);
    let (ben, cleo) = (of("ben"), of("cleo"));
    assert!(
        ben["text"].as_str().unwrap().contains("too many sessions"),
        "{ben}"
    );
    assert!(
        cleo["detail"].as_str().unwrap().contains("Unpaid"),
        "{cleo}"
    );
    assert_eq!(cleo["reason"], "credentials");

    for (user, password, reason) in [
        ("user1", "wrong", "mostly a wrong name or password"),
        ("cleo", "right", "the login is denied"),
    ] {
        let (mut client, _) = Client::connect((desk.0.proxy_ip(0), POP3_PORT).into());
        client.say(&format!("USER {user}"));
        assert!(client.say(&format!("PASS {password}")).starts_with("-ERR"));
        let failures = desk.0.json(0, &["user", "failures"]);
        let mut rows = failures["failures"].as_array().unwrap().iter();
        let row = rows.find(|row| row["user"] == user && row["protocol"] == "pop3");
        assert!(
            row.expect(user)["text"].to_string().contains(reason),
            "{failures}"
        );
    }
}

#[test]
fn failed_logins_have_their_real_reason_23() {
    failed_logins_have_their_real_reason(Version::V23);
}

#[test]
fn failed_logins_have_their_real_reason_24() {
    failed_logins_have_their_real_reason(Version::V24);
}

/// The limit is met for longer than the status takes to page for rejected users, and nobody is served meanwhile.
#[test]
fn users_at_their_session_limit_page_nobody() {
    let desk = Desk::open(Version::V23);
    let log_in = |user: &str| desk.log_in(0, OFFICE, &format!("{user} right"));
    let mut sessions = Vec::new();
    for user in CROWD {
        wait_until("the limit is reached", PATIENCE, || {
            let (client, _, is_ok) = log_in(user);
            sessions.push(client);
            !is_ok
        });
    }
    let began = clock::now();
    while began.elapsed() < Duration::from_secs(QUIET + 4) {
        assert!(CROWD.iter().all(|user| !log_in(user).2));
        let (status, said, _) = desk.0.run(0, &["status", "--check"]);
        assert!(status < 2, "{said}");
        sleep(Duration::from_secs(2));
    }
    desk.expect("user6", "too many sessions");
}

#[test]
fn a_new_password_and_a_kick_take_a_stolen_account_back() {
    let desk = Desk::open(Version::V23);
    let (mut thief, _, is_ok) = desk.log_in(1, OFFICE, "Ann right");
    assert!(is_ok);
    write_passdb(&desk.0.site, "changed");
    // Dovecot looks at the file once a second.
    sleep(Duration::from_secs(2));
    assert!(thief.ask("b NOOP").starts_with("b OK"));
    let said = desk.run(&block("docs/operate/support-desk.md", "bash", "user kick"));
    assert!(said.contains(&OFFICE.to_string()), "{said}");
    assert_eq!(thief.line(), "");
    assert!(desk.log_in(0, HOME, "ann changed").2);
    assert!(!desk.log_in(0, OFFICE, "ann right").2);
}

#[test]
fn the_log_tells_why_an_office_is_locked_out() {
    let desk = Desk::open(Version::V23);
    let search = block("docs/operate/support-desk.md", "bash", "-u homing");
    let ban = ["ban", "127.0.9.0/24", "--for", "1 hour", "--why", "guesses"];
    desk.0.answer(0, &ban);
    assert!((0..5).all(|_| is_turned_away(OFFICE, desk.0.imap(0))));
    desk.0.proxies[0].wait_said("its address is banned");
    let said = desk.run(&search);
    assert!(said.contains("guesses"), "{said}");
    assert_eq!(said.matches("its address is banned").count(), 1, "{said}");

    desk.run(&block("docs/operate/support-desk.md", "bash", "--end"));
    let _failed_logins = ["wrong", "other", "third"].map(|password| {
        let (mut client, _) = Client::over(connect_from(OFFICE, desk.0.imap(0)));
        client.send(format!("a LOGIN ann {password}\r\n").as_bytes());
        client
    });
    // Dovecot rejects them after 2 s. From then on the third delays the address for 6 s more.
    wait_until("three logins have failed", PATIENCE, || {
        desk.0.proxies[0].log().matches("Login failed").count() == 3
    });
    assert!(desk.log_in(0, OFFICE, "ben right").2);
    desk.0.proxies[0].wait_said("secs behind other logins of its address");
    let said = desk.run(&search);
    assert!(said.contains("of its address: user=<ben>"), "{said}");
}
