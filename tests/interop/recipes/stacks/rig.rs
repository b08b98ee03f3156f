//! The Dovecot of a stack, Homing with a page's settings, and the page's last commands.

use std::thread;

use homing_kit::authority::Authority;
use homing_kit::e2e::config::render;
use homing_kit::e2e::{Dovecot, HOMING, PATIENCE, Site, Version, make_mail_dir, wait_until};
use homing_kit::standalone::Homing;

use crate::interop::recipes::machine;
use crate::interop::rig::mixed_backends::mail_dir;

/// Gives the machine the manual's addresses. The servers see the proxy's connections come from `source`.
pub fn add_addresses(source: &str) {
    machine::add_all_addresses(source);
    machine::shell(&format!(
        "ip route add local 10.2.0.0/24 dev lo src {source}"
    ));
}

/// Starts a Dovecot 2.3 at 10.2.0.`host`.
pub fn start_dovecot(site: &Site, host: u8, settings: &str) -> Dovecot {
    let mail = mail_dir(site, host);
    make_mail_dir(&mail);
    Dovecot::start(site, &format!("dovecot-{host}"), Version::V23, |dovecot| {
        let mut values = dovecot.values();
        values.push(("ADDRESS", format!("10.2.0.{host}")));
        values.push(("MAIL", mail.display().to_string()));
        render(include_str!("dovecot.conf"), &values) + settings
    })
}

/// Installs the certificate that the pages' settings name.
pub fn install_certificate() {
    let (certificate, key) = Authority::new().give([10, 1, 0, 2].into());
    machine::install("/etc/homing/cert.pem", &certificate);
    machine::install("/etc/homing/key.pem", &key);
}

/// Starts Homing with a page's settings, and the certificate that they name.
pub fn start_homing(settings: &str) -> Homing {
    install_certificate();
    machine::start_homing(&[&machine::at_first_proxy(settings)])
}

/// Runs each `homing check --login` of `commands`. All `listeners` must accept `password`, and reject a wrong one.
pub fn check_logins(homing: &Homing, commands: &str, password: &str, listeners: usize) {
    machine::install("/run/password", password);
    let config = homing.site.config();
    // Side by side, since each waits for the delays of its wrong passwords.
    thread::scope(|scope| {
        for command in commands.lines() {
            let command = command.replacen("homing", HOMING, 1);
            let command = format!(
                "{command} --password-file /run/password -c {} 2>&1",
                config.display()
            );
            scope.spawn(move || {
                let said = machine::shell(&command);
                for result in [" logs in at ", "a wrong password is rejected"] {
                    assert_eq!(said.matches(result).count(), listeners, "{said}");
                }
            });
        }
    });
}

/// Waits until `dovecot` has logged a login of `user` by each of `protocols`, with the client's address.
pub fn wait_for_logins(dovecot: &Dovecot, user: &str, protocols: &[&str]) {
    for protocol in protocols {
        let login =
            format!("{protocol}-login: Info: Login: user=<{user}>, method=PLAIN, rip=192.0.2.");
        wait_until(&login, PATIENCE, || dovecot.log_text().contains(&login));
    }
}
