//! The conventions of this repository that a machine can check.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

mod comments;
mod findings;
mod layers;
mod links;
mod manual;

fn all_files(below: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut folders = vec![Path::new(env!("CARGO_MANIFEST_DIR")).join(below)];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() && !path.ends_with("target") {
                folders.push(path);
            } else if path.is_file() {
                found.push(path);
            }
        }
    }
    found
}

fn files(below: &str, ending: &str) -> Vec<PathBuf> {
    let mut found = all_files(below);
    found.retain(|path| path.extension().is_some_and(|own| own == ending));
    assert!(!found.is_empty(), "nothing to check in {below}");
    found
}

fn sources() -> Vec<PathBuf> {
    ["src", "loadgen/src", "benches", "tests"]
        .iter()
        .flat_map(|f| files(f, "rs"))
        .collect()
}

fn say(faults: &[String]) {
    assert!(faults.is_empty(), "\n{}", faults.join("\n"));
}

fn pure_files_of_migration() -> Vec<PathBuf> {
    ["src/migration/inventory", "src/migration/mailbox_client"]
        .map(|folder| files(folder, "rs"))
        .concat()
}

/// The manifest of that crate also serves the code that talks to backends.
#[test]
fn the_pure_parts_of_migration_use_only_pure_code() {
    let pure = [
        "homing_wire",
        "homing_mail",
        "crate::inventory",
        "crate::mailbox_client",
    ];
    let mut faults = Vec::new();
    for path in pure_files_of_migration() {
        let text = fs::read_to_string(&path).unwrap();
        let text = pure.iter().fold(text, |text, name| text.replace(name, ""));
        let upwards = if path.ends_with("mod.rs") {
            "super::"
        } else {
            "super::super"
        };
        for word in ["homing_", "crate::", "parking_lot", upwards] {
            if text.contains(word) {
                faults.push(format!("{}: {word}", path.display()));
            }
        }
    }
    say(&faults);
}

/// The manifests of the pure layers keep other crates out. This is for the standard library.
#[test]
fn the_pure_layers_are_pure() {
    let banned = [
        "std::net::Tcp",
        "std::os",
        "std::thread",
        "std::fs",
        "async ",
        "Instant",
        "SystemTime",
        "Mutex",
        "RwLock",
        "Atomic",
    ];
    let mut faults = Vec::new();
    for path in files("src/core", "rs")
        .into_iter()
        .chain(files("src/wire", "rs"))
        .chain(files("src/mail", "rs"))
        .chain(files("src/api", "rs"))
        .chain(pure_files_of_migration())
    {
        for (at, line) in fs::read_to_string(&path).unwrap().lines().enumerate() {
            if line.trim_start().starts_with("//") {
                continue;
            }
            // A conversation with a director waits as its caller does.
            let may_wait = path.parent().unwrap().ends_with("api/operator");
            let is_banned =
                |word: &&&str| line.contains(**word) && !(may_wait && **word == "async ");
            for word in banned.iter().filter(is_banned) {
                faults.push(format!("{}:{}: {word}", path.display(), at + 1));
            }
        }
    }
    say(&faults);
}

#[test]
fn no_test_is_ignored_and_nothing_is_left_to_do() {
    let words = [
        concat!("#[", "ignore"),
        concat!("todo", "!("),
        concat!("unimplemented", "!("),
    ];
    let mut faults = Vec::new();
    for path in sources() {
        let text = fs::read_to_string(&path).unwrap();
        for word in words.iter().filter(|word| text.contains(**word)) {
            faults.push(format!("{}: {word}", path.display()));
        }
    }
    say(&faults);
}

/// The kit derives the path from the layout of cargo's directories. A wrong one would test another build.
#[test]
fn the_kit_runs_the_program_of_this_build() {
    assert_eq!(homing_kit::HOMING, env!("CARGO_BIN_EXE_homing"));
}

