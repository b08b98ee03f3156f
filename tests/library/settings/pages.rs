//! The settings that the pages show: each block loads when it is pasted as its first line says.
//!
//! docs/start/one-proxy.md explains these first lines.

use std::path::Path;

use homing::settings::{Sockets, parse};
use homing_kit::manual;

use crate::library::settings::support::Lab;

const WHOLE_FILE: &str = "# /etc/homing/homing.toml";
const ABOVE_THE_TABLES: &str = "# above the first table";
const RING_PAGE: &str = "docs/start/three-proxies.md";

/// The configuration files that an operator may have, each with its origin.
fn readers_files() -> [(&'static str, String); 2] {
    let of_page = |page: &'static str| (page, manual::block(page, "toml", WHOLE_FILE));
    [
        ("dist/homing.toml", manual::read("dist/homing.toml")),
        of_page(RING_PAGE),
    ]
}

/// Whether a block of `page` is meant for the file of `origin`. A start page extends its own file.
fn is_meant_for(origin: &str, page: &str, block: &str) -> bool {
    if page.starts_with("docs/start/") {
        return origin == page;
    }
    let first_line = block.lines().next().unwrap_or_default();
    origin == RING_PAGE || !first_line.contains("in a ring")
}

/// The file with the block in it, and without the settings and tables that the block says it replaces.
fn paste(block: &str, file: &str) -> String {
    let first_line = block.lines().next().unwrap_or_default();
    let (_, replaced) = first_line.split_once("replaces ").unwrap_or_default();
    let names: Vec<&str> = replaced.split([' ', ',']).collect();
    let mut parts = file.split("\n[[");
    let mut settings = String::new();
    for line in parts.next().unwrap_or_default().lines() {
        let setting = line.split_once(" = ");
        if setting.is_none_or(|(name, _)| !names.contains(&name)) {
            settings.extend([line, "\n"]);
        }
    }
    let mut tables = String::new();
    for table in parts {
        let has_type = |name: &&str| table.contains(&format!("\ntype = \"{name}\""));
        let is_replaced_check =
            table.starts_with("health_check") && names.contains(&"health_check");
        if !is_replaced_check && !names.iter().any(has_type) {
            tables.extend(["[[", table, "\n"]);
        }
    }
    if first_line.starts_with(ABOVE_THE_TABLES) {
        format!("{settings}{block}{tables}")
    } else {
        format!("{settings}{tables}{block}")
    }
}

/// Why the file does not load, or lacks a setting of the block: a listener may have taken it for its own.
fn fault(block: &str, file: &str) -> Option<String> {
    // The default, which `Lab` lacks. So no example may set it.
    let with_state = format!("state_path = '/var/lib/homing/state'\n{file}");
    if let Err(problems) = parse(Path::new("page"), &with_state, &Lab, &Sockets::FromSettings) {
        return Some(format!("{problems:?}"));
    }
    let meant: toml::Table = toml::from_str(block).expect("TOML");
    let loaded: toml::Table = toml::from_str(file).expect("TOML");
    let tables = ["listener", "health_check", "tag"];
    let mut settings = meant.keys().filter(|name| !tables.contains(&name.as_str()));
    let lost = settings.find(|name| loaded.get(name.as_str()) != meant.get(name.as_str()))?;
    Some(format!("{lost} falls into a table"))
}

#[test]
fn blocks_of_settings_can_be_pasted() {
    let files = readers_files();
    let (mut faults, mut count) = (Vec::new(), 0);
    for page in manual::pages() {
        for (kind, block) in manual::blocks(&manual::read(&page)) {
            // What `homing dump` prints is TOML too.
            if kind != "toml" || block.starts_with("format = ") {
                continue;
            }
            count += 1;
            // The README says in words that its five lines are a whole file.
            let found = if block.starts_with(WHOLE_FILE) || page == "README.md" {
                fault(block, block)
            } else {
                let mut meant = files
                    .iter()
                    .filter(|(origin, _)| is_meant_for(origin, &page, block));
                meant.find_map(|(origin, file)| {
                    let why = fault(block, &paste(block, file))?;
                    Some(format!("in the file of {origin}: {why}"))
                })
            };
            faults.extend(found.map(|why| format!("{page}: {why}\n{block}")));
        }
    }
    assert!(count > 30, "only {count} blocks are found");
    assert!(faults.is_empty(), "\n{}", faults.join("\n"));
}

#[test]
fn a_block_that_does_not_name_its_place_cannot_be_pasted() {
    let file = manual::read("dist/homing.toml");
    for (block, fits) in [
        ("cores = 1\n", false),
        ("ssl_options = \"no_ticket\"\n", false),
        ("# above the first table\ncores = 1\n", true),
        ("# above the first table\nbackends = \"10.2.0.11\"\n", false),
        ("[[listener]]\ntype = \"imap\"\n", false),
        (
            "# replaces the imap listener\n[[listener]]\ntype = \"imap\"\n",
            true,
        ),
    ] {
        let found = fault(block, &paste(block, &file));
        assert_eq!(found.is_none(), fits, "{block}{found:?}");
    }
}
