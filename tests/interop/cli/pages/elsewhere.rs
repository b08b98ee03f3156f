//! Commands of the pages that cannot be run on a machine for tests, and where each is tested instead.

use std::collections::HashSet;
use std::fs;
use std::path::Path;

use super::meant;
use super::shown::{commands, variants};

const PACKAGES: &str = "tests/lab/packages/run.sh";
const FENCING_STEPS: &str = "tests/process/ring/fencing_steps.rs";
const HOME_RECORDS: &str = "tests/process/homes/home_records.rs";
const PAIRS: &str = "tests/process/homes/pairs.rs";
const ON_CALL: &str = "tests/interop/http/on_call/mod.rs";

/// Never run here, with whatever arguments.
const CHANGES: [&str; 7] = [
    "systemctl",
    "apt",
    "apt-get",
    "dpkg",
    "kill",
    "rm",
    "sysctl",
];

/// Run here all the same: where the value is another, the test fails before.
pub const CHANGES_NOTHING: &str = "sysctl kernel.io_uring_disabled=0";
/// Run here too: the test sees no processes but its own.
const FOR_OUR_OWN: &str = "kill -HUP $(pidof homing)";

/// The file in which a test or the package runs the whole command as a page has it.
const ELSEWHERE: [(&str, &str); 19] = [
    ("systemctl restart dovecot", PACKAGES),
    ("systemctl stop dovecot", PACKAGES),
    ("systemctl start dovecot", PACKAGES),
    ("systemctl enable --now homing", PACKAGES),
    ("systemctl enable homing", PACKAGES),
    ("systemctl disable --now homing", PACKAGES),
    ("systemctl restart homing", PACKAGES),
    ("systemctl reload homing", PACKAGES),
    ("systemctl start homing", PACKAGES),
    ("systemctl daemon-reload", PACKAGES),
    ("systemctl stop homing", PACKAGES),
    ("journalctl -u homing | grep 'admin client'", PACKAGES),
    ("journalctl -u homing", PACKAGES),
    ("journalctl -u dovecot", PACKAGES),
    ("kill -USR1", PACKAGES),
    ("doveadm stop", "tests/interop/cli/pages/mod.rs"),
    (
        "homing run --config /etc/homing/homing.toml",
        "tests/interop/cli/pages/start.sh",
    ),
    ("openssl req -x509", "tests/interop/cli/pages/start.sh"),
    (
        "podman build -f dist/oci/Containerfile -t homing .",
        "tests/lab/packages/oci.sh",
    ),
];

