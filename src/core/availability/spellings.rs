//! One mailbox that may be in use under two names, such as `ann` and `ann@example.org`.

use super::{CanLogIn, Objection, ObjectionKind};
use homing_wire::traffic::NameSpellings;

/// The warning for a tier that has seen both spellings. `None`: it has seen one at most.
pub fn spelling_warning(spellings: &NameSpellings) -> Option<String> {
    let without_domain = spellings.without_domain.as_ref()?;
    let with_domain = spellings.with_domain.as_ref()?;
    let domain = with_domain.rsplit('@').next().unwrap_or_default();
    Some(format!(
        "user names have two spellings, such as {without_domain} and {with_domain}, so one mailbox can be open on two backends. \
         Set auth_default_domain = \"{domain}\" (docs/guides/user-names.md, changing the default domain), or \
         distinct_domainless_names = true if these are different mailboxes"
    ))
}

/// The objection to mixed spellings. It is only a warning, because all logins succeed.
pub(super) fn objection(spellings: &NameSpellings) -> Option<Objection> {
    Some(Objection {
        kind: ObjectionKind::Spellings,
        everybody: CanLogIn::Yes,
        text: spelling_warning(spellings)?,
        look: "",
    })
}
