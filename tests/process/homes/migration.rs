//! `suspend`, `resume` and `migrate` at two proxies, with commands that only change the map, or fail to.

use std::fs::{self, File, Permissions};
use std::ops::{Deref, DerefMut};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Child, Command};

use homing_kit::socketmap::SocketmapServer;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

use crate::process::rig::stage::{give, http, list};
use homing_kit::imap_backend::Backend;
use homing_kit::standalone::homing::{PROGRAM, end_with_us, run, wait_end};
use homing_kit::standalone::{Homing, wait_until};
use homing_kit::tier::{Builder, Tier};

/// The clients of PostgreSQL and OpenLDAP, which the recipes for exports need.
const TOOLS: &str = "/var/cache/homing/directories/bin";
pub const OLD: usize = 0;
pub const NEW: usize = 1;
/// Notes the run, and enters the user in the maps that are its arguments.
const ENTER: &str = r#"printf '%s\n' "$HOMING_USER" >> runs
for map; do
    flock lock sh -c '{ cat $0; printf "%s %s\n" "$HOMING_USER" "$HOMING_NEW_TAG"; } > next; mv next $0' $map
done
"#;
const GOOD: &str = "sh enter map0 map1";
/// A script that enters the user in both maps once the file `go` is there, or after a minute.
const SLOW: &str = "touch begun; for i in $(seq 3000); do [ -e go ] && break; sleep 0.02; done; sh enter map0 map1";

/// Two proxies before the tags `old` and `new`. Their maps are the files `map0` and `map1` of the test's directory.
pub struct TwoTags(Tier);

impl Deref for TwoTags {
    type Target = Tier;

    fn deref(&self) -> &Tier {
        &self.0
    }
}

impl DerefMut for TwoTags {
    fn deref_mut(&mut self) -> &mut Tier {
        &mut self.0
    }
}

impl TwoTags {
    pub fn start() -> TwoTags {
        TwoTags::with(|builder| builder)
    }

    pub fn with_socketmap(server: &SocketmapServer) -> TwoTags {
        TwoTags::with(|builder| builder.set("user_map", &format!("{:?}", server.table())))
    }

    pub fn with(change: impl FnOnce(Builder<Backend>) -> Builder<Backend>) -> TwoTags {
        let builder = Tier::builder()
            .proxies(2)
            .imap_backends(2)
            .tags(&["old", "new"])
            .set_path("state_path", "state")
            .configure(|site, proxy| {
                let map = proxy.site.path().join(format!("map{}", proxy.number));
                fs::write(&map, "@x old\n").unwrap();
                site.set("user_map", &format!("{map:?}"))
            });
        let tier = change(builder).start();
        // The servers from which maps are exported keep their data there, and do not run as root.
        fs::set_permissions(tier.path(""), Permissions::from_mode(0o777)).unwrap();
        fs::write(tier.path("enter"), ENTER).unwrap();
        TwoTags(tier)
    }

    /// Starts a command whose output goes to the file `said`.
    pub fn begin(&self, words: &[&str]) -> Child {
        let mut command = self.command(0, words);
        let said = File::create(self.path("said")).unwrap();
        end_with_us(command.stdout(said.try_clone().unwrap()).stderr(said));
        command.spawn().unwrap()
    }

    /// The backend at which both proxies log the user in; `None`: both fail temporarily.
    #[track_caller]
    pub fn home(&self, name: &str) -> Option<usize> {
        let homes = [0, 1].map(|proxy| {
            let (_, answer) = self.try_login(proxy, name);
            if answer.starts_with("a NO [UNAVAILABLE]") {
                return None;
            }
            let (_, number) = answer.rsplit_once(" at ").expect(&answer);
            Some(number.parse().unwrap())
        });
        assert_eq!(homes[0], homes[1], "{name}");
        homes[0]
    }

