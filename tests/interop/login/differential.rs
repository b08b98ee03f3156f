//! Odd dialogues of clients have the same outcome at Homing as at Dovecot 2.4's proxy.
//!
//! Both proxies have one real backend, whose log says who has logged in. `clients/differential/` has the dialogues, and
//! the intended differences with their reasons.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::path::PathBuf;

use homing_kit::authority::{self, Authority};
use serde_json::{Value, json};

use crate::interop::rig::mail_only as lone;
use homing_kit::e2e::config::render;
use homing_kit::e2e::{
    Client, Dovecot, PATIENCE, Relay, Site, Supervised, Version, make_mail_dir, wait_until,
};

/// Each protocol's name in Homing and in Dovecot's listeners, and its port.
const PROTOCOLS: [(&str, &str, u16); 4] = [
    ("imap", "imap", 10143),
    ("pop3", "pop3", 10110),
    ("managesieve", "sieve", 10419),
    ("submission", "submission", 10587),
];
/// Listeners that expect a PROXY header have their protocol's port plus this.
const BEHIND_BALANCER: u16 = 1000;
/// With fewer logins through both proxies, the servers are broken and agreement proves nothing.
const MIN_COMMON_LOGINS: usize = 700;

#[test]
fn odd_dialogues_end_as_at_dovecots_proxy() {
    let site = Site::new();
    let [backend_ip, dovecot_ip, homing_ip, client_ip] =
        [11, 21, 31, 41].map(|it| site.address(it));
    let mut client = Client::new();
    let users = site.path().join("users");
    let order = json!({"do": "differential.accounts", "directory": users, "backend": backend_ip});
    assert_eq!(client.ask(&order)["error"], Value::Null);
    let authority = Authority::new();
    let pair = authority.give_all(&[dovecot_ip, homing_ip]);
    let [cert, key, _] = authority::write(site.path(), &pair, &authority.pem());
    let relay = Relay::start(site.address(9));
    let backend = start_dovecot(&site, backend_ip, &relay, None);
    let _proxy = start_dovecot(&site, dovecot_ip, &relay, Some([&cert, &key]));
    let _homing = start_homing(&site, homing_ip, backend_ip, [&cert, &key]);

    let answer = client.ask(&json!({
        "do": "differential.compare",
        "dovecot": dovecot_ip,
        "homing": homing_ip,
        "client": client_ip,
        "log": backend.log(),
    }));
    let rows = answer["rows"].as_array();
    let rows = rows.unwrap_or_else(|| panic!("{answer}"));
    let faults: Vec<String> = rows.iter().filter_map(fault).collect();
    assert!(faults.is_empty(), "{}", faults.join("\n"));
    assert_eq!(answer["unused"], json!([]), "these name no dialogue");
    let names: BTreeSet<_> = rows.iter().map(|row| row["name"].as_str()).collect();
    assert_eq!(names.len(), rows.len(), "two dialogues have one name");
    let is_common = |row: &&Value| row["homing"] == row["dovecot"] && row["homing"]["login"] != "";
    let common = rows.iter().filter(is_common).count();
    assert!(common >= MIN_COMMON_LOGINS, "{common} logins");
}

/// What is wrong with the outcomes of one dialogue.
fn fault(row: &Value) -> Option<String> {
    let (dovecot, homing) = (&row["dovecot"], &row["homing"]);
    let hangs = homing["replies"].to_string().contains("hangs");
    let what = match row["intended"].as_array().expect("a list").as_slice() {
        _ if hangs => "Homing does not answer",
        [] if homing == dovecot => return None,
        [] => "the outcomes differ",
        [listed] if homing == dovecot && listed["unstable"] != true => {
            "the listed difference has disappeared"
        }
        [listed] if listed["login"] == homing["login"] => return None,
        [_] => "the difference is not the listed one",
        _ => "it is listed twice",
    };
    Some(format!("{what}: {row:#}"))
}

/// The proxy has a certificate and its key. The backend has none.
fn start_dovecot(
    site: &Site,
    address: Ipv4Addr,
    relay: &Relay,
    tls: Option<[&PathBuf; 2]>,
) -> Dovecot {
    let (name, trusted, tls) = match tls.map(|files| files.map(|it| it.display())) {
        None => ("backend", "127.0.0.0/8", "ssl = no".to_owned()),
        Some([cert, key]) => (
            "proxy",
            "",
            format!("ssl_server_cert_file = {cert}\nssl_server_key_file = {key}"),
        ),
    };
    let services = PROTOCOLS.map(|(service, listener, port)| {
        let values = [
            ("SERVICE", service.to_owned()),
            ("LISTENER", listener.to_owned()),
            ("PORT", port.to_string()),
            ("BALANCED", (port + BEHIND_BALANCER).to_string()),
        ];
        render(include_str!("differential-service.conf"), &values)
    });
    let mail = site.path().join(format!("{name}.mail"));
    make_mail_dir(&mail);
    Dovecot::start(site, name, Version::V24, |dovecot| {
        let mut values = dovecot.values();
        values.extend([
            ("ADDRESS", address.to_string()),
            ("TLS", tls),
            ("TRUSTED", trusted.to_owned()),
            ("MAIL", mail.display().to_string()),
            ("USERS", site.path().join("users").display().to_string()),
            ("RELAY_HOST", relay.address.ip().to_string()),
            ("RELAY_PORT", relay.address.port().to_string()),
            ("SERVICES", services.concat()),
        ]);
        render(include_str!("differential.conf"), &values)
    })
}

/// Returns when Homing offers the backend's mechanisms in all protocols.
fn start_homing(
    site: &Site,
    address: Ipv4Addr,
    backend: Ipv4Addr,
    tls: [&PathBuf; 2],
) -> Supervised {
    let [cert, key] = tls.map(|it| it.display());
    let mut settings = format!(
        r#"director_mail_servers = "{backend}"
ssl_server_cert_file = "{cert}"
ssl_server_key_file = "{key}"
auth_master_user_separator = "*"
haproxy_trusted_networks = "127.0.0.0/8"
login_plain_networks = "127.0.0.0/8 192.0.2.0/24 2001:db8::/32"
mail_unlimited_networks = "127.0.0.0/8 192.0.2.0/24 2001:db8::/32"
"#
    );
    for (name, _, port) in PROTOCOLS {
        settings += &format!("{name}_backend_port = {port}\n");
    }
    for (name, _, port) in PROTOCOLS {
        for (port, haproxy) in [(port, false), (port + BEHIND_BALANCER, true)] {
            settings += &format!(
                "[[listener]]\ntype = \"{name}\"\naddress = \"{address}:{port}\"\nhaproxy = {haproxy}\n"
            );
        }
    }
    let homing = lone::start(site, &settings);
    wait_until("Homing knows the backend's mechanisms", PATIENCE, || {
        let log = std::fs::read_to_string(site.path().join("homing.log")).unwrap_or_default();
        let knows = |name| {
            log.contains(&format!(
                "{name}: mechanisms in addition to PLAIN and LOGIN"
            ))
        };
        PROTOCOLS.iter().all(|(name, ..)| knows(name))
    });
    homing
}
