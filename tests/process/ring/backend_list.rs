//! The proxies of a ring restart one by one with another list of backends.

use crate::process::tls::backend_verification::Authority;
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::standalone::wait_until;
use homing_kit::tier::{IMAP_BACKEND_PORT, Tier};

/// Two proxies before backends 0 and 1.
fn tier(auto_add: bool) -> Tier {
    Tier::builder()
        .proxies(2)
        .imap_backends(2)
        .set("log_level", "\"info\"")
        .set("backend_auto_add", &auto_add.to_string())
        .set_path("state_path", "state")
        .tcp_check(IMAP_BACKEND_PORT, "rise = 1")
        .start()
}

fn restart(tier: &mut Tier, proxy: usize, backends: &[usize]) {
    let list = Vec::from_iter(backends.iter().map(|&backend| tier.backend(backend)));
    tier.proxies[proxy]
        .site
        .change("director_mail_servers", &format!("{list:?}"));
    tier.proxies[proxy].stop_and_start();
    tier.wait_for_ring();
}

fn start_backend(tier: &mut Tier, number: usize) {
    let address = (tier.backend_ip(number), IMAP_BACKEND_PORT);
    tier.backends
        .push(Backend::start(address.into(), OFFER, number));
}

fn is_in_ring(tier: &Tier, backend: usize) -> bool {
    let (_, list, _) = tier.run(0, &["backend", "list"]);
    list.contains(&tier.backend(backend))
}

fn wait_for_status(tier: &Tier, text: &str) {
    wait_until(text, || {
        let (_, output, errors) = tier.run(0, &["status"]);
        (output + &errors).contains(text)
    });
}

#[test]
fn a_new_backend_joins_when_it_passes_and_a_removed_one_stays_out() {
    let mut tier = tier(true);
    restart(&mut tier, 1, &[0, 2]);
    tier.proxies[1].wait_log("is not added yet: a check fails");
    assert!(!is_in_ring(&tier, 2));

    restart(&mut tier, 1, &[0, 2]);
    start_backend(&mut tier, 2);
    wait_until("backend 2 has joined", || is_in_ring(&tier, 2));
    tier.answer(1, &["backend", "remove", &tier.backend(2)]);

    // Proxy 0 gets an empty disk. It would add backend 2 no later than backend 3.
    let site = &mut tier.proxies[0].site;
    site.change("state_path", &format!("{:?}", site.path("empty")));
    restart(&mut tier, 0, &[0, 2, 3]);
    tier.proxies[0].wait_log("is not added yet: a check fails");
    start_backend(&mut tier, 3);
    wait_until("backend 3 has joined", || is_in_ring(&tier, 3));
    assert!(!is_in_ring(&tier, 2));
    assert!(is_in_ring(&tier, 1));
}

#[test]
fn a_new_backend_joins_only_when_it_is_trusted() {
    let mut tier = tier(true);
    let address = (tier.backend_ip(2), IMAP_BACKEND_PORT);
    let unknown_issuer = Authority::new().server("backend");
    tier.backends
        .push(Backend::with_tls(address.into(), unknown_issuer));
    // At this machine only a named CA makes certificates count.
    let site = &mut tier.proxies[1].site;
    std::fs::write(site.path("ca.pem"), Authority::new().pem()).unwrap();
    site.change("ssl_client_ca_file", &format!("{:?}", site.path("ca.pem")));
    restart(&mut tier, 1, &[0, 2]);
    wait_until("the cause is logged", || {
        let log = tier.proxies[1].log();
        let mut lines = log.lines().filter(|it| it.contains("is not added yet"));
        lines.any(|it| it.contains("homing backend trust"))
    });
    assert!(!is_in_ring(&tier, 2));
}

#[test]
fn by_default_the_ring_keeps_its_list_and_the_status_names_the_differences() {
    let mut tier = tier(false);
    start_backend(&mut tier, 2);
    restart(&mut tier, 1, &[0, 2]);
    restart(&mut tier, 0, &[0, 2]);
    wait_for_status(
        &tier,
        &format!("lacks a configured backend: {}", tier.backend(2)),
    );
    let log = tier.proxies[0].log();
    assert!(
        log.contains("is new") && !log.contains("had been removed"),
        "{log}"
    );

    tier.answer(0, &["backend", "add", &tier.backend(2)]);
    wait_for_status(
        &tier,
        &format!("that is not configured: {}", tier.backend(1)),
    );
}

#[test]
fn the_advice_for_a_changed_list_has_the_tags() {
    let mut tier = tier(false);
    let retagged = tier.backend(1);
    let added = tier.backend(2);
    let list = [
        tier.backend(0),
        format!("{retagged}@old"),
        format!("{added}@new"),
    ];
    tier.proxies[0]
        .site
        .change("director_mail_servers", &format!("{list:?}"));
    tier.proxies[0].stop_and_start();
    tier.proxies[0].wait_log(&format!("homing backend add {added} --tag 'new'"));
    tier.wait_for_ring();
    start_backend(&mut tier, 2);
    tier.answer(0, &["backend", "add", &added, "--tag", "new"]);
    wait_for_status(&tier, &format!("homing backend add {retagged} --tag 'old'"));
}