    /// Runs a script of the manual with the first proxy's paths. Returns its output; as an error if it fails.
    pub fn try_recipe(
        &self,
        script: &str,
        environment: &[(&str, String)],
    ) -> Result<String, String> {
        let own = |name: &str| self.path(name).display().to_string();
        let site = &self.proxies[0].site;
        let script = script
            .replace("/etc/homing/users", &own("map0"))
            .replace("/var/backups/", &own("backup-"))
            .replace("/var/lib/homing/", &site.path("").display().to_string());
        let programs = Path::new(PROGRAM).parent().unwrap().display();
        let mut command = Command::new("sh");
        command
            .args(["-ec", &script])
            .env("PATH", format!("{programs}:{TOOLS}:/usr/bin:/bin"))
            .env("HOMING_ADMIN_SOCKET", site.path("admin"))
            .envs(environment.iter().cloned());
        let (status, out, error) = run(command);
        (status == 0).then_some(out).ok_or(error)
    }

    #[track_caller]
    pub fn run_recipe(&self, script: &str) {
        self.try_recipe(script, &[]).unwrap();
    }

    /// Gives both proxies this map.
    pub fn set_maps(&self, text: &str) {
        for (number, proxy) in self.proxies.iter().enumerate() {
            fs::write(self.path(&format!("map{number}")), text).unwrap();
            give(proxy, &["user-map", "--reload"]);
        }
    }

    /// Gives both proxies this map, with the line that requires home records.
    pub fn require_records(&self, text: &str) {
        self.expect(&["user", "home", "--init"], 0, "");
        self.set_maps(&format!("{text}require home records\n"));
    }

    pub fn suspended(&self) -> Vec<String> {
        let all = list(&self.proxies[1], &["user", "suspend"]);
        all.iter()
            .map(|it| it["user"].as_str().unwrap().to_owned())
            .collect()
    }

    /// The user alone is suspended. Logins at both proxies reach no backend, while a later one of another user does.
    #[track_caller]
    fn assert_kept_out(&self, name: &str) {
        assert_eq!(self.suspended(), [name]);
        let logins = || [OLD, NEW].map(|backend| self.backends[backend].count_read(name));
        let before = logins();
        let _waiting = [0, 1].map(|proxy| self.begin_login(proxy, name));
        assert_eq!(self.home("other@x"), Some(OLD));
        assert_eq!(logins(), before, "{name}");
    }

    pub fn wait_metric(&self, line: &str) {
        wait_until(line, || {
            http(&self.proxies[0].site, "/metrics").contains(&format!("\n{line}\n"))
        });
    }
}

#[test]
fn a_suspension_ends_sessions_survives_the_death_of_all_proxies_and_is_shown() {
    let mut tier = TwoTags::start();
    let mut session = tier.log_in(1, "ann@x");
    let mut other = tier.log_in(1, "ben@x");
    tier.expect(
        &[
            "user",
            "suspend",
            "Ann@X",
            "--why",
            "repair\nof <b>her</b> index",
        ],
        0,
        "",
    );
    assert!(list(&tier.proxies[1], &["user", "sessions", "--local", "ann@x"]).is_empty());
    wait_until("the end of the session", || session.line().is_empty());
    assert_eq!(other.say("c NOOP"), "c OK done NOOP");

    tier.proxies.iter_mut().for_each(Homing::kill);
    tier.proxies.iter_mut().for_each(Homing::start_again);
    assert_eq!((tier.home("ben@x"), tier.home("ann@x")), (Some(OLD), None));
    let listed = &list(&tier.proxies[1], &["user", "suspend"])[0];
    assert_eq!(listed["why"], "repair of <b>her</b> index");
    assert!(
        listed["by"].as_str().unwrap().starts_with("pid "),
        "{listed}"
    );
    tier.wait_status("user ann@x has been suspended for ");
    assert!(
        http(&tier.proxies[0].site, "/api/v1/status").contains("user ann@x has been suspended")
    );
    tier.wait_metric("homing_suspended_users 1.0");
    tier.expect(
        &["user", "migrate", "ann@x", "new", "--run", GOOD],
        75,
        "suspended by an operator (repair",
    );

    tier.proxies[1].kill();
    let silent = format!("proxy {} does not respond", tier.proxy(1));
    tier.expect(&["user", "resume", "ann@x"], 0, &silent);
    let said = tier.expect(&["user", "suspend", "cleo@x"], 75, &silent);
    assert!(said.contains("cleo@x stays suspended"), "{said}");
    tier.proxies[1].start_again();
    wait_until("the second proxy has both changes", || {
        tier.suspended() == ["cleo@x"]
    });
    assert_eq!((tier.home("ann@x"), tier.home("cleo@x")), (Some(OLD), None));
    tier.expect(&["user", "resume", "ann@x"], 68, "ann@x is not suspended");
    tier.expect(
        &["user", "suspend", "ann@x", "--why", &"x".repeat(161)],
        64,
        "160 bytes",
    );
    tier.expect(&["user", "suspend", " "], 64, "name");
    tier.expect(&["user", "suspend", "@x"], 64, "not for a domain");
}

