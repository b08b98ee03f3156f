//! The test of whether backends check passwords, before real Dovecots and judged in their logs.

use homing_kit::e2e::seat::Seat;
use homing_kit::e2e::{
    self, Director, DirectorKind, DirectorPlacement, DirectorSpec, LoginMode, PATIENCE, Sockets,
    StubAuth, Version, wait_until,
};
use homing_kit::standalone::client::Client;
use homing_kit::tier::{RING_PORT, Tier};

#[test]
fn a_dovecot_with_nopassword_lets_no_stranger_in_and_its_twin_sees_one_harmless_failure() {
    let start = |site: &e2e::Site, number: usize| {
        let configure = |template: &str| match number {
            0 => template.replace("args = password=@PASSWORD@", "args = nopassword=y"),
            _ => template.to_owned(),
        };
        e2e::start_dovecot(
            site,
            number,
            Version::V23,
            LoginMode::ManyPerProcess,
            configure,
        )
    };
    let builder = Tier::builder().backends(2, start).imap();
    let tier = builder.set("imap_backend_port", "10143").start();
    let log_in = |backend: usize, user: &str, password: &str| {
        tier.answer(0, &["user", "move", user, &tier.backend(backend)]);
        let (mut client, _) = Client::connect(tier.imap(0));
        client.ask(&format!("a LOGIN {user} {password}"))
    };

    let response = log_in(1, "bob", &tier.site.password);
    assert!(response.contains("a OK"), "{response}");
    let response = log_in(0, "ann", "guess");
    assert!(response.starts_with("a NO [UNAVAILABLE]"), "{response}");
    tier.wait_status(&format!(
        "a wrong password is accepted at {},",
        tier.backend(0)
    ));

    tier.proxies[0].wait_said(&format!("backend {} checks passwords", tier.backend(1)));
    let failures = || {
        let log = tier.backends[1].log_text();
        let failures = log.lines().filter(|line| line.contains("auth failed"));
        Vec::from_iter(failures.map(str::to_owned))
    };
    wait_until("the failure in the log", PATIENCE, || {
        !failures().is_empty()
    });
    let failures = failures();
    assert!(
        matches!(&failures[..], [only] if only.contains("user=<bob>") && only.contains("rip=192.0.2.")),
        "{failures:?}"
    );
}

#[test]
fn proxies_that_directors_separate_test_a_backend_with_different_accounts() {
    let mut tier = Tier::builder()
        .proxies(4)
        .imap_backends(1)
        // If the two meet before the directors start, each would wait for the other's lease to run out.
        .set("director_fencing", "false")
        .without_proxies();
    tier.proxies = [0, 2].map(|number| tier.settings(number).start()).into();
    let auth = tier.path("dovecot-auth");
    StubAuth::start(&auth);
    let _directors = [1, 3].map(|number| {
        let socket = |name: &str| tier.path(&format!("dovecot{number}-{name}"));
        let spec = DirectorSpec {
            kind: DirectorKind::Dovecot23,
            placement: DirectorPlacement::Standalone,
            name: format!("dovecot{number}"),
            address: tier.proxy_ip(number),
            backends: tier.backend(0),
            expire: 900,
            sockets: Sockets {
                login: socket("login"),
                userdb: socket("userdb"),
                notify: socket("notify"),
                authreply: None,
            },
            auth_login: auth.clone(),
            auth_userdb: auth.clone(),
            director_settings: String::new(),
            seat: Some(Seat {
                proxies: (0..4).map(|number| tier.proxy_ip(number)).collect(),
                port: RING_PORT,
                ping_idle: 30,
                ipv6: false,
            }),
        };
        Director::start(&tier.site, spec)
    });
    for proxy in 0..2 {
        wait_until("both directors are its neighbours", PATIENCE, || {
            let list = tier.run(proxy, &["ring", "status"]).1;
            let is_neighbour = |row: &str| row.contains("left") || row.contains("right");
            let has = |it| {
                (list.lines())
                    .any(|row| row.contains(&tier.proxy_ip(it).to_string()) && is_neighbour(row))
            };
            has(1) && has(3)
        });
    }

    let mut names = (0..).map(|number| format!("user{number}"));
    wait_until("a test by each proxy", PATIENCE, || {
        let name = names.next().unwrap();
        for proxy in [0, 2] {
            Client::log_in(tier.imap(proxy), &name);
        }
        tier.backends[0].tested_users().len() >= 2
    });
    let tested = tier.backends[0].tested_users();
    assert!(
        matches!(&tested[..], [one, other] if one != other),
        "{tested:?}"
    );
}
