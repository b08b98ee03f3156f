//! Two proxies before a pair of real Dovecots and a tag of one. Each Dovecot has its own disk.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use homing_kit::standalone::{self, Homing};
use serde_json::Value;

use crate::interop::rig::cases::ALL_24;
use crate::interop::rig::plain_client::PlainClient;
use homing_kit::e2e::{BACKENDS, Dovecot, HOMING, PATIENCE, Site, TierSpec, User, wait_until};
use homing_kit::e2e::{backend_address, start_backends};

const PRIMARY: usize = 0;
const STANDBY: usize = 1;
const SINGLE: usize = 2;
/// The users of the pair. A hash ring of both backends would put some on each.
const USERS: [&str; 6] = ["ann", "ben", "cleo", "dan", "eve", "finn"];

struct Tier {
    // Fields are dropped from first to last, the site when all processes are gone.
    proxies: [Homing; 2],
    backends: Vec<Dovecot>,
    site: Site,
}

pub fn start_proxy(site: &Site, host: u8) -> Homing {
    let own = standalone::Site::new().alone();
    fs::set_permissions(own.path(""), Permissions::from_mode(0o777)).expect("chmod");
    let [map, admin, state] = ["users", "admin", "state"].map(|it| own.path(it));
    fs::write(&map, "solo single\n* pair\n").expect("a map");
    let [me, one, two] = [host, 1, 2].map(|it| site.address(it));
    let [primary, standby, single] = [PRIMARY, STANDBY, SINGLE].map(|it| backend_address(site, it));
    let servers = format!("\"{primary}@pair {standby}@pair {single}@single\"");
    own.set("cores", "2")
        .set("user", "\"nobody\"")
        .set("log_level", "\"info\"")
        .set("director_servers", &format!("\"{one}:19190 {two}:19190\""))
        .set("director_mail_servers", &servers)
        .set("state_path", &format!("{state:?}"))
        .set("user_map", &format!("{map:?}"))
        .set("mail_backend_wait", "0")
        .set("imap_backend_port", "10143")
        .set("lmtp_backend_port", "10024")
        .set("health_slow_start", "0")
        .set("health_relapse_wait", "0")
        .append(&format!(
            "[[tag]]\nname = \"pair\"\nstandby = \"{standby}\"\n\
             [[health_check]]\nprotocol = \"tcp\"\nport = 10143\ninterval = \"1 s\"\nfall = 1\nrise = 1\n\
             [[listener]]\ntype = \"admin\"\npath = {admin:?}\n\
             [[listener]]\ntype = \"ring\"\naddress = \"{me}:19190\"\n\
             [[listener]]\ntype = \"health\"\naddress = \"{me}:19192\"\n\
             [[listener]]\ntype = \"imap\"\naddress = \"{me}:1143\"\n\
             [[listener]]\ntype = \"lmtp\"\naddress = \"{me}:1024\"\nallow = [\"127.0.0.0/8\"]\n"
        ))
        .start()
}

impl Tier {
    fn start() -> Tier {
        let site = Site::new();
        let users = USERS.into_iter().chain(["solo"]).map(User::proxied);
        let spec = TierSpec::new(ALL_24, users.collect());
        Tier {
            backends: start_backends(&site, &spec, ([127, 0, 0, 1], 1).into()),
            proxies: [1, 2].map(|host| start_proxy(&site, host)),
            site,
        }
    }

    fn address(&self, backend: usize) -> String {
        backend_address(&self.site, backend).to_string()
    }

    /// All that a command prints; as an error if it fails.
    fn homing(&self, proxy: usize, words: &[&str]) -> Result<String, String> {
        let admin = self.proxies[proxy].site.path("admin");
        let output = Command::new(HOMING)
            .args(words)
            .arg("-a")
            .arg(admin)
            .output();
        let output = output.expect("it runs");
        let said = String::from_utf8([output.stdout, output.stderr].concat()).expect("text");
        output.status.success().then(|| said.clone()).ok_or(said)
    }

    #[track_caller]
    fn says(&self, words: &[&str], text: &str) {
        let said = self.homing(0, words).expect("the command succeeds");
        assert!(said.contains(text), "{said}");
    }

    #[track_caller]
    fn refuses(&self, words: &[&str], text: &str) {
        let said = self.homing(1, words).expect_err("the command fails");
        assert!(said.contains(text), "{said}");
    }

    fn wait_for_primary(&self, state: &str, role: &str) {
        wait_until(&format!("it is {state} and {role}"), PATIENCE, || {
            (0..2).all(|proxy| {
                let said = self.homing(proxy, &["status", "--json"]).expect("a list");
                let mut documents = serde_json::Deserializer::from_str(&said).into_iter::<Value>();
                let list = documents.next().expect("a document").expect("JSON");
                list[PRIMARY]["state"] == state && list[PRIMARY]["role"] == role
            })
        });
    }

    fn wait_for_status(&self, text: &str) {
        let says = || {
            self.homing(0, &["status"])
                .is_ok_and(|it| it.contains(text))
        };
        wait_until(text, PATIENCE, says);
    }

    /// A session, and the answers up to the first message. That names the backend.
    fn read(&self, proxy: u8, user: &str) -> (PlainClient, String) {
        let mut client = PlainClient::connect((self.site.address(proxy), 1143));
        let mut said = client.ask(&format!("a LOGIN {user} {}\r\n", self.site.password), "a ");
        if said.contains("a OK") {
            said += &client.ask("b SELECT INBOX\r\nc FETCH 1:* BODY.PEEK[HEADER]\r\n", "c ");
        }
        (client, said)
    }

