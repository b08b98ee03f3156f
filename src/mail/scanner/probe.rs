//! Finds out whether a backend still completes the commands of a session, without the client's notice.
//!
//! A backend at its process limit and a frozen one both send no greeting. Only their open sessions tell them apart, and
//! those may all be silent. So an IMAP session at rest gets a command of the proxy's own, whose response is taken out of
//! the stream. Any other session is only watched.
//!
//! ```text
//! in IDLE:    DONE        <- x OK      x IDLE    <- + idling
//! otherwise:  homing STATUS INBOX (UIDVALIDITY)  <- * STATUS ...  <- homing OK
//! ```
//!
//! Both touch the mailbox, so a backend whose storage hangs does not pass.

use std::time::Duration;

use memchr::{memchr, memmem};

use super::responses::{Response, ResponseScanner};
use super::{Activity, END_OF_IDLE, Framing, Scanner};
use crate::{Protocol, Secret};

/// NOOP would bring EXPUNGE responses to a client that has no command in progress.
const STATUS: &[u8] = b"homing STATUS INBOX (UIDVALIDITY)\r\n";
/// A longer response is not the probe's, and passes without waiting for its end.
const MAX_RESPONSE: usize = 4096;
/// At its process limit, Dovecot closes a hibernated session within this time after a command.
const UNHIBERNATE_TIME: Duration = Duration::from_secs(35);

/// What the probe waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// The completion of any command of the client.
    Watching,
    /// The untagged response to [`STATUS`], or the tagged one.
    StatusData,
    /// The tagged response to [`STATUS`].
    Status,
    /// The response to the probe's DONE, which has the tag of the client's IDLE.
    Done,
    /// The client has ended IDLE too. The backend has had a DONE already, so the rest of that line is dropped.
    ClientsDone,
    /// The `+` of the IDLE that the probe has begun again.
    Idle,
    Over,
}

/// What a probe makes of bytes from the backend.
#[derive(Debug, Default)]
pub struct Filtered {
    /// The bytes for the session's [`Scanner`] and the client.
    pub to_client: Secret,
    /// The probe's next command. The scanner must not see it.
    pub to_backend: Secret,
}

/// One probe of one session. It stands between the session's [`Scanner`] and the backend until it [`is over`].
///
/// [`is over`]: SessionProbe::is_over
#[derive(Debug)]
pub struct SessionProbe {
    step: Step,
    responses: ResponseScanner,
    /// The start of a response that may be the probe's.
    response: Secret,
    /// The present response has exceeded [`MAX_RESPONSE`].
    is_long: bool,
    has_passed: bool,
}

impl SessionProbe {
    /// The probe of the session that `scanner` follows, and the bytes that the backend must get now.
    pub fn begin(scanner: &Scanner) -> (SessionProbe, &'static [u8]) {
        let is_imap = matches!(&scanner.framing, Framing::Commands(it) if it.is_imap());
        let (step, command) = match scanner.activity() {
            _ if !is_imap || !scanner.is_at_rest() => (Step::Watching, &b""[..]),
            Activity::Idle => (Step::Done, END_OF_IDLE),
            _ => (Step::StatusData, STATUS),
        };
        let probe = SessionProbe {
            step,
            responses: ResponseScanner::default(),
            response: Secret::default(),
            is_long: false,
            has_passed: false,
        };
        (probe, command)
    }

    /// Whether the session can go on without the probe, for example in another process.
    pub fn is_passive(&self) -> bool {
        matches!(self.step, Step::Watching | Step::Over) && self.response.is_empty()
    }

    /// Whether a backend that works would complete the probe's own command, which has been open for `age`.
    ///
    /// A client's command may take any time. So may DONE at first: a hibernated session needs a new process for it.
    pub fn is_owed_response(&self, age: Duration) -> bool {
        match self.step {
            Step::StatusData | Step::Status => true,
            Step::Done => age > UNHIBERNATE_TIME,
            Step::Watching | Step::ClientsDone | Step::Idle | Step::Over => false,
        }
    }

    /// Whether the probe has nothing left to do.
    pub fn is_over(&self) -> bool {
        self.step == Step::Over && self.response.is_empty()
    }

    /// How many of the client's next bytes the backend must not get. The scanner sees them all the same.
    pub fn skip_client(&mut self, bytes: &[u8]) -> usize {
        if bytes.is_empty() || !matches!(self.step, Step::Done | Step::ClientsDone) {
            return 0;
        }
        let line_end = memchr(b'\n', bytes);
        self.step = match line_end {
            Some(_) => Step::Watching,
            None => Step::ClientsDone,
        };
        line_end.map_or(bytes.len(), |end| end + 1)
    }

