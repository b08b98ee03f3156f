//! The dialer and inquiries over real sockets, with a backend that follows a script.

use std::io::{self, Read, Write};
use std::net::TcpListener;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use homing_core::locators::Locators;
use homing_kit::tls_client::verifying;
use homing_mail::capability_probe::{CapabilityProbe, Offered};
use homing_mail::sasl::Mechanism;
use homing_mail::{Protocol, proxy_protocol};
use homing_os::wake::Wake;
use homing_os::{clock, driver};
use homing_tls::TlsErrorKind;
use homing_user_table::permit::{FENCED_SEND_LIMIT, Lapse, Permit};
use homing_wire::identity::BackendService;
use rustls::pki_types::PrivateKeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use socket2::SockRef;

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
fn backend(has_implicit_tls: bool) -> (DialPlan, JoinHandle<io::Result<()>>) {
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
        verification: Verification::By(client.into()),
        name: Some(NAME.into()),
    };
    let route = DialPlan {
        header: ProxyHeader::Local,
        tls: match has_implicit_tls {
            true => TlsPlan::Implicit(tls),
            false => TlsPlan::OnRequest(tls),
        },
        ..DialPlan::plain(BackendService::named(address))
    };
    (route, thread::spawn(serve))
}

fn probe(routes: Vec<DialPlan>, limit: Duration) -> Vec<InquiryResult<Offered>> {
    let probes = routes
        .into_iter()
        .map(|route| (CapabilityProbe::new(Protocol::Pop3), route));
    inquire_all(
        probes,
        Dialer::for_inquiries(&SourceAddresses::default(), &Locators::default()),
        limit,
    )
    .unwrap()
}

#[test]
fn several_upstreams_on_one_driver_each_have_their_own_result() {
    let [(starttls, first), (implicit, second), (mut misnamed, third)] =
        [false, true, false].map(backend);
    if let TlsPlan::OnRequest(tls) = &mut misnamed.tls {
        tls.name = Some("other.test".into());
    }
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
    let route = DialPlan::plain(BackendService::named(address));
    let results = probe(vec![route], Duration::from_millis(50));
    assert!(matches!(results[..], [Err(UpstreamError::TimedOut)]));
}

/// Dials a new listener on loopback. Returns the source address and the send limit of the socket.
fn dial(dialer: Dialer<'_>) -> Result<(String, Option<Duration>), DialError> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let wake = Wake::new()?;
    let io = &mut *driver::by_epoll(wake.as_fd())?;
    let options = DialOptions {
        token: 1,
        connect_by: clock::mono().after(clock::nanos(LIMIT)),
        prepare: None,
    };
    let upstream = dialer.dial(
        DialPlan::plain(BackendService::named(listener.local_addr()?)),
        options,
        io,
    )?;
    let limit = SockRef::from(&io.fd(upstream.sock)).tcp_user_timeout()?;
    Ok((listener.accept()?.1.ip().to_string(), limit))
}

#[test]
fn only_connections_for_clients_depend_on_the_lease() {
    let sources = SourceAddresses::default();
    let permit = Permit::default();
    let locators = Locators::default();
    let for_clients = Dialer::for_clients(&sources, &locators, &permit);
    assert_eq!(dial(for_clients).unwrap().1, None, "without fencing");
    permit.set(u64::MAX - 2, Lapse::Fence);
    assert_eq!(dial(for_clients).unwrap().1, Some(FENCED_SEND_LIMIT));
    permit.set(0, Lapse::Fence);
    assert!(matches!(dial(for_clients), Err(DialError::Fenced)));
    assert_eq!(
        dial(Dialer::for_inquiries(&sources, &Locators::default()))
            .unwrap()
            .1,
        None
    );
}

#[test]
fn source_addresses_of_the_backends_family_take_turns() {
    let sources_of = |all: &[&str]| {
        let sources = SourceAddresses::new(all.iter().map(|ip| ip.parse().unwrap()).collect());
        [(); 3].map(|()| {
            dial(Dialer::for_inquiries(&sources, &Locators::default()))
                .unwrap()
                .0
        })
    };
    let used = sources_of(&["127.0.0.2", "::1", "127.0.0.3"]);
    assert_eq!(used, ["127.0.0.2", "127.0.0.3", "127.0.0.2"]);
    assert_eq!(sources_of(&["::1"]), ["127.0.0.1"; 3]);
}
