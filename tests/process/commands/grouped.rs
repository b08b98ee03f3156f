//! `homing backend`, `user`, `proxy` and `config`, `reload` and `upgrade`. tests/interop/http/on_call has the questions about a
//! whole tier.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixListener;
use std::process::Command;
use std::thread;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::process::rig::stage::{Stage, list, lone, order};
use homing::wire::admin::GREETING;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::homing::PROGRAM;
use homing_kit::standalone::wait_until;
use homing_kit::tier::Tier;

/// Logs in. Returns the session and the number of its backend.
fn log_in(tier: &Tier, proxy: usize, user: &str) -> (Client, usize) {
    let (client, answer) = tier.try_login(proxy, user);
    let (_, number) = answer.rsplit_once(" at ").expect(&answer);
    (client, number.parse().unwrap())
}

pub(super) fn without_proxy(words: &[&str]) -> (i32, String) {
    let output = Command::new(PROGRAM).args(words).output().unwrap();
    (
        output.status.code().unwrap(),
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
    )
}

#[test]
fn the_first_page_of_help_fits_30_lines() {
    for option in ["--help", "-h"] {
        let (_, help) = without_proxy(&[option]);
        assert!(
            help.lines().count() <= 30 && help.lines().all(|line| line.len() <= 120),
            "{help}"
        );
        let commands = help
            .lines()
            .skip_while(|line| *line != "Commands:")
            .skip(1)
            .take_while(|line| !line.is_empty());
        assert_eq!(
            Vec::from_iter(commands.filter_map(|line| line.split_whitespace().next())).join(" "),
            "run check reload upgrade status top events demo backend user proxy config ban help"
        );
    }
}

#[test]
fn a_removed_name_is_an_error_of_usage() {
    for (line, word) in [
        ("sessions", "sessions"),
        ("suspend ann", "suspend"),
        ("resume ann", "resume"),
        ("migrate ann new", "migrate"),
        ("health", "health"),
        ("plan down 10.2.0.1", "plan"),
        ("join", "join"),
        ("example", "example"),
        ("settings", "settings"),
        ("import-dovecot -", "import-dovecot"),
        ("ring certificates", "certificates"),
        ("move --gentle 5 ann 10.2.0.1", "--gentle"),
        ("kick --gentle 5 ann", "--gentle"),
        ("flush --gentle 5 all", "--gentle"),
        ("up --release 10.2.0.1", "--release"),
        ("drain --rate 5 10.2.0.1", "--rate"),
        ("drain --status", "--status"),
    ] {
        let (status, said) = without_proxy(&Vec::from_iter(line.split(' ')));
        let error = said.lines().next().unwrap_or_default();
        assert!(
            status == 64 && error.starts_with("error: un") && error.contains(&format!("'{word}'")),
            "{line}: {status}: {said}"
        );
    }
}

#[test]
fn a_word_without_its_group_gets_the_whole_command_as_a_tip() {
    for (word, command) in [
        ("resume", "'homing user resume'"),
        ("migrate", "'homing user migrate'"),
        ("example", "'homing config example'"),
    ] {
        let (_, said) = without_proxy(&[word]);
        assert!(
            said.contains(command) && !said.contains("'remove'"),
            "{said}"
        );
    }
}

/// Answers every command with an empty list, as a daemon that announces no features. Returns the commands.
fn answer_without_features(listener: &UnixListener) -> Vec<String> {
    let (mut stream, _) = listener.accept().unwrap();
    stream.write_all(GREETING).unwrap();
    let mut commands = Vec::new();
    let lines = BufReader::new(stream.try_clone().unwrap()).lines();
    for line in lines.skip(1).take(10) {
        commands.push(line.unwrap());
        stream.write_all(b"\n").unwrap();
    }
    commands
}

#[test]
fn a_daemon_without_features_gets_only_the_commands_of_dovecot() {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("admin");
    let listener = UnixListener::bind(&socket).unwrap();
    for (line, expected) in [
        ("status", 0),
        ("ring status", 0),
        ("upgrade", 75),
        ("backend health", 75),
        ("backend drain 10.2.0.1", 75),
        ("user suspend ann", 75),
        ("ban 192.0.2.7 --for 60", 75),
    ] {
        let listener = listener.try_clone().unwrap();
        let daemon = thread::spawn(move || answer_without_features(&listener));
        let words = line.split(' ').chain(["-a", socket.to_str().unwrap()]);
        let (status, said) = without_proxy(&Vec::from_iter(words));
        assert_eq!(status, expected, "{line}: {said}");
        let is_named = said.contains("Dovecot's director, or a Homing before 1.4");
        assert_eq!(is_named, expected != 0, "{line}: {said}");
        let commands = daemon.join().unwrap();
        let is_dovecots = |command: &String| !command.starts_with("HOMING-");
        assert!(
            !commands.is_empty() && commands.iter().all(is_dovecots),
            "{commands:?}"
        );
    }
}

