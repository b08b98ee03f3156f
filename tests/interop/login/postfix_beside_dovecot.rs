//! Backends at which Dovecot has the mailboxes and no TLS, while Postfix serves submission.

use std::fs;
use std::net::TcpStream;

use homing_kit::authority::Authority;
use homing_kit::e2e::{Dovecot, LoginMode, PostfixInstance, Version, start_dovecot};
use homing_kit::manual;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::wait_until;
use homing_kit::tier::{IMAP_BACKEND_PORT, Tier};

use crate::process::rig::services::SUBMISSION;

/// At Postfix and at the proxy. It is no standard port, so its number does not tell the protocol.
const SUBMISSION_PORT: u16 = 2587;
const SASL: &str = "service auth {\n  unix_listener auth-postfix {\n    user = postfix\n  }\n}\n";

fn dovecots(count: usize) -> Tier<Dovecot> {
    Tier::builder()
        .backends(count, |site, number| {
            let with_sasl = |template: &str| template.to_owned() + SASL;
            start_dovecot(
                site,
                number,
                Version::V23,
                LoginMode::ManyPerProcess,
                with_sasl,
            )
        })
        .imap()
        .listener("submission", SUBMISSION_PORT, "")
        .set("submission_backend_port", &SUBMISSION_PORT.to_string())
        .set_path("state_path", "state")
        .without_proxies()
}

fn start_postfix(tier: &Tier<Dovecot>, backend: usize, tls_level: &str) -> PostfixInstance {
    start_postfix_with(tier, backend, tls_level, "")
}

fn start_postfix_with(
    tier: &Tier<Dovecot>,
    backend: usize,
    tls_level: &str,
    more: &str,
) -> PostfixInstance {
    let ip = tier.backend_ip(backend);
    let name = format!("postfix-{backend}-{tls_level}");
    let (certificate, key) = Authority::new().give(ip.into());
    let chain = tier.path(&format!("{name}.pem"));
    fs::write(&chain, key + &certificate).unwrap();
    let settings = format!(
        "smtpd_tls_security_level = {tls_level}\nsmtpd_tls_chain_files = {}\nsmtpd_peername_lookup = no\n\
         smtpd_sasl_auth_enable = yes\nsmtpd_sasl_type = dovecot\nsmtpd_sasl_path = {}/auth-postfix\n{more}",
        chain.display(),
        tier.backends[backend].base().display(),
    );
    PostfixInstance::start(
        &tier.site,
        &name,
        &settings,
        &[((ip, SUBMISSION_PORT).into(), "")],
    )
}

#[track_caller]
fn log_in_by_imap(tier: &Tier<Dovecot>) -> Client {
    let (mut client, _) = Client::connect(tier.imap(0));
    let response = client.ask(&format!("a LOGIN ann {}", tier.site.password));
    assert!(response.starts_with("a OK"), "{response}");
    client
}

/// Returns the response.
fn log_in_by_submission(tier: &Tier<Dovecot>) -> String {
    let (mut client, _) = Client::connect((tier.proxy_ip(0), SUBMISSION_PORT).into());
    client.say(&SUBMISSION.login("ann", &tier.site.password))
}

#[test]
fn starttls_of_postfix_is_required_of_postfix_alone() {
    let mut tier = dovecots(1);
    let postfix = start_postfix(&tier, 0, "may");
    let of_dovecot = format!("'{}:{IMAP_BACKEND_PORT}'", tier.backend_ip(0));
    let settings = tier
        .settings(0)
        .set("mail_backend_tls", "'starttls'")
        .set("mail_backends_without_tls", &of_dovecot);
    tier.proxies.push(settings.start());
    let response = log_in_by_submission(&tier);
    assert!(response.starts_with("235 "), "{response}");
    log_in_by_imap(&tier);

    drop(postfix);
    wait_until("Postfix has stopped", || {
        TcpStream::connect((tier.backend_ip(0), SUBMISSION_PORT)).is_err()
    });
    let _without_tls = start_postfix(&tier, 0, "none");
    tier.proxies[0].stop_and_start();
    let response = log_in_by_submission(&tier);
    assert!(response.starts_with('4'), "{response}");
    tier.proxies[0].wait_said("it offers no TLS and gets no password");
    log_in_by_imap(&tier);
}

#[test]
fn a_refusal_of_one_client_reaches_it_and_a_failed_xclient_is_temporary() {
    let mut tier = dovecots(1);
    let policy = "smtpd_authorized_xclient_hosts = 127.0.0.0/8\nsmtpd_delay_reject = no\n\
                  smtpd_client_restrictions = check_client_access inline:{ {192.0.2.9 = REJECT call us} }\n";
    let _ipv4_only = start_postfix_with(&tier, 0, "may", policy);
    let settings = tier
        .settings(0)
        .set("login_trusted_networks", "'127.0.0.0/8'");
    tier.proxies.push(settings.start());
    for (address, code, end) in [
        ("192.0.2.8", "235 ", "successful"),
        ("192.0.2.9", "554 5.7.1 ", "call us"),
        ("IPV6:2001:db8::5", "454 ", "unavailable."),
    ] {
        let (mut client, _) = Client::connect((tier.proxy_ip(0), SUBMISSION_PORT).into());
        client.say(&format!("XCLIENT ADDR={address}"));
        let response = client.say(&SUBMISSION.login("ann", &tier.site.password));
        assert!(
            response.starts_with(code) && response.ends_with(end),
            "{response}"
        );
    }
    tier.proxies[0].wait_said("only with inet_protocols = all");
}

/// The default check would only alert.
#[test]
fn with_a_table_for_submission_a_stopped_postfix_causes_a_failover() {
    let mut tier = dovecots(2);
    let mut postfixes = Vec::from([0, 1].map(|backend| start_postfix(&tier, backend, "may")));
    let tables = manual::block("docs/guides/health-checks.md", "toml", "submission")
        .replace("port = 143", &format!("port = {IMAP_BACKEND_PORT}"))
        .replace(
            "port = 587",
            &format!("port = {SUBMISSION_PORT}\ninterval = \"1 s\""),
        );
    tier.proxies.push(tier.settings(0).append(&tables).start());
    let mut ann = log_in_by_imap(&tier);
    let old = tier.backend_of(0, "ann").unwrap();
    drop(postfixes.remove(old));
    assert!(ann.is_cut_off());
    let response = log_in_by_submission(&tier);
    assert!(response.starts_with("235 "), "{response}");
    assert_eq!(tier.backend_of(0, "ann"), Some(1 - old));
}