#[test]
fn without_state_path_or_map_nobody_is_suspended_or_migrated() {
    let mut tier = TwoTags::with(|builder| {
        builder.configure(|site, proxy| match proxy.number {
            1 => site.set("state_path", "\"\""),
            _ => site,
        })
    });
    let reason = format!("proxy {} has no state_path", tier.proxy(1));
    tier.expect(&["user", "suspend", "ann@x"], 75, &reason);
    tier.expect(
        &["user", "migrate", "ann@x", "new", "--run", GOOD],
        75,
        &reason,
    );
    assert_eq!((tier.suspended(), tier.home("ann@x")), (vec![], Some(OLD)));
    tier.wait_metric("homing_homes_unsupported 1.0");
    tier.wait_status("state_path");

    // Nor does a changed home come in by a restart.
    fs::write(tier.path("map0"), "@x old\nann@x new\n").unwrap();
    tier.expect(&["user-map", "--reload"], 75, &reason);
    tier.proxies[0].kill();
    let site = &tier.proxies[0].site;
    let (status, _, error) = run(site.command());
    assert!(
        status == 78 && error.contains("a reload has rejected this map"),
        "{error}"
    );

    let tier = TwoTags::with(|builder| builder.set("user_map", "\"\""));
    tier.expect(
        &["user", "migrate", "ann@x", "new", "--run", GOOD],
        75,
        "has no user_map",
    );
    tier.expect(&["user", "suspend", "ann@x"], 0, "");
    assert_eq!(tier.read("runs"), "");
}

