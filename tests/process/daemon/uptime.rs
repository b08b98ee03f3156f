//! A process that has run for months or years works as a new one does.

use homing_kit::imap_backend::Backend;
use homing_kit::shifted_clocks::{AGES, ShiftedClocks};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::line::Line;
use homing_kit::standalone::wait_for;
use homing_kit::tier::Tier;

/// Opens a session with TLS. The proxy takes the jump of its clocks for a stall, and may reject the first login.
fn log_in(tier: &Tier<Backend, Line>, user: &str) -> Client {
    wait_for("a login", || {
        let (mut client, _) = Client::connect(tier.imap(0))
            .0
            .start_tls("mail.example.org");
        let response = client.ask(&format!("a LOGIN {user} secret"));
        response.starts_with("a OK").then_some(client)
    })
}

fn serve_reload_upgrade_and_stop(driver: &str, age: i64) {
    let clocks = ShiftedClocks::new();
    let mut tier = Tier::builder()
        .imap_backends(2)
        .set("io_driver", &format!("{driver:?}"))
        .set_path("state_path", "state")
        .start_with(|settings, _| {
            let command = clocks.apply(settings.command());
            Line::begin(settings, command)
        });
    log_in(&tier, "ann");

    clocks.age(age);
    let mut sessions = [log_in(&tier, "ann"), tier.log_in(0, "ben")];
    tier.expect(&["reload"], 0, "reloaded");
    tier.expect(&["user", "show", "ann"], 0, "is logged in");
    tier.proxies[0].upgrade();
    for session in &mut sessions {
        assert_eq!(session.ask("b NOOP"), "b OK done NOOP");
    }
    drop(sessions);

    clocks.age(age);
    log_in(&tier, "cat");
    let backend = 1 - tier.backend_of(0, "cat").unwrap();
    tier.answer(0, &["user", "move", "cat", &tier.backend(backend)]);
    let command = clocks.apply(tier.proxies[0].site.command());
    tier.proxies[0].restart_with(command);
    assert_eq!(tier.backend_of(0, "cat"), Some(backend));
}

#[test]
fn an_old_proxy_keeps_its_sessions_and_its_state() {
    for age in AGES {
        serve_reload_upgrade_and_stop("auto", age);
    }
}

#[test]
fn an_old_proxy_keeps_its_sessions_and_its_state_by_epoll() {
    for age in AGES {
        serve_reload_upgrade_and_stop("epoll", age);
    }
}
