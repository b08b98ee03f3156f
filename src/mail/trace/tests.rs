use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use proptest::prelude::*;

use super::*;
use crate::dialogue::BackendExtensions;

/// Who sends, and what.
type Dialogue = Vec<(TraceSource, String)>;

fn client(text: impl Into<String>) -> (TraceSource, String) {
    (TraceSource::Client, text.into())
}

fn server(text: impl Into<String>) -> (TraceSource, String) {
    (TraceSource::Server, text.into())
}

/// The steps of a dialogue that comes in pieces of `piece` bytes, a millisecond between its parts. In a session the trace
/// begins behind `unseen` pieces.
fn trace(
    protocol: Protocol,
    is_logged_in: bool,
    dialogue: &Dialogue,
    piece: usize,
    unseen: usize,
) -> Vec<TraceStep> {
    let extensions = BackendExtensions {
        lacks_unauthenticate: true,
        ..BackendExtensions::default()
    };
    let mut scanner = Scanner::new(protocol, extensions);
    let mut tracer = match is_logged_in {
        true => Tracer::of_session(protocol),
        false => Tracer::before_login(protocol),
    };
    let mut count = 0;
    for (millis, (from, text)) in dialogue.iter().enumerate() {
        let now = Duration::from_millis(millis as u64);
        for bytes in text.as_bytes().chunks(piece) {
            count += 1;
            if is_logged_in && count > unseen {
                tracer.synchronise(&scanner);
            }
            match from {
                _ if is_logged_in && count <= unseen => {}
                TraceSource::Client => tracer.client_sent(bytes, now),
                _ => tracer.server_sent(bytes, now),
            }
            // A violation would end the session. The tracer must be safe without that.
            let _ = match from {
                TraceSource::Client => scanner.scan_client(&mut bytes.to_vec()).map(drop),
                _ => scanner.scan_backend(bytes),
            };
        }
    }
    tracer.take_steps()
}

fn line(step: &TraceStep) -> String {
    let arrow = match step.from {
        TraceSource::Client => ">",
        TraceSource::Server => "<",
        TraceSource::Proxy => "=",
    };
    let arguments = step.arguments.iter().map(|text| format!(" [{text}]"));
    let bytes = step.bytes.iter().map(|bytes| format!(" {bytes}B"));
    let took = step
        .took_us
        .iter()
        .map(|micros| format!(" {}ms", micros / 1000));
    format!(
        "{arrow} {}{}",
        step.text,
        String::from_iter(arguments.chain(bytes).chain(took))
    )
}

#[track_caller]
fn assert_session(protocol: Protocol, dialogue: &Dialogue, expected: &[&str]) {
    for piece in [1, 2, 7, usize::MAX] {
        let steps = trace(protocol, true, dialogue, piece, 0);
        assert_eq!(
            Vec::from_iter(steps.iter().map(line)),
            expected,
            "pieces of {piece}"
        );
    }
}

#[test]
fn imap_shows_commands_and_status_but_no_message() {
    let dialogue = vec![
        client("a uid fetch 7 BODY[]\r\n"),
        server("* 1 FETCH (BODY[] {11}\r\na OK fake\r\n)\r\na OK Fetched\r\n"),
        client("b APPEND Sent {12}\r\n"),
        server("+ go on\r\n"),
        client("c SELECT x\r\n\r\n"),
        server("b OK Saved\r\n"),
        client("d APPEND Full {99}\r\n"),
        server("d NO [OVERQUOTA] Full\r\n"),
        client("e IDLE\r\n"),
        server("+ idling\r\n* 4 EXISTS\r\n"),
        client("DONE\r\n"),
        server("e OK Done\r\n"),
        client("f hunter2 \x1b[2J\r\ng SELECT \x1b[2J\r\n"),
        server("f BAD Unknown command hunter2\r\n"),
    ];
    let expected = [
        "> UID FETCH [7 BODY[]] 22B",
        "< OK UID FETCH [Fetched] 52B 1ms",
        "> APPEND [Sent {12}] 34B",
        "< OK APPEND [Saved] 21B 1ms",
        "> APPEND [Full {99}] 20B",
        "< NO APPEND [[OVERQUOTA] Full] 23B 0ms",
        "> IDLE 8B",
        "< * EXISTS 22B",
        "> DONE 6B",
        "< OK IDLE [Done] 11B 1ms",
        "> line not understood 16B",
        "> SELECT [\\x1b[2J] 15B",
        "< BAD 31B 1ms",
    ];
    assert_session(Protocol::Imap, &dialogue, &expected);
}

