//! Versions, suites and groups as OpenSSL finds them, and Homing's certificate at a backend.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::process::Command;

use homing_kit::authority::Authority;
use nix::sys::signal::Signal;

use crate::process::rig::stage::{Stage, lone, open_to_all, order};
use crate::process::tls::routed_tls::demanding;
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::homing::{PROGRAM, run};
use homing_kit::standalone::{Site, wait_until};

/// What `s_client` prints, with these options in the site's directory. It logs in after STARTTLS.
pub fn openssl(site: &Site, to: SocketAddr, options: &str) -> String {
    let options = format!("-starttls imap {options}");
    s_client(site, to, &options, "a LOGIN ann secret\r\nb LOGOUT\r\n")
}

/// What `s_client` prints if it sends `input`, which must end the session.
pub fn s_client(site: &Site, to: SocketAddr, options: &str, input: &str) -> String {
    let commands = site.path("commands");
    fs::write(&commands, input).unwrap();
    let output = Command::new("timeout")
        .args(["60", "openssl", "s_client", "-ign_eof"])
        .args(["-connect", &to.to_string()])
        .args(options.split_whitespace())
        .current_dir(site.path(""))
        .stdin(File::open(&commands).unwrap())
        .output()
        .expect("openssl");
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

fn reload(stage: &mut Stage, settings: &[(&str, &str)]) {
    stage.homing.reload_with(|site| {
        for (key, value) in settings {
            site.change(key, &format!("{value:?}"));
        }
    });
}

/// Threads get the new policy a moment after the log has the reload.
fn wait_refused(stage: &Stage, options: &str, reason: &str) {
    wait_until(options, || {
        !openssl(&stage.homing.site, stage.imap, options).contains("a OK")
    });
    stage.homing.wait_said(reason);
}

fn assert_served(stage: &Stage, options: &str, expected: &str) {
    let said = openssl(&stage.homing.site, stage.imap, options);
    assert!(
        said.contains("a OK") && said.contains(expected),
        "{options}: {said}"
    );
}

#[test]
fn openssl_gets_only_what_the_policy_leaves() {
    let mut stage = Stage::with_offers(&[OFFER], lone);
    assert_served(&stage, "-tls1_2 -sess_out old", "New, TLSv1.2");
    assert_served(&stage, "-tls1_2 -sess_in old", "Reused, ");
    let lists = [
        (
            "ssl_cipher_list",
            "ALL:!kRSA:!AES128:!CHACHA20:!LOW@STRENGTH",
        ),
        ("ssl_cipher_suites", "TLS_CHACHA20_POLY1305_SHA256"),
        ("ssl_curve_list", "secp384r1:prime256v1"),
    ];
    reload(&mut stage, &lists);
    wait_refused(&stage, "-tls1_3 -groups X25519", "check ssl_curve_list");
    wait_refused(&stage, "-tls1_2 -cipher AES128", "check ssl_cipher_list");
    wait_refused(
        &stage,
        "-tls1_3 -ciphersuites TLS_AES_256_GCM_SHA384",
        "ssl_cipher_suites",
    );
    assert_served(
        &stage,
        "-tls1_2 -sess_in old",
        "New, TLSv1.2, Cipher is ECDHE-ECDSA-AES256-GCM-SHA384",
    );
    assert_served(&stage, "-tls1_3", "Cipher is TLS_CHACHA20_POLY1305_SHA256");
    assert_served(&stage, "-tls1_3 -groups X25519:P-384", "384 bits");
    assert_served(&stage, "-tls1_2 -sess_out new", "256 bits");
    assert_served(&stage, "-tls1_2 -sess_in new", "Reused, ");

    reload(&mut stage, &[("ssl_min_protocol", "TLSv1.3")]);
    wait_refused(
        &stage,
        "-tls1_2 -sess_in new",
        "which ssl_min_protocol demands",
    );
    assert_served(&stage, "", "New, TLSv1.3");

    let site = &mut stage.homing.site;
    site.change("ssl_min_protocol", "'TLSv1.2'");
    for (key, value, what) in [
        (
            "ssl_cipher_list",
            "'aRSA'",
            "no suite for an ECDSA certificate",
        ),
        ("ssl_curve_list", "'X25519MLKEM768'", "no group for TLS 1.2"),
        ("ssl_min_protocol", "'TLSv1'", "Homing has no older version"),
    ] {
        site.change(key, value);
        site.write();
        let mut command = Command::new(PROGRAM);
        command.arg("check").arg("--config").arg(site.config());
        let (status, out, error) = run(command);
        let said = out + &error;
        assert!(status != 0 && said.contains(what), "{said}");
    }
}

#[test]
fn a_reload_with_suites_that_fit_no_certificate_is_refused() {
    let mut stage = Stage::with_offers(&[OFFER], lone);
    stage.homing.site.change("ssl_cipher_list", "'aRSA'");
    stage.homing.site.change("ssl_curve_list", "'P-384'");
    stage.homing.site.write();
    stage.homing.signal(Signal::SIGHUP);
    let refusal = "reload: ssl_cipher_list: it leaves no suite for an ECDSA certificate";
    stage.homing.wait_said(refusal);
    assert_served(&stage, "-tls1_2 -groups X25519:P-256", "ECDHE-ECDSA");
    assert!(!stage.homing.log().contains("reload: done"));
    reload(&mut stage, &[("ssl_cipher_list", "aECDSA")]);
    wait_refused(&stage, "-tls1_3 -groups X25519", "check ssl_curve_list");
}

#[test]
fn backends_get_homings_certificate_and_its_policy() {
    let authority = Authority::new();
    let write = |site: &Site, authority: &Authority| {
        let (cert, key) = authority.give([127, 0, 0, 1].into());
        fs::write(site.path("own.pem"), cert + &key).unwrap();
    };
    let backend = |_, address| Backend::with_tls(address, demanding(&authority, address));
    let mut stage = Stage::with_backends(1, backend, |site| {
        write(&site, &Authority::new());
        open_to_all(&site);
        let file = format!("{:?}", site.path("own.pem"));
        lone(site).set("ssl_client_cert_file", &file).append(
            "[[health_check]]\nprotocol = 'imap'\nport = 10143\ntls = 'starttls'\ntls_verify = false\n\
             interval = '1 s'\ntimeout = '1 s'\nrise = 1\nfall = 1\nfailover = false\n",
        )
    });
    let fails_check = |stage: &Stage| {
        order(&stage.homing.site, &["backend", "health"])
            .1
            .contains("alert")
    };
    wait_until("a check with a foreign certificate", || fails_check(&stage));
    write(&stage.homing.site, &authority);
    wait_until("a check with the renewed certificate", || {
        !fails_check(&stage)
    });
    stage.homing.wait_said("for backends were reloaded");
    wait_until("a login", || {
        Client::connect(stage.imap)
            .0
            .ask("a LOGIN ann secret")
            .starts_with("a OK")
    });

    reload(
        &mut stage,
        &[("ssl_cipher_suites", "TLS_AES_256_GCM_SHA384")],
    );
    wait_until("a check without a common suite", || fails_check(&stage));
    let answer = Client::connect(stage.imap).0.ask("a LOGIN ann secret");
    assert!(answer.starts_with("a NO"), "{answer}");
    stage
        .homing
        .wait_said("if set, check ssl_min_protocol, ssl_cipher_list");
}

#[test]
fn a_tag_has_its_own_certificate_and_policy() {
    let authority = Authority::new();
    let backend = |_, address| Backend::with_tls(address, demanding(&authority, address));
    let ground = crate::process::rig::stage::Ground::new(1, backend);
    let (site, file) = (&ground.site, ground.site.path("own.pem"));
    fs::write(&file, authority.give_client("proxy", 1)).unwrap();
    fs::write(site.path("map"), "ann old\n").unwrap();
    open_to_all(site);
    let map = format!("'{}'", site.path("map").display());
    let _homing = lone(ground.site)
        .set(
            "director_mail_servers",
            &format!("'{}@old'", ground.network.address(11)),
        )
        .set("user_map", &map)
        .set("ssl_cipher_suites", "'TLS_AES_256_GCM_SHA384'")
        .append(&format!(
            "[[tag]]\nname = 'old'\nssl_cipher_suites = ''\nssl_client_cert_file = {file:?}\n"
        ))
        .start();
    let answer = Client::connect(ground.imap).0.ask("a LOGIN ann secret");
    assert!(answer.starts_with("a OK"), "{answer}");
}
