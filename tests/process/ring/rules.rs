//! Settings that decide on which backend a user is are rolled over a ring, carelessly and by the manual's steps.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};

use homing_kit::imap_backend::Backend;
use homing_kit::manual::block;
use homing_kit::standalone::line::Line;
use homing_kit::standalone::{Homing, SOON, Site, wait_until};
use homing_kit::tier::{Proxy, RING_PORT, Tier};
use homing_settings::table::{Reload, Spec, TABLE};

use crate::process::rig::stage::http;

/// Enough for some to change their backend with their hash, whatever addresses the backends have.
const USERS: usize = 12;
const DOMAIN: &str = "auth_default_domain";

/// A connection that may have been closed at any time.
struct Connection(BufReader<TcpStream>);

impl Connection {
    fn open(address: SocketAddr) -> Option<Connection> {
        let socket = TcpStream::connect(address).ok()?;
        socket.set_read_timeout(Some(SOON)).unwrap();
        let mut connection = Connection(BufReader::new(socket));
        connection.0.read_line(&mut String::new()).ok()?;
        Some(connection)
    }

    /// The text behind OK.
    fn ask(&mut self, command: &str) -> Option<String> {
        let line = format!("a {command}\r\n");
        self.0.get_mut().write_all(line.as_bytes()).ok()?;
        let mut lines = (&mut self.0).lines().map_while(Result::ok);
        let response = lines.find(|line| line.starts_with("a "))?;
        Some(response.strip_prefix("a OK")?.to_owned())
    }
}

struct Session {
    user: usize,
    /// The number by which the backend has introduced itself.
    backend: String,
    connection: Connection,
}

/// Clients that log in wherever they can, and keep their sessions.
struct Users {
    /// What each types behind `userN`.
    suffix: &'static str,
    sessions: Vec<Session>,
}

impl Users {
    fn new(suffix: &'static str) -> Users {
        Users {
            suffix,
            sessions: Vec::new(),
        }
    }

    fn log_in(&mut self, user: usize, address: SocketAddr) -> Option<()> {
        let mut connection = Connection::open(address)?;
        let response = connection.ask(&format!("LOGIN \"user{user}{}\" secret", self.suffix))?;
        let backend = response.rsplit_once(" at ")?.1.to_owned();
        self.sessions.push(Session {
            user,
            backend,
            connection,
        });
        Some(())
    }

    /// Each logs in at each proxy. Returns the proxies that have let all in.
    fn visit(&mut self, tier: &Tier<Backend, impl Proxy>) -> Vec<usize> {
        let serves =
            |&proxy: &usize| (0..USERS).all(|user| self.log_in(user, tier.imap(proxy)).is_some());
        (0..tier.proxies.len()).filter(serves).collect()
    }

    /// The backends that still answer each user.
    fn places(&mut self) -> BTreeMap<usize, BTreeSet<String>> {
        self.sessions
            .retain_mut(|session| session.connection.ask("NOOP").is_some());
        let mut places = BTreeMap::<_, BTreeSet<_>>::new();
        for session in &self.sessions {
            places
                .entry(session.user)
                .or_default()
                .insert(session.backend.clone());
        }
        places
    }

    /// As [`Users::visit`], and nobody may be on two backends afterwards.
    #[track_caller]
    fn served_at(&mut self, tier: &Tier<Backend, impl Proxy>) -> Vec<usize> {
        let serving = self.visit(tier);
        let places = self.places();
        assert!(places.values().all(|own| own.len() == 1), "{places:?}");
        serving
    }
}

/// A change of one rule.
struct Change {
    value: &'static str,
    /// Another way to write `value`.
    synonym: &'static str,
    /// Names that end so have another hash afterwards. `None`: no name has.
    suffix: Option<&'static str>,
}

fn change_of(setting: &str) -> Change {
    let change = |value, synonym, suffix| Change {
        value,
        synonym,
        suffix,
    };
    match setting {
        "director_user_expire" => change("20 min", "1200 s", None),
        "director_username_hash" => change("x%Lu", "x%L{user}", Some("@example.org")),
        "auth_master_user_separator" => change("!", "!", Some("!admin")),
        "auth_default_domain" => change("example.org", "Example.ORG", Some("")),
        "auth_username_translation" => change("%@#@", "#.#@aa%@", Some("%example.org")),
        "recipient_delimiter" => change("+-", "-++", Some("-lists")),
        other => panic!("{other} is a new placement rule, and needs a row here"),
    }
}