#[test]
fn pop3_counts_a_message_with_its_status() {
    let dialogue = vec![
        client("RETR 1\r\nLIST 1\r\n"),
        server("+OK 9 octets\r\n+OK fake\r\n"),
        server(".\r\n+OK 1 9\r\n"),
    ];
    let expected = [
        "> RETR [1] 8B",
        "> LIST [1] 8B",
        "< +OK RETR [9 octets] 27B 2ms",
        "< +OK LIST [1 9] 9B 2ms",
    ];
    assert_session(Protocol::Pop3, &dialogue, &expected);
}

#[test]
fn submission_shows_messages_and_chunks_by_their_size() {
    let dialogue = vec![
        client("RCPT TO:<b@example.org>\r\nDATA\r\n"),
        server("250-one\r\n250 two\r\n354 go\r\n"),
        client("HELP me\r\n.\r\n"),
        server("250 queued\r\n"),
        client("BDAT 9 LAST\r\nHELP me\r\nQUIT\r\n"),
    ];
    let expected = [
        "> RCPT [TO:<b@example.org>] 25B",
        "> DATA 6B",
        "< 250 RCPT [two] 18B 1ms",
        "< 354 DATA [go] 8B 1ms",
        "> message 12B",
        "< 250 message [queued] 12B 1ms",
        "> BDAT [9 LAST] 22B",
        "> QUIT 6B",
    ];
    assert_session(Protocol::Submission, &dialogue, &expected);
}

/// Whether a trace with arguments shows this text, however the dialogue is split.
fn shows(protocol: Protocol, dialogue: &Dialogue, text: &str) -> bool {
    let mut steps = [1, 2, 7, usize::MAX]
        .into_iter()
        .flat_map(|piece| trace(protocol, true, dialogue, piece, 0));
    steps.any(|step| line(&step).contains(text))
}

#[test]
fn a_message_stays_private_wherever_the_server_ends_it() {
    for (data, dot) in [
        ("DATA", "\n.\n"),
        ("DATA", "\r\n.\n"),
        ("DATA", "\n.\r\n"),
        ("DATA\t", "\r\n"),
    ] {
        let dialogue = vec![
            client(format!("{data}\r\n")),
            server("354 go\r\n"),
            client(format!("Dear Ben,{dot}Help me with the biopsy\r\n.\r\n")),
            server("250 queued\r\n"),
        ];
        assert!(
            !shows(Protocol::Submission, &dialogue, "biopsy"),
            "{data:?} {dot:?}"
        );
    }
    let command = vec![client("Help me with the biopsy\r\n")];
    assert!(shows(Protocol::Submission, &command, "biopsy"));
}

#[test]
fn the_token_of_a_url_stays_private_in_a_command_and_in_its_response() {
    let url = "imap://ann@example.org/INBOX/;uid=1;URLAUTH=anonymous:internal:91354a47";
    let dialogue = vec![
        client(format!("a APPEND Sent CATENATE (URL \"{url}\")\r\n")),
        server(format!("a NO [BADURL {url}] Not found\r\n")),
    ];
    assert!(shows(Protocol::Imap, &dialogue, "NO APPEND"));
    assert!(!shows(Protocol::Imap, &dialogue, "91354a47"));
}

#[test]
fn managesieve_shows_no_script() {
    let dialogue = vec![
        client("PUTSCRIPT \"a\" \"keep;\"\r\n"),
        server("NO {5}\r\nkeep;\r\n"),
        client("GETSCRIPT \"a\"\r\n"),
        server("{4}\r\nOK\r\n\r\nOK \"Sent\"\r\n"),
    ];
    let expected = [
        "> PUTSCRIPT 23B",
        "< NO PUTSCRIPT 15B 1ms",
        "> GETSCRIPT [\"a\"] 15B",
        "< OK GETSCRIPT [\"Sent\"] 22B 1ms",
    ];
    assert_session(Protocol::ManageSieve, &dialogue, &expected);
}

