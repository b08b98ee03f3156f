//! The login at a POP3 backend.

use super::MAX_COMMAND;
use crate::Refusal;
use crate::backend_dialogue::LoginMethod;
use crate::dialogue::Welcome;
use crate::dialogue::backend::{LoginContext, LoginDialogue, Outcome};
use crate::sasl::Mechanism;
use crate::text::{clean, code_and_text, shown};

/// Dovecot's answer to PASS where it lacks PLAIN.
const NO_PLAIN: &[u8] = b"-ERR [AUTH] Unsupported authentication mechanism.";

/// What is waited for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    /// The answer to XCLIENT.
    #[default]
    Origin,
    /// The answer to USER.
    User,
    /// The answer to PASS or AUTH.
    Login,
}

/// The login at a POP3 backend.
#[derive(Debug, Default)]
pub struct Pop3 {
    stage: Stage,
    /// XCLIENT is sent, or not due.
    is_introduced: bool,
}

impl LoginDialogue for Pop3 {
    fn anticipate(&mut self, login: &mut LoginContext) {
        self.try_next_method(login);
    }

    fn line(&mut self, login: &mut LoginContext, line: &[u8]) -> Option<Outcome> {
        let ok = line.strip_prefix(b"+OK").map(<[u8]>::trim_ascii_start);
        match (self.stage, ok) {
            (Stage::Origin, Some(_)) => {
                let method = *login.tried.last()?;
                self.stage = first_stage(method);
                if login.quirks.is_stepwise {
                    send_name(login, method);
                }
                None
            }
            (Stage::Origin, None) => {
                Some(Outcome::broken(format!("XCLIENT failed: {}", shown(line))))
            }
            // USER was sent before the list came.
            (Stage::User, Some(_)) if !login.backend.offers(LoginMethod::Command) => {
                self.try_next_method(login)
            }
            (Stage::User, Some(_)) => {
                let credentials = login.credentials.clone();
                login.say(&[b"PASS ", credentials.password()]);
                login.has_credentials = true;
                self.stage = Stage::Login;
                None
            }
            (Stage::Login, Some(words)) => Some(Outcome::Accepted(
                Welcome {
                    text: clean(words),
                    ..Welcome::default()
                },
                Default::default(),
            )),
            (Stage::Login, None) if line.starts_with(b"+") => self.challenge(login, &line[1..]),
            (Stage::Login, None) if line == NO_PLAIN => self.try_next_method(login),
            (Stage::User | Stage::Login, None) => {
                let list = &login.backend.capabilities;
                let has_codes = self.stage == Stage::Login
                    && login.has_credentials
                    && list.has("AUTH-RESP-CODE");
                Some(refused(&clean(line), has_codes))
            }
        }
    }

    /// Sends the client's address and the name in one go, if the backend can take that. PASS waits for the answer.
    fn log_in(&mut self, login: &mut LoginContext, method: LoginMethod) {
        self.stage = first_stage(method);
        let introduces = !std::mem::replace(&mut self.is_introduced, true)
            && login.backend.capabilities.has_offered_xclient
            && !login.quirks.is_stranger;
        if introduces {
            let line = login.xclient();
            login.say(&[line.as_bytes()]);
            self.stage = Stage::Origin;
        }
        if !introduces || !login.quirks.is_stepwise {
            send_name(login, method);
        }
    }

    /// The dummy response, which is the same for all mechanisms.
    fn dummy(&self, _: Mechanism) -> &'static [u8] {
        b"AQ=="
    }
}

fn send_name(login: &mut LoginContext, method: LoginMethod) {
    if let LoginMethod::Sasl(mechanism) = method {
        // Some servers refuse an initial response, in the same words as a wrong password.
        let has_room = login.backend.capabilities.seems_dovecot();
        return login.authenticate("AUTH", mechanism, if has_room { MAX_COMMAND } else { 0 });
    }
    let name = login.name().into_owned();
    login.say(&[b"USER ", &name]);
    // A backend whose list lacks USER may refuse the command, not the name.
    let list = &login.backend.capabilities;
    login.has_credentials = !list.is_listed || list.has("USER");
}

fn first_stage(method: LoginMethod) -> Stage {
    match method {
        LoginMethod::Command => Stage::User,
        LoginMethod::Sasl(_) => Stage::Login,
    }
}

/// What a refusal means for the client. `has_codes`: the backend marks all wrong passwords with AUTH (RFC 3206).
fn refused(line: &[u8], has_codes: bool) -> Outcome {
    let words = line
        .strip_prefix(b"-ERR")
        .unwrap_or(line)
        .trim_ascii_start();
    let (code, text) = code_and_text(words);
    let refusal = match code.to_ascii_uppercase().as_slice() {
        b"" if !has_codes => Refusal::Credentials,
        b"AUTH" => Refusal::Credentials,
        b"SYS/TEMP" => Refusal::Temporary(Some(text.to_vec())),
        _ => Refusal::Other {
            code: code.to_vec(),
            text: text.to_vec(),
        },
    };
    Outcome::Refused(refusal, words.to_vec())
}