#[test]
fn a_user_is_resumed_only_where_the_command_and_all_maps_agree() {
    let tier = TwoTags::start();
    let migrate = |user: &str, command: &str, status, text: &str| {
        // Only a map that stays wrong is waited for in vain.
        let timeout = if text == "says tag old" { "2" } else { "60" };
        tier.expect(
            &[
                "user",
                "migrate",
                user,
                "new",
                "--timeout",
                timeout,
                "--run",
                command,
            ],
            status,
            text,
        )
    };
    tier.expect(
        &["user", "migrate", "ann@x", "newer", "--run", GOOD],
        68,
        "no backend has the tag 'newer'",
    );
    migrate("ann@y", GOOD, 75, "names no home");

    migrate(
        "ann@x",
        "exit 3",
        75,
        "(exit status: 3); the user is still at old",
    );
    assert_eq!(tier.home("ann@x"), Some(OLD));
    migrate("ann@x", "true", 70, "says tag old");
    tier.assert_kept_out("ann@x");
    migrate(
        "Ann@x",
        &format!("env | grep ^HOMING_[MUON] | sort > env; {GOOD}"),
        0,
        "ann@x: migrated",
    );
    let (old, new) = (tier.backend(OLD), tier.backend(NEW));
    let told = format!(
        "HOMING_MAILBOX=ann@x\nHOMING_NEW_BACKEND={new}\nHOMING_NEW_BACKEND_NAME=\nHOMING_NEW_TAG=new\n\
         HOMING_OLD_BACKEND={old}\nHOMING_OLD_BACKEND_NAME=\nHOMING_OLD_TAG=old\nHOMING_USER=Ann@x\n"
    );
    assert_eq!((tier.read("env"), tier.home("ann@x")), (told, Some(NEW)));
    migrate("ann@x", GOOD, 0, "already at new");

    // No later run may take this for a success.
    migrate(
        "ben@x",
        "sh enter map0 map1; false",
        70,
        "but the map says tag new",
    );
    migrate("ben@x", GOOD, 70, "failed migration from old to new");
    assert_eq!(tier.home("ben@x"), None);
    give(&tier.proxies[1], &["user", "resume", "ben@x"]);

    let said = migrate("cleo@x", "sh enter map0", 70, "says tag old");
    assert!(
        said.contains(&format!("disagree: {} says tag new", tier.proxy(0))),
        "{said}"
    );
    tier.assert_kept_out("cleo@x");
    tier.wait_metric("homing_user_maps_differ 1.0");
    tier.wait_status(&format!("proxy {} has another user_map", tier.proxy(1)));
    fs::copy(tier.path("map0"), tier.path("map1")).unwrap();
    migrate(
        "cleo@x",
        GOOD,
        0,
        "an earlier run had left the user suspended",
    );
    assert_eq!(tier.home("cleo@x"), Some(NEW));
    assert_eq!(tier.read("runs"), "Ann@x\nben@x\ncleo@x\n");

    // The proxies still say `old`, but only because they cannot read the line that may say otherwise.
    let broken = "echo 'dan@x new now' >> map1; false";
    let words = [
        "user",
        "migrate",
        "dan@x",
        "new",
        "--timeout",
        "2",
        "--run",
        broken,
    ];
    tier.expect(&words, 70, "keeps its old user_map");
    migrate("eve@x", GOOD, 75, "line 5");
    assert_eq!(tier.suspended(), ["dan@x"]);
}

#[test]
fn a_list_goes_on_after_a_failure_stops_after_many_and_its_names_stay_text() {
    let tier = TwoTags::start();
    let odd = [
        "$(id)${home}@x",
        "`id`&false@x",
        "-rf@x",
        "o'neill\\n@x",
        "jürgen@x",
    ];
    let list = format!(
        "\u{feff}User;Tag\r\nann@x\r\nbad@x;new\r\nANN@x\r\nben@x;old\r\n\r\n{}",
        odd.join("\r\n")
    );
    fs::write(tier.path("list"), list).unwrap();
    let command = format!("echo noise; [ \"$HOMING_USER\" != bad@x ] && {GOOD}");
    let words = [
        "user", "migrate", "--from", "list", "new", "--json", "--run", &command,
    ];
    let (status, out, error) = tier.run(0, &words);
    assert_eq!(status, 75, "{out}{error}");
    let rows: Vec<Value> = serde_json::from_str(&out).unwrap();
    let with = |result: &str| {
        let rows = rows.iter().filter(|it| it["result"] == result);
        sorted(rows.map(|it| it["user"].as_str().unwrap()))
    };
    let migrated = sorted(odd.into_iter().chain(["ann@x"]));
    assert_eq!(
        (with("failed"), with("skipped")),
        (vec!["bad@x"], vec!["ann@x", "ben@x"])
    );
    assert_eq!(with("migrated"), migrated);
    assert_eq!(sorted(tier.read("runs").lines()), migrated);

    let many: String = (0..100).map(|it| format!("user{it}@x new\n")).collect();
    fs::write(tier.path("list"), many).unwrap();
    let words = [
        "user",
        "migrate",
        "--from",
        "list",
        "--parallel",
        "1",
        "--max-failures",
        "3",
        "--run",
        "false",
    ];
    tier.expect(&words, 75, "100 users: 3 failed, 97 not started");
    assert_eq!(
        tier.read("migration-failures.txt")
            .strip_prefix("new\tbad@x\n"),
        Some(include_str!("../../golden/migration-failures.txt"))
    );
    // Untried users come first, and still stop the run. Earlier failures do not.
    tier.expect(&words, 75, "100 users: 3 failed, 97 not started");
    assert!(tier.read("migration-failures.txt").ends_with("user5@x\n"));
    let failures = tier.read("migration-failures.txt").replace('\n', "\r\n");
    let utf16 = format!("\u{feff}{failures}")
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect::<Vec<_>>();
    fs::write(tier.path("list"), utf16).unwrap();
    tier.expect(&words, 75, "7 users: 7 failed");
    let few: String = (2..7)
        .map(|number| format!("user{number}@x new\n"))
        .collect();
    fs::write(tier.path("list"), few).unwrap();
    tier.expect(&words, 75, "5 users: 5 failed");
    assert_eq!(tier.suspended(), [""; 0]);
}

