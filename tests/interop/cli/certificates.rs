//! `homing proxy certificates`, and what two proxies with its certificates say of them.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use serde_json::{Value, json};

use crate::interop::cli::stand::{homing, text};
use homing_kit::e2e::seat::Seat;
use homing_kit::e2e::{
    Director, DirectorKind, DirectorPlacement, DirectorSpec, PATIENCE, Site, Sockets, StubAuth,
    wait_until,
};

const DAY: u64 = 86_400;

/// What the page says, for the files of `dir`.
fn tls_settings(site: &Site, number: u8, dir: &str) -> String {
    let address = site.address(number);
    let file =
        |setting: &str, name: &str| format!("director_ring_tls_{setting} = \"{dir}/{name}\"\n");
    file("ca", "ca.pem")
        + &file("cert", &format!("{address}.pem"))
        + &file("key", &format!("{address}.key"))
}

/// A proxy with its files of `dir`.
fn proxy(site: &Site, number: u8, dir: &str) -> Director {
    let http =
        format!("[[listener]]\ntype = \"http\"\npath = \"{dir}/http{number}\"\nmode = \"0600\"\n");
    proxy_with(site, number, tls_settings(site, number, dir) + &http)
}

fn proxy_with(site: &Site, number: u8, settings: String) -> Director {
    let address = site.address(number);
    let socket = |name: &str| site.path().join(format!("{name}{number}"));
    Director::start(
        site,
        DirectorSpec {
            kind: DirectorKind::Homing,
            placement: DirectorPlacement::Standalone,
            name: format!("director{number}"),
            address,
            backends: site.address(11).to_string(),
            expire: 900,
            sockets: Sockets {
                login: socket("login"),
                userdb: socket("userdb"),
                notify: socket("notify"),
                authreply: None,
            },
            auth_login: site.path().join("auth"),
            auth_userdb: site.path().join("auth"),
            director_settings: settings,
            seat: Some(Seat {
                proxies: vec![site.address(1), site.address(2)],
                port: 9090,
                ping_idle: 30,
                ipv6: false,
            }),
        },
    )
}

/// The rows of `homing ring status`, once all connections are synced.
fn rows(proxy: &Director) -> Vec<Value> {
    let socket = text(&proxy.base().join("director-admin"));
    let mut rows = Vec::new();
    wait_until("a ring of two", PATIENCE, || {
        let said = homing(&["ring", "status", "--json", "-a", &socket], "").ok();
        rows = serde_json::from_str(&said).expect("a list");
        let synced = |row: &&Value| {
            row["status"]
                .as_str()
                .is_some_and(|it| it.ends_with("synced"))
        };
        rows.len() == 3 && rows.iter().filter(synced).count() == 3
    });
    rows
}

#[test]
fn proxies_know_each_other_by_certificates_of_the_command() {
    let site = Site::new();
    let dir = text(&site.path().join("ring"));
    let [one, two] = [1, 2].map(|number| site.address(number).to_string());
    let made = homing(
        &["proxy", "certificates", "--days", "10", &dir, &one, &two],
        "",
    )
    .ok();
    assert_eq!(made.lines().count(), 3, "{made}");
    for name in ["ca.key", &format!("{one}.key")] {
        let data = fs::metadata(format!("{dir}/{name}")).expect("a key");
        assert_eq!(data.permissions().mode() & 0o777, 0o600, "{name}");
    }
    StubAuth::start(&site.path().join("auth"));
    let proxies = [1, 2].map(|number| proxy(&site, number, &dir));
    let rows = rows(&proxies[0]);
    let own = rows
        .iter()
        .find(|row| row["type"] == "self")
        .expect("itself");
    let ends = own["certificate_ends"].as_u64().expect("a time");
    let now = std::process::Command::new("date").arg("+%s").output();
    let now: u64 = String::from_utf8_lossy(&now.expect("date").stdout)
        .trim()
        .parse()
        .expect("seconds");
    assert!(
        ends > now + 9 * DAY && ends <= now + 10 * DAY,
        "{ends} {now}"
    );
    let metrics = std::process::Command::new("curl")
        .args(["-s", "--unix-socket", &format!("{dir}/http1")])
        .arg("http://homing/metrics")
        .output();
    let metrics = String::from_utf8(metrics.expect("curl").stdout).expect("metrics");
    let expiry = metrics.lines().find_map(|line| {
        let value = line.strip_prefix("homing_ring_certificate_expiry_seconds ")?;
        value.parse::<f64>().ok()
    });
    #[allow(clippy::cast_precision_loss, reason = "seconds since 1970")]
    let expected = ends as f64;
    assert_eq!(expiry, Some(expected), "{metrics}");
    assert_eq!(own["tls"], json!(null));
    let others = rows.iter().filter(|row| row["type"] != "self");
    assert!(others.clone().all(|row| row["tls"] == true), "{rows:?}");
    let log = fs::read_to_string(proxies[0].log()).expect("a log");
    // Ten if it was made in the same second.
    let warns = |days: u32| log.contains(&format!("{one}.pem: it expires in {days} days"));
    assert!(warns(9) || warns(10), "{log}");
}

