//! What a message advises is right: the file loads once the advice stands in the place of the fault.

use std::io;
use std::net::IpAddr;
use std::path::Path;

use homing::settings::network::Network;
use homing::settings::{Problem, Sockets, parse};

use crate::library::settings::support::Lab;

/// A machine that must not ask for names.
struct Nameless;

impl Network for Nameless {
    fn addresses(&self, host: &str) -> io::Result<Vec<IpAddr>> {
        panic!("'{host}' was looked up")
    }

    fn is_local(&self, ip: IpAddr) -> bool {
        Lab.is_local(ip)
    }
}

const BACKENDS: &str = "director_mail_servers = '10.2.0.11'\n";
const ADMIN: &str = "[[listener]]\ntype = 'admin'\naddress = '*:1'\nallow = ['::1']\n";
const IMAP: &str = "[[listener]]\ntype = 'imap'\n";
const CHECK: &str = "[[health_check]]\nprotocol = 'imap'\n";

/// All faults, also those with which a director starts.
fn problems(text: &str) -> Vec<Problem> {
    match parse(Path::new("t.toml"), text, &Nameless, &Sockets::FromSettings) {
        Ok(loaded) => loaded
            .warnings
            .into_iter()
            .filter(|it| it.is_fault)
            .collect(),
        Err(problems) => problems,
    }
}

/// One fault in a file of these lines; none when the advice has taken the place of the last one.
#[track_caller]
fn check_advice(before: &str, line: &str) {
    let found = problems(&format!("{before}{line}\n"));
    let [problem] = found.as_slice() else {
        panic!("{line}: {found:?}");
    };
    assert_eq!(problem.line, before.lines().count() + 1, "{problem}");
    let better = format!("{before}{}\n", problem.accepted);
    assert_eq!(problems(&better), [], "{better}");
}

#[test]
fn lists_get_the_quotes_that_they_lacked() {
    let admin = format!("{BACKENDS}{}", ADMIN.replace("allow = ['::1']\n", ""));
    for networks in ["127.0.0.1", "10.0.0.0/8 fd00::/8", "[127.0.0.1]"] {
        check_advice(&admin, &format!("allow = {networks}"));
    }
    // No network is not every network.
    let found = problems(&format!("{BACKENDS}{IMAP}allow = ' '\n"));
    assert_eq!(found[0].what, "It is empty");
    let submission = "[[listener]]\ntype = 'submission'\n";
    for list in [
        format!("{IMAP}allow"),
        format!("{submission}backends"),
        format!("{CHECK}backends"),
    ] {
        let found = problems(&format!("{BACKENDS}{list} = '10.0.0.1, 10.0.0.2'\n"));
        let what = "Items are separated by spaces only, here is a comma";
        assert_eq!(found[0].what, what, "{list}");
    }
}

#[test]
fn lists_with_commas_become_arrays() {
    let admin = format!("{BACKENDS}{}", ADMIN.replace("allow = ['::1']\n", ""));
    check_advice(&admin, "allow = 10.0.0.0/8, 127.0.0.1");
    let submission = format!("{BACKENDS}[[listener]]\ntype = 'submission'\n");
    check_advice(&submission, "backends = 10.3.0.1:25, 10.3.0.2");
    let check = format!("{BACKENDS}{CHECK}");
    check_advice(&check, "backends = 10.2.0.11, 10.2.0.12");
    check_advice("", "director_mail_servers = 10.2.0.11, 10.2.0.12");
    check_advice(BACKENDS, "log_level = homing=debug,info");
}

#[test]
fn names_may_have_any_letter_case() {
    let listener = format!("{BACKENDS}[[listener]]\naddress = '10.1.0.2:1'\nallow = '10.1.0.3'\n");
    for kind in ["IMAP", "AuthReply", "ManageSieve"] {
        check_advice(&listener, &format!("type = {kind}"));
    }
    check_advice(&format!("{BACKENDS}[[health_check]]\n"), "protocol = IMAP");
    let login = "user = 'health'\npassword_file = '/password'\ntls = 'yes'\ntls_verify = false\n";
    check_advice(&format!("{BACKENDS}{CHECK}{login}"), "mechanism = PLAIN");
    check_advice(&format!("{BACKENDS}{CHECK}"), "tls = NO");
    for line in [
        "log_format = JSON",
        "io_driver = Epoll",
        "kick_service = None",
        "mail_auth = Dovecot",
    ] {
        check_advice(BACKENDS, line);
    }
}

