//! One mailbox that may be in use under two names, such as `ann` and `ann@example.org`.

use crate::findings::{self, Statement};
use homing_wire::traffic::NameSpellings;

/// The warning for a proxy or a tier that has seen both spellings. `None`: it has seen one at most.
pub fn of_spellings(spellings: &NameSpellings) -> Option<Statement> {
    let without_domain = spellings.without_domain.as_ref()?;
    let with_domain = spellings.with_domain.as_ref()?;
    let domain = with_domain.rsplit('@').next().unwrap_or_default();
    Some(findings::two_spellings(without_domain, with_domain, domain))
}
