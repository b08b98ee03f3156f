//! Logins, deliveries, doveadm, quota checks, lookups and the operator's commands at a proxy with a `user_map`.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixListener;
use std::time::Duration;

use homing_kit::base64::base64;
use homing_kit::socketmap::{Behaviour, SocketmapServer};
use serde_json::Value;

use crate::process::rig::lmtp_backend::{
    Fault, LmtpBackend, connect, deliver, envelope, hang, lmtp_tier, wait_metric,
};
use crate::process::rig::stage::{http, order};
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::line::Line;
use homing_kit::standalone::{EchoAuth, Peer, Site, clock, wait_until};
use homing_kit::tier::{IMAP_BACKEND_PORT, Tier};

const OLD: usize = 0;
const NEW: usize = 1;
/// Two names with one user hash.
pub const TWINS: [&str; 2] = ["u52297@x", "u116635@x"];
const WRONG: &str = "a NO [AUTHENTICATIONFAILED] Authentication failed.";
const LEAST_DELAY: Duration = Duration::from_secs(2);

/// A proxy with every kind of listener, before a backend for each of the tags `old` and `new`.
struct Homes {
    line: Line,
    imap: [Backend; 2],
    tier: Tier<LmtpBackend>,
}

impl Homes {
    fn with_file(text: &str, settings: impl FnOnce(Site, Ipv4Addr) -> Site) -> Homes {
        Homes::start(|site, old| {
            fs::write(site.path("users"), text).unwrap();
            let path = format!("{:?}", site.path("users"));
            settings(site.set("user_map", &path), old)
        })
    }

    /// `settings` also gets the address of the old backend.
    fn start(settings: impl FnOnce(Site, Ipv4Addr) -> Site) -> Homes {
        let tier = lmtp_tier(2)
            .tags(&["old", "new"])
            .imap()
            .listener("doveadm", 24245, "allow = \"127.0.0.1\"")
            .listener("quota-status", 12340, "allow = \"127.0.0.1\"")
            .set("log_level", "\"info\"")
            .set_file("doveadm_password_file", "password", "secret\n")
            .set_path("state_path", "state")
            .without_proxies();
        let mut site = tier.settings(0);
        for (kind, is_userdb) in [("login", false), ("userdb", true)] {
            let auth = site.path(&format!("auth-{kind}"));
            EchoAuth::spawn(&auth, is_userdb);
            fs::set_permissions(auth, PermissionsExt::from_mode(0o777)).unwrap();
            site = site.listen_unix(kind, &format!("{kind}-socket"));
        }
        let backend =
            |at| Backend::start((tier.backend_ip(at), IMAP_BACKEND_PORT).into(), OFFER, at);
        Homes {
            imap: [OLD, NEW].map(backend),
            line: Line::start(settings(site, tier.backend_ip(OLD))),
            tier,
        }
    }

    fn address(&self, port: u16) -> SocketAddr {
        (self.tier.proxy_ip(0), port).into()
    }

    fn backend(&self, at: usize) -> String {
        self.tier.backend(at)
    }

    fn try_login(&self, user: &str) -> (Client, String) {
        let mut client = Client::connect(self.address(1143)).0;
        let answer = client.ask(&format!("a LOGIN {user} secret"));
        (client, answer)
    }

    #[track_caller]
    fn log_in(&self, user: &str, home: usize) -> Client {
        let (client, answer) = self.try_login(user);
        assert!(
            answer.ends_with(&format!("Logged in at {home}")),
            "{user}: {answer}"
        );
        client
    }

    /// A login, a delivery, and both kinds of lookup reach this backend. Returns the login.
    #[track_caller]
    fn assert_home(&self, user: &str, home: usize) -> Client {
        let client = self.log_in(user, home);
        let saved = || self.tier.backends[home].saved(user).len();
        let before = saved();
        assert!(deliver(&mut connect(&self.tier), user, b"hello\r\n").starts_with("250 "));
        assert_eq!(saved(), before + 1, "{user}");
        // Dovecot's auth names a user in small letters.
        let user = user.to_lowercase();
        for answer in [self.login_lookup(&user, ""), self.lmtp_lookup(&user)] {
            assert!(
                answer.contains(&format!("\thost={}", self.backend(home))),
                "{answer}"
            );
        }
        client
    }

    /// `more`: further fields of auth's reply, each behind a `|`.
    fn login_lookup(&self, user: &str, more: &str) -> String {
        Peer::login(&self.line.login()).ask(1, &format!("user={user}|proxy|pass=x{more}"))
    }