#[test]
fn yes_and_no_are_accepted_everywhere() {
    for line in ["ssl = yes", "ssl = No", "haproxy = True"] {
        let balancers = "haproxy_trusted_networks = '10.4.0.2'\n";
        check_advice(&format!("{BACKENDS}{balancers}{IMAP}"), line);
    }
    check_advice(&format!("{BACKENDS}{CHECK}"), "haproxy = Yes");
    check_advice(BACKENDS, "mail_close_on_failure = YES");
}

#[test]
fn tables_in_single_brackets() {
    let second = ADMIN.replace("*:1", "*:2");
    let single = |text: &str| text.replace("[[", "[").replace("]]", "]");
    let checks = format!("{CHECK}{}", CHECK.replace("imap", "lmtp"));
    for (name, tables) in [
        ("listener", ADMIN.to_owned()),
        ("listener", format!("{ADMIN}{second}")),
        ("listener", format!("{ADMIN}{second}{IMAP}")),
        ("health_check", checks),
    ] {
        let wrong = format!("{BACKENDS}{}", single(&tables));
        let told: Vec<String> = problems(&wrong).iter().map(Problem::to_string).collect();
        let want = format!("{name}: It is not an array of tables\n    accepted: [[{name}]]");
        assert_eq!(told, [format!("t.toml:2: {want}")], "{wrong}");
        assert_eq!(problems(&format!("{BACKENDS}{tables}")), []);
    }
    // Only one of them is wrong.
    for mixed in [
        format!("{}{second}", single(ADMIN)),
        format!("{ADMIN}{}", single(&second)),
    ] {
        let found = problems(&format!("{BACKENDS}{mixed}"));
        let [problem] = found.as_slice() else {
            panic!("{mixed}{found:?}");
        };
        assert_eq!(problem.accepted, "[[listener]]");
        let line = mixed.lines().position(|line| line == "[listener]");
        assert_eq!(Some(problem.line - 2), line);
    }
    // Another fault is told as well, in its own place.
    let wrong = format!(
        "{BACKENDS}{}cores = \n",
        single(&format!("{ADMIN}{second}"))
    );
    let lines: Vec<usize> = problems(&wrong).iter().map(|it| it.line).collect();
    assert_eq!(lines, [2, 10]);
    // A name that is wrong too.
    let plural = single(&format!("{ADMIN}{second}")).replace("listener", "listeners");
    let found = problems(&format!("{BACKENDS}{plural}"));
    assert_eq!(found.len(), 1, "{found:?}");
    assert_eq!(found[0].accepted, "[[listener]]");
}

#[test]
fn ranges_with_blanks_or_another_dash() {
    for (written, why, right) in [
        ("10.2.0.1 - 10.2.0.9", "no spaces", "10.2.0.1-10.2.0.9"),
        ("10.2.0.1- 10.2.0.9", "no spaces", "10.2.0.1-10.2.0.9"),
        ("10.2.0.1 -10.2.0.9", "no spaces", "10.2.0.1-10.2.0.9"),
        ("10.2.0.1 - 9", "no spaces", "10.2.0.1-10.2.0.9"),
        (
            "10.2.0.1  -  10.2.0.9@a",
            "no spaces",
            "10.2.0.1-10.2.0.9@a",
        ),
        ("fd00::1 - fd00::9", "no spaces", "fd00::1-fd00::9"),
        (
            "10.2.0.1–10.2.0.9",
            "a plain hyphen, not '–'",
            "10.2.0.1-10.2.0.9",
        ),
        (
            "10.2.0.1—10.2.0.9",
            "a plain hyphen, not '—'",
            "10.2.0.1-10.2.0.9",
        ),
        (
            "10.2.0.1 – 10.2.0.9",
            "a plain hyphen, not '–'",
            "10.2.0.1-10.2.0.9",
        ),
    ] {
        for text in [
            format!("director_mail_servers = '10.2.0.11 {written} 10.2.0.12'"),
            format!("director_mail_servers = ['10.2.0.11', '{written}']"),
        ] {
            let found = problems(&text);
            let [problem] = found.as_slice() else {
                panic!("{text}: {found:?}");
            };
            assert_eq!(problem.what, format!("A range has {why}: {right}"));
            assert_eq!(problem.column, text.find(written).unwrap() + 1);
            assert_eq!(problems(&text.replace(written, right)), []);
        }
    }
}

