//! Each key of a `[[listener]]` or `[[health_check]]` table is either refused, or has an effect.

use std::fs::{self, Permissions};
use std::io::{ErrorKind, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt, chown};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use homing::settings::network::SystemNetwork;
use homing::settings::table::{HEALTH_KEYS, LISTENER_KEYS};
use homing::settings::{Config, Sockets, parse};
use homing_kit::authority::Authority;
use homing_kit::networks::Network;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::homing::{open_to_all, serving_user, without_root};
use homing_kit::standalone::line::Line;
use homing_kit::standalone::{EchoAuth, SOON, Site, wait_until};
use homing_kit::tls_client::trusting;
use parking_lot::Mutex;
use rustls::client::ResolvesClientCert;
use rustls::sign::CertifiedKey;
use rustls::{ClientConnection, SignatureScheme, StreamOwned};

use crate::process::limits::silent_clients::connect_from;

/// Hosts of the stage's network.
const PROXY: u8 = 1;
const BACKEND: u8 = 2;
const MEMBER: u8 = 10;
const STRANGER: u8 = 11;
/// The ports of the n-th type at the proxy and at the backend.
const FIRST_PORT: u16 = 2000;
/// Further ports of the backend.
const RELAY_PORT: u16 = 3000;
const AUTH_PORT: u16 = 3001;
const PROXY_V2: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";

/// The values that a key's description lists, as in "a, b or c".
fn listed(accepts: &'static str) -> Vec<&'static str> {
    let words = accepts.split([',', ' ']);
    words.filter(|word| !["", "or"].contains(word)).collect()
}

fn kinds() -> Vec<&'static str> {
    listed(LISTENER_KEYS[0].accepts)
}

fn port_of(kind: &str) -> u16 {
    FIRST_PORT + kinds().iter().position(|known| *known == kind).unwrap() as u16
}

/// A server that never speaks, and keeps the first bytes of each connection.
#[derive(Clone, Default)]
struct Recorder(Arc<Mutex<Vec<Heard>>>);

struct Heard {
    from: SocketAddr,
    port: u16,
    bytes: Vec<u8>,
}

impl Recorder {
    fn listen(&self, address: SocketAddr) {
        let (listener, heard) = (TcpListener::bind(address).unwrap(), self.clone());
        thread::spawn(move || {
            for mut socket in listener.incoming().flatten() {
                let Ok(from) = socket.peer_addr() else {
                    continue;
                };
                let heard = heard.clone();
                thread::spawn(move || {
                    let (port, mut bytes) = (address.port(), Vec::new());
                    let silence = Some(Duration::from_millis(200));
                    socket.set_read_timeout(silence).unwrap();
                    // The timeout ends it.
                    let _ = socket.read_to_end(&mut bytes);
                    heard.0.lock().push(Heard { from, port, bytes });
                });
            }
        });
    }

    #[track_caller]
    fn wait_for(&self, what: &str, port: u16, matches: impl Fn(&Heard) -> bool) {
        wait_until(what, || {
            let all = self.0.lock();
            all.iter().any(|heard| heard.port == port && matches(heard))
        });
    }
}

fn contains(bytes: &[u8], part: &[u8]) -> bool {
    memchr::memmem::find(bytes, part).is_some()
}

/// A type of listener, on TCP or on a path.
#[derive(Clone, Copy, Debug)]
struct Place {
    kind: &'static str,
    is_tcp: bool,
}

impl Place {
    fn all() -> impl Iterator<Item = Place> {
        let both = |kind| [true, false].map(|is_tcp| Place { kind, is_tcp });
        kinds().into_iter().flat_map(both)
    }

    fn path(self, site: &Site) -> PathBuf {
        site.path(&format!("{}.socket", self.kind))
    }
}

struct Stage {
    network: Network,
    backend: Recorder,
}

impl Stage {
    fn new() -> Stage {
        let (network, backend) = (Network::claim(), Recorder::default());
        let ports = kinds().into_iter().map(port_of);
        for port in ports.chain([RELAY_PORT, AUTH_PORT]) {
            backend.listen((network.address(BACKEND), port).into());
        }
        Stage { network, backend }
    }

