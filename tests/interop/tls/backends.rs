//! TLS with real servers and clients: Dovecot's ports with TLS from the first byte, odd certificates, and OpenSSL 3.5.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::thread;

use homing::tls::TlsPeer;
use homing::tls::key_exchange::all_groups;
use homing::tls::trust::certificates;
use homing_kit::tls_client::{trusting, verifying};
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ClientConnection, ServerConfig, ServerConnection};

use crate::interop::rig::mail_only as lone;
use homing_kit::e2e::dovecot::{Dovecot, HOMING, Version, root_24};

use homing_kit::e2e::{PATIENCE, Relay, Site, Supervised, wait_until};

const NAME: &str = "mail.example.org";
pub const P256: &str = "ec -pkeyopt ec_paramgen_curve:P-256";
const P521: &str = "ec -pkeyopt ec_paramgen_curve:P-521";

/// Runs this machine's openssl in the site's directory.
fn openssl(site: &Site, words: &str) -> String {
    let mut command = Command::new("openssl");
    let output = command
        .args(words.split(' '))
        .current_dir(site.path())
        .output()
        .expect("openssl");
    assert!(output.status.success(), "{words}: {output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Makes `file.crt` and `file.key`, self-signed and marked as an authority.
pub fn self_signed(site: &Site, file: &str, key: &str) {
    let files = format!("-keyout {file}.key -out {file}.crt");
    openssl(
        site,
        &format!("req -x509 -nodes -subj /CN={NAME} {files} -newkey {key}"),
    );
}

/// Makes `file.crt` and `file.key`, self-signed and of X.509 version 1.
fn version_1(site: &Site, file: &str, key: &str, days: i32) {
    let files = format!("-keyout {file}.key -out {file}.csr");
    openssl(
        site,
        &format!("req -nodes -subj /CN={NAME} {files} -newkey {key}"),
    );
    let files = format!("-in {file}.csr -signkey {file}.key -out {file}.crt");
    openssl(site, &format!("x509 -req -days {days} {files}"));
    let text = openssl(site, &format!("x509 -text -in {file}.crt"));
    assert!(text.contains("Version: 1 "), "{text}");
}

/// A Dovecot with the certificate `v1.crt`. It has only ports with TLS from the first byte, but for 10143 and 4190.
fn dovecot(site: &Site, version: Version, relay: SocketAddr) -> Dovecot {
    let (dir, address) = (site.path().display(), site.address(11));
    let own = match version {
        Version::V23 => format!(
            "ssl_cert = <{dir}/v1.crt\nssl_key = <{dir}/v1.key\nmail_location = maildir:{dir}/mail/%u\n\
             passdb {{\n driver = static\n args = password=secret\n}}\n\
             userdb {{\n driver = static\n args = uid=nobody gid=nogroup home={dir}/mail/%u\n}}"
        ),
        Version::V24 => format!(
            "dovecot_config_version = 2.4.0\ndovecot_storage_version = 2.4.0\n\
             ssl_server_cert_file = {dir}/v1.crt\nssl_server_key_file = {dir}/v1.key\n\
             mail_driver = maildir\nmail_path = {dir}/mail/%{{user}}\npassdb static {{\n password = secret\n}}\n\
             userdb static {{\n fields {{\n uid = nobody\n gid = nogroup\n home = {dir}/mail/%{{user}}\n }}\n}}"
        ),
    };
    let service = |name: &str, listeners: &[(&str, u16, &str)]| {
        let listener = |(name, port, ssl): &(&str, u16, &str)| {
            format!(" inet_listener {name} {{\n port = {port}\n ssl = {ssl}\n }}\n")
        };
        format!(
            "service {name}-login {{\n{}}}\n",
            listeners.iter().map(listener).collect::<String>()
        )
    };
    let imap = [
        ("imap", 0, "no"),
        ("imaps", 993, "yes"),
        ("odd", 10993, "yes"),
        ("clear", 10143, "no"),
    ];
    let services = service("imap", &imap)
        + &service("pop3", &[("pop3", 0, "no"), ("pop3s", 995, "yes")])
        + &service(
            "submission",
            &[("submission", 0, "no"), ("submissions", 465, "yes")],
        );
    let (relay, relay_port) = (relay.ip(), relay.port());
    Dovecot::start(site, "backend", version, |dovecot| {
        let (base, log) = (dovecot.base(), dovecot.log());
        let (base, log) = (base.display(), log.display());
        format!(
            "{own}\nbase_dir = {base}\nstate_dir = {base}/state\nlog_path = {log}\nlisten = {address}\n\
             protocols = imap pop3 sieve submission\nfirst_valid_uid = 1\nlogin_trusted_networks = 127.0.0.0/8\n\
             submission_relay_host = {relay}\nsubmission_relay_port = {relay_port}\n{services}"
        )
    })
}

/// A proxy at the site's address `host`, with listeners of these types at 1143, 1144 and so on.
fn proxy(site: &Site, host: u8, settings: &str, types: &[&str]) -> Supervised {
    let (backend, own) = (site.address(11), site.address(host));
    let mut text =
        format!("director_mail_servers = '{backend}'\nuser = 'nobody'\ncores = 1\n{settings}\n");
    for (port, kind) in (1143..).zip(types) {
        text += &format!("[[listener]]\ntype = '{kind}'\naddress = '{own}:{port}'\n");
    }
    lone::start(site, &text)
}

fn wait_log(site: &Site, text: &str) {
    let log = || fs::read_to_string(site.path().join("homing.log")).expect("its log");
    wait_until(text, PATIENCE, || log().contains(text));
}

/// Sends each command, and reads up to a line that begins with its text. Returns the last of these lines.
fn converse(to: (Ipv4Addr, u16), steps: &[(&str, &str)]) -> String {
    let mut socket = TcpStream::connect(to).expect("the proxy");
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    let mut lines = BufReader::new(socket.try_clone().unwrap()).lines();
    let mut last = String::new();
    for (command, end) in steps {
        socket.write_all(command.as_bytes()).unwrap();
        let found = lines
            .by_ref()
            .map_while(Result::ok)
            .find(|it| it.starts_with(end));
        last = found.unwrap_or_else(|| panic!("no {end} after {command}"));
    }
    last
}

fn imap_login(to: Ipv4Addr, user: &str) -> String {
    converse(
        (to, 1143),
        &[("", "* OK"), (&format!("a LOGIN {user} secret\r\n"), "a ")],
    )
}

/// Waits for Dovecot's line about a login, and returns whether that had TLS.
fn had_tls(backend: &Dovecot, process: &str, user: &str) -> bool {
    let (process, user) = (format!("{process}-login: "), format!("user=<{user}>"));
    let line = || {
        let log = backend.log_text();
        log.lines()
            .find(|it| it.contains(&process) && it.contains(&user))
            .map(str::to_owned)
    };
    wait_until(&process, PATIENCE, || line().is_some());
    line().is_some_and(|it| it.contains(", TLS"))
}

fn serve(version: Version) -> (Site, Relay, Dovecot) {
    let site = Site::new();
    version_1(&site, "v1", P256, 2);
    let mail = site.path().join("mail");
    fs::create_dir(&mail).unwrap();
    fs::set_permissions(mail, std::os::unix::fs::PermissionsExt::from_mode(0o777)).unwrap();
    let relay = Relay::start(site.address(9));
    let backend = dovecot(&site, version, relay.address);
    (site, relay, backend)
}

#[test]
fn ports_993_995_465_and_a_version_1_certificate_serve_logins_probes_and_checks() {
    for version in [Version::V23, Version::V24] {
        let (site, _relay, backend) = serve(version);
        let ports =
            "imap_backend_port = 993\npop3_backend_port = 995\nsubmission_backend_port = 465";
        let _homing = proxy(
            &site,
            21,
            ports,
            &["imap", "pop3", "submission", "managesieve"],
        );
        let to = site.address(21);
        assert!(imap_login(to, "ann").starts_with("a OK"));
        converse(
            (to, 1144),
            &[
                ("", "+OK"),
                ("USER ann\r\n", "+OK"),
                ("PASS secret\r\n", "+OK"),
            ],
        );
        let auth = "AUTH PLAIN AGFubgBzZWNyZXQ=\r\n";
        converse(
            (to, 1145),
            &[("", "220"), ("EHLO me\r\n", "250 "), (auth, "235")],
        );
        let auth = "AUTHENTICATE \"PLAIN\" \"AGFubgBzZWNyZXQ=\"\r\n";
        converse((to, 1146), &[("", "OK"), (auth, "OK")]);
        for process in ["imap", "pop3", "submission", "managesieve"] {
            assert!(had_tls(&backend, process, "ann"), "{}", backend.log_text());
        }
        for check in ["imap-993", "pop3-995", "submission-465"] {
            wait_log(&site, &format!("passes check {check}"));
        }
        wait_log(&site, "of 1 backend 1 trust this proxy");
    }
}

#[test]
fn dovecot_takes_the_addresses_from_an_id_after_starttls() {
    for version in [Version::V23, Version::V24] {
        let (site, _relay, backend) = serve(version);
        let settings = "mail_backend_tls = 'starttls'\nimap_backend_port = 10143";
        let _homing = proxy(&site, 21, settings, &["imap"]);
        let answer = imap_login(site.address(21), "ann");
        assert!(answer.starts_with("a OK"), "{answer}");
        assert!(had_tls(&backend, "imap", "ann"));
        // Only ID can have named the address that the client has connected to.
        let log = backend.log_text();
        assert!(log.contains(&format!("lip={},", site.address(21))), "{log}");
    }
}

#[test]
fn mail_backend_tls_chooses_and_a_self_signed_certificate_is_trusted_by_its_file() {
    let (site, _relay, backend) = serve(Version::V24);
    self_signed(&site, "other", P256);
    let dir = site.path().display();
    let trusted =
        |file| format!("ssl_client_ca_file = '{dir}/{file}.crt'\nmail_backend_tls_name = '{NAME}'");
    let cases = [
        ("implicit", 10993, trusted("v1"), Ok(true)),
        ("starttls", 10143, trusted("v1"), Ok(true)),
        ("none", 10143, String::new(), Ok(false)),
        (
            "auto",
            993,
            trusted("other"),
            Err("X.509 version 1; issue one"),
        ),
        (
            "implicit",
            10143,
            String::new(),
            Err("check that its port fits mail_backend_tls"),
        ),
    ];
    for (host, (mode, port, more, expected)) in (21..).zip(cases) {
        let settings = format!(
            "mail_backend_tls = '{mode}'\nimap_backend_port = {port}\n{more}\n\
             [[health_check]]\nprotocol = 'imap'\nport = {port}\ninterval = '2 s'\nrise = 1"
        );
        let _homing = proxy(&site, host, &settings, &["imap"]);
        let user = format!("user{host}");
        match expected {
            Ok(tls) => {
                let answer = imap_login(site.address(host), &user);
                assert!(answer.starts_with("a OK"), "{settings}: {answer}");
                assert_eq!(had_tls(&backend, "imap", &user), tls, "{settings}");
                wait_log(&site, &format!("passes check imap-{port}"));
            }
            // The capability probe says it before any client comes.
            Err(words) => wait_log(&site, words),
        }
    }
}

/// Starts `s_server` for one connection, and waits until it listens. It answers with what it reads from its input.
fn s_server(
    mut openssl: Command,
    site: &Site,
    port: u16,
    file: &str,
    more: &str,
) -> (Child, impl Iterator<Item = String> + use<>) {
    let (address, file) = (site.address(11), site.path().join(file));
    let file = file.display();
    let words = format!(
        "s_server -naccept 1 -accept {address}:{port} -cert {file}.crt -key {file}.key {more}"
    );
    openssl
        .args(words.split(' '))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped());
    let mut server = openssl.spawn().expect("openssl");
    let mut lines = BufReader::new(server.stdout.take().unwrap())
        .lines()
        .map_while(Result::ok);
    assert!(lines.any(|it| it.starts_with("ACCEPT")), "{words}");
    (server, lines)
}

/// A handshake by Homing's configuration; the words of its log if that fails.
fn shake(config: ClientConfig, name: &'static str, mut socket: TcpStream) -> Result<(), String> {
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    let mut tls = ClientConnection::new(Arc::new(config), name.try_into().unwrap()).unwrap();
    tls.complete_io(&mut socket).map(drop).map_err(|error| {
        let inner = error.get_ref().and_then(|it| it.downcast_ref());
        TlsPeer::Backend.explain(inner.unwrap_or_else(|| panic!("{error}")))
    })
}

#[test]
fn any_certificate_will_do_unverified_and_a_named_one_needs_its_name_and_dates() {
    let site = Site::new();
    version_1(&site, "v1", P521, 2);
    version_1(&site, "expired", P256, -1);
    self_signed(&site, "p521", P521);
    self_signed(&site, "small", "rsa:2047");
    self_signed(&site, "pss", "rsa-pss -pkeyopt rsa_keygen_bits:1024");
    self_signed(
        &site,
        "star",
        &format!("{P256} -addext subjectAltName=DNS:*.example.net,IP:10.0.0.1"),
    );
    self_signed(&site, "bp", "ec -pkeyopt ec_paramgen_curve:brainpoolP384r1");
    let both = ["-tls1_2", "-tls1_3"];
    let cases: [HandshakeCase<'_>; 16] = [
        ("bp", &["-tls1_2"], None, NAME, ""),
        ("pss", &["-tls1_2"], None, NAME, "enable TLS 1.3 there"),
        ("v1", &both, None, NAME, ""),
        ("p521", &both, None, NAME, ""),
        (
            "p521",
            &["-tls1_2 -groups P-521", "-groups P-521"],
            None,
            NAME,
            "",
        ),
        ("small", &both, None, NAME, ""),
        ("pss", &["-tls1_3"], None, NAME, ""),
        ("v1", &both, Some("v1"), NAME, ""),
        ("p521", &both, Some("p521"), NAME, ""),
        ("star", &["-tls1_3"], Some("star"), "imap.example.net", ""),
        ("star", &["-tls1_3"], Some("star"), "10.0.0.1", ""),
        (
            "star",
            &["-tls1_3"],
            Some("star"),
            NAME,
            "only for [*.example.net, 10.0.0.1]",
        ),
        (
            "expired",
            &["-tls1_3"],
            Some("expired"),
            NAME,
            "certificate expired at 2",
        ),
        (
            "star",
            &["-tls1_3"],
            Some("p521"),
            NAME,
            "add this certificate itself to ssl_client_ca_file",
        ),
        ("star", &["-tls1_1"], None, NAME, "neither TLS 1.2 nor 1.3"),
        (
            "star",
            &["-tls1_2 -cipher SHA1:@SECLEVEL=0"],
            None,
            NAME,
            "enable ECDHE with AES-GCM",
        ),
    ];
    handshakes_end_as(&site, &cases);
}

/// A certificate's file, options for `s_server`, the file that is trusted, the expected name, and words of the failure.
type HandshakeCase<'a> = (
    &'a str,
    &'a [&'a str],
    Option<&'a str>,
    &'static str,
    &'a str,
);