#[test]
fn ranges_where_there_are_none() {
    let submission = "[[listener]]\ntype = 'submission'\n";
    for (before, key) in [
        ("", "director_servers"),
        ("", "login_source_ips"),
        ("", "login_trusted_networks"),
        (submission, "backends"),
        (CHECK, "backends"),
        ("[[listener]]\ntype = 'imap'\n", "allow"),
    ] {
        for range in [
            "10.1.0.2-10.1.9.2",
            "10.1.0.2 - 10.1.9.2",
            "10.1.0.2–10.1.9.2",
        ] {
            let ring = match before {
                "" => "[[listener]]\ntype = 'ring'\naddress = '10.1.0.2:9090'\n",
                _ => "",
            };
            let text = format!("{BACKENDS}{before}{key} = '{range}'\n{ring}");
            let found = problems(&text);
            let [problem] = found.as_slice() else {
                panic!("{key} = {range}: {found:?}");
            };
            assert!(problem.what.contains("no ranges"), "{problem}");
        }
    }
}

#[test]
fn names_with_another_dash() {
    for (text, what) in [
        ("director_mail_servers = 'mx–1'", "Unknown mail host: mx–1"),
        (
            "director_mail_servers = '::1'\ndirector_servers = 'mx–1'",
            "Unknown proxy host: mx–1",
        ),
    ] {
        let ring = "[[listener]]\ntype = 'ring'\naddress = '10.1.0.2:9090'\n";
        let found = problems(&format!("{text}\n{ring}"));
        assert_eq!(found[0].what, format!("{what} ('–' is not a hyphen)"));
    }
}

/// A value in quotes would be as wrong as without.
#[test]
fn values_that_quotes_do_not_mend_have_their_own_fault() {
    for (line, what) in [
        ("client_limit = 20k", "Not a valid number"),
        ("client_limit = 8,192", "Not a valid number"),
        ("health_floor = 50%", "Not a valid number"),
        ("mail_backend_haproxy = on", "Invalid boolean"),
        ("kick_service = off", "Unknown value"),
        ("lookup_timeout = 1.5 min", "Invalid time interval"),
    ] {
        let found = problems(&format!("{BACKENDS}{line}\n"));
        let [problem] = found.as_slice() else {
            panic!("{line}: {found:?}");
        };
        assert!(problem.what.contains(what), "{problem}");
        assert!(!problem.accepted.is_empty(), "{problem}");
    }
    check_advice(BACKENDS, "director_user_expire = 15 min;");
    check_advice(BACKENDS, "client_limit = 8192;");
    let found = problems(&format!("{BACKENDS}{CHECK}interval = 10\n"));
    assert!(found[0].what.contains("missing units"), "{found:?}");
}

#[test]
fn an_array_without_an_end_is_named_where_it_begins() {
    for (line, behind) in [
        (
            "director_mail_servers = [",
            "  '10.2.0.1',\n\n[[listener]]\ntype = 'imap'\n",
        ),
        (
            "director_mail_servers = ['10.2.0.1',",
            "client_limit = 100\n",
        ),
        ("director_mail_servers = [ # ]", "  ']',\nuser = 'a'\n"),
    ] {
        let found = problems(&format!("\n{line}\n{behind}"));
        let [problem] = found.as_slice() else {
            panic!("{line}: {found:?}");
        };
        assert_eq!((problem.line, &*problem.key), (2, "director_mail_servers"));
        assert!(problem.what.contains("is not closed"), "{problem}");
    }
}

/// If a string lacks its end, the array around it may well have one.
#[test]
fn a_string_without_an_end_is_not_taken_for_an_open_array() {
    for line in [
        "director_mail_servers = ['10.2.0.1', '10.2.0.2]",
        "director_mail_servers = [\"a\\\"]x\"]\nuser = =",
    ] {
        let found = problems(&format!("{line}\nuser = 'a'\n"));
        assert!(!found.is_empty());
        let is_open = |it: &Problem| it.what.contains("is not closed");
        assert!(!found.iter().any(is_open), "{found:?}");
    }
}
