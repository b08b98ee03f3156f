//! A user moves only on evidence that her old processes are gone. The tests play the backend's process themselves.

use std::fs;
use std::io::Write;
use std::net::TcpStream;
use std::os::fd::AsFd;

use super::orderly_close::{
    fail_backend, other_backend, read_to_close, resets, start_session, start_session_by,
    start_session_with,
};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::line::Line;
use homing_kit::standalone::wait_until;
use homing_kit::tier::{Builder, Proxy, Tier};

const TEMPORARY: i32 = 75;

fn backend_of(session: &TcpStream) -> String {
    session.local_addr().unwrap().ip().to_string()
}

fn is_at(tier: &Tier<(), impl Proxy>, backend: &str) -> bool {
    tier.backend(tier.backend_of(0, "ann").unwrap()) == backend
}

fn weight_of<B>(tier: &Tier<B, impl Proxy>, backend: &str) -> Option<u64> {
    let (_, list, _) = tier.run(0, &["backend", "list", "--json"]);
    let list: serde_json::Value = serde_json::from_str(&list).unwrap();
    let mut rows = list.as_array().unwrap().iter();
    rows.find(|row| row["address"] == backend)
        .map(|row| row["vhosts"].as_u64().unwrap())
}

#[test]
fn the_last_backend_keeps_a_user_whose_connection_is_open() {
    for proxies in [1, 3] {
        let (tier, _client, stuck) = start_session_with(|builder| builder.proxies(proxies));
        let (old, new) = (backend_of(&stuck), other_backend(&tier, &stuck));
        tier.answer(0, &["backend", "disable", &new]);
        let disable = ["backend", "disable", &old];
        tier.expect(
            &disable,
            TEMPORARY,
            "has not closed the imap connection of ann",
        );
        assert!(is_at(&tier, &old));

        drop(stuck);
        wait_until("ann is forgotten", || tier.run(0, &disable).0 == 0);
        assert_eq!(tier.backend_of(0, "ann"), None);
    }
}

fn upgrade_with(tier: &mut Tier<(), Line>, backends: &str) {
    let (proxy, list) = (&mut tier.proxies[0], format!("{backends:?}"));
    proxy.site.change("director_mail_servers", &list);
    proxy.site.write();
    proxy.upgrade();
}

#[test]
fn a_deleted_backend_that_is_listed_again_gets_its_weight() {
    let (mut tier, _client, session) = start_session_by(Builder::start_upgradable);
    let (old, new) = (backend_of(&session), other_backend(&tier, &session));
    upgrade_with(&mut tier, &new);
    assert_eq!(weight_of(&tier, &old), Some(0));
    upgrade_with(&mut tier, &format!("{old} {new}"));
    assert_eq!(weight_of(&tier, &old), Some(100));
}

#[test]
fn a_backend_that_is_deleted_from_the_file_of_a_lone_proxy_is_drained_first() {
    let (mut tier, _client, mut stuck) = start_session_by(Builder::start_upgradable);
    let (old, new) = (backend_of(&stuck), other_backend(&tier, &stuck));
    upgrade_with(&mut tier, &new);
    read_to_close(&mut stuck);
    assert!(is_at(&tier, &old));
    drop(stuck);
    wait_until("ann has moved", || is_at(&tier, &new));
    upgrade_with(&mut tier, &new);
    assert_eq!(weight_of(&tier, &old), None);
}

#[test]
fn a_deleted_backend_is_drained_also_if_the_user_hash_has_changed() {
    let builder = Tier::builder().imap_backends(2);
    let mut tier = builder.set_path("state_path", "state").start();
    drop(tier.log_in(0, "ann"));
    let at = tier.backend_of(0, "ann").unwrap();
    let (old, new) = (tier.backend(at), tier.backend(1 - at));
    let proxy = &mut tier.proxies[0];
    (proxy.site).change("director_mail_servers", &format!("{new:?}"));
    (proxy.site).change("director_username_hash", "\"%Ln\"");
    proxy.stop_and_start();
    assert_eq!(weight_of(&tier, &old), Some(0));
}

#[test]
fn after_a_crash_a_deleted_backend_keeps_users_who_were_not_saved() {
    for has_crashed in [true, false] {
        let builder = Tier::builder().imap_backends(2).set("state_interval", "0");
        let mut tier = builder.set_path("state_path", "state").start();
        tier.proxies[0].stop_and_start();
        wait_until("the proxy has saved that it serves", || {
            fs::read_to_string(tier.proxies[0].site.path("state.records"))
                .is_ok_and(|records| records.contains("RECORD\t6\t"))
        });
        let _ann = has_crashed.then(|| tier.log_in(0, "ann"));
        let at = tier.backend_of(0, "ann").unwrap_or(0);
        let (old, new) = (tier.backend(at), tier.backend(1 - at));
        let proxy = &mut tier.proxies[0];
        (proxy.site).change("director_mail_servers", &format!("{new:?}"));
        if has_crashed {
            proxy.start_again();
            let _again = tier.log_in(0, "ann");
            assert_eq!(tier.backend_of(0, "ann"), Some(at));
        } else {
            proxy.stop_and_start();
            assert_eq!(weight_of(&tier, &old), None);
        }
    }
}

#[test]
fn a_restore_removes_a_backend_only_after_it_has_closed() {
    let (tier, _client, stuck) = start_session();
    let (old, new) = (backend_of(&stuck), other_backend(&tier, &stuck));
    let dump = tier.path("dump.toml");
    fs::write(
        &dump,
        format!("format = 1\nbackends = []\nremoved = ['{old}']\n"),
    )
    .unwrap();
    let restore = ["restore", dump.to_str().unwrap()];
    tier.expect(&restore, TEMPORARY, "disabled, but not removed");
    assert!(is_at(&tier, &old));

    drop(stuck);
    wait_until("the backend is removed", || tier.run(0, &restore).0 == 0);
    // A removal alone would have forgotten her.
    assert!(is_at(&tier, &new));
    tier.expect(&restore, 0, "nothing to do");
}

