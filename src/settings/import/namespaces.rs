//! Warns of namespaces in which one user's backend opens the files of another.

use super::conf::Section;
use super::{Import, NoteKind};

/// Notes each shared or public namespace that is not reached by `imapc`.
pub(super) fn warn(import: &mut Import<'_>) {
    let root = import.root;
    let filters = root.sections.iter().filter(|section| section.is_filter());
    let places = [root].into_iter().chain(filters);
    for namespace in places.flat_map(|place| place.of_kind("namespace")) {
        if let Some(kind) = namespace.settings.get("type")
            && ["shared", "public"].contains(&kind.value.as_str())
            && opens_files(namespace)
        {
            let text = format!(
                "{}: a namespace of type {}: if the backends have it too, its folders can be open on two backends \
                 at once, which damages them. docs/guides/shared-folders.md has the remedies",
                kind.at, kind.value
            );
            import.note(NoteKind::Notice, text);
        }
    }
}

/// Dovecot 2.3 has the driver in `location`, and 2.4 in `mail_driver`.
fn opens_files(namespace: &Section) -> bool {
    let driver = namespace.peek("location").or(namespace.peek("mail_driver"));
    let is_remote = driver.is_some_and(|driver| driver.split(':').next() == Some("imapc"));
    !is_remote && namespace.peek("disabled") != Some("yes")
}
