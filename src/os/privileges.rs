//! Becoming an unprivileged user, for good.

use std::ffi::CString;

use nix::errno::Errno;
use nix::unistd::{
    Gid, Group, Uid, User, getegid, geteuid, getgroups, getresgid, getresuid, initgroups, setegid,
    seteuid, setgroups, setresgid, setresuid,
};

/// Why privileges could not be dropped; the process must not go on.
#[derive(Debug, thiserror::Error)]
pub enum PrivilegeError {
    /// `user` of the settings.
    #[error("there is no user \"{0}\": create it (useradd --system {0}) or correct `user`")]
    NoUser(String),
    /// `user` of the settings is a number that no account has, and `group` is missing.
    #[error(
        "there is no account with the number {0}, and so no group of its own: set `group` as well"
    )]
    NoAccount(u32),
    /// The `group` of the settings does not exist.
    #[error("there is no group \"{0}\": create it (groupadd --system {0}) or correct `group`")]
    NoGroup(String),
    /// The process is not root, and the settings name another user.
    #[error(
        "cannot become {0}: start as root, or as that user, or remove `user` from the configuration"
    )]
    NotRoot(String),
    /// `user = root`.
    #[error("running as root is not supported: name an unprivileged `user` in the configuration")]
    Root,
    /// The kernel refused.
    #[error("cannot {0}: {1}: under systemd or in a container allow CAP_SETUID and CAP_SETGID")]
    Refused(&'static str, Errno),
    /// A bug or a broken sandbox: the process could become root again.
    #[error("privileges could be regained after they were dropped; refusing to run")]
    CameBack,
}

fn refused(what: &'static str) -> impl Fn(Errno) -> PrivilegeError {
    move |errno| PrivilegeError::Refused(what, errno)
}

/// Who `user` and `group` of the settings are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Account {
    /// The user.
    pub uid: Uid,
    /// `group`, or the user's own.
    pub gid: Gid,
    /// The name by which the system knows the user's other groups. `None`: it has none, as a number without an account,
    /// which is all that a container may know of a user of its host.
    name: Option<CString>,
    /// More groups, where the system is not asked for them.
    extra: Vec<Gid>,
}

impl Account {
    /// An account by number, with exactly these other groups.
    pub fn of_ids(uid: u32, gid: u32, extra: &[u32]) -> Account {
        Account {
            uid: Uid::from_raw(uid),
            gid: Gid::from_raw(gid),
            name: None,
            extra: extra.iter().copied().map(Gid::from_raw).collect(),
        }
    }

    fn set_groups(&self) -> Result<(), Errno> {
        match &self.name {
            Some(name) => initgroups(name, self.gid),
            None => {
                let others = self.extra.iter().filter(|&&id| id != self.gid);
                let groups: Vec<Gid> = [self.gid].iter().chain(others).copied().collect();
                setgroups(&groups)
            }
        }
    }

    /// Does something with the rights of this user, and has root's again afterwards. A process that is not root
    /// does it as it is. Call it while the process has one thread.
    ///
    /// # Errors
    /// One sentence with the fix.
    pub fn borrowed<T>(&self, act: impl FnOnce() -> T) -> Result<T, PrivilegeError> {
        if !geteuid().is_root() {
            return Ok(act());
        }

        let before = (getegid(), getgroups().map_err(refused("read the groups"))?);
        self.set_groups().map_err(refused("set the groups"))?;
        setegid(self.gid).map_err(refused("set the group"))?;
        seteuid(self.uid).map_err(refused("set the user"))?;
        let done = act();
        seteuid(Uid::from_raw(0)).map_err(refused("become root again"))?;
        setegid(before.0).map_err(refused("set the group"))?;
        setgroups(&before.1).map_err(refused("set the groups"))?;
        Ok(done)
    }
}

/// Looks up `user` and `group`: names or numbers.
///
/// # Errors
/// One sentence with the fix.
pub fn account(user: &str, group: Option<&str>) -> Result<Account, PrivilegeError> {
    let unknown = || PrivilegeError::NoUser(user.to_owned());
    let number: Option<u32> = user.parse().ok();
    let account = match number {
        Some(number) => User::from_uid(Uid::from_raw(number)),
        None => User::from_name(user),
    };
    let account = account.ok().flatten();
    let uid = match (&account, number) {
        (Some(account), _) => account.uid,
        (None, Some(number)) => Uid::from_raw(number),
        (None, None) => return Err(unknown()),
    };
    let gid = match (group, &account) {
        (Some(name), _) => match name.parse() {
            Ok(number) => Gid::from_raw(number),
            Err(_) => {
                let found = Group::from_name(name).ok().flatten();
                let found = found.ok_or_else(|| PrivilegeError::NoGroup(name.to_owned()))?;
                found.gid
            }
        },
        (None, Some(account)) => account.gid,
        // Not 0, as container runtimes have it: that is root's.
        (None, None) => return Err(PrivilegeError::NoAccount(uid.as_raw())),
    };
    let name = account.map(|account| CString::new(account.name));
    let name = name.transpose().map_err(|_| unknown())?;
    Ok(Account {
        uid,
        gid,
        name,
        extra: Vec::new(),
    })
}

