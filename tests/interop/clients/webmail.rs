//! Debian's Roundcube before Homing itself. All of its users come from one address, unless it names them.

use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::symlink;

use serde_json::{Value, json};

use crate::interop::rig::cases::ALL_23;
use crate::interop::rig::mail_only as lone;
use homing_kit::e2e::process::Proc;
use homing_kit::e2e::{
    BACKENDS, Client, DirectorTierSpec, LoginMode, PATIENCE, Relay, Site, User, Version,
    backend_address, backend_ports, start_backends, start_dovecot, wait_until,
};
use homing_kit::manual::block;
use homing_kit::tier::IMAP_BACKEND_PORT;

/// Where `tests/setup.sh` unpacks the webmail software.
pub const ROOT: &str = "/var/cache/homing/webmail";
const LOGINS: usize = 10;

/// PHP's own web server with Roundcube, which reads mail at `imap` and sends it at `smtp`. It has the plugin of the
/// production example.
pub fn start_roundcube(
    site: &Site,
    address: SocketAddr,
    imap: SocketAddr,
    smtp: SocketAddr,
) -> Proc {
    let here = site.path().join("roundcube");
    fs::create_dir(&here).expect("a directory");
    let directory = here.display().to_string();
    let pages = format!("{ROOT}/usr/share/roundcube");
    let plugins = here.join("plugins");
    fs::create_dir_all(plugins.join("client_address")).expect("a directory");
    let plugin = block("docs/start/production.md", "php", "preauth_ident");
    fs::write(plugins.join("client_address/client_address.php"), plugin).expect("a file");
    for name in ["filesystem_attachments", "jqueryui"] {
        symlink(format!("{pages}/plugins/{name}"), plugins.join(name)).expect("a link");
    }
    let of_manual = block("docs/start/production.md", "php", "imap_host");
    let settings = format!(
        "<?php
$config = ['plugins' => []];
{of_manual}
$config = [
  'db_dsnw' => 'sqlite:///{directory}/users.sqlite?mode=0600',
  'imap_host' => 'tls://{imap}',
  'imap_conn_options' => ['ssl' => ['verify_peer' => false, 'verify_peer_name' => false]],
  'smtp_host' => 'tls://{smtp}',
  'smtp_conn_options' => ['ssl' => ['verify_peer' => false, 'verify_peer_name' => false]],
  'des_key' => 'twenty-four-bytes-or-so!',
  'log_dir' => '{}',
  'temp_dir' => '{directory}',
] + $config;
",
        site.path().display()
    );
    fs::write(here.join("config.inc.php"), settings).expect("its settings");
    let first = here.join("first.php");
    let place = format!(
        "<?php define('INSTALL_PATH', '{pages}/'); define('RCUBE_PLUGINS_DIR', '{directory}/plugins/');\n"
    );
    fs::write(&first, place).expect("a file");
    let words = [
        &format!("RCUBE_CONFIG_PATH={directory}"),
        &format!("ROUNDCUBE_CONFIG_DIR={ROOT}/etc/roundcube"),
        &format!("{ROOT}/php"),
        "-d",
        &format!("auto_prepend_file={}", first.display()),
        "-S",
        &address.to_string(),
        "-t",
        &pages,
    ];
    let log = site.path().join("php.log");
    let mut php = Proc::start("env", &words, &log);
    wait_until("PHP listens", PATIENCE, || {
        assert!(
            php.is_running(),
            "PHP has ended at once: tests/setup.sh installs it"
        );
        TcpStream::connect(address).is_ok()
    });
    php
}

#[test]
fn a_webmail_reads_mail_through_the_proxy() {
    let site = Site::new();
    let relay = Relay::start(site.address(9));
    let spec = DirectorTierSpec::new(ALL_23, vec![User::proxied("ann")]);
    let _backends = start_backends(&site, &spec, relay.address);
    let ports = backend_ports(&spec);
    let imap = SocketAddr::from((site.address(31), 1143));
    // Ann's one session is that of her telephone, whose address is the webmail's here.
    let settings = format!(
        "director_mail_servers = \"{}-{}\"\nimap_backend_port = {}\nmail_max_userip_connections = 1\n\
         mail_unlimited_networks = \"127.0.0.1\"\n[[listener]]\ntype = \"imap\"\naddress = \"{imap}\"\n",
        backend_address(&site, 0),
        backend_address(&site, BACKENDS.len() - 1),
        ports.imap
    );
    let _homing = lone::start(&site, &settings);
    let address = SocketAddr::from((site.address(61), 8000));
    let _roundcube = start_roundcube(&site, address, imap, relay.address);
    let mut client = Client::new();
    let mut ask = |order: Value| {
        let answer = client.ask(&order);
        assert_eq!(answer["ok"], true, "{}: {answer}", order["do"]);
        answer
    };
    for (number, backend) in BACKENDS.iter().enumerate() {
        ask(json!({
            "do": "lmtp.deliver", "host": backend_address(&site, number), "port": ports.lmtp, "to": ["ann"],
            "token": format!("Tea & cake at {backend}"),
        }));
    }
    ask(json!({
        "do": "imap.open", "session": "telephone", "host": imap.ip(), "port": imap.port(),
        "user": "ann", "password": site.password,
    }));
    let home = ask(json!({"do": "imap.whereami", "session": "telephone"}))["backend"].clone();
    let expected = format!("Tea & cake at {}", home.as_str().expect("a name"));
    for _ in 0..LOGINS {
        let seen = ask(json!({
            "do": "webmail.visit", "address": format!("http://{address}"),
            "user": "ann", "password": site.password,
        }));
        let subjects = seen["subjects"].as_array().expect("subjects");
        assert!(subjects.contains(&json!(expected)), "{seen}");
    }
}

#[test]
fn the_manuals_plugin_names_the_browser_to_the_backend() {
    let site = Site::new();
    let relay = Relay::start(site.address(9));
    let backend = start_dovecot(
        &site,
        0,
        Version::V24,
        LoginMode::OnePerProcess,
        str::to_owned,
    );
    let imap = SocketAddr::from((site.address(31), 1143));
    let settings = format!(
        "backends = \"{}\"\nimap_backend_port = {IMAP_BACKEND_PORT}\nlogin_trusted_networks = \"127.0.0.1\"\n\
         [[listener]]\ntype = \"imap\"\naddress = \"{imap}\"\n",
        backend_address(&site, 0),
    );
    let _homing = lone::start(&site, &settings);
    let address = SocketAddr::from((site.address(61), 8000));
    let _roundcube = start_roundcube(&site, address, imap, relay.address);
    let browser = site.address(77);
    let seen = Client::new().ask(&json!({
        "do": "webmail.visit", "address": format!("http://{address}"), "source": browser,
        "user": "ann", "password": site.password,
    }));
    assert_eq!(seen["ok"], true, "{seen}");
    wait_until("the backend logs the browser's address", PATIENCE, || {
        backend.log_text().contains(&format!("rip={browser},"))
    });
}