    /// Takes the probe's own responses out of the backend's next bytes.
    pub fn filter_backend(&mut self, mut bytes: &[u8]) -> Filtered {
        let mut filtered = Filtered::default();
        while self.awaits_response() && !bytes.is_empty() {
            let (count, ended) = self.responses.advance(Protocol::Imap, Some(false), bytes);
            self.response.extend_from_slice(&bytes[..count]);
            bytes = &bytes[count..];
            self.is_long |= self.response.len() > MAX_RESPONSE;
            let Some(kind) = ended else {
                break;
            };
            if std::mem::take(&mut self.is_long) || !self.take_own(kind, &mut filtered.to_backend) {
                filtered.to_client.extend_from_slice(&self.response);
            }
            self.response.clear();
        }
        if self.is_long || !self.awaits_response() {
            filtered.to_client.append(&mut self.response);
        }
        filtered.to_client.extend_from_slice(bytes);
        filtered
    }

    /// Whether the backend has completed a command since the last call. Ask when `scanner` has seen the filtered bytes.
    pub fn take_pass(&mut self, scanner: &Scanner) -> bool {
        if self.step == Step::Watching && scanner.activity() != Activity::Busy {
            self.step = Step::Over;
            self.has_passed = true;
        }
        std::mem::take(&mut self.has_passed)
    }

    fn awaits_response(&self) -> bool {
        use Step::{Done, Idle, Status, StatusData};
        matches!(self.step, StatusData | Status | Done | Idle)
    }

    /// Returns whether the response that has just ended is the probe's.
    fn take_own(&mut self, kind: Response, to_backend: &mut Secret) -> bool {
        let is_tagged = matches!(kind, Response::Accepted | Response::Refused);
        let has_own_tag = first_word(&self.response) == first_word(STATUS);
        match (self.step, kind) {
            (Step::StatusData, Response::Data) if is_own_status(&self.response) => {
                self.step = Step::Status;
            }
            (Step::StatusData | Step::Status, _) if is_tagged && has_own_tag => {
                self.step = Step::Over;
                self.has_passed = kind == Response::Accepted;
            }
            (Step::Done, _) if is_tagged => {
                to_backend.extend_from_slice(first_word(&self.response));
                to_backend.extend_from_slice(b" IDLE\r\n");
                self.step = Step::Idle;
                self.has_passed = kind == Response::Accepted;
            }
            (Step::Idle, Response::Continue) => self.step = Step::Over,
            // The backend refuses a new IDLE, and the client must learn that its own has ended.
            (Step::Idle, _) if is_tagged => {
                self.step = Step::Over;
                return false;
            }
            _ => return false,
        }
        true
    }
}

fn first_word(line: &[u8]) -> &[u8] {
    line.split(|byte| *byte == b' ').next().unwrap_or_default()
}