    fn lmtp_lookup(&self, user: &str) -> String {
        let mut lmtp = Peer::connect(&self.line.site.path("userdb-socket"));
        lmtp.send(format!("VERSION\t1\t0\nPASS\t1\t{user}\tservice=lmtp\n"));
        let mut lines = std::iter::repeat_with(|| lmtp.line()).take(3);
        lines
            .find(|it| it.starts_with("PASS") || it.starts_with("FAIL"))
            .unwrap()
    }

    /// Nothing for this user is refused for good or reaches a backend. `words`: what the log says each time.
    #[track_caller]
    fn assert_deferred(&self, user: &str, words: &str) {
        let seen = self.line.log().len();
        assert_eq!(envelope(&mut connect(&self.tier), &[user]), ["451"]);
        assert_eq!(self.lmtp_lookup(user), "FAIL\t1\tcode=temp_fail");
        let talk = |port, text: String| {
            let mut socket = TcpStream::connect(self.address(port)).unwrap();
            socket.write_all(text.as_bytes()).unwrap();
            Client::over(socket)
        };
        let request =
            format!("request=smtpd_access_policy\nprotocol_state=RCPT\nrecipient={user}\n\n");
        assert_eq!(talk(12340, request).1, "action=DUNNO");
        let plain = base64(b"\0doveadm\0secret");
        let script = format!("VERSION\tdoveadm-server\t1\t0\nPLAIN\t{plain}\n\t{user}\tpurge\n");
        let mut doveadm = talk(24245, script).0;
        assert_eq!([(); 3].map(|()| doveadm.line()), ["+", "", "-TEMPFAIL"]);
        for door in ["lmtp: ", "quota-status: ", "doveadm: "] {
            self.wait_log(seen, &[door, words, user]);
        }
    }

    /// Asserts that this user's logins fail temporarily, and that nothing is refused for good or reaches a backend.
    #[track_caller]
    fn assert_unavailable(&self, user: &str, words: &str) {
        let seen = self.line.log().len();
        let answer = self.try_login(user).1;
        assert!(answer.starts_with("a NO [UNAVAILABLE]"), "{answer}");
        self.wait_log(
            seen,
            &["imap-login: ", "Login failed: the user", words, user],
        );
        assert_eq!(self.login_lookup(user, ""), "FAIL\t1\tcode=temp_fail");
        self.assert_deferred(user, words);
    }

    #[track_caller]
    fn wait_log(&self, behind: usize, words: &[&str]) {
        wait_until(&format!("the log has {words:?}"), || {
            let log = self.line.log();
            log[behind..]
                .lines()
                .any(|line| words.iter().all(|it| line.contains(it)))
        });
    }

    fn wait_failures(&self, reason: &str, count: u64) {
        let sample = format!("homing_home_failures_total{{reason=\"{reason}\"}}");
        wait_metric(&self.line.site, &sample, count);
    }

    /// A command ends with this status, and says all this.
    #[track_caller]
    fn expect(&self, words: &[&str], status: i32, texts: &[&str]) -> String {
        let (found, said) = order(&self.line.site, words);
        assert!(
            found == status && texts.iter().all(|it| said.contains(it)),
            "{words:?}: {found}: {said}"
        );
        said
    }

    fn change_file(&self, text: &str) {
        fs::write(self.line.site.path("users"), text).unwrap();
        self.expect(&["user-map", "--reload"], 0, &[]);
    }

    fn admin_line(&self, line: &str) -> String {
        let mut admin = Peer::connect(&self.line.site.path("admin"));
        admin.send(format!("VERSION\tdirector-doveadm\t1\t0\n{line}\n"));
        admin.line();
        admin.line()
    }
}

#[track_caller]
fn assert_alive(client: &mut Client) {
    assert_eq!(client.ask("b NOOP"), "b OK done NOOP");
}

