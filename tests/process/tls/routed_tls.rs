//! TLS with backends of LMTP and doveadm: those that demand Homing's certificate, and those that reject STARTTLS.

use std::fs;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;

use homing_kit::authority::Authority;
use homing_kit::base64::base64;
use rustls::{ServerConnection, StreamOwned};

use crate::process::rig::lmtp_backend::{Fault, connect, deliver, envelope, hello, lmtp_tier};
use crate::process::rig::stage::{lone, open_to_all, without_root};
use homing::tls::key_exchange::allowed_by;
use homing::tls::pem;
use homing::wire::tls::TlsPolicy;
use homing_kit::networks::Network;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::{Homing, Site, wait_until};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};

const PORT: u16 = 10_024;

/// What a backend says to a line, which is empty at the connect. The flag: TLS has begun.
type Script = fn(&str, bool) -> &'static str;

/// Answers lines up to STARTTLS, or the end.
fn converse(stream: impl Read + Write, script: Script, has_tls: bool) -> io::Result<()> {
    let (mut stream, mut line) = (BufReader::with_capacity(1, stream), String::new());
    while line.trim_end() != "STARTTLS" {
        line.clear();
        if stream.read_line(&mut line)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let answer = script(line.trim_end(), has_tls);
        stream.get_mut().write_all(answer.as_bytes())?;
    }
    Ok(())
}

/// A proxy with a listener of `kind` and a certificate of another CA than its backend demands.
struct Setup {
    homing: Homing,
    front: SocketAddr,
    authority: Authority,
    _network: Network,
}

impl Setup {
    fn start(kind: &str, script: Script) -> Setup {
        let (network, authority) = (Network::claim(), Authority::new());
        let [front, back] = [1, 11].map(|host| SocketAddr::from((network.address(host), PORT)));
        let (listener, tls) = (
            TcpListener::bind(back).unwrap(),
            demanding(&authority, back),
        );
        std::thread::spawn(move || {
            for mut socket in listener.incoming().flatten() {
                let tls = ServerConnection::new(Arc::clone(&tls)).unwrap();
                std::thread::spawn(move || {
                    socket.write_all(script("", false).as_bytes())?;
                    converse(&mut socket, script, false)?;
                    converse(StreamOwned::new(tls, socket), script, true)
                });
            }
        });
        let mut site = without_root(lone(Site::new()));
        open_to_all(&site);
        for (key, content) in [
            (
                "ssl_client_cert_file",
                Authority::new().give_client("proxy", 1),
            ),
            ("ssl_client_ca_file", authority.pem()),
            ("doveadm_password_file", "secret\n".to_owned()),
        ] {
            let file = site.path(key);
            fs::write(&file, content).unwrap();
            site = site.set(key, &format!("{file:?}"));
        }
        let homing = site
            .set("director_mail_servers", &format!("'{}'", back.ip()))
            .set(&format!("{kind}_backend_port"), &PORT.to_string())
            .append(&format!(
                "[[listener]]\ntype = '{kind}'\naddress = '{front}'\nallow = '127.0.0.0/8'\n"
            ))
            .start();
        Setup {
            homing,
            front,
            authority,
            _network: network,
        }
    }

    /// `succeeds` does not, until Homing has a certificate of the backend's CA.
    fn assert_needs_certificate(&self, succeeds: impl Fn() -> bool) {
        assert!(!succeeds());
        self.homing.wait_said("(alert ");
        let file = self.homing.site.path("ssl_client_cert_file");
        fs::write(file, self.authority.give_client("proxy", 1)).unwrap();
        wait_until("the backend accepts the certificate", succeeds);
    }
}