/// Commands whose words stand one by one in a test: the command, the file, and the text that is there.
const WORD_BY_WORD: [(&str, &str, &str); 27] = [
    (
        "homing config init",
        "tests/lab/packages/start.sh",
        "config init",
    ),
    (
        "homing config init FOLDER",
        "tests/lab/packages/start.sh",
        "config init",
    ),
    (
        "homing config init site/ --proxies 10.1.0.2-10.1.0.4 --backends 10.2.0.11-10.2.0.30 --domain example.org \
         --mta 10.3.0.2",
        "tests/lab/packages/start.sh",
        "config init",
    ),
    ("homing demo", PACKAGES, "homing demo"),
    (
        "homing user trace ann",
        "tests/process/commands/trace.rs",
        r#""user", "trace", "#,
    ),
    (
        "homing upgrade",
        "tests/process/commands/grouped.rs",
        r#"["upgrade""#,
    ),
    ("homing proxy can-stop", ON_CALL, r#"["proxy", "can-stop""#),
    ("homing proxy drain", ON_CALL, r#"["proxy", "drain""#),
    ("homing proxy drain --wait", ON_CALL, r#"["proxy", "drain""#),
    (
        "homing proxy remove 10.1.0.4",
        FENCING_STEPS,
        r#"["homing", "proxy", "remove", address]"#,
    ),
    (
        "homing proxy add 10.1.0.7",
        FENCING_STEPS,
        r#"["homing", "proxy", "add", address]"#,
    ),
    (
        "homing backend health overrule 10.2.0.12",
        "tests/interop/health/fence/dovecots.rs",
        r#"&["backend", "health", "overrule", "#,
    ),
    (
        "homing check --clients 1000000",
        "tests/process/limits/capacity.rs",
        "check --clients 2000",
    ),
    (
        "homing check --security",
        "tests/interop/cli/audit.rs",
        r#"["check", "--security", "#,
    ),
    (
        "homing user migrate ann --to ''",
        "tests/interop/homes/migration/refusals.rs",
        "user migrate ann@example.org --to new",
    ),
    (
        "homing user home ann",
        HOME_RECORDS,
        r#"["user", "home", "cleo@x"]"#,
    ),
    (
        "homing user home ann ''",
        HOME_RECORDS,
        r#"["user", "home", "ann@x", "new"]"#,
    ),
    (
        "homing user home --init",
        "tests/process/homes/migration.rs",
        r#"["user", "home", "--init"]"#,
    ),
    (
        "homing user home --prune",
        HOME_RECORDS,
        r#"["user", "home", "--prune"]"#,
    ),
    ("homing failover ''", PAIRS, r#"["failover", "pair"]"#),
    (
        "homing failover '' --force",
        PAIRS,
        r#"["failover", "pair", "--force"]"#,
    ),
    (
        "homing failback ''",
        "tests/interop/homes/standby.rs",
        r#"expect(&["failback", "pair"], 0"#,
    ),
    (
        "openssl verify -crl_check_all -purpose sslclient",
        "tests/interop/tls/client_chains.rs",
        r#"compare_with("-crl_check_all", true"#,
    ),
    (
        "kill -9",
        "tests/interop/director/supervised.rs",
        "signal(libc::SIGKILL)",
    ),
    (
        "doveadm mailbox list -u ann",
        "tests/interop/director/doveadm.rs",
        r#"doveadm(&["mailbox", "list", "-u", name])"#,
    ),
    (
        "doveadm fetch -u 'mask*'",
        "tests/interop/director/doveadm.rs",
        r#"fetched(&tier, &["-u", "user1*"])"#,
    ),
    (
        "doveadm service stop director",
        "tests/interop/director/service.rs",
        r#"doveadm(&["service", "stop", "director"])"#,
    ),
];

/// Whether a command is tested elsewhere, or why it is not. `None`: it can be run here.
pub fn elsewhere(command: &str) -> Option<Result<(), String>> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    if [CHANGES_NOTHING, FOR_OUR_OWN].contains(&command) {
        return None;
    }
    let program = command.split_whitespace().next()?;
    let (is_tested, what) = match program {
        "make" => (is_made(root, command), "no such target or variable"),
        "cargo" => (is_cargos(root, command), "no such test"),
        // What cargo builds has tests of its own.
        _ if program.starts_with("target/") => (true, ""),
        _ if program.contains('/') => (root.join(program).is_file(), "no such program"),
        _ => {
            let Some((file, what)) = listed(command) else {
                let never = "it would change this machine: tests/interop/cli/pages/elsewhere.rs says where it is tested";
                return CHANGES.contains(&program).then(|| Err(never.to_owned()));
            };
            let problem = format!("{file} does not run `{what}`");
            return Some(runs(&root.join(file), what).then_some(()).ok_or(problem));
        }
    };
    Some(is_tested.then_some(()).ok_or_else(|| what.to_owned()))
}

/// Where a command is tested, and what stands there.
fn listed(command: &str) -> Option<(&'static str, &'static str)> {
    let whole = ELSEWHERE.iter().find(|(known, _)| *known == command);
    let words = WORD_BY_WORD.iter().find(|(known, ..)| *known == command);
    whole
        .map(|(known, file)| (*file, *known))
        .or_else(|| words.map(|(_, file, what)| (*file, *what)))
}

/// Whether a file has this outside its comments.
fn runs(file: &Path, what: &str) -> bool {
    let text = fs::read_to_string(file).expect("a file of the list");
    let is_comment = |line: &str| line.trim_start().starts_with(['#', '/']);
    text.lines()
        .any(|line| line.contains(what) && !is_comment(line))
}

/// Whether the Makefile has the target, and uses the variables.
fn is_made(root: &Path, command: &str) -> bool {
    let rules = fs::read_to_string(root.join("Makefile")).expect("the Makefile");
    let phony = rules.lines().find(|line| line.starts_with(".PHONY:"));
    let targets: Vec<_> = phony.expect("a list of targets").split(' ').collect();
    let mut words = command.split(' ').skip(1).take_while(|word| *word != "#");
    words.all(|word| match word.split_once('=') {
        Some((name, _)) => rules.contains(&format!("$({name})")),
        None => word.is_empty() || targets.contains(&word),
    })
}

/// Whether there is the test that cargo is to run, if any.
fn is_cargos(root: &Path, command: &str) -> bool {
    let test = command
        .split_whitespace()
        .skip_while(|word| *word != "--test")
        .nth(1);
    test.is_none_or(|test| {
        let declares = |manifest| {
            let text = fs::read_to_string(root.join(manifest)).expect("a manifest");
            text.contains(&format!("[[test]]\nname = \"{test}\""))
        };
        ["Cargo.toml", "src/core/Cargo.toml", "src/mail/Cargo.toml"]
            .into_iter()
            .any(declares)
    })
}

#[test]
fn every_entry_is_a_command_of_a_page() {
    let pages: HashSet<_> = commands()
        .iter()
        .flat_map(|shown| shown.text.split(" && "))
        .flat_map(variants)
        .map(|text| meant(&text))
        .collect();
    let whole = ELSEWHERE.iter().map(|(known, _)| *known);
    let words = WORD_BY_WORD.iter().map(|(known, ..)| *known);
    for known in whole.chain(words) {
        assert!(pages.contains(known), "no page has `{known}`");
    }
}

#[test]
fn what_is_on_no_list_is_a_fault() {
    assert_eq!(elsewhere("homing status"), None);
    assert_eq!(elsewhere("systemctl restart dovecot"), Some(Ok(())));
    for wrong in [
        "systemctl restart nginx",
        "systemctl restart homing --force",
        "apt install x",
        "sysctl vm.swappiness=0",
        "make nothing",
        "make sim WORDS=1",
        "cargo test --test none",
    ] {
        assert!(matches!(elsewhere(wrong), Some(Err(_))), "{wrong}");
    }
}
