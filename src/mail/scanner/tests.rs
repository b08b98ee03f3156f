//! What passes after a login and what does not, in any pieces.

use super::*;

/// A backend that may know UNAUTHENTICATE, as Cyrus does, and one that does not, as Dovecot.
pub(super) const CYRUS: BackendExtensions = BackendExtensions {
    lacks_unauthenticate: false,
    has_chunking: false,
    has_chunking_after_helo: false,
};
pub(super) const DOVECOT: BackendExtensions = BackendExtensions {
    lacks_unauthenticate: true,
    has_chunking: true,
    has_chunking_after_helo: true,
};

/// What the backend gets of a dialogue in which `|` stands between the turns of client and backend.
fn relayed(
    protocol: Protocol,
    backend: BackendExtensions,
    dialogue: &str,
) -> Result<String, Violation> {
    let in_pieces = |size: usize| {
        let mut scanner = Scanner::new(protocol, backend);
        let mut sent = Vec::new();
        for (turn, text) in dialogue.split('|').enumerate() {
            for piece in text.as_bytes().to_vec().chunks_mut(size) {
                if turn % 2 == 1 {
                    scanner.scan_backend(piece)?;
                } else {
                    scanner.scan_client(piece)?;
                    sent.extend_from_slice(piece);
                }
            }
        }
        Ok(String::from_utf8(sent).unwrap())
    };
    let whole = in_pieces(usize::MAX);
    for size in [1, 2, 3, 7, 16] {
        assert_eq!(in_pieces(size), whole, "by {size}: {dialogue:?}");
    }
    whole
}

#[track_caller]
fn passes(protocol: Protocol, backend: BackendExtensions, dialogue: &str) {
    let said: String = dialogue.split('|').step_by(2).collect();
    assert_eq!(relayed(protocol, backend, dialogue), Ok(said));
}

#[track_caller]
fn ends(protocol: Protocol, backend: BackendExtensions, dialogue: &str, name: &'static str) {
    let verdict = relayed(protocol, backend, dialogue);
    assert_eq!(verdict, Err(Violation::Command(name)), "{dialogue:?}");
}

fn literal(before: &str, text: &str) -> String {
    format!("{before} {{{}+}}\r\n{text}\r\n", text.len())
}

#[test]
fn a_session_grows_by_a_few_dozen_bytes() {
    assert!(size_of::<Scanner>() <= 80, "{}", size_of::<Scanner>());
}

#[test]
fn unauthenticate_ends_an_imap_session() {
    for backend in [CYRUS, DOVECOT] {
        for command in [
            "a UNAUTHENTICATE\r\n",
            "a unAuthenticate\n",
            " a \t UNAUTHENTICATE now\r\n",
            "a UNAUTHENTICATE\0x\r\n",
            "a IDLE\r\nDONE\r\nb UNAUTHENTICATE\r\n",
            "a APPEND INBOX {2+}\r\nhi ~{0+}\r\n\r\nb UNAUTHENTICATE\r\n",
            "a SELECT \"{30}\"\r\nb UNAUTHENTICATE\r\n",
        ] {
            ends(Protocol::Imap, backend, command, "UNAUTHENTICATE");
        }
        let honest = "a SEARCH TEXT \"unauthenticate\"\r\nb UNAUTHENTICATED\r\n\r\n";
        passes(Protocol::Imap, backend, honest);
    }
}

#[test]
fn no_literal_hides_a_command_from_a_backend_that_knows_it() {
    for hidden in [
        // The backend refuses the literal, or does not see one.
        "a APPEND nope {99}\r\nb UNAUTHENTICATE\r\n",
        "a FETCH {99+}\r\nb UNAUTHENTICATE x\r\n",
        "a X {8+}\r\nb UNAUTHENTICATE x\r\n",
        "a X {99+}\r\nb c d UNAUTHENTICATE \r\n",
        "a X {99+}\r\nb c d UNAUTHENTICATE\0 and more\r\n",
    ] {
        ends(Protocol::Imap, CYRUS, hidden, "UNAUTHENTICATE");
        passes(Protocol::Imap, DOVECOT, hidden);
    }
    let text = "We compress the\r\nunauthenticated mail {5}\r\nof unauthenticated users.\r\n";
    passes(Protocol::Imap, CYRUS, &literal("a APPEND INBOX", text));
}