    fn ip(&self, host: u8) -> Ipv4Addr {
        self.network.address(host)
    }

    fn connect(&self, from: u8, kind: &str) -> TcpStream {
        let socket = connect_from(self.ip(from), (self.ip(PROXY), port_of(kind)).into());
        socket.set_read_timeout(Some(SOON)).unwrap();
        socket
    }

    /// A site without listeners, with the settings that any of them needs.
    fn site(&self) -> Site {
        let mut site = without_root(Site::new().alone())
            .set("backends", &format!("'{}'", self.ip(BACKEND)))
            .set("log_level", "'info'")
            .set("cores", "1")
            .set("shutdown_timeout", "0")
            .set("ssl_server_require_crl", "false")
            .set(
                "haproxy_trusted_networks",
                &format!("'{}'", self.ip(MEMBER)),
            );
        site.remove("director_mail_servers");
        open_to_all(&site);
        let authority = Authority::new().pem();
        for (key, text) in [
            ("http_tokens", "ops admin 0123456789abcdef0123456789abcdef"),
            ("doveadm_password_file", "secret"),
            ("ssl_server_ca_file", &authority),
        ] {
            let path = site.path(key);
            fs::write(&path, text).unwrap();
            fs::set_permissions(&path, Permissions::from_mode(0o600)).unwrap();
            chown(&path, Some(serving_user()), None).unwrap();
            site.change(key, &format!("{path:?}"));
        }
        for kind in kinds() {
            let key = format!("{}_backend_port", kind.replace('-', "_"));
            if homing::settings::table::find(&key).is_some() {
                site.change(&key, &port_of(kind).to_string());
            }
        }
        site
    }

    /// A listener's table with these lines, and with `allow` where the type needs it.
    fn table(&self, site: &Site, place: Place, lines: &str) -> String {
        let kind = place.kind;
        let needs_list = "admin http lmtp doveadm quota-status login userdb authreply notify"
            .split(' ')
            .any(|name| name == kind);
        let mut table = format!("[[listener]]\ntype = '{kind}'\n{lines}\n");
        if !place.is_tcp {
            return table + &format!("path = {:?}\n", place.path(site));
        }
        if needs_list && !lines.starts_with("allow") {
            table += "allow = '127.0.0.0/8'\n";
        }
        table + &format!("address = '{}:{}'\n", self.ip(PROXY), port_of(kind))
    }

    /// The lines that set a key to something other than its default, with the keys that it needs beside it.
    fn lines(&self, key: &str) -> String {
        let backend = self.ip(BACKEND);
        let value = match key {
            "mode" => "'0640'".to_owned(),
            "owner" => serving_user().to_string(),
            "group" => other_group().to_string(),
            "fifo" => "false".to_owned(),
            "allow" => format!("'{}'", self.ip(MEMBER)),
            "haproxy" | "ssl" | "mail_backend_haproxy" => "true".to_owned(),
            "haproxy_secured" => "true\nhaproxy = true".to_owned(),
            "client_certificate" => "'optional'\nssl = true".to_owned(),
            "ssl_options" => "'no_ticket'\nssl = true".to_owned(),
            "backends" => format!("'{backend}:{RELAY_PORT}'"),
            "mail_auth_headers" => "['X-Listener: marked']".to_owned(),
            _ => panic!("{key} needs a value here, and a test of its effect"),
        };
        format!("{key} = {value}")
    }

