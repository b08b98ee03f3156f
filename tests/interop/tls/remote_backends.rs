//! Backends on another machine need TLS, and a certificate that is trusted.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::{Command, Stdio};
use std::sync::Arc;

use homing_kit::authority::Pem;
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::manual::block;
use homing_kit::name_server::{NameServer, Zone};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::homing::{PROGRAM, end_with_us, run, wait_end};
use homing_kit::standalone::{Homing, SOON, Site, wait_until};
use rcgen::{
    BasicConstraints, Certificate, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair,
};
use rustls::ServerConfig;
use rustls::pki_types::PrivatePkcs8KeyDer;

use crate::interop::chaos::network::{Network, address};
use crate::interop::recipes::machine;
use crate::process::rig::stage::{lone, open_to_all, order, without_root};

const IMAP: &str = "127.0.0.1:1143";
const PORT: u16 = 10_143;

fn server(certificate: &Certificate, key: &KeyPair) -> Arc<ServerConfig> {
    let key = PrivatePkcs8KeyDer::from(key.serialize_der());
    let config = ServerConfig::builder_with_provider(homing::tls::key_exchange::all_groups())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certificate.der().clone()], key.into());
    Arc::new(config.unwrap())
}

/// A server with an expired self-signed certificate for a name that nobody expects, and that certificate in PEM.
pub(super) fn self_signed() -> (Arc<ServerConfig>, String) {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(["backend.example.org".to_owned()]).unwrap();
    homing_kit::authority::expired(&mut params);
    let made = params.self_signed(&key).unwrap();
    (server(&made, &key), made.pem())
}

/// A server with a certificate for imap.example.org, and its CA in PEM.
pub(super) fn from_ca() -> (Arc<ServerConfig>, String) {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params
        .distinguished_name
        .push(DnType::CommonName, "Mail CA");
    let ca = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
    let key = KeyPair::generate().unwrap();
    let params = CertificateParams::new(["imap.example.org".to_owned()]).unwrap();
    (
        server(&params.signed_by(&key, &ca).unwrap(), &key),
        ca.pem(),
    )
}

/// Starts a backend at a host.
fn backend(network: &Network, host: usize, tls: Option<Arc<ServerConfig>>) -> Backend {
    let place = SocketAddr::new(address(host).parse().unwrap(), PORT);
    network.on(host, || match tls {
        Some(tls) => Backend::with_tls(place, tls),
        None => Backend::start(place, OFFER, host),
    })
}

/// The settings of a proxy at host 0, which the calling thread enters.
fn site(network: &Network, backends: &str) -> Site {
    network.enter(0);
    let site = without_root(lone(Site::new()))
        .set("cores", "1")
        .set("log_level", "'info'")
        .set("director_mail_servers", &format!("{backends:?}"))
        .set("imap_backend_port", &PORT.to_string())
        .listen("imap", IMAP.parse().unwrap(), "");
    open_to_all(&site);
    site
}

/// Runs a command that reads the site's file, and needs no proxy.
fn offline(site: &Site, words: &str) -> (i32, String) {
    site.write();
    let mut command = Command::new(PROGRAM);
    command
        .args(words.split(' '))
        .arg("--config")
        .arg(site.config());
    command.stdin(Stdio::null());
    let (status, out, error) = run(command);
    (status, out + &error)
}

#[track_caller]
fn assert_ends((status, said): (i32, String), expected: i32, parts: &[&str]) {
    assert!(
        status == expected && parts.iter().all(|part| said.contains(part)),
        "{status}: {said}"
    );
}

fn logs_in() -> bool {
    let (mut client, _) = Client::connect(IMAP.parse().unwrap());
    client.ask("a LOGIN ann secret").starts_with("a OK")
}

fn has_password(backend: &Backend) -> bool {
    backend.has_read("LOGIN") || backend.has_read("AUTHENTICATE")
}