#[test]
fn a_name_without_a_home_fails_like_a_wrong_password_and_bounces_nothing() {
    let homes = Homes::with_file("ann@x new\n@x old\n", |site, _| site);
    homes.assert_home("Ann@X", NEW);
    homes.assert_home("ben@x", OLD);
    let tagged = homes.login_lookup("cy@y", "|director_tag=new");
    assert!(
        tagged.contains(&format!("\thost={}", homes.backend(NEW))),
        "{tagged}"
    );

    let start = clock::now();
    let mut login = Peer::login(&homes.line.login());
    login.request(1, "user=zed@y|proxy|pass=x");
    let mut client = Client::connect(homes.address(1143)).0;
    client.send_raw(b"a LOGIN zed@y secret\r\n");
    homes.assert_deferred("zed@y", "user_map has no home");
    assert_eq!(login.line(), "FAIL\t1\tuser=zed@y");
    assert!(clock::now() >= start + LEAST_DELAY);
    assert_eq!(client.line(), WRONG);
    // The penalty of the first guess delays the second, which is one at a real user.
    assert_eq!(client.ask("a LOGIN cy@x guess"), WRONG);
    assert!(clock::now() >= start + 3 * LEAST_DELAY);
    homes.wait_log(
        0,
        &["imap-login: proxy(zed@y): Login failed: [AUTH] user_map has no home"],
    );
    assert!(homes.imap.iter().all(|it| !it.has_read("zed")));
    homes.wait_failures("no_home", 6);
    let why = [
        "has no home for it",
        "imap from 127.",
        "the user has no home in user_map",
    ];
    homes.expect(&["why", "zed@y"], 0, &why);
    homes.expect(&["status", "zed@y"], 0, &["user_map has no home for zed@y"]);
    homes.expect(&["move", "zed@y", &homes.backend(OLD)], 75, &["no home"]);
}

#[test]
fn commands_take_the_tag_of_the_map() {
    let homes = Homes::with_file("ann@x new\n4711 new\n@x old\n* old\n", |site, _| site);
    let [old, new] = [OLD, NEW].map(|it| homes.backend(it));
    for (user, tag, line, backend) in [
        ("Ann@x", "new", "of the mailbox", &new),
        ("4711", "new", "of the mailbox", &new),
        ("ben@x", "old", "of the domain", &old),
        ("ben@y", "old", "*", &old),
    ] {
        let said = homes.expect(
            &["why", user],
            0,
            &[&format!(" user_map, the line {line}\n")],
        );
        assert_eq!(said.matches("\nhash ring:").count(), 1, "{said}");
        let status =
            serde_json::from_str(&homes.expect(&["status", user, "--json"], 0, &[])).unwrap();
        let path = format!("/api/v1/users/{}", user.replace('@', "%40"));
        let over_http: Value = serde_json::from_str(&http(&homes.line.site, &path)).unwrap();
        for places in [&status, &over_http["places"]] {
            let is_home = |it: &Value| it["tag"] == tag && it["hashed"] == **backend;
            assert!(
                matches!(&places.as_array().unwrap()[..], [one] if is_home(one)),
                "{places}"
            );
        }
    }
    homes.expect(&["why", "ann@x", "-t", "old"], 0, &["only this question"]);
    homes.login_lookup("ben@x", "|director_tag=new");
    homes.expect(
        &["why", "ben@x"],
        0,
        &["of the domain", "not user_map: the auth service"],
    );

    assert_eq!(
        homes.admin_line("USER-LOOKUP\tann@x"),
        format!("\t0\t{new}\t{new}")
    );
    assert_eq!(
        homes.admin_line("USER-LOOKUP\tann@x\told"),
        format!("\t0\t{old}\t{old}")
    );
    let mut session = homes.log_in("ann@x", NEW);
    let remedy = "`homing user migrate ann@x old`";
    homes.expect(&["move", "ann@x", &old], 75, &["is the tag new", remedy]);
    assert!(
        homes
            .admin_line(&format!("USER-MOVE\tann@x\t{old}"))
            .contains(remedy)
    );
    assert_alive(&mut session);
    homes.expect(&["move", "ann@x", &new], 0, &["already"]);
    homes.expect(&["kick", "ann@x"], 0, &[]);
    assert!(session.is_cut_off());
}