#[test]
fn a_setting_is_explained_by_either_name_and_a_foreign_name_gets_ours() {
    let (status, text) = without_proxy(&["config", "explain", "director_mail_servers"]);
    assert!(
        status == 0
            && text.starts_with("backends\n")
            && text.contains("older name: director_mail_servers"),
        "{text}"
    );
    assert_eq!(without_proxy(&["config", "explain", "backends"]).1, text);
    assert!(
        without_proxy(&["config", "explain", "listener.allow"])
            .1
            .contains("Networks whose clients")
    );
    let (status, text) = without_proxy(&["config", "explain", "ssl_cert"]);
    assert!(
        status == 64 && text.contains("ssl_server_cert_file"),
        "{text}"
    );
}

#[test]
fn a_dry_run_names_the_users_that_the_command_then_moves() {
    let tier = Tier::builder().proxies(3).imap_backends(3).start();
    let users = Vec::from_iter((0..24).map(|number| format!("user{number}")));
    let mut sessions = Vec::from_iter(users.iter().map(|user| log_in(&tier, 1, user)));
    let homes = || Vec::from_iter(users.iter().map(|user| log_in(&tier, 2, user).1));
    let before = homes();
    // The shares depend on the backends' addresses, which differ from run to run.
    let users_at = |backend: &usize| before.iter().filter(|home| *home == backend).count();
    let fullest = (0..3).max_by_key(users_at).unwrap();
    let (backend, count) = (tier.backend(fullest), users_at(&fullest));
    let dry_run = |words: &[&str]| tier.answer(0, &[words, &["--dry-run"]].concat());
    for command in ["drain", "disable"] {
        wait_until("the first proxy knows all users", || {
            dry_run(&["backend", command, &backend])
                .contains(&format!("Dry run: {count} users would move"))
        });
    }
    assert!(dry_run(&["backend", "weight", &backend, "0"]).contains("Nothing was changed"));
    let (from, to) = (tier.backend(before[0]), tier.backend((before[0] + 1) % 3));
    assert_eq!(
        dry_run(&["user", "move", "user0", &to]),
        format!("user0 would move from {from} to {to}\n")
    );
    assert_eq!(homes(), before);
    assert!(
        sessions
            .iter_mut()
            .all(|(client, _)| client.ask("b NOOP").starts_with("b OK"))
    );

    tier.answer(0, &["backend", "disable", &backend]);
    for (client, home) in &mut sessions {
        assert!(if *home == fullest {
            client.is_cut_off()
        } else {
            client.ask("c NOOP").starts_with("c OK")
        });
    }
    assert!(!homes().contains(&fullest));
    tier.answer(0, &["backend", "enable", &backend]);
    assert!(
        dry_run(&["backend", "rebalance"]).contains(&format!("Dry run: {count} users would move"))
    );
    tier.answer(0, &["backend", "rebalance", "--now"]);
    assert_eq!(homes(), before);
}

#[test]
fn a_move_waits_for_a_command_and_a_kick_does_not() {
    let tier = Tier::builder().proxies(2).imap_backends(2).start();
    let (mut client, home) = log_in(&tier, 1, "ann");
    assert!(
        tier.answer(0, &["user", "sessions", "ann"])
            .contains(&tier.backend(home))
    );
    assert!(
        !tier
            .answer(0, &["user", "sessions", "ann", "--local"])
            .contains(&tier.backend(home))
    );
    client.send(b"b NOO");
    let moving = crate::process::rig::stage::begin_order(
        &tier.proxies[0].site,
        &["user", "move", "ann", &tier.backend(1 - home)],
    );
    tier.proxies[1].wait_said("HOMING-GENTLY 600 USER-MOVE");
    assert!(client.say("P").starts_with("b OK"));
    assert!(moving.join().unwrap().status.success());

    let (mut client, new_home) = log_in(&tier, 1, "ann");
    assert_eq!(new_home, 1 - home);
    client.send(b"b NOO");
    tier.answer(0, &["user", "kick", "ann"]);
    assert!(client.is_cut_off());
}