fn sorted<'a>(names: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let mut names: Vec<&str> = names.collect();
    names.sort_unstable();
    names
}

#[test]
fn an_interrupted_run_finishes_its_users_and_a_killed_one_is_taken_over() {
    let tier = TwoTags::start();
    fs::write(tier.path("list"), "ann@x\nben@x\ncleo@x\n").unwrap();
    let words = [
        "user",
        "migrate",
        "--from",
        "list",
        "new",
        "--parallel",
        "1",
        "--run",
        SLOW,
    ];
    let has_begun = || wait_until("a command", || fs::remove_file(tier.path("begun")).is_ok());
    let hear = |text: &str| wait_until(text, || tier.read("said").contains(text));

    let mut first = tier.begin(&words);
    has_begun();
    let second = ["user", "migrate", "ann@x", "new", "--run", GOOD];
    tier.expect(&second, 75, "another `homing user migrate` has this user");
    tier.expect(&["user", "resume", "ann@x"], 75, "is being migrated");
    kill(Pid::from_raw(first.id().cast_signed()), Signal::SIGINT).unwrap();
    hear("stopping when the running commands have ended");
    fs::write(tier.path("go"), "").unwrap();
    assert_eq!(wait_end(&mut first).code(), Some(75));
    hear("3 users: 1 migrated, 2 not started");
    fs::remove_file(tier.path("go")).unwrap();

    let mut killed = tier.begin(&words);
    has_begun();
    killed.kill().unwrap();
    killed.wait().unwrap();
    let mut last = tier.begin(&words);
    hear("ben@x: waiting for the command of an earlier run");
    tier.assert_kept_out("ben@x");
    fs::write(tier.path("go"), "").unwrap();
    assert_eq!(wait_end(&mut last).code(), Some(0), "{}", tier.read("said"));
    assert_eq!(
        sorted(tier.read("runs").lines()),
        ["ann@x", "ben@x", "cleo@x"]
    );
    assert_eq!((tier.home("ben@x"), tier.suspended()), (Some(NEW), vec![]));
}

/// Runs until the file `go` is there, and changes no map.
const WAIT: &str = "touch begun; for i in $(seq 3000); do [ -e go ] && break; sleep 0.02; done";

