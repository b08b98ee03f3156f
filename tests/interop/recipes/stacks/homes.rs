//! mailcow and ISPConfig: two servers with Dovecot and Postfix, each of which knows only its own user.

use std::fs;

use homing_kit::authority::Pem;
use homing_kit::e2e::{Dovecot, PATIENCE, PostfixInstance, Site, wait_until};
use homing_kit::manual::block;
use homing_kit::standalone::Homing;
use rcgen::{CertifiedKey, generate_simple_self_signed};

use super::ispconfig_export;
use super::rig::{add_addresses, check_logins, start_dovecot, start_homing, wait_for_logins};
use crate::interop::clients::webmail;
use crate::interop::recipes::machine;

/// The user of each server.
const USERS: [&str; 2] = ["ann@example.org", "bob@example.net"];
const HOSTS: [u8; 2] = [11, 12];

const MASTER_LOGINS: &str = "auth_master_user_separator = *
passdb {
  driver = passwd-file
  args = /etc/masters
  master = yes
}
";

struct Servers {
    dovecots: [Dovecot; 2],
    postfix: PostfixInstance,
    site: Site,
}

impl Servers {
    /// `logins` has the name by which each of [`USERS`] logs in.
    fn start(logins: [&str; 2], dovecot_settings: &str, postfix_settings: &str) -> Servers {
        add_addresses("10.1.0.2");
        let site = Site::new();
        let names = ["mail1.example.org", "mail2.example.org"].map(str::to_owned);
        let CertifiedKey { cert, signing_key } =
            generate_simple_self_signed(names).expect("a certificate");
        machine::install("/etc/ssl/certs/ca-certificates.crt", &cert.pem());
        machine::install("/etc/server.pem", &(signing_key.pem() + &cert.pem()));
        let dovecots = [0, 1].map(|number| {
            let file = site.path().join(format!("users-{number}"));
            let entry = format!(
                "{}:{{PLAIN}}{}::::::user={}\n",
                logins[number], site.password, USERS[number]
            );
            fs::write(&file, entry).expect("a file");
            let settings = format!(
                "{dovecot_settings}ssl_cert = </etc/server.pem\nssl_key = </etc/server.pem\n\
                 passdb {{\n driver = passwd-file\n args = {}\n}}\n",
                file.display()
            );
            start_dovecot(&site, HOSTS[number], &settings)
        });
        let settings = format!(
            "{postfix_settings}smtpd_tls_chain_files = /etc/server.pem\nsmtpd_tls_security_level = encrypt\n\
             smtpd_sasl_auth_enable = yes\nsmtpd_sasl_type = dovecot\nsmtpd_peername_lookup = no\n\
             smtpd_client_restrictions = permit_sasl_authenticated, reject\n"
        );
        let options = HOSTS.map(|host| format!("-o smtpd_sasl_path=inet:10.2.0.{host}:10001"));
        let ports = [0, 1].map(|number| {
            (
                ([10, 2, 0, HOSTS[number]], 587).into(),
                options[number].as_str(),
            )
        });
        let postfix = PostfixInstance::start(&site, "postfix", &settings, &ports);
        Servers {
            dovecots,
            postfix,
            site,
        }
    }

    /// The stacks ban the addresses in these lines, so none may be the proxy's.
    fn wait_for_client_addresses(&self, protocols: &[&str]) {
        for (dovecot, user) in self.dovecots.iter().zip(USERS) {
            wait_for_logins(dovecot, user, protocols);
        }
        wait_until(
            "Postfix names both clients with a wrong password",
            PATIENCE,
            || {
                let log = self.postfix.log();
                let failures = log
                    .lines()
                    .filter(|line| line.contains("authentication failed"));
                failures.filter(|line| line.contains("[192.0.2.")).count() == USERS.len()
            },
        );
    }
}

/// Starts Homing with an address for each listener. On one machine the default would take the servers' ports.
fn start_at_one_port_each(mut settings: String) -> Homing {
    for (kind, port) in [
        ("imap", 993),
        ("pop3", 995),
        ("submission", 587),
        ("managesieve", 4190),
    ] {
        let line = format!("type = \"{kind}\"\n");
        settings = settings.replace(&line, &format!("{line}address = \"*:{port}\"\n"));
    }
    start_homing(&settings)
}

