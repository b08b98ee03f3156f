//! A ring of three proxies: two are Homing alone, and one has Dovecot's login processes too.

use std::fs;

use serde_json::{Value, json};

use crate::interop::login::mail_proxy::BY_DEFAULT;
use crate::interop::rig::cases::{ALL_23, ALL_24};
use homing_kit::e2e::{
    BACKENDS, Case, Client, DirectorPlacement, DirectorTier, DirectorTierSpec, PATIENCE,
    Supervised, User, wait_until,
};
use homing_kit::standalone::homing::PLAIN_RING;

const USERS: [&str; 12] = [
    "ann", "ben", "cleo", "dan", "eve", "fay", "gus", "hal", "ida", "jon", "kim", "leo",
];
/// The proxies' addresses. The first one has the login processes, at an address of their own.
const PROXIES: [u8; 3] = [31, 32, 33];

#[test]
fn a_user_has_one_backend_at_every_proxy_23() {
    one_backend(ALL_23);
}

#[test]
fn a_user_has_one_backend_at_every_proxy_24() {
    one_backend(ALL_24);
}

/// Settings of a member of the ring.
fn member(settings: &str) -> String {
    format!(
        "director_servers = \"@RING@\"\n{PLAIN_RING}{settings}{BY_DEFAULT}\n[[listener]]\ntype = \"ring\"\naddress = \"@ADDRESS@:9090\"\n"
    )
}

/// A proxy that needs no Dovecot.
fn start_proxy(tier: &DirectorTier, host: u8) -> Supervised {
    let backends = [0, 1, 2].map(|number| tier.backend(number));
    let settings = format!(
        "director_mail_servers = \"{}\"\nkick_service = \"none\"\n",
        backends.join(" ")
    );
    let text = member(&settings)
        .replace("@RING@", &tier.ring())
        .replace("@ADDRESS@", &tier.site.address(host).to_string());
    let path = |ending: &str| tier.site.path().join(format!("proxy-{host}.{ending}"));
    fs::write(path("toml"), text).expect("settings");
    let mut proxy = Supervised::start(tier.site.path(), &path("toml"), &path("log"));
    proxy.wait_ready();
    proxy
}

/// A visit by each way: through Dovecot's login processes, and at each of Homing's own proxies.
fn ways(tier: &DirectorTier, user: &str) -> [Value; 4] {
    let at = |host: u8| {
        let mut order = tier.order("imap.visit", user);
        order["host"] = json!(tier.site.address(host));
        order["port"] = json!(1143);
        order
    };
    let [first, second, third] = PROXIES.map(at);
    [tier.order("imap.visit", user), first, second, third]
}

/// Where a user is by each way, when all come at once.
fn homes(tier: &DirectorTier, clients: &mut [Client; 4], user: &str) -> [String; 4] {
    let orders = ways(tier, user);
    for (client, order) in clients.iter_mut().zip(&orders) {
        client.send(order);
    }
    let mut answers = clients.iter_mut().zip(&orders);
    [(); 4].map(|()| {
        let (client, order) = answers.next().expect("four");
        let answer = client.answer(order);
        let backend = answer["backend"].as_str();
        backend
            .unwrap_or_else(|| panic!("{order}: {answer}"))
            .to_owned()
    })
}

fn one_backend(case: Case) {
    let tier = DirectorTier::start(&DirectorTierSpec {
        director_settings: member("").leak(),
        ..DirectorTierSpec::new(
            case.homing(DirectorPlacement::SystemdLike),
            USERS.map(User::proxied).to_vec(),
        )
    });
    let _others = [32, 33].map(|host| start_proxy(&tier, host));
    let mut clients = [(); 4].map(|()| Client::new());
    let mut all = Vec::new();
    for user in USERS {
        let homes = homes(&tier, &mut clients, user);
        assert!(homes.iter().all(|home| *home == homes[0]), "{homes:?}");
        all.extend(homes);
    }
    // The hash ring is another one for each network: a backend may have nobody.
    assert!(all.iter().any(|home| *home != all[0]), "{all:?}");

    // Where no hash leads the user.
    let other = BACKENDS.iter().position(|it| *it != all[0]);
    let target = other.expect("three backends");
    let (said, status) = tier.order_director(&["move", USERS[0], &tier.backend(target)]);
    assert_eq!(status, Some(0), "{said}");
    wait_until("every way leads to the new backend", PATIENCE, || {
        let homes = homes(&tier, &mut clients, USERS[0]);
        homes.iter().all(|home| home == BACKENDS[target])
    });
}
