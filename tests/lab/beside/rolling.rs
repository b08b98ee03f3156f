//! A tier goes from the release to today's program and back, one proxy at a time (docs/operate/upgrades.md).

use std::fs;
use std::thread::sleep;
use std::time::Duration;

use homing_kit::imap_backend::Backend;
use homing_kit::standalone::client::Client;
use homing_kit::tier::{HEALTH_PORT, Tier};

use crate::e2e::dovecot::HOMING;
use crate::going_back::{output_of, run_installed};
use crate::line::Line;
use crate::released;
use crate::rig::wait_until;
use crate::successor::put;

const PROXIES: usize = 3;

/// Starts `program` at each proxy. Several proxies are fenced.
pub fn start(program: &str, proxies: usize) -> Tier<Backend, Line> {
    start_with_settings(program, proxies, &[])
}

/// As [`start`], with further settings by name and value.
pub fn start_with_settings(
    program: &str,
    proxies: usize,
    settings: &[(&str, String)],
) -> Tier<Backend, Line> {
    Tier::builder()
        .proxies(proxies)
        .imap_backends(2)
        .listener("health", HEALTH_PORT, "")
        .set("director_fencing", &(proxies > 1).to_string())
        .set("auth_default_domain", "\"example.org\"")
        .set_path("state_path", "state")
        .start_with(|mut site, _| {
            for (name, value) in settings {
                site = site.set(name, value);
            }
            put(program, &site.path("homing"));
            let command = run_installed(&site);
            Line::begin(site, command)
        })
}

/// Installs `program`, and has it take over.
pub fn upgrade_to(program: &str, line: &mut Line) {
    put(program, &line.site.path("homing"));
    line.upgrade();
    let running = fs::read(format!("/proc/{}/exe", line.main())).unwrap();
    assert!(running == fs::read(program).unwrap(), "{program} runs");
}

#[track_caller]
pub fn assert_alive(sessions: &mut [Client]) {
    for session in sessions {
        let response = session.ask("b NOOP");
        assert!(response.contains("b OK"), "{response}");
    }
}

/// One session without TLS, and one with it.
pub fn log_in_twice(tier: &Tier<Backend, Line>, proxy: usize) -> [Client; 2] {
    let (mut secure, _) = Client::connect(tier.imap(proxy)).0.start_tls("localhost");
    let response = secure.ask("a LOGIN bob secret");
    assert!(response.contains("a OK"), "{response}");
    [tier.log_in(proxy, "carl"), secure]
}

#[test]
fn a_tier_upgrades_and_goes_back_with_its_sessions_and_state() {
    let mut tier = start(&released(), PROXIES);
    wait_until("the lease", || tier.try_login(0, "ann").1.contains("a OK"));
    // Only the user table has this place.
    let moved_to = 1 - tier.backend_of(0, "ann").unwrap();
    let first = &tier.proxies[0].site;
    output_of(first, &format!("user move ann {}", tier.backend(moved_to)));
    output_of(
        first,
        &format!("backend weight {} 37", tier.backend(moved_to)),
    );
    output_of(first, "user suspend dora");
    let mut sessions = Vec::from_iter((0..PROXIES).flat_map(|proxy| log_in_twice(&tier, proxy)));
    let mut bans = 0;

    for program in [HOMING, &released(), HOMING] {
        for proxy in 0..PROXIES {
            let line = &mut tier.proxies[proxy];
            bans += 1;
            output_of(&line.site, &format!("ban 192.0.2.{bans} --for 1h"));
            upgrade_to(program, line);
            tier.wait_for_ring();

            sessions.extend(log_in_twice(&tier, proxy));
            assert_alive(&mut sessions);
            let (_, response) = tier.try_login(proxy, "ann");
            assert!(
                response.contains(&format!("Logged in at {moved_to}")),
                "{response}"
            );
            let site = &tier.proxies[proxy].site;
            assert!(output_of(site, "dump").contains("vhosts = 37"));
            assert!(output_of(site, "user suspend").contains("\ndora@example.org "));
            assert_eq!(output_of(site, "ban").matches("192.0.2.").count(), bans);
        }
    }
}

#[test]
fn a_proxy_without_state_path_upgrades_to_the_default_and_goes_back() {
    let builder = Tier::builder().proxies(1).imap_backends(2);
    let mut tier = builder.start_with(|site, _| {
        put(&released(), &site.path("homing"));
        let mut command = run_installed(&site);
        command.env("STATE_DIRECTORY", site.path("kept"));
        Line::begin(site, command)
    });
    let mut sessions = log_in_twice(&tier, 0);
    let backend = tier.backend(1);
    let line = &mut tier.proxies[0];
    upgrade_to(HOMING, line);
    output_of(&line.site, &format!("backend weight {backend} 37"));
    assert!(line.site.path("kept/state").exists());
    assert_alive(&mut sessions);
    upgrade_to(&released(), line);
    assert!(output_of(&line.site, "dump").contains("vhosts = 37"));
    assert_alive(&mut sessions);
}

/// Longer than the lease with which an upgrade from an unfenced process begins.
const FIRST_LEASE: Duration = Duration::from_secs(12);

/// A ring of the release with its default, which is no fencing, and two sessions at each proxy.
fn start_unfenced(proxies: usize) -> (Tier<Backend, Line>, Vec<Client>) {
    let tier = Tier::builder()
        .proxies(proxies)
        .imap_backends(2)
        .listener("health", HEALTH_PORT, "")
        .set_path("state_path", "state")
        .start_with(|site, _| {
            put(&released(), &site.path("homing"));
            let command = run_installed(&site);
            Line::begin(site, command)
        });
    let sessions = (0..proxies).flat_map(|proxy| log_in_twice(&tier, proxy));
    let sessions = sessions.collect();
    (tier, sessions)
}

#[test]
fn unfenced_rings_get_fencing_and_go_back_with_all_sessions() {
    for proxies in [2, 3] {
        let (mut tier, mut sessions) = start_unfenced(proxies);
        for program in [HOMING, &released()] {
            for proxy in 0..proxies {
                upgrade_to(program, &mut tier.proxies[proxy]);
                tier.wait_for_ring();
                sleep(FIRST_LEASE);
                sessions.extend(log_in_twice(&tier, proxy));
                assert_alive(&mut sessions);
            }
        }
        for line in &tier.proxies {
            assert!(line.log().contains("has granted a lease"), "{}", line.log());
        }
    }
}

#[test]
fn the_last_of_two_unfenced_proxies_goes_on_as_a_half() {
    let (mut tier, mut sessions) = start_unfenced(2);
    tier.proxies.truncate(1);
    sessions.truncate(2);
    // The second upgrade begins at a half.
    for program in [HOMING, HOMING, &released()] {
        upgrade_to(program, &mut tier.proxies[0]);
        sleep(2 * FIRST_LEASE);
        assert_alive(&mut sessions);
        tier.log_in(0, "newcomer");
    }
}

#[test]
fn the_last_of_three_unfenced_proxies_keeps_its_program() {
    let (mut tier, mut sessions) = start_unfenced(3);
    tier.proxies.truncate(1);
    put(HOMING, &tier.proxies[0].site.path("homing"));
    let refusal = tier.proxies[0].upgrade_in_vain();
    assert!(refusal.contains(&tier.proxy(2)), "{refusal}");
    assert_alive(&mut sessions[..2]);
}
