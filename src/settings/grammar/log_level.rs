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
/// The crates that have the modules of `homing::shell`, which released configurations name.
const SHELL: [&str; 4] = ["daemon", "director", "operator", "relay"];
/// The modules of the daemon that log, without `start`, which `homing::cli` names.
const DAEMON: [&str; 5] = ["control", "log_queue", "preflight", "takeover", "watchdog"];

/// The text as a filter understands it, and the words in it that nobody understands, which count as `info`. A filter by
/// itself would take such a word for a module, and log nothing else.
pub fn filter(text: &str) -> (String, Vec<&str>) {
    let mut unknown = Vec::new();
    // A filter of spans, which this log does not have.
    if text.contains('[') {
        return ("info".to_owned(), vec![text]);
    }
    let part = |part: &str| {
        let (name, word) = part.split_once('=').unwrap_or((part, ""));
        let level = match word {
            "" => String::new(),
            word => format!("={}", level(word).unwrap_or(word)),
        };
        let targets = targets(name.trim()).into_iter().map(|it| it + &level);
        targets.collect::<Vec<_>>().join(",")
    };
    let parts = text.split(',').map(str::trim).map(|it| {
        if let Some(level) = level(it) {
            return level.to_owned();
        }
        let is_number = it.parse::<u8>().is_ok_and(|number| number <= 5);
        if it.contains('=') || it.starts_with(TARGET_PREFIX) || is_number {
            return part(it);
        }
        if !it.is_empty() {
            unknown.push(it);
        }
        "info".to_owned()
    });
    let parts: Vec<String> = parts.collect();
    (parts.join(","), unknown)
}

/// What the log calls a module. It knows `homing::net` as `homing_net`.
fn targets(name: &str) -> Vec<String> {
    let Some(inner) = name
        .strip_prefix(TARGET_PREFIX)
        .and_then(|it| it.strip_prefix("::"))
    else {
        return vec![name.to_owned()];
    };
    let (layer, below) = inner.split_at(inner.find("::").unwrap_or(inner.len()));
    match (layer, below.strip_prefix("::relay")) {
        ("shell", Some(below)) => vec![format!("{TARGET_PREFIX}_relay{below}")],
        ("shell", None) if below.is_empty() => {
            let daemon = DAEMON
                .iter()
                .map(|it| format!("{TARGET_PREFIX}_daemon::{it}"));
            let others = SHELL[1..].iter().map(|it| format!("{TARGET_PREFIX}_{it}"));
            daemon.chain(others).collect()
        }
        ("shell", None) => SHELL
            .map(|it| format!("{TARGET_PREFIX}_{it}{below}"))
            .into(),
        ("cli", _) => vec![
            format!("{TARGET_PREFIX}_cli{below}"),
            format!("{TARGET_PREFIX}_daemon::start{below}"),
        ],
        _ => vec![format!("{TARGET_PREFIX}_{inner}")],
    }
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
            (
                "info,homing::shell=debug",
                "info,homing_daemon::control=debug,homing_daemon::log_queue=debug,homing_daemon::preflight=debug,\
                 homing_daemon::takeover=debug,homing_daemon::watchdog=debug,\
                 homing_director=debug,homing_operator=debug,homing_relay=debug",
            ),
            (
                "homing::shell::relay::report=debug",
                "homing_relay::report=debug",
            ),
            (
                "homing::cli::run=warn",
                "homing_cli::run=warn,homing_daemon::start::run=warn",
            ),
            ("homing=loud", "homing=loud"),
        ] {
            assert_eq!(filter(text), (meant.to_owned(), Vec::new()), "{text}");
        }
        assert_eq!(filter("verbose"), ("info".to_owned(), vec!["verbose"]));
        let spans = "homing[a{b=1,c}]=debug,info";
        assert_eq!(filter(spans), ("info".to_owned(), vec![spans]));
        let some = filter("loud,homing::wire=debug");
        assert_eq!(some, ("info,homing_wire=debug".to_owned(), vec!["loud"]));
    }
}
