//! What clients see in TLS, from files that only root may read.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use homing_kit::authority::Pem;

use crate::process::rig::stage::{Stage, lone, lone_site};
use homing_kit::networks::Network;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::homing::{PROGRAM, run};
use homing_kit::standalone::{Site, wait_until};

/// Signs a certificate as certbot leaves it; its DER.
pub fn make(live: &Path, name: &str) -> Vec<u8> {
    let made = rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
    let dir = live.join(name);
    fs::create_dir_all(&dir).unwrap();
    fs::write(dir.join("fullchain.pem"), made.cert.pem()).unwrap();
    let key = dir.join("privkey.pem");
    fs::write(&key, made.signing_key.pem()).unwrap();
    fs::set_permissions(key, Permissions::from_mode(0o600)).unwrap();
    fs::set_permissions(live, Permissions::from_mode(0o700)).unwrap();
    made.cert.der().to_vec()
}

pub fn with_certificates(site: Site, live: &Path) -> Site {
    let at = |name: &str| format!("{:?}", live.join("*").join(name));
    site.set("ssl_server_cert_file", &at("fullchain.pem"))
        .set("ssl_server_key_file", &at("privkey.pem"))
}

#[test]
fn the_sites_wildcard_hides_a_customers_file_and_both_commands_say_so() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name);
    let wildcard = make(folder.path(), "*.example.org");
    fs::rename(path("*.example.org"), path("site")).unwrap();
    make(folder.path(), "imap.example.org");
    let files = |file| format!("{:?}", ["site", "*"].map(|name| path(name).join(file)));
    let stage = Stage::start(|site| {
        lone(site)
            .set("ssl_server_cert_file", &files("fullchain.pem"))
            .set("ssl_server_key_file", &files("privkey.pem"))
    });
    assert!(
        Client::connect(stage.imap)
            .0
            .start_tls("imap.example.org")
            .1
            == wildcard
    );

    let mut check = Command::new(PROGRAM);
    check.args(["check", "-c"]).arg(stage.homing.site.config());
    let list = stage.homing.site.admin_command(&["proxy", "certificates"]);
    let hidden = format!("hidden by {}", path("site/fullchain.pem").display());
    for (_, out, error) in [check, list].map(run) {
        let said = out + &error;
        assert_eq!(said.matches(&hidden).count(), 1, "{said}");
    }
}

#[test]
fn each_server_has_its_certificate_and_a_new_one_needs_no_signal() {
    let live = tempfile::tempdir().unwrap();
    let org = make(live.path(), "imap.example.org");
    let net = make(live.path(), "imap.example.net");
    let stage = Stage::start(|site| with_certificates(lone(site), live.path()));
    let seen = |name: &str| Client::connect(stage.imap).0.start_tls(name).1;
    assert!(seen("imap.example.org") == org);
    // The first day of 4096.
    let end = "homing_mail_certificate_expiry_seconds";
    assert_eq!(stage.metrics(end), [format!("{end} 67090118400.0")]);
    assert!(seen("imap.example.net") == net);
    assert!(seen("other.example") == net, "the first in the alphabet");
    let new = make(live.path(), "imap.example.org");
    wait_until("the new certificate", || seen("imap.example.org") == new);
    let (mut reader, _) = Client::connect(stage.imap).0.start_tls("imap.example.org");
    let answer = reader.ask("b LOGIN ann secret");
    assert!(answer.starts_with("b OK"), "{answer}");
}

#[test]
fn a_certificate_without_its_key_is_named() {
    let live = tempfile::tempdir().unwrap();
    make(live.path(), "imap.example.org");
    make(live.path(), "pop.example.org");
    let (org, pop) = (
        "imap.example.org/privkey.pem",
        "pop.example.org/privkey.pem",
    );
    fs::copy(live.path().join(org), live.path().join(pop)).unwrap();
    let network = Network::claim();
    let site = with_certificates(lone_site(&network), live.path());
    let check = |site: &Site| {
        site.write();
        let mut command = Command::new(PROGRAM);
        command.arg("check").arg("--config").arg(site.config());
        run(command)
    };
    let (status, _, said) = check(&site);
    let fault = "pop.example.org/privkey.pem: it is not the key of ";
    assert!(status == 78 && said.contains(fault), "{status}: {said}");
    fs::remove_dir_all(live.path().join("pop.example.org")).unwrap();
    let (status, out, said) = check(&site);
    assert!(
        status == 0 && out.contains(": valid, "),
        "{status}: {out}{said}"
    );
}

#[test]
fn a_reader_that_is_too_old_is_named_with_its_version() {
    let stage = Stage::start(|site| site);
    let (mut reader, _) = Client::connect(stage.imap);
    reader.ask("a STARTTLS");
    // A hello of TLS 1.0 with one cipher.
    let mut hello = vec![22, 3, 1, 0, 45, 1, 0, 0, 41, 3, 1];
    hello.extend([7; 32]);
    hello.extend([0, 0, 2, 0, 0x2f, 1, 0]);
    reader.send_raw(&hello);
    let line = "the client offers TLS 1.0 (tls_handshake_not_finished): user=<>";
    stage.homing.wait_said(line);
}

#[cfg(feature = "interop")]
mod interop {
    use std::net::TcpStream;

    use super::*;
    use crate::process::rig::stage::{Ground, open_to_all};
    use homing_kit::imap_backend::{Backend, OFFER};

    #[test]
    fn a_listener_says_how_tls_begins_if_its_port_does_not() {
        let ground = Ground::new(1, |at, address| Backend::start(address, OFFER, at));
        let own = ground.network.address(1);
        let listener = |port: u16, ssl: bool| {
            format!("[[listener]]\ntype = \"imap\"\naddress = \"{own}:{port}\"\nssl = {ssl}\n")
        };
        let site = ground
            .site
            .append(&(listener(1993, true) + &listener(993, false)));
        let _homing = site.start();
        let connect = |port: u16| TcpStream::connect((own, port)).unwrap();
        let (mut reader, greeting) = Client::over_tls(connect(1993), "mail.example");
        assert!(greeting.starts_with("* OK"), "{greeting}");
        assert!(reader.ask("a LOGIN ann secret").starts_with("a OK"));
        let (_, greeting) = Client::over(connect(993));
        assert!(greeting.contains("STARTTLS"), "{greeting}");
    }
    use homing_kit::standalone::Homing;

    #[test]
    fn root_serves_no_mail_reader() {
        assert!(nix::unistd::geteuid().is_root(), "run this test as root");
        let network = Network::claim();
        let site = lone_site(&network);
        open_to_all(&site);
        site.write();
        let mut command = site.command();
        command.env("STATE_DIRECTORY", site.path("kept"));
        let homing = Homing::start(site, command);
        let status = fs::read_to_string(format!("/proc/{}/status", homing.pid())).unwrap();
        let uids = status
            .lines()
            .find(|line| line.starts_with("Uid:"))
            .unwrap();
        assert!(!uids.contains("\t0"), "{uids}");
    }
}
