//! Homing in place of the nginx of a mail stack: settings for each listener, and tokens as in freenginx.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::Command;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use homing_kit::base64::base64;
use homing_kit::manual::block;
use homing_kit::standalone::homing::without_root;
use parking_lot::Mutex;

use crate::process::login::auth_server::{SASL_ERROR, Server};
use crate::process::rig::stage::{Stage, lone_site};
use homing_kit::imap_backend::OFFER;
use homing_kit::networks::Network;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::homing::{PROGRAM, run};
use homing_kit::standalone::{Site, clock, wait_until};

const PROXY_SIGNATURE: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";

/// A server that accepts every login of IMAP or submission, and returns the lines that it reads. With `has_header` it
/// hangs up on a connection without a PROXY header, as Dovecot does.
fn server(
    address: SocketAddr,
    greeting: &'static str,
    has_header: bool,
) -> Arc<Mutex<Vec<String>>> {
    let listener = TcpListener::bind(address).unwrap();
    let lines = Arc::<Mutex<Vec<String>>>::default();
    let read = Arc::clone(&lines);
    let talk = move |mut socket: TcpStream| -> std::io::Result<()> {
        if has_header {
            let mut head = [0; 16];
            socket.read_exact(&mut head)?;
            if !head.starts_with(PROXY_SIGNATURE) {
                return Ok(());
            }
            socket.read_exact(&mut vec![0; usize::from(head[15])])?;
        }
        write!(socket, "{greeting}\r\n")?;
        for line in BufReader::new(socket.try_clone()?).lines() {
            let line = line?;
            read.lock().push(line.clone());
            match line.split(' ').next().unwrap_or_default() {
                "EHLO" => write!(socket, "250-relay\r\n250 AUTH PLAIN\r\n")?,
                "AUTH" => write!(socket, "235 2.7.0 OK\r\n")?,
                tag => write!(socket, "{tag} OK done\r\n")?,
            }
        }
        Ok(())
    };
    thread::spawn(move || {
        for socket in listener.incoming().flatten() {
            let talk = talk.clone();
            thread::spawn(move || talk(socket));
        }
    });
    lines
}

#[test]
fn each_listener_has_its_own_headers_and_homing_places_the_users() {
    let network = Network::claim();
    let at = |last: u8, port: u16| SocketAddr::from((network.address(last), port));
    let greeting = "* OK [CAPABILITY IMAP4rev1] ready";
    let dovecots = [11, 12].map(|last| server(at(last, 10143), greeting, true));
    let postfix = server(at(40, 10025), "220 relay", false);
    let auth = Server::default();
    let settings = format!(
        "mail_auth = 'http://127.0.0.1:{}/'\nmail_auth_ignore_server = true\n\
         [[listener]]\ntype = 'imap'\naddress = '{}'\nmail_auth_headers = ['Auth-Port: 143']\n\
         mail_backend_haproxy = true\n\
         [[listener]]\ntype = 'submission'\naddress = '{}'\nmail_auth_headers = ['Auth-Port: 587']\n\
         backends = '{}'\n",
        auth.on_tcp(None),
        at(1, 1143),
        at(1, 1587),
        at(40, 10025),
    );
    let site = without_root(Site::new()).alone();
    let headers = site.path("headers");
    std::fs::write(&headers, "X-Auth-Key: sesame\nauth-port: 25\n").unwrap();
    crate::process::rig::stage::open_to_all(&site);
    let backends = format!("\"{}-{}\"", network.address(11), network.address(12));
    let proxy = site
        .set("director_mail_servers", &backends)
        .set("imap_backend_port", "10143")
        .set("mail_auth_header_file", &format!("{headers:?}"))
        .append(&settings)
        .start();

    for number in 0..20 {
        Client::log_in(at(1, 1143), &format!("misled{number}"));
    }
    for dovecot in &dovecots {
        assert!(dovecot.lock().iter().any(|line| line.contains("\"misled")));
    }
    assert_eq!(proxy.users(), 20);
    let (mut sender, _) = Client::connect(at(1, 1587));
    let mut line = sender.say("EHLO pc");
    while line.starts_with("250-") {
        line = sender.line();
    }
    let answer = sender.say(&format!("AUTH PLAIN {}", base64(b"\0misled0\0secret")));
    assert!(answer.starts_with("235 "), "{answer}");
    assert!(!postfix.lock().contains(&String::new()), "a PROXY header");

    let asked = auth.asked.lock().clone();
    for (request, port) in [(&asked[0], 143), (&asked[20], 587)] {
        let end = format!("\r\nX-Auth-Key: sesame\r\nAuth-Port: {port}\r\n\r\n");
        assert!(request.ends_with(&end), "{request}");
    }
    for last in [11, 12] {
        let backend = network.address(last);
        proxy.wait_said(&format!("backend {backend} passes check imap-10143"));
    }
}

