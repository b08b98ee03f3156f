//! The login at a POP3 backend.

use crate::Refusal;
use crate::dialogue::Welcome;
use crate::dialogue::backend::{LoginContext, LoginDialogue, Outcome};
use crate::sasl::{Mechanism, Proof};
use crate::text::{code_and_text, shown};

/// Longest command with its line end (RFC 2449, section 4).
const MAX_COMMAND: usize = 255;

/// What is waited for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    /// The answer to XCLIENT.
    #[default]
    Origin,
    /// That of USER.
    User,
    /// That of PASS or AUTH.
    Login,
}

/// The dialogue.
#[derive(Debug, Default)]
pub struct Pop3 {
    stage: Stage,
}

impl LoginDialogue for Pop3 {
    fn line(&mut self, login: &mut LoginContext, line: &[u8]) -> Option<Outcome> {
        let ok = line.strip_prefix(b"+OK").map(<[u8]>::trim_ascii_start);
        match (self.stage, ok) {
            (Stage::Origin, Some(_)) => {
                self.stage = next_stage(login);
                if login.quirks.is_stepwise {
                    self.name(login);
                }
                None
            }
            (Stage::Origin, None) => {
                Some(Outcome::broken(format!("XCLIENT failed: {}", shown(line))))
            }
            (Stage::User, Some(_)) => {
                let credentials = login.credentials.clone();
                if let Proof::Password(password) = &credentials.proof {
                    login.say(&[b"PASS ", password]);
                }
                self.stage = Stage::Login;
                None
            }
            (Stage::Login, Some(words)) => Some(Outcome::Accepted(
                Welcome {
                    text: words.to_vec(),
                    ..Welcome::default()
                },
                Default::default(),
            )),
            (Stage::Login, None) if line.starts_with(b"+") => self.challenge(login, &line[1..]),
            (Stage::User | Stage::Login, None) => Some(refused(line)),
        }
    }

    /// Sends the client's address and the name in one go, if the backend can take that. The password waits for the answer.
    fn log_in(&mut self, login: &mut LoginContext) {
        self.stage = next_stage(login);
        let trusts = login.backend.capabilities.has_offered_xclient && !login.quirks.is_stranger;
        if trusts {
            let line = login.xclient();
            login.say(&[line.as_bytes()]);
            self.stage = Stage::Origin;
        }
        if !trusts || !login.quirks.is_stepwise {
            self.name(login);
        }
    }

    /// The same for all mechanisms.
    fn dummy(&self, _: Mechanism) -> &'static [u8] {
        b"AQ=="
    }
}

impl Pop3 {
    fn name(&mut self, login: &mut LoginContext) {
        if is_simple(login) {
            let credentials = login.credentials.clone();
            login.say(&[b"USER ", &credentials.user]);
        } else {
            login.authenticate(MAX_COMMAND);
        }
    }
}

/// Whether USER and PASS can say it.
fn is_simple(login: &LoginContext) -> bool {
    let credentials = &login.credentials;
    let has_password = matches!(credentials.proof, Proof::Password(_));
    has_password && credentials.mailbox.is_empty() && !login.quirks.wants_sasl
}

fn next_stage(login: &LoginContext) -> Stage {
    if is_simple(login) {
        Stage::User
    } else {
        Stage::Login
    }
}

/// What a refusal means for the client.
fn refused(line: &[u8]) -> Outcome {
    let words = line
        .strip_prefix(b"-ERR")
        .unwrap_or(line)
        .trim_ascii_start();
    let (code, text) = code_and_text(words);
    let refusal = match code {
        b"" | b"AUTH" => Refusal::Credentials,
        b"SYS/TEMP" => Refusal::Temporary(Some(text.to_vec())),
        _ => Refusal::Other {
            code: code.to_vec(),
            text: text.to_vec(),
        },
    };
    Outcome::Refused(refusal, words.to_vec())
}
