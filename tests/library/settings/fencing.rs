//! What `director_fencing` needs of the other settings.

use std::path::Path;

use homing::settings::{Sockets, parse};

use super::errors::errors;
use super::support::Lab;

fn file(directors: &str, more: &str) -> String {
    format!(
        "director_fencing = true\ndirector_servers = '{directors}'\ndirector_mail_servers = '10.2.0.11'\n{more}\n\
         [[listener]]\ntype = 'ring'\naddress = '10.1.0.2:9090'\n"
    )
}

#[test]
fn one_director_is_too_few() {
    assert_eq!(
        errors(&file("10.1.0.2", "")),
        ["t.toml:1: director_fencing: director_servers has 1 member"]
    );
}

#[test]
fn a_broken_listener_is_not_blamed_on_the_number_of_proxies() {
    let found = errors(&file(
        "10.1.0.2 10.1.0.3 10.1.0.4",
        "[[listener]]\ntype = 'admn'\npath = '/a'",
    ));
    assert!(found.len() == 1 && found[0].contains("admn"), "{found:?}");
    assert!(errors(&file("", ""))[0].contains("has 0 members"));
}

#[test]
fn two_directors_load_with_a_warning() {
    let text = file("10.1.0.2 10.1.0.3", "");
    let loaded = parse(Path::new("t.toml"), &text, &Lab, &Sockets::FromSettings).unwrap();
    let mut warnings = loaded.warnings.iter().map(ToString::to_string);
    assert!(warnings.any(|warning| warning.contains("if one is down, the other is fenced")));
}

#[test]
fn a_witness_loads_and_what_weakens_the_promise_is_warned_of() {
    for (more, expected) in [
        ("", None),
        (
            "director_user_expire = '2 min'",
            Some("director_user_expire is below 3 min"),
        ),
        (
            "[[listener]]\ntype = 'login'\npath = '/run/director'",
            Some("Dovecot's login processes cannot be fenced"),
        ),
    ] {
        let text = file("10.1.0.2 10.1.0.3 10.1.0.4", more);
        let loaded = parse(Path::new("t.toml"), &text, &Lab, &Sockets::FromSettings).unwrap();
        let warnings = loaded.warnings.iter().map(ToString::to_string);
        let warnings: Vec<String> = warnings
            .filter(|it| it.contains("director_fencing"))
            .collect();
        assert_eq!(
            warnings.len(),
            usize::from(expected.is_some()),
            "{warnings:?}"
        );
        assert!(
            expected.is_none_or(|text| warnings[0].contains(text)),
            "{warnings:?}"
        );
    }
}
