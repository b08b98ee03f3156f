//! dump and restore.

use std::fs;

use serde_json::{Value, json};

use crate::interop::cli::stand::{Stand, homing, text};
use homing_kit::e2e::{DirectorKind, Site, for_both};

for_both!(
    a_restore_brings_back_what_a_dump_has,
    super::a_restore_brings_back_what_a_dump_has
);
for_both!(
    what_cannot_be_restored_is_said,
    super::what_cannot_be_restored_is_said
);

fn a_restore_brings_back_what_a_dump_has(kind: DirectorKind) {
    let stand = Stand::new(kind);
    let [first, second, tagged, fresh, other] = [11, 12, 13, 14, 15].map(|it| stand.backend(it));
    for words in [
        &["add", "-t", "t2", &fresh, "20"][..],
        &["down", &fresh],
        &["update", &tagged, "0"],
        &["remove", &second],
    ] {
        stand.homing(words).ok();
    }
    let dump = stand.homing(&["dump"]).ok();
    assert_eq!(
        dump,
        format!(
            "format = 1\nbackends = [\n  \
             {{ address = \"{first}\", vhosts = 100, state = \"up\" }},\n  \
             {{ address = \"{tagged}\", vhosts = 0, state = \"up\", tag = \"t1\" }},\n  \
             {{ address = \"{fresh}\", vhosts = 20, state = \"down\", tag = \"t2\" }},\n\
             ]\nremoved = [\"{second}\"]\n"
        )
    );
    let file = stand.site.path().join("dump.toml");
    fs::write(&file, &dump).expect("a file");
    let file = text(&file);
    assert_eq!(stand.homing(&["restore", &file]).ok(), SAME);

    // Everything is made different.
    for words in [
        &["remove", &fresh][..],
        &["update", &tagged, "70"],
        &["down", &first],
        &["add", &second, "5"],
        &["add", &other, "6"],
    ] {
        stand.homing(words).ok();
    }
    let expected = [
        format!("up {first}"),
        format!("update {tagged} from weight 70 to 0"),
        format!("add {fresh} with weight 0 and tag t2"),
        format!("down {fresh}"),
        format!("update {fresh} from weight 0 to 20"),
        format!("remove {second}"),
    ];
    let before = backends(&stand);
    let said = stand.homing(&["restore", "--dry-run", &file]);
    let would: Vec<_> = said.out.lines().map(str::to_owned).collect();
    assert_eq!(
        would,
        expected.each_ref().map(|step| format!("would {step}"))
    );
    assert!(
        said.err.contains("1 backend beside those of the dump"),
        "{said:?}"
    );
    said.ok();
    assert_eq!(backends(&stand), before);

    let said = stand.fed(&["restore", "-"], &dump).ok();
    assert_eq!(said.lines().collect::<Vec<_>>(), expected);
    assert_eq!(stand.homing(&["restore", &file]).ok(), SAME);
    let steps = stand.json(&["restore", "--remove-others", &file]);
    assert_eq!(
        steps,
        json!([{"address": other, "step": format!("remove {other}"), "reply": "OK"}])
    );
    assert_eq!(stand.homing(&["dump"]).ok(), dump);
    assert_eq!(stand.json(&["dump"])["backends"][1]["tag"], "t1");
}

/// The rows of `status` without the verdict's part, which follows a change up to a second later.
fn backends(stand: &Stand) -> Value {
    let mut rows = stand.json(&["status"]);
    for row in rows.as_array_mut().expect("a list") {
        row.as_object_mut().expect("a backend").remove("condition");
    }
    rows
}

const SAME: &str = "nothing to do: the backends are those of the dump\n";

fn what_cannot_be_restored_is_said(kind: DirectorKind) {
    let stand = Stand::new(kind);
    let [first, fresh] = [11, 14].map(|it| stand.backend(it));
    let one = |address: &str, weight: u32, tag: &str| {
        format!(
            "format = 1\nbackends = [{{ address = \"{address}\", vhosts = {weight}, state = \"up\", tag = \"{tag}\" }}]\n"
        )
    };
    let said = stand.fed(&["restore"], &one(&first, 100, "zz"));
    assert!(said.err.contains("a tag cannot be changed"), "{said:?}");
    said.failed(75);
    // A ring may know backends with a higher weight than an administrator can give.
    let said = stand.fed(&["restore"], &one(&fresh, 5000, ""));
    assert!(said.out.starts_with("failed: add"), "{said:?}");
    assert!(said.failed(75).contains("weight too large"));
    let said = stand
        .fed(&["restore"], "doveadm director add 10.0.0.1")
        .failed(64);
    assert_eq!(
        said,
        "homing: standard input is not the output of `homing dump`\n"
    );
    stand.homing(&["restore", "/nowhere/dump"]).failed(75);
    assert_eq!(stand.json(&["status"]).as_array().map(Vec::len), Some(3));
}

#[test]
fn a_file_that_is_no_dump_is_named() {
    let site = Site::new();
    let file = site.path().join("backends.toml");
    let path = text(&file);
    let dump = "format = 1\nbackends = []\nremoved = []\n";
    let settings = include_str!("../../../dist/homing.toml");
    let none = format!("{path} is not the output of `homing dump`\n");
    let empty = format!("{path} is empty, not the output of `homing dump`\n");
    for (content, says) in [
        ("", empty.clone()),
        ("\u{feff}\r\n", empty),
        (settings, none.clone()),
        ("10.2.0.11 100\n", none.clone()),
        ("[{\"ip\": \"10.2.0.11\"}]\n", none.clone()),
        ("{\"ip\": \"10.2.0.11\"}\n", none),
        // One that somebody has changed: where the fault is.
        (
            &dump.replace("[]\nr", "[\nr"),
            format!("{path}: TOML parse error at line 3"),
        ),
        (
            &dump.replace("format = 1\n", ""),
            format!("{path}: TOML parse error"),
        ),
        (
            "{\"format\": 1,\n\"backends\": [}\n",
            format!("{path}: expected value at line 2"),
        ),
    ] {
        fs::write(&file, content).expect("a file");
        let said = homing(&["restore", &path, "-a", "/nowhere/admin"], "").failed(64);
        assert!(
            said.starts_with(&format!("homing: {says}")),
            "{content}: {said}"
        );
    }
}
