//! Following a session changes nothing for an honest client: random dialogues get the same answers from a real Dovecot,
//! directly and through Homing.

use std::cell::RefCell;
use std::io::Write as _;
use std::net::SocketAddr;

use homing_kit::base64::base64;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};

use crate::interop::rig::cases::{ALL_23, ALL_24};
use crate::interop::rig::mail_only as lone;
use crate::interop::rig::plain_client::PlainClient;
use homing_kit::e2e::{Case, DirectorTierSpec, Relay, Site, User, Version};
use homing_kit::e2e::{backend_address, backend_ports, start_backend};

/// Dialogues of each protocol. Each takes two logins at Dovecot.
const CASES: u32 = 20;
const ENVELOPE: &str = "MAIL FROM:<ann@example.org>\r\nRCPT TO:<ben@example.org>\r\n";
/// Lines of a message that only begin like a command.
const WORDS: [&str; 6] = [
    "Hello.",
    "bDaTAAAAAAAAAAAA",
    "bDaT9+/AAAAAAAAA",
    "xClient/AAAAAAAA",
    "DataAAAAAAAAAAAA",
    "  indented text",
];
/// Lines of a message that would be commands.
const COMMANDS: [&str; 7] = [
    "BDAT 5 LAST",
    "DATA",
    "XCLIENT ADDR=192.0.2.9",
    "STARTTLS is required",
    "a UNAUTHENTICATE",
    "a APPEND INBOX {9}",
    "..",
];

/// What a client sends at once, and for how many final responses it then waits.
#[derive(Clone, Debug)]
struct Turn {
    text: String,
    responses: usize,
}

fn turn(text: impl Into<String>, responses: usize) -> Turn {
    let text = text.into();
    Turn { text, responses }
}

/// The text of a message without its last line end.
fn text(lines: Vec<&'static str>) -> impl Strategy<Value = String> {
    vec(select(lines), 1..6).prop_map(|lines| format!("Subject: x\r\n\r\n{}", lines.join("\r\n")))
}

fn any_text() -> impl Strategy<Value = String> {
    text([&WORDS[..], &COMMANDS].concat())
}

fn message_by_data(version: Version) -> impl Strategy<Value = Vec<Turn>> {
    let ends = select(vec!["\r\n.\r\n", "\n.\r\n", "\r\n.\n", "\n.\n"]);
    (any_text(), ends, text(WORDS.into())).prop_map(move |(text, end, rest)| {
        let message = match (version, end) {
            (Version::V23, _) | (_, "\r\n.\r\n") => format!("{text}{end}"),
            // Here the dot is a line of the message.
            (Version::V24, _) => format!("{text}{end}{rest}\r\n.\r\n"),
        };
        vec![turn(format!("{ENVELOPE}DATA\r\n"), 3), turn(message, 1)]
    })
}

fn message_by_bdat() -> impl Strategy<Value = Vec<Turn>> {
    let form = (
        select(vec![
            "BDAT ",
            "bdat ",
            "BDAT 0",
            "BDAT 00000000000000000000",
        ]),
        select(vec!["\r\n", "\n", " \r\n", "\t \r\n"]),
    );
    vec((any_text(), form), 1..4).prop_map(|chunks| {
        let mut turns = vec![turn(ENVELOPE, 2)];
        for (number, (text, (start, end))) in chunks.iter().enumerate() {
            let last = if number + 1 == chunks.len() {
                " LAST"
            } else {
                ""
            };
            turns.push(turn(format!("{start}{}{last}{end}{text}", text.len()), 1));
        }
        turns
    })
}

fn submission_step(version: Version) -> impl Strategy<Value = Vec<Turn>> {
    let mut commands = vec!["NOOP\r\n", "rset\n", "EHLO pc\r\n", "HELO pc\r\n", "\r\n"];
    // Behind a dot that 2.4 has read as text, the proxy cannot tell which reply rejects a DATA.
    commands.extend(matches!(version, Version::V23).then_some("DATA\r\n"));
    prop_oneof![
        message_by_data(version),
        message_by_bdat(),
        select(commands).prop_map(|command| vec![turn(command, 1)]),
    ]
}

fn imap_step() -> impl Strategy<Value = Vec<Turn>> {
    let simple = vec![
        vec![turn("a NOOP\r\nb noop\n", 2)],
        vec![turn("\r\n", 1)],
        vec![turn("a IDLE\r\n", 1), turn("DONE\r\n\r\n", 2)],
        vec![turn("a APPEND nope {5}\r\n", 1)],
        vec![
            turn("a EXAMINE INBOX\r\n", 1),
            turn("b FETCH * BODY[]\r\n", 1),
        ],
    ];
    let append = (any_text(), any::<bool>(), 0..2usize).prop_map(|(text, waits, spare)| {
        let size = text.len();
        let rest = format!("{text}\r\n{}", "\r\n".repeat(spare));
        match waits {
            true => vec![
                turn(format!("a APPEND INBOX {{{size}}}\r\n"), 1),
                turn(rest, 1 + spare),
            ],
            false => vec![turn(
                format!("a APPEND INBOX {{{size}+}}\r\n{rest}"),
                1 + spare,
            )],
        }
    });
    prop_oneof![select(simple), append]
}

/// The code of a line that ends a reply.
fn smtp_status(line: &str) -> Option<String> {
    line.get(..4)
        .filter(|code| code.ends_with(' '))
        .map(str::to_owned)
}

