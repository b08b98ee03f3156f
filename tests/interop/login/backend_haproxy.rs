//! Backends that learn a client's address by a PROXY header, and in no other way.

use crate::interop::login::mail_proxy::{BY_DEFAULT, BY_EPOLL, visit};
use crate::interop::rig::cases::{ALL_23, ALL_24};
use homing_kit::e2e::{
    BACKENDS, Case, Client, DirectorPlacement, DirectorTier, DirectorTierSpec, PATIENCE, User,
    wait_until,
};

/// Without a header a backend would see the proxy's own address.
const SOURCE: &str = "login_source_ips = \"@ADDRESS@\"\n";

#[test]
fn backends_learn_the_clients_address_by_a_header_23() {
    is_named(ALL_23, &format!("mail_backend_haproxy = true\n{BY_EPOLL}"));
}

#[test]
fn backends_learn_the_clients_address_by_a_header_24() {
    is_named(
        ALL_24,
        &format!("mail_backend_haproxy = true\n{BY_DEFAULT}"),
    );
}

#[test]
fn each_listener_can_ask_for_the_header() {
    let table = "[[listener]]\n";
    let with_key = format!("{table}mail_backend_haproxy = true\n");
    is_named(ALL_24, &BY_DEFAULT.replace(table, &with_key));
}

fn is_named(case: Case, settings: &str) {
    let spec = DirectorTierSpec {
        director_settings: format!("{SOURCE}{settings}").leak(),
        backend_haproxy: true,
        ..DirectorTierSpec::new(
            case.homing(DirectorPlacement::SystemdLike),
            vec![User::proxied("ann")],
        )
    };
    let tier = DirectorTier::start(&spec);
    let mut client = Client::new();
    let home = visit(&tier, &mut client, "imap.visit", 1143, "ann");
    for (action, port) in [
        ("pop3.visit", 1110),
        ("sieve.visit", 4190),
        ("submission.visit", 1587),
    ] {
        assert_eq!(visit(&tier, &mut client, action, port, "ann"), home);
    }
    let backend = BACKENDS.iter().position(|name| *name == home);
    let backend = &tier.backends[backend.expect("one of them")];
    let proxy = tier.site.address(31);
    for process in ["imap", "pop3", "managesieve", "submission"] {
        let addresses = format!("rip=127.0.0.1, lip={proxy},");
        wait_until(&format!("{process} knows who comes"), PATIENCE, || {
            let log = backend.log_text();
            let mut logins = log.lines().filter(|line| {
                line.contains(&format!("{process}-login: ")) && line.contains("user=<ann>")
            });
            logins.any(|line| line.contains(&addresses))
        });
    }
    for number in 0..BACKENDS.len() {
        let address = tier.backend(number);
        for check in ["imap-10143", "pop3-10110", "managesieve-10419"] {
            let passed = format!("health: backend {address} passes check {check}");
            tier.director.wait_log(&passed);
        }
    }
    let log = std::fs::read_to_string(tier.director.log()).expect("its log");
    assert!(!log.contains("does not trust this proxy"), "{log}");
}
