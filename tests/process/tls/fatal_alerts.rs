//! What a peer has sent before a fatal alert is delivered, also if both come in one segment.
//!
//! `tests/library/tls_records/` tries every other cut.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;

use aws_lc_rs::aead::{AES_128_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use homing_kit::authority::Authority;
use homing_kit::tls_client::trusting;
use homing_kit::wrong_password;
use homing_tls::chain::Chain;
use homing_tls::key_exchange::all_groups;
use rustls::crypto::cipher;
use rustls::sign::SingleCertAndKey;
use rustls::{
    ClientConnection, Connection, ConnectionTrafficSecrets, ServerConfig, ServerConnection,
    StreamOwned,
};

use crate::process::rig::stage::{Stage, lone_site, without_root};
use homing_kit::imap_backend::OFFER;
use homing_kit::networks::Network;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::{SOON, wait_until};

const ILLEGAL_PARAMETER: u8 = 47;
const INTERNAL_ERROR: u8 = 80;
const RECORD_LAYERS: [&str; 2] = ["'homing'", "'rustls'"];

/// Sends `text` and a fatal alert in one write. The connection has TLS 1.3 with AES-128-GCM, which Homing
/// offers first.
fn send_with_alert(mut tls: Connection, socket: &mut TcpStream, text: &str, alert: u8) {
    let mut bytes = Vec::new();
    tls.writer().write_all(text.as_bytes()).unwrap();
    while tls.wants_write() {
        tls.write_tls(&mut bytes).unwrap();
    }
    // rustls sends no alert on demand.
    let (sequence, secrets) = tls.dangerous_extract_secrets().unwrap().tx;
    let ConnectionTrafficSecrets::Aes128Gcm { key, iv } = secrets else {
        panic!("another cipher");
    };
    let key = LessSafeKey::new(UnboundKey::new(&AES_128_GCM, key.as_ref()).unwrap());
    let nonce = Nonce::assume_unique_for_key(cipher::Nonce::new(&iv, sequence).0);
    let header = [23, 3, 3, 0, 19];
    let mut content = vec![2, alert, 21];
    key.seal_in_place_append_tag(nonce, Aad::from(header), &mut content)
        .unwrap();
    socket
        .write_all(&[&bytes[..], &header, &content].concat())
        .unwrap();
}

/// Sends `commands` over TLS and reads up to the line that begins with `last`. Then sends `text` and the alert.
fn fail_as_client(to: SocketAddr, commands: &str, last: &str, text: &str, alert: u8) -> TcpStream {
    let socket = TcpStream::connect(to).unwrap();
    socket.set_read_timeout(Some(SOON)).unwrap();
    let tls = ClientConnection::new(Arc::new(trusting()), "localhost".try_into().unwrap());
    let mut stream = StreamOwned::new(tls.unwrap(), socket);
    stream.write_all(commands.as_bytes()).unwrap();
    let mut lines = BufReader::new(&mut stream).lines();
    assert!(lines.any(|line| line.unwrap().starts_with(last)));
    send_with_alert(stream.conn.into(), &mut stream.sock, text, alert);
    stream.sock
}

#[test]
fn a_backend_gets_the_command_before_a_clients_alert() {
    for records in RECORD_LAYERS {
        let stage = Stage::with_offers(&[OFFER], |site| {
            site.append("ssl = true\n").set("tls_records", records)
        });
        let login = "a LOGIN ann secret\r\n";
        let mut socket = fail_as_client(stage.imap, login, "a OK", "last NOOP\r\n", INTERNAL_ERROR);
        wait_until("the command", || stage.backends[0].has_read("last NOOP"));
        // The alert ends the session, though the client keeps its socket open.
        socket.read_to_end(&mut Vec::new()).unwrap();
    }
}

#[test]
fn the_log_names_no_ticket_if_a_client_rejects_a_message() {
    let stage = Stage::with_offers(&[OFFER], |site| site.append("ssl = true\n"));
    let _socket = fail_as_client(stage.imap, "", "* OK", "a NOOP\r\n", ILLEGAL_PARAMETER);
    stage
        .homing
        .wait_said("(alert 47); try ssl_options = \"no_ticket\" at its listener");
}

/// An IMAP server with TLS. It answers LOGIN for `sudden`, and FETCH, with an alert behind the answer.
fn serve(tls: ServerConnection, socket: TcpStream) -> std::io::Result<()> {
    let mut stream = BufReader::new(StreamOwned::new(tls, socket));
    let mut answer = "* OK [CAPABILITY IMAP4rev1] ready\r\n".to_owned();
    let mut line = String::new();
    while !line.contains("FETCH") && !line.contains("sudden") {
        stream.get_mut().write_all(answer.as_bytes())?;
        line.clear();
        stream.read_line(&mut line)?;
        let (tag, _) = line
            .split_once(' ')
            .ok_or(std::io::ErrorKind::UnexpectedEof)?;
        answer = wrong_password::imap_rejection(&line)
            .unwrap_or_else(|| format!("{tag} OK [CAPABILITY IMAP4rev1] done\r\n"));
    }
    let mut stream = stream.into_inner();
    send_with_alert(
        stream.conn.into(),
        &mut stream.sock,
        &answer,
        INTERNAL_ERROR,
    );
    // Only the alert says that the session is over.
    stream.sock.read_to_end(&mut Vec::new()).map(drop)
}

#[test]
fn a_client_gets_the_answer_before_a_backends_alert() {
    let network = Network::claim();
    let (cert, key) = Authority::new().give(network.address(11).into());
    let chain = Chain::of("", cert.as_bytes(), key.as_bytes()).unwrap();
    let mut config = ServerConfig::builder_with_provider(all_groups())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(chain.key)));
    config.enable_secret_extraction = true;
    let config = Arc::new(config);
    let listener = TcpListener::bind((network.address(11), 10_993)).unwrap();
    std::thread::spawn(move || {
        for socket in listener.incoming().flatten() {
            let tls = ServerConnection::new(Arc::clone(&config)).unwrap();
            std::thread::spawn(move || serve(tls, socket));
        }
    });
    for records in RECORD_LAYERS {
        let _proxy = without_root(lone_site(&network))
            .set("imap_backend_port", "10993")
            .set("mail_backend_tls", "'implicit'")
            .set("tls_records", records)
            .start();
        let imap = (network.address(1), 1143).into();
        let mut client = Client::log_in(imap, "ann");
        let answer = client.say("b FETCH 1 FLAGS");
        assert!(answer.starts_with("b OK"), "{records}: {answer}");
        assert!(client.is_cut_off());
        assert!(Client::log_in(imap, "sudden").is_cut_off());
    }
}
