//! `[[tag]]` tables.

use std::path::Path;

use homing::settings::{Config, Loaded, Problem, Sockets, diff, parse};

use crate::support::Lab;

const BACKENDS: &str =
    "director_mail_servers = '10.2.0.11@old 10.2.0.31@pair 10.2.0.32@pair 10.2.0.41'\n";
const STATE: &str = "state_path = '/var/lib/homing/state'\n";

fn read(text: &str) -> Result<Loaded, Vec<Problem>> {
    let text = format!("{BACKENDS}{text}");
    parse(Path::new("t.toml"), &text, &Lab, &Sockets::FromSettings)
}

fn settings(text: &str) -> Config {
    read(text).unwrap().settings
}

fn lines(items: &[impl ToString]) -> Vec<String> {
    items.iter().map(ToString::to_string).collect()
}

#[test]
fn a_tag_has_a_name_and_may_have_a_standby() {
    let text = "[[tag]]\nname = 'old'\n[[tag]]\nname = 'pair'\nstandby = '10.2.0.32'";
    let tags = settings(&format!("{STATE}{text}")).tags;
    let tags = Vec::from_iter(tags.iter().map(|it| (it.name.as_str(), it.standby)));
    let standby = Some([10, 2, 0, 32].into());
    assert_eq!(tags, [("old", None), ("pair", standby)]);
}

#[test]
fn a_wrong_table_is_named_with_line_cause_and_remedy() {
    for (text, cause, remedy) in [
        (
            "[[tag]]\nname = 'old'\n[[tag]]\nname = 'old'",
            "6: tag.name: Two [[tag]] tables are named 'old'",
            "one table for each tag",
        ),
        ("[[tag]]\n", "3: tag.name: It is missing", "behind @"),
        ("[[tag]]\nname = ''", "4: tag.name: It is empty", "behind @"),
        (
            "[[tag]]\nname = 'pair'\nstandby = '10.2.0.11'",
            "5: tag.standby: 10.2.0.11 is not a backend of the tag 'pair'",
            "10.2.0.11@pair in director_mail_servers",
        ),
        (
            "[[tag]]\nname = 'old'\nstandby = '10.2.0.11'",
            "5: tag.standby: 10.2.0.11 is the only backend of the tag 'old'",
            "a primary ADDRESS@old",
        ),
        (
            "[[tag]]\nname = 'pair'\nstandby = 'two'",
            "5: tag.standby: Invalid address 'two'",
            "the address of a backend",
        ),
        (
            "[[tag]]\nname = 'pair'\nstandy = '10.2.0.32'",
            "5: tag.standy: Unknown setting",
            "did you mean standby?",
        ),
        (
            "[tag]\nname = 'old'",
            "3: tag: It is not an array of tables",
            "[[tag]]",
        ),
        (
            "[tag]\nname = 'old'\n[tag]\nname = 'pair'",
            "3: tag: It is not an array of tables",
            "[[tag]]",
        ),
        ("[[tags]]\nname = 'old'", "3: tags: Unknown", "[[tag]]"),
    ] {
        let told = lines(&read(&format!("{STATE}{text}")).unwrap_err());
        let is_right = |it: &str| it.starts_with(&format!("t.toml:{cause}")) && it.contains(remedy);
        assert!(told.len() == 1 && is_right(&told[0]), "{text}: {told:?}");
    }
    let told = lines(&read("[[tag]]\nname = 'pair'\nstandby = '10.2.0.32'").unwrap_err());
    assert!(told[0].starts_with("t.toml:4: tag.standby: state_path is not set"));
}

/// Its backends may have been added by a command.
#[test]
fn a_tag_without_backends_is_a_fault_that_does_not_stop_a_start() {
    let warnings = read("[[tag]]\nname = 'Old'").unwrap().warnings;
    assert!(warnings[0].is_fault);
    let told = "t.toml:3: tag.name: No backend of director_mail_servers has the tag 'Old'\n    \
                accepted: a backend ADDRESS@Old there, or another name: did you mean old?";
    assert_eq!(lines(&warnings), [told]);
}

#[test]
fn a_reload_names_what_changes_in_a_tag() {
    let pair = |more: &str| settings(&format!("{STATE}[[tag]]\nname = 'pair'\n{more}"));
    let (plain, with) = (pair(""), pair("standby = '10.2.0.32'"));
    let told = "tag: pair: standby: (none) -> 10.2.0.32: changed";
    assert_eq!(lines(&diff(&plain, &with)), [told]);
    let told = "tag: pair: standby: 10.2.0.32 -> (none): changed";
    assert_eq!(lines(&diff(&with, &settings(STATE))), [told]);
}
