//! What a login waits for: its turn at the password check, the delay after a wrong password, its client.

use std::time::Duration;

use super::{Session, Stage};
use crate::Refusal;
use crate::log::BackendFailureKind;
use crate::login_slots::WaitsFor;
use crate::name::Rules;

/// Codes of refusals that follow a right password, or that say nothing about it.
const NO_GUESS: [&[u8]; 12] = [
    b"CANNOT",
    b"CONTACTADMIN",
    b"ENCRYPT-NEEDED",
    b"EXPIRED",
    b"IN-USE",
    b"INUSE",
    b"LIMIT",
    b"LOGIN-DELAY",
    b"PRIVACYREQUIRED",
    b"QUOTA",
    b"REFERRAL",
    b"TRYLATER",
];

impl Session {
    /// The login waits for its turn, instead of [`Action::Place`](super::Action::Place) or the auth service's check, or
    /// of a connection that is not begun yet. A client that has closed its sending side does not wait for a penalty.
    ///
    /// A login that awaits its backend's greeting hangs up, so that it occupies no login process there meanwhile.
    pub fn hold(&mut self, is_penalty: bool, now: Duration) {
        if matches!(self.stage, Stage::LoggingIn) && self.awaits_greeting() {
            self.hang_up();
            self.stage = Stage::Held(is_penalty);
            self.leave(now);
        }
        if matches!(
            self.stage,
            Stage::Placing | Stage::Checking | Stage::Connecting | Stage::Held(_)
        ) {
            self.stage = Stage::Held(is_penalty);
            if is_penalty && self.is_half_closed {
                self.client_lost(now);
            }
        }
    }

    /// The turn of a login that was held has come. Its time at the backend counts from now.
    pub fn release(&mut self, now: Duration) {
        if let (Stage::Held(_), Some(login)) = (&self.stage, &mut self.login) {
            login.since = now;
            self.check_or_place(now);
        }
    }

    /// The login has waited for its turn at the backend. Its time there counts from now: with the rest of its time each
    /// login of a long queue would load the backend, and then fail.
    pub fn leave_queue(&mut self, now: Duration) {
        if let Some(login) = &mut self.login {
            login.since = now;
        }
    }

    /// Whether the session's backend is being connected, or owes an answer.
    pub fn is_at_backend(&self) -> bool {
        matches!(self.stage, Stage::Connecting | Stage::LoggingIn)
    }

    /// Whether the auth service is to check the password, and has not answered.
    pub fn is_at_auth(&self) -> bool {
        matches!(self.stage, Stage::Checking)
    }

    /// The login gets a temporary failure at once, without another try.
    pub fn fail(&mut self, why: &str, trouble: BackendFailureKind, now: Duration) {
        if self.waits_for_backend() {
            self.hang_up();
            self.give_up(why.to_owned(), trouble, Refusal::Temporary(None), now);
        }
    }

    /// Which names are one account.
    pub fn names(&self) -> &Rules {
        &self.policy.names
    }

    /// How many logins were begun on this connection.
    pub fn attempts(&self) -> u32 {
        self.attempts
    }

    /// Whether the client owes the answer to a challenge.
    pub fn is_challenged(&self) -> bool {
        matches!(self.stage, Stage::Challenged(_) | Stage::Answering(_))
    }

    /// Whether the session's backend is being connected, and so has no password yet.
    pub fn is_connecting(&self) -> bool {
        matches!(self.stage, Stage::Connecting)
    }

    /// Whether a login is under way whose outcome is open.
    pub fn needs_turn(&self) -> bool {
        !matches!(
            self.stage,
            Stage::Reading | Stage::Refusing(..) | Stage::Over
        )
    }

    /// What the connection waits for.
    pub fn waits_for(&self) -> WaitsFor {
        match self.stage {
            Stage::Reading | Stage::Challenged(_) | Stage::Answering(_) => WaitsFor::Client,
            Stage::Held(true) | Stage::Judging(_) | Stage::Refusing(..) => WaitsFor::Penalty,
            _ => WaitsFor::Server,
        }
    }

    /// When the login began that is under way.
    pub fn asked(&self) -> Option<Duration> {
        self.login.as_ref().map(|login| login.since)
    }

    /// What came of [`Action::Delay`](super::Action::Delay).
    pub fn delayed(&mut self, delay: Duration, now: Duration) {
        if let Stage::Judging(refusal) = &self.stage {
            // A backend that waits itself has done a part of it.
            let since = self.asked().unwrap_or(now);
            self.stage = Stage::Refusing(now.max(since + delay), refusal.clone());
            self.leave(now);
        }
    }
}

/// Whether the password may have been a guess. A backend's own code and words may say so too.
pub fn may_be_guess(refusal: &Refusal) -> bool {
    match refusal {
        Refusal::Credentials => true,
        Refusal::Other { code, .. } => {
            let end = code.iter().position(|byte| b" /".contains(byte));
            let name = &code[..end.unwrap_or(code.len())];
            let is_harmless = NO_GUESS.iter().any(|it| name.eq_ignore_ascii_case(it));
            // Submission has numbers: 535 is a wrong password.
            !is_harmless && (!name.starts_with(b"4") && !name.starts_with(b"5") || name == b"535")
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_say_who_may_have_guessed() {
        for (code, is_guess) in [
            ("", true),
            ("ALERT", true),
            ("NONEXISTENT", true),
            ("SYS/PERM", true),
            ("535 5.7.8", true),
            ("LIMIT", false),
            ("Limit", false),
            ("CONTACTADMIN", false),
            ("REFERRAL/ann@mail.example.org", false),
            ("REFERRAL imap://mail.example.org", false),
            ("454 4.7.0", false),
            ("525 5.7.13", false),
        ] {
            let refusal = Refusal::Other {
                code: code.into(),
                text: Vec::new(),
            };
            assert_eq!(may_be_guess(&refusal), is_guess, "{code}");
        }
        assert!(may_be_guess(&Refusal::Credentials));
        assert!(!may_be_guess(&Refusal::Temporary(None)));
    }
}