/// The fingerprint of a certificate, by the manual's command.
fn fingerprint(site: &Site, pem: &str) -> String {
    let file = site.path("shown.pem");
    fs::write(&file, pem).unwrap();
    let script = block("docs/guides/backend-tls.md", "bash", "sha256sum");
    let script = script.replace("/etc/dovecot/private/dovecot.pem", file.to_str().unwrap());
    let mut shell = Command::new("sh");
    shell.args(["-c", &script]);
    format!("sha256:{}", &run(shell).1[..64])
}

fn with_storage_check(site: Site) -> Site {
    let file = site.path("health-password");
    fs::write(&file, "secret\n").unwrap();
    std::os::unix::fs::chown(
        &file,
        Some(homing_kit::standalone::homing::serving_user()),
        None,
    )
    .unwrap();
    fs::set_permissions(&file, std::os::unix::fs::PermissionsExt::from_mode(0o600)).unwrap();
    site.append(&format!(
        "[[health_check]]\nprotocol = 'imap'\nport = {PORT}\ninterval = '1 s'\nuser = 'health'\npassword_file = {file:?}\n"
    ))
}

#[test]
fn a_backend_without_tls_gets_no_password_until_its_port_is_listed() {
    let network = Network::start(2);
    let plain = backend(&network, 1, None);
    let site = with_storage_check(site(&network, "10.77.0.2"));
    let mut homing = site
        .set("mail_backends_without_tls", "'10.77.0.0/24:24'")
        .set("ssl_client_require_valid_cert", "false")
        .start();
    assert!(!logs_in());
    wait_until("the result of the check", || {
        order(&homing.site, &["backend", "health"])
            .1
            .contains("offers no TLS")
    });
    assert!(!has_password(&plain));

    let listed = format!("'10.77.0.0/24:{PORT}'");
    homing.reload_with(|site| site.change("mail_backends_without_tls", &listed));
    wait_until("the login of the check", || has_password(&plain));
    assert!(logs_in());
}

#[test]
fn a_self_signed_backend_gets_passwords_only_with_its_own_pin() {
    let network = Network::start(3);
    let (tls, pem) = self_signed();
    let first = backend(&network, 1, Some(Arc::clone(&tls)));
    let _twin = backend(&network, 2, Some(tls));
    let homing = with_storage_check(site(&network, "10.77.0.2")).start();
    let site = &homing.site;
    assert!(!logs_in());
    wait_until("the result of the check", || {
        order(site, &["backend", "health"])
            .1
            .contains("invalid peer certificate")
    });
    let pin = fingerprint(site, &pem);
    assert_ends(
        offline(site, "backend trust"),
        64,
        &[&pin, "not trusted", "--yes"],
    );
    assert!(!has_password(&first) && !site.config().with_extension("pins").exists());

    assert_ends(offline(site, "backend trust --yes"), 0, &["1 key pinned"]);
    wait_until("the login of the check", || has_password(&first));
    wait_until("a login", logs_in);

    // The pin holds only for its backend.
    let add = || order(site, &["backend", "add", "10.77.0.3"]);
    assert_ends(add(), 75, &["not added", "homing backend trust"]);
    assert_ends(
        offline(site, "backend trust 10.77.0.3 --yes"),
        0,
        &["1 key pinned"],
    );
    assert_ends(add(), 0, &[]);
}

