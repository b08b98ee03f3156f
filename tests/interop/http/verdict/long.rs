//! The further rows, of about a minute each.

use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::net::{Shutdown, SocketAddr, TcpListener};
use std::process::Command;
use std::thread;

use socket2::SockRef;

use super::clients::{MailClient, USERS, user_name};
use super::rig::Rig;
use super::{BROKEN_PASSDB, ON_SECOND_BACKEND, STATIC_PASSDB, replace_passdb};
use homing_kit::authority::expired;
use homing_kit::e2e::PATIENCE;
use homing_kit::e2e::clock::wait_for;

const EVERYBODY: [usize; USERS] = [0, 1, 2, 3, 4, 5, 6, 7, 8];
const AT_SECOND_PROXY: [usize; 3] = [3, 4, 5];

#[test]
fn the_certificates_of_all_backends_have_expired() {
    let mut rig = Rig::start();
    for backend in 0..3 {
        rig.issue_certificate(rig.tier.backend_ip(backend), expired);
        rig.tier.backends[backend].reload();
    }
    rig.expect("backend certificates expired", &EVERYBODY);
    for backend in 0..3 {
        rig.issue_certificate(rig.tier.backend_ip(backend), |_| {});
        rig.tier.backends[backend].reload();
    }
    rig.expect("healthy", &[]);
}

#[test]
fn a_full_disk_defers_mail() {
    let mut rig = Rig::start();
    let master = rig.tier.backends[1].master().to_string();
    let mail = rig.tier.path("mail-12");
    let at_backend = |script: &str| {
        let mut command = Command::new("nsenter");
        command.args(["--target", &master, "--mount", "--pid", "sh", "-c", script]);
        assert!(command.arg(&mail).status().unwrap().success(), "{script}");
    };
    at_backend("mount -t tmpfs -o size=8m disk \"$0\" && ! cat /dev/zero > \"$0/ballast\"");
    rig.expect("full disk", &ON_SECOND_BACKEND);
    at_backend("rm \"$0/ballast\"");
    rig.expect("healthy", &[]);
}

#[test]
fn all_backends_fail_every_login() {
    let mut rig = Rig::start();
    for backend in 0..3 {
        replace_passdb(&rig, backend, STATIC_PASSDB, BROKEN_PASSDB);
    }
    rig.expect("all backends fail logins", &EVERYBODY);
    for backend in 0..3 {
        replace_passdb(&rig, backend, BROKEN_PASSDB, STATIC_PASSDB);
    }
    rig.expect("healthy", &[]);
}

#[test]
fn another_proxy_serves_an_expired_certificate() {
    let mut rig = Rig::start();
    rig.issue_certificate(rig.tier.proxy_ip(1), expired);
    rig.tier.proxies[1].stop_and_start();
    rig.expect("proxy certificate expired", &AT_SECOND_PROXY);
    rig.issue_certificate(rig.tier.proxy_ip(1), |_| {});
    rig.expect("healthy", &[]);
}

#[test]
fn one_proxy_is_dead() {
    let mut rig = Rig::start();
    rig.tier.proxies[1].kill();
    rig.expect("dead proxy", &[]);
    rig.tier.proxies[1].start_again();
    rig.expect("healthy", &[]);
}

/// An auth server for nginx that accepts everybody, until it is dropped.
struct AuthServer(TcpListener);

impl AuthServer {
    fn start(address: SocketAddr) -> AuthServer {
        let server = AuthServer(TcpListener::bind(address).unwrap());
        let listener = server.0.try_clone().unwrap();
        thread::spawn(move || {
            for mut stream in listener.incoming().map_while(Result::ok) {
                let mut lines = BufReader::new(&stream).lines().map_while(Result::ok);
                if lines.any(|line| line.is_empty()) {
                    let _ = stream.write_all(b"HTTP/1.0 200 OK\r\nAuth-Status: OK\r\n\r\n");
                }
            }
        });
        server
    }
}

impl Drop for AuthServer {
    fn drop(&mut self) {
        let _ = SockRef::from(&self.0).shutdown(Shutdown::Both);
    }
}

#[test]
fn the_auth_server_is_dead() {
    let mut server = None;
    let mut rig = Rig::start_with(|builder| {
        let address = (builder.site().address(20), 9000).into();
        server = Some(AuthServer::start(address));
        builder
            .set("mail_auth", &format!("\"http://{address}/auth\""))
            .set("mail_auth_ignore_server", "true")
    });
    drop(server);
    rig.expect("dead auth server", &EVERYBODY);
    let _server = AuthServer::start((rig.tier.site.address(20), 9000).into());
    rig.expect("healthy", &[]);
}

#[test]
fn a_dovecot_is_at_its_process_limit() {
    const LIMIT: usize = 12;
    let mut rig = Rig::start();
    rig.reconfigure(1, &format!("service imap-login {{\n  service_count = 1\n  process_min_avail = 0\n  process_limit = {LIMIT}\n}}\n"));
    // Each session with TLS keeps a login process.
    let session = |()| {
        wait_for("a session", PATIENCE, || {
            rig.client.log_in(&user_name(1)).ok()
        })
    };
    let sessions = [(); LIMIT].map(session);
    rig.expect("full dovecot", &ON_SECOND_BACKEND);
    drop(sessions);
    rig.expect("healthy", &[]);
}

#[test]
fn a_password_attack_changes_nothing() {
    let mut rig = Rig::start();
    let mut attacker = MailClient {
        password: "guess".to_owned(),
        ..rig.client.clone()
    };
    let sources = Vec::from_iter((100..120).map(|host| rig.tier.site.address(host)));
    let mut guesses = Vec::new();
    rig.expect_throughout("password attack", &[], || {
        for _ in 0..3 {
            attacker.proxies.rotate_left(1);
            attacker.source = sources[guesses.len() % sources.len()];
            let attacker = attacker.clone();
            let user = user_name(guesses.len() % (3 * USERS));
            guesses.push(thread::spawn(move || {
                attacker.log_in(&user).unwrap_err().to_string()
            }));
        }
    });
    let responses = Vec::from_iter(guesses.into_iter().map(|guess| guess.join().unwrap()));
    let rejected = responses
        .iter()
        .filter(|response| response.contains("AUTHENTICATIONFAILED"));
    assert!(rejected.count() > USERS, "{responses:?}");
    rig.expect("healthy", &[]);
}

#[test]
fn one_user_over_quota_changes_nothing() {
    let mut rig = Rig::start();
    let message = rig
        .tier
        .path(&format!("mail-12/{}/new/large", user_name(1)));
    File::create(message).unwrap().set_len(20 << 20).unwrap();
    rig.reconfigure(1, "mail_plugins = quota\nquota_full_tempfail = yes\nplugin {\n  quota = maildir\n  quota_rule = *:storage=10M\n}\n");
    rig.expect_throughout("user over quota", &[1], || {});
    rig.reconfigure(1, "");
    rig.expect("healthy", &[]);
}

#[test]
fn a_drain_changes_nothing() {
    let mut rig = Rig::start();
    let backend = rig.tier.backend(1);
    rig.tier
        .answer(0, &["backend", "drain", &backend, "--within", "10s"]);
    rig.expect_throughout("backend drain", &[], || {});
    assert_eq!(rig.tier.json(0, &["backend", "list"])[1]["users"], 0);
    rig.tier.answer(0, &["backend", "enable", &backend]);
    rig.expect("healthy", &[]);
}
