//! The login at a ManageSieve backend.

use super::{Status, capability, status};
use crate::Refusal;
use crate::dialogue::Welcome;
use crate::dialogue::backend::{Dialogue, NO_TLS, Outcome, StartTls, Talk};
use crate::imap::command::{quoted, text};
use crate::text::shown;

/// Longest quoted string (RFC 5804, section 4). Tokens may be longer, and go as literals.
const MAX_QUOTED: usize = 1024;

/// What is waited for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    /// The list of what the backend offers, and its end.
    #[default]
    List,
    /// The answer to STARTTLS.
    StartTls,
    /// TLS.
    Tls,
    /// The answer to XCLIENT.
    Origin,
    /// That of AUTHENTICATE.
    Login,
}

/// The dialogue.
#[derive(Debug, Default)]
pub struct ManageSieve {
    stage: Stage,
    is_secure: bool,
    has_starttls: bool,
    /// The backend takes the client's address from us.
    trusts: bool,
    /// It has said that nobody can log in now.
    is_closed: bool,
}

impl Dialogue for ManageSieve {
    fn line(&mut self, talk: &mut Talk, line: &[u8]) -> Option<Outcome> {
        match (self.stage, status(line)) {
            (Stage::List, None) => {
                self.note(line);
                None
            }
            (Stage::List, Some((Status::Ok, _))) => self.offered(talk),
            (Stage::List, Some(_)) => {
                let why = format!("invalid greeting: {}", shown(line));
                Some(Outcome::failed(why))
            }
            (Stage::StartTls, Some((Status::Ok, _))) => {
                self.stage = Stage::Tls;
                Some(Outcome::StartTls)
            }
            (Stage::StartTls, Some(_)) => {
                let why = format!("STARTTLS failed: {}", shown(line));
                Some(Outcome::without_tls(why, true))
            }
            (Stage::Origin, Some((Status::Ok, _))) => {
                self.log_in(talk);
                None
            }
            (Stage::Origin, Some(_)) => {
                Some(Outcome::broken(format!("XCLIENT failed: {}", shown(line))))
            }
            (Stage::Login, Some((Status::Ok, words))) => Some(Outcome::Accepted(
                Welcome {
                    text: words.to_vec(),
                    ..Welcome::default()
                },
                Default::default(),
            )),
            (Stage::Login, Some((Status::No, words))) => Some(refused(words)),
            // A string stands in quotes, or in the line after this.
            (Stage::Login, None) if !line.starts_with(b"{") => {
                let text = text(line).map_or(Vec::new(), |(text, _)| text.to_vec());
                self.challenge(talk, &text)
            }
            (Stage::Login, None) => None,
            _ => Some(Outcome::failed(format!("unexpected: {}", shown(line)))),
        }
    }

    /// The backend says again what it offers.
    fn secured(&mut self, _: &mut Talk) {
        *self = ManageSieve {
            is_secure: true,
            ..ManageSieve::default()
        };
    }

    fn answer(&mut self, talk: &mut Talk, message: &[u8]) {
        say_with_string(talk, b"", message);
    }
}

impl ManageSieve {
    fn note(&mut self, line: &[u8]) {
        match capability(line) {
            Some((name, _)) if name == b"STARTTLS" => self.has_starttls = true,
            Some((name, _)) if name == b"XCLIENT" => self.trusts = true,
            Some((name, value)) if name == b"SASL" => self.is_closed = value.is_empty(),
            _ => {}
        }
    }

    fn offered(&mut self, talk: &mut Talk) -> Option<Outcome> {
        if !self.is_secure && talk.starttls != StartTls::Never {
            if self.has_starttls {
                talk.say(&[b"STARTTLS"]);
                self.stage = Stage::StartTls;
                return None;
            }
            if talk.starttls == StartTls::Required {
                return Some(Outcome::without_tls(NO_TLS, false));
            }
        }
        if self.is_closed {
            let why = "it offers no way to log in";
            return Some(match self.is_secure {
                true => Outcome::broken(why),
                false => Outcome::without_tls(format!("{why} without TLS"), false),
            });
        }
        if self.trusts && !talk.quirks.is_stranger {
            let line = talk.xclient();
            talk.say(&[line.as_bytes()]);
            self.stage = Stage::Origin;
        } else {
            self.log_in(talk);
        }
        None
    }

    fn log_in(&mut self, talk: &mut Talk) {
        self.stage = Stage::Login;
        if talk.begins_login() {
            return talk.say(&[b"AUTHENTICATE \"LOGIN\""]);
        }
        let mechanism = talk.credentials.backend_mechanism().name();
        let command = format!("AUTHENTICATE \"{mechanism}\" ");
        let message = talk.credentials.initial_response();
        say_with_string(talk, command.as_bytes(), &message);
    }
}

/// Sends `command` with `text` as its last argument: in quotes, or as a literal if it is too long for that.
fn say_with_string(talk: &mut Talk, command: &[u8], text: &[u8]) {
    if text.len() <= MAX_QUOTED {
        return talk.say(&[command, &quoted(text)]);
    }
    talk.say(&[command, format!("{{{}+}}", text.len()).as_bytes()]);
    talk.say(&[text]);
}

/// What a refusal means for the reader. `words`: what stands behind `NO`.
fn refused(words: &[u8]) -> Outcome {
    let (code, rest) = match words.strip_prefix(b"(") {
        Some(inner) => match memchr::memchr(b')', inner) {
            Some(end) => (&inner[..end], inner[end + 1..].trim_ascii_start()),
            None => (&b""[..], words),
        },
        None => (&b""[..], words),
    };
    let said = text(rest).map_or(Vec::new(), |(text, _)| text.to_vec());
    let class = code.split(|&byte| byte == b'/').next().unwrap_or_default();
    let is_plain = |code: &[u8]| {
        code.iter()
            .all(|it| it.is_ascii_alphanumeric() || b"-/".contains(it))
    };
    let refusal = match class.to_ascii_uppercase().as_slice() {
        b"" | b"TRANSITION-NEEDED" => Refusal::Credentials,
        b"TRYLATER" => Refusal::Temporary(Some(said).filter(|said| !said.is_empty())),
        b"ENCRYPT-NEEDED" | b"AUTH-TOO-WEAK" => Refusal::Broken,
        // To follow a referral would bring the user to a second backend.
        _ if class.starts_with(b"REFERRAL") => Refusal::Broken,
        _ if !is_plain(code) => Refusal::Credentials,
        _ => Refusal::Other {
            code: code.to_vec(),
            text: said,
        },
    };
    Outcome::Refused(refusal, words.to_vec())
}