/// Such a module is compiled once for each user, and its tests are counted as often. Shared rigs belong in `tests/kit`.
#[test]
fn no_module_is_included_from_another_folder() {
    let mut faults = Vec::new();
    let all = sources().into_iter().chain(files("loadgen/tests", "rs"));
    // The fuzz targets are a workspace of their own.
    for path in all.filter(|path| !path.ends_with("fuzz/shared/lib.rs")) {
        if fs::read_to_string(&path).unwrap().contains("#[path = \"..") {
            faults.push(path.display().to_string());
        }
    }
    say(&faults);
}

/// `make deny` sees only a dependency that no manifest names.
#[test]
fn every_dependency_is_used_by_its_crate() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let folders = ["src", "loadgen", "tests"];
    let mut manifests = Vec::from_iter(folders.iter().flat_map(|it| files(it, "toml")));
    manifests.retain(|it| it.ends_with("Cargo.toml"));
    manifests.push(root.join("Cargo.toml"));
    let (mut code, mut faults) = (BTreeMap::<_, String>::new(), Vec::new());
    for path in folders
        .iter()
        .chain(&["benches"])
        .flat_map(|it| files(it, "rs"))
    {
        // The simulator is a test of the core.
        let is_simulator = path.starts_with(root.join("tests/sim"));
        let place = if is_simulator {
            root.join("src/core")
        } else {
            path.clone()
        };
        let mut above = place.ancestors().map(|it| it.join("Cargo.toml"));
        let manifest = above.find(|it| manifests.contains(it)).unwrap();
        *code.entry(manifest).or_default() += &fs::read_to_string(&path).unwrap();
    }
    // The fuzz targets also have files of other folders.
    for manifest in manifests
        .iter()
        .filter(|it| !it.ends_with("fuzz/Cargo.toml"))
    {
        let mut is_dependency = false;
        for line in fs::read_to_string(manifest).unwrap().lines() {
            if line.starts_with('[') {
                is_dependency = line.ends_with("dependencies]") && !line.starts_with("[workspace");
            } else if is_dependency && line.starts_with(char::is_alphabetic) {
                let name = line.split(['.', ' ']).next().unwrap().replace('-', "_");
                let name = name.replace("md_5", "md5");
                let uses = [format!("{name}::"), format!("use {name}")];
                if !uses.iter().any(|it| code[manifest].contains(it)) {
                    faults.push(format!("{}: {name}", manifest.display()));
                }
            }
        }
    }
    say(&faults);
}

/// With another version the fuzzers would test other code.
#[test]
fn the_fuzz_targets_lock_the_versions_of_the_program() {
    let [program, fuzz] = [
        include_str!("../../Cargo.lock"),
        include_str!("../fuzz/Cargo.lock"),
    ]
    .map(|text| {
        let lock: toml::Table = text.parse().expect("TOML");
        let packages = lock["package"].as_array().expect("a list").iter();
        Vec::from_iter(packages.map(|it| (it["name"].to_string(), it["version"].to_string())))
    });
    let faults: Vec<String> = fuzz
        .iter()
        .filter(|it| !program.contains(it) && program.iter().any(|(name, _)| *name == it.0))
        .map(|(name, version)| {
            format!("tests/fuzz/Cargo.lock has {name} {version}: take the version of Cargo.lock")
        })
        .collect();
    say(&faults);
}

/// The tables of traps and lessons, where each row has a test by its name.
#[test]
fn tests_that_the_ring_page_names_exist() {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/protocol/ring.md");
    let page = fs::read_to_string(page).unwrap();
    let tables = page.split_once("## Traps").expect("the traps").1;
    let all: Vec<String> = sources()
        .iter()
        .map(|path| fs::read_to_string(path).unwrap())
        .collect();
    let is_word = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
    let mut faults = Vec::new();
    for trap in 1..=31 {
        if !tables.contains(&format!("| T{trap} |")) {
            faults.push(format!("no row for trap T{trap}"));
        }
    }
    for named in tables.split('`').skip(1).step_by(2) {
        let last = named.rsplit("::").next().unwrap_or(named);
        let (name, end) = match last.strip_suffix('…') {
            Some(begin) => (begin, ""),
            None => (last, "("),
        };
        let is_test = name.contains('_') && name.chars().all(is_word);
        let is_there = |text: &String| text.contains(&format!("fn {name}{end}"));
        if is_test && !all.iter().any(is_there) {
            faults.push(format!("ring.md names {named}, which is not there"));
        }
    }
    say(&faults);
}

