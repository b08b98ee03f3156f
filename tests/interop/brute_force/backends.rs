//! Brute force at three proxies that slow it, counted in the logs of real Dovecots.

use std::ops::Range;
use std::thread::sleep;
use std::time::Duration;

use homing_kit::clock;
use homing_kit::tier::{IMAP_BACKEND_PORT, IMAP_PORT, Tier};

use crate::interop::rig::plain_client::PlainClient;
use homing_kit::e2e::{Dovecot, LoginMode, PATIENCE, Site, Version, start_dovecot, wait_until};

const BOTS: usize = 200;
/// The address that guesses at many accounts.
const OFFICE: &str = "198.51.100.7";
/// More than the guesses that may pass meanwhile. A login that is slowed lets one of those go before the next login.
const HONEST: usize = 24;

fn start() -> Tier<Dovecot> {
    let mode = LoginMode::OnePerProcess;
    let backend =
        |site: &Site, number| start_dovecot(site, number, Version::V24, mode, str::to_owned);
    let tier = Tier::builder()
        .proxies(3)
        .backends(2, backend)
        .listener("imap", IMAP_PORT, "haproxy = true")
        .set("imap_backend_port", &IMAP_BACKEND_PORT.to_string())
        .set("log_level", "\"info\"")
        .set("brute_force", "\"slow\"")
        .set("haproxy_trusted_networks", "\"127.0.0.0/8\"")
        .set("login_plain_networks", "\"0.0.0.0/0\"")
        .start();
    tier.wait_for_neighbours();
    tier
}

/// Sends a login to one proxy after the other, by `number`.
fn send(
    tier: &Tier<Dovecot>,
    number: usize,
    client: &str,
    user: &str,
    password: &str,
) -> PlainClient {
    let proxy = tier.proxy_ip(number % 3);
    let header = format!("PROXY TCP4 {client} {proxy} 40000 143\r\n");
    let mut client = PlainClient::connect_with((proxy, IMAP_PORT), &header);
    client.send(&format!("a LOGIN {user} {password}\r\n"));
    client
}

fn guess_ann(tier: &Tier<Dovecot>, bots: Range<usize>) -> Vec<PlainClient> {
    let guess = |n| {
        let (client, password) = (format!("203.0.113.{n}"), format!("guess{n}"));
        send(tier, n, &client, "ann", &password)
    };
    bots.map(guess).collect()
}

fn guess_from_office(tier: &Tier<Dovecot>, users: Range<usize>) -> Vec<PlainClient> {
    let guess = |n| send(tier, n, OFFICE, &format!("user{n}"), "123456");
    users.map(guess).collect()
}

/// The owner from many addresses, and many users from the address of the attacker. `shift` chooses the proxies.
fn log_in_honestly(tier: &Tier<Dovecot>, shift: usize) {
    for n in 0..HONEST {
        let (home, colleague) = (format!("192.0.2.{n}"), format!("colleague{n}"));
        for (client, user) in [(&*home, "ann"), (OFFICE, &colleague)] {
            let said = send(tier, n + shift, client, user, &tier.site.password).ask("", "a ");
            assert!(said.contains("a OK"), "{user} from {client}: {said}");
        }
    }
}

/// Wrong passwords that backends have had: for ann, and from [`OFFICE`]. Homing's own test is no guess, and
/// comes from a network in which no attacker is.
fn guesses(tier: &Tier<Dovecot>) -> [usize; 2] {
    let log: String = tier.backends.iter().map(Dovecot::log_text).collect();
    ["user=<ann>", OFFICE].map(|text| {
        let is_it = |line: &&str| line.contains("auth failed") && line.contains(text);
        let failures = log.lines().filter(is_it);
        failures
            .filter(|line| !line.contains("rip=192.0.2."))
            .count()
    })
}

#[test]
fn at_most_ten_guesses_a_minute_reach_the_backends_and_honest_users_do_not_wait() {
    let tier = &start();
    log_in_honestly(tier, 0);
    // By these the attacks are noticed.
    let _first = (guess_ann(tier, 0..10), guess_from_office(tier, 0..4));
    wait_until("the first guesses are over", PATIENCE, || {
        guesses(tier) == [10, 4]
    });
    for proxy in &tier.proxies {
        proxy.wait_said("brute force: account <ann> is under attack");
    }

    let (before, begin) = (guesses(tier), clock::now());
    let since = || {
        let now = guesses(tier);
        [0, 1].map(|it| now[it] - before[it])
    };
    let _bots = (
        guess_ann(tier, 10..10 + BOTS),
        guess_from_office(tier, 4..4 + BOTS),
    );
    log_in_honestly(tier, 1);
    let said = send(tier, 0, "192.0.2.200", "stranger", &tier.site.password).ask("", "a ");
    assert!(said.contains("a OK"), "{said}");
    assert!(since().iter().all(|it| *it < HONEST / 2), "{:?}", since());

    sleep(Duration::from_secs(60).saturating_sub(begin.elapsed()));
    let (guesses, most) = (since(), begin.elapsed().as_secs() as usize / 6);
    println!("{guesses:?} guesses in {:?}", begin.elapsed());
    assert!(
        guesses.iter().all(|it| (1..=most).contains(it)),
        "{guesses:?}"
    );
}