    /// The answers to a delivery.
    fn deliver(&self, proxy: u8, user: &str, token: &str) -> String {
        let mut mta = PlainClient::connect((self.site.address(proxy), 1024));
        mta.ask("LHLO mta.example\r\nMAIL FROM:<>\r\n", "250 2.1.0");
        let said = mta.ask(&format!("RCPT TO:<{user}>\r\n"), "");
        if !said.starts_with("250") {
            return said;
        }
        mta.ask("DATA\r\n", "354");
        mta.ask(&format!("Subject: {token}\r\n\r\nHello.\r\n.\r\n"), "")
    }

    /// The backends that have a message on their disks.
    fn on_disk(&self, user: &str, token: &str) -> Vec<usize> {
        let has = |backend: &usize| {
            let name = format!("{}.mail/{user}", BACKENDS[*backend]);
            let parts =
                ["new", "cur"].map(|it| fs::read_dir(self.site.path().join(&name).join(it)));
            let mut files = parts.into_iter().flatten().flatten().flatten();
            files.any(|it| fs::read_to_string(it.path()).is_ok_and(|it| it.contains(token)))
        };
        (0..BACKENDS.len()).filter(has).collect()
    }

    /// All users of the pair read and get mail there, by both proxies. Returns their open sessions.
    #[track_caller]
    fn all_are_at(&self, backend: usize, token: &str) -> Vec<PlainClient> {
        let mut sessions = Vec::new();
        for (user, proxy) in USERS.into_iter().zip([1, 2].into_iter().cycle()) {
            let answer = self.deliver(3 - proxy, user, token);
            assert_eq!(self.on_disk(user, token), [backend], "{user}: {answer}");
            let (session, said) = self.read(proxy, user);
            let header = format!("X-Backend: {}", BACKENDS[backend]);
            assert!(said.contains(&header), "{user}: {said}");
            sessions.push(session);
        }
        sessions
    }

    #[track_caller]
    fn fails_temporarily(&self, user: &str) {
        let ((_, login), delivery) = (self.read(1, user), self.deliver(2, user, "deferred"));
        assert!(login.contains("NO [UNAVAILABLE]"), "{login}");
        assert!(delivery.starts_with("451"), "{delivery}");
        assert_eq!(self.on_disk(user, "deferred"), [0; 0]);
    }

    /// Lines of a backend's log about the sessions and deliveries of these users.
    fn visits(&self, backend: usize, users: &[&str]) -> usize {
        let log = self.backends[backend].log_text();
        let names = |line: &str, user| {
            line.contains(&format!("user=<{user}>")) || line.contains(&format!("({user})"))
        };
        log.lines()
            .filter(|line| users.iter().any(|it| names(line, it)))
            .count()
    }
}

#[track_caller]
fn assert_ended(sessions: Vec<PlainClient>) {
    for mut session in sessions {
        let said = session.ask("z NOOP\r\n", "z ");
        assert!(!said.contains("z OK"), "{said}");
    }
}

#[test]
fn a_pair_stays_at_its_standby_until_failback_and_a_single_backend_has_no_substitute() {
    let mut tier = Tier::start();
    let (primary, standby) = (tier.address(PRIMARY), tier.address(STANDBY));
    let sessions = tier.all_are_at(PRIMARY, "first");
    tier.refuses(&["move", "ann", &standby], "is a standby");
    tier.refuses(&["drain", &primary, "--rate", "1"], "is a standby");
    tier.refuses(&["failback", "pair"], "has not failed over");
    tier.refuses(&["failback", "other"], "no backend has the tag");
    tier.says(&["plan", "down", &primary], "sessions of 6 active users");
    assert_eq!(tier.visits(STANDBY, &USERS), 0);

    tier.backends[PRIMARY].kill();
    let visits = tier.visits(PRIMARY, &USERS);
    assert!(visits >= USERS.len(), "the log names its users");
    tier.wait_for_primary("down", "inactive-primary");
    assert_ended(sessions);
    tier.all_are_at(STANDBY, "second");
    tier.refuses(&["failback", "pair"], "no primary is up");

    tier.proxies[1].kill();
    tier.proxies[0].kill();
    tier.backends[PRIMARY].run();
    tier.proxies.iter_mut().for_each(Homing::start_again);
    tier.all_are_at(STANDBY, "third");
    tier.wait_for_primary("up", "inactive-primary");
    tier.refuses(&["move", "ann", &primary], "has failed over");
    tier.says(&["status"], "run `homing failback pair`");
    tier.says(&["why", "ann"], "its tag has failed over");

    tier.backends[STANDBY].kill();
    tier.backends[SINGLE].kill();
    for backend in [STANDBY, SINGLE] {
        tier.wait_for_status(&format!(
            "{} is in service, but fails",
            tier.address(backend)
        ));
    }
    // Each login waits for the proxy's further attempts.
    std::thread::scope(|scope| {
        scope.spawn(|| tier.fails_temporarily("ann"));
        tier.fails_temporarily("solo");
    });
    tier.backends[STANDBY].run();
    let sessions = tier.all_are_at(STANDBY, "fourth");
    assert_eq!(tier.visits(PRIMARY, &USERS), visits);

    tier.says(&["failback", "pair"], "copy must be current");
    assert_ended(sessions);
    let sessions = tier.all_are_at(PRIMARY, "fifth");

    // Planned maintenance.
    assert_eq!(tier.homing(1, &["down", &primary]), Ok(String::new()));
    tier.all_are_at(STANDBY, "sixth");
    assert_ended(sessions);
    assert_eq!(
        [PRIMARY, STANDBY].map(|it| tier.visits(it, &["solo"])),
        [0, 0]
    );
}
