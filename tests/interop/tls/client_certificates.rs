//! OpenSSL shows certificates at listeners that ask for one, and an auth server of nginx's kind learns of them.

use std::fs;
use std::net::SocketAddr;
use std::process::Command;

use homing_kit::authority::Authority;

use crate::interop::tls::policy::{openssl, s_client};
use crate::process::limits::large_files::leave_room;
use crate::process::login::auth_server::Server;
use crate::process::rig::services::{ALL, Service};
use crate::process::rig::stage::{Ground, http, lone, open_to_all, order};
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::homing::{PROGRAM, run};
use homing_kit::standalone::{Homing, Site, wait_until};

/// A proxy, and its listeners that ask for no certificate, that ask for one, and that require one.
fn start(
    ground: Ground,
    authority: &Authority,
    server: &Server,
) -> (Homing, [SocketAddr; 3], impl Sized + use<>) {
    let [optional, required] = [1144, 1145].map(|port| SocketAddr::new(ground.imap.ip(), port));
    let mut site = lone(ground.site);
    for (name, text) in [
        ("ca.pem", authority.pem() + &authority.crl(2, 2100)),
        (
            "ann.pem",
            authority.give_client("ann\r\nAuth-User: \u{e4}", 0xab01),
        ),
        ("revoked.pem", authority.give_client("ann", 2)),
        ("foreign.pem", Authority::new().give_client("ann", 3)),
    ] {
        fs::write(site.path(name), text).unwrap();
    }
    open_to_all(&site);
    for (address, demand) in [(optional, "optional"), (required, "required")] {
        let table = format!("[[listener]]\ntype = 'imap'\naddress = '{address}'\n");
        site = site.append(&format!("{table}client_certificate = '{demand}'\n"));
    }
    let (url, file) = (server.on_unix(&site), format!("{:?}", site.path("ca.pem")));
    let homing = site
        .set("mail_auth", &url)
        .set("ssl_server_ca_file", &file)
        .start();
    (
        homing,
        [ground.imap, optional, required],
        (ground.backends, ground.network),
    )
}

/// The headers that nginx would send, from the same functions of OpenSSL.
fn headers(site: &Site) -> String {
    let output = Command::new("openssl")
        .args([
            "x509", "-noout", "-nameopt", "RFC2253", "-subject", "-issuer", "-serial",
        ])
        .args(["-sha1", "-fingerprint", "-in"])
        .arg(site.path("ann.pem"))
        .output();
    let text = String::from_utf8(output.expect("openssl").stdout).unwrap();
    let values = Vec::from_iter(text.lines().map(|it| it.split_once('=').unwrap().1));
    let [subject, issuer, serial, fingerprint] = values[..] else {
        panic!("{text}");
    };
    let fingerprint = fingerprint.replace(':', "").to_lowercase();
    format!(
        "Auth-SSL-Verify: SUCCESS\r\nAuth-SSL-Subject: {subject}\r\nAuth-SSL-Issuer: {issuer}\r\n\
         Auth-SSL-Serial: {serial}\r\nAuth-SSL-Fingerprint: {fingerprint}\r\n"
    )
}