    /// Sees from outside that the listener goes by the value of [`Stage::lines`].
    fn assert_effect(&self, proxy: &Line, place: Place, key: &str) {
        let (kind, what) = (place.kind, format!("{key} at {place:?}"));
        let file = || fs::metadata(place.path(&proxy.site)).unwrap();
        let connect = || self.connect(MEMBER, kind);
        match key {
            "mode" => assert_eq!(file().mode() & 0o777, 0o640, "{what}"),
            "owner" => assert_eq!(file().uid(), serving_user(), "{what}"),
            "group" => assert_eq!(file().gid(), other_group(), "{what}"),
            "fifo" => assert!(file().file_type().is_socket(), "{what}"),
            "allow" => self.assert_only_member_is_served(proxy, kind),
            "haproxy" => {
                let mut socket = connect();
                socket.write_all(b"this is no header\r\n").unwrap();
                assert_eq!(read_until_closed(socket), "", "{what}");
                assert!(!asks_for_password(
                    &mut behind_balancer(connect(), kind),
                    kind
                ));
            }
            "haproxy_secured" => {
                let mut client = behind_balancer(connect(), kind);
                assert!(asks_for_password(&mut client, kind), "{what}");
            }
            "ssl" => {
                let seen = handshake(connect());
                assert!(seen.tickets > 0 && !seen.is_asked, "{what}");
            }
            "ssl_options" => assert_eq!(handshake(connect()).tickets, 0, "{what}"),
            "client_certificate" => assert!(handshake(connect()).is_asked, "{what}"),
            "backends" => {
                let _client = begin_login(connect(), kind);
                self.backend.wait_for(&what, RELAY_PORT, |_| true);
            }
            "mail_backend_haproxy" => {
                let _client = begin_login(connect(), kind);
                let client = self.ip(MEMBER).octets();
                self.backend.wait_for(&what, port_of(kind), |heard| {
                    heard.bytes.starts_with(PROXY_V2) && contains(&heard.bytes, &client)
                });
            }
            "mail_auth_headers" => {
                let _client = begin_login(connect(), kind);
                let port = format!("Auth-Protocol: {}", auth_protocol(kind));
                self.backend.wait_for(&what, AUTH_PORT, |heard| {
                    contains(&heard.bytes, b"X-Listener: marked")
                        && contains(&heard.bytes, port.as_bytes())
                });
            }
            _ => unreachable!("it has no value"),
        }
    }

    fn assert_only_member_is_served(&self, proxy: &Line, kind: &str) {
        let member = self.connect(MEMBER, kind);
        let said = read_until_closed(self.connect(STRANGER, kind));
        assert!(
            said.is_empty() || kind == "lmtp" && said.starts_with("421 "),
            "{kind}: {said}"
        );
        let rejection = |host| format!("{kind}: a client at {} was rejected", self.ip(host));
        wait_until(&rejection(STRANGER), || {
            proxy.log().contains(&rejection(STRANGER))
        });
        assert!(
            is_open(&member) && !proxy.log().contains(&rejection(MEMBER)),
            "{kind}"
        );
    }
}

/// A group that the test may give to a file. Under root no process of the test has it.
fn other_group() -> u32 {
    if nix::unistd::geteuid().is_root() {
        4242
    } else {
        nix::unistd::getegid().as_raw()
    }
}

fn auth_protocol(kind: &str) -> &str {
    match kind {
        "submission" => "smtp",
        "managesieve" => "sieve",
        other => other,
    }
}

