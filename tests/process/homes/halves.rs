//! Homes and aliases change at one of two proxies while the other may be serving alone.

use std::fs;

use homing_kit::imap_backend::Backend;
use homing_kit::socketmap::SocketmapServer;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::wait_until;
use homing_kit::tier::{Builder, Tier};
use nix::sys::signal::Signal;

const OLD: usize = 0;
const NEW: usize = 1;
const HALF: &str = "is missing: sessions and logins go on";
const WHY: &str = "the user's home or alias has changed, and the other proxy may still serve";

fn pair() -> Builder<Backend> {
    Tier::builder()
        .proxies(2)
        .imap_backends(2)
        .set("log_level", "\"info\"")
        .set_path("state_path", "state")
}

/// Returns what the reload has said.
fn reload_with(tier: &Tier<Backend>, proxy: usize, file: &str, text: &str) -> String {
    fs::write(tier.proxies[proxy].site.path(file), text).unwrap();
    let (status, output, errors) = tier.run(proxy, &["reload"]);
    assert_eq!(status, 0, "{output}{errors}");
    output + &errors
}

#[track_caller]
fn log_in_at(tier: &Tier<Backend>, user: &str, backend: usize) -> Client {
    let (client, response) = tier.try_login(0, user);
    assert!(
        response.ends_with(&format!("at {backend}")),
        "{user}: {response}"
    );
    client
}

/// The login fails temporarily, and no backend sees it.
#[track_caller]
fn assert_waits(tier: &Tier<Backend>, user: &str) {
    let logins = || {
        let backends = tier.backends.iter();
        Vec::from_iter(backends.map(|backend| {
            backend.count_read(&format!("LOGIN {user} "))
                + backend.count_read(&format!("LOGIN \"{user}\" "))
        }))
    };
    let before = logins();
    let (_, response) = tier.try_login(0, user);
    assert!(
        response.starts_with("a NO [UNAVAILABLE]"),
        "{user}: {response}"
    );
    assert_eq!(logins(), before, "{user}");
}

#[track_caller]
fn assert_alive(session: &mut Client) {
    let response = session.ask("b NOOP");
    assert!(response.contains("b OK"), "{response}");
}

fn lose_the_other(tier: &mut Tier<Backend>) {
    tier.proxies[1].kill();
    tier.proxies[0].wait_said(HALF);
}

#[test]
fn changed_homes_and_aliases_wait_from_the_cut_until_the_other_proxy_is_back() {
    let tier = pair()
        .tags(&["old", "new"])
        .set_file("user_map", "users", "ann old\nbob new\n* old\n")
        .set_file("username_alias_file", "aliases", "sales carl\ninfo bob\n")
        .start();
    let mut sessions = ["ann", "sales", "dora"].map(|user| log_in_at(&tier, user, OLD));
    let change = |proxy: usize| {
        let aliases = tier.proxies[proxy].site.path("aliases");
        fs::write(aliases, "sales bob\ninfo bob\n").unwrap();
        reload_with(&tier, proxy, "users", "ann new\nbob new\n* old\n");
    };

    // The connections stay open, so the cut is not noticed yet.
    tier.proxies[1].signal(Signal::SIGSTOP);
    change(0);
    let _early = ["ann", "sales"].map(|user| tier.begin_login(0, user));
    tier.proxies[0].wait_said(HALF);
    for user in ["ann", "sales"] {
        assert_waits(&tier, user);
    }
    tier.proxies[0].wait_said(WHY);
    assert!(!tier.backends[NEW].has_read("LOGIN"));
    for (user, home) in [("dora", OLD), ("emil", OLD), ("bob", NEW), ("info", NEW)] {
        log_in_at(&tier, user, home);
    }
    sessions.iter_mut().for_each(assert_alive);

    tier.proxies[1].signal(Signal::SIGCONT);
    change(1);
    for user in ["ann", "sales"] {
        wait_until("the new home", || {
            tier.try_login(0, user).1.ends_with("at 1")
        });
    }
    assert_alive(&mut sessions[2]);
}

#[test]
fn without_a_map_a_changed_alias_waits_and_bars_an_upgrade() {
    let mut tier = pair()
        .set_file("username_alias_file", "aliases", "sales ann\n")
        .start();
    // In a whole ring a change applies at once.
    for proxy in 0..2 {
        reload_with(&tier, proxy, "aliases", "sales ann\ninfo ann\n");
    }
    let mut sessions = ["ann", "sales", "info"].map(|user| tier.log_in(0, user));
    let home = tier.backend_of(0, "ann").unwrap();
    lose_the_other(&mut tier);

    fs::write(tier.proxies[0].site.path("aliases"), "sales bob\n").unwrap();
    let (status, output, errors) = tier.run(0, &["upgrade"]);
    assert!(
        status != 0 && errors.contains("proxy remove --force"),
        "{output}{errors}"
    );
    let said = reload_with(&tier, 0, "aliases", "sales bob\ninfo ann\nnews ann\n");
    assert!(said.contains("fail temporarily"), "{said}");
    for user in ["sales", "news"] {
        assert_waits(&tier, user);
    }
    log_in_at(&tier, "info", home);
    tier.log_in(0, "bob");

    reload_with(&tier, 0, "aliases", "sales ann\ninfo ann\nnews ann\n");
    log_in_at(&tier, "sales", home);
    assert_waits(&tier, "news");
    sessions.iter_mut().for_each(assert_alive);

    tier.answer(
        0,
        &["proxy", "remove", "--force", &tier.proxy_ip(1).to_string()],
    );
    wait_until("the new alias", || {
        tier.try_login(0, "news").1.starts_with("a OK")
    });
    log_in_at(&tier, "news", home);
}

#[test]
fn a_socketmap_moves_no_known_user_in_a_half() {
    let server = SocketmapServer::start(&[("*", "old")]);
    let mut tier = pair()
        .tags(&["old", "new"])
        .set("user_map", &format!("{:?}", server.table()))
        .start();
    let mut sessions = ["ann", "bob"].map(|user| log_in_at(&tier, user, OLD));
    // In a whole ring the user moves.
    let _moved = log_in_at(&tier, "carl", OLD);
    server.set("carl", "new");
    log_in_at(&tier, "carl", NEW);
    lose_the_other(&mut tier);

    server.set("ann", "new");
    assert_waits(&tier, "ann");
    tier.proxies[0].wait_said(WHY);
    log_in_at(&tier, "bob", OLD);
    log_in_at(&tier, "dora", OLD);
    sessions.iter_mut().for_each(assert_alive);
}
