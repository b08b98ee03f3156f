//! `homing config init` before backends on other machines. The packages' test installs its files at real hosts.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};

use homing_kit::e2e::Version;
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::manual::{block, dovecot_block, read};
use homing_kit::standalone::homing::{PROGRAM, run};

use super::remote_backends::{from_ca, self_signed};
use crate::interop::chaos::network::{Network, address};

fn imap(host: usize) -> SocketAddr {
    SocketAddr::new(address(host).parse().unwrap(), 143)
}

/// Runs the command in a folder, without a terminal.
fn init(folder: &Path, words: &str) -> (i32, String) {
    let mut command = Command::new(PROGRAM);
    command.args(["config", "init"]).args(words.split(' '));
    command.current_dir(folder).stdin(Stdio::null());
    let (status, output, errors) = run(command);
    (status, output + &errors)
}

#[test]
fn only_self_signed_keys_are_trusted_and_each_other_backend_is_named_with_its_remedy() {
    let network = Network::start(5);
    let backends = [
        network.on(1, || Backend::with_tls(imap(1), self_signed().0)),
        network.on(2, || Backend::with_tls(imap(2), from_ca().0)),
        network.on(3, || Backend::start(imap(3), OFFER, 3)),
    ];
    network.enter(0);
    let _own = Backend::start(imap(0), OFFER, 0);
    let folder = tempfile::tempdir().unwrap();
    let text = |name: &str| fs::read_to_string(folder.path().join(name)).expect(name);
    let words = "site --backends 10.77.0.2-10.77.0.5 --proxies 10.1.0.2-10.1.0.4 --mta 10.3.0.2";
    let (status, said) = init(folder.path(), words);
    let expected = [
        "10.77.0.3: the certificate comes from the unknown CA",
        "10.77.0.4:143: there is no TLS",
        "10.77.0.5: no response",
        "Names without a domain are refused",
    ];
    assert!(
        status == 75 && expected.iter().all(|it| said.contains(it)),
        "{said}"
    );
    let pins = text("site/proxy/homing.pins");
    let pins = Vec::from_iter(pins.lines().skip(1));
    assert!(
        pins.len() == 1 && pins[0].starts_with("10.77.0.2 ") && said.contains(pins[0]),
        "{said}"
    );
    assert!(!text("site/proxy/homing.toml").contains("without_tls"));
    assert!(
        !backends
            .iter()
            .any(|it| it.has_read("LOGIN") || it.has_read("AUTHENTICATE"))
    );
    assert!(
        block("docs/guides/delivery.md", "postfix", "virtual_transport")
            .ends_with(&text("site/postfix.cf"))
    );

    let written = text("site/backend/dovecot-2.3.conf");
    let by_hand = block("docs/guides/nfs.md", "dovecot-2.3", "mmap_disable");
    let is_of_site =
        |line: &&str| line.starts_with("login_trusted") || line.starts_with("doveadm_password");
    for line in by_hand.lines().filter(|line| !is_of_site(line)) {
        assert!(written.lines().any(|it| it == line), "{line}");
    }

    for (version, name) in [(Version::V23, "2.3"), (Version::V24, "2.4")] {
        let limits = dovecot_block("docs/guides/backends.md", version, "process_min_avail");
        assert!(text(&format!("site/backend/dovecot-{name}.conf")).contains(&limits));
    }

    let secret = text("site/proxy/ring-secret");
    let (status, said) = init(folder.path(), words);
    assert!(
        status == 78 && said.contains("is not overwritten"),
        "{said}"
    );
    assert_eq!(text("site/proxy/ring-secret"), secret);

    for (words, expected, text) in [
        ("other --backends 10.77.0.5", 75, "nothing is written"),
        ("other --backends 10.77.0.5-10.77.0.2", 64, "invalid range"),
        (
            "other --backends 10.77.0.2 --proxies 10.77.0.2",
            64,
            "a proxy and a backend",
        ),
        (
            "--backends 10.77.0.1 -c other/homing.toml",
            64,
            "a proxy and a backend",
        ),
        ("other", 64, "the backends are needed"),
    ] {
        let (status, said) = init(folder.path(), words);
        assert!(
            status == expected && said.contains(text),
            "{words}: {status}: {said}"
        );
        assert!(!folder.path().join("other").exists(), "{words}");
    }
}

#[test]
fn in_place_it_replaces_only_the_unchanged_example() {
    let network = Network::start(2);
    let _backend = network.on(1, || Backend::with_tls(imap(1), self_signed().0));
    network.enter(0);
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name);
    let words = "--backends 10.77.0.2 --no-domain --config homing.toml";
    let edited = read("dist/homing.toml") + "# mine\n";
    fs::write(path("homing.toml"), &edited).unwrap();
    assert_eq!(init(folder.path(), words).0, 78);
    assert_eq!(fs::read_to_string(path("homing.toml")).unwrap(), edited);
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);

    fs::write(path("homing.toml"), read("dist/homing.toml")).unwrap();
    let (status, said) = init(folder.path(), words);
    assert_eq!(status, 0, "{said}");
    let settings = homing::settings::load(&path("homing.toml"))
        .unwrap()
        .settings;
    assert_eq!(settings.director_username_hash, "%Ln");
    assert_eq!(settings.http_tokens, Some(path("tokens")));
    let backend = fs::read_to_string(path("backend/dovecot-2.4.conf")).unwrap();
    assert!(
        backend.contains(&format!("login_trusted_networks = {}\n", address(0))),
        "{backend}"
    );
    let mode = |name| fs::metadata(path(name)).unwrap().permissions().mode() & 0o777;
    assert_eq!(
        ["tokens", "doveadm-password", "backend"].map(mode),
        [0o640, 0o640, 0o700]
    );
}
