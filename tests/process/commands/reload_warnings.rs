//! A reload that is applied, although a part of it cannot work or is not in force.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use homing_kit::e2e::backend_address;
use homing_kit::imap_backend::Backend;
use homing_kit::standalone::secret_files;
use homing_kit::standalone::wait_until;
use homing_kit::tier::{IMAP_BACKEND_PORT, Proxy, Tier};
use serde_json::Value;

/// Waits until `homing status --check` at the first proxy has this exit status, and its findings have the `text` or not.
#[track_caller]
fn wait_verdict<P: Proxy>(tier: &Tier<Backend, P>, status: i32, text: &str, has_text: bool) {
    wait_until(&format!("status {status}, {text}: {has_text}"), || {
        let (found, findings, _) = tier.run(0, &["status", "--check", "--json"]);
        found == status && findings.contains(text) == has_text
    });
}

#[test]
fn a_fence_command_that_cannot_run_is_a_risk_until_it_can() {
    let tier = Tier::builder().imap_backends(2).start();
    let site = &tier.proxies[0].site;
    let program = site.path("fence");
    fs::write(&program, "#!/bin/sh\n").unwrap();
    let text = format!("health_fence_command = {program:?}\n{}", site.text());
    fs::write(site.config(), text).unwrap();

    let fault = format!("health_fence_command: {} cannot be run", program.display());
    let said = tier.expect(&["reload"], 0, "reloaded, 1 difference");
    assert!(said.contains(&format!("warning: {fault}")), "{said}");
    let warnings = tier.json(0, &["reload"])["warnings"].to_string();
    assert!(warnings.contains(&fault), "{warnings}");
    wait_verdict(&tier, 1, &fault, true);

    fs::set_permissions(&program, Permissions::from_mode(0o755)).unwrap();
    wait_verdict(&tier, 0, &fault, false);
    assert!(!tier.answer(0, &["reload"]).contains(&fault));
}

#[test]
fn a_check_without_its_password_is_unknown_and_a_risk() {
    // Without AUTH= in the greeting the check sends LOGIN, which this backend knows.
    let builder = Tier::builder().backends(2, |site, number| {
        let address = (backend_address(site, number), IMAP_BACKEND_PORT);
        Backend::start(address.into(), "IMAP4rev1", number)
    });
    let password = builder.site().path().join("check-password");
    let write_password = || secret_files::write(&password, "secret\n");
    write_password();
    let checks = format!(
        "[[health_check]]\nprotocol = 'imap'\nport = {IMAP_BACKEND_PORT}\ninterval = '1 s'\n\
         [[health_check]]\nname = 'storage'\nprotocol = 'imap'\nport = {IMAP_BACKEND_PORT}\ninterval = '1 s'\n\
         user = 'health'\npassword_file = {password:?}\n"
    );
    let tier = builder.imap().append(&checks).start();
    let wait_state = |state: &str| {
        wait_until(&format!("the check is {state}"), || {
            let rows = tier.json(0, &["backend", "health"]);
            let is_storage = |row: &&Value| row["check"] == "storage";
            let rows = rows.as_array().unwrap().iter().filter(is_storage);
            rows.filter(|row| row["state"] == state).count() == 2
        });
    };
    wait_state("up");

    fs::remove_file(&password).unwrap();
    tier.expect(
        &["reload"],
        0,
        "warning: health_check storage: password_file",
    );
    wait_state("unknown");
    let fault = "health check storage is not made";
    wait_verdict(&tier, 1, fault, true);

    write_password();
    tier.answer(0, &["reload"]);
    wait_state("up");
    wait_verdict(&tier, 0, fault, false);
}

#[test]
fn a_setting_that_needs_an_upgrade_is_noted_at_every_proxy_until_it_is_in_force() {
    const NOTE: &str = "not in force until an upgrade or a restart";
    let mut tier = Tier::builder()
        .proxies(2)
        .imap_backends(1)
        .tcp_check(IMAP_BACKEND_PORT, "")
        .start_upgradable();
    let site = &tier.proxies[1].site;
    let listener = format!(
        "[[listener]]\ntype = 'pop3'\naddress = '{}:1110'\n",
        tier.proxy_ip(1)
    );
    let reload = |text: String| {
        fs::write(site.config(), text).unwrap();
        tier.answer(1, &["reload"]);
    };
    reload(format!("{}\n{listener}", site.text()));
    wait_verdict(&tier, 0, &format!("{NOTE}: listener"), true);
    reload(site.text());
    wait_verdict(&tier, 0, NOTE, false);
    reload(format!("hostname = 'mail.example.org'\n{}", site.text()));
    tier.wait_status(&format!(
        "proxy {}: changed settings are {NOTE}: hostname. Next: homing upgrade",
        tier.proxy(1)
    ));
    tier.proxies[1].upgrade();
    wait_until("the note is gone", || {
        !tier.answer(0, &["status"]).contains(NOTE)
    });
}

#[test]
fn a_reload_names_only_the_backends_in_which_the_file_and_the_ring_differ() {
    let tier = Tier::builder().imap_backends(2).start();
    let site = &tier.proxies[0].site;
    let [kept, removed] = [0, 1].map(|backend| tier.backend(backend));
    let added = backend_address(&tier.site, 2).to_string();
    let reload = |backends: &str| {
        let text = site.text();
        let others = text
            .lines()
            .filter(|line| !line.starts_with("director_mail_servers"));
        let others = Vec::from_iter(others).join("\n");
        fs::write(site.config(), format!("backends = '{backends}'\n{others}")).unwrap();
        let said = tier.expect(&["reload"], 0, "reloaded");
        [
            format!("would add {added}"),
            format!("would remove {removed}"),
        ]
        .map(|line| said.contains(&line))
    };
    assert_eq!(reload(&format!("{kept} {added}")), [true, true]);
    tier.answer(0, &["backend", "add", &added, "--force"]);
    assert_eq!(reload(&format!("{kept} {added}")), [false, true]);
    tier.answer(0, &["backend", "remove", &removed]);
    assert_eq!(reload(&format!("{kept} {added}")), [false, false]);
    assert_eq!(reload(&format!("{kept} {added}@other")), [true, false]);
}
