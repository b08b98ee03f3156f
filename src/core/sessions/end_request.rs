//! What is said to one login process of Dovecot 2.4's, and what it answers (docs/protocol/kicks.md, processes that
//! serve one connection).

use super::Target;
use crate::Mono;
use homing_wire::anvil::{MAX_LINE, check_admin_greeting, parse_admin_reply, write_admin_kick};
use homing_wire::line::Splitter;

/// How long a process may take. Most of them have nothing else to do.
const LIMIT: u64 = 3 * Mono::SECOND;

/// From a process's greeting to what it is told. A Dovecot 2.4.1 that serves one connection crashes if it
/// is told within 100 ms (docs/protocol/kicks.md, processes that serve one connection); on a busy machine
/// it notices late that these are over.
const PAUSE: u64 = Mono::SECOND / 4;

/// A request to one process to end one session.
#[derive(Debug)]
pub struct EndRequest {
    lines: Splitter,
    greeted: bool,
    /// The request to send to the login process.
    bytes: Vec<u8>,
    /// When to send the request: set once the process has greeted, until the request is sent.
    say_at: Option<Mono>,
    /// An answer must have come by then.
    pub until: Mono,
}

/// The progress of a request to end a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Progress {
    /// More must come.
    More,
    /// How many sessions it has ended, or why none.
    Over(Result<u32, String>),
}

impl EndRequest {
    /// Nothing is said before the process has greeted us.
    pub fn begin(target: &Target, now: Mono) -> EndRequest {
        let mut bytes = Vec::new();
        write_admin_kick(&target.user, &target.guid, &mut bytes);
        EndRequest {
            lines: Splitter::default(),
            greeted: false,
            bytes,
            say_at: None,
            until: now.after(LIMIT),
        }
    }

    /// When there is something to do that no event reports.
    pub fn next(&self) -> Mono {
        self.say_at.map_or(self.until, |at| at.min(self.until))
    }

    /// What to tell it now; `None`: nothing, or nothing yet.
    pub fn say(&mut self, now: Mono) -> Option<Vec<u8>> {
        self.say_at.take_if(|at| *at <= now)?;
        Some(std::mem::take(&mut self.bytes))
    }

    /// Takes what the login process has said.
    pub fn read(&mut self, bytes: &[u8], now: Mono) -> Progress {
        let (greeted, say_at, mut over) = (&mut self.greeted, &mut self.say_at, None);
        let cut = self.lines.feed(bytes, MAX_LINE, |line| {
            if over.is_some() {
                return;
            }
            if *greeted {
                let reply = parse_admin_reply(line);
                over = Some(reply.map_err(|error| String::from_utf8_lossy(error).into_owned()));
            } else if let Err(error) = check_admin_greeting(line) {
                over = Some(Err(error.to_string()));
            } else {
                *greeted = true;
                *say_at = Some(now.after(PAUSE));
            }
        });
        match (over, cut) {
            (Some(over), _) => Progress::Over(over),
            (None, Err(error)) => Progress::Over(Err(error.to_string())),
            (None, Ok(())) => Progress::More,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Mono = Mono(1_000_000_000_000);
    const GREETING: &[u8] = b"VERSION\tmaster-admin-server\t1\t0\n";

    fn begun() -> EndRequest {
        let target = Target {
            service: "imap-login".to_owned(),
            pid: 21,
            user: b"ann".to_vec(),
            guid: b"0123".to_vec(),
        };
        EndRequest::begin(&target, NOW)
    }

    #[test]
    fn a_process_is_told_a_moment_after_its_greeting_and_once() {
        let mut request = begun();
        assert_eq!((request.say(NOW), request.next()), (None, request.until));
        assert_eq!(request.read(&GREETING[..9], NOW), Progress::More);
        assert_eq!(request.read(&GREETING[9..], NOW), Progress::More);
        let later = NOW.after(PAUSE);
        assert_eq!((request.say(NOW), request.next()), (None, later));
        let said = request.say(later).expect("it is time");
        assert!(said.ends_with(b"KICK-USER\tann\t0123\n"));
        assert_eq!((request.say(later), request.next()), (None, request.until));
        assert_eq!(request.read(b"+1\n", later), Progress::Over(Ok(1)));
    }

    #[test]
    fn a_process_that_cannot_do_it_says_why() {
        let refused = |bytes: &[u8]| match begun().read(bytes, NOW) {
            Progress::Over(Err(why)) => why,
            other => panic!("{other:?}"),
        };
        assert_eq!(refused(&[GREETING, b"-no\n"].concat()), "no");
        assert!(refused(b"220 hello\n").contains("protocol"));
        assert!(!refused(&[b'x'; MAX_LINE + 1]).is_empty());
    }
}