#[test]
fn a_login_waits_through_a_migration_and_a_lost_terminal_leaves_nobody_suspended() {
    let tier = TwoTags::start();
    tier.require_records("@x old\n");
    fs::write(tier.path("list"), "ann@x\nben@x\n").unwrap();
    let words = "user migrate --from list --to new --parallel 1 --report report --run";
    let mut migrate = tier.begin(&Vec::from_iter(words.split(' ').chain([WAIT])));
    wait_until("the command", || tier.path("begun").exists());
    let mut ann = tier.begin_login(1, "ann@x");
    assert_eq!(tier.home("ben@x"), Some(OLD));
    let hang_up = || kill(Pid::from_raw(migrate.id().cast_signed()), Signal::SIGHUP).unwrap();
    hang_up();
    wait_until("the run stops", || tier.read("said").contains("stopping"));
    hang_up();
    kill(Pid::from_raw(migrate.id().cast_signed()), Signal::SIGTERM).unwrap();
    assert!(
        !tier
            .backends
            .iter()
            .any(|backend| backend.has_read("ann@x"))
    );
    fs::write(tier.path("go"), "").unwrap();
    assert!(ann.line().ends_with("Logged in at 1"));
    assert_eq!(
        wait_end(&mut migrate).code(),
        Some(75),
        "{}",
        tier.read("said")
    );
    assert_eq!((tier.suspended(), tier.home("ben@x")), (vec![], Some(OLD)));
    let report = tier.read("report");
    let rows = Vec::from_iter(
        report
            .lines()
            .map(|line| serde_json::from_str::<Value>(line).unwrap()),
    );
    let of = |user: &str| rows.iter().find(|row| row["user"] == user).unwrap();
    assert_eq!(
        [&of("ann@x")["result"], &of("ben@x")["result"]],
        ["migrated", "not_started"]
    );
    assert!(of("ann@x")["suspended_ms"].is_u64(), "{report}");
}

#[test]
fn a_run_asks_about_changed_names_and_has_time_limits() {
    let tier = TwoTags::start();
    tier.require_records("@x old\n");
    let said = tier.expect(
        &["user", "migrate", "a+b@x", "new", "--run", GOOD],
        64,
        "--yes",
    );
    assert!(
        said.contains("a+b@x is a name of the mailbox a@x"),
        "{said}"
    );
    assert_eq!(
        (tier.read("runs"), tier.home("a@x")),
        (String::new(), Some(OLD))
    );
    tier.expect(
        &["user", "migrate", "a+b@x", "new", "--yes", "--run", "true"],
        0,
        "a@x: migrated",
    );

    let words = [
        "user",
        "migrate",
        "ben@x",
        "new",
        "--copy-timeout",
        "1",
        "--run",
        "sleep 600",
    ];
    tier.expect(
        &words,
        75,
        "killed at --copy-timeout; the user is still at old",
    );
    assert_eq!(tier.home("ben@x"), Some(OLD));
    tier.expect(
        &["user", "migrate", "ben@x", "new"],
        75,
        "nobody was migrated: this proxy has no doveadm_backend_port",
    );
    tier.expect(
        &["user", "migrate", "ben@x", "new", "--until", "25:00"],
        64,
        "00:00 to 23:59",
    );
}

#[test]
fn no_user_begins_after_the_time_of_until() {
    let tier = TwoTags::start();
    tier.require_records("@x old\n");
    fs::write(tier.path("list"), "ann@x\nben@x\n").unwrap();
    // A zone in which a minute ends some seconds from now.
    let now = homing::os::clock::real().0;
    let west = (now + 8) % 60;
    let minutes = (now + 8 - west) / 60;
    let until = format!("{:02}:{:02}", minutes / 60 % 24, minutes % 60);
    let words = [
        "user",
        "migrate",
        "--from",
        "list",
        "new",
        "--parallel",
        "1",
        "--until",
        &until,
        "--run",
        WAIT,
    ];
    let mut command = tier.command(0, &words);
    let said = File::create(tier.path("said")).unwrap();
    command
        .env("TZ", format!("ZONE0:00:{west:02}"))
        .stdout(said.try_clone().unwrap())
        .stderr(said);
    end_with_us(&mut command);
    let mut migrate = command.spawn().unwrap();
    wait_until("the time has come", || {
        tier.read("said").contains("the time of --until has come")
    });
    fs::write(tier.path("go"), "").unwrap();
    assert_eq!(wait_end(&mut migrate).code(), Some(75));
    assert_eq!((tier.suspended(), tier.home("ben@x")), (vec![], Some(OLD)));
}

