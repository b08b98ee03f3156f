//! A tag with settings of its own, beside backends without one. Auth gives the user `gold` the tag `gold`.

use std::fs;
use std::net::SocketAddr;

use nix::sys::signal::Signal;

use crate::process::login::dovecot_auth as auth;
use crate::process::rig::stage::{Ground, lone, open_to_all, order};
use crate::process::tls::backend_verification::Authority;
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::line::Line;
use homing_kit::standalone::{Site, wait_until};

const OWN_PORT: u16 = 10144;

/// The first backend has no tag, and the second has `gold`. The table of that tag is the end of the file.
fn with_tag(ground: &Ground, site: Site) -> Site {
    let [plain, gold] = [11, 12].map(|host| ground.network.address(host));
    open_to_all(&site);
    lone(site)
        .set("director_mail_servers", &format!("\"{plain} {gold}@gold\""))
        .append(&format!(
            "[[tag]]\nname = 'gold'\nimap_backend_port = {OWN_PORT}\n"
        ))
}

fn ground() -> (Ground, Site) {
    let mut ground = Ground::new(1, |at, address| {
        Backend::start(address, &format!("{OFFER} SORT IDLE"), at)
    });
    let site = std::mem::replace(&mut ground.site, Site::new());
    let site = with_tag(&ground, site);
    (ground, site)
}

fn give(site: &Site, words: &[&str]) -> String {
    let (status, said) = order(site, words);
    assert_eq!(status, 0, "{words:?}: {said}");
    said
}

#[test]
fn logins_follow_the_tag_also_to_a_new_backend_in_an_upgrade_and_after_a_reload() {
    let (ground, site) = ground();
    let at = |host, port| SocketAddr::from((ground.network.address(host), port));
    let [first, added] = [12, 13].map(|host| Backend::start(at(host, OWN_PORT), OFFER, 0));
    let authority = Authority::new();
    let secure = Backend::with_tls(at(13, OWN_PORT + 1), authority.server("gold.example.org"));
    let file = site.path("ca.pem");
    fs::write(&file, authority.pem()).unwrap();
    auth::start(&site.path("auth-login"));
    let mut proxy = Line::start(site.set("mail_auth", "\"dovecot\""));
    let log_in = |name: &str| {
        Client::connect(ground.imap)
            .0
            .ask(&format!("a LOGIN {name} x"))
    };
    let logins = |backend: &Backend| backend.count_read("LOGIN \"gold\"");
    assert!(log_in("ann").starts_with("a OK") && ground.backends[0].has_read("\"ann\""));
    assert!(log_in("gold").starts_with("a OK") && logins(&first) == 1);

    // The user is moved while the backend thinks.
    let new = at(13, 0).ip().to_string();
    give(&proxy.site, &["add", &new, "--tag", "gold"]);
    let held = first.hold_logins();
    let (mut client, _) = Client::connect(ground.imap);
    client.send_raw(b"a LOGIN gold x\r\n");
    wait_until("the backend has the login", || logins(&first) == 2);
    give(&proxy.site, &["down", &at(12, 0).ip().to_string()]);
    give(&proxy.site, &["move", "gold", &new]);
    drop(held);
    assert!(client.line().starts_with("a OK") && logins(&added) == 1);

    // The old process asks the new one for the backend.
    let (mut client, _) = Client::connect(ground.imap);
    let old = proxy.succeed();
    assert!(client.ask("a LOGIN gold x").starts_with("a OK") && logins(&added) == 2);
    proxy.wait_end(old);

    let text = proxy
        .site
        .text()
        .replace(&format!("= {OWN_PORT}"), &format!("= {}", OWN_PORT + 1));
    let reload = |name: &str| {
        let more = format!("ssl_client_ca_file = {file:?}\nmail_backend_tls_name = '{name}'\n");
        fs::write(proxy.site.config(), text.clone() + &more).unwrap();
        proxy.signal(Signal::SIGHUP);
    };
    let has_password = || secure.has_read("LOGIN") || secure.has_read("AUTHENTICATE");
    reload("other.example.org");
    wait_until("the name is wrong", || {
        log_in("gold").starts_with("a NO [UNAVAILABLE]")
    });
    assert!(!has_password());
    reload("gold.example.org");
    wait_until("the name is right", || log_in("gold").starts_with("a OK"));
    assert!(has_password());
    // The tag's CA demands no TLS of the others.
    assert!(log_in("ann").starts_with("a OK"));
}

#[test]
fn clients_are_offered_what_all_tags_have_also_while_one_is_down() {
    let (ground, site) = ground();
    let gold = ground.network.address(12);
    let _gold = Backend::start((gold, OWN_PORT).into(), &format!("{OFFER} IDLE MOVE"), 1);
    let mut proxy = Line::start(site);
    let offered = || {
        let greeting = Client::connect(ground.imap).1;
        [" IDLE", " SORT", " MOVE"].map(|it| greeting.contains(it))
    };
    // On a busy machine a backend can miss the first probe.
    wait_until("both have responded", || {
        proxy.log().contains("that the 2 backends in service")
    });
    assert_eq!(offered(), [true, false, false]);

    let asked_alone = |proxy: &Line| proxy.log().matches("that the 1 backend in service").count();
    let before = asked_alone(&proxy);
    give(&proxy.site, &["down", &gold.to_string()]);
    wait_until("the probes know it", || asked_alone(&proxy) == before + 1);
    assert_eq!(offered(), [true, false, false]);
    proxy.upgrade();
    wait_until("the new process has asked", || {
        asked_alone(&proxy) == before + 2
    });
    assert_eq!(offered(), [true, false, false]);

    give(&proxy.site, &["remove", &gold.to_string()]);
    wait_until("the tag is gone", || offered() == [true, true, false]);
}