fn write(site: &mut Site, setting: &str, value: &str) {
    site.change(setting, &format!("\"{value}\""));
    site.write();
}

fn drain(tier: &Tier<Backend, impl Proxy>, proxy: usize) {
    tier.answer(
        proxy,
        &["proxy", "drain", "--force", "--within", "1s", "--wait"],
    );
}

#[track_caller]
fn refusal(tier: &Tier<Backend, impl Proxy>, proxy: usize, words: &[&str]) -> String {
    let (status, _, errors) = tier.run(proxy, words);
    assert_ne!(status, 0, "{words:?}: {errors}");
    errors
}

fn roll_carelessly(spec: &Spec, value: &str, tier: &mut Tier<Backend, Line>, users: &mut Users) {
    for proxy in 0..3 {
        write(&mut tier.proxies[proxy].site, spec.name, value);
        let mut reasons = vec![tier.proxies[proxy].upgrade_in_vain()];
        if spec.reload() == Reload::Live {
            reasons.push(refusal(tier, proxy, &["reload"]));
        } else {
            assert!(
                tier.answer(proxy, &["reload"])
                    .contains("all proxies are drained")
            );
        }
        let other = tier.proxy(usize::from(proxy == 0));
        let (name, old) = (spec.name, spec.default);
        let difference =
            format!("{name} differs from proxy {other} (\"{value}\" here, \"{old}\" there)");
        for why in &reasons {
            assert!(
                why.contains(&difference) && why.contains("homing proxy drain"),
                "{why}"
            );
        }
        // The `homing-upgrade` of 1.2.0 lets the package restart the proxy without these words.
        assert!(reasons[0].contains("settings of the whole ring"));
        assert_eq!(users.served_at(tier), [0, 1, 2]);
    }
    assert_eq!(users.sessions.len(), 3 * 3 * USERS, "none has ended");

    // As a tool does it that drains one proxy at a time.
    drain(tier, 0);
    tier.proxies[0].upgrade();
    assert!(refusal(tier, 0, &["proxy", "resume"]).contains(spec.name));
    assert_eq!(users.served_at(tier), [1, 2]);
}

fn follow_the_manual(tier: &mut Tier<Backend, Line>, users: &mut Users) {
    let steps =
        block("docs/operate/upgrades.md", "bash", "homing proxy drain").replace("30s", "1s");
    for step in steps.lines() {
        let words = step
            .split_whitespace()
            .skip(1)
            .take_while(|word| *word != "#");
        let words = Vec::from_iter(words);
        for proxy in 0..3 {
            tier.answer(proxy, &words);
            if words == ["upgrade"] {
                let line = &mut tier.proxies[proxy];
                line.follow(line.hear("MAINPID=").parse().unwrap());
                line.hear("READY=1");
            }
            users.served_at(tier);
        }
    }
}

fn roll(spec: &Spec, has_fencing: bool) {
    let mut tier = Tier::builder()
        .proxies(3)
        .imap_backends(3)
        .set("cores", "1")
        .set("director_fencing", &has_fencing.to_string())
        .start_upgradable();
    let change = change_of(spec.name);
    let mut users = Users::new(change.suffix.unwrap_or_default());
    roll_carelessly(spec, change.value, &mut tier, &mut users);
    let before = users.places();

    let mut early = Connection::open(tier.imap(1)).unwrap();
    write(&mut tier.proxies[2].site, spec.name, change.synonym);
    follow_the_manual(&mut tier, &mut users);
    assert_eq!(early.ask("NOOP"), None, "it would log in by the old rules");
    assert_eq!(users.served_at(&tier), [0, 1, 2]);
    assert_eq!(users.places() != before, change.suffix.is_some());
    assert!(!tier.answer(0, &["status"]).contains("differs"));
}

/// The tiers run side by side, since they mostly wait for their drains.
#[test]
fn no_declared_rule_puts_a_user_on_two_backends_when_it_is_rolled() {
    let rules = Vec::from_iter(TABLE.iter().filter(|spec| spec.is_placement_rule()));
    assert_eq!(rules.len(), 6);
    std::thread::scope(|scope| {
        for (index, spec) in rules.into_iter().enumerate() {
            let thread = std::thread::Builder::new().name(spec.name.to_owned());
            thread
                .spawn_scoped(scope, move || roll(spec, index % 2 == 1))
                .unwrap();
        }
    });
}

