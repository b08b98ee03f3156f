//! Where logins at a backend need TLS, a migration has it too, or the operator allows clear text.

use std::fs;

use homing_kit::authority::Authority;
use homing_kit::manual::{block, dovecot_block};

use super::rig::{Mailboxes, NEW, OLD};
use homing_kit::e2e::{Site, Version};

const USER: &str = "ann@example.org";

/// The manual's listener, with a certificate for the backend's address.
fn tls_listener(authority: &Authority, site: &Site, host: u8, version: Version) -> String {
    let directory = site.path().join(format!("tls-{host}"));
    fs::create_dir(&directory).expect("a directory");
    let (certificate, key) = authority.give(site.address(host).into());
    for (name, text) in [
        ("backend.crt", certificate),
        ("backend.key", key),
        ("ca.pem", authority.pem()),
    ] {
        fs::write(directory.join(name), text).expect("a file");
    }
    dovecot_block("docs/migrate/dovecot-2.4.md", version, "doveadm-tls")
        .replace("/etc/dovecot", &directory.display().to_string())
}

/// Gives the first proxy these settings by a reload.
fn reload(tier: &mut Mailboxes, settings: &[(&str, &str)]) {
    for (key, value) in settings {
        tier.proxies[0].site.change(key, value);
    }
    tier.proxies[0].site.write();
    tier.expect("reload", 0, "");
}

/// A run is refused because of this backend, names both remedies, and copies nothing.
#[track_caller]
fn assert_refused(tier: &Mailboxes, demanding: u8) {
    let cause = format!(
        "nobody was migrated: logins at backend {} need TLS",
        tier.site.address(demanding)
    );
    let said = tier.expect(&format!("user migrate {USER} --to new"), 75, &cause);
    assert!(
        said.contains("doveadm_backend_tls_port") && said.contains("--allow-clear-text"),
        "{said}"
    );
    assert!(NEW.iter().all(|host| tier.on_disk(*host, USER).is_empty()));
}

#[test]
fn a_run_without_tls_is_refused_where_logins_need_it_and_both_remedies_work() {
    let authority = Authority::new();
    let users = [USER, "ben@example.org"].map(str::to_owned);
    let mut tier = Mailboxes::start_with(&users, &|site, host, version| {
        tls_listener(&authority, site, host, version)
    });
    tier.require_records();

    let only_new = r#"[{ name = "new", mail_backend_tls = "starttls" }]"#;
    reload(
        &mut tier,
        &[("mail_backend_tls", "\"none\""), ("tag", only_new)],
    );
    assert_refused(&tier, NEW[0]);

    let ca = tier.proxies[0].site.path("ca.pem");
    fs::write(&ca, authority.pem()).expect("a file");
    reload(
        &mut tier,
        &[
            ("mail_backend_tls", "\"starttls\""),
            ("ssl_client_ca_file", &format!("{ca:?}")),
        ],
    );
    assert_refused(&tier, OLD);
    tier.expect(
        "user migrate ben@example.org --to new --allow-clear-text",
        0,
        "migrated",
    );

    let recipe = block(
        "docs/migrate/dovecot-2.4.md",
        "toml",
        "doveadm_backend_tls_port",
    );
    let setting = recipe.lines().last().expect("a line");
    reload(
        &mut tier,
        &[setting.split_once(" = ").expect("one setting")],
    );
    tier.expect(
        &format!("user migrate {USER} --to new --json"),
        0,
        "\"messages\": 6",
    );

    // Nobody listens at the usual port now, so Homing and dsync can only use the one that begins with TLS.
    tier.proxies[0].kill();
    tier.proxies[0].site.change("doveadm_backend_port", "1");
    tier.proxies[0].site.write();
    tier.proxies[0].start_again();
    tier.wait_for_ring();
    tier.expect("user migrate --all-of new --to old", 0, "2 migrated");
}
