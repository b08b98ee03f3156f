//! Whether a backend has answered, by the last lines of what it has said. Nothing else of a session is looked at.

use super::Protocol;

/// What the last line means for the command that is under way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResponseState {
    /// It is answered, or its client must go on.
    Complete,
    /// Nothing: IMAP says so what happens in the mailbox, and how far a search has come.
    Untagged,
    /// More is to come.
    Incomplete,
}

impl ResponseState {
    pub(crate) fn complete_if(is_complete: bool) -> ResponseState {
        if is_complete {
            ResponseState::Complete
        } else {
            ResponseState::Incomplete
        }
    }
}

impl Protocol {
    /// The same for the end of what a backend has said. `is_begin`: it begins with a new line. Only whole lines are judged
    /// by their words.
    pub fn response_state(self, said: &[u8], is_begin: bool) -> ResponseState {
        let Some(mut rest) = said.strip_suffix(b"\r\n") else {
            return ResponseState::Incomplete;
        };
        let meaning = self.descriptor().response_state;
        // Untagged responses may stand behind an answer, as those of the mailbox behind `+ idling`.
        let mut after_part = ResponseState::Complete;
        while let Some(at) = memchr::memrchr(b'\n', rest) {
            match meaning(&rest[at + 1..]) {
                ResponseState::Untagged => {
                    (rest, after_part) = (rest[..at].trim_ascii_end(), ResponseState::Untagged)
                }
                state => return state,
            }
        }
        match is_begin {
            true => meaning(rest),
            false => after_part,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_and_lines_of_a_message_are_no_answer() {
        use ResponseState::{Complete, Incomplete, Untagged};
        for (protocol, said, expected) in [
            (
                Protocol::Imap,
                "* SEARCH 1\r\na1 OK Search completed.\r\n",
                Complete,
            ),
            (
                Protocol::Imap,
                "a1 no [INUSE] Mailbox in use.\r\n",
                Complete,
            ),
            (Protocol::Imap, "+ idling\r\n", Complete),
            (
                Protocol::Imap,
                "* OK Searched 75% of the mailbox, ETA 0:03\r\n",
                Untagged,
            ),
            (Protocol::Imap, "* 5 EXISTS\r\n", Untagged),
            (
                Protocol::Imap,
                "* 1 FETCH (BODY[] {50}\r\nSubject: all is OK\r\n",
                Incomplete,
            ),
            (Protocol::Imap, "a1 OK Fetch comple", Incomplete),
            (Protocol::Pop3, "+OK 2 messages:\r\n1 120\r\n", Incomplete),
            (
                Protocol::Pop3,
                "+OK 2 messages:\r\n1 120\r\n.\r\n",
                Complete,
            ),
            (Protocol::Pop3, "-ERR No such message.\r\n", Complete),
            (
                Protocol::ManageSieve,
                "\"lists\" ACTIVE\r\nOK \"Done.\"\r\n",
                Complete,
            ),
            (Protocol::ManageSieve, "\"lists\" ACTIVE\r\n", Incomplete),
            (Protocol::Submission, "250-SIZE\r\n", Incomplete),
            (Protocol::Submission, "250-SIZE\r\n250 DSN\r\n", Complete),
            (Protocol::Submission, "354 OK\r\n", Complete),
        ] {
            assert_eq!(
                protocol.response_state(said.as_bytes(), true),
                expected,
                "{said}"
            );
        }
    }

    #[test]
    fn news_hide_no_answer_before_them() {
        use ResponseState::{Complete, Untagged};
        for (said, is_begin, expected) in [
            ("+ idling\r\n* 5 EXISTS\r\n* 1 RECENT\r\n", true, Complete),
            ("+\r\n* 5 EXISTS\r\n", true, Complete),
            ("S ())\r\na1 OK Done.\r\n* 2 EXPUNGE\r\n", false, Complete),
            ("* 5 EXISTS\r\n* 1 RECENT\r\n", true, Untagged),
            ("S ())\r\n* 2 FETCH (FLAGS ())\r\n", false, Untagged),
        ] {
            let word = Protocol::Imap.response_state(said.as_bytes(), is_begin);
            assert_eq!(word, expected, "{said}");
        }
    }

    #[test]
    fn the_rest_of_a_line_ends_it() {
        let rest = Protocol::Imap.response_state(b"ted.\r\n", false);
        assert_eq!(rest, ResponseState::Complete);
    }
}
