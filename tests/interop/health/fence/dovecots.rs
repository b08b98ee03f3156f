//! A real backend fails. The log of its successor shows when users arrive there.

use std::fs::{self, Permissions};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::thread::sleep;
use std::time::Duration;

use homing_kit::manual::block;
use homing_kit::standalone::peer::host;
use homing_kit::standalone::{EchoAuth, Peer};

use super::{Commands, PROXIES, SUCCESSOR, VICTIM};
use super::{command_path, start_proxies, wait_reason, work_dir, write_program};
use crate::interop::health::backends::{PORTS, dovecot, freeze};
use crate::interop::health::homing::Homing;
use homing_kit::e2e::{Dovecot, PATIENCE, Site, Version, wait_until};

/// A user that the hash ring places at the successor, but who lives at the victim.
struct Resident {
    name: String,
    /// A session through the first proxy.
    session: Client,
}

/// The backend that fails, the one that gets its users, and the proxies with the fence command.
struct Failover {
    // Fields are dropped from first to last, the site when all processes are gone.
    proxies: [Homing; 3],
    victim: Dovecot,
    successor: Dovecot,
    site: Site,
}

struct Client(BufReader<TcpStream>);

impl Client {
    fn send(&mut self, lines: &str) {
        self.0.get_mut().write_all(lines.as_bytes()).unwrap();
    }

    /// The first line that begins with `start`.
    #[track_caller]
    fn reply(&mut self, start: &str) -> String {
        let mut lines = (&mut self.0).lines().map(Result::unwrap);
        lines.find(|line| line.starts_with(start)).expect("a reply")
    }
}

fn mail_listeners(address: Ipv4Addr) -> String {
    let listener = |kind: &str, port: u16| {
        format!(
            "[[listener]]\ntype = \"{kind}\"\naddress = \"{address}:{port}\"\nallow = [\"127.0.0.0/8\"]\n"
        )
    };
    listener("imap", PORTS.imap)
        + &listener("lmtp", PORTS.lmtp)
        + &listener("doveadm", PORTS.doveadm)
}

impl Failover {
    fn start(site: Site, victim: Version, successor: Version, settings: &str) -> Failover {
        let password = site.path().join("doveadm-password");
        fs::write(&password, "unused\n").unwrap();
        let settings = format!(
            "user = \"nobody\"\nimap_backend_port = {}\nlmtp_backend_port = {}\n\
             doveadm_password_file = {password:?}\n{settings}",
            PORTS.imap, PORTS.lmtp,
        );
        Failover {
            victim: dovecot(&site, VICTIM, victim, ""),
            successor: dovecot(&site, SUCCESSOR, successor, ""),
            proxies: start_proxies(&site, &settings, mail_listeners),
            site,
        }
    }

    fn connect(&self, proxy: u8, port: u16) -> Client {
        let stream = TcpStream::connect((self.site.address(proxy), port)).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        let mut client = Client(BufReader::new(stream));
        client.reply("");
        client
    }

    /// Does not wait for the reply.
    fn begin_login(&self, proxy: u8, user: &str) -> Client {
        let mut client = self.connect(proxy, PORTS.imap);
        client.send(&format!("a LOGIN {user} {}\r\n", self.site.password));
        client
    }

    #[track_caller]
    fn log_in(&self, proxy: u8, user: &str) -> Client {
        let mut client = self.begin_login(proxy, user);
        let reply = client.reply("a ");
        assert!(reply.starts_with("a OK"), "{reply}");
        client
    }

    fn resident(&self) -> Resident {
        let successor = self.site.address(SUCCESSOR).to_string();
        let is_hashed_there = |name: &String| {
            let said = self.proxies[0].command(&["status", name, "--json"]);
            let place: serde_json::Value = serde_json::from_str(&said).unwrap();
            place[0]["hashed"] == *successor
        };
        let mut names = (0..100).map(|number| format!("user{number}x"));
        let name = names.find(is_hashed_there).expect("such a user");
        self.proxies[0].command(&["move", &name, &self.site.address(VICTIM).to_string()]);
        let mut session = self.log_in(PROXIES[0], &name);
        session.send("b SELECT INBOX\r\n");
        assert!(session.reply("b ").starts_with("b OK"));
        Resident { name, session }
    }

    #[track_caller]
    fn assert_not_at_successor(&self, user: &str) {
        let log = self.successor.log_text();
        assert!(!log.contains(user), "{log}");
        assert!(self.proxies.iter().all(|proxy| proxy.down().is_empty()));
    }

    #[track_caller]
    fn wait_at_successor(&self, user: &str) {
        let victim = self.site.address(VICTIM);
        wait_until("the users have left", PATIENCE, || {
            self.proxies
                .iter()
                .all(|proxy| proxy.hosts()[&victim].2 == 0)
        });
        self.log_in(PROXIES[2], user);
        wait_until("the successor has the login", PATIENCE, || {
            self.successor
                .log_text()
                .contains(&format!("user=<{user}>"))
        });
    }

