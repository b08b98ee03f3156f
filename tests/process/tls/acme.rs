//! The patterns and the recipe of docs/guides/acme.md.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use homing_kit::authority::{Authority, Pem};
use homing_kit::manual;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::homing::{PROGRAM, run};

use crate::process::rig::stage::{Stage, lone};

fn write(path: &Path, text: &str) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
}

/// Writes a new pair below `folder`, and returns the certificate's DER.
fn issue(folder: &Path, name: &str, cert: &str, key: &str) -> Vec<u8> {
    let made = rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
    write(&folder.join(cert), &made.cert.pem());
    write(&folder.join(key), &made.signing_key.pem());
    made.cert.der().to_vec()
}

/// As [`issue`], with links in `live` to files that have `prefix` and `suffix` around their names.
fn issue_linked(live: &Path, name: &str, prefix: &str, suffix: &str) -> Vec<u8> {
    fs::create_dir_all(live).unwrap();
    let [cert, key] = ["fullchain", "privkey"].map(|file| {
        let target = format!("{prefix}{file}{suffix}.pem");
        let link = live.join(format!("{file}.pem"));
        let _ = fs::remove_file(&link);
        symlink(&target, link).unwrap();
        target
    });
    issue(live, name, &cert, &key)
}

fn certbot(folder: &Path, name: &str, version: &str) -> Vec<u8> {
    write(&folder.join("live/README"), "");
    let archive = format!("../../archive/{name}/");
    issue_linked(&folder.join("live").join(name), name, &archive, version)
}

/// Leaves a certificate in `folder` as this ACME client does.
fn issue_as(client: &str, folder: &Path, name: &str) -> Vec<u8> {
    let beside_key = |stem: &str| {
        write(&folder.join(format!("{stem}.json")), "{}");
        issue(folder, name, &format!("{stem}.crt"), &format!("{stem}.key"))
    };
    let is_wildcard = name.starts_with('*');
    match client {
        "certbot" => certbot(folder, name, "1"),
        "dehydrated" => issue_linked(&folder.join("certs").join(name), name, "", "-1798765009"),
        "lego" => {
            let stem = format!("certificates/{}", name.replace('*', "_"));
            write(
                &folder.join(format!("{stem}.issuer.crt")),
                &Authority::new().pem(),
            );
            beside_key(&stem)
        }
        "acme.sh" => {
            for other in [
                "account.conf",
                "ca/ca.example/directory/account.key",
                "failed.example_ecc/failed.example.key",
            ] {
                write(&folder.join(other), "");
            }
            let ending = if is_wildcard { "_ecc" } else { "" };
            let own = folder.join(format!("{name}{ending}"));
            issue(&own, name, "fullchain.cer", &format!("{name}.key"))
        }
        "caddy" => {
            let issuer = if is_wildcard { "one-ca" } else { "other-ca" };
            let file = name.replace('*', "wildcard_");
            beside_key(&format!("certificates/{issuer}/{file}/{file}"))
        }
        _ => panic!("the layout of {client} is not known"),
    }
}

fn served(stage: &Stage, name: &str) -> Vec<u8> {
    Client::connect(stage.imap).0.start_tls(name).1
}