#[test]
fn a_reload_reports_its_result_and_config_show_names_the_proxy_that_differs() {
    let mut tier = Tier::builder().proxies(2).imap_backends(2).start();
    assert!(
        tier.answer(0, &["config", "show"])
            .contains("listener.imap = \"port 1143\"\n")
    );
    tier.proxies[0].site.change("shutdown_timeout", "\"7 s\"");
    tier.proxies[0].site.write();
    let said = tier.answer(0, &["reload"]);
    // This site has no health listener, of which a start warns too.
    let (result, warning) = said.split_once("homing: warning: ").expect(&said);
    assert_eq!(
        result,
        "shutdown_timeout: 30 s -> 7 s: changed\nreloaded, 1 difference\n"
    );
    assert!(warning.contains("[[listener]] of type health"), "{said}");
    let shown = tier.answer(0, &["config", "show"]);
    let (_, differences) = shown.split_once("# The proxies differ:").expect(&shown);
    for (value, proxy) in [("7 s", 0), ("30 s", 1)] {
        let line = format!(
            "shutdown_timeout = \"{value}\"  # at {}:",
            tier.proxy_ip(proxy)
        );
        assert!(differences.contains(&line), "{shown}");
    }

    tier.proxies[0].site.change("upstream", "\"mail\"");
    tier.proxies[0].site.write();
    let (status, said) = order(&tier.proxies[0].site, &["reload"]);
    assert!(
        status == 78 && said.contains("Unknown setting: upstream\n    accepted: backends"),
        "{said}"
    );
}

/// Ends the process that has taken over. It is no child of the test.
struct Successor(Pid);

impl Drop for Successor {
    fn drop(&mut self) {
        kill(self.0, Signal::SIGKILL).unwrap();
    }
}

#[test]
fn an_upgrade_keeps_sessions_or_says_why_it_has_failed() {
    let mut stage = Stage::start(lone);
    let mut client = Client::log_in(stage.imap, "ann");
    stage.homing.site.change("shutdown_timeout", "\"soon\"");
    stage.homing.site.write();
    let (status, said) = order(&stage.homing.site, &["upgrade"]);
    assert!(said.contains("soon; accepted: a time"), "{said}");
    assert!(
        status == 75 && said.contains(&format!("process {} goes on", stage.homing.pid())),
        "{said}"
    );

    stage.homing.site.change("shutdown_timeout", "\"7 s\"");
    stage.homing.site.write();
    let (status, said) = order(&stage.homing.site, &["upgrade", "--json"]);
    assert_eq!(status, 0, "{said}");
    let process: serde_json::Value = serde_json::from_str(&said).unwrap();
    let successor = Successor(Pid::from_raw(
        process["pid"].as_i64().unwrap().try_into().unwrap(),
    ));
    assert_ne!(successor.0.as_raw().cast_unsigned(), stage.homing.pid());
    assert!(client.ask("b NOOP").starts_with("b OK"));
    stage.homing.wait_said("upgrade: done");
    assert_eq!(words_of_dovecot(&stage.homing.log()), [""; 0]);
}

/// The lines that speak of what only a director behind Dovecot has.
fn words_of_dovecot(text: &str) -> Vec<&str> {
    let is_foreign = |word: &str| {
        ["passdb", "auth", "lookup", "lookups"].contains(&word.to_lowercase().as_str())
    };
    text.lines()
        .filter(|line| {
            line.split(|c: char| !c.is_alphanumeric() && c != '_')
                .any(is_foreign)
        })
        .collect()
}

#[test]
fn metrics_count_by_backend_and_protocol_and_name_no_user() {
    let stage = Stage::with_offers(&[homing_kit::imap_backend::OFFER], lone);
    let mut client = Client::log_in(stage.imap, "ann");
    assert!(
        Client::connect(stage.imap)
            .0
            .ask("a LOGIN ann wrong")
            .starts_with("a NO")
    );
    client.ask("b NOOP");
    let session = list(&stage.homing, &["user", "sessions", "--local"]).remove(0);
    let labels = format!("{{backend={},protocol=\"imap\"}}", session["backend"]);
    for (name, value) in [
        ("sessions", &1.into()),
        ("logins_total", &1.into()),
        ("failures_total", &1.into()),
        ("to_backend_bytes_total", &session["bytes_to_backend"]),
        ("to_client_bytes_total", &session["bytes_to_client"]),
    ] {
        let name = format!("homing_traffic_{name}");
        stage.wait_metrics(&name, &[format!("{name}{labels} {value}.0")]);
    }
    assert!(!stage.http("/metrics").contains("\"ann"));
}

#[cfg(feature = "interop")]
pub(super) mod interop {
    use std::process::Stdio;

    use super::*;
    use homing_kit::standalone::Site;

    use crate::process::rig::stage::begin_order;

