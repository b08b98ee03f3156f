//! Inquiries over real sockets, with a backend that follows a script.

use std::io::{self, Read, Write};
use std::net::TcpListener;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use homing_kit::tls_client::verifying;
use homing_mail::capability_probe::{CapabilityProbe, Offered};
use homing_mail::sasl::Mechanism;
use homing_mail::{Protocol, proxy_protocol};
use homing_net::TlsErrorKind;
use rustls::pki_types::PrivateKeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned};

use super::*;

const NAME: &str = "backend.test";
const LIMIT: Duration = Duration::from_secs(60);

/// Expects each request, and sends its response.
fn follow(peer: &mut (impl Read + Write), script: &[(&[u8], &str)]) -> io::Result<()> {
    for (request, response) in script {
        let mut read = vec![0; request.len()];
        peer.read_exact(&mut read)?;
        assert_eq!(read, *request);
        peer.write_all(response.as_bytes())?;
    }
    Ok(())
}

/// A POP3 backend that expects a PROXY header, and offers other mechanisms before TLS than after it.
fn backend(has_implicit_tls: bool) -> (InquiryRoute, JoinHandle<io::Result<()>>) {
    let made = rcgen::generate_simple_self_signed([NAME.to_owned()]).unwrap();
    let key = PrivateKeyDer::try_from(made.signing_key.serialize_der()).unwrap();
    let client = verifying(vec![made.cert.der().clone()]).unwrap();
    let server = ServerConfig::builder_with_provider(Arc::clone(client.crypto_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![made.cert.der().clone()], key)
        .unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let serve = move || {
        let mut socket = listener.accept()?.0;
        socket.set_read_timeout(Some(LIMIT))?;
        follow(&mut socket, &[(&proxy_protocol::write(None), "")])?;
        let greeting: (&[u8], _) = (b"", "+OK ready\r\n");
        if !has_implicit_tls {
            let list = "+OK\r\nSTLS\r\nSASL XOAUTH2\r\n.\r\n";
            follow(
                &mut socket,
                &[greeting, (b"CAPA\r\n", list), (b"STLS\r\n", "+OK\r\n")],
            )?;
        }
        let mut tls = StreamOwned::new(ServerConnection::new(server.into()).unwrap(), socket);
        let script = [
            greeting,
            (b"CAPA\r\n", "+OK\r\nSASL PLAIN\r\n.\r\n"),
            (b"QUIT\r\n", ""),
        ];
        follow(&mut tls, &script[usize::from(!has_implicit_tls)..])
    };
    let tls = UpstreamTls {
        config: client.into(),
        ip: address.ip(),
        name: Some(NAME.into()),
    };
    let route = InquiryRoute {
        address,
        header: ProxyHeader::Local,
        tls: Some(tls),
        has_implicit_tls,
    };
    (route, thread::spawn(serve))
}

fn probe(routes: Vec<InquiryRoute>, limit: Duration) -> Vec<InquiryResult<Offered>> {
    let probes = routes
        .into_iter()
        .map(|route| (CapabilityProbe::new(Protocol::Pop3), route));
    inquire_all(probes, |to| homing_net::socket(None, to), limit).unwrap()
}

#[test]
fn several_upstreams_on_one_driver_each_have_their_own_result() {
    let [(starttls, first), (implicit, second), (mut misnamed, third)] =
        [false, true, false].map(backend);
    misnamed.tls.as_mut().unwrap().name = Some("other.test".into());
    let mut results = probe(vec![starttls, implicit, misnamed], LIMIT);
    let error = results.pop().unwrap().unwrap_err();
    assert!(
        matches!(&error, UpstreamError::Tls(it) if it.kind() == TlsErrorKind::UntrustedPeer),
        "{error}"
    );
    for (result, has_starttls) in results.into_iter().zip([true, false]) {
        let (offered, own) = result.unwrap();
        assert_eq!(
            (offered.mechanisms, offered.starttls),
            (vec![Mechanism::Plain], has_starttls)
        );
        assert_eq!(own, Some([127, 0, 0, 1].into()));
    }
    let followed = [first, second, third].map(|it| it.join().unwrap().is_ok());
    assert_eq!(followed, [true, true, false]);
}

#[test]
fn a_backend_that_never_greets_times_out() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let route = InquiryRoute {
        address,
        header: ProxyHeader::None,
        tls: None,
        has_implicit_tls: false,
    };
    let results = probe(vec![route], Duration::from_millis(50));
    assert!(matches!(results[..], [Err(UpstreamError::TimedOut)]));
}
