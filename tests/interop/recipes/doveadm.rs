//! doveadm of both versions, before backends of both versions, by the recipes of docs/guides/doveadm.md.

use std::fs;
use std::net::{Ipv4Addr, TcpStream};

use homing_kit::authority::Authority;
use homing_kit::manual::{block, dovecot_block};
use homing_kit::tier::Tier;

use super::backends::{NEW, OLD, add_users, doveadm};
use super::machine::{self, at_first_proxy};
use crate::interop::rig::mixed_backends::{mail_dir, start_dovecot_with};
use homing_kit::e2e::{Dovecot, Version};

const ADMIN_HOST: Ipv4Addr = Ipv4Addr::new(10, 3, 0, 5);
const PROXY: Ipv4Addr = Ipv4Addr::new(10, 1, 0, 2);
const BACKENDS: [Ipv4Addr; 2] = [Ipv4Addr::new(10, 2, 0, 11), Ipv4Addr::new(10, 2, 0, 21)];
const USERS: [&str; 2] = ["ann", "bob"];
const API_KEY: &str = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";
const EX_USAGE: i32 = 64;
const EX_TEMPFAIL: i32 = 75;

type Hosts = Tier<Dovecot>;

/// Starts the proxy and the backends of the manual, at its addresses. The proxy has the manual's settings and
/// backends, and none of the builder's.
fn start_hosts() -> Hosts {
    machine::add_all_addresses(&ADMIN_HOST.to_string());
    let builder = Tier::builder();
    add_users(builder.site(), &USERS);
    machine::install("/etc/homing/doveadm-password", &builder.site().password);
    let settings = at_first_proxy(&block("docs/guides/doveadm.md", "toml", "[[listener]]"));
    builder
        .addresses(|_| PROXY, |number| BACKENDS[number])
        .backends(2, |site, number| [OLD, NEW][number].start(site, ""))
        .start_with(|_, _| {
            machine::start_homing(&["backends = \"10.2.0.11-10.2.0.14\"\n", &settings])
        })
}

/// How many backends have this file or directory in their mail directory.
fn holders(hosts: &Hosts, path: &str) -> usize {
    let backends = [OLD, NEW].into_iter();
    backends
        .filter(|backend| backend.has(&hosts.site, path))
        .count()
}

/// Runs a block of commands with the doveadm of `client`. Its purge must reach each user on exactly one backend.
fn run_with_purge(hosts: &Hosts, client: &Dovecot, commands: &str) {
    let message = hosts.site.path().join("message");
    fs::write(&message, "Subject: expunged\n\n").expect("a file");
    for backend in &hosts.backends {
        doveadm(backend, &format!("save -u ann {}", message.display()));
        doveadm(backend, &format!("save -u bob {}", message.display()));
        doveadm(backend, "expunge -A mailbox INBOX all");
    }
    let unpurged = || USERS.map(|user| holders(hosts, &format!("{user}/storage/m.1")));
    assert_eq!(unpurged(), [2, 2]);
    for line in commands.lines() {
        doveadm(client, line.strip_prefix("doveadm ").expect("a command"));
    }
    assert_eq!(unpurged(), [1, 1]);
}

/// The admin host with its HTTP API. Dovecot 2.4 sees only the site's directory, so its files are there.
fn start_admin_host(hosts: &Hosts, version: Version) -> Dovecot {
    let directory = hosts.site.path();
    let authority = Authority::new();
    let (certificate, key) = authority.give(ADMIN_HOST.into());
    fs::write(directory.join("api.pem"), certificate).expect("a file");
    fs::write(directory.join("api.key"), key).expect("a file");
    fs::write(directory.join("ca.pem"), authority.pem()).expect("a file");
    let published = dovecot_block("docs/guides/doveadm.md", version, "doveadm_port")
        + &dovecot_block("docs/guides/doveadm.md", version, "doveadm_api_key");
    let published = published
        .replace("/etc/dovecot", &directory.display().to_string())
        .replace("= SECRET", &format!("= {}", hosts.site.password))
        .replace("= KEY", &format!("= {API_KEY}"));
    Dovecot::start(&hosts.site, "admin-host", version, |dovecot| {
        format!(
            "{published}base_dir = {base}\nstate_dir = {base}/state\nlog_path = {log}\n",
            base = dovecot.base().display(),
            log = dovecot.log().display(),
        )
    })
}