#[test]
fn keys_of_a_listener_that_cannot_work_are_refused() {
    let network = Network::claim();
    let second = |kind: &str| {
        let address = network.address(1);
        format!("[[listener]]\ntype = \"{kind}\"\naddress = \"{address}:2000\"\n")
    };
    for (text, expected) in [
        (
            second("imap") + "mail_backend_haproxy = true",
            "has another value, and its logins go to the same port",
        ),
        (
            second("lmtp") + "allow = \"127.0.0.1\"\nmail_backend_haproxy = true",
            "Only a listener whose clients log in",
        ),
        (
            "mail_auth_headers = [\"A: 1\", \"B: 2\\r\\nAuth-User: root\"]".to_owned(),
            "Item 2 is not a header",
        ),
        (
            "mail_auth_headers = \"Auth-Port 143\"".to_owned(),
            "Item 1 is not a header",
        ),
    ] {
        let site = lone_site(&network).append(&text);
        site.write();
        let mut command = Command::new(PROGRAM);
        command.arg("check").arg(site.config());
        let (status, _, said) = run(command);
        assert!(status == 78 && said.contains(expected), "{text}: {said}");
    }
}

#[test]
fn tokens_reach_the_auth_server_on_request_and_its_error_reaches_the_client() {
    let auth = Server::default();
    let recipe = block("docs/guides/authentication.md", "toml", "mail_auth_oauth2");
    let (key, value) = recipe.lines().last().unwrap().split_once(" = ").unwrap();
    let mut stage = Stage::with_offers(&[OFFER], |site| {
        let url = auth.on_unix(&site);
        site.set("mail_auth", &url)
    });
    let greeting = |stage: &Stage| Client::connect(stage.imap).1;
    assert!(!greeting(&stage).contains("OAUTH"));
    stage.homing.site.change(key, value);
    stage.homing.site.write();
    stage.homing.signal(nix::sys::signal::Signal::SIGHUP);
    wait_until("tokens are offered", || {
        greeting(&stage).contains("AUTH=XOAUTH2 AUTH=OAUTHBEARER")
    });

    for (mechanism, name, goodbye) in [
        ("XOAUTH2", "user=ann", ""),
        ("OAUTHBEARER", "n,a=ann,", "AQ=="),
    ] {
        let command = |token: &str| {
            let message = format!("{name}\x01auth=Bearer {token}\x01\x01");
            format!("a AUTHENTICATE {mechanism} {}", base64(message.as_bytes()))
        };
        let (mut client, _) = Client::connect(stage.imap);
        let start = clock::now();
        assert_eq!(client.ask(&command("expired")), format!("+ {SASL_ERROR}"));
        assert!(start.elapsed() >= Duration::from_secs(1), "Auth-Wait");
        assert_eq!(client.say(goodbye), "a NO Invalid token");
        let answer = client.ask(&command("valid"));
        assert!(answer.starts_with("a OK"), "{answer}");
        let method = mechanism.to_lowercase();
        let headers = format!("Auth-Method: {method}\r\nAuth-User: ann\r\nAuth-Pass: valid\r\n");
        assert!(auth.asked.lock().last().unwrap().contains(&headers));
    }
    let backend = &stage.backends[0];
    assert_eq!(backend.count_read("LOGIN \"ann\" \"secret\""), 2);
    // Without Auth-Pass the token is the password.
    let message = base64(b"user=ben\x01auth=Bearer secret\x01\x01");
    let answer = Client::connect(stage.imap)
        .0
        .ask(&format!("a AUTHENTICATE XOAUTH2 {message}"));
    assert!(answer.starts_with("a OK"), "{answer}");
    assert!(backend.has_read("LOGIN \"ben\" \"secret\""));
    // A password gets no challenge.
    let answer = Client::connect(stage.imap).0.ask("a LOGIN ann expired");
    assert_eq!(answer, "a NO Invalid token");
}
