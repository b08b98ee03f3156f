//! The group of the key exchange, the round trips that it takes, and the size of a handshake.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;

use homing::tls::key_exchange::all_groups;
use rustls::crypto::aws_lc_rs::kx_group::{SECP256R1, SECP384R1, X25519, X25519MLKEM768};
use rustls::crypto::{CryptoProvider, SupportedKxGroup};
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::version::{TLS12, TLS13};
use rustls::{
    ClientConfig, ClientConnection, HandshakeKind, NamedGroup, RootCertStore, ServerConfig,
    SupportedProtocolVersion,
};

use crate::process::rig::stage::Stage;
use crate::process::tls::certificates::{make, with_certificates};
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::standalone::client::Client;

const NAME: &str = "imap.example.org";

fn provider(groups: &[&'static dyn SupportedKxGroup]) -> Arc<CryptoProvider> {
    Arc::new(CryptoProvider {
        kx_groups: groups.to_vec(),
        ..CryptoProvider::clone(&all_groups())
    })
}

/// A client that sends a key share for the first group.
fn client(
    groups: &[&'static dyn SupportedKxGroup],
    version: &'static SupportedProtocolVersion,
    roots: RootCertStore,
) -> ClientConnection {
    let config =
        ClientConfig::builder_with_provider(provider(groups)).with_protocol_versions(&[version]);
    let config = config
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    ClientConnection::new(Arc::new(config), NAME.try_into().unwrap()).unwrap()
}

/// The ClientHello of a usual client.
pub fn client_hello() -> Vec<u8> {
    let mut hello = Vec::new();
    let mut tls = client(
        &[X25519, SECP256R1, SECP384R1],
        &TLS13,
        RootCertStore::empty(),
    );
    tls.write_tls(&mut hello).unwrap();
    hello
}

fn after_starttls(imap: SocketAddr) -> TcpStream {
    let socket = TcpStream::connect(imap).unwrap();
    let (mut client, _) = Client::over(socket.try_clone().unwrap());
    assert!(client.ask("a STARTTLS").starts_with("a OK"));
    socket
}

#[test]
fn a_usual_client_gets_a_fast_group_in_one_round_trip_and_p384_alone_works() {
    let live = tempfile::tempdir().unwrap();
    let mut roots = RootCertStore::empty();
    roots.add(make(live.path(), NAME).into()).unwrap();
    let stage = Stage::start(|site| with_certificates(site, live.path()));
    stage.homing.wait_said("certificates for mail clients: 1");
    let cases: [(&[_], _, _); 7] = [
        (
            &[X25519MLKEM768, X25519, SECP384R1],
            &TLS13,
            NamedGroup::X25519MLKEM768,
        ),
        (&[X25519MLKEM768, SECP384R1], &TLS12, NamedGroup::secp384r1),
        (&[X25519, SECP256R1, SECP384R1], &TLS13, NamedGroup::X25519),
        (&[SECP256R1, SECP384R1], &TLS13, NamedGroup::secp256r1),
        (&[X25519, SECP256R1, SECP384R1], &TLS12, NamedGroup::X25519),
        (&[SECP384R1], &TLS13, NamedGroup::secp384r1),
        (&[SECP384R1], &TLS12, NamedGroup::secp384r1),
    ];
    for (groups, version, expected) in cases {
        let (mut tls, mut socket) = (
            client(groups, version, roots.clone()),
            after_starttls(stage.imap),
        );
        while tls.is_handshaking() {
            tls.complete_io(&mut socket).unwrap();
        }
        let group = tls.negotiated_key_exchange_group().map(|it| it.name());
        assert_eq!(
            (group, tls.handshake_kind()),
            (Some(expected), Some(HandshakeKind::Full)),
            "{groups:?}"
        );
    }
}

#[test]
fn a_backend_that_has_only_p384_is_reached() {
    let made = rcgen::generate_simple_self_signed([NAME.to_owned()]).unwrap();
    let key = PrivatePkcs8KeyDer::from(made.signing_key.serialize_der());
    let config = ServerConfig::builder_with_provider(provider(&[SECP384R1]))
        .with_safe_default_protocol_versions();
    let config = config.unwrap().with_no_client_auth();
    let config = Arc::new(
        config
            .with_single_cert(vec![made.cert.der().clone()], key.into())
            .unwrap(),
    );
    let stage = Stage::with_backends(
        1,
        |_, at| Backend::with_tls(at, Arc::clone(&config)),
        |site| site,
    );
    assert_eq!(
        Client::log_in(stage.imap, "ann").ask("b NOOP"),
        "b OK done NOOP"
    );
    assert!(stage.backends[0].has_read("STARTTLS"));
}

/// The second one follows the server's request for another key share.
#[test]
fn a_first_or_second_hello_over_16_kb_is_refused() {
    let stage = Stage::with_offers(&[OFFER], |site| site);
    let mut retried = Vec::new();
    let mut tls = client(&[SECP384R1, X25519], &TLS13, RootCertStore::empty());
    tls.write_tls(&mut retried).unwrap();
    let record = |content: &[u8]| [&[22, 3, 3, 0x20, 0], content].concat();
    let long = [&[1, 0, 0xf0, 0][..], &[0; 3 * 0x2000 - 4]].concat();
    for (count, first) in [(1, &[][..]), (2, &retried)] {
        let mut socket = after_starttls(stage.imap);
        socket.write_all(first).unwrap();
        if !first.is_empty() {
            assert!(socket.read(&mut [0; 4096]).unwrap() > 0);
        }
        // It may hang up before it has taken all.
        let _ = socket.write_all(&long.chunks(0x2000).flat_map(record).collect::<Vec<u8>>());
        homing_kit::standalone::wait_until("the refusal", || {
            stage.homing.log().matches("more than 16 KB").count() == count
        });
    }
}

#[cfg(feature = "interop")]
mod interop {
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn openssl_sends_one_hello() {
        let stage = Stage::start(|site| site);
        for (groups, key) in [
            ("X25519:P-256:P-384", "X25519"),
            ("P-384", "ECDH, secp384r1"),
        ] {
            let output = Command::new("openssl")
                .args([
                    "s_client",
                    "-starttls",
                    "imap",
                    "-msg",
                    "-groups",
                    groups,
                    "-connect",
                ])
                .arg(stage.imap.to_string())
                .stdin(Stdio::null())
                .output();
            let said = String::from_utf8(output.expect("openssl").stdout).unwrap();
            assert!(said.contains(&format!("Temp Key: {key}")), "{said}");
            assert_eq!(said.matches("ClientHello").count(), 1, "{said}");
        }
    }

    #[test]
    fn a_client_with_only_foreign_alpn_names_or_only_cbc_is_refused_and_the_log_says_why() {
        let stage = Stage::with_offers(&[OFFER], |site| site);
        for (options, refusal) in [
            ("-alpn h2,imap", None),
            (
                "-alpn h2,http/1.1",
                Some("the client asks for another protocol by ALPN"),
            ),
            (
                "-tls1_2 -alpn pop3",
                Some("by ALPN; point it at the port of that protocol, the client offers TLS 1.2"),
            ),
            ("-tls1_2 -cipher SHA1", Some("a device with only CBC")),
            (
                "-verify_return_error",
                Some("does not know the CA of Homing's certificate (alert 48)"),
            ),
        ] {
            let words = format!("s_client -starttls imap {options} -connect {}", stage.imap);
            let mut openssl = Command::new("openssl");
            let output = openssl
                .args(words.split(' '))
                .stdin(Stdio::null())
                .output()
                .expect("openssl");
            assert_eq!(output.status.success(), refusal.is_none(), "{output:?}");
            refusal
                .into_iter()
                .for_each(|it| stage.homing.wait_said(it));
        }
    }
}
