//! Commands while the configuration file has errors, and the proxy serves with what it has loaded.

use std::fs;
use std::process::Command;

use crate::process::rig::stage::{Stage, lone};
use homing::settings::{ListenAddress, admin_address, guess_admin_addresses};
use homing_kit::standalone::Site;
use homing_kit::standalone::homing::{PROGRAM, run};
use homing_kit::tier::Tier;

/// Runs a command that finds its proxy by the site's file. The proxy's socket is also the default one.
fn by_file(site: &Site, line: &str) -> (i32, String, String) {
    let mut command = Command::new(PROGRAM);
    command.args(line.split(' ')).arg("-c").arg(site.config());
    command.env("HOMING_ADMIN_SOCKET", site.path("admin"));
    run(command)
}

#[test]
fn commands_warn_once_and_hash_users_as_the_proxy_does() {
    let tier = Tier::builder()
        .proxies(1)
        .imap_backends(2)
        .set("director_username_hash", "\"x%u\"")
        .start();
    let site = &tier.proxies[0].site;
    let hashes = ["Ann", "4711"].map(|user| (user, by_file(site, &format!("map -u {user}")).1));
    let good = site.text();
    for broken in [
        good.replace("director_username_hash", "director_usrname_hash"),
        good.replace("\"x%u\"", "\"x%u"),
        good.replace("\"x%u\"", "7"),
        good.replace("[[listener]]", "[[listener]"),
        good.replace("\"admin\"\n", "\"admin\"\nmdoe = 1\n"),
        good.replace("\"admin\"", "\"admni\""),
        good.replace("\npath =", "\npaht ="),
        good.replace("/admin\"", "/admin"),
    ] {
        fs::write(site.config(), &broken).unwrap();
        for line in ["status", &format!("backend disable {}", tier.backend(1))] {
            let (status, _, errors) = by_file(site, line);
            assert_eq!(
                (status, errors.matches("warning: the configuration").count()),
                (0, 1),
                "{errors}\n{broken}"
            );
        }
        for (user, hash) in &hashes {
            let (_, shown, errors) = by_file(site, &format!("user show {user}"));
            assert!(shown.contains(&format!(" {hash}")), "{shown}{errors}");
        }
        assert_eq!(by_file(site, "map -u Ann").0, 78);
    }
    for line in ["reload", "upgrade"] {
        assert_eq!(by_file(site, line).0, 78, "{line}");
    }
    fs::write(
        site.config(),
        format!("ssl_server_cert_file = \"/nowhere\"\nuser_map = \"/nowhere\"\n{good}"),
    )
    .unwrap();
    assert_eq!(by_file(site, "user show 4711").0, 0);
}

#[test]
fn the_default_socket_is_used_only_if_it_belongs_to_the_broken_file() {
    let stage = Stage::start(lone);
    let site = &stage.homing.site;
    fs::write(site.config(), "[[listener\n").unwrap();
    let (status, _, errors) = by_file(site, "status");
    assert!(status == 78 && errors.contains("-a names"), "{errors}");
    std::os::unix::fs::symlink(site.config(), site.path("admin.config")).unwrap();
    assert_eq!(by_file(site, "status").0, 0);
}

#[test]
fn no_default_stands_in_for_a_damaged_address() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for (rest, socket) in [
        ("typo = 1", Some("/run/dovecot/director-admin")),
        ("typo 1\nbase_dir = '/two'", Some("/two/director-admin")),
        (
            "typo = 1\nlistener = [{ type = 'admin', path = '/two' }]",
            Some("/two"),
        ),
        ("bsae_dir = '/two'", None),
        ("base_dir = /two", None),
        ("base_dir = '/${UNSET}'", None),
        ("[[listner]]\ntype = 'admin'\npath = '/two'", None),
        ("[[listener]]\ntype = 'admni'\npath = '/two'", None),
        ("[[listener]]\ntype = 'admin'\npath = '/two", None),
    ] {
        fs::write(&file, format!("backends = '10.2.0.1'\n{rest}\n")).unwrap();
        assert_eq!(
            admin_address(file.path()),
            socket.map(|path| ListenAddress::Unix(path.into())),
            "{rest}"
        );
    }
}

