//! The login at a POP3 backend.

use crate::Refusal;
use crate::dialogue::Welcome;
use crate::dialogue::backend::{Dialogue, Outcome, Talk};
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

impl Dialogue for Pop3 {
    fn line(&mut self, talk: &mut Talk, line: &[u8]) -> Option<Outcome> {
        let ok = line.strip_prefix(b"+OK").map(<[u8]>::trim_ascii_start);
        match (self.stage, ok) {
            (Stage::Origin, Some(_)) => {
                self.stage = next_stage(talk);
                if talk.quirks.is_stepwise {
                    self.name(talk);
                }
                None
            }
            (Stage::Origin, None) => {
                Some(Outcome::broken(format!("XCLIENT failed: {}", shown(line))))
            }
            (Stage::User, Some(_)) => {
                let credentials = talk.credentials.clone();
                if let Proof::Password(password) = &credentials.proof {
                    talk.say(&[b"PASS ", password]);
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
            (Stage::Login, None) if line.starts_with(b"+") => self.challenge(talk, &line[1..]),
            (Stage::User | Stage::Login, None) => Some(refused(line)),
        }
    }

    /// Sends the client's address and the name in one go, if the backend can take that. The password waits for the answer.
    fn log_in(&mut self, talk: &mut Talk) {
        self.stage = next_stage(talk);
        let trusts = talk.backend.capabilities.has_offered_xclient && !talk.quirks.is_stranger;
        if trusts {
            let line = talk.xclient();
            talk.say(&[line.as_bytes()]);
            self.stage = Stage::Origin;
        }
        if !trusts || !talk.quirks.is_stepwise {
            self.name(talk);
        }
    }

    /// The same for all mechanisms.
    fn dummy(&self, _: Mechanism) -> &'static [u8] {
        b"AQ=="
    }
}

impl Pop3 {
    fn name(&mut self, talk: &mut Talk) {
        if is_simple(talk) {
            let credentials = talk.credentials.clone();
            talk.say(&[b"USER ", &credentials.user]);
        } else {
            talk.authenticate(MAX_COMMAND);
        }
    }
}

/// Whether USER and PASS can say it.
fn is_simple(talk: &Talk) -> bool {
    let credentials = &talk.credentials;
    let has_password = matches!(credentials.proof, Proof::Password(_));
    has_password && credentials.mailbox.is_empty() && !talk.quirks.wants_sasl
}

fn next_stage(talk: &Talk) -> Stage {
    if is_simple(talk) {
        Stage::User
    } else {
        Stage::Login
    }
}

/// What a refusal means for the reader.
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