/// The start of a line for which a client waits.
fn imap_status(line: &str) -> Option<String> {
    let starts = [
        "+ ", "* BAD", "a OK", "a NO", "a BAD", "b OK", "b NO", "b BAD",
    ];
    let start = starts.into_iter().find(|start| line.starts_with(start));
    start.map(str::to_owned)
}

/// One protocol at the backend and at the proxy.
struct Service {
    direct: SocketAddr,
    proxied: SocketAddr,
    login: Vec<Turn>,
    status: fn(&str) -> Option<String>,
}

impl Service {
    /// Logs in, and sends the turns in pieces of this size. Returns the statuses up to the end of the connection.
    fn play(&self, server: SocketAddr, turns: &[Turn], piece: usize) -> (PlainClient, Vec<String>) {
        let mut client = PlainClient::connect(server);
        client.stream.get_ref().set_nodelay(true).expect("a socket");
        let mut statuses = Vec::new();
        for turn in self.login.iter().chain(turns) {
            for piece in turn.text.as_bytes().chunks(piece) {
                // A closed connection shows in the statuses.
                let _ = client.stream.get_mut().write_all(piece);
            }
            let lines = std::iter::repeat_with(|| client.ask("", ""));
            let lines = lines.take_while(|line| !line.is_empty());
            let of_turn = lines.filter_map(|line| (self.status)(&line));
            let mut of_turn = Vec::from_iter(of_turn.take(turn.responses));
            // Dovecot rejects an empty line before or after it completes an APPEND, depending on how the bytes arrive.
            of_turn.sort_by_key(|status| status == "* BAD");
            statuses.append(&mut of_turn);
        }
        (client, statuses)
    }

    /// Compares random dialogues of these steps. Returns their sessions at the proxy.
    fn compare(&self, step: impl Strategy<Value = Vec<Turn>>) -> Vec<PlainClient> {
        let config = Config {
            cases: CASES,
            max_shrink_iters: 50,
            failure_persistence: None,
            ..Config::default()
        };
        let dialogues = (vec(step, 1..7), select(vec![3, 19, usize::MAX]));
        let sessions = RefCell::new(Vec::new());
        let random = TestRng::deterministic_rng(RngAlgorithm::ChaCha);
        let result = TestRunner::new_with_rng(config, random).run(&dialogues, |(steps, piece)| {
            let turns = steps.concat();
            let (_, direct) = self.play(self.direct, &turns, usize::MAX);
            let (session, proxied) = self.play(self.proxied, &turns, piece);
            let expected = self.login.iter().chain(&turns).map(|turn| turn.responses);
            prop_assert_eq!(direct.len(), expected.sum::<usize>(), "Dovecot has closed");
            prop_assert_eq!(proxied, direct);
            sessions.borrow_mut().push(session);
            Ok(())
        });
        result.unwrap_or_else(|failure| panic!("{failure}"));
        sessions.into_inner()
    }
}

fn compare_at(case: Case) {
    let site = Site::new();
    let relay = Relay::start(site.address(9));
    let spec = DirectorTierSpec::new(case, vec![User::proxied("ann")]);
    let ports = backend_ports(&spec);
    let backend = start_backend(&site, &spec, 0, ports, relay.address);
    let backend_ip = backend_address(&site, 0);
    let proxy_ip = site.address(31);
    let settings = format!(
        "director_mail_servers = \"{backend_ip}\"\nimap_backend_port = {}\nsubmission_backend_port = {}\n\
         mail_max_userip_connections = 0\n\
         [[listener]]\ntype = \"imap\"\naddress = \"{proxy_ip}:1143\"\n\
         [[listener]]\ntype = \"submission\"\naddress = \"{proxy_ip}:1587\"\n",
        ports.imap, ports.submission
    );
    let _homing = lone::start(&site, &settings);
    let plain = base64(format!("\0ann\0{}", site.password));
    let submission = Service {
        direct: (backend_ip, ports.submission).into(),
        proxied: (proxy_ip, 1587).into(),
        login: vec![
            turn("EHLO pc\r\n", 1),
            turn(format!("AUTH PLAIN {plain}\r\n"), 1),
        ],
        status: smtp_status,
    };
    submission.compare(submission_step(case.backends));
    assert!(relay.has_read(WORDS[1]) && relay.has_read(COMMANDS[2]));

    let imap = Service {
        direct: (backend_ip, ports.imap).into(),
        proxied: (proxy_ip, 1143).into(),
        login: vec![turn(format!("a AUTHENTICATE PLAIN {plain}\r\n"), 1)],
        status: imap_status,
    };
    let mut sessions = imap.compare(imap_step());
    // The proxy has followed each session to here, or it would not send the wake-up line.
    for session in &mut sessions {
        assert!(session.ask("c IDLE\r\n", "+").contains("+ idling"));
    }
    backend.kill_service("imap");
    for session in &mut sessions {
        let said = session.ask("", "* OK Still here");
        assert!(said.ends_with("* OK Still here\r\n"), "{said}");
    }
}

#[test]
fn honest_dialogues_get_the_same_answers_through_the_proxy_23() {
    compare_at(ALL_23);
}

#[test]
fn honest_dialogues_get_the_same_answers_through_the_proxy_24() {
    compare_at(ALL_24);
}
