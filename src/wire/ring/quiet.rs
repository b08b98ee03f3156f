//! QUIET and QUIET-IF: what a proxy asks the others before sessions end gracefully.

use super::fields::Fields;
use super::{Command, RingError};

/// What a user must pass at each proxy to stay in a [`Command::Quiet`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum QuietTest {
    /// No login is in progress, and each session is in IDLE or has been silent for some seconds. That includes sessions
    /// which have ended. The user's move or kick follows.
    #[default]
    Silence,
    /// No login is in progress, and no session is open. The user's move or kick follows.
    NoSession,
    /// The command's time is nearly over: the user's move or kick follows, and active sessions end within the rest of it.
    LastCall {
        /// The rest of the command's time, in seconds.
        seconds: u32,
    },
    /// As `Silence`, but logins do not count and no command follows. The asker is about to end a session of its own.
    Inquiry,
}

impl QuietTest {
    /// The two fields of QUIET-IF. `None`: the line is QUIET.
    pub(super) fn fields(self) -> Option<[u32; 2]> {
        match self {
            QuietTest::Silence => None,
            QuietTest::NoSession => Some([1, 0]),
            QuietTest::LastCall { seconds } => Some([2, seconds]),
            QuietTest::Inquiry => Some([3, 0]),
        }
    }

    fn read(fields: &mut Fields<'_>) -> Result<QuietTest, RingError> {
        let test = fields.u32("test")?;
        let seconds = fields.u32("seconds")?;
        Ok(match test {
            1 => QuietTest::NoSession,
            2 => QuietTest::LastCall { seconds },
            3 => QuietTest::Inquiry,
            // A test of a later release.
            _ => QuietTest::Silence,
        })
    }
}

/// Reads QUIET, or with `has_test` QUIET-IF.
pub(super) fn read(fields: Fields<'_>, has_test: bool) -> Result<Command<'static>, RingError> {
    let mut fields = fields.at_least(if has_test { 5 } else { 3 })?;
    let proxy = fields.proxy()?;
    let number = fields.u32("number")?;
    let test = match has_test {
        true => QuietTest::read(&mut fields)?,
        false => QuietTest::Silence,
    };
    let mut users = Vec::new();
    while !fields.is_over() {
        users.push(fields.hash()?);
    }
    Ok(Command::Quiet {
        proxy,
        number,
        test,
        users,
    })
}