#[test]
fn a_suspension_or_a_new_home_leaves_another_name_of_the_hash_alone() {
    let [one, other] = TWINS;
    let homes = Homes::with_file(&format!("{one} old\n{other} new\n* old\n"), |site, _| site);
    let hashes = TWINS.map(|it| homes.expect(&["map", "-u", it], 0, &[]));
    assert_eq!(hashes[0], hashes[1]);
    let (mut ended, mut spared) = (homes.assert_home(one, OLD), homes.assert_home(other, NEW));
    assert_alive(&mut ended);

    let mut hanging = hang(&homes.tier, one);
    homes.expect(
        &["user", "suspend", one, "--why", "repair", "--timeout", "1"],
        75,
        &[],
    );
    assert!(ended.is_cut_off());
    homes.wait_log(0, &[one, "(cause: the user is suspended)"]);
    homes.tier.backends[OLD].set(Fault::None);
    assert!(hanging.line().starts_with("250 "));
    homes.assert_unavailable(one, "the user is suspended");
    let named = homes.login_lookup(one, &format!("|host={}", homes.backend(OLD)));
    assert_eq!(named, "FAIL\t1\tcode=temp_fail");
    homes.wait_failures("suspended", 7);
    homes.expect(
        &["why", one],
        0,
        &["suspended:", "repair", "the user is suspended"],
    );
    homes.assert_home(other, NEW);
    homes.expect(&["user", "resume", one], 0, &[]);
    // Nor does a move of the hash within another tag end its sessions.
    let spare = homes.tier.backend(2);
    homes.expect(&["add", "-t", "old", &spare, "0"], 0, &[]);
    homes.expect(&["move", one, &spare], 0, &["moves from"]);
    assert_alive(&mut spared);
    homes.expect(&["remove", &spare], 0, &[]);

    // Now both are at one tag, and one of them leaves it while its backend has its password.
    homes.change_file(&format!("{one} new\n{other} new\n* old\n"));
    let mut ended = homes.assert_home(one, NEW);
    let (door, before) = (
        homes.imap[NEW].hold_logins(),
        homes.imap[NEW].count_read(one),
    );
    let mut late = Client::connect(homes.address(1143)).0;
    late.send_raw(format!("a LOGIN {one} secret\r\n").as_bytes());
    wait_until("the backend has the login", || {
        homes.imap[NEW].count_read(one) > before
    });
    homes.change_file(&format!("{other} new\n* old\n"));
    assert!(ended.is_cut_off());
    drop(door);
    assert!(late.line().ends_with("Logged in at 0"));
    homes.wait_log(0, &[one, "(cause: the user's home has changed)"]);
    assert_alive(&mut spared);
}

#[test]
fn a_socketmap_changes_its_answer_fails_hangs_and_dies() {
    let server = SocketmapServer::start(&[("@x", "old")]);
    let homes = Homes::start(|site, _| site.set("user_map", &format!("{:?}", server.table())));
    let (mut ann, mut ben) = (homes.assert_home("ann@x", OLD), homes.log_in("ben@x", OLD));
    homes.expect(&["why", "ann@x"], 0, &["user_map, the socketmap"]);
    server.set("ann@x", "new");
    homes.assert_home("ann@x", NEW);
    assert!(ann.is_cut_off());

    server.behave(Behaviour::Replies("TEMP no database"));
    homes.assert_unavailable("ben@x", "no database");
    homes.wait_failures("map_failed", 6);
    homes.expect(
        &["why", "ben@x"],
        0,
        &["map error:", "user_map did not answer"],
    );
    homes.expect(
        &["move", "ben@x", &homes.backend(NEW)],
        75,
        &["no database"],
    );

    server.behave(Behaviour::Hangs);
    server.take_asked();
    std::thread::scope(|scope| {
        let mut asked = 0;
        let mut client = Client::connect(homes.address(1143)).0;
        client.send_raw(b"a LOGIN ben@x secret\r\n");
        scope.spawn(|| assert_eq!(envelope(&mut connect(&homes.tier), &["ben@x"]), ["451"]));
        scope.spawn(|| assert_eq!(homes.lmtp_lookup("ben@x"), "FAIL\t1\tcode=temp_fail"));
        let lookup = scope.spawn(|| homes.admin_line("USER-LOOKUP\tben@x"));
        wait_until("all wait for the map", || {
            asked += server.take_asked().len();
            asked >= 4
        });
        assert!(homes.admin_line("HOST-LIST").contains("old") && !lookup.is_finished());
        assert_alive(&mut ben);
        assert_eq!(lookup.join().unwrap(), "TRYAGAIN");
        assert!(client.line().starts_with("a NO [UNAVAILABLE]"));
    });
    server.behave(Behaviour::Answers);
    // The status may have asked the hung server too. Lookups fail at once until that question has timed out.
    wait_until("the map is asked again", || {
        homes.admin_line("USER-LOOKUP\tben@x") != "TRYAGAIN"
    });
    homes.assert_home("ben@x", OLD);
    drop(server);
    homes.assert_unavailable("ben@x", "home is unknown");
    assert_alive(&mut ben);
    let metrics = http(&homes.line.site, "/metrics");
    let mut at_backends = metrics
        .lines()
        .filter(|it| it.starts_with("homing_mail_backend_failures"));
    assert!(
        at_backends.all(|it| it.ends_with(" 0") || it.ends_with(" 0.0")),
        "{metrics}"
    );
}