fn handshakes_end_as(site: &Site, cases: &[HandshakeCase<'_>]) {
    let mut ports = 10_000..;
    for &(file, options, trusted, name, words) in cases {
        for (option, port) in options.iter().zip(&mut ports) {
            let more = format!("-cipher DEFAULT:@SECLEVEL=0 {option}");
            let (mut server, _output) = s_server(Command::new("openssl"), site, port, file, &more);
            let read = |file| certificates(&site.path().join(format!("{file}.crt"))).unwrap();
            let config = trusted.map_or_else(trusting, |it| verifying(read(it)).unwrap());
            let socket = TcpStream::connect((site.address(11), port)).unwrap();
            let said = shake(config, name, socket).err().unwrap_or_default();
            server.kill().and_then(|()| server.wait()).unwrap();
            let is_right = said.contains(words) && said.is_empty() == words.is_empty();
            assert!(is_right, "{file} {option} {trusted:?} {name}: {said}");
        }
    }
}

/// Debian's OpenSSL does not sign handshakes with such a key.
#[test]
fn gnutls_may_sign_with_ed448_in_tls_12() {
    let site = Site::new();
    self_signed(&site, "ed448", "ed448");
    // The server listens at all addresses, so this thread gets a network of its own.
    nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).expect("root");
    let script = "ip link set lo up && exec timeout 60 gnutls-serv -q -p 993 \
                  --x509certfile ed448.crt --x509keyfile ed448.key --priority NORMAL:-VERS-TLS1.3";
    let mut sh = Command::new("sh");
    sh.args(["-c", script]).current_dir(site.path());
    let mut server = sh
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let connect = || TcpStream::connect((Ipv4Addr::LOCALHOST, 993));
    wait_until("GnuTLS listens", PATIENCE, || connect().is_ok());
    let result = shake(trusting(), NAME, connect().unwrap());
    let pid = nix::unistd::Pid::from_raw(server.id().cast_signed());
    nix::sys::signal::kill(pid, nix::sys::signal::SIGTERM).unwrap();
    server.wait().unwrap();
    assert_eq!(result, Ok(()));
}

