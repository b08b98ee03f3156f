//! Checks over TLS and STARTTLS, with certificates that are right and wrong.

use std::fs;
use std::path::PathBuf;

use crate::interop::health::backends::{PORTS, dovecot};
use crate::interop::health::rig::{Checker, proxies};
use homing_kit::authority::{Authority, expired};
use homing_kit::e2e::dovecot::Dovecot;
use homing_kit::e2e::{PATIENCE, Site, Version, backend_address, wait_until};

pub const IMAPS: u16 = 1993;

/// An authority, and Dovecots with certificates of it.
pub struct Certified {
    authority: Authority,
    /// The authority's own certificate.
    pub ca: PathBuf,
}

impl Certified {
    pub fn new(site: &Site) -> Certified {
        let (authority, ca) = (Authority::new(), site.path().join("ca.pem"));
        fs::write(&ca, authority.pem()).unwrap();
        Certified { authority, ca }
    }

    pub fn dovecot(&self, site: &Site, number: usize, version: Version) -> Dovecot {
        self.dovecot_known_as(site, number, number, version)
    }

    /// One with further lines in its configuration.
    pub fn dovecot_with(
        &self,
        site: &Site,
        number: usize,
        version: Version,
        more: &str,
    ) -> Dovecot {
        let pair = self.authority.give(backend_address(site, number).into());
        let tls = with_certificate(site, number, version, &pair);
        dovecot(site, number, version, &(tls + more))
    }

    /// One whose certificate is that of another backend, at whose address it is reached.
    pub fn dovecot_known_as(
        &self,
        site: &Site,
        number: usize,
        known: usize,
        version: Version,
    ) -> Dovecot {
        let pair = self.authority.give(backend_address(site, known).into());
        let more = with_certificate(site, number, version, &pair);
        dovecot(site, number, version, &more)
    }
}

/// Lines that give a backend a certificate.
fn with_certificate(
    site: &Site,
    number: usize,
    version: Version,
    pair: &(String, String),
) -> String {
    let write = |what: &str, text: &str| {
        let path = site.path().join(format!("b{number}.{what}.pem"));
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
    let builder = proxies();
    let authority = Authority::new();
    let other = Authority::new();
    let address = |number| backend_address(builder.site(), number).into();
    let right = authority.give(address(0));
    let of_another_address = authority.give(address(88));
    let of_another_authority = other.give(address(2));
    let too_old = authority.give_with(address(3), expired);
    let pairs = [right, of_another_address, of_another_authority, too_old];
    let builder = builder.backends(pairs.len(), |site, number| {
        let more = with_certificate(site, number, version, &pairs[number]);
        dovecot(site, number, version, &more)
    });
    let site = builder.site();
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
    let tier = builder.append(&checks).start();
    let homing = &tier.proxies[0];
    for (number, fault) in [
        (0, ""),
        (1, "not valid for name"),
        // Both authorities have one name.
        (2, "not another of the same name"),
        (3, "expired"),
    ] {
        let ip = tier.backend_ip(number);
        homing.wait_state(ip, "anybody", "up");
        for check in ["imaps", "imap-starttls", "pop3-stls"] {
            let state = if fault.is_empty() { "up" } else { "down" };
            homing.wait_state(ip, check, state);
            let health = homing.health(ip, check);
            assert!(health.error.contains(fault), "{ip} {check}: {health:?}");
        }
    }
    wait_until("health says why it does nothing", PATIENCE, || {
        homing.log().contains("a rejection causes no failover")
    });
    assert_eq!(homing.down(), Vec::<std::net::Ipv4Addr>::new());
}
