//! Passwords in what a server says: some repeat what they do not understand.

use memchr::memmem;

use super::{Credentials, Proof, encode};
use crate::Secret;
use crate::text::reason_and_text;

impl Credentials {
    /// Whether a server's words repeat the password or the message that it is in.
    pub fn are_in(&self, words: &[u8]) -> bool {
        let words = &without_backslashes(words);
        let is_word = |at: Option<usize>| {
            let byte = at.and_then(|at| words.get(at));
            byte.is_some_and(u8::is_ascii_alphanumeric)
        };
        let has = |secret: &[u8]| {
            let mut found = memmem::find_iter(words, secret);
            let is_whole =
                |at| !is_word(usize::checked_sub(at, 1)) && !is_word(Some(at + secret.len()));
            found.any(is_whole) && !self.is_usual_refusal(words, secret)
        };
        // A long command may be cut. Only a repeated one has even the first bytes.
        let has_message = |message: &[u8]| {
            let begin = &message[..message.len().min(12)];
            !begin.is_empty() && memmem::find(words, begin).is_some()
        };
        let has_password = match &self.proof {
            Proof::Password(password) => {
                has(&without_backslashes(password)) || has_message(&encode(password))
            }
            _ => false,
        };
        has_password || has_message(&self.initial_response())
    }

    /// Whether nothing but usual words, and the user's name, is in a refusal. Then it repeats nobody who tries one of these
    /// words, unless that stands behind the name, as in a command.
    fn is_usual_refusal(&self, words: &[u8], secret: &[u8]) -> bool {
        if !is_usual_word(secret) {
            return false;
        }
        let (_, text) = reason_and_text(words);
        let name = without_backslashes(&self.user);
        let is_name = |word: &[u8]| word.eq_ignore_ascii_case(&name);
        let mut last: &[u8] = b"";
        let words = text.split(|byte| !byte.is_ascii_alphanumeric());
        words.filter(|word| !word.is_empty()).all(|word| {
            let before = std::mem::replace(&mut last, word);
            let is_told = word.eq_ignore_ascii_case(secret) && is_name(before);
            !is_told && (is_name(word) || is_usual_word(word))
        })
    }
}

/// Words of which refusals are made.
const USUAL: &str = "a access account again allowed an and are auth authentication bad be cannot check code command \
    connection credentials denied disabled error expired failed failure for has have id in incorrect internal invalid is \
    it limit locked login logins mail mailbox many name no not now of ok on or password permission please refused rejected \
    required server service supported system temporary that the this to too try unable unavailable unknown user username \
    was wrong you your";

fn is_usual_word(text: &[u8]) -> bool {
    let mut words = USUAL.split(' ');
    words.any(|word| word.as_bytes().eq_ignore_ascii_case(text))
}

/// Removes backslashes. In quotes some characters have one before them.
fn without_backslashes(text: &[u8]) -> Secret {
    let others = text.iter().copied().filter(|byte| *byte != b'\\');
    Secret::new(others.collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sasl::Mechanism;
    use crate::text::without_password;

    /// The code says why a login is refused, and a usual word repeats nothing.
    #[test]
    fn only_a_repeated_password_is_left_out() {
        let left_out = "a response that repeats the password";
        for (password, answer, expected) in [
            (
                "hunter2",
                "[LIMIT] Not hunter2.",
                format!("[LIMIT] {left_out}"),
            ),
            ("hunter2", "[hunter2] no.", left_out.to_owned()),
            (
                "password",
                "[AUTH] Wrong password",
                "[AUTH] Wrong password".to_owned(),
            ),
            (
                "or",
                "Invalid login or password",
                "Invalid login or password".to_owned(),
            ),
            (
                "password",
                "Unknown: LOGIN ok password",
                left_out.to_owned(),
            ),
            (
                "password!",
                "Unknown command LOGIN ok password!",
                left_out.to_owned(),
            ),
            ("Login", "Unknown: PASS \"Login\"", left_out.to_owned()),
            (
                "access",
                "[AUTH] rejected: user=ok, pass=access",
                format!("[AUTH] {left_out}"),
            ),
        ] {
            let credentials =
                Credentials::of_password(Mechanism::Plain, b"", b"ok", password.as_bytes());
            let credentials = credentials.unwrap();
            let words = match credentials.are_in(answer.as_bytes()) {
                true => without_password(answer.as_bytes()),
                false => answer.to_owned(),
            };
            assert_eq!(words, expected, "{answer}");
        }
    }
}