/// Becomes `user`, with the supplementary groups that the system gives it and `group` (default:
/// the user's own) as its group. Names or numbers. Without being root it only checks that nothing
/// has to change. Call it while the process has one thread and after the last privileged act.
///
/// # Errors
/// One sentence with the fix.
pub fn drop(user: &str, group: Option<&str>) -> Result<(), PrivilegeError> {
    let who = account(user, group)?;
    // Without `group`, any group will do for a process that is this user already.
    let is_in_group = group.is_none() || getegid() == who.gid;
    become_account(&who, is_in_group, user.to_owned())
}

/// As [`drop`], by number and with exactly `extra` as supplementary groups: for a parent that has
/// looked everything up already.
///
/// # Errors
/// One sentence with the fix.
pub fn drop_ids(uid: u32, gid: u32, extra: &[u32]) -> Result<(), PrivilegeError> {
    let who = Account::of_ids(uid, gid, extra);
    let name = format!("user {uid}, group {gid}");
    become_account(&who, getegid() == who.gid, name)
}

fn become_account(who: &Account, is_in_group: bool, name: String) -> Result<(), PrivilegeError> {
    let (uid, gid) = (who.uid, who.gid);
    if !is_root() {
        let is_it = geteuid() == uid && is_in_group;
        return is_it.then_some(()).ok_or(PrivilegeError::NotRoot(name));
    }
    if uid.is_root() {
        return Err(PrivilegeError::Root);
    }
    // Groups first: without root neither of the two could be changed any more.
    who.set_groups().map_err(refused("set the groups"))?;
    setresgid(gid, gid, gid).map_err(refused("set the group"))?;
    setresuid(uid, uid, uid).map_err(refused("set the user"))?;
    let users = getresuid().map_err(refused("read the user"))?;
    let groups = getresgid().map_err(refused("read the group"))?;
    let all_set = [users.real, users.effective, users.saved] == [uid; 3]
        && [groups.real, groups.effective, groups.saved] == [gid; 3];
    // The saved ids are gone and so are the capabilities; the attempt is the proof.
    if !all_set || setresuid(Uid::from_raw(0), Uid::from_raw(0), Uid::from_raw(0)).is_ok() {
        return Err(PrivilegeError::CameBack);
    }
    Ok(())
}

/// Makes this process not dumpable. It then leaves no core file, and other processes of its user can neither trace it
/// nor read its memory. `execve` and a change of user reset this.
pub fn forbid_dumps() {
    nix::sys::prctl::set_dumpable(false).expect("every kernel takes this value");
}

/// Whether this process is root.
pub fn is_root() -> bool {
    geteuid().is_root()
}

/// The user who has logged in to start a process, whom `sudo` and `su` hide. `process`: a process id, or `self`.
/// `None`: nobody has, or /proc does not show the process.
pub fn login_uid(process: impl std::fmt::Display) -> Option<u32> {
    let text = std::fs::read_to_string(format!("/proc/{process}/loginuid")).ok()?;
    text.trim().parse().ok().filter(|&uid| uid != u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_names_are_refused_before_anything_changes() {
        let error = drop("no-such-user-here", None).unwrap_err();
        assert!(error.to_string().contains("useradd"), "{error}");
        let error = drop("nobody", Some("no-such-group-here")).unwrap_err();
        assert!(error.to_string().contains("groupadd"), "{error}");
    }

    #[test]
    fn a_number_without_an_account_needs_a_group() {
        let error = account("54321", None).unwrap_err().to_string();
        assert!(error.contains("set `group`"), "{error}");
        let bare = account("54321", Some("54322")).unwrap();
        assert_eq!((bare.uid.as_raw(), bare.gid.as_raw()), (54321, 54322));
        assert_eq!(bare.name, None);
        let nobody = account("nobody", None).unwrap();
        assert_eq!(account(&nobody.uid.to_string(), None).unwrap(), nobody);
    }

    #[test]
    fn root_is_refused_when_root() {
        if geteuid().is_root() {
            assert!(matches!(drop("root", None), Err(PrivilegeError::Root)));
        } else {
            assert!(matches!(
                drop("root", None),
                Err(PrivilegeError::NotRoot(_))
            ));
        }
    }
}
