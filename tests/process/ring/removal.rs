//! `homing proxy remove` leaves no proxy serving alone.

use homing_kit::standalone::wait_until;
use homing_kit::tier::{RING_PORT, Tier};

fn members(tier: &Tier) -> usize {
    let rows = tier.json(0, &["ring", "status"]);
    let rows = rows.as_array().unwrap().iter();
    rows.filter(|row| row["type"] != "removed").count()
}

#[test]
fn a_proxy_without_fencing_is_removed_only_when_it_neither_has_nor_accepts_clients() {
    let builder = Tier::builder().set("director_fencing", "false");
    let tier = builder.proxies(4).imap_backends(1).start();
    let [own, drained, forced, unchecked] =
        [0, 1, 2, 3].map(|proxy| tier.proxy_ip(proxy).to_string());
    let port = RING_PORT.to_string();
    tier.expect(&["proxy", "remove", &own], 75, "it accepts clients");
    tier.expect(
        &["proxy", "remove", &drained, &port],
        75,
        "it accepts clients",
    );
    tier.expect(&["proxy", "remove", &drained, "1"], 68, "no such proxy");
    let session = tier.log_in(1, "ann");
    tier.answer(1, &["leave"]);
    tier.expect(&["proxy", "remove", &drained], 75, "it has 1 client");
    assert_eq!(members(&tier), 4);

    drop(session);
    tier.answer(1, &["proxy", "drain", "--wait"]);
    tier.expect(&["proxy", "remove", &drained], 0, "");
    tier.expect(&["proxy", "remove", &forced, "--force"], 0, "");
    tier.expect(&["ring", "remove", &unchecked], 0, "");
    wait_until("the others are gone", || members(&tier) == 1);
}

#[test]
fn a_drained_proxy_for_login_processes_is_removed_only_when_it_has_stopped() {
    let mut tier = Tier::builder()
        .proxies(2)
        .imap_backends(1)
        .configure(|site, _| site.listen_unix("login", "login-socket"))
        .start();
    let address = tier.proxy_ip(1).to_string();
    tier.answer(1, &["leave"]);
    tier.expect(&["proxy", "remove", &address], 75, "Stop it first");
    tier.proxies[1].terminate();
    tier.expect(&["proxy", "remove", &address], 0, "");
}

#[test]
fn a_proxy_with_fencing_is_removed_while_it_serves() {
    let tier = Tier::builder().proxies(3).imap_backends(1).start();
    let _sessions = [0, 2].map(|proxy| tier.log_in(proxy, "ann"));
    tier.expect(&["proxy", "remove", &tier.proxy_ip(2).to_string()], 0, "");
}
