//! A backend that has a connection, and greets late. `backend_queue` has the connection that a listen queue has dropped.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use rustls::{ServerConnection, StreamOwned};

use crate::process::rig::stage::lone_site;
use crate::process::tls::backend_verification::Authority;
use homing::os::clock;
use homing_kit::networks::Network;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::wait_until;
use homing_kit::wrong_password;

/// Twice the time after which a greeting is late.
const LOOKUP: Duration = Duration::from_secs(3);

/// Greets, and accepts each command. The connection that finds `is_slow` set clears it, and waits for [`LOOKUP`] first.
fn serve(stream: impl Read + Write, is_slow: &AtomicBool) -> std::io::Result<()> {
    if is_slow.swap(false, Ordering::SeqCst) {
        thread::sleep(LOOKUP);
    }
    let mut stream = BufReader::new(stream);
    stream
        .get_mut()
        .write_all(b"* OK [CAPABILITY IMAP4rev1] ready\r\n")?;
    let mut line = String::new();
    while stream.read_line(&mut line)? > 0 {
        let tag = line.split(' ').next().unwrap_or_default();
        let response = wrong_password::imap_rejection(&line)
            .unwrap_or_else(|| format!("{tag} OK [CAPABILITY IMAP4rev1] done\r\n"));
        stream.get_mut().write_all(response.as_bytes())?;
        line.clear();
    }
    Ok(())
}

/// Ann's greeting is late, while Bob logs in again and again. `backend` serves one connection.
fn assert_one_connection(
    key: &str,
    value: &str,
    backend: impl Fn(TcpStream, &AtomicBool) -> std::io::Result<()> + Send + Sync + 'static,
) {
    let network = Network::claim();
    let listener = TcpListener::bind((network.address(11), 10143)).unwrap();
    let is_slow = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&is_slow);
    thread::spawn(move || {
        thread::scope(|scope| {
            for socket in listener.incoming().flatten() {
                scope.spawn(|| backend(socket, &flag));
            }
        });
    });
    let site = lone_site(&network).set("imap_backend_port", "10143");
    let proxy = site.set(key, value).start();
    // The probe for capabilities is over.
    proxy.wait_said("trust this proxy");
    let imap = (network.address(1), 1143).into();

    // One of the proxy's own checks may get the lookup in Ann's place.
    wait_until("Ann has waited for a lookup", || {
        let began = clock::mono();
        is_slow.store(true, Ordering::SeqCst);
        let ann = thread::spawn(move || {
            Client::log_in(imap, "ann");
            clock::mono().duration_since(began)
        });
        wait_until("the lookup has begun", || !is_slow.load(Ordering::SeqCst));
        wait_until("Ann is logged in", || {
            Client::log_in(imap, "bob");
            thread::sleep(Duration::from_millis(200));
            ann.is_finished()
        });
        let took = ann.join().unwrap();
        proxy.wait_said("<ann>");
        let log = proxy.log();
        assert!(!log.contains("listen queue has overflowed"), "{log}");
        took >= LOOKUP
    });
}

#[test]
fn a_slow_lookup_behind_a_proxy_header_causes_no_second_connection() {
    assert_one_connection("mail_backend_haproxy", "true", |mut socket, is_slow| {
        let mut head = [0; 16];
        socket.read_exact(&mut head)?;
        let length = u16::from_be_bytes([head[14], head[15]]);
        socket.read_exact(&mut vec![0; length.into()])?;
        serve(socket, is_slow)
    });
}

#[test]
fn a_late_greeting_inside_tls_causes_no_second_connection() {
    let config = Authority::new().server("backend");
    assert_one_connection(
        "mail_backend_tls",
        "'implicit'",
        move |mut socket, is_slow| {
            let mut tls = ServerConnection::new(Arc::clone(&config)).unwrap();
            tls.complete_io(&mut socket)?;
            serve(StreamOwned::new(tls, socket), is_slow)
        },
    );
}
