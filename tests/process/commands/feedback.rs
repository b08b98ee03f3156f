//! Commands say what they have done, and those that people try exist.

use super::grouped::without_proxy;
use homing_kit::tier::Tier;

#[test]
fn a_kick_and_a_move_count_each_session_of_the_tier_once() {
    let tier = Tier::builder().proxies(3).imap_backends(2).start();
    tier.wait_for_neighbours();
    let _other_user = tier.log_in(1, "ben");
    let _sessions = [1, 2].map(|proxy| tier.log_in(proxy, "ann"));
    assert_eq!(
        tier.answer(0, &["user", "kick", "ann"]),
        "ann: kicked, 2 sessions ended\n"
    );

    let _sessions = [0, 1, 2, 2].map(|proxy| tier.log_in(proxy, "ann"));
    let home = tier.backend_of(0, "ann").unwrap();
    for (backend, ended) in [(home, 0), (1 - home, 4)] {
        let moved = tier.json(0, &["user", "move", "--now", "ann", &tier.backend(backend)]);
        assert!(
            moved["sessions_ended"] == ended && moved["sessions_survived"] == 0,
            "{moved}"
        );
    }
    let (_, _, errors) = tier.run(0, &["backend", "disable", &tier.backend(home)]);
    assert!(errors.contains("applies to all 3 proxies"), "{errors}");
}

#[test]
fn the_commands_that_people_try_exist() {
    let tier = Tier::builder().proxies(1).imap_backends(2).start();
    let shown = tier.answer(0, &["backend", "show", &tier.backend(1)]);
    assert!(
        shown.contains(&tier.backend(1)) && !shown.contains(&tier.backend(0)),
        "{shown}"
    );
    tier.expect(&["backend", "show", "192.0.2.1"], 68, "doesn't exist");
    assert_eq!(
        tier.json(0, &["ban", "192.0.2.0/24", "--for", "1h"])["state"],
        "done"
    );
    assert_eq!(tier.json(0, &["ban", "list"])[0]["network"], "192.0.2.0/24");
    assert_eq!(
        tier.json(0, &["user", "failures"]),
        tier.json(0, &["why", "--ring"])
    );
    assert_eq!(without_proxy(&["version"]), without_proxy(&["--version"]));
}

#[test]
fn an_unknown_setting_gets_a_few_suggestions() {
    for (name, meant) in [
        ("brute_froce", "did you mean brute_force?"),
        ("listener.alow", "did you mean listener.allow?"),
        ("ssl_cert_file", "ssl_server_cert_file"),
        ("timeout_shutdown", "shutdown_timeout"),
        ("xyzzy", "homing config explain"),
    ] {
        let (_, said) = without_proxy(&["config", "explain", name]);
        assert!(said.contains(meant) && said.len() < 250, "{said}");
    }
}

#[cfg(feature = "interop")]
mod interop {
    use std::io::Write;
    use std::process::{Command, Stdio};

    use super::*;
    use crate::process::commands::grouped::interop::on_terminal;
    use homing_kit::standalone::client::Client;
    use homing_kit::standalone::homing::{PROGRAM, wait_end};
    use homing_kit::standalone::wait_until;

    #[test]
    fn each_change_prints_a_line_on_a_terminal() {
        let tier = Tier::builder().proxies(1).imap_backends(2).start();
        for (line, expected) in [
            ("backend weight HOST 50", "weight 50"),
            ("backend drain HOST --within 2", "within 2 seconds"),
            ("backend enable HOST", ": up"),
            ("backend disable HOST --keep-users", ": down"),
            ("backend disable HOST", ": down"),
            ("backend remove HOST", ": removed"),
            ("backend add HOST", ": added"),
            ("user move ann HOST --within 2", "2 seconds at most"),
            ("ban 192.0.2.1 --for 120", "banned for 2 minutes"),
            ("ban 192.0.2.1 --end", "no longer banned"),
            ("proxy drain --force --within 2", "within 2 seconds"),
            ("proxy resume", "accepts clients again"),
        ] {
            let screen = on_terminal(
                &tier.proxies[0].site,
                "",
                &line.replace("HOST", &tier.backend(0)),
            );
            assert!(screen.contains(expected), "{line}: {screen}");
        }
        assert_eq!(
            tier.answer(0, &["backend", "weight", &tier.backend(0), "70"]),
            ""
        );
    }

    #[test]
    fn user_show_begins_with_the_failure_and_leaves_hashes_to_wide() {
        let tier = Tier::builder().proxies(1).imap_backends(1).start();
        let site = &tier.proxies[0].site;
        Client::connect(tier.imap(0)).0.ask("a LOGIN ann wrong");
        let screen = on_terminal(site, "", "user show ann");
        assert!(
            screen.starts_with("A login failed") && !screen.contains("hash"),
            "{screen}"
        );
        assert!(on_terminal(site, "", "user show ann --wide").contains("hash:"));
        let backend = tier.answer(0, &["backend", "show", &tier.backend(0)]);
        assert!(!backend.contains("failure:"), "{backend}");

        tier.answer(0, &["backend", "disable", &tier.backend(0)]);
        wait_until("user show names the outage", || {
            on_terminal(site, "", "user show ben").contains("log in? No")
        });
    }

    #[test]
    fn top_ends_on_q_and_restores_the_terminal() {
        let tier = Tier::builder().proxies(1).imap_backends(1).start();
        let socket = tier.proxies[0].site.path("admin");
        // In a PID namespace of its own the command cannot see its process group.
        for wrapper in ["", "unshare --pid --kill-child"] {
            let line = format!(
                "stty cols 100 rows 30; modes=$(stty -g); {wrapper} {PROGRAM} top -a {} && [ $modes = $(stty -g) ]",
                socket.display()
            );
            let mut terminal = Command::new("script")
                .args(["-qec", &line, "/dev/null"])
                .stdin(Stdio::piped())
                .stdout(Stdio::null())
                .spawn()
                .unwrap();
            terminal.stdin.as_mut().unwrap().write_all(b"q").unwrap();
            assert!(wait_end(&mut terminal).success(), "{line}");
        }
    }
}