    /// What a command prints on a terminal of 100 columns and 30 lines, until it ends or `shell_prefix` ends it.
    pub fn on_terminal(site: &Site, shell_prefix: &str, words: &str) -> String {
        let line = format!(
            "stty cols 100 rows 30; {shell_prefix} {PROGRAM} {words} -a {}",
            site.path("admin").display()
        );
        let output = Command::new("script")
            .args(["-qc", &line, "/dev/null"])
            .stdin(Stdio::null())
            .output();
        String::from_utf8(output.expect("script, of util-linux").stdout).unwrap()
    }

    #[test]
    fn a_proxy_without_dovecot_speaks_of_no_passdb_auth_or_lookups() {
        let stage = Stage::start(lone);
        let site = &stage.homing.site;
        let _session = Client::log_in(stage.imap, "ann");
        let mut said = on_terminal(site, "stty cols 0 rows 0;", "status");
        assert!(said.contains("Can everybody log in? Yes"), "{said}");
        let shown = on_terminal(site, "", "user show ann --wide");
        assert!(
            shown.contains("localhost") && !shown.contains("failed logins"),
            "{shown}"
        );
        for command in [
            "user show ben",
            "user sessions",
            "user kick ann",
            "backend list",
            "proxy list",
            "top",
            "events",
            "reload",
            "proxy drain --force",
            "proxy resume",
        ] {
            let (status, text) = order(site, &Vec::from_iter(command.split(' ')));
            assert_eq!(status, 0, "{command}: {text}");
            said += &text;
        }
        for group in ["backend", "user", "proxy", "config", "run", "top"] {
            said += &without_proxy(&[group, "--help"]).1;
        }
        said += &without_proxy(&["check", "-c", site.config().to_str().unwrap()]).1;
        said += &stage.homing.stop();
        assert_eq!(words_of_dovecot(&said), [""; 0]);
        assert_eq!(
            words_of_dovecot("it comes from the passdb\nauthor").len(),
            1
        );
    }

    #[test]
    fn the_status_shows_a_rebalance_and_its_command_says_when_a_stop_has_ended_it() {
        let mut tier = Tier::builder().proxies(2).imap_backends(2).start();
        tier.answer(0, &["backend", "weight", &tier.backend(1), "0"]);
        (0..30).for_each(|number| _ = log_in(&tier, 1, &format!("user{number}")));
        tier.answer(0, &["backend", "weight", &tier.backend(1), "100"]);
        let runner = tier.proxies.pop().unwrap();
        let status = || on_terminal(&tier.proxies[0].site, "", "status");
        assert!(!status().contains("rebalance"), "{}", status());

        let rebalance = begin_order(&runner.site, &["backend", "rebalance", "--within", "1h"]);
        let running = format!("A rebalance is running at proxy {}", tier.proxy_ip(1));
        wait_until("the other proxy shows it", || status().contains(&running));
        let (_, proxies) = order(&tier.proxies[0].site, &["proxy", "list", "--json"]);
        assert!(proxies.contains("rebalance_backends_left"), "{proxies}");
        runner.stop();
        let ended = rebalance.join().unwrap();
        let error = String::from_utf8_lossy(&ended.stderr);
        assert_eq!(ended.status.code(), Some(75), "{error}");
        assert!(error.contains("ends a rebalance"), "{error}");
        assert!(!status().contains("rebalance"), "{}", status());
    }

    #[test]
    fn a_terminal_shows_top_live_and_a_drain_in_the_status() {
        let tier = Tier::builder().proxies(2).imap_backends(2).start();
        let mut sessions =
            Vec::from_iter((0..30).map(|number| log_in(&tier, 1, &format!("user{number}"))));
        sessions
            .iter_mut()
            .for_each(|(client, _)| client.send(b"b NOO"));
        let site = &tier.proxies[0].site;
        let mut views = Vec::new();
        wait_until("two views were drawn", || {
            let screen = on_terminal(site, "timeout --foreground 3", "top");
            views = screen
                .split("\x1b[H\x1b[2J")
                .skip(1)
                .map(str::to_owned)
                .collect();
            views.len() >= 2
        });
        let fits = views[0].lines().count() < 30
            && views[0].lines().all(|line| line.chars().count() <= 100);
        assert!(
            fits && views[0].contains("tier: 30 sessions") && views[0].contains("\nuser"),
            "{}",
            views[0]
        );

        tier.answer(0, &["backend", "drain", &tier.backend(0)]);
        let without_size = on_terminal(site, "stty rows 0;", "status");
        assert!(without_size.contains(" is draining: "), "{without_size}");
        let status = on_terminal(site, "", "status");
        assert!(
            status.contains(&format!("Backend {} is draining: 0 of ", tier.backend(0))),
            "{status}"
        );
    }
}