/// Dovecot's auth, which accepts the password `secret` of these users and adds their fields.
fn start_auth(site: &Site, users: Vec<(&'static str, String)>) {
    let path = site.path("auth-login");
    fs::remove_file(&path).unwrap();
    let listener = UnixListener::bind(&path).unwrap();
    fs::set_permissions(path, PermissionsExt::from_mode(0o777)).unwrap();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let users = users.clone();
            std::thread::spawn(move || {
                (&stream).write_all(crate::process::login::dovecot_auth::GREETING)?;
                for line in BufReader::new(&stream).lines() {
                    let line = line?;
                    let is_meant =
                        |user: &str| line.contains(&base64(format!("\0{user}\0secret").as_bytes()));
                    if let Some((user, fields)) = users.iter().find(|it| is_meant(it.0)) {
                        let id = line.split('\t').nth(1).unwrap();
                        let answer = format!("OK {id} user={user} proxy pass=secret {fields}");
                        writeln!(&stream, "{}", answer.trim_end().replace(' ', "\t"))?;
                    }
                }
                std::io::Result::Ok(())
            });
        }
    });
}

#[test]
fn names_of_an_auth_service_stay_exact_through_an_upgrade_and_with_one_hash_for_a_domain() {
    let mut homes = Homes::with_file("@x old\n", |site, old| {
        let users = [
            ("alias@x", "destuser=ann@x".to_owned()),
            ("stolen@x", "destuser=ann@x".to_owned()),
            ("ben@x", String::new()),
            ("cy@x", String::new()),
            ("gold@y", "director_tag=new".to_owned()),
            ("named@y", format!("host={old}")),
            ("homeless@y", "master=admin pass=other".to_owned()),
        ];
        start_auth(&site, users.into());
        site.set("mail_auth", "\"dovecot\"")
            .set("director_username_hash", "\"%d\"")
    });
    let [mut alias, mut ben, mut named] =
        ["alias@x", "ben@x", "named@y"].map(|it| homes.log_in(it, OLD));
    let mut stolen = homes.log_in("stolen@x", OLD);
    let mut gold = homes.log_in("gold@y", NEW);
    let mut homeless = Client::connect(homes.address(1143)).0;
    homeless.send_raw(b"a LOGIN homeless@y secret\r\n");
    homes.wait_log(
        0,
        &["proxy(homeless@y): Login failed: user_map has no home"],
    );
    let mut greeted = [(); 3].map(|()| Client::connect(homes.address(1143)).0);
    fs::write(homes.line.site.path("users"), "@x old\ncy@x new\n").unwrap();
    let old = homes.line.succeed();

    homes.expect(&["user", "suspend", "stolen@x"], 0, &["the mailbox ann@x"]);
    assert!(stolen.is_cut_off());
    assert!(
        homes
            .try_login("stolen@x")
            .1
            .starts_with("a NO [UNAVAILABLE]")
    );
    assert_alive(&mut alias);
    for (user, client) in [
        ("ann@x", &mut alias),
        ("gold@y", &mut gold),
        ("named@y", &mut named),
    ] {
        homes.expect(&["user", "suspend", user], 0, &[]);
        assert!(client.is_cut_off(), "{user}");
    }
    // These logins are still in the old process, which has neither the new map nor the suspensions.
    assert!(
        greeted[0]
            .ask("a LOGIN cy@x secret")
            .ends_with("Logged in at 1")
    );
    for (user, client) in ["alias@x", "named@y"].into_iter().zip(&mut greeted[1..]) {
        for answer in [
            client.ask(&format!("a LOGIN {user} secret")),
            homes.try_login(user).1,
        ] {
            assert!(answer.starts_with("a NO [UNAVAILABLE]"), "{user}: {answer}");
        }
        client.ask("b LOGOUT");
    }
    assert!(
        homes
            .try_login("gold@y")
            .1
            .starts_with("a NO [UNAVAILABLE]")
    );
    assert_eq!(homeless.line(), WRONG);
    drop(homeless);
    homes.line.wait_end(old);
    assert_alive(&mut ben);
    assert_alive(&mut greeted[0]);
}
