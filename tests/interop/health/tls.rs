//! Checks over TLS and STARTTLS, with certificates that are right and wrong.

use std::fs;
use std::path::PathBuf;

use crate::interop::health::backends::{PORTS, dovecot};
use crate::interop::health::checks::spec;
use crate::interop::health::homing::Homing;
use homing_kit::authority::{Authority, expired};
use homing_kit::e2e::dovecot::Dovecot;
use homing_kit::e2e::{Site, Version};

pub const IMAPS: u16 = 1993;

/// An authority, and Dovecots with certificates of it.
pub struct Certified<'a> {
    pub site: &'a Site,
    authority: Authority,
}

impl<'a> Certified<'a> {
    pub fn new(site: &'a Site) -> Certified<'a> {
        let certified = Certified {
            site,
            authority: Authority::new(),
        };
        fs::write(certified.ca(), certified.authority.pem()).unwrap();
        certified
    }

    /// Where the authority's own certificate is.
    pub fn ca(&self) -> PathBuf {
        self.site.path().join("ca.pem")
    }

    pub fn dovecot(&self, host: u8, version: Version) -> Dovecot {
        self.dovecot_known_as(host, host, version)
    }

    /// One whose certificate is that of another address, by which it is reached.
    pub fn dovecot_known_as(&self, host: u8, known: u8, version: Version) -> Dovecot {
        let pair = self.authority.give(self.site.address(known).into());
        let more = with_certificate(self.site, host, version, &pair);
        dovecot(self.site, host, version, &more)
    }
}

/// Lines that give a backend a certificate.
fn with_certificate(site: &Site, host: u8, version: Version, pair: &(String, String)) -> String {
    let write = |what: &str, text: &str| {
        let path = site.path().join(format!("b{host}.{what}.pem"));
        fs::write(&path, text).unwrap();
        path.display().to_string()
    };
    let (cert, key) = (write("cert", &pair.0), write("key", &pair.1));
    let pair = match version {
        Version::V23 => format!("ssl_cert = <{cert}\nssl_key = <{key}\n"),
        Version::V24 => format!("ssl_server_cert_file = {cert}\nssl_server_key_file = {key}\n"),
    };
    format!(
        "\nssl = yes\n{pair}service imap-login {{\n  inet_listener imaps {{\n    port = {IMAPS}\n    \
         ssl = yes\n  }}\n}}\n"
    )
}

#[test]
fn certificates_of_2_3_are_verified_unless_the_settings_say_otherwise() {
    certificates_are_verified(Version::V23);
}

#[test]
fn certificates_of_2_4_are_verified_unless_the_settings_say_otherwise() {
    certificates_are_verified(Version::V24);
}

fn certificates_are_verified(version: Version) {
    let site = Site::new();
    let authority = Authority::new();
    let other = Authority::new();
    let address = |host| site.address(host).into();
    let right = authority.give(address(11));
    let of_another_address = authority.give(address(99));
    let of_another_authority = other.give(address(13));
    let too_old = authority.give_with(address(14), expired);
    let pairs = [
        (11, right),
        (12, of_another_address),
        (13, of_another_authority),
        (14, too_old),
    ];
    let backends: Vec<_> = pairs
        .iter()
        .map(|(host, pair)| {
            let more = with_certificate(&site, *host, version, pair);
            dovecot(&site, *host, version, &more)
        })
        .collect();
    let ca = site.path().join("ca.pem");
    fs::write(&ca, authority.pem()).unwrap();
    let password = site.path().join("password");
    fs::write(&password, &site.password).unwrap();
    let rest =
        format!("interval = \"5 s\"\nfall = 1\nuser = \"probe\"\npassword_file = {password:?}\n");
    let verified = format!("tls_ca = {ca:?}\n{rest}");
    let checks = [
        (
            "imaps",
            format!("protocol = \"imap\"\nport = {IMAPS}\ntls = \"yes\"\n{verified}"),
        ),
        (
            "imap-starttls",
            format!(
                "protocol = \"imap\"\nport = {}\ntls = \"starttls\"\n{verified}",
                PORTS.imap
            ),
        ),
        (
            "pop3-stls",
            format!(
                "protocol = \"pop3\"\nport = {}\ntls = \"starttls\"\n{verified}",
                PORTS.pop3
            ),
        ),
        (
            "anybody",
            format!(
                "protocol = \"imap\"\nport = {IMAPS}\ntls = \"yes\"\ntls_verify = false\n{rest}"
            ),
        ),
    ]
    .map(|(name, text)| format!("[[health_check]]\nname = \"{name}\"\n{text}"))
    .concat();
    let homing = Homing::start(&spec(&site, &[11, 12, 13, 14], checks));
    for (host, fault) in [
        (11, ""),
        (12, "not valid for name"),
        // Both authorities have one name.
        (13, "not another of the same name"),
        (14, "expired"),
    ] {
        let ip = site.address(host);
        homing.wait_state(ip, "anybody", "up");
        for check in ["imaps", "imap-starttls", "pop3-stls"] {
            let state = if fault.is_empty() { "up" } else { "down" };
            homing.wait_state(ip, check, state);
            let health = homing.health(ip, check);
            assert!(health.error.contains(fault), "{host} {check}: {health:?}");
        }
    }
    // Three of four have failed together, and two must serve: what they share may be at fault.
    homing_kit::e2e::wait_until(
        "health says why it does nothing",
        homing_kit::e2e::PATIENCE,
        || {
            homing
                .log_text()
                .contains("none is taken down for check imaps")
        },
    );
    assert_eq!(homing.down(), Vec::<std::net::Ipv4Addr>::new());
    drop(backends);
}
