//! The login at a ManageSieve backend.

use super::{Status, is_string, status};
use crate::backend_dialogue::{LoginMethod, sasl_messages};
use crate::dialogue::Welcome;
use crate::dialogue::backend::{LoginContext, LoginDialogue, Outcome};
use crate::imap::command::{quoted, text};
use crate::text::{clean, shown};
use crate::{Protocol, Refusal};

/// Longest quoted string (RFC 5804, section 4). Tokens may be longer, and go as literals.
const MAX_QUOTED: usize = 1024;

/// What is waited for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    /// The answer to XCLIENT.
    #[default]
    Origin,
    /// The answer to AUTHENTICATE.
    Login,
}

/// The login at a ManageSieve backend.
#[derive(Debug, Default)]
pub struct ManageSieve {
    stage: Stage,
}

impl LoginDialogue for ManageSieve {
    fn line(&mut self, login: &mut LoginContext, line: &[u8]) -> Option<Outcome> {
        match (self.stage, status(line)) {
            (Stage::Origin, Some((Status::Ok, _))) => self.try_next_method(login),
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
            (Stage::Login, None) => match text(line) {
                Ok((text, b"")) if is_string(line) => self.challenge(login, &text),
                // Some list their capabilities again before the OK.
                Ok(_) if is_string(line) => None,
                _ => Some(Outcome::unexpected(line)),
            },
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
        // A list without that line tells nothing, so the usual mechanism is worth a try.
        if mechanisms.is_none() {
            let usual = login.credentials.backend_mechanism().name();
            login
                .backend
                .capabilities
                .add(&[b"SASL ", usual.as_bytes()]);
        }
        if login.backend.capabilities.has("XCLIENT") && !login.quirks.is_stranger {
            let line = login.xclient();
            login.say(&[line.as_bytes()]);
            self.stage = Stage::Origin;
            return None;
        }
        self.try_next_method(login)
    }

    fn log_in(&mut self, login: &mut LoginContext, method: LoginMethod) {
        let LoginMethod::Sasl(mechanism) = method else {
            unreachable!("ManageSieve has no login command");
        };
        self.stage = Stage::Login;
        let command = format!("AUTHENTICATE \"{}\"", mechanism.name());
        let messages = sasl_messages(mechanism, &login.name(), &login.credentials);
        login.has_credentials = messages.len() == 1;
        login.has_initial_response = login.has_credentials;
        if let [message] = messages.as_slice() {
            return say_with_string(login, (command + " ").as_bytes(), message);
        }
        login.say(&[command.as_bytes()]);
        login.owed = messages.into();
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

/// The response code without its parentheses, and what stands behind it. A string in the code may hold a parenthesis.
fn split_code(words: &[u8]) -> Option<(&[u8], &[u8])> {
    let inner = words.strip_prefix(b"(")?;
    let mut rest = inner;
    loop {
        rest = match rest {
            [b')', after @ ..] => {
                return Some((&inner[..inner.len() - rest.len()], after.trim_ascii_start()));
            }
            _ if is_string(rest) => text(rest).ok()?.1,
            _ => rest.get(1..)?,
        };
    }
}

/// What a refusal means for the client. `words`: what stands behind `NO`.
fn refused(words: &[u8]) -> Outcome {
    let (code, rest) = split_code(words).unwrap_or((b"", words));
    let said = text(rest).map_or(Vec::new(), |(text, _)| clean(text.trim_ascii_end()));
    let class = code.split(|&byte| byte == b'/').next().unwrap_or_default();
    let is_plain = |code: &[u8]| {
        code.iter()
            .all(|it| it.is_ascii_alphanumeric() || b"-/".contains(it))
    };
    let refusal = match class.to_ascii_uppercase().as_slice() {
        b"" => refusal_without_code(said),
        b"TRANSITION-NEEDED" => Refusal::Credentials,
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

/// Dovecot gives no response code for some failures that say nothing about the password. Only their texts tell them
/// from a wrong one.
fn refusal_without_code(said: Vec<u8>) -> Refusal {
    let begins = |starts: &[&str]| starts.iter().any(|it| said.starts_with(it.as_bytes()));
    if begins(&["Maximum number of connections"]) {
        let code = Protocol::ManageSieve.descriptor().limit_code.to_vec();
        Refusal::Other { code, text: said }
    } else if begins(&[
        "Internal error occurred",
        "Temporary authentication failure",
    ]) {
        Refusal::Temporary(Some(said))
    } else if begins(&[
        "Plaintext authentication dis",
        "Cleartext authentication dis",
    ]) {
        Refusal::Broken
    } else {
        Refusal::Credentials
    }
}
