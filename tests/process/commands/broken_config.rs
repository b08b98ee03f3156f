//! Commands while the configuration file has errors, and the proxy serves with what it has loaded.

use std::fs;
use std::process::Command;

use crate::process::rig::stage::{Stage, lone};
use homing::settings::{ListenAddress, admin_address};
use homing_kit::standalone::Site;
use homing_kit::standalone::homing::{PROGRAM, run};
use homing_kit::tier::Tier;

/// Runs a command that finds its proxy by the site's file. The proxy's socket is also the default one.
fn by_file(site: &Site, line: &str) -> (i32, String, String) {
    let mut command = Command::new(PROGRAM);
    command.args(line.split(' ')).arg("-c").arg(site.config());
    command.env("HOMING_ADMIN_SOCKET", site.path("admin"));
    run(command, &site.path(""))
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
