//! Every protocol but IMAP: logins, and clients of ill will.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use crate::process::rig::services::{ALL, MANAGESIEVE, SUBMISSION, Served, Spoken};
use crate::process::rig::stage::order;
use homing_kit::standalone::{SOON, wait_until};

/// What nobody may make Homing need, in KiB.
const ROOM: u64 = 32 * 1024;

/// Sends bytes as far as they are taken, and reads up to the end, which must come.
fn talk(to: SocketAddr, bytes: &[u8]) -> String {
    let mut stream = TcpStream::connect(to).expect("Homing listens");
    stream.set_read_timeout(Some(SOON)).unwrap();
    stream.set_write_timeout(Some(SOON)).unwrap();
    // It may hang up before it has taken all.
    let _ = stream.write_all(bytes);
    let mut said = Vec::new();
    if let Err(error) = stream.read_to_end(&mut said) {
        assert_eq!(
            error.kind(),
            std::io::ErrorKind::ConnectionReset,
            "it must end"
        );
    }
    String::from_utf8_lossy(&said).into_owned()
}

fn each(test: fn(Spoken, &Served)) {
    for spoken in ALL {
        test(spoken, &Served::start(spoken));
    }
}

#[test]
fn sessions_are_relayed_listed_and_counted() {
    each(|spoken, served| {
        let (mut reader, _) = spoken.connect(served.front);
        let (command, done) = spoken.command;
        // In one packet: the second line is the backend's.
        let login = spoken.login("ann", "secret");
        let answer = reader.say(&format!("{login}\r\n{command}"));
        assert!(answer.starts_with(spoken.ok), "{answer}");
        assert_eq!(reader.line(), done);
        let session = &served.sessions()[0];
        assert_eq!(
            (&session["user"], &session["protocol"]),
            (&"ann".into(), &spoken.name.into())
        );
        let count = format!("homing_mail_sessions{{protocol=\"{}\"}} 1.0", spoken.name);
        assert!(served.metrics().contains(&count), "{count}");
        let (mut wrong, _) = spoken.connect(served.front);
        assert_eq!(wrong.say(&spoken.login("ann", "wrong")), spoken.refused);
        let again = wrong.say(&spoken.login("ann", "secret"));
        assert!(again.starts_with(spoken.ok), "{again}");
    });
}

#[test]
fn what_has_no_end_ends_the_connection() {
    each(|spoken, served| {
        let before = served.homing.memory();
        let endless = vec![b'x'; 8 << 20];
        for begin in ["", spoken.endless] {
            talk(served.front, &[begin.as_bytes(), &endless].concat());
        }
        let grown = served.homing.memory().saturating_sub(before);
        assert!(grown < ROOM, "{grown} KiB more");
    });
}

#[test]
fn commands_behind_starttls_in_one_packet_are_not_run() {
    each(|spoken, served| {
        let login = spoken.login("ann", "secret");
        let both = format!("{}\r\n{login}\r\n", spoken.starttls);
        talk(served.front, both.as_bytes());
        assert!(!served.has_read(spoken.passed));
    });
}

#[test]
fn line_ends_in_names_and_passwords_reach_no_backend() {
    each(|spoken, served| {
        for (user, password) in [("ann", "hunter\r\nx DELETE"), ("ann\r\nx DELETE", "hunter")] {
            let (mut reader, _) = spoken.connect(served.front);
            assert_eq!(reader.say(&spoken.login(user, password)), spoken.refused);
        }
        assert!(!served.has_read(spoken.passed));
        assert!(!served.homing.log().contains("hunter"));
    });
}

#[test]
fn readers_are_told_what_all_backends_have() {
    let served = Served::start(MANAGESIEVE);
    wait_until("the backends have answered", || {
        let (_, greeting) = MANAGESIEVE.connect(served.front);
        greeting.contains(&"\"SIEVE\" \"fileinto vacation\"".to_owned())
    });
    let served = Served::start(SUBMISSION);
    wait_until("the backends have answered", || {
        let (mut reader, _) = SUBMISSION.connect(served.front);
        let mut said = vec![reader.say("EHLO client.example.org")];
        while said.last().is_some_and(|line| line.starts_with("250-")) {
            said.push(reader.line());
        }
        said[1..]
            == [
                "250-AUTH PLAIN LOGIN",
                "250-DSN",
                "250-SIZE 4000",
                "250 STARTTLS",
            ]
    });
}

#[test]
fn mail_of_somebody_with_a_wrong_password_reaches_no_backend() {
    let served = Served::start(SUBMISSION);
    let (mut client, _) = SUBMISSION.connect(served.front);
    let login = SUBMISSION.login("ann", "wrong");
    let mail = "MAIL FROM:<ann>\r\nRCPT TO:<ben>\r\nDATA";
    assert_eq!(
        client.say(&format!("{login}\r\n{mail}")),
        SUBMISSION.refused
    );
    for _ in mail.lines() {
        assert_eq!(client.line(), "530 5.7.0 Authentication required.");
    }
    assert!(served.has_read("AUTH") && !served.has_read("MAIL"));
}

#[test]
fn backends_of_one_listener_take_turns_and_give_no_place() {
    let served = Served::with_own_backends(SUBMISSION);
    let log_in = || {
        let (mut client, _) = SUBMISSION.connect(served.front);
        let answer = client.say(&SUBMISSION.login("ann", "secret"));
        assert!(answer.starts_with("235 "), "{answer}");
        client
    };
    let mut clients = [log_in(), log_in(), log_in(), log_in()];
    assert!(served.services.iter().all(|it| it.has_read("AUTH")));
    let (status, said) = order(&served.homing.site, &["move", "ann", "10.2.0.2"]);
    assert_eq!(status, 0, "{said}");
    for client in &mut clients {
        assert_eq!(
            client.say("NOOP"),
            "250 2.0.0 done NOOP",
            "a move of mailboxes ends none"
        );
    }
    let (status, said) = order(&served.homing.site, &["kick", "ann"]);
    assert_eq!(status, 0, "{said}");
    for client in &mut clients {
        assert_eq!(client.line(), "", "closed without a word");
    }
}

#[test]
fn tls_begins_after_the_greeting() {
    each(|spoken, served| {
        let (mut reader, _) = spoken.connect(served.front);
        let answer = reader.say(spoken.starttls);
        assert!(answer.contains("Begin TLS negotiation now."), "{answer}");
        let (mut reader, _) = reader.begin_tls("mail.example.org");
        if spoken.name == MANAGESIEVE.name {
            // The server speaks first, and offers no second TLS.
            let list: Vec<String> = std::iter::from_fn(|| Some(reader.line()))
                .take_while(|line| line.starts_with('"'))
                .collect();
            assert!(
                list.contains(&"\"SASL\" \"PLAIN LOGIN\"".to_owned()),
                "{list:?}"
            );
            assert!(!list.contains(&"\"STARTTLS\"".to_owned()), "{list:?}");
        }
        let answer = reader.say(&spoken.login("ann", "secret"));
        assert!(answer.starts_with(spoken.ok), "{answer}");
        assert_eq!(served.sessions()[0]["tls"], true);
    });
}