    /// Logins, deliveries and doveadm fail temporarily at this proxy.
    #[track_caller]
    fn assert_temporary_failures(&self, proxy: u8, user: &str) {
        let mut client = self.begin_login(proxy, user);
        let mut mta = self.connect(proxy, PORTS.lmtp);
        mta.send(&format!(
            "LHLO mta.example\r\nMAIL FROM:<>\r\nRCPT TO:<{user}>\r\n"
        ));
        let server = format!("{}:{}", self.site.address(proxy), PORTS.doveadm);
        let words = ["mailbox", "list", "-S", &server, "-u", user];
        let (said, status) = self.successor.doveadm(&words);
        assert_eq!(status, Some(75), "EX_TEMPFAIL: {said}");
        let login = client.reply("a ");
        assert!(login.starts_with("a NO [UNAVAILABLE]"), "{login}");
        mta.reply("250 2.1.0");
        let delivery = mta.reply("");
        assert!(delivery.starts_with("451"), "{delivery}");
    }
}

/// Installs the script of docs/guides/nfs.md at all proxies. Its `ipmitool` notes its arguments in the file `ipmi`, and
/// shows the state in the file `power`.
fn install_manuals_script(site: &Site) {
    let script = block("docs/guides/nfs.md", "bash", "ipmitool");
    let script = script.replace("10.2.0.11", &site.address(VICTIM).to_string());
    let work = work_dir(site);
    let dir = work.display();
    for proxy in PROXIES {
        let text = format!("#!/bin/sh\nPATH={dir}:$PATH\n{script}");
        write_program(&command_path(site, proxy), &text);
    }
    let ipmitool = format!(
        "#!/bin/sh\necho \"$*\" >>{dir}/ipmi\n\
         case $* in *status) echo \"Chassis Power is $(cat {dir}/power)\" ;; esac\n"
    );
    write_program(&work.join("ipmitool"), &ipmitool);
    fs::write(work.join("power"), "on").unwrap();
}

#[test]
fn no_user_of_a_frozen_backend_reaches_the_successor_before_the_power_is_off() {
    let site = Site::new();
    install_manuals_script(&site);
    let work = work_dir(&site);
    let mut failover = Failover::start(site, Version::V24, Version::V23, "");
    let victim = failover.site.address(VICTIM);
    let resident = failover.resident();
    freeze(&failover.victim, true);
    wait_reason(
        &failover.proxies,
        victim,
        "not fenced: the fence command runs at",
    );
    let _waiting = PROXIES.map(|proxy| failover.begin_login(proxy, &resident.name));
    let ipmi = || fs::read_to_string(work.join("ipmi")).unwrap_or_default();
    // The script asks once a second. Without it the users would have moved by now.
    wait_until("the script has asked again and again", PATIENCE, || {
        ipmi().matches("power status").count() >= 5
    });
    assert_eq!(ipmi().matches("power off").count(), 1);
    failover.assert_not_at_successor(&resident.name);
    failover.victim.kill();
    fs::write(work.join("power"), "off").unwrap();
    failover.wait_at_successor(&resident.name);
}

#[test]
fn users_fail_temporarily_and_do_not_expire_until_an_operator_overrules() {
    const EXPIRE: Duration = Duration::from_secs(10);
    let site = Site::new();
    let commands = Commands::install(&site);
    commands.answer("echo the controller does not answer\nexit 3\n");
    let expire = EXPIRE.as_secs();
    let settings = format!("director_user_expire = \"{expire} s\"\nmail_backend_wait = 0\n");
    let mut failover = Failover::start(site, Version::V23, Version::V24, &settings);
    let victim = failover.site.address(VICTIM);
    let Resident { name, session } = failover.resident();
    freeze(&failover.victim, true);
    let reason = "exit status: 3: the controller does not answer";
    wait_reason(&failover.proxies, victim, reason);
    for proxy in &failover.proxies {
        assert!(proxy.command(&["health", "--wide"]).contains(reason));
        let status = proxy.errors_of(&["status"]);
        assert!(status.contains(reason), "{status}");
        assert!(status.contains(&format!("homing backend health overrule {victim}")));
    }
    failover.victim.kill();
    drop(session);
    sleep(EXPIRE + Duration::from_secs(1));
    failover.assert_temporary_failures(PROXIES[1], &name);
    // A login process of Dovecot is sent to the failed backend too.
    let auth = failover.proxies[2].path("auth-login");
    EchoAuth::spawn(&auth, false);
    fs::set_permissions(&auth, Permissions::from_mode(0o666)).unwrap();
    let mut login_process = Peer::login(&failover.proxies[2].path("login"));
    let reply = login_process.ask(1, &format!("user={name}|proxy"));
    assert_eq!(host(&reply), Some(&*victim.to_string()), "{reply}");
    failover.assert_not_at_successor(&name);
    assert_ne!(commands.wait_run(1).proxy, commands.wait_run(2).proxy);

    failover.proxies[2].command(&["health", "overrule", &victim.to_string()]);
    failover.wait_at_successor(&name);
}
