//! Prometheus scrapes an HTTP listener. Settings, tokens and `prometheus.yml` are those of docs/operate/monitoring.md.

use std::net::Ipv4Addr;
use std::thread;
use std::time::Duration;

use homing_kit::authority::Authority;
use homing_kit::manual::{self, block};

use super::machine;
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