#[test]
fn another_key_at_the_address_of_a_pinned_backend_needs_its_fingerprint() {
    let network = Network::start(3);
    let (tls, pem) = self_signed();
    let (stranger, _other) = (backend(&network, 1, Some(tls)), backend(&network, 2, None));
    let site =
        site(&network, "10.77.0.2 10.77.0.3").set("mail_backends_without_tls", "'10.77.0.3'");
    let (pin, former) = (
        fingerprint(&site, &pem),
        fingerprint(&site, &self_signed().1),
    );
    fs::write(
        site.config().with_extension("pins"),
        format!("10.77.0.2 {former}\n"),
    )
    .unwrap();
    let homing = site.start();
    let site = &homing.site;
    assert_ends(order(site, &["user", "move", "ann", "10.77.0.2"]), 0, &[]);
    assert!(!logs_in() && !has_password(&stranger));
    assert_ends(
        offline(site, "backend trust --yes"),
        75,
        &["NOT THE PINNED KEY"],
    );
    let by_fingerprint = |pin: &str| offline(site, &format!("backend trust --fingerprint {pin}"));
    assert_ends(by_fingerprint(&former), 68, &["nothing is pinned"]);

    assert_ends(order(site, &["backend", "disable", "10.77.0.2"]), 0, &[]);
    let enable = || order(site, &["backend", "enable", "10.77.0.2"]);
    assert_ends(enable(), 75, &["not enabled", "homing backend trust"]);
    assert_ends(by_fingerprint(&pin), 0, &["1 key pinned"]);
    assert_ends(enable(), 0, &[]);
}

/// Whether `backend list` has the backend in service.
fn is_up(site: &Site, backend: &str) -> bool {
    let listed = order(site, &["backend", "list"]).1;
    let mut rows = listed
        .lines()
        .map(|row| Vec::from_iter(row.split_whitespace()));
    rows.any(|row| row.first() == Some(&backend) && row.contains(&"up"))
}

fn with_quick_check(site: Site) -> Site {
    site.set("health_slow_start", "'0 s'").append(&format!(
        "[[health_check]]\nprotocol = 'imap'\nport = {PORT}\ninterval = '1 s'\nrise = 1\nfall = 1\n"
    ))
}

#[test]
fn a_reinstalled_backend_returns_only_with_a_pin_and_one_with_its_key_at_once() {
    let network = Network::start(4);
    let (tls, _) = self_signed();
    let [kept, reinstalled, _spare] =
        [1, 2, 3].map(|host| backend(&network, host, Some(Arc::clone(&tls))));
    let site = with_quick_check(site(&network, "10.77.0.2-10.77.0.4")).set("health_floor", "0");
    assert_ends(offline(&site, "backend trust --yes"), 0, &["3 keys pinned"]);
    let homing = site.start();
    let site = &homing.site;
    for (backend, address) in [(kept, "10.77.0.2"), (reinstalled, "10.77.0.3")] {
        backend.close_port();
        wait_until("the failover", || !is_up(site, address));
    }

    let (other_key, pem) = self_signed();
    let _back = [(2, other_key), (1, tls)].map(|(host, tls)| backend(&network, host, Some(tls)));
    wait_until("the return", || is_up(site, "10.77.0.2"));
    wait_until("the cause, and the command", || {
        let log = homing.log();
        let mut lines = log
            .lines()
            .filter(|line| line.contains("homing backend trust"));
        lines.any(|line| line.contains("10.77.0.3: down by health, and not trusted"))
    });
    assert!(homing.log().contains("its key is not the pinned one"));
    assert!(!is_up(site, "10.77.0.3"));
    let trust = format!("backend trust --fingerprint {}", fingerprint(site, &pem));
    assert_ends(offline(site, &trust), 0, &["1 key pinned"]);
    wait_until("the return", || is_up(site, "10.77.0.3"));
}

