//! Users' logins at a backend, by which a proxy of 1.3.0 decides whether a rejected check votes.

use std::collections::BTreeSet;

use super::{Fields, HealthError, push, text};

/// What has lately become of users' logins at one backend, through one proxy. The default: there were none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UserLogins {
    /// A login has succeeded.
    pub has_success: bool,
    /// The hashes of up to [`UserLogins::ENOUGH`] known users whose logins have failed since the last success.
    pub failing: BTreeSet<u32>,
}

impl UserLogins {
    /// This many failing users confirm a check's failure. One or two may have mistyped their passwords.
    pub const ENOUGH: usize = 3;

    pub(super) fn write(&self, out: &mut Vec<u8>) {
        push(u64::from(self.has_success), out);
        let users = self.failing.iter().take(UserLogins::ENOUGH);
        text(&Vec::from_iter(users.map(u32::to_string)).join(" "), out);
    }

    pub(super) fn read(fields: &mut Fields<'_>) -> Result<UserLogins, HealthError> {
        let has_success = fields.flag()?;
        let words = fields.words()?;
        let users = words.iter().take(UserLogins::ENOUGH);
        let failing = users.map(|word| word.parse().map_err(|_| fields.wrong()));
        Ok(UserLogins {
            has_success,
            failing: failing.collect::<Result<_, _>>()?,
        })
    }
}
