//! The proxy with the lowest address half works. Its ports differ from the others', in place of a firewall.

use homing_kit::imap_backend::Backend;
use homing_kit::standalone::wait_until;
use homing_kit::tier::{HEALTH_PORT, IMAP_BACKEND_PORT, Tier};

use crate::process::rig::stage::http;

/// Nobody listens there.
const CLOSED_PORT: u16 = 1;

/// Three proxies, of which the first has these ports.
fn start(health_port: u16, check_port: u16) -> Tier {
    let builder = Tier::builder().proxies(3).imap_backends(3);
    let builder = builder.configure(move |site, proxy| {
        let (health_port, check_port) = if proxy.number == 0 {
            (health_port, check_port)
        } else {
            (HEALTH_PORT, IMAP_BACKEND_PORT)
        };
        site.listen("health", proxy.at(health_port), "")
            .append(&format!(
                "[[health_check]]\nprotocol = \"tcp\"\nport = {check_port}\ninterval = \"1 s\"\n"
            ))
    });
    builder.start()
}

fn wait_for_finding(tier: &Tier, text: &str) {
    let finding = format!("proxy {}: {text}", tier.proxy(0));
    wait_until(&finding, || {
        tier.run(1, &["status", "--check", "--json"])
            .1
            .contains(&finding)
    });
}

#[test]
fn the_others_fail_over_beside_a_closed_health_port_and_name_its_proxy() {
    let tier = start(HEALTH_PORT + 1, IMAP_BACKEND_PORT);
    tier.answer(1, &["move", "ann", &tier.backend(2)]);
    tier.backends[2].close_port();
    wait_until("the user has moved", || {
        (0..3).all(|proxy| {
            tier.backend_of(proxy, "ann")
                .is_some_and(|backend| backend < 2)
        })
    });
    wait_for_finding(&tier, "no quorum for failover");
}

#[test]
fn a_proxy_that_reaches_no_backend_is_not_ready_until_the_others_reach_none_either() {
    let tier = start(HEALTH_PORT, CLOSED_PORT);
    let not_ready = |proxy: usize| {
        let status = http(&tier.proxies[proxy].site, "/api/v1/status");
        serde_json::from_str::<serde_json::Value>(&status).unwrap()["not_ready"].clone()
    };
    let mut session = tier.log_in(0, "ann");
    wait_until("it is not ready", || not_ready(0) == "isolated");
    assert!(not_ready(1).is_null() && not_ready(2).is_null());
    wait_for_finding(&tier, "this proxy reaches no backend");
    session.send_raw(b"a NOOP\r\n");
    assert!(session.line().starts_with("a OK"));

    tier.answer(2, &["leave"]);
    let (status, text, errors) = tier.run(1, &["proxy", "can-stop"]);
    let said = text + &errors;
    assert!(
        status != 0 && said.contains("no other proxy is known to accept"),
        "{said}"
    );

    tier.backends.iter().for_each(Backend::close_port);
    wait_until("it is ready", || not_ready(0).is_null());
}