#[test]
fn a_new_srv_target_joins_only_when_it_is_trusted() {
    const SERVICE: &str = "_imap._tcp.dovecot.test";
    let network = Network::start(3);
    let _backends = [1, 2].map(|host| backend(&network, host, Some(self_signed().0)));
    let site = site(&network, &format!("srv:{SERVICE}"));
    let state = format!("{:?}", site.path("state"));
    let site = site.set("state_path", &state);
    let with_target = |zone: Zone, host: usize| {
        let name = format!("imap-{host}.dovecot.test");
        let ip: IpAddr = address(host).parse().unwrap();
        zone.address(&name, ip).service(SERVICE, &name, PORT)
    };
    let mut dns = NameServer::start([127, 0, 0, 53].into(), &with_target(Zone::default(), 1));
    let start = |site: &Site, dns: &NameServer| dns.resolving(&site.command());
    site.write();
    let command = start(&site, &dns);
    let mut homing = Homing::start(site, command);
    let trust = |site: &Site, dns: &NameServer| {
        let mut trust = Command::new(PROGRAM);
        trust.args(["backend", "trust", "--yes", "--config"]);
        let (status, said, _) = run(dns.resolving(trust.arg(site.config())));
        assert_ends((status, said), 0, &["1 key pinned"]);
    };
    homing.wait_log("imap-1.dovecot.test is not added yet");
    assert!(!is_up(&homing.site, "imap-1.dovecot.test"));
    trust(&homing.site, &dns);
    wait_until("the first target", || {
        is_up(&homing.site, "imap-1.dovecot.test")
    });
    homing.terminate();

    dns.serve(&with_target(with_target(Zone::default(), 1), 2));
    homing.start_again_with(start(&homing.site, &dns));
    let said = homing.wait_log("imap-2.dovecot.test is not added yet");
    assert!(said.contains("homing backend trust"), "{said}");
    assert!(!is_up(&homing.site, "imap-2.dovecot.test"));

    trust(&homing.site, &dns);
    wait_until("the target", || is_up(&homing.site, "imap-2.dovecot.test"));
}

#[test]
fn a_new_pin_applies_to_doveadm_without_a_reload() {
    let network = Network::start(2);
    let (tls, _) = self_signed();
    let _imap = backend(&network, 1, Some(Arc::clone(&tls)));
    let doveadm = network.on(1, || TcpListener::bind((address(1), 24245)).unwrap());
    // It counts the handshakes after which a password has come.
    let (sender, logins) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        for mut socket in doveadm.incoming().flatten() {
            let _ = socket.write_all(b"VERSION\tdoveadm-client\t1\t2\n-\n");
            let mut plain = BufReader::with_capacity(1, &socket)
                .lines()
                .map_while(Result::ok);
            if plain.any(|line| line == "STARTTLS") {
                let server = rustls::ServerConnection::new(Arc::clone(&tls)).unwrap();
                let mut first = [0; 5];
                if rustls::StreamOwned::new(server, socket)
                    .read_exact(&mut first)
                    .is_ok()
                    && &first == b"PLAIN"
                {
                    let _ = sender.send(());
                }
            }
        }
    });
    let site = site(&network, "10.77.0.2").set("doveadm_backend_port", "24245");
    let password = site.path("doveadm-password");
    fs::write(&password, "0123456789abcdef").unwrap();
    let mut homing = site
        .set("doveadm_backend_password_file", &format!("{password:?}"))
        .start();
    homing.wait_log("no password goes there");
    assert!(logins.try_recv().is_err());
    assert!(
        offline(&homing.site, "backend trust --yes")
            .1
            .contains("1 key pinned")
    );
    logins.recv_timeout(SOON).expect("a login at doveadm");
}

#[test]
fn any_certificate_gets_passwords_where_the_settings_say_so() {
    let network = Network::start(2);
    let _backend = backend(&network, 1, Some(self_signed().0));
    let site = site(&network, "10.77.0.2");
    let _homing = site.set("ssl_client_require_valid_cert", "false").start();
    assert!(logs_in());
}

#[test]
fn a_ca_of_the_system_is_trusted_for_the_right_name() {
    if !machine::enter() {
        return;
    }
    let network = Network::start(2);
    let (tls, authority) = from_ca();
    let backend = backend(&network, 1, Some(tls));
    fs::write("/etc/ssl/certs/mail-ca.pem", authority).unwrap();
    let mut homing = site(&network, "10.77.0.2").start();
    assert!(!logs_in() && !has_password(&backend));
    homing.reload_with(|site| site.change("mail_backend_tls_name", "'imap.example.org'"));
    assert!(logs_in());
}