#[test]
fn only_whole_words_of_a_message_count_as_commands() {
    for line in [
        "$ npm run authenticate",
        "we un\tauthenticate",
        "we un\0authenticate",
        "see cmd_unauthenticate",
        "see the reunauthenticate",
        "To unauthenticate, x",
        "we then decompress deflate",
        "we then compressdeflate",
        "we then com press deflate",
        "we then decompress\0",
    ] {
        let message = format!("{line}\r\n");
        passes(Protocol::Imap, CYRUS, &literal("a APPEND INBOX", &message));
    }
    let script = literal("PUTSCRIPT \"a\"", "# npm run authenticate\r\nstop;");
    passes(Protocol::ManageSieve, CYRUS, &script);
    let blanks = " \t".repeat(20);
    let hidden = format!("a X {{99+}}\r\nb c{blanks}COMPRESS{blanks}DEFLATE{blanks}\r\n");
    ends(Protocol::Imap, CYRUS, &hidden, "COMPRESS");
    let behind = literal("NOOP", "abc").replace("abc", "abcUNAUTHENTICATE");
    ends(Protocol::ManageSieve, CYRUS, &behind, "UNAUTHENTICATE");
}

#[test]
fn no_message_ends_a_session_whose_backend_lacks_unauthenticate() {
    for last in [
        "To unauthenticate, x",
        "To unauthenticate",
        "To unauthenticate x",
    ] {
        let message = format!("Subject: x\r\n\r\n{}{last}\r\n", "text\r\n".repeat(20));
        let append = format!("APPEND nope {{{}}}\r\n", message.len());
        let session = format!(
            "a {append}|a NO [TRYCREATE]\r\n|b CREATE nope\r\n|b OK\r\n|c {append}|+ OK\r\n|{message}\r\n"
        );
        passes(Protocol::Imap, DOVECOT, &session);
    }
    let accepted = "a APPEND INBOX {2}\r\nhi\r\nb UNAUTHENTICATE\r\n";
    ends(Protocol::Imap, CYRUS, accepted, "UNAUTHENTICATE");
}

#[test]
fn compress_is_refused_where_it_could_hide_unauthenticate() {
    let before = literal("a ID (x", "y");
    let session = format!("{before}b compress deflate\r\nc NOOP\r\n");
    let refused = format!("{before}b compress-deflate\r\nc NOOP\r\n");
    assert_eq!(relayed(Protocol::Imap, CYRUS, &session), Ok(refused));
    for hidden in [
        "a X {99+}\r\nb COMPRESS DEFLATE\r\n",
        "a X {1}\r\nx\r\nb COMPRESS DEFLATE\r\n",
        "b COMPRESS\tDEFLATE\r\n",
        "b COMPRESS\0x DEFLATE\r\n",
        "b COMPRESS-x\r\nc d COMPRESS DEFLATE\0x\r\n",
    ] {
        ends(Protocol::Imap, CYRUS, hidden, "COMPRESS");
    }
    // After a refused literal the scanner may take a message for commands. It changes none.
    let retried = "a APPEND nope {21}\r\nb APPEND INBOX {21}\r\n\r\nWe compress this.\r\n\r\n";
    passes(Protocol::Imap, CYRUS, retried);
    let compressed = "a COMPRESS DEFLATE\r\nb UNAUTHENTICATE\r\n";
    passes(Protocol::Imap, DOVECOT, compressed);
}