#[test]
fn a_server_without_the_key_of_its_certificate_is_refused_also_unverified() {
    let site = Site::new();
    let listener = std::net::TcpListener::bind((site.address(11), 0)).unwrap();
    for kind in [P256, "rsa:2048"] {
        version_1(&site, "v1", kind, 2);
        self_signed(&site, "other", kind);
        let chain = certificates(&site.path().join("v1.crt")).unwrap();
        let key = PrivateKeyDer::from_pem_file(site.path().join("other.key")).unwrap();
        let key = all_groups().key_provider.load_private_key(key).unwrap();
        let stolen = Arc::new(SingleCertAndKey::from(CertifiedKey::new(
            chain.clone(),
            key,
        )));
        for &version in rustls::ALL_VERSIONS {
            for client in [trusting(), verifying(chain.clone()).unwrap()] {
                let config = ServerConfig::builder_with_provider(all_groups())
                    .with_protocol_versions(&[version]);
                let config = config
                    .unwrap()
                    .with_no_client_auth()
                    .with_cert_resolver(stolen.clone());
                let mut server = ServerConnection::new(Arc::new(config)).unwrap();
                let socket = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
                let mut accepted = listener.accept().unwrap().0;
                let served = thread::spawn(move || server.complete_io(&mut accepted));
                let said = shake(client, NAME, socket).unwrap_err();
                assert!(said.contains("a signature is wrong"), "{said}");
                assert!(served.join().unwrap().is_err());
            }
        }
    }
}

