//! What `director_fencing` needs of the other settings.

use std::path::Path;

use homing::settings::{Loaded, Sockets, parse};

use super::errors::errors;
use super::support::Lab;

const PROMOTE: &str = "state_path = '/var/lib/homing/state'\n[[tag]]\nname = 'pair'\nstandby = '10.2.0.32'\npromote_command = '/bin/true'";

/// A ring of this many proxies. `more` begins in line 3.
fn file(proxies: usize, more: &str) -> String {
    let list =
        Vec::from_iter((0..proxies).map(|number| format!("10.1.0.{}", number + 2))).join(" ");
    format!(
        "proxies = '{list}'\nbackends = '10.2.0.31@pair 10.2.0.32@pair'\n{more}\n\
         [[listener]]\ntype = 'ring'\naddress = '10.1.0.2:9090'\n\
         [[listener]]\ntype = 'login'\npath = '/run/director'\n"
    )
}

fn load(text: &str) -> Loaded {
    let loaded = parse(Path::new("t.toml"), text, &Lab, &Sockets::FromSettings);
    loaded.unwrap_or_else(|problems| panic!("{problems:?}"))
}

#[test]
fn it_is_on_and_silent_with_any_number_of_proxies() {
    for proxies in [0, 1, 2, 3, 48] {
        let loaded = load(&file(proxies, "director_user_expire = '3 min'"));
        assert!(loaded.settings.director_fencing);
        assert_eq!(loaded.warnings, []);
    }
}

#[test]
fn what_leases_cannot_work_with_is_refused_with_both_remedies() {
    for (proxies, more, place, remedy) in [
        (
            2,
            "director_user_expire = '179 s'",
            "t.toml:3: director_user_expire:",
            "raise it",
        ),
        (49, "", "t.toml:1: proxies:", "run fewer"),
    ] {
        let found = errors(&file(proxies, more));
        let [error] = &found[..] else {
            panic!("{found:?}");
        };
        for part in [place, remedy, "director_fencing = false"] {
            assert!(error.contains(part), "{error}");
        }
        load(&file(proxies, &format!("director_fencing = false\n{more}")));
    }
}

#[test]
fn a_lone_proxy_is_refused_nothing() {
    for proxies in [0, 1] {
        load(&file(proxies, "director_user_expire = '10 s'"));
        load(&file(
            proxies,
            &format!("director_fencing = false\n{PROMOTE}"),
        ));
    }
}

#[test]
fn a_promote_command_in_a_ring_needs_it() {
    load(&file(2, PROMOTE));
    let found = errors(&file(2, &format!("director_fencing = false\n{PROMOTE}")));
    let expected = "t.toml:8: tag.promote_command: director_fencing is off";
    assert!(
        found.len() == 1 && found[0].starts_with(expected),
        "{found:?}"
    );
}