#[test]
fn the_patterns_of_the_manual_fit_each_acme_client() {
    let root = tempfile::tempdir().unwrap();
    let page = manual::read("docs/guides/acme.md");
    let mut certs = Vec::new();
    let mut keys = Vec::new();
    let mut expected = Vec::new();
    for row in page.lines().filter(|line| line.contains("| `/")) {
        let cells = Vec::from_iter(row.split('|').map(|cell| cell.trim_matches([' ', '`'])));
        let client = cells[1].split(' ').next().unwrap().to_lowercase();
        let folder = root.path().join(&client);
        certs.push(folder.join(cells[3]));
        keys.push(folder.join(cells[4]));
        for name in [format!("{client}.example"), format!("*.{client}.example")] {
            expected.push((name.replace('*', "imap"), issue_as(&client, &folder, &name)));
        }
    }
    assert_eq!(certs.len(), 5);
    let stage = Stage::start(|site| {
        lone(site)
            .set("ssl_server_cert_file", &format!("{certs:?}"))
            .set("ssl_server_key_file", &format!("{keys:?}"))
    });
    for (name, certificate) in expected {
        assert!(served(&stage, &name) == certificate, "{name}");
    }
    let site = &stage.homing.site;
    let mut check = Command::new(PROGRAM);
    check.arg("check").arg("--config").arg(site.config());
    let (status, out, said) = run(check);
    assert_eq!(status, 0, "{out}{said}");
}

#[cfg(feature = "interop")]
#[test]
fn one_issuing_host_supplies_three_proxies() {
    use std::os::unix::fs::MetadataExt;

    use homing_kit::standalone::wait_until;

    let root = tempfile::tempdir().unwrap();
    let at = |path: &str| root.path().join(path);
    let issuer = at("etc/letsencrypt");
    // Each proxy is a folder. A missing one is down.
    write(&at("ssh"), r#"cd "${0%/*}/$1" && shift && exec "$@""#);
    let script = manual::block("docs/guides/acme.md", "bash", "rsync").replace("/etc/", "etc/");
    let push = || {
        let mut shell = Command::new("sh");
        shell.args(["-c", &script]).current_dir(root.path());
        shell.env("RSYNC_RSH", format!("sh {}", at("ssh").display()));
        shell.status().unwrap().success()
    };
    let proxies = ["10.1.0.2", "10.1.0.3", "10.1.0.4"].map(at);
    let boot = |proxy: &Path| fs::create_dir_all(proxy.join("etc/homing")).unwrap();
    let key_at = |proxy: &Path| proxy.join("etc/homing/certs/mail.example.org/privkey.pem");

    let first = certbot(&issuer, "mail.example.org", "1");
    let leaving = certbot(&issuer, "b.example", "1");
    // rsync would miss a renewal within the same second.
    for file in fs::read_dir(issuer.join("archive/mail.example.org")).unwrap() {
        let file = fs::File::open(file.unwrap().path()).unwrap();
        file.set_modified(std::time::UNIX_EPOCH).unwrap();
    }
    boot(&proxies[1]);
    boot(&proxies[2]);
    assert!(!push(), "the first proxy is down");
    assert!(key_at(&proxies[2]).exists());
    boot(&proxies[0]);
    assert!(push());

    let settings = manual::block("docs/guides/acme.md", "toml", "/etc/homing");
    let stages = proxies.each_ref().map(|proxy| {
        let settings = settings.replace("/etc/", &format!("{}/etc/", proxy.display()));
        let lines = settings.lines().filter_map(|line| line.split_once(" = "));
        Stage::start(|site| lines.fold(lone(site), |site, (key, value)| site.set(key, value)))
    });
    for stage in &stages {
        assert!(
            served(stage, "mail.example.org") == first && served(stage, "b.example") == leaving
        );
    }

    let renewed = certbot(&issuer, "mail.example.org", "2");
    let added = certbot(&issuer, "c.example", "1");
    fs::remove_dir_all(issuer.join("live/b.example")).unwrap();
    assert!(push());
    for stage in &stages {
        wait_until("the renewal", || {
            served(stage, "mail.example.org") == renewed
        });
        wait_until("the new one", || served(stage, "c.example") == added);
        wait_until("the deletion", || served(stage, "b.example") != leaving);
    }

    fs::remove_dir_all(issuer.join("live")).unwrap();
    fs::create_dir(issuer.join("live")).unwrap();
    assert!(!push(), "an empty folder is not copied");
    for proxy in &proxies {
        assert_eq!(fs::metadata(key_at(proxy)).unwrap().mode() & 0o777, 0o600);
    }
}