#[test]
fn only_a_valid_client_certificate_opens_a_listener_that_requires_one() {
    let (authority, server) = (Authority::new(), Server::default());
    let ground = Ground::new(1, |at, address| Backend::start(address, OFFER, at));
    let (homing, [plain, optional, required], _backends) = start(ground, &authority, &server);
    let logs_in = |to, options: &str| openssl(&homing.site, to, options).contains("a OK");
    let asked = || server.asked.lock().pop().unwrap_or_default();
    let expected = headers(&homing.site);
    for version in ["-tls1_2", "-tls1_3"] {
        for to in [optional, required] {
            assert!(
                logs_in(to, &format!("{version} -cert ann.pem")),
                "{}",
                homing.log()
            );
            let request = asked();
            assert!(request.contains(&expected), "{request} lacks {expected}");
            assert!(!logs_in(to, &format!("{version} -cert revoked.pem")));
            assert!(!logs_in(to, &format!("{version} -cert foreign.pem")));
        }
        assert!(logs_in(optional, version));
        assert!(asked().contains("Auth-SSL-Verify: NONE\r\n"));
        assert!(logs_in(
            plain,
            &format!("{version} -cert ann.pem -sess_out session")
        ));
        assert!(!asked().contains("Auth-SSL-Verify"));
        assert!(!logs_in(required, &format!("{version} -sess_in session")));
    }
    homing.wait_said("invalid client certificate: it is revoked");
    homing.wait_said("the client has no certificate");
    let answer = Client::connect(required).0.ask("a LOGIN ann secret");
    assert!(answer.starts_with("a NO [PRIVACYREQUIRED] "), "{answer}");
    assert_eq!(asked(), "");

    let replace = |text: String| fs::write(homing.site.path("ca.pem"), text).unwrap();
    replace(authority.pem());
    homing.wait_said("it has no CRL: set ssl_server_crl_file");
    assert!(logs_in(required, "-cert ann.pem"));
    replace(authority.pem() + &authority.crl(2, 2002));
    wait_until("the expired CRL", || !logs_in(required, "-cert ann.pem"));
    homing.wait_said("the CRL of its CA expired at 2002-01-01");
    assert_warns_of_the_crl(&homing);

    // The file of CRLs, here in DER, comes before the expired one.
    fs::write(homing.site.path("crl.pem"), authority.crl(2, 2100)).unwrap();
    let mut convert = Command::new("openssl");
    convert.args([
        "crl", "-in", "crl.pem", "-outform", "der", "-out", "crl.der",
    ]);
    assert!(
        convert
            .current_dir(homing.site.path(""))
            .status()
            .unwrap()
            .success()
    );
    let setting = format!("ssl_server_crl_file = {:?}\n", homing.site.path("crl.der"));
    fs::write(homing.site.config(), setting + &homing.site.text()).unwrap();
    homing.signal(nix::sys::signal::Signal::SIGHUP);
    wait_until("the current CRL", || logs_in(required, "-cert ann.pem"));
    assert!(!logs_in(required, "-cert revoked.pem"));
    wait_crl_expires(&homing, 4_102_444_800.0);
    wait_until("the warning ends", || {
        !order(&homing.site, &["status"]).1.contains("CRL")
    });
}

#[test]
fn reloads_of_cas_and_crls_wait_for_no_hung_backend() {
    /// One round of probes takes a minute with these.
    const HUNG: usize = 96;
    let (authority, server) = (Authority::new(), Server::default());
    let mut ground = Ground::new(HUNG, |at, address| Backend::start(address, OFFER, at));
    let backends = std::mem::take(&mut ground.backends);
    let _hung = Vec::from_iter(backends.iter().map(Backend::hold_greetings));
    let backend_ca = ground.site.path("backend-ca.pem");
    fs::write(&backend_ca, authority.pem()).unwrap();
    ground
        .site
        .change("ssl_client_ca_file", &format!("{backend_ca:?}"));
    let (homing, [_, _, required], _network) = start(ground, &authority, &server);
    let is_admitted = || {
        let options = "-starttls imap -cert ann.pem";
        s_client(&homing.site, required, options, "a LOGOUT\r\n").contains("a OK")
    };
    // The first client has waited for the short probes of the start. The long round follows.
    assert!(is_admitted());
    // The first change may come just before that round.
    for reloads in 1..=2 {
        fs::write(&backend_ca, Authority::new().pem()).unwrap();
        wait_until("the new CA for backends", || {
            homing.log().matches("for backends were reloaded").count() >= reloads
        });
    }
    let revoking = authority.pem() + &authority.crl(0xab01, 2100);
    fs::write(homing.site.path("ca.pem"), revoking).unwrap();
    homing.wait_said("for clients were reloaded");
    wait_until("the revocation", || !is_admitted());
    homing.wait_said("invalid client certificate: it is revoked");
    let probed = homing.log().matches("no password goes there").count();
    assert!(probed < HUNG, "the reloads have waited for all probes");
}

fn wait_crl_expires(homing: &Homing, at: f64) {
    wait_until("the expiry of the CRL", || {
        let metrics = http(&homing.site, "/metrics");
        let mut lines = metrics.lines();
        let value = lines.find_map(|it| it.strip_prefix("homing_mail_crl_expiry_seconds "));
        value.is_some_and(|it| it.parse() == Ok(at))
    });
}