#[test]
fn a_guessed_socket_is_used_only_if_its_proxy_runs_from_the_file() {
    let tier = Tier::builder().proxies(1).imap_backends(1).start();
    let site = &tier.proxies[0].site;
    let other = Site::new();
    for (right, wrong, refusal) in [
        ("\"admin\"", "\"admni\"", 78),
        ("\"admin\"\n", "\"admin\"\nmdoe = 1\n", 78),
        ("/admin\"", "/admn\"", 75),
    ] {
        let broken = site.text().replace(right, wrong);
        fs::write(site.config(), &broken).unwrap();
        let (status, _, errors) = by_file(site, "status");
        assert!(
            status == 0 && errors.contains("warning: the configuration"),
            "{wrong}: {errors}"
        );
        fs::write(other.config(), &broken).unwrap();
        let (status, _, errors) = by_file(&other, &format!("backend disable {}", tier.backend(0)));
        assert_eq!(status, refusal, "{wrong}: {errors}");
    }
}

/// The text with one typo: at each position a character is lost, added, replaced or swapped, in turn.
fn typos(text: &str) -> impl Iterator<Item = String> {
    let positions = (0..text.len() - 1).filter(|position| text.as_bytes()[*position] != b'\n');
    positions.map(|position| {
        let mut bytes = text.as_bytes().to_vec();
        match position % 4 {
            0 => _ = bytes.remove(position),
            1 => bytes.insert(position, b'x'),
            2 if bytes[position + 1] != b'\n' => bytes.swap(position, position + 1),
            _ => bytes[position] = b';',
        }
        String::from_utf8(bytes).unwrap()
    })
}

#[test]
fn the_admin_socket_is_guessed_after_a_typo_in_any_line() {
    let settings = "backends = \"10.2.0.11-10.2.0.30\"\nstate_path = \"/var/lib/homing/state\"\n";
    let listeners =
        "[[listener]]\ntype = \"imap\"\naddress = \"*:143\"\n\n[[listener]]\ntype = \"admin\"\n";
    let unix = |path: &str| ListenAddress::Unix(path.into());
    let tcp = |address: &str| ListenAddress::Tcp(address.parse().unwrap());
    let imap = tcp("0.0.0.0:143");
    for (rest, socket) in [
        (
            format!("{listeners}path = \"/run/two\"\nmode = \"0600\"\n"),
            unix("/run/two"),
        ),
        (
            format!("{listeners}address = \"127.0.0.1:9091\"\n"),
            tcp("127.0.0.1:9091"),
        ),
        (
            "base_dir = \"/two\"\n".to_owned(),
            unix("/two/director-admin"),
        ),
        (String::new(), unix("/run/dovecot/director-admin")),
    ] {
        for broken in typos(&format!("{settings}{rest}")) {
            let names_another_address = broken
                .lines()
                .filter_map(|line| line.strip_prefix("address = "))
                .filter_map(|value| value.trim_matches('"').parse().ok())
                .any(|address| ListenAddress::Tcp(address) != socket);
            assert_eq!(
                guess_admin_addresses(&broken, &|address| [&socket, &imap].contains(&address)),
                Vec::from_iter((!names_another_address).then(|| socket.clone())),
                "{broken}"
            );
        }
    }
}

#[test]
fn the_check_says_unknown_for_a_wrong_file_or_command_line() {
    let site = Site::new();
    fs::write(site.config(), "[[listener\n").unwrap();
    for (line, cause) in [
        ("status --check", "Unknown: the configuration file"),
        (
            "status --typo --check",
            "Unknown: unexpected argument '--typo'",
        ),
        ("status --check -a typo", "Unknown: -a typo"),
        ("--json status --check ann", "\"unknown\""),
    ] {
        let (status, output, _) = by_file(&site, line);
        assert!(
            status == 3 && output.contains(cause),
            "{line}: {status}: {output}"
        );
    }
    assert_eq!(by_file(&site, "status --typo").0, 64);
    assert_eq!(by_file(&site, "status --check --help").0, 0);
}
