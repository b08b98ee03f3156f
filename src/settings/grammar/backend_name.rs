//! `name:HOST`, wherever a setting names a backend.

use homing_wire::dns_name::InvalidName;
use homing_wire::identity::BackendId;
use homing_wire::name_text::prefixed_name;

/// An item has a prefix, and no valid name behind it.
#[derive(Debug, thiserror::Error)]
#[error("Invalid name in '{item}': {cause}{}", hint(*.cause))]
pub(crate) struct InvalidItem {
    pub item: String,
    pub cause: InvalidName,
}

/// The backend of `name:HOST`. `None`: the text lacks the prefix.
pub(crate) fn named_backend(text: &str) -> Option<Result<BackendId, InvalidItem>> {
    let name = prefixed_name(text)?.map_err(|cause| InvalidItem {
        item: text.to_owned(),
        cause,
    });
    Some(name.map(|name| BackendId::of_name(&name)))
}

fn hint(cause: InvalidName) -> &'static str {
    match cause {
        InvalidName::Character(':') => " (a backend has no port here)",
        _ => "",
    }
}