/// The CRL in `ca.pem` has expired when 2002 began.
fn assert_warns_of_the_crl(homing: &Homing) {
    let warning = format!(
        "{}: the CRL of \"CN=authority of a test\" expired on 2002-01-01",
        homing.site.path("ca.pem").display()
    );
    homing.wait_said(&format!("WARN certificate revocation list {warning}"));
    wait_crl_expires(homing, 1_009_843_200.0);
    wait_until(&warning, || {
        order(&homing.site, &["status"]).1.contains(&warning)
    });
    let json = http(&homing.site, "/api/v1/status");
    assert!(json.contains("Partly: certificate revocation"), "{json}");
    let mut check = Command::new(PROGRAM);
    check.arg("check").arg(homing.site.config());
    let (_, out, error) = run(check);
    assert!(out.contains(&warning), "{out}{error}");
}

#[test]
fn the_other_protocols_require_a_certificate_too() {
    let (authority, server) = (Authority::new(), Server::default());
    let mut ground = Ground::new(1, |at, address| Backend::start(address, OFFER, at));
    let [front, back] = [1, 11].map(|host| ground.network.address(host));
    let mut served = Vec::new();
    for (spoken, port) in ALL.into_iter().zip(10_001..) {
        let name = spoken.name;
        Service::start(spoken, (back, port).into());
        let site = ground
            .site
            .set(&format!("{name}_backend_port"), &port.to_string());
        ground.site = site.append(&format!(
            "[[listener]]\ntype = '{name}'\naddress = '{front}:{port}'\nclient_certificate = 'required'\n"
        ));
        served.push((spoken, SocketAddr::from((front, port))));
    }
    let (homing, _, _backends) = start(ground, &authority, &server);
    let expected = headers(&homing.site);
    for (spoken, to) in served {
        let (protocol, hello) = match spoken.name {
            "submission" => ("smtp", "EHLO client.example.org\r\n"),
            "managesieve" => ("sieve", ""),
            name => (name, ""),
        };
        let (login, (command, done)) = (spoken.login("ann", "secret"), spoken.command);
        let input = format!("{hello}{login}\r\n{command}\r\n{}\r\n", spoken.quit);
        let said = |options: &str| {
            let options = format!("-starttls {protocol} {options}");
            s_client(&homing.site, to, &options, &input)
        };
        let valid = said("-cert ann.pem");
        assert!(valid.contains(done), "{valid}{}", homing.log());
        let request = server.asked.lock().pop().unwrap();
        assert!(request.contains(&expected), "{request} lacks {expected}");
        for options in ["", "-cert revoked.pem", "-cert foreign.pem"] {
            let refused = said(options);
            assert!(refused.contains("alert"), "{protocol} {options}: {refused}");
        }
        // Loopback needs no TLS at other listeners.
        let (mut plain, _) = spoken.connect(to);
        let answer = plain.say(&login);
        assert!(answer.contains("TLS"), "{protocol}: {answer}");
        assert_eq!(server.asked.lock().pop(), None);
    }
}

#[test]
fn a_large_crl_is_loaded_under_a_cap_and_one_that_is_not_loaded_is_a_risk() {
    let (authority, server) = (Authority::new(), Server::default());
    let ground = Ground::new(1, |at, address| Backend::start(address, OFFER, at));
    let (homing, [.., required], _backends) = start(ground, &authority, &server);
    let site = &homing.site;
    let logs_in = |file: &str| openssl(site, required, &format!("-cert {file}")).contains("a OK");
    let install = || fs::rename(site.path("next"), site.path("ca.pem")).unwrap();
    let wait_verdict = |status, text: &str| {
        wait_until(text, || {
            let (found, verdict) = order(site, &["status", "--check"]);
            found == status && verdict.contains(text)
        });
    };
    // 6 MB of the shortest entries, which take most memory for their size. The serial number of ann.pem is among them.
    let large = authority.pem() + &authority.crl_of((3..200_000).rev(), 2100);
    assert!(logs_in("ann.pem"));
    wait_verdict(0, "Yes");

    leave_room(&homing, 16);
    fs::File::create(site.path("next"))
        .unwrap()
        .set_len(65 << 20)
        .unwrap();
    install();
    wait_verdict(1, "longer than 67108864 bytes");
    fs::write(site.path("next"), &large).unwrap();
    install();
    wait_verdict(1, "raise LimitDATA=");
    assert!(
        logs_in("ann.pem") && !logs_in("revoked.pem"),
        "the old CRL stays"
    );

    // The unchanged file is tried again.
    leave_room(&homing, 27);
    wait_verdict(0, "Yes");
    assert!(!logs_in("ann.pem") && logs_in("revoked.pem"));
}