fn commands_name_the_proxy(version: Version) {
    let hosts = start_hosts();
    let client = start_dovecot_with(&hosts.site, version, 31, "");
    for backend in &hosts.backends {
        doveadm(backend, "mailbox create -u ann Synced");
    }
    run_with_purge(
        &hosts,
        &client,
        &block("docs/guides/doveadm.md", "bash", "purge -S"),
    );
    let synced = mail_dir(&hosts.site, 31).join("ann/mailboxes/Synced");
    assert!(synced.exists());

    for command in ["kick", "who", "user"] {
        let (said, status) = client.doveadm(&[command, "-S", &format!("{PROXY}:24245"), "ann"]);
        assert_eq!(status, Some(EX_USAGE), "{command} takes -S: {said}");
    }
}

fn admin_host_passes_commands_on(version: Version) {
    let mut hosts = start_hosts();
    let admin_host = start_admin_host(&hosts, version);
    run_with_purge(
        &hosts,
        &admin_host,
        &block("docs/guides/doveadm.md", "bash", "purge -A"),
    );
    assert_eq!(holders(&hosts, "ann/mailboxes/Archive"), 1);
    api_passes_commands_on(&hosts);

    // It accepts any password, so nothing may ask it about one.
    assert!(!admin_host.base().join("auth-client").exists());
    for port in [110, 143, 587, 993, 995, 4190] {
        assert!(TcpStream::connect((ADMIN_HOST, port)).is_err(), "{port}");
    }

    hosts.proxies[0].kill();
    let (said, status) = admin_host.doveadm(&["purge", "-u", "ann"]);
    assert!(
        status == Some(EX_TEMPFAIL) && said.contains(&PROXY.to_string()),
        "{status:?}: {said}"
    );
}

fn api_passes_commands_on(hosts: &Hosts) {
    let request = block("docs/guides/doveadm.md", "bash", "X-Dovecot-API");
    let directory = hosts.site.path().display();
    let script = |key: &str, request: &str| format!("cd {directory}; KEY={key}; {request}");

    let refused = machine::try_shell(&script("wrong", &request));
    let said = String::from_utf8_lossy(&refused.stderr);
    assert!(said.contains("error: 401"), "{refused:?}");
    let without_tls = script(API_KEY, &request.replace("https:", "http:"));
    assert!(!machine::try_shell(&without_tls).status.success());
    assert_eq!(holders(hosts, "ann/mailboxes/Invoices"), 0);

    let answer = machine::shell(&script(API_KEY, &request));
    assert_eq!(answer, r#"[["doveadmResponse",[],"1"]]"#);
    assert_eq!(holders(hosts, "ann/mailboxes/Invoices"), 1);

    let (curl, _) = request.split_once(" -d ").expect("a body");
    let ask = |command: &str| {
        let request = format!(r#"{curl} -d '[[{command}, "1"]]'"#);
        machine::shell(&script(API_KEY, &request))
    };
    ask(r#""mailboxRename", {"user": "ann", "mailbox": "Invoices", "newName": "Paid"}"#);
    assert_eq!(holders(hosts, "ann/mailboxes/Paid"), 1);
    for (command, expected) in [
        (r#""mailboxList", {"user": "ann"}"#, "Paid"),
        (
            r#""mailboxStatus", {"user": "ann", "field": ["messages"], "mailboxMask": ["Paid"]}"#,
            r#""messages":"0""#,
        ),
        (r#""user", {"userMask": ["ann"]}"#, "/nonexistent"),
        (r#""kick", {"mask": ["ann"]}"#, "unAuthorized"),
    ] {
        let answer = ask(command);
        assert!(answer.contains(expected), "{command}: {answer}");
    }
}

#[test]
fn commands_of_doveadm_23_name_the_proxy() {
    if machine::enter() {
        commands_name_the_proxy(Version::V23);
    }
}

#[test]
fn commands_of_doveadm_24_name_the_proxy() {
    if machine::enter() {
        commands_name_the_proxy(Version::V24);
    }
}

#[test]
fn an_admin_host_with_dovecot_23_passes_commands_on() {
    if machine::enter() {
        admin_host_passes_commands_on(Version::V23);
    }
}

#[test]
fn an_admin_host_with_dovecot_24_passes_commands_on() {
    if machine::enter() {
        admin_host_passes_commands_on(Version::V24);
    }
}