/// Debian 13's, which sees the site's directory.
fn openssl_35(site: &Site) -> Command {
    let enter = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/kit/e2e/enter-root.sh");
    let mut command = Command::new("unshare");
    command.args([
        "--mount",
        "--pid",
        "--fork",
        "--kill-child",
        "sh",
        enter,
        &root_24(),
    ]);
    command
        .arg(site.path())
        .args([HOMING, "timeout", "60", "openssl"]);
    command
}

/// Asserts one ClientHello, and the post-quantum group in the ServerHello.
fn assert_post_quantum(trace: &str) {
    assert_eq!(trace.matches("ClientHello, Length").count(), 1, "{trace}");
    let (_, answer) = trace.split_once("ServerHello, Length").expect(trace);
    let group = answer.lines().find(|it| it.contains("NamedGroup:"));
    assert!(
        group.is_some_and(|it| it.contains("X25519MLKEM768")),
        "{trace}"
    );
    assert_eq!(trace.matches("Finished, Length").count(), 2, "{trace}");
}

#[test]
fn openssl_35_gets_the_post_quantum_group_in_one_round_trip_as_backend_and_as_client() {
    let site = Site::new();
    self_signed(&site, "own", P256);
    let (mut server, lines) = s_server(openssl_35(&site), &site, 993, "own", "-trace");
    // Homing hangs up on this greeting, which ends the server.
    server
        .stdin
        .as_mut()
        .unwrap()
        .write_all(b"* BYE\r\n")
        .unwrap();
    let _homing = proxy(&site, 21, "imap_backend_port = 993", &["imap"]);
    assert_post_quantum(&lines.collect::<Vec<_>>().join("\n"));
    server.wait().unwrap();

    let to = format!("{}:1143", site.address(21));
    let mut client = openssl_35(&site);
    client.args(["s_client", "-trace", "-starttls", "imap", "-connect", &to]);
    let output = client.stdin(Stdio::null()).output().unwrap();
    assert_post_quantum(&String::from_utf8_lossy(&output.stdout));
}