/// A server that demands a certificate of `authority`, and lacks AES-256 in TLS 1.3.
pub fn demanding(authority: &Authority, address: SocketAddr) -> Arc<ServerConfig> {
    let provider = allowed_by(&TlsPolicy {
        excluded_suites: vec![0x1302],
        ..TlsPolicy::default()
    });
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(pem::certificates(authority.pem().as_bytes()).unwrap());
    let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone());
    let (cert, key) = authority.give(address.ip());
    let key = pem::private_keys(key.as_bytes()).unwrap()[0].clone_key();
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_client_cert_verifier(verifier.build().unwrap())
        .with_single_cert(pem::certificates(cert.as_bytes()).unwrap(), key);
    Arc::new(config.unwrap())
}

#[test]
fn an_lmtp_backend_gets_homings_certificate() {
    let setup = Setup::start("lmtp", |line, has_tls| match line.split(' ').next() {
        Some("" | "STARTTLS") => "220 ready\r\n",
        Some("LHLO") if has_tls => "250-backend\r\n250 PIPELINING\r\n",
        Some("LHLO") => "250-backend\r\n250-STARTTLS\r\n250 PIPELINING\r\n",
        _ if has_tls => "250 2.0.0 OK\r\n",
        _ => "530 5.7.0 Must issue a STARTTLS command first\r\n",
    });
    setup.assert_needs_certificate(|| {
        let (mut mta, _) = Client::connect(setup.front);
        hello(&mut mta);
        let codes = envelope(&mut mta, &["ann"]);
        assert!(!codes[0].starts_with('5'), "the mail would bounce");
        codes == ["250"]
    });
}

#[test]
fn a_doveadm_backend_gets_homings_certificate() {
    let setup = Setup::start("doveadm", |line, has_tls| match line.split('\t').next() {
        Some("VERSION") => "VERSION\tdoveadm-client\t1\t2\n-\n",
        Some("PLAIN") if has_tls => "+\n",
        // A frame of channel 0: a value, and the status.
        _ if has_tls => "\0\0\0\0\x09INBOX\t\n+\n",
        _ => "",
    });
    setup.assert_needs_certificate(|| {
        let mut socket = TcpStream::connect(setup.front).unwrap();
        let plain = base64(b"\0doveadm\0secret");
        write!(socket, "VERSION\tdoveadm-server\t1\t0\nPLAIN\t{plain}\n").unwrap();
        let (mut script, _) = Client::over(socket);
        assert_eq!(script.line(), "+");
        script.send_raw(b"\tann\tmailbox list\n");
        script.line().starts_with("INBOX") && script.line() == "+"
    });
}

#[test]
fn an_lmtp_backend_that_rejects_starttls_gets_mail_at_this_machine() {
    let tier = lmtp_tier(1).without_proxies();
    let site = tier.settings(0);
    let backend = &tier.backends[0];
    backend.set(Fault::RejectsTls);
    let proxy = site.start();
    assert!(deliver(&mut connect(&tier), "ann", b"hello\r\n").starts_with("250 "));
    assert_eq!(backend.saved("ann").len(), 1);
    proxy.wait_said("rejects STARTTLS, using no TLS: 454 4.7.0 TLS not available");
}

#[test]
fn an_lmtp_backend_that_rejects_required_tls_gets_no_envelope() {
    for setting in ["mail_backend_tls", "ssl_client_ca_file"] {
        let tier = lmtp_tier(1).without_proxies();
        let site = tier.settings(0);
        let backend = &tier.backends[0];
        backend.set(Fault::RejectsTls);
        let authority = site.path("ca.pem");
        fs::write(&authority, Authority::new().pem()).unwrap();
        let value = match setting {
            "mail_backend_tls" => "\"starttls\"".to_owned(),
            _ => format!("{authority:?}"),
        };
        let _proxy = site.set(setting, &value).start();
        assert_eq!(
            envelope(&mut connect(&tier), &["ann"]),
            ["451"],
            "{setting}"
        );
        assert!(backend.has_read("STARTTLS"), "{setting}");
        assert!(
            !backend.has_read("XCLIENT") && !backend.has_read("MAIL"),
            "{setting}"
        );
    }
}
