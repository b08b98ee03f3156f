//! Ordinary slips, and whether the message names the cause.

use std::path::Path;

use homing::settings::{Sockets, parse};

use crate::library::settings::support::Lab;

/// What is wrong with a text, and what is accepted instead.
fn told(text: &str) -> Vec<(usize, String, String)> {
    let problems = parse(Path::new("t.toml"), text, &Lab, &Sockets::FromSettings);
    let problems = problems.expect_err(text).into_iter();
    problems.map(|p| (p.line, p.what, p.accepted)).collect()
}

const BACKENDS: &str = "director_mail_servers = \"10.2.0.11\"\n";

#[test]
fn a_setting_below_a_table() {
    for table in ["listener", "health_check", "tag"] {
        let text = format!("{BACKENDS}[[{table}]]\n\nclient_limit = 5000\n");
        let told = told(&text);
        let what = format!("client_limit stands below [[{table}]] and would be its setting");
        let right = "client_limit above the first [[listener]], [[health_check]] and [[tag]]";
        assert!(told.contains(&(4, what, right.to_owned())), "{told:?}");
    }
}

#[test]
fn values_without_quotes() {
    for (line, right) in [
        ("address = 10.1.0.2:9090", "address = \"10.1.0.2:9090\""),
        ("mode = 0666  # all", "mode = \"0666\""),
        ("path = /run/x", "path = \"/run/x\""),
        ("type = ring", "type = \"ring\""),
    ] {
        let told = told(&format!("{BACKENDS}[[listener]]\n{line}\n"));
        let [(3, what, accepted)] = told.as_slice() else {
            panic!("{line}: {told:?}");
        };
        assert!(what.ends_with(" has no quotes"), "{what}");
        assert_eq!(accepted, right);
    }
    // Another fault of the same form stays what it is.
    let told = told("director_user_expire = \"15 min\n");
    assert!(!told[0].1.contains("no quotes"), "{told:?}");
}

/// The messages about a text, as an operator reads them.
fn messages(text: &str) -> Vec<String> {
    let problems = parse(Path::new("t.toml"), text, &Lab, &Sockets::FromSettings);
    let problems = problems.expect_err(text).into_iter();
    problems.map(|it| it.to_string()).collect()
}

#[test]
fn items_without_quotes() {
    for (line, bare, right) in [
        ("allow=[127.0.0.1]", "127.0.0.1", r#"allow = ["127.0.0.1"]"#),
        (
            r#"director_mail_servers = ["127.0.0.11", 127.0.0.12] # two"#,
            "127.0.0.12",
            r#"director_mail_servers = ["127.0.0.11", "127.0.0.12"]"#,
        ),
        (
            "allow = [fd00::/8, 10.0.0.0/8]",
            "fd00::/8",
            r#"allow = ["fd00::/8", "10.0.0.0/8"]"#,
        ),
    ] {
        let want = format!("t.toml:1: The value {bare} has no quotes\n    accepted: {right}");
        assert_eq!(messages(&format!("{line}\n")), [want]);
    }
    let lines = "director_mail_servers = [\n  127.0.0.11,\n  \"127.0.0.12\",\n  127.0.0.13]\n";
    assert_eq!(
        messages(lines),
        [
            "t.toml:2: The value 127.0.0.11 has no quotes\n    accepted: \"127.0.0.11\",",
            "t.toml:4: The value 127.0.0.13 has no quotes\n    accepted: \"127.0.0.13\"]",
        ]
    );
    let what = messages("director_mail_servers = [\"127.0.0.11\" \"127.0.0.12\"]\n");
    assert!(what[0].contains("missing comma"), "{what:?}");
}

#[test]
fn an_address_in_brackets_is_no_array() {
    let want = "The value [::1]:9090 has no quotes\n    accepted: address = \"[::1]:9090\"";
    let said = messages("address = [::1]:9090\n");
    assert!(said.len() == 1 && said[0].ends_with(want), "{said:?}");
}

#[test]
fn typographic_quotes() {
    for (value, quote, right) in [
        ("“127.0.0.11”", '“', r#""127.0.0.11""#),
        ("„127.0.0.11“", '„', r#""127.0.0.11""#),
        ("‘127.0.0.11’", '‘', "'127.0.0.11'"),
        ("\"127.0.0.11”", '”', r#""127.0.0.11""#),
        (
            "[“127.0.0.11”, 127.0.0.12]",
            '“',
            r#"["127.0.0.11", "127.0.0.12"]"#,
        ),
    ] {
        let want = format!(
            "t.toml:1: The quote {quote} is a typographic one\n    accepted: director_mail_servers = {right}"
        );
        assert_eq!(
            messages(&format!("director_mail_servers = {value}\n")),
            [want]
        );
    }
}

#[test]
fn a_range_with_half_an_end() {
    let told = told("director_mail_servers = \"127.0.0.11-13\"\n");
    let right = "The end of a range is a whole address: 127.0.0.11-127.0.0.13, not 127.0.0.11-13";
    assert_eq!(told[0].1, right);
}

#[test]
fn a_blank_that_is_none() {
    let told = told("director_mail_servers = \"10.0.0.1\u{a0}10.0.0.2\"\n");
    assert!(
        told[0]
            .1
            .ends_with("here is a no-break space or another special one")
    );
}