/// With NOTIFY a backend sends STATUS unasked too, but never with this item alone.
fn is_own_status(response: &[u8]) -> bool {
    let upper = Secret::new(response.to_ascii_uppercase());
    let words = upper.split(|byte| *byte == b' ').count();
    upper.starts_with(b"* STATUS ") && words == 5 && memmem::find(&upper, b"(UIDVALIDITY").is_some()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dialogue::BackendExtensions;

    /// A session with a probe, and all that each side has got since the probe began.
    struct Probed {
        scanner: Scanner,
        probe: SessionProbe,
        client: String,
        backend: String,
        has_passed: bool,
    }

    impl Probed {
        /// `command` and `response` have passed before the probe.
        fn after(protocol: Protocol, command: &str, response: &str) -> Probed {
            let mut scanner = Scanner::new(protocol, BackendExtensions::default());
            scanner.scan_client(&mut Vec::from(command)).unwrap();
            scanner.scan_backend(response.as_bytes()).unwrap();
            let (probe, first) = SessionProbe::begin(&scanner);
            Probed {
                scanner,
                probe,
                client: String::new(),
                backend: String::from_utf8_lossy(first).into_owned(),
                has_passed: false,
            }
        }

        fn idling() -> Probed {
            Probed::after(Protocol::Imap, "x7 IDLE\r\n", "+ idling\r\n")
        }

        /// Gives the bytes in pieces of `size`.
        fn backend_sends(&mut self, text: &str, size: usize) {
            for piece in text.as_bytes().chunks(size) {
                let filtered = self.probe.filter_backend(piece);
                self.scanner.scan_backend(&filtered.to_client).unwrap();
                self.client += &String::from_utf8_lossy(&filtered.to_client);
                self.backend += &String::from_utf8_lossy(&filtered.to_backend);
                self.has_passed |= self.probe.take_pass(&self.scanner);
            }
        }

        fn client_sends(&mut self, text: &str) {
            self.scanner.scan_client(&mut Vec::from(text)).unwrap();
            self.backend += &text[self.probe.skip_client(text.as_bytes())..];
        }
    }

    #[test]
    fn an_idle_is_renewed_and_the_client_gets_only_the_news() {
        let news = "* 3 FETCH (BODY[] {11}\r\nx7 OK fake\n)\r\n";
        let long = format!(
            "* 4 FETCH (BODY[] {{5000}}\r\n{})\r\n",
            "+ \r\n".repeat(1250)
        );
        for size in [1, 7, 10_000] {
            let mut session = Probed::idling();
            session.backend_sends(&format!("{news}{long}"), size);
            assert!(!session.has_passed && !session.probe.is_passive());
            session.backend_sends("x7 OK done\r\n+ idling\r\n* 5 EXISTS\r\n", size);
            assert_eq!(session.backend, "DONE\r\nx7 IDLE\r\n");
            assert_eq!(session.client, format!("{news}{long}* 5 EXISTS\r\n"));
            assert!(session.has_passed && session.probe.is_over());
            assert_eq!(session.scanner.activity(), Activity::Idle);
        }
    }

    #[test]
    fn a_client_that_ends_idle_meanwhile_gets_one_response() {
        let response = "x7 OK done\r\n";
        for early in 0..response.len() {
            let mut session = Probed::idling();
            session.backend_sends(&response[..early], 1);
            session.client_sends("DO");
            session.client_sends("NE\r\nx8 NOOP\r\n");
            session.backend_sends(&format!("{}x8 OK\r\n", &response[early..]), 1);
            assert_eq!(session.backend, "DONE\r\nx8 NOOP\r\n");
            assert_eq!(session.client, "x7 OK done\r\nx8 OK\r\n");
            assert!(session.has_passed && session.probe.is_over());
        }
        let mut session = Probed::idling();
        session.backend_sends(response, 99);
        session.client_sends("DONE\r\n");
        session.backend_sends("+ idling\r\nx7 OK again\r\n", 99);
        assert_eq!(session.backend, "DONE\r\nx7 IDLE\r\nDONE\r\n");
        assert_eq!(session.client, "x7 OK again\r\n");
    }

    #[test]
    fn a_silent_session_gets_a_status_whose_failure_is_no_pass() {
        let notified = "* STATUS INBOX (UIDVALIDITY 9 MESSAGES 2)\r\n";
        let passing = "* STATUS \"INBOX\" (UIDVALIDITY 9)\r\nhoming OK\r\n";
        for (response, passes) in [(passing, true), ("homing NO [SERVERBUG]\r\n", false)] {
            let mut session = Probed::after(Protocol::Imap, "a NOOP\r\n", "a OK\r\n");
            session.client_sends("b NOOP\r\n");
            session.backend_sends(&format!("{notified}{response}b OK\r\n"), 3);
            assert_eq!(session.backend.as_bytes(), [STATUS, b"b NOOP\r\n"].concat());
            assert_eq!(session.client, format!("{notified}b OK\r\n"));
            assert_eq!(session.has_passed, passes);
        }
    }

    #[test]
    fn a_backend_owes_a_response_to_status_at_once_to_done_late_and_to_an_upload_never() {
        let owes = |session: Probed| {
            [0, 60].map(|age| session.probe.is_owed_response(Duration::from_secs(age)))
        };
        let silent = Probed::after(Protocol::Imap, "a NOOP\r\n", "a OK\r\n");
        let uploading = Probed::after(Protocol::Imap, "a APPEND INBOX {99+}\r\nFrom", "");
        assert_eq!(owes(silent), [true, true]);
        assert_eq!(owes(Probed::idling()), [false, true]);
        assert_eq!(owes(uploading), [false, false]);
    }

    #[test]
    fn other_sessions_are_only_watched() {
        for (protocol, command, data, end) in [
            (
                Protocol::Imap,
                "a FETCH 1 UID\r\n",
                "* 1 FETCH\r\n",
                "a OK\r\n",
            ),
            (Protocol::Pop3, "RETR 1\r\n", "+OK\r\ntext\r\n", ".\r\n"),
        ] {
            let mut session = Probed::after(protocol, command, "");
            session.backend_sends(data, 99);
            assert!(!session.has_passed && session.probe.is_passive());
            session.backend_sends(end, 99);
            assert!(session.has_passed && session.backend.is_empty());
            assert_eq!(session.client, format!("{data}{end}"));
        }
    }
}
