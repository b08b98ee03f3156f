//! An upgrade that switches fencing on ends no session for want of a lease.

use homing_kit::imap_backend::Backend;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::line::Line;
use homing_kit::standalone::wait_until;
use homing_kit::tier::{RING_PORT, Tier};

const GRANTED: &str = "a majority of the proxies has granted a lease";

/// An unfenced tier with a session at proxy 0, whose next process has fencing.
fn start(proxies: usize) -> (Tier<Backend, Line>, Client) {
    let mut tier = Tier::builder()
        .proxies(proxies)
        .imap_backends(1)
        .set("log_level", "\"info\"")
        .set("director_fencing", "false")
        .start_upgradable();
    let session = tier.log_in(0, "ann");
    tier.proxies[0].site.remove("director_fencing");
    tier.proxies[0].site.write();
    (tier, session)
}

#[test]
fn the_last_of_three_is_refused_until_a_second_one_runs() {
    let (mut tier, mut session) = start(3);
    tier.proxies.truncate(1);
    let refusal = tier.proxies[0].upgrade_in_vain();
    let missing = format!("missing: {}, {}.", tier.proxy(1), tier.proxy(2));
    for part in [&missing, "homing proxy remove", "director_fencing = false"] {
        assert!(refusal.contains(part), "{refusal}");
    }
    assert!(session.is_answered());

    tier.proxies.push(Line::start(tier.settings(1)));
    tier.wait_for_ring();
    tier.proxies[0].upgrade();
    wait_until("the lease", || tier.proxies[0].log().contains(GRANTED));
    assert!(session.is_answered());
}

#[test]
fn a_lone_proxy_joins_a_ring_only_when_a_majority_of_that_runs() {
    let mut tier = Tier::builder()
        .imap_backends(1)
        .listener("ring", RING_PORT, "")
        .set("log_level", "\"info\"")
        .start_upgradable();
    let mut session = tier.log_in(0, "ann");
    tier.proxies[0].upgrade();
    let list = format!("\"{} {}\"", tier.proxy(0), tier.proxy(1));
    tier.proxies[0].site.change("proxies", &list);
    tier.proxies[0].site.write();
    let refusal = tier.proxies[0].upgrade_in_vain();
    assert!(refusal.contains(&tier.proxy(1)), "{refusal}");

    let _second = tier.settings(1).set("proxies", &list).start();
    tier.proxies[0].upgrade();
    wait_until("the lease", || tier.proxies[0].log().contains(GRANTED));
    assert!(session.is_answered());
}