#[test]
fn a_trace_that_begins_within_a_literal_waits_for_a_pause() {
    let dialogue = vec![
        client("a APPEND Sent {12+}\r\n"),
        client("c SELECT x\r\n\r\n"),
        server("a OK Saved\r\n"),
        client("b NOOP\r\n"),
    ];
    let steps = trace(Protocol::Imap, true, &dialogue, usize::MAX, 1);
    let expected = [
        "= sizes only, until no command is in progress",
        "> data 14B",
        "< data 12B",
        "> NOOP 8B",
    ];
    assert_eq!(Vec::from_iter(steps.iter().map(line)), expected);
}

#[test]
fn compress_leaves_sizes_and_the_reason() {
    let dialogue = vec![
        client("a COMPRESS DEFLATE\r\n"),
        server("a OK Begin\r\n"),
        client("b NOOP\r\n"),
    ];
    let steps = trace(Protocol::Imap, true, &dialogue, usize::MAX, 0);
    let lines = Vec::from_iter(steps.iter().map(line));
    assert!(
        lines[2].starts_with("= sizes only: the session uses COMPRESS"),
        "{lines:?}"
    );
    assert_eq!(lines[3..], ["> data 8B"]);
}

#[test]
fn before_the_login_only_names_and_status_appear() {
    let dialogue = vec![
        server("* OK ready\r\n"),
        client("a ID (\"name\" \"x\")\r\n"),
        server("* ID NIL\r\na OK done\r\n"),
        client("b AUTHENTICATE PLAIN\r\n"),
        server("+ \r\n"),
        client("c NOOP\r\n"),
        server("b NO wrong\r\n"),
    ];
    let steps = trace(Protocol::Imap, false, &dialogue, 3, 0);
    let expected = [
        "< * OK",
        "> ID",
        "< OK ID 1ms",
        "> AUTHENTICATE",
        "< NO AUTHENTICATE 3ms",
    ];
    assert_eq!(Vec::from_iter(steps.iter().map(line)), expected);
}

fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}

fn hex(text: &str) -> String {
    text.bytes().map(|byte| format!("{byte:02x}")).collect()
}

/// Each mechanism, with the client's answers in plain text. A digest or a proof stands in as the secret in hex.
fn mechanisms(secret: &str) -> Vec<(&'static str, Vec<String>)> {
    let digest = hex(secret);
    vec![
        ("PLAIN", vec![format!("\0ann\0{secret}")]),
        ("LOGIN", vec!["ann".to_owned(), secret.to_owned()]),
        ("CRAM-MD5", vec![format!("ann {digest}")]),
        (
            "SCRAM-SHA-256",
            vec!["n,,n=ann,r=a".to_owned(), format!("c=biws,r=ab,p={digest}")],
        ),
        (
            "OAUTHBEARER",
            vec![format!("n,a=ann,\x01auth=Bearer {secret}\x01\x01")],
        ),
        (
            "XOAUTH2",
            vec![format!("user=ann\x01auth=Bearer {secret}\x01\x01")],
        ),
        ("X-OTHER", vec![secret.to_owned()]),
    ]
}

/// Each way to send the secret in a protocol, as the parts between which a server could respond.
fn logins(protocol: Protocol, secret: &str) -> Vec<Vec<String>> {
    let size = secret.len();
    let mut all = match protocol {
        Protocol::Imap => vec![
            vec![format!("a LOGIN ann {secret}\r\n")],
            vec![format!("a login ann {}\r\n", quoted(secret))],
            vec![
                format!("a LOGIN ann {{{size}}}\r\n"),
                format!("{secret}\r\n"),
            ],
            vec![format!("a LOGIN {{3+}}\r\nann {{{size}+}}\r\n{secret}\r\n")],
            // The client has forgotten the tag.
            vec![format!("LOGIN ann {secret}\r\n")],
        ],
        Protocol::Pop3 => vec![
            vec!["USER ann\r\n".to_owned(), format!("PASS {secret}\r\n")],
            vec![format!("APOP ann {}\r\n", hex(secret))],
        ],
        Protocol::ManageSieve | Protocol::Submission => Vec::new(),
    };
    let argument = |text: &str| match protocol {
        Protocol::ManageSieve => quoted(text),
        _ => text.to_owned(),
    };
    let command = match protocol {
        Protocol::Imap => "a AUTHENTICATE",
        Protocol::ManageSieve => "AUTHENTICATE",
        Protocol::Pop3 | Protocol::Submission => "AUTH",
    };
    for (mechanism, answers) in mechanisms(secret) {
        let begin = format!("{command} {}", argument(mechanism));
        let answers = Vec::from_iter(
            answers
                .iter()
                .map(|text| argument(&STANDARD.encode(text)) + "\r\n"),
        );
        all.push([vec![format!("{begin}\r\n")], answers.clone()].concat());
        all.push(
            [
                vec![format!("{begin} {}", answers[0])],
                answers[1..].to_vec(),
            ]
            .concat(),
        );
    }
    all
}