/// The steps of docs/guides/ring.md.
#[test]
fn a_running_ring_gets_certificates() {
    let site = Site::new();
    let dir = text(&site.path().join("ring"));
    StubAuth::start(&site.path().join("auth"));
    let mut proxies = [1, 2].map(|number| proxy_with(&site, number, String::new()));
    let are_encrypted = |proxies: &[Director; 2]| {
        proxies.each_ref().map(|proxy| {
            let rows = rows(proxy);
            let mut others = rows.iter().filter(|row| row["type"] != "self");
            others.all(|row| row["tls"] == true)
        })
    };
    assert_eq!(are_encrypted(&proxies), [false, false]);
    let [one, two] = [1, 2].map(|number| site.address(number).to_string());
    homing(&["proxy", "certificates", &dir, &one, &two], "").ok();
    for (number, proxy) in (1..).zip(&proxies) {
        let old = fs::read_to_string(proxy.settings()).expect("settings");
        let new = tls_settings(&site, number, &dir) + &old;
        fs::write(proxy.settings(), new).expect("settings");
        proxy.signal(libc::SIGHUP);
        proxy.wait_log("reload: ");
    }
    assert_eq!(are_encrypted(&proxies), [false, false]);
    proxies[0].stop();
    proxies[0].run_until_ready();
    assert_eq!(are_encrypted(&proxies), [true, true]);
}

#[test]
fn one_certificate_is_renewed_at_a_time() {
    let site = Site::new();
    let dir = text(&site.path().join("ring"));
    let certificates = |words: &[&str]| {
        let words = [&["proxy", "certificates", &dir], words].concat();
        homing(&words, "")
    };
    certificates(&[]).failed(75);
    let read = || {
        ["ca", "10.1.0.2", "10.1.0.3", "fd00::4"]
            .map(|name| fs::read_to_string(format!("{dir}/{name}.pem")).expect("a certificate"))
    };
    certificates(&["10.1.0.2", "10.1.0.3", "fd00::4"]).ok();
    let first = read();
    // All last.
    certificates(&[]).ok();
    assert_eq!(read(), first);
    let renew = ["10.1.0.3", "--days", "20"];
    certificates(&renew).ok();
    let second = read();
    let same: Vec<_> = (0..4).map(|at| first[at] == second[at]).collect();
    assert_eq!(same, [true, true, false, true]);
    // It ends within 30 days.
    certificates(&[]).ok();
    assert_ne!(read()[2], second[2]);

    // As Notepad saves it.
    let key = format!("{dir}/ca.key");
    let made = fs::read_to_string(&key).expect("a key");
    fs::write(&key, format!("\u{feff}{}", made.replace('\n', "\r\n"))).expect("a key");
    certificates(&renew).ok();
    fs::write(&key, &made[..100]).expect("a key");
    let said = certificates(&renew).failed(64);
    assert!(said.contains("ca.key: a PEM block is truncated"), "{said}");
    fs::write(&key, made).expect("a key");

    certificates(&["director1"]).failed(64);
    let other = text(&site.path().join("other"));
    homing(&["proxy", "certificates", &other, "10.1.0.2"], "").ok();
    fs::copy(format!("{other}/ca.pem"), format!("{dir}/ca.pem")).expect("a copy");
    let said = certificates(&renew).failed(64);
    assert!(said.contains("is not the CA certificate of"), "{said}");
    fs::remove_file(format!("{dir}/ca.key")).expect("a key");
    let said = certificates(&renew).failed(75);
    assert!(said.contains("ca.key"), "{said}");
}