/// Pages that comments and texts cite, with the section that some name behind a comma.
#[test]
fn pages_that_the_code_cites_exist() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let is_path = |c: char| c.is_alphanumeric() || "._/-".contains(c);
    let (mut faults, mut count) = (Vec::new(), 0);
    for path in sources()
        .into_iter()
        .filter(|path| !path.ends_with("tidy.rs") && !path.ends_with("tidy/manual.rs"))
    {
        let text = fs::read_to_string(&path).unwrap();
        let folder = path.parent().unwrap();
        let cited = text.match_indices(".md").map(|(at, _)| text.split_at(at));
        for (before, rest) in cited {
            let page = before.rsplit(|c| !is_path(c)).next().unwrap();
            if page.is_empty() {
                continue;
            }
            let (page, rest) = (format!("{page}.md"), &rest[3..]);
            let folders = ["", "docs", "docs/protocol"].map(|below| root.join(below));
            let mut folders = folders.iter().map(PathBuf::as_path).chain([folder]);
            let Some(content) = folders.find_map(|it| fs::read_to_string(it.join(&page)).ok())
            else {
                faults.push(format!("{}: no page {page}", path.display()));
                continue;
            };
            let Some(section) = rest.strip_prefix(", ") else {
                continue;
            };
            let end = [')', ':', ';', '.', '"', '`', '|'];
            let words = section.split(end).next().unwrap().split_whitespace();
            // The name of a section may go on in the next line of a comment or text.
            let words = words.filter(|word| !["//", "///", "//!", "\\"].contains(word));
            let heading = words.collect::<Vec<_>>().join(" ").to_lowercase();
            let mut headings = content.lines().filter(|line| line.starts_with('#'));
            if !headings.any(|line| line.to_lowercase().contains(&heading)) {
                faults.push(format!(
                    "{}: {page} has no section {heading}",
                    path.display()
                ));
            }
            count += 1;
        }
    }
    assert!(count > 100, "only {count} sections are cited");
    say(&faults);
}

/// Links from one page to another, and paths of the code.
#[test]
fn places_that_pages_name_exist() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let at_root = fs::read_dir(root)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let pages = at_root
        .filter(|path| path.extension().is_some_and(|ending| ending == "md"))
        .chain(
            ["docs", "src", "loadgen", "benches", "tests"]
                .iter()
                .flat_map(|f| files(f, "md")),
        );
    let mut faults = Vec::new();
    for page in pages {
        let text = fs::read_to_string(&page).unwrap();
        let folder = page.parent().unwrap();
        let links = text
            .split("](")
            .skip(1)
            .filter_map(|rest| rest.split(')').next());
        let links = links.map(|link| link.split(['#', ' ']).next().unwrap_or_default());
        let links = links.filter(|link| !link.is_empty() && !link.contains(':'));
        for link in links.filter(|link| !folder.join(link).exists()) {
            faults.push(format!("{}: no {link}", page.display()));
        }
        let named = text.split('`').skip(1).step_by(2);
        let named = named.filter(|name| name.contains('/') && name.ends_with(".rs"));
        let is_there = |name: &str| {
            let folders = [root.to_owned(), root.join("src"), folder.to_owned()];
            folders.iter().any(|folder| folder.join(name).exists())
        };
        for name in named.filter(|name| !is_there(name)) {
            faults.push(format!("{}: no {name}", page.display()));
        }
    }
    say(&faults);
}