#[test]
fn a_user_stays_until_her_backend_closes_and_is_disconnected_once() {
    let (tier, _client, mut stuck) = start_session_with(|builder| builder.proxies(3));
    let (old, new) = (backend_of(&stuck), other_backend(&tier, &stuck));
    let cause = "the backend has not closed the imap connection of ann";
    let (status, _, errors) = tier.run(1, &["user", "move", "--now", "ann", &new]);
    assert!(status == TEMPORARY && errors.contains(cause), "{errors}");
    assert_eq!(read_to_close(&mut stuck), "");
    stuck.write_all(b"* 1 EXISTS\r\n").expect("no reset");

    let _served = Client::log_in(tier.imap(2), "ann");
    tier.answer(0, &["backend", "health", "overrule", &old]);
    let said = tier.expect(&["backend", "disable", &old], TEMPORARY, cause);
    assert!(
        said.contains("Logins at the disabled backend fail"),
        "{said}"
    );
    assert!(is_at(&tier, &old));
    assert_eq!(resets(&tier.proxies[0], "timeout"), "0.0");

    let response = Client::connect(tier.imap(0)).0.ask("a LOGIN ann secret");
    assert!(response.starts_with("a NO [UNAVAILABLE]"), "{response}");
    let shown = tier.run(0, &["user", "show", "ann"]).1;
    assert!(
        shown.contains("ann cannot log in: the user must"),
        "{shown}"
    );

    drop(stuck);
    wait_until("ann has moved without a command", || is_at(&tier, &new));
    tier.answer(0, &["backend", "disable", &old]);
}

#[test]
fn a_drain_says_whom_it_waits_for_and_ends_by_itself() {
    let (tier, _client, stuck) = start_session();
    let old = backend_of(&stuck);
    tier.answer(0, &["backend", "drain", "--now", &old]);
    tier.wait_status(&format!("the drain of backend {old} waits for 1 user"));
    wait_until("the drain is shown as held", || {
        (tier.answer(0, &["backend", "show", &old])).contains("The drain is held")
    });
    drop(stuck);
    tier.answer(0, &["backend", "drain", "--now", "--wait", &old]);
    assert!(!is_at(&tier, &old));
}

#[test]
fn a_reset_without_bye_keeps_its_user_also_after_a_restart() {
    for has_said_bye in [true, false] {
        let (mut tier, mut client, mut backend) =
            start_session_with(|builder| builder.set_path("state_path", "state"));
        let (old, new) = (backend_of(&backend), other_backend(&tier, &backend));
        client.send(b"b NOOP\r\n");
        backend.peek(&mut [0]).unwrap();
        if has_said_bye {
            backend.write_all(b"* BYE\r\n").unwrap();
            assert_eq!(client.line(), "* BYE");
        }
        homing_os::tcp::abort(backend.as_fd());
        drop(backend);
        assert!(client.is_cut_off());
        tier.proxies[0].stop_and_start();
        let command = ["user", "move", "ann", &new];
        if !has_said_bye {
            let cause = "a connection of ann was not closed cleanly";
            tier.expect(&command, TEMPORARY, cause);
            tier.answer(0, &["backend", "health", "overrule", &old]);
        }
        tier.answer(0, &command);
        assert!(is_at(&tier, &new));
    }
}

#[test]
fn a_close_that_has_begun_before_an_upgrade_counts_only_if_the_backend_completes_it() {
    for is_completed in [true, false] {
        let (mut tier, client, mut backend) = start_session_by(Builder::start_upgradable);
        let (old, new) = (backend_of(&backend), other_backend(&tier, &backend));
        drop(client);
        assert_eq!(read_to_close(&mut backend), "");
        let _stuck = (!is_completed).then_some(backend);
        tier.proxies[0].upgrade();
        let command = ["user", "move", "ann", &new];
        if !is_completed {
            let cause = "a connection of ann was not closed cleanly";
            tier.expect(&command, TEMPORARY, cause);
            tier.answer(0, &["backend", "health", "overrule", &old]);
        }
        tier.answer(0, &command);
    }
}

#[test]
fn after_a_crash_a_move_says_at_once_how_long_it_must_wait() {
    let (mut tier, _client, backend) =
        start_session_with(|builder| builder.set_path("state_path", "state"));
    let (old, new) = (backend_of(&backend), other_backend(&tier, &backend));
    drop(backend);
    // The state file has the user then.
    tier.proxies[0].stop_and_start();
    wait_until("the start is on disk", || {
        let records = fs::read_to_string(tier.proxies[0].site.path("state.records")).unwrap();
        let mut serving = records.lines().filter(|it| it.starts_with("RECORD\t6\t"));
        serving.any(|line| line.split('\t').count() > 4)
    });
    tier.proxies[0].kill();
    tier.proxies[0].start_again();
    let command = ["user", "move", "ann", &new];
    let said = tier.expect(&command, TEMPORARY, "The wait ends in 31 min");
    assert!(said.contains(&format!("homing backend health overrule {old}")));
    tier.answer(0, &["backend", "health", "overrule", &old]);
    tier.answer(0, &command);
    assert!(is_at(&tier, &new));
}

#[test]
fn a_failover_pages_until_the_failed_backend_closes() {
    let (tier, _client, stuck) = fail_backend(None);
    let old = backend_of(&stuck);
    tier.wait_status(&format!("1 user cannot leave backend {old}, which is down"));
    assert!(is_at(&tier, &old));
    drop(stuck);
    wait_until("ann moves", || !is_at(&tier, &old));
}