#[test]
fn each_domain_reaches_its_mailcow() {
    if !machine::enter() {
        return;
    }
    let dovecot = block("docs/stacks/mailcow.md", "dovecot-2.3", "trusted")
        + "protocols = imap pop3 sieve\ndisable_plaintext_auth = yes\nssl_options = no_ticket\n"
        + MASTER_LOGINS;
    fs::write("/etc/masters", "admin@mailcow.local:{PLAIN}other\n").expect("a file");
    let postfix = block("docs/stacks/mailcow.md", "postfix", "xclient");
    let servers = Servers::start(USERS, &dovecot, &postfix);
    machine::install(
        "/etc/homing/users",
        &block("docs/stacks/mailcow.md", "user-map", "cow1"),
    );
    let homing = start_at_one_port_each(block("docs/stacks/mailcow.md", "toml", "backends"));
    let commands = block("docs/stacks/mailcow.md", "bash", "--login");
    check_logins(&homing, &commands, &servers.site.password, 4);
    servers.wait_for_client_addresses(&["imap", "pop3", "managesieve"]);
    for (dovecot, user) in servers.dovecots.iter().zip(USERS) {
        machine::shell(&format!(
            "curl -sSk --noproxy '*' -u '{user}*admin@mailcow.local:other' imaps://10.1.0.2"
        ));
        let login = format!("Login: user=<{user}>, method=PLAIN, rip=10.1.0.2,");
        wait_until(&login, PATIENCE, || dovecot.log_text().contains(&login));
    }
}

#[test]
fn mailcow_announces_the_ports_of_the_proxy() {
    if !machine::enter() {
        return;
    }
    add_addresses("10.1.0.2");
    // Backends without a route: the listeners take all addresses of the machine.
    let settings =
        block("docs/stacks/mailcow.md", "toml", "backends").replace("10.2.0.", "192.0.2.");
    machine::install("/etc/homing/users", "@example.org cow1\n");
    let _homing = start_homing(&settings);
    let client = r#"
        $context = stream_context_create(['ssl' => ['verify_peer' => false, 'verify_peer_name' => false]]);
        foreach ($autodiscover_config as $service => $announced) {
            foreach (array_diff_key($announced, ['server' => '']) as $kind => $port) {
                $scheme = $kind == 'port' && $service != 'sieve' ? 'tls' : 'tcp';
                echo $service, ' ', fread(stream_socket_client("$scheme://10.1.0.2:$port", context: $context), 3), ',';
            }
        }"#;
    let announced = block("docs/stacks/mailcow.md", "php", "autodiscover_config");
    machine::install("/run/client.php", &(announced + client));
    assert_eq!(
        machine::shell(&format!("{}/php /run/client.php", webmail::ROOT)),
        "imap * O,imap * O,pop3 +OK,pop3 +OK,smtp 220,smtp 220,sieve \"IM,"
    );
}

#[test]
fn an_address_and_a_login_name_reach_their_ispconfig_servers() {
    if !machine::enter() {
        return;
    }
    let dovecot = block("docs/stacks/ispconfig.md", "dovecot-2.3", "trusted")
        + "protocols = imap pop3\ndisable_plaintext_auth = no\nimap_capability = +SPECIAL-USE XLIST\n";
    let postfix = block("docs/stacks/ispconfig.md", "postfix", "xclient");
    // Before the machine has the servers' addresses, which `homing check` would take for the proxy's own.
    ispconfig_export::prepare();
    ispconfig_export::run(&ispconfig_export::ROWS, None).unwrap();
    let servers = Servers::start([USERS[0], "web2-bob"], &dovecot, &postfix);
    let homing = start_at_one_port_each(block("docs/stacks/ispconfig.md", "toml", "backends"));
    let commands = block("docs/stacks/ispconfig.md", "bash", "--login");
    check_logins(&homing, &commands, &servers.site.password, 3);
    servers.wait_for_client_addresses(&["imap", "pop3"]);
}