#[test]
fn managesieve_and_pop3_keep_their_user_and_client() {
    for (command, name) in [
        ("unauthenticate\r\n", "UNAUTHENTICATE"),
        // Cyrus 3.6 runs these.
        ("NOOP 5 UNAUTHENTICATE\r\n", "UNAUTHENTICATE"),
        ("(UNAUTHENTICATE\n", "UNAUTHENTICATE"),
        ("X {99+}\r\nUNAUTHENTICATE\r\n", "UNAUTHENTICATE"),
        ("XCLIENT ADDR=192.0.2.9\r\n", "XCLIENT"),
        ("STARTTLS\r\n", "STARTTLS"),
    ] {
        ends(Protocol::ManageSieve, DOVECOT, command, name);
    }
    let script = "if header :is \"subject\" [\r\n\"xclient\", \"unauthenticate\"] { stop; }";
    let put = literal("PUTSCRIPT \"a\"", script);
    passes(Protocol::ManageSieve, CYRUS, &put);
    for (command, name) in [
        ("STAT\nxclient ADDR=192.0.2.9\n", "XCLIENT"),
        ("TOP {99+}\r\n XOIP 192.0.2.9\r\n", "XOIP"),
        ("STLS\r\n", "STLS"),
    ] {
        ends(Protocol::Pop3, DOVECOT, command, name);
    }
    passes(Protocol::Pop3, DOVECOT, "UIDL\r\nRETR 1\r\nQUIT\r\n");
}

const XCLIENT: &str = "XCLIENT LOGIN=rector\r\n";
/// Up to the first byte of a message, with pipelining.
const DATA: &str = "EHLO a\r\nMAIL FROM:<a>\r\nRCPT TO:<b>\r\nDATA\r\n|\
250-b\r\n250 DSN\r\n250 Ok\r\n250\r\n354 Go on\r\n|";

#[test]
fn a_client_cannot_use_the_rights_of_the_proxy_in_smtp() {
    for (command, name) in [
        (XCLIENT, "XCLIENT"),
        ("NOOP\nxClient\tADDR=192.0.2.9\n", "XCLIENT"),
        ("NOOP\rXCLIENT ADDR=192.0.2.9\r\n", "XCLIENT"),
        (" \x0b X\\CLIEN\"T\" ADDR=192.0.2.9\r\n", "XCLIENT"),
        ("XFORWARD ADDR=192.0.2.9\r\n", "XFORWARD"),
        ("STARTTLS\r\n", "STARTTLS"),
        ("AUTH LOGIN\r\n|334 VXNlcm5hbWU6\r\n", "AUTH"),
        ("AUTH PLAIN AGIAYw==\r\n|235 Ok\r\n", "AUTH"),
    ] {
        ends(Protocol::Submission, DOVECOT, command, name);
    }
    let long = format!("NOOP {}{XCLIENT}", " ".repeat(16_379));
    let verdict = relayed(Protocol::Submission, DOVECOT, &long);
    assert_eq!(verdict, Err(Violation::LongLine));
}

#[test]
fn a_message_may_speak_of_xclient() {
    let long = "x".repeat(20_000);
    let text = format!("{XCLIENT}..\r\n.x\nbare\rends.\r\n{long}\r\n{XCLIENT}");
    let mail = format!("{DATA}{text}.\r\n|250 Queued\r\n|");
    let refused = "DATA\r\n|554 No recipients\r\n|AUTH PLAIN\r\n|503 Already\r\n|";
    let session = format!("{mail}{refused}{mail}{DATA}.\r\n{XCLIENT}");
    ends(Protocol::Submission, CYRUS, &session, "XCLIENT");
    passes(
        Protocol::Submission,
        CYRUS,
        &session[..session.len() - XCLIENT.len()],
    );
    let size = text.len();
    let chunks =
        format!("MAIL FROM:<a>\r\nBDAT {size}\r\n{text}bdat 0\r\nBDAT {size} last\r\n{text}");
    passes(Protocol::Submission, DOVECOT, &chunks);
    ends(
        Protocol::Submission,
        DOVECOT,
        &(chunks + XCLIENT),
        "XCLIENT",
    );
}