#[test]
fn a_user_with_the_same_hash_keeps_session_and_home() {
    let ([leaves, stays], tier) = (crate::process::homes::fixed_homes::TWINS, TwoTags::start());
    tier.require_records("@x old\n");
    let mut session = tier.log_in(1, stays);
    tier.expect(
        &["user", "migrate", leaves, "--to", "new", "--run", "true"],
        0,
        "",
    );
    assert_eq!(
        [tier.home(leaves), tier.home(stays)],
        [Some(NEW), Some(OLD)]
    );
    assert!(session.ask("b NOOP").starts_with("b OK"));
}

#[test]
fn a_socketmap_is_asked_again_after_the_command() {
    let server = SocketmapServer::start(&[("*", "old")]);
    let tier = TwoTags::with_socketmap(&server);
    let mut migrate = tier.begin(&["user", "migrate", "ann@x", "new", "--run", SLOW]);
    wait_until("the command", || tier.path("begun").exists());
    tier.assert_kept_out("ann@x");
    server.set("ann@x", "new");
    fs::write(tier.path("go"), "").unwrap();
    assert_eq!(
        wait_end(&mut migrate).code(),
        Some(0),
        "{}",
        tier.read("said")
    );
    assert_eq!(tier.home("ann@x"), Some(NEW));

    server.set_reply("ben@x", "TEMP the database is down");
    let words = [
        "user",
        "migrate",
        "ben@x",
        "new",
        "--timeout",
        "1",
        "--run",
        GOOD,
    ];
    tier.expect(&words, 75, "the database is down");
    assert_eq!(
        (tier.read("runs"), tier.suspended()),
        ("ann@x\n".to_owned(), vec![])
    );
}

#[test]
fn while_maps_differ_only_changed_users_fail_and_old_sessions_end_before_a_new_one() {
    let mut tier = TwoTags::start();
    let [mut ann, mut ben] = ["ann@x", "ben@x"].map(|it| tier.log_in(1, it));
    fs::write(tier.path("map0"), "@x old\nann@x new\ndan@y new\n").unwrap();
    tier.expect(&["user-map", "--reload"], 0, "3 names");
    let homes = |tier: &TwoTags| ["ann@x", "dan@y", "cleo@x"].map(|it| tier.home(it));
    assert_eq!(homes(&tier), [None, None, Some(OLD)]);
    assert_eq!(ben.say("c NOOP"), "c OK done NOOP");

    // After a restart nobody has both maps.
    tier.proxies[0].kill();
    tier.proxies[0].start_again();
    assert_eq!(homes(&tier), [None, None, Some(OLD)]);
    assert_eq!(ann.say("c NOOP"), "c OK done NOOP");

    fs::copy(tier.path("map0"), tier.path("map1")).unwrap();
    give(&tier.proxies[1], &["user-map", "--reload"]);
    let _new = tier.log_in(0, "ann@x");
    assert!(list(&tier.proxies[1], &["user", "sessions", "--local", "ann@x"]).is_empty());
    assert_eq!(homes(&tier), [Some(NEW), Some(NEW), Some(OLD)]);
    tier.wait_metric("homing_user_maps_differ 0.0");
    assert_eq!(ben.say("d NOOP"), "d OK done NOOP");
}

#[test]
fn a_login_that_finds_a_new_tag_in_the_socketmap_waits_for_a_command_at_the_other_proxy() {
    let server = SocketmapServer::start(&[("*", "old")]);
    let tier = TwoTags::with_socketmap(&server);
    let mut old = tier.log_in(1, "ann@x");
    old.send(b"b NOOP\r\nc NOOP");
    assert_eq!(old.line(), "b OK done NOOP");
    wait_until("the first proxy knows the user", || {
        !list(&tier.proxies[0], &["map"]).is_empty()
    });

    server.set("ann@x", "new");
    server.take_asked();
    let mut new = tier.begin_login(0, "ann@x");
    let mut asked = 0;
    wait_until("the ring has been asked several times", || {
        asked += server.take_asked().len();
        asked >= 4
    });
    assert!(!tier.backends[NEW].has_read("ann@x"));
    assert_eq!(old.say(""), "c OK done NOOP");
    assert!(new.line().ends_with("Logged in at 1"));
    assert!(old.is_cut_off());
}