/// The last proxy is a witness, which keeps its file.
#[test]
fn a_proxy_that_starts_with_other_rules_waits_until_the_last_session_has_ended() {
    let mut tier = Tier::builder()
        .proxies(3)
        .imap_backends(3)
        .configure(|mut site, member| {
            if member.number != 2 {
                return site;
            }
            site.replace_tables("listener", "");
            site.listen("ring", member.at(RING_PORT), "")
                .listen_unix("admin", "admin")
        })
        .start();
    let mut users = Users::new("");
    assert_eq!(users.served_at(&tier), [0, 1]);
    write(&mut tier.proxies[0].site, DOMAIN, "example.org");
    tier.proxies[0].start_again();
    let is_waiting = |tier: &Tier| {
        http(&tier.proxies[0].site, "/api/v1/status").contains("\"not_ready\":\"waiting\"")
    };
    wait_until("its port is closed", || {
        TcpStream::connect(tier.imap(0)).is_err()
    });
    assert!(is_waiting(&tier));
    wait_until("the status says why", || {
        let (status, text, _) = tier.run(1, &["status", "--check", "--json"]);
        status == 1 && text.contains("serves no clients: auth_default_domain differs")
    });
    assert_eq!(users.served_at(&tier), [1]);

    tier.answer(1, &["leave"]);
    write(&mut tier.proxies[1].site, DOMAIN, "example.org");
    // For some seconds the killed process is the reason.
    wait_until("its clients are the reason", || {
        refusal(&tier, 1, &["reload"]).contains("still has clients")
    });
    assert!(users.served_at(&tier).is_empty() && is_waiting(&tier));
    users.sessions.clear();
    wait_until("it opens", || !is_waiting(&tier));
    tier.answer(1, &["reload"]);
    tier.answer(1, &["proxy", "resume"]);
    assert_eq!(users.served_at(&tier), [0, 1]);
}

#[test]
fn a_refused_file_that_boots_first_waits_for_the_others_or_for_an_operator() {
    let mut tier = Tier::builder()
        .set("director_fencing", "false")
        .proxies(3)
        .imap_backends(3)
        .set_path("state_path", "state")
        .start();
    wait_until("its rules are saved", || {
        tier.proxies[0].site.path("state.rules").exists()
    });
    // Also by a proxy that starts into a running ring.
    fs::write(tier.proxies[0].site.path("state.rules"), "").unwrap();
    tier.proxies[0].start_again();
    wait_until("its rules are saved again", || {
        fs::read_to_string(tier.proxies[0].site.path("state.rules"))
            .is_ok_and(|text| text.contains(DOMAIN))
    });
    write(&mut tier.proxies[0].site, DOMAIN, "example.org");
    refusal(&tier, 0, &["reload"]);
    let boot_first = |tier: &mut Tier| {
        tier.proxies[1..].iter_mut().for_each(Homing::kill);
        tier.proxies[0].start_again();
        tier.proxies[0].wait_log("auth_default_domain has changed since this proxy last served");
        wait_until("its port is closed", || {
            TcpStream::connect(tier.imap(0)).is_err()
        });
    };
    boot_first(&mut tier);
    tier.proxies[1..].iter_mut().for_each(Homing::start_again);
    assert_eq!(Users::new("").served_at(&tier), [1, 2]);
    assert!(refusal(&tier, 0, &["proxy", "resume"]).contains("that proxy serves"));

    boot_first(&mut tier);
    tier.answer(0, &["proxy", "resume"]);
    wait_until("it opens", || TcpStream::connect(tier.imap(0)).is_ok());
}

