//! `log_level`: a word of ours, of syslog or of Dovecot, or a filter of several.

/// What each word means. Numbers are understood by the filter itself.
const LEVEL_ALIASES: [(&str, &[&str]); 6] = [
    ("off", &["none"]),
    (
        "error",
        &[
            "err",
            "crit",
            "critical",
            "alert",
            "emerg",
            "emergency",
            "fatal",
            "panic",
        ],
    ),
    ("warn", &["warning"]),
    ("info", &["notice", "information"]),
    ("debug", &[]),
    ("trace", &[]),
];

/// Modules that a filter names begin so.
const TARGET_PREFIX: &str = "homing";
/// The crates that a filter can name, and the target of the audit trail.
pub(crate) const MODULES: [&str; 18] = [
    "admin",
    "api",
    "audit",
    "certificates",
    "cli",
    "cluster",
    "core",
    "daemon",
    "dial",
    "dovecot",
    "mail",
    "migration",
    "os",
    "proxy",
    "settings",
    "tls",
    "user_table",
    "wire",
];

/// A `log_level`, read.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Filter<'t> {
    /// The text as the filter of the log understands it.
    pub directives: String,
    /// The words that are neither a level nor a module. Each counts as `info`. A filter by itself would take such a word
    /// for a module, and log nothing else.
    pub unknown_levels: Vec<&'t str>,
    /// The modules that Homing does not have, which are left out. Only the name of the crate is checked.
    pub unknown_modules: Vec<&'t str>,
}

/// Reads a `log_level`. One that has nothing but unknown modules counts as `info`, so that the log shows the warning.
pub fn filter(text: &str) -> Filter<'_> {
    let mut filter = Filter::default();
    // A filter of spans, which this log does not have.
    let parts = if text.contains('[') {
        vec![text]
    } else {
        Vec::from_iter(text.split(',').map(str::trim))
    };
    let mut directives = Vec::new();
    for part in parts {
        let (name, word) = part.split_once('=').unwrap_or((part, ""));
        let name = name.trim();
        let is_number = part.parse::<u8>().is_ok_and(|number| number <= 5);
        let is_module = part.contains('=') || part.starts_with(TARGET_PREFIX);
        let target = name.replacen("homing::", "homing_", 1);
        if let Some(level) = level(part) {
            directives.push(level.to_owned());
        } else if part.contains('[') || !(is_module || is_number) {
            filter
                .unknown_levels
                .extend((!part.is_empty()).then_some(part));
            directives.push("info".to_owned());
        } else if is_unknown_module(&target) {
            filter.unknown_modules.push(name);
        } else if word.is_empty() {
            directives.push(target);
        } else {
            directives.push(format!("{target}={}", level(word).unwrap_or(word)));
        }
    }
    if directives.is_empty() {
        directives.push("info".to_owned());
    }
    filter.directives = directives.join(",");
    filter
}

/// A target that is not Homing's may be that of a library.
fn is_unknown_module(target: &str) -> bool {
    let first = target.split("::").next().unwrap_or_default();
    let module = first.strip_prefix("homing_");
    module.is_some_and(|module| !MODULES.contains(&module))
}

fn level(word: &str) -> Option<&'static str> {
    let word = word.trim().to_ascii_lowercase();
    let is_it = |(level, others): &&(&'static str, &[&str])| {
        *level == word || others.contains(&word.as_str())
    };
    LEVEL_ALIASES.iter().find(is_it).map(|(level, _)| *level)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_modules_are_the_crates() {
        let source = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let folders = std::fs::read_dir(source).unwrap().map(Result::unwrap);
        let crates = folders.filter(|folder| folder.path().join("Cargo.toml").exists());
        let mut names =
            Vec::from_iter(crates.map(|folder| folder.file_name().into_string().unwrap()));
        names.push("audit".to_owned());
        names.sort();
        assert_eq!(names, MODULES);
    }

    #[test]
    fn words_of_syslog_and_dovecot_are_levels() {
        for (text, meant) in [
            ("warning", "warn"),
            ("Warning ", "warn"),
            ("err", "error"),
            ("crit", "error"),
            ("fatal", "error"),
            ("notice", "info"),
            ("info", "info"),
            ("TRACE", "trace"),
            ("off", "off"),
            ("", "info"),
            ("4", "4"),
            ("warning,homing::wire=Notice", "warn,homing_wire=info"),
            ("info, homing::proxy::worker", "info,homing_proxy::worker"),
            ("homing_os=off,hyper=debug", "homing_os=off,hyper=debug"),
            ("homing=loud", "homing=loud"),
        ] {
            let expected = Filter {
                directives: meant.to_owned(),
                ..Filter::default()
            };
            assert_eq!(filter(text), expected, "{text}");
        }
    }

    #[test]
    fn an_unknown_level_counts_as_info() {
        let spans = "homing[a{b=1,c}]=debug,info";
        for (text, meant, unknown) in [
            ("verbose", "info", "verbose"),
            (spans, "info", spans),
            ("loud,homing::wire=debug", "info,homing_wire=debug", "loud"),
        ] {
            let read = filter(text);
            assert_eq!(
                (&*read.directives, read.unknown_levels),
                (meant, vec![unknown])
            );
        }
    }

    #[test]
    fn an_unknown_module_is_left_out_and_does_not_silence_the_log() {
        for (text, meant, unknown) in [
            ("warn,homing::shell=debug", "warn", "homing::shell"),
            (
                "homing_director::sessions",
                "info",
                "homing_director::sessions",
            ),
        ] {
            let read = filter(text);
            assert_eq!(
                (&*read.directives, read.unknown_modules),
                (meant, vec![unknown])
            );
        }
    }
}
