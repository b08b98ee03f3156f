//! A right password that a real Dovecot rejects for one of its limits does not count as a wrong one.

use homing_kit::base64::base64;
use homing_kit::e2e::{LoginMode, PATIENCE, Site, Version, start_dovecot, wait_until};
use homing_kit::tier::Tier;

use crate::interop::rig::plain_client::PlainClient;

const SIEVE_PORT: u16 = 4190;

/// Dovecot 2.4 does not apply this limit to ManageSieve.
#[test]
fn the_connection_limit_of_managesieve_is_no_wrong_password() {
    let one_session = |template: &str| template.replace("connections = 1000", "connections = 1");
    let mode = LoginMode::ManyPerProcess;
    let tier = Tier::builder()
        .backends(1, |site: &Site, number| {
            start_dovecot(site, number, Version::V23, mode, one_session)
        })
        .listener("managesieve", SIEVE_PORT, "")
        .set("managesieve_backend_port", "10419")
        .set("login_plain_networks", "\"127.0.0.0/8\"")
        .start();
    let plain = base64(format!("\0ann\0{}", tier.site.password));
    let (mut sessions, mut said) = (Vec::new(), String::new());
    // Dovecot counts a session a moment after its login.
    wait_until("the limit is reached", PATIENCE, || {
        let mut client = PlainClient::connect((tier.proxy_ip(0), SIEVE_PORT));
        client.ask("", "OK");
        said = client.ask(&format!("AUTHENTICATE \"PLAIN\" \"{plain}\"\r\n"), "");
        sessions.push(client);
        said.starts_with("NO")
    });
    let expected = "NO (TRYLATER) \"Maximum number of connections";
    assert!(said.starts_with(expected), "{said}");
    let proxy = &tier.proxies[0];
    proxy.wait_said("Maximum number of connections");
    assert!(
        !proxy.log().contains("Login failed: [AUTH"),
        "fail2ban would count it"
    );
}
