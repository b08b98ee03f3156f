//! The login at a ManageSieve backend.

use super::{Status, status};
use crate::Refusal;
use crate::dialogue::Welcome;
use crate::dialogue::backend::{LoginContext, LoginDialogue, Outcome};
use crate::imap::command::{quoted, text};
use crate::text::shown;

/// Longest quoted string (RFC 5804, section 4). Tokens may be longer, and go as literals.
const MAX_QUOTED: usize = 1024;

/// What is waited for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    /// The answer to XCLIENT.
    #[default]
    Origin,
    /// That of AUTHENTICATE.
    Login,
}

/// The dialogue.
#[derive(Debug, Default)]
pub struct ManageSieve {
    stage: Stage,
}

impl LoginDialogue for ManageSieve {
    fn line(&mut self, login: &mut LoginContext, line: &[u8]) -> Option<Outcome> {
        match (self.stage, status(line)) {
            (Stage::Origin, Some((Status::Ok, _))) => {
                self.log_in(login);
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
                self.challenge(login, &text)
            }
            (Stage::Login, None) => None,
            _ => Some(Outcome::unexpected(line)),
        }
    }

    fn answer(&mut self, login: &mut LoginContext, message: &[u8]) {
        say_with_string(login, b"", message);
    }

    fn begin(&mut self, login: &mut LoginContext) -> Option<Outcome> {
        let mechanisms = login.backend.capabilities.value("SASL");
        if mechanisms.is_some_and(<[u8]>::is_empty) {
            return Some(login.no_mechanism("it offers no way to log in"));
        }
        if login.backend.capabilities.has("XCLIENT") && !login.quirks.is_stranger {
            let line = login.xclient();
            login.say(&[line.as_bytes()]);
            self.stage = Stage::Origin;
        } else {
            self.log_in(login);
        }
        None
    }

    fn log_in(&mut self, login: &mut LoginContext) {
        self.stage = Stage::Login;
        if login.begins_login() {
            return login.say(&[b"AUTHENTICATE \"LOGIN\""]);
        }
        let mechanism = login.credentials.backend_mechanism().name();
        let command = format!("AUTHENTICATE \"{mechanism}\" ");
        let message = login.credentials.initial_response();
        say_with_string(login, command.as_bytes(), &message);
    }
}

/// Sends `command` with `text` as its last argument: in quotes, or as a literal if it is too long for that.
fn say_with_string(login: &mut LoginContext, command: &[u8], text: &[u8]) {
    if text.len() <= MAX_QUOTED {
        return login.say(&[command, &quoted(text)]);
    }
    login.say(&[command, format!("{{{}+}}", text.len()).as_bytes()]);
    login.say(&[text]);
}

/// What a refusal means for the client. `words`: what stands behind `NO`.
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
