//! How Dovecot's auth changes user names. Login processes look up the name that auth has made, so a Homing that
//! hashed the typed name would choose another backend.

use homing_core::user_hash::Template;

use super::conf::{Section, Set};
use super::{Import, NoteKind};
use crate::key;

pub(super) const FORMAT: &str = "auth_username_format";
/// Settings that change names whenever they have a value.
const RENAMING: [&str; 3] = [
    "auth_default_domain",
    "auth_default_realm",
    "auth_username_translation",
];
/// Dovecot's default format, in the syntax of 2.3 and of 2.4, without blanks.
const LOWER_CASE: [&str; 3] = ["%Lu", "%L{user}", "%{user|lower}"];
/// Formats that leave a name as it was typed.
const AS_TYPED: [&str; 3] = ["", "%u", "%{user}"];

/// Formats that remove the domain.
const WITHOUT_DOMAIN: [&str; 5] = [
    "%n",
    "%Ln",
    "%{user|username}",
    "%{user|username|lower}",
    "%{user|lower|username}",
];

/// Whether auth removes every domain again, its default domain too. With that default domain Homing's commands would
/// look for another name than auth has placed.
pub(super) fn lose_their_domain(root: &Section) -> bool {
    let format = root.settings.get(FORMAT);
    format.is_some_and(|set| is_one_of(&WITHOUT_DOMAIN, set))
}

/// Says what a name without a domain means, where Dovecot's settings tell. Call it after the other settings for names.
pub(super) fn import_domainless_names(import: &mut Import<'_>) {
    let has_default_domain = import
        .settings
        .iter()
        .any(|(name, _)| *name == key::auth_default_domain.name);
    let template = import
        .root
        .peek("director_username_hash")
        .map(|text| Template::parse(text, &|_| None));
    let ignores_domain = matches!(template, Some(Ok(template)) if !template.hashes_domain());
    if lose_their_domain(import.root) {
        // They are the only names that auth returns.
        import
            .settings
            .push((key::distinct_domainless_names.name, "true".to_owned()));
    } else if !has_default_domain && !ignores_domain {
        let text = "user names without a domain are refused. If you have any, set auth_default_domain or \
                    distinct_domainless_names: docs/guides/user-names.md#names-without-a-domain";
        import.note(NoteKind::Notice, text);
    }
}

/// A setting by which auth gives a user another hash than Homing would.
pub(super) struct Renaming<'c> {
    pub(super) name: &'c str,
    /// `file:line`.
    pub(super) at: &'c str,
}

/// The first such setting, global or in a filter. `None`: auth at most converts names to lower case, as Homing does.
pub(super) fn find(root: &Section) -> Option<Renaming<'_>> {
    let template = root.peek("director_username_hash").unwrap_or_default();
    let mut variables = template.split('%').skip(1);
    let hash_ignores_case = variables.all(|variable| variable.starts_with('L'));
    in_section(root, hash_ignores_case)
}

fn in_section(section: &Section, hash_ignores_case: bool) -> Option<Renaming<'_>> {
    let renames = |name: &str, set: &Set| {
        if name == FORMAT {
            !(is_one_of(&LOWER_CASE, set) || hash_ignores_case && is_one_of(&AS_TYPED, set))
        } else {
            RENAMING.contains(&name) && !set.value.is_empty()
        }
    };
    let mut settings = section.settings.iter();
    if let Some((name, set)) = settings.find(|(name, set)| renames(name, set)) {
        return Some(Renaming { name, at: &set.at });
    }
    let mut filters = section.sections.iter().filter(|inner| inner.is_filter());
    filters.find_map(|filter| in_section(filter, hash_ignores_case))
}

fn is_one_of(formats: &[&str], set: &Set) -> bool {
    formats.contains(&set.value.replace(' ', "").as_str())
}

/// Warns if LMTP has another format than `dist/dovecot/dovecot-2.4.conf` will give it. That file cannot inherit the
/// site's format, since `$SET:` in a filter is the filter's own value.
pub(super) fn warn_of_lmtp_format(import: &mut Import<'_>) {
    let root = import.root;
    let lmtp = root
        .of_kind("protocol")
        .filter(|filter| filter.name == "lmtp");
    let mut sections = lmtp.chain([root]);
    let format = sections.find_map(|section| section.settings.get(FORMAT));
    if let Some(set) = format.filter(|set| !is_one_of(&LOWER_CASE, set)) {
        let text = format!(
            "{}: {FORMAT} = {}: for the upgrade to Dovecot 2.4: dovecot-2.4.conf gives LMTP the default format. Repeat \
             yours in protocol lmtp behind that include, or mail reaches another backend than the user's sessions",
            set.at, set.value
        );
        import.note(NoteKind::Notice, text);
    }
}