#[test]
fn a_proxy_that_waits_with_a_shorter_expiry_passes_all_users_on() {
    let mut tier = Tier::builder()
        .set("director_fencing", "false")
        .proxies(3)
        .imap_backends(2)
        .start();
    tier.answer(0, &["backend", "weight", &tier.backend(1), "0"]);
    let mut users = Users::new("");
    assert_eq!(users.served_at(&tier), [0, 1, 2]);
    let before = users.places();
    tier.answer(0, &["backend", "weight", &tier.backend(1), "1000"]);
    // No shorter expiry is accepted.
    std::thread::sleep(std::time::Duration::from_secs(10));
    write(&mut tier.proxies[0].site, "director_user_expire", "10 s");
    tier.proxies[0].start_again();
    wait_until("it waits", || TcpStream::connect(tier.imap(0)).is_err());
    tier.wait_for_neighbours();
    tier.proxies[1].start_again();
    tier.wait_for_neighbours();
    wait_until("all know the user", || {
        (0..3).all(|proxy| tier.backend_of(proxy, "user0") == Some(0))
    });
    assert_eq!(users.served_at(&tier), [1, 2]);
    assert_eq!(users.places(), before);
}

#[test]
fn a_standby_is_refused_only_if_another_backend_would_serve() {
    let mut tier = Tier::builder()
        .proxies(2)
        .imap_backends(2)
        .tags(&["pair", "pair"])
        .set_file("user_map", "users", "* pair\n")
        .set_path("state_path", "state")
        .start();
    let write_standby = |tier: &mut Tier, backend| {
        let table = format!(
            "[[tag]]\nname = \"pair\"\nstandby = \"{}\"\n",
            tier.backend(backend)
        );
        for proxy in &mut tier.proxies {
            proxy.site.replace_tables("tag", &table);
            proxy.site.write();
        }
    };
    let reload_all = |tier: &Tier| (0..2).for_each(|proxy| _ = tier.answer(proxy, &["reload"]));
    write_standby(&mut tier, 1);
    assert!(refusal(&tier, 0, &["reload"]).contains("standby differs"));
    tier.answer(0, &["backend", "disable", &tier.backend(1)]);
    tier.answer(0, &["reload"]);
    let lacking = format!("proxy {} would give it users", tier.proxy(1));
    tier.wait_status(&lacking);
    for proxy in 0..2 {
        assert!(refusal(&tier, proxy, &["backend", "enable", &tier.backend(1)]).contains(&lacking));
    }
    reload_all(&tier);
    wait_until("proxy 0 knows of the reload", || {
        !tier.answer(0, &["status"]).contains(&lacking)
    });
    tier.answer(0, &["backend", "enable", &tier.backend(1)]);

    write_standby(&mut tier, 0);
    assert!(refusal(&tier, 0, &["reload"]).contains("standby differs"));
    tier.answer(0, &["failover", "pair", "--force"]);
    let mut users = Users::new("");
    assert_eq!(users.served_at(&tier), [0, 1]);
    tier.answer(0, &["reload"]);
    assert!(refusal(&tier, 0, &["failback", "pair"]).contains("would give it users"));
    tier.answer(1, &["reload"]);
    wait_until("proxy 0 knows of the reload", || {
        !tier
            .answer(0, &["status"])
            .contains("other standby settings")
    });
    tier.answer(0, &["failback", "pair"]);
    assert_eq!(users.served_at(&tier), [0, 1]);
    assert_eq!(users.sessions.len(), 2 * 2 * USERS, "none has ended");
}

/// The control of the tests above. These proxies form no ring, so nothing compares their rules.
#[test]
fn the_judge_sees_a_user_on_two_backends() {
    let mut tier = Tier::builder()
        .proxies(2)
        .imap_backends(3)
        .configure(|site, proxy| {
            site.set("director_servers", &format!("\"{}\"", proxy.ip))
                .set(
                    "director_username_hash",
                    &format!("\"{}%Lu\"", proxy.number),
                )
        })
        .without_proxies();
    tier.proxies = Vec::from([0, 1].map(|proxy| tier.settings(proxy).start()));
    let mut users = Users::new("@example.org");
    assert_eq!(users.visit(&tier), [0, 1]);
    assert!(users.places().values().any(|own| own.len() > 1));
}

#[test]
fn a_proxy_with_a_listener_for_login_processes_serves_although_it_is_drained() {
    let mut tier = Tier::builder()
        .proxies(2)
        .imap_backends(1)
        .configure(|site, _| site.listen_unix("login", "lookups"))
        .start();
    (0..2).for_each(|proxy| _ = tier.answer(proxy, &["leave"]));
    write(&mut tier.proxies[0].site, DOMAIN, "example.org");
    assert!(refusal(&tier, 0, &["reload"]).contains("that proxy serves"));
}
