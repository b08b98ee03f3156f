//! Has the new backend compile a user's active Sieve script, with the scripts that it includes.
//!
//! An upload only warns of a missing `include`, and a delivery then runs nothing of the script. Pigeonhole fails for it
//! only when it activates an inactive script. So a copy of the script is activated for a moment. Unlike a deactivation,
//! that leaves the user's filter running if the migration crashes in between.

use homing_wire::copy::DifferenceKind;

use super::CopyError;
use super::account::{Compilation, PROBE, View};
use crate::inventory::{Correction, Difference, Properties, Property};

/// `name` and `text` are those of the script that is active at the target. It is active afterwards too.
pub(super) fn compile(
    target: &dyn View,
    name: &[u8],
    text: &[u8],
) -> Result<Compilation, CopyError> {
    match target.compile(text)? {
        Compilation::Succeeded if memchr::memmem::find(text, b"include").is_some() => {
            activate_copy(target, name, text)
        }
        compilation => Ok(compilation),
    }
}

fn activate_copy(target: &dyn View, name: &[u8], text: &[u8]) -> Result<Compilation, CopyError> {
    let set = |property, value: Option<&[u8]>| Correction {
        property,
        wanted: value.map(Vec::from),
        difference: Difference::new(DifferenceKind::Sieve, String::new()),
    };
    let copy = || Property::Script(PROBE.to_owned());
    let rejections = target.correct(&[
        set(copy(), Some(text)),
        set(Property::ActiveScript, Some(PROBE.as_bytes())),
        set(Property::ActiveScript, Some(name)),
        set(copy(), None),
    ])?;
    Ok(match rejections.as_slice() {
        [None, None, None, None] => Compilation::Succeeded,
        [None, Some(why), ..] | [None, None, Some(why), _] => {
            Compilation::Rejected(why.replace(&format!("{PROBE}: "), ""))
        }
        [None, None, None, Some(why)] => {
            return Err(CopyError::Failed(format!(
                "the Sieve script {PROBE} cannot be deleted at the new backend ({why}): repeat the command"
            )));
        }
        _ => Compilation::Untried,
    })
}

/// Whether a correction undoes what an interrupted [`compile`] has left. `found`: the properties of the target.
pub(super) fn is_left_by_probe(correction: &Correction, found: &Properties) -> bool {
    match &correction.property {
        Property::Script(name) => name == PROBE,
        Property::ActiveScript => found
            .active_script()
            .is_some_and(|(name, _)| name == PROBE.as_bytes()),
        _ => false,
    }
}