fn read_until_closed(mut socket: TcpStream) -> String {
    let mut bytes = Vec::new();
    if let Err(error) = socket.read_to_end(&mut bytes) {
        assert_eq!(error.kind(), ErrorKind::ConnectionReset, "it stays open");
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Whether the other side has not closed, as far as has arrived.
fn is_open(mut socket: &TcpStream) -> bool {
    socket.set_nonblocking(true).unwrap();
    let read = socket.read_to_end(&mut Vec::new());
    read.is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
}

/// A client that may send its login next.
fn greeted(socket: TcpStream, kind: &str) -> Client {
    let (mut client, mut line) = Client::over(socket);
    if kind == "submission" {
        line = client.say("EHLO client.example.org");
    }
    let last = match kind {
        "submission" => "250 ",
        "managesieve" => "OK",
        _ => "",
    };
    while !line.starts_with(last) {
        assert!(!line.is_empty(), "{kind} has closed");
        line = client.line();
    }
    client
}

fn behind_balancer(mut socket: TcpStream, kind: &str) -> Client {
    let header = b"PROXY TCP4 192.0.2.9 192.0.2.1 4711 143\r\n";
    socket.write_all(header).unwrap();
    greeted(socket, kind)
}

fn asks_for_password(client: &mut Client, kind: &str) -> bool {
    let (command, challenge) = match kind {
        "imap" => ("a AUTHENTICATE PLAIN", "+"),
        "pop3" => ("AUTH PLAIN", "+ "),
        "submission" => ("AUTH PLAIN", "334"),
        _ => ("AUTHENTICATE \"PLAIN\"", "\"\""),
    };
    format!("{} ", client.say(command)).starts_with(challenge)
}

fn begin_login(socket: TcpStream, kind: &str) -> Client {
    let mut client = greeted(socket, kind);
    assert!(asks_for_password(&mut client, kind), "{kind}");
    let quote = if kind == "managesieve" { "\"" } else { "" };
    client.send(format!("{quote}AGFubgBzZWNyZXQ={quote}\r\n").as_bytes());
    client
}

/// Has no certificate, and remembers that one was asked for.
#[derive(Debug, Default)]
struct NoCertificate(AtomicBool);

impl ResolvesClientCert for NoCertificate {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.0.store(true, Ordering::Relaxed);
        None
    }

    fn has_certs(&self) -> bool {
        true
    }
}

struct Handshake {
    tickets: u32,
    /// The server has asked for a certificate.
    is_asked: bool,
}

/// Makes a handshake from the first byte, and reads until the server has closed.
fn handshake(mut socket: TcpStream) -> Handshake {
    let (mut config, resolver) = (trusting(), Arc::new(NoCertificate::default()));
    config.client_auth_cert_resolver = resolver.clone();
    let name = "proxy.example.org".try_into().unwrap();
    let mut tls = ClientConnection::new(Arc::new(config), name).unwrap();
    while tls.is_handshaking() {
        tls.complete_io(&mut socket).expect("a handshake");
    }
    // No protocol goes on for long after lines without a meaning.
    let mut stream = StreamOwned::new(tls, socket);
    stream.write_all(&b"?\r\n\n".repeat(50)).unwrap();
    stream.conn.send_close_notify();
    // The server may close in any way.
    let _ = stream.flush();
    let _ = stream.read_to_end(&mut Vec::new());
    Handshake {
        tickets: stream.conn.tls13_tickets_received(),
        is_asked: resolver.0.load(Ordering::Relaxed),
    }
}

/// The settings, or the keys for which `homing check` refuses them.
fn load(site: &Site, tables: &str) -> Result<Config, Vec<String>> {
    let text = site.text() + tables;
    match parse(
        &site.config(),
        &text,
        &SystemNetwork,
        &Sockets::FromSettings,
    ) {
        Ok(loaded) if loaded.warnings.iter().all(|warning| !warning.is_fault) => {
            Ok(loaded.settings)
        }
        Ok(loaded) => Err(loaded.warnings.into_iter().map(|fault| fault.key).collect()),
        Err(errors) => Err(errors.into_iter().map(|error| error.key).collect()),
    }
}

#[test]
fn each_key_of_each_listener_is_refused_or_seen_to_work() {
    let mut counts = Vec::new();
    // The first three say what listens where, which each probe relies on.
    for key in LISTENER_KEYS[3..].iter().map(|key| key.name) {
        let stage = Stage::new();
        let (mut site, lines) = (stage.site(), stage.lines(key));
        if key == "mail_auth_headers" {
            let server = format!("'http://{}:{AUTH_PORT}/'", stage.ip(BACKEND));
            site.change("mail_auth", &server);
        }
        let is_accepted = |place: &Place| match load(&site, &stage.table(&site, *place, &lines)) {
            Ok(_) => true,
            Err(keys) => {
                let is_named = |refused: &String| {
                    let name = refused.strip_prefix("listener.");
                    name.is_some_and(|name| name == "path" || lines.contains(&format!("{name} =")))
                };
                assert!(keys.iter().any(is_named), "{key} at {place:?}: {keys:?}");
                false
            }
        };
        let places = Vec::from_iter(Place::all().filter(is_accepted));
        let tables = places
            .iter()
            .map(|place| stage.table(&site, *place, &lines));
        let tables = String::from_iter(tables);
        let _auth = auth_of(&site);
        let proxy = Line::start(site.append(&tables));
        for &place in &places {
            stage.assert_effect(&proxy, place, key);
        }
        counts.push(format!("{key} {}", places.len()));
    }
    let expected = "mode 9, owner 9, group 9, fifo 1, allow 13, haproxy 4, haproxy_secured 4, ssl 7, \
                    client_certificate 4, ssl_options 7, backends 1, mail_backend_haproxy 4, mail_auth_headers 4";
    assert_eq!(counts.join(", "), expected);
}

fn auth_of(site: &Site) -> [EchoAuth; 2] {
    [("auth-login", false), ("auth-userdb", true)].map(|(name, is_userdb)| {
        let auth = EchoAuth::spawn(&site.path(name), is_userdb);
        fs::set_permissions(site.path(name), Permissions::from_mode(0o777)).unwrap();
        auth
    })
}

#[test]
fn a_narrower_allow_holds_after_an_upgrade_by_both_drivers() {
    for driver in ["'auto'", "'epoll'"] {
        let stage = Stage::new();
        let site = stage.site().set("io_driver", driver);
        let has_list = |place: &Place| place.is_tcp && !["ring", "health"].contains(&place.kind);
        let places = Vec::from_iter(Place::all().filter(has_list));
        let tables = |lines: &str| {
            String::from_iter(places.iter().map(|place| stage.table(&site, *place, lines)))
        };
        let (open, narrow) = (tables(""), tables(&stage.lines("allow")));
        let _auth = auth_of(&site);
        let mut proxy = Line::start(site.append(&open));
        let [member, stranger] = [MEMBER, STRANGER].map(|host| {
            let mut socket = stage.connect(host, "userdb");
            socket.write_all(b"VERSION\t1\t0\n").unwrap();
            assert!(socket.read(&mut [0]).unwrap() > 0, "auth greets");
            socket
        });
        proxy.site.replace_tables("listener", &narrow);
        proxy.site.write();
        proxy.upgrade();
        read_until_closed(stranger);
        assert!(is_open(&member));
        for place in &places {
            stage.assert_only_member_is_served(&proxy, place.kind);
        }
    }
}

#[test]
fn a_key_that_the_rest_of_the_file_makes_void_is_refused() {
    let stage = Stage::new();
    let mut site = stage.site();
    site.change(
        "haproxy_trusted_networks",
        "'10.4.0.0/24 10.5.0.2 2001:db8::/64'",
    );
    let refused = |site: &Site, kind, lines| {
        let table = stage.table(site, Place { kind, is_tcp: true }, lines);
        load(site, &table).err().unwrap_or_default().join(" ")
    };
    for (kind, lines, key) in [
        (
            "imap",
            "allow = '10.6.0.0/24'\nhaproxy = true",
            "listener.allow",
        ),
        (
            "imap",
            "allow = '10.4.0.0/24'\nhaproxy = true",
            "listener.allow",
        ),
        ("imap", "allow = '10.4.0.7 10.5.0.0/16'\nhaproxy = true", ""),
        ("imap", "allow = '10.6.0.0/24'", ""),
        ("imap", "allow = []", "listener.allow"),
        ("userdb", "allow = ''", "listener.allow"),
        (
            "imap",
            "mail_auth_headers = 'A: b'",
            "listener.mail_auth_headers",
        ),
        (
            "quota-status",
            "ssl_options = 'no_ticket'",
            "listener.ssl_options",
        ),
        ("lmtp", "ssl_options = 'no_ticket'", ""),
        (
            "imap",
            "ssl_options = ''\nclient_certificate = 'optional'",
            "listener.ssl_options",
        ),
        (
            "imap",
            "ssl_options = 'no_ticket'\nclient_certificate = 'optional'",
            "",
        ),
    ] {
        assert_eq!(refused(&site, kind, lines), key, "{kind}: {lines}");
    }
    site.remove("haproxy_trusted_networks");
    assert_eq!(refused(&site, "imap", "haproxy = true"), "listener.haproxy");
}

#[test]
fn each_key_of_each_check_is_refused_or_changes_it() {
    const TLS: &str = "tls = 'yes'\ntls_verify = false\n";
    const LOGIN: &str = "user = 'a'\npassword_file = '/a'\n";
    let site = Site::new();
    let mut refused = Vec::new();
    for protocol in listed(HEALTH_KEYS[1].accepts) {
        let check = |lines: &str| {
            let port = if lines.contains("port") {
                ""
            } else {
                "port = 7"
            };
            let table = format!("[[health_check]]\nprotocol = '{protocol}'\n{port}\n{lines}");
            load(&site, &table).map(|config| config.health_checks[0].clone())
        };
        for key in HEALTH_KEYS.iter().map(|key| key.name) {
            // What the table has without the key, and with it.
            let (without, with) = match key {
                "protocol" => continue,
                "name" | "tag" => ("", format!("{key} = 'other'")),
                "port" | "rise" | "fall" | "fall_share" => ("", format!("{key} = 9")),
                "interval" | "timeout" => ("", format!("{key} = '3 s'")),
                "failover" => ("", "failover = false".to_owned()),
                "haproxy" => ("", "haproxy = true".to_owned()),
                "backends" | "source" => ("", format!("{key} = '127.0.0.9'")),
                "tls" => (TLS, TLS.replace("yes", "starttls")),
                "tls_verify" | "tls_ca" => (TLS, "tls = 'yes'\ntls_ca = '/ca'".to_owned()),
                "tls_name" => (TLS, format!("{TLS}tls_name = 'other'")),
                "user" | "password_file" => ("", LOGIN.to_owned()),
                "mechanism" => (LOGIN, format!("{LOGIN}mechanism = 'login'")),
                _ => panic!("{key} needs a value here"),
            };
            match check(&with) {
                Ok(changed) => assert_ne!(Ok(changed), check(without), "{protocol}: {key}"),
                Err(_) => refused.push(format!("{protocol} {key}")),
            }
        }
        for (lines, key) in [
            ("mechanism = 'login'", "mechanism"),
            (&format!("{TLS}tls_ca = '/ca'"), "tls_ca"),
            ("tls_name = 'other'", "tls"),
        ] {
            assert_eq!(check(lines), Err(vec![format!("health_check.{key}")]));
        }
    }
    let of_logins =
        |protocol| ["user", "password_file", "mechanism"].map(|key| format!("{protocol} {key}"));
    let mut expected = ["tcp", "lmtp", "submission", "managesieve"]
        .map(of_logins)
        .concat();
    expected.push("tcp tls".to_owned());
    expected.sort();
    refused.sort();
    assert_eq!(refused, expected);
}

#[test]
fn the_probes_of_each_protocol_have_their_port_source_header_and_tls() {
    let stage = Stage::new();
    let (source, protocols) = (stage.ip(MEMBER), listed(HEALTH_KEYS[1].accepts));
    let mut site = stage.site().listen_unix("admin", "admin");
    for (protocol, port) in protocols.iter().zip(FIRST_PORT..) {
        site = site.append(&format!(
            "[[health_check]]\nprotocol = '{protocol}'\nport = {port}\ninterval = '1 s'\nsource = '{source}'\n\
             haproxy = true\ntls = 'yes'\ntls_verify = false\ntls_name = 'backend.example.org'\n"
        ));
    }
    let _proxy = Line::start(site);
    for (protocol, port) in protocols.iter().zip(FIRST_PORT..) {
        stage.backend.wait_for(protocol, port, |heard| {
            heard.from.ip() == source
                && heard.bytes.starts_with(PROXY_V2)
                && contains(&heard.bytes, b"backend.example.org")
        });
    }
}
