//! Into which namespace of the target a folder would go. doveadm lists no namespaces, so Homing probes.
//!
//! A user's folder `Team/Sales` must not be mirrored into a public namespace `Team/`. That would publish the user's mail,
//! and delete that of others.

use std::collections::{BTreeMap, BTreeSet};

use homing_mail::shown;

use super::PROBE;
use crate::CopyError;
use crate::account::{DoveadmSession, DoveadmView};
use crate::inventory::INBOX;
use crate::inventory::doveadm::column;

const SEPARATORS: [char; 2] = ['/', '.'];

/// The part of a name that could be a further namespace: its first level, or the first one below INBOX.
pub(crate) fn top_level(name: &str) -> Option<&str> {
    let mut starts = name.match_indices(SEPARATORS).map(|(end, _)| &name[..end]);
    starts.find(|start| *start != INBOX)
}

/// The `names` that are further namespaces at the target, each with its prefix. Refuses the user if one is not personal.
pub(crate) fn further_namespaces<'n>(
    target: &DoveadmView<'_>,
    names: impl IntoIterator<Item = &'n str>,
) -> Result<BTreeMap<&'n str, String>, CopyError> {
    let mut found = BTreeMap::new();
    let names = BTreeSet::from_iter(names);
    if names.is_empty() {
        return Ok(found);
    }
    let session = &mut target.account.doveadm()?;
    let parent = |path: &str| path.rsplit_once('/').map(|(parent, _)| parent.to_owned());
    let mut usual = BTreeSet::new();
    for prefix in ["", "INBOX/", "INBOX."] {
        usual.extend(directory(session, &format!("{prefix}{PROBE}"))?.map(|path| parent(&path)));
    }
    for name in names {
        // A further namespace has a directory of its own, also if it is hidden.
        let Some(root) = directory(session, name)?
            .filter(|path| !usual.is_empty() && !usual.contains(&parent(path)))
        else {
            continue;
        };
        let Some(prefix) = personal_prefix(target, session, name, &root)? else {
            return Err(CopyError::Refused(format!(
                "{} is a shared, public or unlisted namespace at {}, and the user has a folder of that name: rename that \
                 one, or set list = children for a personal namespace",
                shown(name.as_bytes()),
                target.account.backend
            )));
        };
        found.insert(name, prefix);
    }
    Ok(found)
}

/// Creates an empty folder in the namespace for a moment. `None`: that is not among the user's own.
fn personal_prefix(
    target: &DoveadmView<'_>,
    session: &mut DoveadmSession<'_>,
    name: &str,
    root: &str,
) -> Result<Option<String>, CopyError> {
    for separator in SEPARATORS {
        let probe = format!("{name}{separator}{PROBE}");
        if directory(session, &probe)?.is_some_and(|path| path.starts_with(root)) {
            let creation = session.ask(&["mailbox create", "--", &probe])?;
            if matches!(&*creation.status, "-TEMPFAIL" | "-CANTCREAT") {
                return Err(session.failure(creation.error()));
            }
            let personal = target.folders();
            session.ask(&["mailbox delete", "-e", "--", &probe])?;
            let is_personal = personal?
                .folders()
                .iter()
                .any(|folder| folder.name == probe);
            return Ok(is_personal.then(|| format!("{name}{separator}")));
        }
    }
    Ok(None)
}

/// The directory of a folder. `None`: no namespace takes the name.
fn directory(session: &mut DoveadmSession<'_>, name: &str) -> Result<Option<String>, CopyError> {
    Ok(column(
        &session
            .ask(&["mailbox path", "-t", "dir", "--", name])?
            .values,
    )
    .next())
}
