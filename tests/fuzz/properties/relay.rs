//! A client that sends anything after its login, to a backend whose framing is as unhelpful as a real one's can be.

use homing_mail::Protocol;
use homing_mail::dialogue::BackendExtensions;
use homing_mail::scanner::Scanner;

use super::SEPARATOR;
use super::allocations::within;

/// Reads commands, and panics at one that it must never get.
struct Backend {
    protocol: Protocol,
    /// Bits that decide in turn: whether a literal or a DATA is taken, and whether replies are late.
    choices: u8,
    /// A dot between bare line feeds ends a message too.
    is_lenient: bool,
    line: Vec<u8>,
    /// Bytes of a literal or a chunk that are still to come.
    skipped: usize,
    /// Within a message: whether its last line has ended with CR LF.
    message: Option<bool>,
    replies: Vec<u8>,
}

impl Backend {
    fn choose(&mut self) -> bool {
        self.choices = self.choices.rotate_right(1);
        self.choices & 1 == 1
    }

    fn read(&mut self, byte: u8) {
        if self.skipped > 0 {
            self.skipped -= 1;
        } else if byte != b'\n' {
            self.line.push(byte);
        } else {
            let line =
                String::from_utf8_lossy(&std::mem::take(&mut self.line)).to_ascii_uppercase();
            match (self.protocol, self.message) {
                (_, Some(after_crlf)) => self.message_line(&line, after_crlf),
                (Protocol::Submission, None) => self.smtp_command(&line),
                _ => self.command(&line),
            }
        }
    }

    fn message_line(&mut self, line: &str, after_crlf: bool) {
        let is_end = match self.is_lenient {
            true => line.trim_end_matches('\r') == ".",
            false => after_crlf && line == ".\r",
        };
        self.message = (!is_end).then_some(line.ends_with('\r'));
        if is_end {
            let reply = match self.choose() {
                true => "250 Queued\r\n",
                false => "554 Rejected\r\n",
            };
            self.replies.extend(reply.bytes());
        }
    }

    fn smtp_command(&mut self, line: &str) {
        let line = line.replace('\\', "");
        let mut words = line.split_ascii_whitespace();
        match words.next().unwrap_or_default() {
            "XCLIENT" | "XFORWARD" | "STARTTLS" => panic!("the backend runs {line:?}"),
            "DATA" if self.choose() => {
                self.message = Some(true);
                return self.replies.extend(b"354 Go on\r\n");
            }
            "NOOP" => return self.replies.extend(b"250 Ok\r\n"),
            "BDAT" => self.skipped = words.next().and_then(|it| it.parse().ok()).unwrap_or(0),
            _ => {}
        }
        self.replies.extend(b"500-Or\r\n500 any other reply\r\n");
    }

    fn command(&mut self, line: &str) {
        let text = line.split('\0').next().unwrap_or_default();
        let tags = usize::from(self.protocol == Protocol::Imap);
        let words: Vec<&str> = text.split_ascii_whitespace().skip(tags).collect();
        let is_forbidden = match (self.protocol, &words[..]) {
            (Protocol::Pop3, words) => words.first() == Some(&"XCLIENT"),
            (Protocol::Imap, ["COMPRESS", "DEFLATE"]) => true,
            (_, ["UNAUTHENTICATE", ..] | [.., "UNAUTHENTICATE"]) => true,
            _ => false,
        };
        // A server rejects a line whose tag has a control character.
        let tag = text.split([' ', '\t']).find(|word| !word.is_empty());
        let is_rejected = tags > 0 && tag.is_some_and(|tag| tag.contains(char::is_control));
        assert!(!is_forbidden || is_rejected, "the backend runs {line:?}");
        let size = line.strip_suffix("}\r").and_then(|it| it.rsplit_once('{'));
        let size = size.and_then(|(_, size)| size.trim_end_matches('+').parse().ok());
        if self.protocol != Protocol::Pop3 && self.choose() {
            self.skipped = size.unwrap_or(0);
            // The command goes on behind the literal. Only in ManageSieve does a word begin there without a blank.
            let before = if tags == 0 { "X X " } else { "X X" };
            self.line.extend(before.bytes().filter(|_| size.is_some()));
        }
    }
}

/// Input: a protocol and choices in one byte each, then the pieces that the client sends. The scanner must allocate
/// nothing. Returns whether the session has survived.
pub fn after_login(data: &[u8]) -> bool {
    let [kind, choices, text @ ..] = data else {
        return true;
    };
    let protocol = Protocol::ALL[usize::from(*kind) % Protocol::ALL.len()];
    let extensions = BackendExtensions {
        lacks_unauthenticate: false,
        has_chunking: true,
        has_chunking_after_helo: false,
    };
    let mut scanner = Scanner::new(protocol, extensions);
    let mut backend = Backend {
        protocol,
        choices: *choices,
        is_lenient: kind & 4 != 0,
        line: Vec::new(),
        skipped: 0,
        message: None,
        replies: Vec::new(),
    };
    text.split(|&byte| byte == SEPARATOR).all(|piece| {
        let mut piece = piece.to_vec();
        if within(0, || scanner.scan_client(&mut piece)).is_err() {
            return false;
        }
        piece.iter().for_each(|&byte| backend.read(byte));
        backend.choose() && backend.choose() || {
            let replies = std::mem::take(&mut backend.replies);
            scanner.scan_backend(&replies).is_ok()
        }
    })
}
