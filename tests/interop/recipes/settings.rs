//! Homing starts with every block of settings in the manual, and restores the manual's dump.

use std::net::Ipv4Addr;

use homing_kit::authority::Authority;
use homing_kit::manual::{self, block, blocks};

use super::{machine, monitoring};

/// All proxies have the same file. So a block that has the first proxy's address must fail here.
const SECOND_PROXY: Ipv4Addr = Ipv4Addr::new(10, 1, 0, 3);
/// A witness has a file of its own.
const WITNESS: Ipv4Addr = Ipv4Addr::new(10, 1, 0, 9);

/// The tag of the first backend that has one.
fn first_tag(block: &str) -> &str {
    let (_, rest) = block.split_once('@').expect("a backend with a tag");
    rest.split([' ', '"']).next().unwrap_or_default()
}

/// Writes the files that the settings of a block name, each as the name of its setting suggests.
fn install_files(block: &str, address: Ipv4Addr) {
    let authority = Authority::new();
    let (certificate, key) = authority.give(address.into());
    // Of an array, the first file is enough.
    for line in block.replace(" = [", " = ").lines() {
        let Some((name, value)) = line.split_once(" = \"/") else {
            continue;
        };
        let (path, _) = value.split_once('"').expect("a closing quote");
        let path = format!("/{}", path.replace('*', "example.org"));
        let has = |word: &str| name.split('_').any(|part| part == word);
        let text = match name {
            "path" => continue,
            "http_tokens" => monitoring::tokens(),
            "username_alias_file" => "sales ann\n".to_owned(),
            "user_map" => format!("* {}\n", first_tag(block)),
            _ if has("command") => "#!/bin/sh\nexit 1\n".to_owned(),
            _ if has("password") || has("secret") => "0123456789abcdef".repeat(4),
            _ if has("cert") => certificate.clone(),
            _ if has("key") => key.clone(),
            _ if has("ca") => authority.pem(),
            _ if has("crl") => authority.crl(1, 2100),
            _ => panic!("install_files does not know what the file of {name} holds"),
        };
        machine::install(&path, &text);
        if has("command") {
            machine::shell(&format!("chmod 700 {path}"));
        }
    }
}

/// What a block leaves to other pages: the backends, the ring, and a listener.
fn missing_settings(block: &str) -> String {
    let mut missing = String::new();
    let sets = |names: [&str; 2]| {
        let top = block.lines().take_while(|line| !line.starts_with("[["));
        let mut keys = top.filter_map(|line| line.split(' ').next());
        keys.any(|key| names.contains(&key))
    };
    if !sets(["backends", "director_mail_servers"]) {
        missing += "backends = \"10.2.0.11\"\n";
    }
    let has_proxies = sets(["proxies", "director_servers"]);
    let is_in_a_ring =
        has_proxies || block.starts_with("# in a ring") || block.contains("director_ring_");
    if is_in_a_ring && !has_proxies {
        missing += "proxies = \"10.1.0.2 10.1.0.3 10.1.0.4\"\n";
    }
    if is_in_a_ring && !sets(["director_ring_secret_file", "director_ring_tls_cert"]) {
        missing += "director_ring_secret_file = \"/etc/homing/ring-secret\"\n";
    }
    if is_in_a_ring && !block.contains("type = \"ring\"") {
        missing += "[[listener]]\ntype = \"ring\"\n";
    }
    if !block.contains("[[listener]]") {
        missing += "[[listener]]\ntype = \"imap\"\n";
    }
    missing
}

fn start_with(block: &str) {
    let is_for_the_witness = block.contains(&format!("address = \"{WITNESS}:"));
    let address = if is_for_the_witness {
        WITNESS
    } else {
        SECOND_PROXY
    };
    let missing = missing_settings(block);
    install_files(&format!("{block}{missing}"), address);
    machine::shell(&format!("ip address add {address}/32 dev lo"));
    machine::start_homing(&[block, &missing]).stop();
    machine::shell(&format!(
        "ip address del {address}/32 dev lo; rm -rf /var/lib/homing"
    ));
}

#[test]
fn the_second_proxy_starts_with_every_block() {
    if !machine::enter() {
        return;
    }
    machine::shell(
        "mkdir /run/dovecot
         echo '127.0.0.1 auth.example.org' >> /etc/hosts
         # One of login_source_ips.
         ip address add 10.1.0.6/32 dev lo",
    );
    let mut started = 0;
    for page in manual::pages() {
        for (kind, block) in blocks(&manual::read(&page)) {
            // A dump is TOML too.
            if kind == "toml" && !block.starts_with("format = ") {
                println!("{page}:\n{block}");
                start_with(block);
                started += 1;
            }
        }
    }
    assert!(started > 30, "{started}");
}

#[test]
fn the_dump_is_restored_and_dumped_again() {
    if !machine::enter() {
        return;
    }
    let homing = machine::start_homing(&[
        "director_mail_servers = \"10.0.0.1 10.0.0.3\"\n",
        "[[listener]]\ntype = \"imap\"\n",
    ]);
    let dump = block("docs/reference/commands.md", "toml", "format = ");
    machine::install("/run/dump.toml", &dump);
    machine::command(&homing, "restore /run/dump.toml");
    assert_eq!(machine::command(&homing, "dump"), dump);
}