/// A server that asks for more, rejects, or says nothing yet. It repeats what the client has sent.
fn response(protocol: Protocol, manner: u8, echo: &str) -> String {
    let echo = echo.replace("\r\n", " ");
    let start = match (protocol, manner) {
        (_, 0) => return String::new(),
        (Protocol::Imap | Protocol::Pop3, 1) => "+",
        (Protocol::Imap, _) => "a NO",
        (Protocol::Pop3, _) => "-ERR",
        (Protocol::ManageSieve, 1) => "\"\"",
        (Protocol::ManageSieve, _) => "NO",
        (Protocol::Submission, 1) => "334",
        (Protocol::Submission, _) => "535",
    };
    format!("{start} {echo}.\r\n")
}

/// The spellings by which a reader could recognise the secret. In base64 that depends on its offset.
fn spellings(secret: &str) -> Vec<String> {
    let in_base64 = |offset: usize| {
        let encoded = STANDARD.encode(&secret.as_bytes()[offset..]);
        encoded[..encoded.len() - 4].to_owned()
    };
    let mut all = vec![
        secret.to_owned(),
        quoted(secret),
        hex(secret),
        hex(secret).to_uppercase(),
    ];
    all.extend((0..3).map(in_base64));
    all
}

fn reveals(steps: &[TraceStep], secret: &str) -> bool {
    let shown = String::from_iter(steps.iter().map(line));
    spellings(secret)
        .iter()
        .any(|spelling| shown.contains(spelling))
}

#[test]
fn the_judge_of_secrets_finds_each_spelling() {
    let secret = "correct horse battery";
    for spelling in [
        secret.to_owned(),
        hex(secret),
        STANDARD.encode(format!("\0ann\0{secret}")),
    ] {
        let dialogue = vec![client(format!("a SEARCH TEXT {spelling}\r\n"))];
        assert!(
            reveals(&trace(Protocol::Imap, true, &dialogue, 5, 0), secret),
            "{spelling}"
        );
    }
}

proptest! {
    /// A secret may look like a command, with or without a tag.
    #[test]
    fn no_trace_of_a_login_contains_the_secret(
        secret in "(|x SELECT |RETR |MAIL |GETSCRIPT )[!-~]{14,30}",
        manners in prop::array::uniform3(0..3_u8),
        is_logged_in: bool,
        piece in 1..80_usize,
        unseen in 0..4_usize,
    ) {
        for protocol in Protocol::ALL {
            for parts in logins(protocol, &secret) {
                let mut dialogue = Dialogue::new();
                for (part, manner) in parts.iter().zip(manners) {
                    dialogue.extend([client(part), server(response(protocol, manner, part))]);
                }
                dialogue.push(server(response(protocol, 2, &parts.concat())));
                let steps = trace(protocol, is_logged_in, &dialogue, piece, unseen);
                prop_assert!(!reveals(&steps, &secret), "{dialogue:?}: {steps:?}");
            }
        }
    }

    #[test]
    fn any_bytes_give_printable_steps(parts in prop::collection::vec((any::<bool>(), "(a |)(NOOP|BDAT|DATA|OK|250|\\+OK|)[ {}0-9+.\r\n\x1b\t]{0,12}"), 0..20)) {
        let dialogue = Dialogue::from_iter(parts.into_iter().map(|(is_client, text)| match is_client {
            true => client(text),
            false => server(text),
        }));
        for protocol in Protocol::ALL {
            let steps = trace(protocol, true, &dialogue, 4, 0);
            prop_assert!(!steps.iter().any(|step| line(step).contains(char::is_control)), "{steps:?}");
        }
    }
}
