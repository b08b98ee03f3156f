//! Graceful commands judge a phone by its progress, and not by what the kernel has taken for it.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::thread;
use std::time::Duration;

use socket2::{Domain, SockFilter, SockRef, Socket, Type};

use homing_kit::e2e::{Dovecot, PATIENCE, Version, wait_until};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::line::Line;
use homing_kit::tier::Tier;

const POP3_PORT: u16 = 1110;

/// A site at which ann has one mail of 96 KB.
fn start() -> Tier<Dovecot, Line> {
    let tier = Tier::builder()
        .dovecots(&[Version::V23])
        .imap()
        .listener("pop3", POP3_PORT, "")
        .set("pop3_backend_port", "10110")
        .start_upgradable();
    let mail = format!(
        "Subject: photos\n\n{}",
        format!("{:94}\n", "x").repeat(1000)
    );
    fs::write(tier.path("mail"), mail).unwrap();
    let input = File::open(tier.path("mail")).unwrap().into();
    let saved = tier.backends[0].doveadm_reading(&["save", "-u", "ann"], input);
    assert_eq!(saved.1, Some(0), "{saved:?}");
    tier
}

/// A connection whose kernel takes little more than its program has read.
fn narrow_connection(to: SocketAddr) -> TcpStream {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    socket.set_recv_buffer_size(4096).unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    socket.connect(&to.into()).unwrap();
    socket.into()
}

/// From now on the socket acknowledges nothing, as if its phone had lost the network.
fn lose_network(socket: &TcpStream) {
    let drop_all = SockFilter::new(libc::BPF_RET as u16, 0, 0, 0);
    SockRef::from(socket).attach_filter(&[drop_all]).unwrap();
}

fn sessions_at_backend(tier: &Tier<Dovecot, Line>) -> usize {
    let (list, status) = tier.backends[0].doveadm(&["who", "-1"]);
    assert_eq!(status, Some(0), "{list}");
    list.matches("ann").count()
}

/// `is_upgraded`: a new process takes the session over when the kernel has the whole mail.
fn a_slow_download_is_followed_by_its_dele(is_upgraded: bool) {
    let mut tier = start();
    let mut socket = narrow_connection((tier.proxy_ip(0), POP3_PORT).into());
    let (mut phone, _) = Client::over(socket.try_clone().unwrap());
    phone.say("USER ann");
    assert!(
        phone
            .say(&format!("PASS {}", tier.site.password))
            .starts_with("+OK")
    );
    socket.write_all(b"RETR 1\r\n").unwrap();
    socket.peek(&mut [0]).unwrap();
    if is_upgraded {
        tier.proxies[0].upgrade();
    }
    thread::scope(|scope| {
        scope.spawn(|| tier.answer(0, &["user", "kick", "--within", "5m", "ann"]));
        // At 12 KB a second the download outlasts the pause of POP3.
        let (mut mail, mut piece) = (Vec::new(), [0; 1200]);
        while !mail.ends_with(b"\r\n.\r\n") {
            let count = socket.read(&mut piece).unwrap();
            assert!(
                count > 0,
                "the session has ended after {} bytes",
                mail.len()
            );
            mail.extend(&piece[..count]);
            thread::sleep(Duration::from_millis(100));
        }
        assert!(phone.say("DELE 1").starts_with("+OK"));
        assert!(phone.say("QUIT").starts_with("+OK"));
    });
    let left = tier.backends[0].doveadm(&["mailbox", "status", "-u", "ann", "messages", "INBOX"]);
    assert_eq!(left.0.trim(), "INBOX messages=0");
}

#[test]
fn a_kick_waits_for_a_slow_download() {
    a_slow_download_is_followed_by_its_dele(false);
}

#[test]
fn a_kick_waits_for_a_slow_download_from_before_an_upgrade() {
    a_slow_download_is_followed_by_its_dele(true);
}

/// The phone loses its network before the response to this command. The drain would wait for an hour.
fn a_vanished_phone_does_not_hold_up_a_drain(command: &str) {
    let tier = start();
    let mut socket = TcpStream::connect(tier.imap(0)).unwrap();
    let (mut phone, _) = Client::over(socket.try_clone().unwrap());
    let login = format!("a LOGIN ann {}", tier.site.password);
    assert!(phone.ask(&login).starts_with("a OK"));
    assert!(phone.ask("b SELECT INBOX").starts_with("b OK"));
    lose_network(&socket);
    socket.write_all(command.as_bytes()).unwrap();
    wait_until("Dovecot lists the session", PATIENCE, || {
        sessions_at_backend(&tier) == 1
    });
    tier.answer(0, &["proxy", "drain", "--within", "1h", "--force"]);
    wait_until("the session has ended", PATIENCE, || {
        sessions_at_backend(&tier) == 0
    });
}

#[test]
fn a_phone_that_has_vanished_in_idle_does_not_hold_up_a_drain() {
    a_vanished_phone_does_not_hold_up_a_drain("c IDLE\r\n");
}

#[test]
fn a_phone_that_has_vanished_in_a_download_does_not_hold_up_a_drain() {
    a_vanished_phone_does_not_hold_up_a_drain("c FETCH 1 BODY.PEEK[]<0.32000>\r\n");
}
