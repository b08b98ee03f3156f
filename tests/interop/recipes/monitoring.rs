//! The recipes of docs/operate/monitoring.md: Prometheus scrapes an HTTP listener, and curl probes from outside.

use std::net::{Ipv4Addr, TcpStream};
use std::thread;
use std::time::Duration;

use homing_kit::authority::Authority;
use homing_kit::manual::{self, block};

use super::backends::{NEW, OLD, site_with};
use super::machine;
use crate::interop::rig::mixed_backends::mail_dir;
use crate::process::rig::services::SUBMISSION;
use crate::process::rig::stage::order;
use homing_kit::e2e::process::Proc;
use homing_kit::e2e::{PATIENCE, Site, wait_until};

const TOKEN: &str = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

/// The page's file of tokens. It abbreviates them, and Prometheus gets [`TOKEN`].
pub fn tokens() -> String {
    block("docs/operate/monitoring.md", "tokens", "prometheus")
        .replace("6f1c…", TOKEN)
        .replace("9f86d0818…", &"9f86d081".repeat(8))
}

/// What Prometheus' API answers; nothing while it starts.
fn ask_prometheus(path: &str) -> String {
    let output = machine::try_shell(&format!("curl -s 'http://127.0.0.1:9090/api/v1/{path}'"));
    String::from_utf8(output.stdout).expect("text")
}

#[test]
fn prometheus_scrapes_all_proxies_and_loads_the_alerts() {
    if !machine::enter() {
        return;
    }
    machine::add_all_addresses("10.1.0.100");
    let site = Site::new();
    let authority = Authority::new();
    // One process plays all three proxies.
    let proxies = [2, 3, 4].map(|host| Ipv4Addr::new(10, 1, 0, host));
    let (certificate, key) = authority.give_all(&proxies);
    machine::install("/etc/homing/http.pem", &certificate);
    machine::install("/etc/homing/http.key", &key);
    machine::install("/etc/homing/tokens", &tokens());
    let _homing = machine::start_homing(&[
        "director_mail_servers = \"10.2.0.11\"\n",
        "[[listener]]\ntype = \"imap\"\naddress = \"10.1.0.2:143\"\n",
        &block("docs/operate/monitoring.md", "toml", "http_tokens"),
    ]);

    let alerts = manual::read("dist/prometheus/homing-alerts.yml");
    let settings = "global: {scrape_interval: 2s}\n".to_owned()
        + &block("docs/operate/monitoring.md", "yaml", "job_name");
    machine::install("/etc/prometheus/homing-alerts.yml", &alerts);
    machine::install("/etc/prometheus/homing-ca.pem", &authority.pem());
    machine::install("/etc/prometheus/homing-token", TOKEN);
    machine::install("/etc/prometheus/prometheus.yml", &settings);
    let storage = format!("--storage.tsdb.path={}/metrics", site.path().display());
    let arguments = ["--config.file=/etc/prometheus/prometheus.yml", &storage];
    let log = site.path().join("prometheus.log");
    let mut prometheus = Proc::start("prometheus", &arguments, &log);

    wait_until("Prometheus has scraped three proxies", PATIENCE, || {
        assert!(prometheus.is_running(), "Prometheus has ended");
        thread::sleep(Duration::from_millis(300));
        ask_prometheus("query?query=sum(up)").contains(",\"3\"]")
    });
    assert!(ask_prometheus("label/__name__/values").contains("\"homing_"));
    assert!(ask_prometheus("rules").contains("HomingDeliveriesFail"));
}

#[test]
fn the_probe_and_the_status_see_what_follows_an_accepted_login() {
    const USERS: [&str; 4] = [
        "probe@example.org",
        "ann@example.org",
        "bob@example.org",
        "cy@example.org",
    ];
    const BACKENDS: [&str; 2] = ["10.2.0.11", "10.2.0.21"];
    if !machine::enter() {
        return;
    }
    machine::add_all_addresses("10.1.0.100");
    let site = site_with(&USERS);
    let dead_relay = "protocols = imap submission\nssl = no\nlogin_trusted_networks = 10.0.0.0/8\n\
                      submission_relay_host = 127.0.0.1\nsubmission_relay_port = 1\n";
    let _backends = [OLD, NEW].map(|backend| backend.start(&site, dead_relay));
    let account = format!(
        "machine mail.example.org login {} password {}\n",
        USERS[0], site.password
    );
    machine::install("/etc/mail-probe.netrc", &account);
    machine::shell(
        "echo 10.1.0.2 mail.example.org >> /etc/hosts
         openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=mail.example.org \
             -days 90 -keyout /etc/mail.key -out /etc/mail.pem",
    );
    let homing = machine::start_homing(&[
        &format!("backends = {BACKENDS:?}\nlogin_plain_networks = \"10.1.0.100\"\n"),
        "ssl_server_cert_file = \"/etc/mail.pem\"\nssl_server_key_file = \"/etc/mail.key\"\n",
        "[[listener]]\ntype = \"imap\"\naddress = \"10.1.0.2:993\"\n",
        "[[listener]]\ntype = \"submission\"\naddress = \"10.1.0.2:587\"\n",
        "[[listener]]\ntype = \"quota-status\"\naddress = \"10.1.0.2:12340\"\nallow = [\"10.3.0.1\"]\n",
    ]);
    for (user, backend) in USERS.iter().zip(BACKENDS.iter().cycle()) {
        machine::command(&homing, &format!("user move {user} {backend}"));
    }
    let status_says = |text: &str, exit_status| {
        wait_until(text, PATIENCE, || {
            order(&homing.site, &["status"]).1.contains(text)
        });
        let (status, line) = order(&homing.site, &["status", "--check"]);
        assert_eq!(status, exit_status, "{line}");
    };

    let probe = block("docs/operate/monitoring.md", "bash", "EXAMINE");
    let trusting_probe = format!("CURL_CA_BUNDLE=/etc/mail.pem {probe}");
    machine::shell(&trusting_probe);
    assert!(!machine::try_shell(&probe).status.success());
    let _mta = TcpStream::connect("10.1.0.2:12340").unwrap();
    status_says("client 10.1.0.100 has rejected the certificate", 0);
    status_says("client 10.1.0.100 is not in allow", 0);

    for user in USERS {
        let (mut client, _) = SUBMISSION.connect(([10, 1, 0, 2], 587).into());
        client.say("HELO client.example.org");
        let response = client.say(&SUBMISSION.login(user, &site.password));
        assert!(response.starts_with("235 "), "{response}");
        let response = client.line();
        assert!(response.starts_with("421 "), "{response}");
    }
    status_says("at backends 10.2.0.11, 10.2.0.21 (submission); 4 users", 2);

    machine::shell(&format!("chmod 0 {}/*", mail_dir(&site, 11).display()));
    assert!(!machine::try_shell(&trusting_probe).status.success());
}
