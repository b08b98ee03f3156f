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
/// The modules of earlier releases that log and have moved, each with today's path. A crate comes behind its modules.
const MOVED: &[(&str, &str)] = &[
    (
        "daemon::control::carry_over",
        "daemon::control::upgrade_state",
    ),
    (
        "daemon::control::late_carry_over",
        "daemon::control::upgrade_state",
    ),
    (
        "daemon::control::make_way",
        "daemon::control::upgrade_sessions",
    ),
    ("daemon::start::takeover", "daemon::start::upgrade"),
    (
        "daemon::takeover::carry_over",
        "daemon::upgrade::upgrade_state",
    ),
    ("daemon::takeover", "daemon::upgrade"),
    ("director::executor", "os::executor"),
    ("director::host_names", "cluster::dns::host_names"),
    ("director::lookup_service", "dovecot::lookup_service"),
    ("director::member_names", "cluster::dns::member_names"),
    ("director::named_backends", "cluster::dns::named_backends"),
    ("director::serving_core", "dovecot::serving_core"),
    ("director::sessions", "dovecot::sessions"),
    ("director", "cluster"),
    ("net", "os"),
    ("operator::admin_io::handover", "admin::admin_io::transfer"),
    ("operator", "admin"),
    (
        "proxy::auth::doveadm_passwords",
        "proxy::backend::doveadm_passwords",
    ),
    ("proxy::auth::offers", "proxy::probes::auth_offers"),
    (
        "proxy::backend::capability_probes",
        "proxy::probes::capabilities",
    ),
    ("proxy::backend::closing", "proxy::thread::closing"),
    (
        "proxy::probes::client_authorities",
        "proxy::probes::reloads",
    ),
    ("proxy::routed::spool_files", "proxy::spool_files"),
    ("proxy::tls::client_authorities", "proxy::probes::reloads"),
    ("proxy::tls", "certificates"),
    ("relay::takeover", "dovecot::upgrade"),
    ("relay", "dovecot"),
];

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
        let released = targets(name.trim());
        let current = released.iter().flat_map(|target| current_targets(target));
        Vec::from_iter(current.map(|target| target + &level)).join(",")
    };
    let mut parts = Vec::from_iter(text.split(',').map(str::trim));
    // A crate and one of its modules can yield the same target. The later one counts.
    parts.sort_by_key(|part| part.replacen("homing::", "", 1).matches("::").count());
    let parts = parts.into_iter().map(|it| {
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

/// What the log calls a module. It knows `homing::wire` as `homing_wire`.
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

/// Where the code that a target has named is today: the target itself, and the modules that have moved out of it.
fn current_targets(target: &str) -> Vec<String> {
    let Some(path) = target.strip_prefix("homing_") else {
        return vec![target.to_owned()];
    };
    let renamed = MOVED
        .iter()
        .find_map(|(old, new)| Some(format!("{new}{}", path.strip_prefix(old)?)));
    let current = renamed.as_deref().unwrap_or(path);
    let moved_out = MOVED
        .iter()
        .filter(|(old, new)| old.starts_with(path) && !new.starts_with(current));
    let paths = [current].into_iter().chain(moved_out.map(|(_, new)| *new));
    paths.map(|path| format!("homing_{path}")).collect()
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
    fn each_moved_module_exists() {
        let source = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        for (_, new) in MOVED {
            let path = source.join(new.replace("::", "/"));
            assert!(
                path.is_dir() || path.with_extension("rs").is_file(),
                "{new}"
            );
        }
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
            (
                "info,homing::shell=debug",
                "info,homing_daemon::control=debug,homing_daemon::log_queue=debug,homing_daemon::preflight=debug,\
                 homing_daemon::upgrade=debug,homing_daemon::watchdog=debug,\
                 homing_cluster=debug,homing_os::executor=debug,homing_dovecot::lookup_service=debug,\
                 homing_dovecot::serving_core=debug,homing_dovecot::sessions=debug,\
                 homing_admin=debug,homing_dovecot=debug",
            ),
            (
                "homing::shell::relay::report=debug",
                "homing_dovecot::report=debug",
            ),
            (
                "homing::cli::run=warn",
                "homing_cli::run=warn,homing_daemon::start::run=warn",
            ),
            (
                "homing_director::sessions::flush=debug,homing::net=off",
                "homing_os=off,homing_dovecot::sessions::flush=debug",
            ),
            (
                "homing_proxy::tls::scanner=debug",
                "homing_certificates::scanner=debug",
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
