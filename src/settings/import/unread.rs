//! Names each setting that no other part of the import has read, so that a proxy loses none in silence.
//!
//! The notes have no values: they are printed, and a value may be a password.

use super::conf::Section;
use super::{Note, NoteKind, names};
use crate::key;
use crate::schema::table;

/// Sections whose settings only Dovecot's auth can apply. The import reads some, but carries none over.
const OF_AUTH: [&str; 2] = ["passdb", "userdb"];

/// One note for each such setting, section by section.
pub(super) fn notes(root: &Section) -> Vec<Note> {
    let mut notes = Vec::new();
    collect(root, &[], &mut notes);
    notes
}

/// `path`: the sections from the outermost one to `section` itself. It is empty for the root.
fn collect(section: &Section, path: &[&Section], notes: &mut Vec<Note>) {
    for (name, set) in &section.settings {
        if set.was_read() && !is_of_auth(path) {
            continue;
        }
        let place: String = path.iter().map(|outer| heading(outer)).collect();
        notes.push(Note {
            kind: NoteKind::Dropped,
            text: format!("{}: {place}{name}: {}", set.at, reason(name, path)),
        });
    }
    for inner in &section.sections {
        collect(inner, &[path, &[inner]].concat(), notes);
    }
}

fn heading(section: &Section) -> String {
    match section.name.as_str() {
        "" => format!("{}: ", section.kind),
        name => format!("{} {name}: ", section.kind),
    }
}

fn is_of_auth(path: &[&Section]) -> bool {
    let mut kinds = path.iter().map(|section| section.kind.as_str());
    kinds.any(|kind| OF_AUTH.contains(&kind))
}

fn reason(name: &str, path: &[&Section]) -> &'static str {
    let is_filtered = !path.is_empty() && path.iter().all(|section| section.is_filter());
    let exists_here = table::find(name).is_some();
    if is_of_auth(path) || name == names::FORMAT {
        "only Dovecot's auth applies it"
    } else if name == key::mail_max_userip_connections.name {
        "Dovecot applies it at backends only, for each protocol. Homing's setting of this name counts all protocols at \
         one proxy, and keeps its default"
    } else if exists_here && is_filtered {
        "Homing's setting of this name applies to all clients, so only a global value is imported"
    } else if exists_here && path.is_empty() {
        "Homing's setting of this name keeps its default; see homing config explain"
    } else {
        "it has no effect on Homing"
    }
}
