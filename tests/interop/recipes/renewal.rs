//! The backends of docs/start/production.md get a new certificate, by the steps of docs/guides/backend-tls.md.

use std::fs;
use std::path::Path;

use homing_kit::e2e::{HOMING, Version};
use homing_kit::manual::{block, dovecot_block};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::homing::DISTINCT_NAMES;
use homing_kit::standalone::{Homing, wait_until};
use serde_json::Value;

use super::backends::{OLD, doveadm, site_with};
use super::machine;

const LISTENERS: &str = "[[listener]]\ntype = 'imap'\naddress = '10.1.0.2:143'\n\
                         [[listener]]\ntype = 'lmtp'\naddress = '10.1.0.2:24'\nallow = ['10.3.0.2']\n";

/// The settings of the production example that are about its backends.
fn backend_settings() -> String {
    let all = block("docs/start/production.md", "toml", "ssl_client_ca_file");
    all.split_inclusive('\n')
        .take_while(|line| !line.starts_with("[["))
        .filter(|line| line.contains("backend"))
        .collect()
}

/// Waits until both backends show one certificate at all their ports, with this many whole days left.
fn wait_for_days_left(homing: &Homing, days: u64) {
    wait_until("the certificate in the list", || {
        let rows: Vec<Value> =
            serde_json::from_str(&machine::command(homing, "proxy certificates --json"))
                .expect("JSON");
        let now = homing::os::clock::real().0;
        let is_expected = |row: &Value| {
            let left = row["expires"].as_u64().expect("a time") - now - 1;
            left / 86_400 == days && row["servers"] == serde_json::json!(["10.2.0.11", "10.2.0.12"])
        };
        rows.iter()
            .map(|row| &row["purpose"])
            .eq(["backend", "doveadm"])
            && rows.iter().all(is_expected)
    });
}

#[test]
fn logins_work_after_each_step_of_a_renewal() {
    if !machine::enter() {
        return;
    }
    machine::add_all_addresses("10.3.0.2");
    let site = site_with(&["ann"]);
    let programs = Path::new(HOMING).parent().expect("a directory").display();
    let run = |script: &str| {
        machine::shell(&format!(
            "mkdir -p /run/keys; cd /run/keys; PATH={programs}:$PATH\n{script}"
        ))
    };
    run(&block("docs/start/production.md", "bash", "openssl req").replace("-days 365", "-days 2"));
    run("cp backend.pem backend.key /etc/dovecot/");
    machine::install(
        "/etc/homing/backend.pem",
        &fs::read_to_string("/run/keys/backend.pem").expect("a file"),
    );
    machine::install("/etc/homing/doveadm-password", &site.password);
    let services = "protocols = imap lmtp\nssl = required\nservice lmtp {\n inet_listener lmtp {\n port = 24\n }\n}\n";
    let certificate = dovecot_block("docs/start/production.md", Version::V23, "backend.pem");
    let for_dsync = "service doveadm {\n inet_listener tls {\n port = 24246\n ssl = yes\n }\n}\n";
    let dovecot = OLD.start(&site, &(certificate + services + for_dsync));
    let homing = machine::start_homing(&[
        &backend_settings(),
        "login_plain_networks = '10.0.0.0/8'\ndoveadm_backend_tls_port = 24246\n",
        DISTINCT_NAMES,
        LISTENERS,
    ]);
    let step = |script: &str| {
        run(&format!(
            "export HOMING_ADMIN_SOCKET={}\n{script}",
            homing.site.path("admin").display()
        ));
        let (mut client, _) = Client::connect(([10, 1, 0, 2], 143).into());
        let answer = client.ask(&format!("a LOGIN ann {}", site.password));
        assert!(answer.contains("a OK"), "{script}: {answer}");
    };
    wait_for_days_left(&homing, 1);

    step(&block("docs/guides/backend-tls.md", "bash", "openssl req"));
    step(&block("docs/guides/backend-tls.md", "bash", "new.pem >> "));
    let at_backends = block("docs/guides/backend-tls.md", "bash", "doveadm reload");
    let (copies, reload) = at_backends.split_once("doveadm ").expect("a reload");
    run(copies);
    let before_reload = dovecot.log_text().lines().count();
    doveadm(&dovecot, reload);
    wait_for_days_left(&homing, 364);
    step("true");
    let during_reload = before_reload..dovecot.log_text().lines().count();
    step(&block("docs/guides/backend-tls.md", "bash", "new.pem > "));
    assert!(!homing.log().contains("the TLS check"), "{}", homing.log());
    // Dovecot's reload removes its auth socket for a moment, and any connection in that moment logs this.
    let is_of_reload =
        |at, line: &str| during_reload.contains(&at) && line.contains("connect(login) failed");
    let is_error = |(at, line): (_, &str)| line.contains("Error") && !is_of_reload(at, line);
    let log = dovecot.log_text();
    assert!(!log.lines().enumerate().any(is_error), "{log}");
}
