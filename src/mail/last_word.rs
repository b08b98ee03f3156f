//! Whether a backend has answered, by the last lines of what it has said. Nothing else of a session is looked at.

use super::Protocol;

/// What the last line means for the command that is under way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LastWord {
    /// It is answered, or its client must go on.
    Answer,
    /// Nothing: IMAP says so what happens in the mailbox, and how far a search has come.
    News,
    /// More is to come.
    Open,
}

impl LastWord {
    pub(crate) fn answer_if(is_answer: bool) -> LastWord {
        if is_answer {
            LastWord::Answer
        } else {
            LastWord::Open
        }
    }
}

impl Protocol {
    /// The same for the end of what a backend has said. `is_begin`: it begins with a new line. Only whole lines are judged
    /// by their words.
    pub fn last_word(self, said: &[u8], is_begin: bool) -> LastWord {
        let Some(mut rest) = said.strip_suffix(b"\r\n") else {
            return LastWord::Open;
        };
        let meaning = self.descriptor().last_word;
        // News may stand behind an answer, as those of the mailbox behind `+ idling`.
        let mut after_part = LastWord::Answer;
        while let Some(at) = memchr::memrchr(b'\n', rest) {
            match meaning(&rest[at + 1..]) {
                LastWord::News => {
                    (rest, after_part) = (rest[..at].trim_ascii_end(), LastWord::News)
                }
                word => return word,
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
        use LastWord::{Answer, News, Open};
        for (protocol, said, expected) in [
            (
                Protocol::Imap,
                "* SEARCH 1\r\na1 OK Search completed.\r\n",
                Answer,
            ),
            (Protocol::Imap, "a1 no [INUSE] Mailbox in use.\r\n", Answer),
            (Protocol::Imap, "+ idling\r\n", Answer),
            (
                Protocol::Imap,
                "* OK Searched 75% of the mailbox, ETA 0:03\r\n",
                News,
            ),
            (Protocol::Imap, "* 5 EXISTS\r\n", News),
            (
                Protocol::Imap,
                "* 1 FETCH (BODY[] {50}\r\nSubject: all is OK\r\n",
                Open,
            ),
            (Protocol::Imap, "a1 OK Fetch comple", Open),
            (Protocol::Pop3, "+OK 2 messages:\r\n1 120\r\n", Open),
            (Protocol::Pop3, "+OK 2 messages:\r\n1 120\r\n.\r\n", Answer),
            (Protocol::Pop3, "-ERR No such message.\r\n", Answer),
            (
                Protocol::ManageSieve,
                "\"lists\" ACTIVE\r\nOK \"Done.\"\r\n",
                Answer,
            ),
            (Protocol::ManageSieve, "\"lists\" ACTIVE\r\n", Open),
            (Protocol::Submission, "250-SIZE\r\n", Open),
            (Protocol::Submission, "250-SIZE\r\n250 DSN\r\n", Answer),
            (Protocol::Submission, "354 OK\r\n", Answer),
        ] {
            assert_eq!(
                protocol.last_word(said.as_bytes(), true),
                expected,
                "{said}"
            );
        }
    }

    #[test]
    fn news_hide_no_answer_before_them() {
        use LastWord::{Answer, News};
        for (said, is_begin, expected) in [
            ("+ idling\r\n* 5 EXISTS\r\n* 1 RECENT\r\n", true, Answer),
            ("+\r\n* 5 EXISTS\r\n", true, Answer),
            ("S ())\r\na1 OK Done.\r\n* 2 EXPUNGE\r\n", false, Answer),
            ("* 5 EXISTS\r\n* 1 RECENT\r\n", true, News),
            ("S ())\r\n* 2 FETCH (FLAGS ())\r\n", false, News),
        ] {
            let word = Protocol::Imap.last_word(said.as_bytes(), is_begin);
            assert_eq!(word, expected, "{said}");
        }
    }

    #[test]
    fn the_rest_of_a_line_ends_it() {
        let rest = Protocol::Imap.last_word(b"ted.\r\n", false);
        assert_eq!(rest, LastWord::Answer);
    }
}