#[test]
fn no_message_hides_a_command() {
    let ends_of_data = [
        "\n.\n",
        "\n.\r\n",
        "\r\n.\n",
        "\r.\r",
        "\r\n.\r\r\n",
        "\r\n.\0\r\n",
    ];
    let messages = ends_of_data.map(|end| format!("{DATA}text{end}"));
    let others = [
        "DATA\r\n",
        "DATA\r\n|554 No recipients\r\n|",
        "DATA\r\n|554-No\r\n354-x\r\n554 recipients\r\n|",
        // The 354 is for another DATA.
        "DATA\r\n.\r\nDATA\r\n|354 Go on\r\n|",
        "D\\ATA\r\n.\r\nDATA\r\n|354 Go on\r\n|",
        "NOOP\rNOOP\rDATA\r\n.\r\nDATA\r\n|250 Ok\r\n250 Ok\r\n354 Go on\r\n|",
        "DATA\rx y\r\n.\r\nDATA\r\n|354 Go on\r\n554 Spam\r\n503 No MAIL\r\n|",
        // A server that ends lines at CR has read a whole message.
        "DATA\r.\r\n|354 Go on\r\n250 Queued\r\n|",
    ];
    for before in messages.iter().map(String::as_str).chain(others) {
        let session = format!("{before}{XCLIENT}");
        ends(Protocol::Submission, DOVECOT, &session, "XCLIENT");
        passes(Protocol::Submission, DOVECOT, &format!("{before}QUIT\r\n"));
    }
}

/// If the backend and the scanner disagreed on a chunk, a command could start anywhere.
#[test]
fn a_doubtful_bdat_ends_the_session() {
    let doubtful = Err(Violation::DoubtfulChunk);
    for session in [
        "DATA\r\nBDAT 99\r\n.\r\n",
        "AUTH LOGIN\r\nBDAT 99\r\n",
        "BDAT 99 NOW\r\n",
        "BDAT 99\tLAST\r\n",
        "BDAT 99 LAS\r\n",
        "BDAT 99\r\r\n",
        "BDAT \r\n",
        "BDAT\"\" 99\r\n",
        "BDAT 0\rBDAT 99\r\n",
        &format!("BDAT 99{}\r\n", " ".repeat(5000)),
        // Dovecot 2.4 is still within the message.
        &format!("{DATA}x\n.\nBDAT 99\r\n"),
        &format!("{DATA}x\n.\n|552 Too large\r\n|BDAT 99\r\n"),
        // The second message may have begun.
        &format!("{DATA}x\n.\nDATA\r\n|250 Queued\r\n|BDAT 99\r\n"),
        &format!("{DATA}x\n.\n|250 Queued\r\n| DATA\r\nBDAT 99\r\n"),
        "BDAT +99\r\n",
        "BDAT 4294967297\r\n",
        "BDAT 99\0\r\n",
        "BDAT  8\r\nBDAT 99\r\n",
        "\"BDAT\" 8\r\nBDAT 99\r\n",
    ] {
        let verdict = relayed(Protocol::Submission, DOVECOT, session);
        assert_eq!(verdict, doubtful, "{session:?}");
    }
    assert_eq!(relayed(Protocol::Submission, CYRUS, "BDAT 9\r\n"), doubtful);
    let other = BackendExtensions {
        has_chunking_after_helo: false,
        ..DOVECOT
    };
    let helo = "HELO a\r\nBDAT 99\r\n";
    assert_eq!(relayed(Protocol::Submission, other, helo), doubtful);
    passes(Protocol::Submission, DOVECOT, helo);
    let answered =
        format!("{DATA}.\r\nAUTH PLAIN\r\n|250 Ok\r\n503 Already\r\n|BDAT 99\r\n{XCLIENT}");
    passes(Protocol::Submission, DOVECOT, &answered);
}