#[test]
fn the_check_lists_all_steps_at_once_and_passes_after_them() {
    let network = Network::start(5);
    let (issued, authority) = from_ca();
    let backends = [
        backend(&network, 1, Some(self_signed().0)),
        backend(&network, 2, None),
        backend(&network, 3, Some(issued)),
    ];
    let mut site =
        site(&network, "10.77.0.2-10.77.0.5").set("mail_backends_without_tls", "'192.0.2.1'");
    let listed = "\"192.0.2.1 10.77.0.3\"";
    let steps = [
        "step: 10.77.0.2: the certificate is self-signed",
        &format!("mail_backends_without_tls = {listed}"),
        "step: 10.77.0.4: the certificate comes from the unknown CA CN=Mail CA",
        "mail_backend_tls_name = \"imap.example.org\"",
        "step: 10.77.0.5: its certificate is unknown",
        "5 steps missing",
    ];
    assert_ends(offline(&site, "check --upgrade"), 78, &steps);
    assert_ends(offline(&site, "check --upgrade --can-start"), 78, &steps);
    let mut with_lmtp = self::site(&network, "10.77.0.2");
    with_lmtp = with_lmtp.listen("lmtp", "127.0.0.1:1024".parse().unwrap(), "");
    let both = ["needs a list of networks", steps[0]];
    assert_ends(offline(&with_lmtp, "check --upgrade"), 78, &both);
    // A certificate from a CA gets no pin.
    assert_ends(
        offline(&site, "backend trust --yes"),
        75,
        &["1 key pinned", "unknown CA"],
    );

    let file = site.path("ca.pem");
    fs::write(&file, authority).unwrap();
    site.change("ssl_client_ca_file", &format!("{file:?}"));
    site.change("mail_backends_without_tls", listed);
    site.change("mail_backend_tls_name", "'imap.example.org'");
    site.change("director_mail_servers", "'10.77.0.2-10.77.0.4'");
    assert_ends(
        offline(&site, "check --upgrade"),
        0,
        &["no step is missing"],
    );
    assert!(!backends.iter().any(has_password));
}

/// Plays an old process whose hello has these `features`, and which ends before its offer. Returns the refusal.
fn refusal_of_takeover(site: &Site, features: u8) -> String {
    site.write();
    let (mut old, new) = UnixStream::pair().unwrap();
    old.set_read_timeout(Some(SOON)).unwrap();
    let mut command = site.command();
    command
        .arg("--take-over")
        .stdin(OwnedFd::from(new))
        .stderr(Stdio::null());
    end_with_us(&mut command);
    let mut child = command.spawn().unwrap();
    drop(command);
    let hello = [&b"HOMING TAKEOVER\n\x01\0\0\0"[..], &[features]].concat();
    old.write_all(&[&[0, 0, 0, 0, 21, 0, 0, 0][..], &hello].concat())
        .unwrap();
    old.shutdown(std::net::Shutdown::Write).unwrap();
    let mut said = Vec::new();
    old.read_to_end(&mut said).unwrap();
    assert!(!wait_end(&mut child).success());
    String::from_utf8_lossy(&said).into_owned()
}

#[test]
fn a_takeover_from_the_last_release_is_refused_while_a_step_is_missing() {
    const LAST_RELEASE: u8 = 0x3f;
    const THIS_RELEASE: u8 = 0x7f;
    const WAITS_FOR_OFFER: &str = "the other process has ended";
    let network = Network::start(2);
    let _plain = backend(&network, 1, None);
    let mut site = site(&network, "10.77.0.2");
    let said = refusal_of_takeover(&site, LAST_RELEASE);
    assert!(
        said.contains("lacks 1 step") && said.contains("check --upgrade"),
        "{said}"
    );
    let said = refusal_of_takeover(&site, THIS_RELEASE);
    assert!(said.contains(WAITS_FOR_OFFER), "{said}");
    site.change("mail_backends_without_tls", "'10.77.0.2'");
    let said = refusal_of_takeover(&site, LAST_RELEASE);
    assert!(said.contains(WAITS_FOR_OFFER), "{said}");
}
