//! The sections for HAProxy at the end of Debian's `haproxy.cfg`, and the probes for Kubernetes.

use std::fs;
use std::net::{Ipv4Addr, TcpStream};

use homing_kit::authority::Authority;
use homing_kit::manual::{self, block};
use homing_kit::standalone::Homing;

use super::backends::{OLD, site_with};
use super::machine;
use homing_kit::e2e::process::Proc;
use homing_kit::e2e::{PATIENCE, Relay, Site, wait_until};

/// From here HAProxy connects to the proxies.
const BALANCER: &str = "10.4.0.2";
/// Here clients connect to HAProxy. On one machine it is their own address too.
const PUBLIC: Ipv4Addr = Ipv4Addr::new(10, 4, 0, 100);
const BACKEND: &str = "director_mail_servers = \"10.2.0.11\"\n";

/// Starts HAProxy, and waits for `port`. Debian's timeouts are cut from 50 s to 1 s, so that a test can outwait them.
fn start_haproxy(site: &Site, section: &str, port: u16) -> Proc {
    let file = "/etc/haproxy/haproxy.cfg";
    let debians = fs::read_to_string(file).expect("tests/setup.sh installs HAProxy");
    assert!(debians.contains("50000"), "{debians}");
    fs::write(file, debians.replace("50000", "1000") + section).expect("a file");
    fs::create_dir("/run/haproxy").expect("a directory");
    let log = site.path().join("haproxy.log");
    let mut haproxy = Proc::start("/usr/sbin/haproxy", &["-db", "-f", file], &log);
    wait_until("HAProxy listens", PATIENCE, || {
        assert!(haproxy.is_running(), "HAProxy has ended at once");
        TcpStream::connect((PUBLIC, port)).is_ok()
    });
    haproxy
}

/// A proxy behind a load balancer, with the HTTP listener of `tier.toml`. It listens only at its own address.
fn start_proxy(address: &str) -> Homing {
    let tier = manual::read("dist/tier.toml");
    let is_of_http = |paragraph: &&str| {
        paragraph.contains("\nhttp_tokens") || paragraph.contains("type = \"http\"")
    };
    let paragraphs: Vec<_> = tier.split("\n\n").filter(is_of_http).collect();
    // The guide's check has no TLS.
    let http = format!("http_tls_required = false\n{}\n", paragraphs.join("\n"))
        .replace("\nhttp_tls_", "\n#http_tls_")
        .replace("*:", &format!("{address}:"))
        .replace("allow = [", &format!("allow = [\"{BALANCER}\", "));
    let imap = block(
        "docs/guides/load-balancers.md",
        "toml",
        "haproxy_trusted_networks",
    ) + &format!("address = \"{address}:993\"\n");
    machine::install(
        "/etc/homing/tokens",
        &format!("prometheus read {}\n", "0123456789abcdef".repeat(4)),
    );
    machine::start_homing(&[BACKEND, &http, &imap])
}

/// Logs ann in through HAProxy, is silent for `seconds`, and opens her mailbox.
fn read_mail(site: &Site, seconds: u32) {
    machine::shell(&format!(
        "python3 -c 'import imaplib, time
client = imaplib.IMAP4_SSL(\"{PUBLIC}\")
client.login(\"ann\", \"{}\")
time.sleep({seconds})
assert client.select()[0] == \"OK\"'",
        site.password
    ));
}

/// The HTTP status that a probe of the manual gets at the first proxy.
fn probe(name: &str) -> String {
    let probes = block("docs/guides/containers.md", "yaml", "livenessProbe");
    let line = probes.lines().find(|line| line.starts_with(name));
    let field = |key: &str| {
        let (_, rest) = line.expect("a probe").split_once(key).expect(key);
        rest.split([',', '}']).next().expect("a value")
    };
    let url = format!("http://10.1.0.2:{}{}", field("port: "), field("path: "));
    machine::shell(&format!("curl -s -o /dev/null -w %{{http_code}} {url}"))
}

#[test]
fn haproxy_names_its_clients_keeps_idle_sessions_and_drops_a_proxy_that_has_left() {
    if !machine::enter() {
        return;
    }
    machine::add_all_addresses(BALANCER);
    let site = site_with(&["ann"]);
    let _backend = OLD.start(&site, "protocols = imap\n");
    let proxies = ["10.1.0.2", "10.1.0.3"].map(start_proxy);
    wait_until("the first proxy is ready", PATIENCE, || {
        probe("readinessProbe") == "200"
    });
    // The proxies have this port too, on the same machine.
    let section = block("docs/guides/load-balancers.md", "haproxy", "/readyz")
        .replace("bind :", &format!("bind {PUBLIC}:"));
    let _haproxy = start_haproxy(&site, &section, 993);

    read_mail(&site, 2);
    let login = format!("user=<ann>, method=PLAIN, rip={PUBLIC},");
    wait_until("each proxy has had the client", PATIENCE, || {
        read_mail(&site, 0);
        proxies.iter().all(|proxy| proxy.log().contains(&login))
    });

    machine::command(&proxies[0], "leave");
    wait_until("HAProxy drops the first proxy", PATIENCE, || {
        let log = fs::read_to_string(site.path().join("haproxy.log")).expect("its log");
        log.contains("proxy1 is DOWN, reason: Layer7 wrong status, code: 503")
    });
    read_mail(&site, 0);
    read_mail(&site, 0);
    assert_eq!(probe("readinessProbe"), "503");
    assert_eq!(probe("livenessProbe"), "200");
}

#[test]
fn a_device_with_tls_1_0_and_cbc_sends_mail_through_haproxy() {
    if !machine::enter() {
        return;
    }
    machine::add_all_addresses(BALANCER);
    let site = site_with(&["ann"]);
    let relay = Relay::start(site.address(41));
    let submission = format!(
        "protocols = submission\nhostname = backend.example.org\n\
         submission_relay_host = {}\nsubmission_relay_port = {}\n",
        relay.address.ip(),
        relay.address.port()
    );
    let _backend = OLD.start(&site, &submission);
    let homing =
        machine::start_homing(&[BACKEND, &block("docs/guides/ciphers.md", "toml", "10587")]);
    let (certificate, key) = Authority::new().give(PUBLIC.into());
    machine::install("/etc/haproxy/mail.pem", &(certificate + &key));
    let _haproxy = start_haproxy(
        &site,
        &block("docs/guides/ciphers.md", "haproxy", "10465"),
        10465,
    );

    // A scanner pauses between two pages.
    machine::shell(&format!(
        "(printf 'Subject: scan\\r\\n\\r\\n'; sleep 2; printf 'second page\\r\\n') |
         curl -sSk --tlsv1.0 --tls-max 1.0 --ciphers ECDHE-ECDSA-AES128-SHA:@SECLEVEL=0 -u ann:{} \
         --mail-from ann@example.org --mail-rcpt bob@example.org -T - smtps://{PUBLIC}:10465/scanner",
        site.password
    ));
    assert!(relay.has_read("second page"));
    homing.wait_said(&format!("rip={PUBLIC},"));
}