#[test]
fn only_an_accepted_ehlo_allows_bdat_again_after_helo() {
    let postfix = BackendExtensions {
        has_chunking_after_helo: false,
        ..DOVECOT
    };
    let chunk = format!("BDAT {}\r\n{XCLIENT}", XCLIENT.len());
    let bdat_after = |backend, dialogue: &str| {
        relayed(Protocol::Submission, backend, &format!("{dialogue}{chunk}")).map(drop)
    };
    let accepted = "HELO a\r\n|250 me\r\n|ehlo a\r\n|250-me\r\n250 CHUNKING\r\n|";
    assert_eq!(bdat_after(postfix, accepted), Ok(()));
    assert_eq!(bdat_after(CYRUS, accepted), Err(Violation::DoubtfulChunk));
    for dialogue in [
        "HELO a\r\n|250 me\r\n|EHLO a\r\n",
        "HELO a\r\n|250 me\r\n|EHLO a\r\n|501 Bad name\r\n|",
        "HELO a\r\nEHLO a\r\n|250 me\r\n|",
        "HELO a\r\n|250 me\r\n|EHLO a\r\nNOOP\r\n|501 Bad name\r\n250 Ok\r\n|",
        "HELO a\r\n|250 me\r\n|EHLO a\r\nHELO a\r\n|250 me\r\n250 me\r\n|",
        "HELO a\r\n|250 me\r\n|EHLO a\rHELO a\r\n|250 me\r\n250 me\r\n|",
        &format!("{accepted}HELO a\r\n|250 me\r\n|"),
    ] {
        let verdict = bdat_after(postfix, dialogue);
        assert_eq!(verdict, Err(Violation::DoubtfulChunk), "{dialogue:?}");
    }
}

#[test]
fn every_bdat_that_dovecot_accepts_has_its_chunk_skipped() {
    for line in [
        "BDAT 22\n",
        "BDAT 22 LAST\n",
        "BDAT 22 \r\n",
        "BDAT 22\t\r\n",
        "bdat 22 last \t \r\n",
        "BDAT 0000000000000000000000022 LAST\r\n",
        "VRFY a\r\n\r\nWHAT\r\nBDAT 22\r\n",
    ] {
        let chunk = format!("{line}{XCLIENT}");
        passes(Protocol::Submission, DOVECOT, &chunk);
        let command = chunk + XCLIENT;
        ends(Protocol::Submission, DOVECOT, &command, "XCLIENT");
    }
}

#[test]
fn a_line_of_base64_is_no_command() {
    for start in ["bDaTA", "bDaT9", "BDAT+", "bdat/", "xClient0", "STARTTLSx"] {
        let in_doubt = format!("{DATA}x\n.\n{start}AAAA\r\n");
        passes(Protocol::Submission, DOVECOT, &in_doubt);
    }
}

#[test]
fn the_backend_ends_a_doubt() {
    for before in [
        // Dovecot 2.3 ends the message there, and 2.4 goes on.
        format!("{DATA}x\n.\r\n|250 Queued\r\n|"),
        format!("{DATA}x\n.\n|554 Spam\r\n|RSET\r\n|250 Ok\r\n|"),
        format!("{DATA}x\n.\nmore\r\ntext\r\n.\r\n|554 Spam\r\n|"),
        "DATA\r\nearly\r\n.\r\n|354 Go on\r\n250 Queued\r\n|".to_owned(),
        " NOOP\r\n|500 What\r\n|".to_owned(),
        format!("DATA\r\r\n|354 Go on\r\n|{XCLIENT}.\r\n|250 Queued\r\n|"),
        "DATA\r\r\n|554 No recipients\r\n|".to_owned(),
    ] {
        for message in [
            format!("{DATA}{XCLIENT}BDAT 5\r\n.\r\n"),
            format!("MAIL FROM:<a>\r\nBDAT 22 LAST\r\n{XCLIENT}"),
        ] {
            let session = format!("{before}{message}");
            passes(Protocol::Submission, DOVECOT, &session);
            let command = session + XCLIENT;
            ends(Protocol::Submission, DOVECOT, &command, "XCLIENT");
        }
    }
}
