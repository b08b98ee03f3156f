//! Landlock: the files that a thread may open. It also binds operations of io_uring.

use std::path::Path;

use landlock::{
    ABI, Access as _, AccessFs, BitFlags, PathBeneath, PathFd, Ruleset, RulesetAttr as _,
    RulesetCreatedAttr as _, RulesetError, RulesetStatus,
};

use super::{Files, LayerError};

/// The system calls of Landlock.
pub(super) const CALLS: [libc::c_long; 3] = [
    libc::SYS_landlock_create_ruleset,
    libc::SYS_landlock_add_rule,
    libc::SYS_landlock_restrict_self,
];

/// Later versions also deny connecting to Unix sockets. Those of auth and Dovecot come and go, and change at a reload.
const VERSION: ABI = ABI::V5;

/// Denies all other access, as far as this kernel knows it.
pub(super) fn restrict(files: Files<'_>) -> Result<(), LayerError> {
    match enforce(files).map_err(LayerError::refused)? {
        RulesetStatus::NotEnforced => Err(LayerError::NoLandlock),
        RulesetStatus::FullyEnforced | RulesetStatus::PartiallyEnforced => Ok(()),
    }
}

fn enforce(files: Files<'_>) -> Result<RulesetStatus, RulesetError> {
    let all = Ruleset::default().handle_access(AccessFs::from_all(VERSION))?;
    let mut rules = all.create()?;
    // A directory that cannot be opened gets no rule. Its user reports the error.
    if let Some((directory, access)) = allowed(files)
        && let Ok(directory) = PathFd::new(directory)
    {
        rules = rules.add_rule(PathBeneath::new(directory, access))?;
    }
    Ok(rules.restrict_self()?.ruleset)
}

fn allowed(files: Files<'_>) -> Option<(&Path, BitFlags<AccessFs>)> {
    use AccessFs::{MakeReg, ReadDir, ReadFile, RemoveFile, WriteFile};
    match files {
        Files::None => None,
        Files::Listings => Some((Path::new("/"), ReadDir.into())),
        Files::Read(directory) => Some((directory, ReadDir | ReadFile)),
        Files::Spool(directory) => Some((directory, MakeReg | WriteFile | ReadFile | RemoveFile)),
    }
}
