//! The modules of the mail proxy form no circle: each uses only those above it in the table of its `lib.rs`.

use std::fs;
use std::path::Path;

use super::{files, say};

/// What a file names at the root of its crate, through `crate::` or `super::`. Its module is `depth` levels below the
/// root. A group or a glob there gives an empty name, since it could hide any other.
fn root_names(text: &str, depth: usize) -> Vec<&str> {
    let mut names = Vec::new();
    let mut is_in_inline_module = false;
    for line in text
        .lines()
        .filter(|line| !line.trim_start().starts_with("//"))
    {
        if !line.is_empty() && !line.starts_with(' ') {
            is_in_inline_module = line.contains("mod ") && line.ends_with('{');
        }
        let upwards = "super::".repeat(depth + usize::from(is_in_inline_module));
        for root in ["crate::", &upwards] {
            let ends_name = |letter: char| !letter.is_alphanumeric() && letter != '_';
            let paths = line.split(root).skip(1);
            names.extend(paths.filter_map(|path| path.split(ends_name).next()));
        }
    }
    names
}

#[test]
fn every_way_to_the_root_is_seen() {
    let text = "use crate::{a, b};\nuse super::own;\nlet c = super::super::c::new(crate::Exported);\n\
                mod tests {\n    use super::super::own;\n    use super::super::super::d;\n}\n// crate::e";
    assert_eq!(root_names(text, 2), ["", "Exported", "c", "d"]);
}

/// The items and re-exports of `lib.rs` are in no row, so no module may use them.
#[test]
fn the_modules_of_the_proxy_form_no_circle() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/proxy");
    let lib = fs::read_to_string(root.join("lib.rs")).unwrap();
    let rows = lib.lines().filter(|line| line.starts_with("//! |"));
    let layers = Vec::from_iter(rows.filter_map(|row| row.split('`').nth(1)));
    let mut faults = Vec::new();
    for path in files("src/proxy", "rs") {
        let stem = path.strip_prefix(&root).unwrap().with_extension("");
        let module = Vec::from_iter(stem.iter().filter(|part| *part != "mod"));
        if module[0] == "lib" || module[0] == "tests" {
            continue;
        }
        let shown = path.display();
        let Some(own) = layers.iter().position(|layer| module[0] == *layer) else {
            faults.push(format!("{shown}: the table of lib.rs lacks its module"));
            continue;
        };
        let text = fs::read_to_string(&path).unwrap();
        for name in root_names(&text, module.len()) {
            if !layers[..=own].contains(&name) {
                faults.push(format!(
                    "{shown}: `crate::{name}` is no module above it in the table of lib.rs"
                ));
            }
        }
    }
    say(&faults);
}
