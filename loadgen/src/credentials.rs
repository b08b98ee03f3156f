//! User names and passwords, written without allocating.

use crate::accounts::Accounts;
use crate::plan::Plan;
use crate::share::Share;

/// Writes names and passwords: from a pattern, or from a list.
pub(crate) struct Names {
    buffer: Vec<u8>,
    prefix: usize,
    suffix: Box<[u8]>,
    /// The password before and after the user's number; `None` after: no number in it.
    password: (Box<[u8]>, Option<Box<[u8]>>),
    accounts: Option<Accounts>,
    share: Option<Share>,
}

impl Names {
    pub(crate) fn new(plan: &Plan) -> Self {
        let password = match plan.password.split_once("{n}") {
            Some((before, after)) => (before.as_bytes().into(), Some(after.as_bytes().into())),
            None => (plan.password.as_bytes().into(), None),
        };
        Self {
            buffer: plan.prefix.clone().into_bytes(),
            prefix: plan.prefix.len(),
            suffix: plan.suffix.as_bytes().into(),
            password,
            accounts: plan.accounts.clone(),
            share: plan.share,
        }
    }

    /// The number in a user's name and password.
    fn number(&self, user: u32) -> u64 {
        self.share.map_or(user.into(), |share| share.user(user))
    }

    /// The name of one user.
    pub(crate) fn of(&mut self, user: u32) -> &[u8] {
        if let Some(accounts) = &self.accounts {
            return accounts.name(user);
        }
        let number = self.number(user);
        self.buffer.truncate(self.prefix);
        self.buffer
            .extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
        self.buffer.extend_from_slice(&self.suffix);
        &self.buffer
    }

    /// Appends the user's password, or one that is not his.
    pub(crate) fn password(&self, user: u32, wrong: bool, out: &mut Vec<u8>) {
        match (&self.accounts, &self.password) {
            (Some(accounts), _) => out.extend_from_slice(accounts.password(user)),
            (None, (before, after)) => {
                out.extend_from_slice(before);
                if let Some(after) = after {
                    out.extend_from_slice(itoa::Buffer::new().format(self.number(user)).as_bytes());
                    out.extend_from_slice(after);
                }
            }
        }
        if wrong {
            out.extend_from_slice(b"-wrong");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::Target;

    #[test]
    fn names_and_passwords() {
        let mut plan = Plan::new(Target::Login("/a".into()));
        plan.suffix = "@b.c".to_owned();
        let mut names = Names::new(&plan);
        assert_eq!(names.of(4_294_967_295), b"user4294967295@b.c");
        assert_eq!(names.of(0), b"user0@b.c");
        let mut password = Vec::new();
        names.password(7, true, &mut password);
        assert_eq!(password, b"pw-wrong");
        plan.password = "a{n}b".to_owned();
        password.clear();
        Names::new(&plan).password(7, false, &mut password);
        assert_eq!(password, b"a7b");
        plan.share = "2/3".parse().ok();
        assert_eq!(Names::new(&plan).of(1), b"user4@b.c");
        plan.accounts = Some(Accounts::parse("x:1\ny:2").unwrap());
        let mut names = Names::new(&plan);
        assert_eq!(names.of(1), b"y");
        password.clear();
        names.password(1, false, &mut password);
        assert_eq!(password, b"2");
    }
}
